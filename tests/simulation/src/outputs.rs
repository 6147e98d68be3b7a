//! Carries out the outputs of replicas, and checks their answers.

use quorate_engine::{Acknowledged, CommitError, Index, Outcome, TransactionId};
use quorate_replica::error::ClusterError;
use quorate_replica::replica::{Output, PeerMessage, Trust};
use quorate_replica::wire::Stamp;

use crate::judging::Place;
use crate::world::{Event, World};

impl World {
    pub(crate) fn obey(&mut self, slot: usize, output: Output) -> Result<(), String> {
        match output {
            Output::AskArbiter(request) => self.ask_arbiter(slot, request),
            Output::Send { to, message } => {
                self.check_sent_once(slot, to, &message)?;
                self.send(slot, to, &message)
            }
            Output::Persist(persist) => self.persist(slot, persist),
            Output::ReadLog(read) => self.read_log(slot, read),
            Output::Checkpoint(checkpoint) => self.write_checkpoint(slot, checkpoint),
            Output::Remember(_) | Output::Provenance(_) => self.note_disk(slot, output),
            Output::Relink => self.close_all(slot),
            Output::Complete { id, result } => {
                let result = self.acknowledged(slot, result)?;
                self.completed(slot, id, &result)
            }
            Output::Settled { id, committed } => {
                self.settled(slot, id, committed);
                Ok(())
            }
            Output::Event(event) => {
                self.note(|| format!("node {slot}: {event:?}"));
                Ok(())
            }
            Output::Stamp { cluster_id, epoch } => {
                self.stamped(slot, Stamp { cluster_id, epoch, connection_epoch: 0 })
            }
            Output::Reborn { identity } => self.reborn(slot, identity),
            Output::EndRefused(_) => {
                self.note(|| format!("node {slot} may not leave"));
                // The quorum needs it: it goes on, and asks again when the others have left.
                if self.stopping {
                    let life = self.lives[slot];
                    self.after(100, Event::Leave { slot, life });
                }
                Ok(())
            }
            Output::Finished(result) => self.finished(slot, result),
            Output::Nodes(nodes) => {
                let places = nodes.iter().map(|node| match node {
                    Some(info) if info.addr.is_empty() => Place::Unlisted,
                    Some(_) => Place::Listed,
                    None => Place::Removed,
                });
                self.list_changed(slot, places.collect());
                Ok(())
            }
            Output::AdminAnswer { token, answer } => self.admin_answered(slot, token, &answer),
            Output::Through { .. } | Output::Queued { .. } | Output::Lease { .. } => Ok(()),
            Output::Run(batch) => self.run_batch(slot, &batch),
            Output::Work(job) => {
                self.start_job(slot, job);
                Ok(())
            }
            Output::Prepare(preparation) => self.prepare(slot, Some(&preparation)),
            Output::EndPreparation => self.prepare(slot, None),
            Output::Called { id, result } => self.called(slot, id, result),
            Output::Fresh { .. } | Output::Outcome { .. } if !self.is_current_at(slot) => {
                self.waits.answered_aside(&output);
                Ok(())
            }
            Output::Fresh { token, result } => {
                self.report.fresh_reads += u64::from(result.is_ok());
                self.waits.read_answered(token, &result)
            }
            Output::Outcome { id, result } => {
                self.report.outcomes_fenced += u64::from(result == Ok(Outcome::NotCommitted));
                self.waits.outcome_answered(id, &result)
            }
        }
    }

    /// A node heard how a transaction in doubt ended.
    fn settled(&mut self, slot: usize, id: TransactionId, committed: Option<Index>) {
        if !self.operators.settled(id) {
            self.in_doubt.remove(&id);
            self.report.in_doubt_committed += u64::from(committed.is_some());
            self.report.in_doubt_settled += 1;
            self.history.settled(id, committed);
        }
        self.raise_low_water(slot);
    }

    /// A node learned something about its disk, or about those of others.
    fn note_disk(&mut self, slot: usize, output: Output) -> Result<(), String> {
        let process = self.nodes[slot].as_mut().ok_or("a dead node says something")?;
        match output {
            Output::Remember(memory) => {
                if memory.is_suspect {
                    self.copies.note_caught(slot);
                }
                return self.remember(slot, memory);
            }
            Output::Provenance(provenance) => {
                process.provenance = provenance;
                let is_cut = process.replica.core().is_some_and(|core| core.bound().is_some());
                if provenance.trust == Trust::Suspect || is_cut {
                    let keeping = process.keeping.as_mut();
                    keeping.into_iter().for_each(|it| it.doubt(process.identity.incarnation));
                    self.report.disks.suspect += 1;
                    self.copies.note_unsure(slot);
                }
            }
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn finished(
        &mut self,
        slot: usize,
        mut result: Result<(), ClusterError>,
    ) -> Result<(), String> {
        let process = self.nodes[slot].as_mut().ok_or("a dead node finished")?;
        process.ended = true;
        self.note(|| format!("node {slot} ends: {result:?}"));
        self.close_links(slot);
        if result == Err(ClusterError::Removed) {
            self.removed_heard(slot);
            result = Ok(()); // in order, as far as this node is concerned
        }
        if !self.stopping {
            // It left alone, or gave up leaving for want of a quorum.
            if result.is_err() {
                self.note_loss(slot, crate::disks::Loss::Killed); // it is still a voter
            }
            let (wait, life) = (self.mix.delay_ms + 2, self.lives[slot]);
            self.after(wait, Event::Gone { slot, life });
            return match result {
                Ok(()) | Err(ClusterError::NoQuorum) => Ok(()),
                Err(error) => Err(format!("node {slot} ended: {error}")),
            };
        }
        match result {
            Err(ClusterError::NoQuorum) if self.leaving => Ok(()),
            result => result.map_err(|error| format!("node {slot} ended: {error}")),
        }
    }

    /// A process that ends in order closes its links after its last messages.
    fn close_links(&mut self, slot: usize) {
        for peer in (0..self.nodes.len()).filter(|peer| *peer != slot) {
            if let Some(link) = self.network.link(slot, peer) {
                let wait = self.mix.delay_ms + 1;
                self.after(wait, Event::Break { a: slot, b: peer, link });
            }
        }
    }

    /// The log index of a successful commit, whether or not every node has applied it.
    ///
    /// # Errors
    /// It was said to be applied where it is not, or not waited for where it should have been.
    fn acknowledged(
        &mut self,
        slot: usize,
        result: Result<Acknowledged, CommitError>,
    ) -> Result<Result<Index, CommitError>, String> {
        match result {
            Ok(Acknowledged { index, applied_by }) => {
                if let Some(nodes) = applied_by {
                    self.report.everywhere += 1;
                    self.check_everywhere(slot, index, &nodes)?;
                }
                Ok(Ok(index))
            }
            Err(CommitError::NotEverywhere { index, .. }) => {
                self.report.not_everywhere += 1;
                Ok(Ok(index))
            }
            Err(error) => Ok(Err(error)),
        }
    }

    /// Checks every ready member with a rank, except nodes that ever had two processes at a time:
    /// for those it is unclear which process is meant. A learner counts only once it is known to
    /// hold the state, and the simulation cannot tell when that is.
    fn check_everywhere(&self, slot: usize, index: Index, nodes: &[u32]) -> Result<(), String> {
        let here = self.nodes[slot].as_ref().ok_or("a dead node answered")?;
        let config = here.replica.core().map(|core| core.committed_config().1);
        let count = self.nodes.len() / 2;
        for other in (0..count).filter(|other| *other != slot && self.lives[count + other] == 0) {
            let Some(process) = &self.nodes[other] else { continue };
            let member = config.is_some_and(|config| config.rank_of(process.identity) > 0);
            let has = process.database.applier().applied() >= index;
            // A node with a disk may be back before this node noticed that it was away.
            let end = here.up.get(&other);
            let is_noticed =
                end.is_some_and(|end| self.network.link(slot, other) == Some(end.link));
            if has || !member || !process.was_ready || process.keeping.is_some() && !is_noticed {
                continue;
            }
            let who = process.identity;
            if nodes.contains(&(other as u32)) {
                return Err(format!("{index:?} is not applied at {who:?}, which is listed"));
            }
            if end.is_some_and(|end| end.peer == who) {
                return Err(format!("{index:?} is not applied at {who:?}, a live member"));
            }
        }
        Ok(())
    }

    pub(crate) fn completed(
        &mut self,
        slot: usize,
        id: TransactionId,
        result: &Result<Index, CommitError>,
    ) -> Result<(), String> {
        self.note(|| format!("node {slot}: {id:?} ends as {result:?}"));
        self.check_loser(slot, id, *result == Err(CommitError::Conflict))?;
        if result.is_ok() && !self.is_current_at(slot) {
            self.report.epochs.acknowledged_aside += 1;
            return self.history.answered(id, &Err(CommitError::InDoubt(id)));
        }
        match result {
            Ok(index) => {
                self.report.acknowledged += 1;
                self.waits.acknowledged(*index);
                let process = self.nodes[slot].as_mut().ok_or("a dead node answered")?;
                process.progress_at = self.now;
                let outcome = process.database.known_outcome(id);
                if outcome != Outcome::Committed(*index) && outcome != Outcome::Forgotten {
                    return Err(format!("{id:?} acknowledged at {index:?}, but it is {outcome:?}"));
                }
            }
            Err(CommitError::Conflict) => self.report.conflicts += 1,
            Err(CommitError::NoQuorum { .. }) => self.report.no_quorum += 1,
            Err(CommitError::SegmentFull { .. }) => {
                let process = self.nodes[slot].as_ref().ok_or("a dead node answered")?;
                if process.replica.memory_warning().is_none() {
                    return Err(format!("{id:?} was refused at a node that has memory"));
                }
            }
            Err(CommitError::InDoubt(_)) => {
                self.report.in_doubt += 1;
                self.in_doubt.insert(id, ());
            }
            Err(_) => {}
        }
        self.history.answered(id, result)?;
        self.raise_low_water(slot);
        Ok(())
    }

    /// Lets the engine forget settled transactions: all below the first open or in-doubt one.
    fn raise_low_water(&mut self, slot: usize) {
        let who = (slot as u64, self.lives[slot]);
        let Some(process) = &self.nodes[slot] else { return };
        let origin = process.origin();
        let doubtful = self.in_doubt.keys().any(|id| id.origin == origin)
            || process.sweeper.as_ref().is_some_and(|sweeper| !sweeper.open.is_empty())
            || process.claimant.as_ref().is_some_and(|claimant| !claimant.open.is_empty());
        if !doubtful && !self.operators.has_unsettled(origin) && self.history.open(who) == 0 {
            process.path.set_low_water(process.path.newest_sequence() + 1);
        }
    }

    /// State is on its way from one to the other.
    pub(crate) fn note_transfer(&mut self, slot: usize, peer: usize, message: &PeerMessage) {
        match message {
            PeerMessage::Image(_) => {
                self.transfers.insert((slot, peer));
            }
            PeerMessage::Installed { .. } => {
                self.transfers.remove(&(peer, slot));
            }
            _ => {}
        }
    }

    pub(crate) fn transfers_cut(&mut self, a: usize, b: usize) {
        for way in [(a, b), (b, a)] {
            self.report.images_cut += u64::from(self.transfers.remove(&way));
        }
    }
}
