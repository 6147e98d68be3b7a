//! The reasons for which a server cannot join its ensemble, or the members cannot change.

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnsembleError {
    /// The text names the setting and the remedy.
    #[error("{0}")]
    Settings(String),
    /// The stored data does not go with the settings. The text has the remedy.
    #[error("{0}")]
    Data(String),
    #[error(transparent)]
    Members(#[from] quorate::AdminError),
    #[error(transparent)]
    Database(#[from] quorate::Error),
}

/// Refuses the settings.
pub(super) fn refuse<T>(reason: impl Into<String>) -> Result<T, EnsembleError> {
    Err(EnsembleError::Settings(reason.into()))
}
