//! A node's end: the last messages leave, the sockets close, the disk records how the node ended,
//! and every call that still waits is answered.

use std::time::Duration;

use quorate_consensus::Ticks;

use super::Runtime;
use crate::error::ClusterError;
use crate::replica::Input;
use crate::slot::Slot;
use crate::storage::Ending;

/// How long the last messages may take to leave, ms.
const FAREWELL_MS: Ticks = 250;

/// Where a call that asked for the end waits.
pub(super) type EndSlot = Slot<Result<(), ClusterError>>;

impl Runtime {
    /// Fails each pending detach call with `error`. If a call to stop came meanwhile, the replica
    /// takes that up.
    pub(super) fn refuse_detach(&mut self, error: &ClusterError) {
        let (stops, detaches): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.ends).into_iter().partition(|(orderly, _)| *orderly);
        self.shared.ends_refused(detaches.len());
        for (_, slot) in detaches {
            slot.fill(Err(error.clone()));
        }
        self.ends = stops;
        if !self.ends.is_empty() {
            let now = self.now();
            self.replica.step(now, Input::Stop, &mut self.outputs);
            self.replica.step(now, Input::Flush, &mut self.outputs);
        }
    }

    /// Lets the last messages leave before the sockets close.
    pub(super) fn farewell(&mut self) {
        self.admin_end();
        let deadline = self.now() + FAREWELL_MS;
        self.transport().say_goodbye();
        while self.now() < deadline && !self.transport().is_silent() {
            if self.transport().wait(Some(Duration::from_millis(10))).is_err() {
                return;
            }
            let now = self.now();
            self.transport().discard(now);
        }
    }

    /// Closes the sockets and answers every call that waits.
    pub(super) fn end(&mut self, result: Result<(), ClusterError>) {
        if self.transport.take().is_none() {
            return; // ended before
        }
        self.show_lease(0);
        self.job_thread.end();
        if result == Err(ClusterError::Removed) {
            self.note_removal(); // while the log writer still holds the data directory's lock
        }
        if let Some(log_writer) = &mut self.log_writer {
            let ending = Self::ending(&result);
            // Otherwise `backup inspect` would show the commits of the last second as unconfirmed.
            if let Some(persist) =
                self.replica.commit_to_store().filter(|_| ending == Ending::Closed)
            {
                log_writer.persist(persist);
            }
            log_writer.end(ending);
        }
        let status = (!std::thread::panicking()).then(|| self.status());
        self.log_writer = None; // only now, since the last status describes the disk too
        for command in std::mem::take(&mut self.commands) {
            self.shared.tell(command); // not handled; answered below
        }
        self.give_up_waiting();
        self.admin_end();
        self.shared.end(result.clone(), status);
        for (_, slot) in self.ends.drain(..) {
            slot.fill(result.clone());
        }
    }

    /// How the disk is to record this end.
    fn ending(result: &Result<(), ClusterError>) -> Ending {
        match result {
            Ok(()) => Ending::Closed,
            Err(ClusterError::Diverged { .. }) => Ending::Wrong,
            Err(ClusterError::Contradicted { .. }) => Ending::Contradicted,
            Err(ClusterError::Disk { .. } | ClusterError::Panicked) => Ending::None,
            Err(_) => Ending::Closed,
        }
    }
}

impl Drop for Runtime {
    fn drop(&mut self) {
        let result = if std::thread::panicking() {
            Err(ClusterError::Panicked)
        } else {
            Err(ClusterError::Ended)
        };
        self.end(result);
    }
}
