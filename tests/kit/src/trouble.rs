//! The error that ends a run early: the machine or a node failed the conductor. It is not a verdict
//! on the database, unless its text says so.

use std::fmt;

/// Why something could not be done, for people.
#[derive(Debug)]
pub struct Trouble(String);

/// The result of a step of a run.
pub type Result<T> = std::result::Result<T, Trouble>;

impl Trouble {
    /// An error with this message.
    pub fn new(what: impl fmt::Display) -> Self {
        Self(what.to_string())
    }

    /// For `map_err`: prefixes the error with the action that failed.
    pub fn doing<E: fmt::Display>(what: &str) -> impl FnOnce(E) -> Self + use<'_, E> {
        move |error| Self(format!("{what}: {error}"))
    }
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Trouble {}
