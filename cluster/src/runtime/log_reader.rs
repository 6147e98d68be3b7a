//! Reads old entries for a follower, in a thread of their own: a slow read must hold up no commit.

use std::fmt::Display;
use std::sync::Arc;

use quorate_forks::Thread;
use tracing::{info, warn};

use super::LOG;
use super::command::Command;
use super::shared::Shared;
use crate::replica::LogRead;
use crate::storage::Storage;

/// Answers with a [`Command::LogRead`], at once or when the entries are read.
pub(super) fn start(storage: &Storage, read: LogRead, shared: &Arc<Shared>) {
    let refuse = || shared.tell(Command::LogRead(read.token, Vec::new()));
    let reader = storage.log_reader(&read).inspect_err(|error| complain(&read, error));
    let Ok(Some(reader)) = reader else { return refuse() };
    if read.rest_bytes_max.is_some() {
        let (peer, from) = (read.to.node.0, read.from.0);
        info!(target: LOG, peer, from, "sending the log from disk to a peer");
    }
    let shared = Arc::clone(shared);
    let run = move || {
        let entries = reader.read().inspect_err(|error| complain(&read, error));
        shared.tell(Command::LogRead(read.token, entries.ok().flatten().unwrap_or_default()));
    };
    if let Err(error) = Thread::named("quorate-log-reader").spawn(run) {
        complain(&read, &error);
        refuse();
    }
}

fn complain(read: &LogRead, error: &dyn Display) {
    let peer = read.to.node.0;
    warn!(target: LOG, peer, %error, "cannot read the log for a peer, which gets a state snapshot");
}
