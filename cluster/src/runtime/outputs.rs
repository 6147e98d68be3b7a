//! The way out of the replica: its outputs become messages, work for the disk and for procedures,
//! and answers to clients.

use std::sync::atomic::Ordering;

use quorate_consensus::{Identity, Role};
use quorate_engine::TransactionId;
use tracing::{info, warn};

use super::waiting::{Answer, Key};
use super::{LOG, Runtime};
use crate::replica::{Output, Persist, origin_of};

impl Runtime {
    /// Carries out all outputs except the answers to clients. These are returned, to be given once
    /// the frames have left.
    pub(super) fn carry_out(&mut self) -> Vec<(Key, Answer)> {
        self.show_role();
        self.keep_older_nodes_out();
        let mut answers = std::mem::take(&mut self.answers);
        let key = |id: TransactionId| Key::request(id.sequence);
        let mut outputs = std::mem::take(&mut self.outputs);
        for output in outputs.drain(..) {
            match output {
                Output::Send { to, message } => {
                    if message.is_acknowledgement() && self.replica.asks_little() {
                        self.transport().bulk_is_free(to.node);
                    }
                    self.transport().send(to, &message);
                }
                Output::Persist(persist) => self.persist(persist),
                Output::ReadLog(read) => {
                    if let Some(log_writer) = &self.log_writer {
                        log_writer.read(read);
                    }
                }
                Output::Remember(memory) => {
                    if let Some(log_writer) = &self.log_writer {
                        log_writer.remember(memory);
                    }
                }
                Output::Provenance(provenance) => self.transport().say(provenance),
                Output::Relink => self.transport().relink(),
                Output::Checkpoint(checkpoint) => {
                    if let Some(log_writer) = &self.log_writer {
                        log_writer.write_checkpoint(checkpoint);
                    }
                }
                Output::Complete { id, result } => answers.push((key(id), Answer::Commit(result))),
                Output::Fresh { token, result } => {
                    answers.push((Key::read(token), Answer::Fresh(result)));
                }
                Output::Outcome { id, result } => answers.push((key(id), Answer::Outcome(result))),
                Output::Called { id, result } => answers.push((key(id), Answer::Call(result))),
                Output::Run(batch) => self.run_batch(batch),
                Output::Work(job) => self.start_job(job),
                Output::Prepare(preparation) => self.prepare(Some(preparation)),
                Output::EndPreparation => self.prepare(None),
                Output::Lease { until } => self.show_lease(until),
                Output::Through { id } => self.through(id),
                Output::Queued { id } => self.queued(id),
                Output::Settled { id, committed } => {
                    self.shared.doubt_settled(id.sequence, committed);
                }
                Output::AskArbiter(request) => self.ask_arbiter(request),
                Output::Event(event) => self.event(event),
                Output::Stamp { cluster_id, epoch } => {
                    let cluster = format_args!("{cluster_id:032x}");
                    info!(target: LOG, node = self.own.0, %cluster, %epoch, "stamped");
                    self.stamp = (cluster_id, epoch);
                    self.transport().stamp(cluster_id, epoch);
                }
                Output::Nodes(nodes) => self.set_nodes(nodes),
                Output::Reborn { identity } => self.reborn(identity),
                Output::AdminAnswer { token, answer } => self.admin_answered(token, answer),
                Output::EndRefused(error) => self.refuse_detach(&error),
                Output::Finished(result) => self.finished = Some(result),
            }
        }
        self.show_acknowledged();
        self.enforce_revocations();
        self.follow_lock_host();
        if self.outputs.is_empty() {
            self.outputs = outputs; // its memory is used again
        }
        answers
    }

    fn reborn(&mut self, identity: Identity) {
        let node = self.own.0;
        warn!(
            target: LOG,
            node,
            ?identity,
            "this node is replacing its state with that of the other nodes"
        );
        self.shared.reborn(origin_of(identity, self.run));
        self.transport().reborn(identity);
    }

    /// Tells the clients' threads whether this node leads, and the sweeper the cluster's time.
    fn show_role(&mut self) {
        if self.replica.needs_clock() {
            self.compare_clocks();
        }
        let is_leading = self.replica.core().is_some_and(|core| core.role() == Role::Leader);
        if self.shared.is_leading.load(Ordering::Relaxed) != is_leading {
            self.shared.is_leading.store(is_leading, Ordering::Relaxed);
        }
    }

    fn persist(&self, persist: Persist) {
        let Some(log_writer) = &self.log_writer else { return };
        let must_wait = persist.must_wait;
        log_writer.persist(persist);
        if must_wait {
            log_writer.wait();
        }
    }

    /// The commit is done on this node, and from now on waits for other nodes only.
    fn through(&mut self, id: TransactionId) {
        let waiting = self.waiting.commit(id.sequence);
        let waiting = waiting.expect("the replica reports only submitted commits");
        assert!(!std::mem::replace(&mut waiting.through, true), "{id} was through before");
        self.shared.through();
    }

    fn queued(&mut self, id: TransactionId) {
        let waiting = self.waiting.commit(id.sequence);
        let waiting = waiting.expect("the replica reports only submitted commits");
        assert!(!std::mem::replace(&mut waiting.is_queued, true), "{id} was queued before");
        self.shared.queued();
    }
}
