//! The way out of the replica: its outputs become messages, work for the disk and for procedures,
//! and answers to clients.

use std::time::Instant;

use quorate_engine::{Acknowledged, CommitError, Index, Outcome, TransactionId};
use tracing::{info, warn};

use super::{LOG, Runtime};
use crate::error::OutcomeError;
use crate::fresh::FreshError;
use crate::procedure::{CallBatch, CallError, CallResult};
use crate::replica::{Output, origin_of};

/// An answer to a client.
pub(super) enum Answer {
    Commit(TransactionId, Result<Acknowledged, CommitError>),
    Outcome(TransactionId, Result<Outcome, OutcomeError>),
    Fresh(u64, Result<Index, FreshError>),
    Call(TransactionId, Result<CallResult, CallError>),
}

impl Runtime {
    /// Carries out all outputs except the answers to clients. These are returned, to be given once
    /// the frames have left.
    pub(super) fn carry_out(&mut self) -> Vec<Answer> {
        let mut answers = Vec::new();
        let mut outputs = std::mem::take(&mut self.outputs);
        for output in outputs.drain(..) {
            match output {
                Output::Send { to, message } => {
                    if message.is_acknowledgement() && self.replica.asks_little() {
                        self.transport().bulk_is_free(to.node);
                    }
                    self.transport().send(to, &message);
                }
                Output::Persist(persist) => {
                    if let Some(keeper) = &self.keeper {
                        let must_wait = persist.must_wait;
                        keeper.persist(persist);
                        if must_wait {
                            keeper.wait();
                        }
                    }
                }
                Output::Remember(memory) => {
                    if let Some(keeper) = &self.keeper {
                        keeper.remember(memory);
                    }
                }
                Output::Provenance(provenance) => self.transport().say(provenance),
                Output::Relink => self.transport().relink(),
                Output::Checkpoint(checkpoint) => {
                    if let Some(keeper) = &self.keeper {
                        keeper.write_checkpoint(checkpoint);
                    }
                }
                Output::Complete { id, result } => answers.push(Answer::Commit(id, result)),
                Output::Fresh { token, result } => answers.push(Answer::Fresh(token, result)),
                Output::Outcome { id, result } => answers.push(Answer::Outcome(id, result)),
                Output::Called { id, result } => answers.push(Answer::Call(id, result)),
                Output::Run(batch) => self.run_batch(batch),
                Output::Through { id } => self.through(id),
                Output::Settled { id, committed } => {
                    self.shared.doubt_settled(id.sequence, committed);
                }
                Output::Event(event) => self.event(event),
                Output::Stamp { cluster_id, epoch } => {
                    let cluster = format_args!("{cluster_id:032x}");
                    info!(target: LOG, node = self.own.0, %cluster, %epoch, "stamped");
                    self.stamp = (cluster_id, epoch);
                    self.transport().stamp(cluster_id, epoch);
                }
                Output::Nodes(nodes) => self.set_nodes(nodes),
                Output::Reborn { identity } => {
                    warn!(
                        target: LOG,
                        node = self.own.0,
                        ?identity,
                        "gives up its state for that of the others"
                    );
                    self.shared.reborn(origin_of(identity, self.run));
                    self.transport().reborn(identity);
                }
                Output::AdminAnswer { token, answer } => self.admin_answered(token, answer),
                Output::EndRefused(error) => self.refuse_detach(&error),
                Output::Finished(result) => self.finished = Some(result),
            }
        }
        if self.outputs.is_empty() {
            self.outputs = outputs; // its memory is used again
        }
        answers
    }

    fn run_batch(&mut self, batch: CallBatch) {
        if let Some(context) = self.replica.batch_context(batch.number) {
            self.runner.run(context, batch);
        }
    }

    /// The commit is done on this node, and from now on waits for other nodes only.
    fn through(&mut self, id: TransactionId) {
        let waiting = self.slots.get_mut(&id.sequence);
        let waiting = waiting.expect("the replica reports only submitted commits");
        assert!(!std::mem::replace(&mut waiting.through, true), "{id} was through before");
        self.shared.through();
    }

    /// Gives clients their answers.
    pub(super) fn answer(&mut self, answers: Vec<Answer>) {
        if answers.is_empty() {
            return;
        }
        self.arrivals.answered = answers.len();
        let now = Instant::now();
        let (mut commits, mut calls) = (Vec::new(), Vec::new());
        for answer in answers {
            match answer {
                Answer::Commit(id, result) => {
                    if let Some(waiting) = self.slots.remove(&id.sequence) {
                        self.checkups.latency.note(now - waiting.since);
                        commits.push((id.sequence, waiting, result));
                    }
                }
                Answer::Outcome(id, result) => {
                    if let Some(slot) = self.questions.remove(&id.sequence) {
                        slot.fill(result);
                    }
                }
                Answer::Call(id, result) => {
                    if let Some((reply, since)) = self.callers.remove(&id.sequence) {
                        self.checkups.latency.note(now - since);
                        calls.push((id.sequence, reply, result));
                    }
                }
                Answer::Fresh(token, result) => {
                    if let Some(slot) = self.readers.remove(&token) {
                        slot.fill(result);
                    }
                }
            }
        }
        if let Some((_, first, _)) = commits.first() {
            self.lone.answered(commits.len() == 1 && self.slots.is_empty(), first.since, now);
            self.linger.answered(commits.len());
            self.shared.complete(commits);
        }
        self.shared.complete_calls(calls);
    }
}
