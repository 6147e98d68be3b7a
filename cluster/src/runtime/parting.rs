//! The checkpoint with which a node ends, if it has postponed one: the next start then need not
//! replay a long log.

use quorate_consensus::Ticks;

use super::Runtime;
use super::job_thread::STEP_US;
use crate::replica::Input;

impl Runtime {
    /// Call it when the end is asked for: a replica that has ended makes no checkpoint. The log
    /// writer completes the checkpoint before it records the end.
    pub(super) fn checkpoint_before_end(&mut self, now: Ticks) {
        if self.shared.checkpoints.get().is_some_and(|signs| signs.is_due_at_end()) {
            self.replica.take_jobs(u64::MAX); // a job might not come back before the end
            self.replica.step(now, Input::Checkpoint, &mut self.outputs);
            self.replica.take_jobs(STEP_US);
        }
    }
}
