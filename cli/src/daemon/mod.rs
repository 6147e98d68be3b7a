//! What the commands that run as a service share: their log, their signals, and the reports to
//! systemd. Nothing here knows a database.

pub(crate) mod log;
pub(crate) mod notify;
mod signals;

use nix::sys::resource::{Resource, getrlimit, setrlimit};

pub(crate) use signals::{Request, Signals};

/// Raises the limit of open files as far as the system allows, since each client takes one.
pub(crate) fn allow_many_files() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE)
        .and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard));
    if let Err(error) = raised {
        tracing::warn!(%error, "cannot raise the limit of open files, which limits the clients");
    }
}
