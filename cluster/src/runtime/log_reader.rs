//! Reads old entries for a follower, in a thread of their own: a slow read must hold up no commit.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_consensus::NodeId;
use quorate_forks::Thread;
use tracing::{info, warn};

use super::LOG;
use super::command::Command;
use super::shared::Shared;
use crate::replica::LogRead;
use crate::rights::AUDIT;
use crate::storage::Storage;

/// Reads for one node that are closer together than this count as one catch-up in the log.
const CATCH_UP_GAP: Duration = Duration::from_secs(10);

/// When entries were last read for each node.
pub(super) type LastReads = BTreeMap<NodeId, Instant>;

/// Answers with a [`Command::LogRead`], at once or when the entries are read.
pub(super) fn start(storage: &Storage, read: LogRead, last: &mut LastReads, shared: &Arc<Shared>) {
    let refuse = || shared.tell(Command::LogRead(read.token, Vec::new()));
    let reader = storage.log_reader(&read).inspect_err(|error| complain(&read, error));
    let Ok(Some(reader)) = reader else { return refuse() };
    if last.insert(read.to.node, Instant::now()).is_none_or(|at| at.elapsed() >= CATCH_UP_GAP) {
        info!(target: AUDIT, peer = read.to.node.0, "sending the log from disk to a peer");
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
