//! The failure of a command that works on data, and the exit status that it leads to.

use std::fmt::Display;
use std::io;

use crate::terminal::fitted;
use crate::{FAILURE, SUCCESS, interrupt, output};

/// The exit status for wrong arguments, as clap has it.
pub(crate) const USAGE: u8 = 2;

/// A commit may still happen.
const IN_DOUBT: u8 = 3;

/// Another transaction was first, or the cluster cannot commit now.
const TRY_AGAIN: u8 = 4;

/// The status that shells give to a command that SIGINT ended.
const INTERRUPTED: u8 = 130;

/// Why a statement, an import, an export or a backup failed.
#[derive(Debug, Default)]
pub(crate) struct Failure {
    pub(crate) message: String,
    pub(crate) is_in_doubt: bool,
    /// Nothing was written, and the same statement may succeed later.
    pub(crate) is_passing: bool,
    /// The reader of the output has gone, as `head` does. That is no error.
    pub(crate) is_closed_pipe: bool,
}

impl Failure {
    pub(crate) fn new(message: impl Display) -> Failure {
        Failure { message: message.to_string(), ..Failure::default() }
    }

    /// Prints the message, and returns the exit status.
    pub(crate) fn show(&self) -> u8 {
        if self.is_closed_pipe {
            return SUCCESS;
        }
        output::note(&fitted(&format!("error: {}", self.message)));
        match self {
            Failure { is_in_doubt: true, .. } => IN_DOUBT,
            _ if interrupt::is_raised() => INTERRUPTED,
            Failure { is_passing: true, .. } => TRY_AGAIN,
            _ => FAILURE,
        }
    }
}

/// The exit status of a command. A failure is printed.
pub(crate) fn status(done: Result<(), Failure>) -> u8 {
    done.map_or_else(|failure| failure.show(), |()| SUCCESS)
}

/// An error of writing the output.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        let is_closed_pipe = error.kind() == io::ErrorKind::BrokenPipe;
        Failure { is_closed_pipe, ..Failure::new(format!("cannot write the output: {error}")) }
    }
}
