//! The way of a guest's commit into the inbox. It never blocks, as the thread that serves the guest
//! has more to do, and it never runs a turn for the listener.

use std::sync::Arc;

use quorate_engine::{Acknowledge, CommitError, CommitOptions, Submission};

use super::super::command::Command;
use super::super::slot::CommitSlot;
use super::{Shared, Stage};
use crate::limits::WRITE_SET_BYTES_MAX;
use crate::replica::Submitted;

impl Shared {
    /// Submits a commit whose id is [reserved](Shared::reserve); `slot` gets the answer. Gives the
    /// submission back if as many commits as allowed are under way.
    pub(in super::super) fn offer(
        &self,
        submission: Submission,
        options: CommitOptions,
        slot: &Arc<CommitSlot>,
    ) -> Option<Submission> {
        let (bytes, limit_bytes) = (submission.write_set.len() as u64, WRITE_SET_BYTES_MAX as u64);
        let submitted = Submitted::from(&submission);
        let mut inbox = self.inbox.lock();
        let (limit, everywhere) =
            (self.limits.in_flight, options.acknowledge == Acknowledge::AllLive);
        let error = match inbox.stage {
            _ if bytes > limit_bytes => CommitError::TooLarge { bytes, limit_bytes },
            Stage::Parked => CommitError::NotListening,
            Stage::Ended(_) => CommitError::Stopped,
            Stage::Listening if inbox.ends_asked > 0 => CommitError::Stopped,
            _ if inbox.in_flight >= limit || everywhere && inbox.everywhere >= limit => {
                return Some(submission);
            }
            _ if !self.ids.lock().claim(submission.id) => CommitError::NoQuorum {
                reason: "the guest's commit took too long to arrive".into(),
            },
            Stage::Listening => {
                inbox.in_flight += 1;
                self.push(&mut inbox, Command::Submit(submitted, options, Arc::clone(slot)));
                return None;
            }
        };
        slot.fill(Err(error));
        None
    }
}
