//! The clients of each process: when they act, and which operation they choose.

use quorate_engine::{Acknowledge, CommitOptions, CommitPath};
use quorate_replica::replica::Input;

use crate::clients::look;
use crate::world::{Event, World};

/// How long a client of the core may see nothing committed in liveness mode, ms of the world.
const PROGRESS_LIMIT_MS: u64 = 6_000;

/// One in this many transactions waits until every live node has applied it.
const EVERYWHERE_EACH: u64 = 16;

/// How many operations a node has open at most.
const OPEN_MAX: usize = 6;

impl World {
    /// A client of the process does something, and comes again.
    pub(crate) fn client(&mut self, slot: usize, life: u64) -> Result<(), String> {
        let is_over = self.calm && !self.rolling.is_on && self.report.acknowledged > 20;
        if self.lives[slot] != life || is_over {
            return Ok(());
        }
        let slowly = if self.rolling.is_on { 4 } else { 1 };
        let wait = 1 + self.rng.below(2 * slowly * self.mix.transaction_every_ms);
        self.after(wait, Event::Client { slot, life });
        self.check_progress(slot)?;
        self.try_newer_features(slot)?;
        let who = (slot as u64, life);
        let is_held = self.rolling.is_on && self.clients_wait();
        if !is_held {
            self.judge_health(slot)?;
        }
        let may_call = self.may_call(who);
        let Some(process) = &mut self.nodes[slot] else { return Ok(()) };
        let ready = !process.ended && process.replica.core().is_some() && !is_held;
        if !ready || process.paused_until > self.now || self.history.open(who) >= OPEN_MAX {
            return Ok(());
        }
        let stranded = process.stamp.epoch != self.recoveries.epoch();
        if self.rng.below(20) == 0 {
            look(&mut process.connection).map_err(|what| format!("on node {slot}: {what}"))?;
            if !stranded {
                let (session, now) = (slot as u64 * 100_000 + life, self.report.events);
                self.history.lists.read_all(&mut process.connection, session, now, false)?;
            }
        }
        let path = process.path.clone();
        match self.rng.below(12) {
            0 => {
                let read = self.waits.read();
                return self.step(slot, read);
            }
            1 => {
                let (id, _) = path.next_id();
                let question = self.waits.ask(&mut self.rng, &self.history, id);
                return question.map_or(Ok(()), |question| self.step(slot, question));
            }
            2 if may_call => return self.call(slot, who),
            _ => {}
        }
        let connection = &mut process.connection;
        let take = || path.take();
        match self.history.begin(&mut self.rng, &self.mix, (who, stranded), connection, take)? {
            Some((id, submission)) => {
                process.watch.note_commit(self.now);
                let everywhere =
                    submission.id.sequence % EVERYWHERE_EACH == 0 && self.may_wait_for_all(who);
                self.history.slow.extend(everywhere.then_some(id));
                let acknowledge =
                    if everywhere { Acknowledge::AllLive } else { Acknowledge::Quorum };
                let options = CommitOptions::default().acknowledge(acknowledge);
                self.note_submission(slot, &submission);
                self.await_commit(slot, submission.id);
                self.step(slot, Input::Submit((&submission).into(), options))
            }
            None => Ok(()),
        }
    }

    /// Calls wait while no node with a program runs. A pair on trial must be offered transactions
    /// even then, so calls leave them one place.
    fn may_call(&self, who: (u64, u64)) -> bool {
        !self.is_on_trial() || self.history.open(who) + 1 < OPEN_MAX
    }

    /// A commit with `AllLive` waits for a paused node, so it must not close that place either.
    fn may_wait_for_all(&self, who: (u64, u64)) -> bool {
        !self.is_on_trial() || self.history.open_and_slow(who) + 1 < OPEN_MAX
    }

    /// In liveness mode clients of the core must keep committing, despite all faults elsewhere.
    fn check_progress(&mut self, slot: usize) -> Result<(), String> {
        if !self.formed || self.calm || !self.in_core(slot) {
            return Ok(());
        }
        let Some(process) = &self.nodes[slot] else {
            return Err(format!("{slot}, of the spared core, is down"));
        };
        let gap = self.now - process.progress_at.max(self.formed_at);
        self.report.longest_gap_ms = self.report.longest_gap_ms.max(gap);
        if gap <= PROGRESS_LIMIT_MS + 8 * self.mix.slow_sync_ms {
            return Ok(());
        }
        let (core, state) = (&self.mix.core, self.describe());
        Err(format!("no commit at {slot} of the core {core:?} for {gap} ms: {state}"))
    }
}
