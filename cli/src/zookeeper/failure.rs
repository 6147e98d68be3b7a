//! The reasons for which the server does not start, or ends.

use std::io;

use quorate::{ClusterError, OpenError};
use quorate_coordination::ensemble::EnsembleError;
use quorate_coordination::migration::MigrationError;

use crate::key;

/// A server's setting for its key.
pub(super) const KEY_PROPERTY: &str = "quorate.dataKeyFile";

#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    /// The text names the setting and the remedy.
    #[error("{0}")]
    Settings(String),
    /// The stored data does not go with the settings. The text has the remedy.
    #[error("{0}")]
    Data(String),
    #[error("{doing}: {source}")]
    Io { doing: String, source: io::Error },
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Ensemble(EnsembleError),
    #[error(transparent)]
    Tree(#[from] quorate_coordination::Error),
    #[error(transparent)]
    Database(#[from] quorate::Error),
    #[error(transparent)]
    Migration(#[from] MigrationError),
    #[error("a server thread has failed. Check the log above, then restart the server")]
    Broken,
    #[error("the server is shutting down")]
    Stopped,
}

impl Failure {
    /// The message, with the option if it asks for a key.
    pub(super) fn naming(&self, option: &str) -> String {
        match self {
            Self::Open(error) | Self::Migration(MigrationError::Open(error)) => {
                key::naming(option, error)
            }
            other => other.to_string(),
        }
    }

    pub(super) fn io(doing: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        |source| Self::Io { doing: doing.into(), source }
    }
}

impl From<EnsembleError> for Failure {
    fn from(error: EnsembleError) -> Self {
        match error {
            EnsembleError::Settings(text) => Self::Settings(text),
            EnsembleError::Data(text) => Self::Data(text),
            other => Self::Ensemble(other),
        }
    }
}

/// Refuses the settings.
pub(super) fn refuse<T>(reason: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::Settings(reason.into()))
}
