//! Why a node did not start, or has ended.

use std::fmt::Display;
use std::io;

use quorate::{ClusterError, OpenError, printable};

/// Why a node did not start, or has stopped.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A setting is wrong, or contradicts the data directory, the certificate or the machine.
    #[error("{}{why}; nothing was changed", lead(place, key.as_deref()))]
    #[non_exhaustive]
    Setting {
        /// The file with the line, the variable or the flag.
        place: String,
        /// The key as it was written, if the mistake concerns one.
        key: Option<String>,
        /// The mistake, and its remedy.
        why: String,
    },
    /// The node may not take part with this data directory, however often it is started.
    #[error(
        "this node was removed from the cluster, or replaced after a recovery, and its id cannot \
         be reused. Its data directory is unchanged, and `quorate backup inspect` lists its \
         commits. To add it as a new node, run `quorate member add`, and start it with a new data \
         directory and `join`"
    )]
    Removed,
    /// The start was cancelled.
    #[error("the node did not start: startup was cancelled")]
    Cancelled,
    /// The database could not be opened.
    #[error(transparent)]
    Open(OpenError),
    /// The node has left its cluster by itself.
    #[error(transparent)]
    Ended(ClusterError),
    /// The system refused something: a port, a file or a thread.
    #[error("{doing}: {source}")]
    #[non_exhaustive]
    Io {
        /// What failed.
        doing: String,
        /// The system's reason.
        source: io::Error,
    },
}

impl Error {
    /// Whether the node may not take part with this data directory any more, so that a supervisor
    /// should not start it again.
    pub fn is_final(&self) -> bool {
        matches!(
            self,
            Error::Removed
                | Error::Ended(ClusterError::Contradicted { .. })
                | Error::Open(OpenError::Cluster(ClusterError::Contradicted { .. }))
        )
    }

    pub(crate) fn setting(place: impl Display, key: Option<&str>, why: impl Display) -> Self {
        let shown = |text: &str| printable(text).into_owned();
        let why = why.to_string().lines().map(shown).collect::<Vec<_>>().join("\n");
        Error::Setting { place: shown(&place.to_string()), key: key.map(shown), why }
    }

    pub(crate) fn io<E: Into<Box<dyn std::error::Error + Send + Sync>>>(
        doing: impl Display,
    ) -> impl FnOnce(E) -> Self {
        move |source| Error::Io { doing: doing.to_string(), source: io::Error::other(source) }
    }
}

impl From<ClusterError> for Error {
    fn from(error: ClusterError) -> Self {
        if error == ClusterError::Removed { Error::Removed } else { Error::Ended(error) }
    }
}

/// A flag or a variable has the key in its name already.
fn lead(place: &str, key: Option<&str>) -> String {
    let names_key = place.starts_with("--") || place.starts_with("QUORATE_SERVE_");
    match key.filter(|_| !names_key) {
        Some(key) => format!("{place}: {key}: "),
        None => format!("{place}: "),
    }
}
