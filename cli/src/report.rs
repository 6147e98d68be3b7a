//! The result of a subcommand that works on files and prints one report: `backup` and `cert`.

use std::error::Error;
use std::path::Path;

use crate::{FAILURE, SUCCESS, output};

/// The text to print, or the error.
pub(crate) type Done = Result<String, Box<dyn Error>>;

/// Prints the report or the error, and returns the exit status.
pub(crate) fn finish(done: Done) -> u8 {
    match done {
        Ok(text) => {
            output::line(&text);
            SUCCESS
        }
        Err(error) => {
            output::note(&format!("error: {error}"));
            FAILURE
        }
    }
}

/// Puts the path of a file in front of its error.
pub(crate) fn at(path: &Path, error: &dyn Error) -> Box<dyn Error> {
    format!("{}: {error}", path.display()).into()
}
