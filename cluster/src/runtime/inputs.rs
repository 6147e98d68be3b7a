//! The way into the replica: its inputs are made of events of links, of commands from clients and
//! from the node's own threads, and of the time.

use std::sync::Arc;
use std::time::Instant;

use quorate_consensus::{Identity, Ticks};

use super::Runtime;
use super::admin::AdminReply;
use super::command::Command;
use super::ending::EndSlot;
use super::shared::WaitingCommit;
use super::waiting::{Client, Key};
use crate::error::{ClusterError, RejectReason};
use crate::event::ClusterEvent;
use crate::replica::Input;
use crate::slot::FreshSlot;
use crate::transport::LinkEvent;

impl Runtime {
    /// Handles all events of the links.
    pub(super) fn link_events(&mut self, now: Ticks) {
        let mut have_links_changed = false;
        while let Some(event) = self.transport().next_event() {
            let input = match event {
                LinkEvent::Up(peer) => {
                    have_links_changed = true;
                    self.peer_up(now, peer)
                }
                LinkEvent::Down(peer) => {
                    self.connected.remove(&peer.node);
                    self.checkups.link_went(peer.node, now);
                    self.relink_locks(peer.node);
                    self.ask(now);
                    self.compare_memory();
                    have_links_changed = true;
                    Input::PeerDown { peer }
                }
                LinkEvent::Admin { token, request } => {
                    self.admin(now, request, AdminReply::Connection(token));
                    continue;
                }
                LinkEvent::Checkup(node, checkup) => {
                    self.hear_checkup(node, checkup);
                    continue;
                }
                LinkEvent::Letter(node, letter) => {
                    self.hear_letter(node, letter);
                    continue;
                }
                LinkEvent::Guest { token, version, reads } => {
                    self.guest_came(token, version, reads);
                    continue;
                }
                LinkEvent::NewerEpoch { node, epoch } => {
                    self.set_aside_before(epoch);
                    Input::NewerEpoch { node, epoch }
                }
                LinkEvent::Moved(peer) => {
                    // A machine that was replaced may run again at its old address.
                    if self.replica.core().is_none_or(|core| core.config().contains(peer)) {
                        self.transport().dial_other_address(peer.node);
                    }
                    continue;
                }
                LinkEvent::Duplicate { node } => {
                    self.event(ClusterEvent::DuplicateNode(node));
                    continue;
                }
                LinkEvent::Message(from, message) => {
                    self.take_message(now, Input::Receive { from, message });
                    continue;
                }
                LinkEvent::Refused { node, reason, by_us } => {
                    // A node that is too old for the schema must not end this one.
                    let is_older = self.replica.shuts_out_older_nodes()
                        && matches!(reason, RejectReason::VersionUnsupported { .. });
                    if !by_us && reason.is_final() && !is_older {
                        self.rejected = Some((node, reason));
                    }
                    if by_us || reason != RejectReason::Removed {
                        continue;
                    }
                    Input::TurnedAway { node }
                }
            };
            self.replica.step(now, input, &mut self.outputs);
        }
        if have_links_changed {
            self.decide_on_patches();
        }
    }

    /// A follower's acknowledgement leaves before the entries are applied, unless the iteration has
    /// more to send: one system call for all is cheaper then, and outputs keep their order.
    fn take_message(&mut self, now: Ticks, input: Input) {
        let transport = self.transport.as_mut().expect("there until the runtime goes");
        let is_only_work =
            self.outputs.is_empty() && self.commands.is_empty() && !transport.is_busy();
        self.replica.step_sending_early(now, input, &mut self.outputs, &mut |to, message| {
            if is_only_work {
                transport.bulk_is_free(to.node); // the replica has no requests
                transport.send(to, message);
                transport.flush();
            }
            is_only_work
        });
    }

    fn peer_up(&mut self, now: Ticks, peer: Identity) -> Input {
        self.connected.insert(peer.node);
        self.checkups.link_came(peer.node, now);
        self.relink_locks(peer.node);
        self.ask(now);
        self.report_memory();
        self.compare_memory();
        let transport = self.transport();
        let reads = transport.is_up(peer.node).then(|| transport.reads(peer.node));
        let provenance = transport.provenance(peer.node);
        self.status_log.peers.link_up(self.own, peer, provenance);
        Input::PeerUp { peer, provenance, reads }
    }

    /// Takes the commands one by one: if one panics, the commands behind it are still in the queue,
    /// and the runtime answers their clients as it ends.
    pub(super) fn obey_commands(&mut self, now: Ticks) {
        while let Some(command) = self.commands.pop_front() {
            self.command(now, command);
        }
        self.serve_borrowers(now);
    }

    fn command(&mut self, now: Ticks, command: Command) {
        if !matches!(command, Command::Submit(..)) {
            self.lone.disturbed();
        }
        let input = match command {
            Command::Submit(submission, options, slot) => {
                let commit = WaitingCommit::new(slot);
                self.waiting.add(Key::request(submission.id.sequence), Client::Commit(commit));
                Input::Submit(submission, options)
            }
            Command::Outcome { id, wanted, limit_ms, slot } => {
                self.waiting.add(Key::request(id.sequence), Client::Outcome(slot));
                Input::Outcome { id, wanted, limit_ms }
            }
            Command::Call { id, request, limit_ms, reply } => {
                self.waiting.add(Key::request(id.sequence), Client::Call(reply, Instant::now()));
                Input::Call { id, request, limit_ms }
            }
            Command::Lock(request) => return self.ask_for_lock(request),
            Command::EndLocks(client) => return self.end_locks(client),
            Command::Ran(ran) => Input::Ran(ran),
            Command::Worked(worked) => {
                self.job_ended();
                Input::Worked(worked.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            }
            Command::Borrow(effort_us, slot) => return self.job_thread.enqueue(effort_us, slot),
            Command::Prepared(prepared) => Input::Prepared(prepared),
            Command::Persisted { sequence } => Input::Persisted { sequence },
            Command::EndOfDoubt => return self.replica.end_of_doubt_is_stored(),
            Command::AskClocks => return self.replica.want_clocks(),
            Command::LogRead(token, entries) => Input::LogRead { token, entries },
            Command::CheckpointDue => Input::Checkpoint,
            Command::DiskTrouble(trouble) => {
                self.checkups.note_disk(trouble.as_deref());
                Input::DiskTrouble(trouble)
            }
            Command::DiskFailed(reason) => {
                self.finished = Some(Err(ClusterError::Disk { reason }));
                return;
            }
            Command::Fresh { freshness, limit_ms, slot } => {
                Input::Fresh { token: self.add_reader(slot), freshness, limit_ms }
            }
            Command::Acknowledge(index, slot) => {
                Input::Acknowledge { token: self.add_reader(slot), index }
            }
            Command::End { orderly, slot } => self.begin_end(now, orderly, slot),
            Command::Verdict { round, allowed } => {
                if !self.question.answered(round, allowed) {
                    return;
                }
                self.veto()
            }
            Command::Admin(request, reply) => return self.admin(now, request, reply),
            Command::Recover(token, asked, found) => return self.recover(now, token, asked, found),
            Command::AdminDone(token, answer) => return self.admin_answered(token, answer),
            Command::Demote(node, slot) => return slot.fill(self.replica.demote(node)),
            Command::Reload(checked, slot) => return slot.fill(self.reload(&checked)),
            Command::SetArbiter(arbiter, slot) => return slot.fill(self.set_arbiter(arbiter)),
            Command::Arbiter(token, content, probe) => self.arbiter_answer(token, content, probe),
            #[cfg(test)]
            Command::Panic => panic!("planted"),
            Command::Status(slot) => return slot.fill(Some(self.status())),
            Command::Change(request, asks, slot) => {
                return slot.fill(Some(self.informed_replica().change(now, &request, asks)));
            }
            Command::Standing(slot) => return slot.fill(self.standing()),
            Command::Abandon => return self.abandon(now),
        };
        self.replica.step(now, input, &mut self.outputs);
    }

    fn begin_end(&mut self, now: Ticks, orderly: bool, slot: Arc<EndSlot>) -> Input {
        self.ends.push((orderly, slot));
        self.checkpoint_before_end(now);
        if orderly { Input::Stop } else { Input::Detach }
    }

    /// The replica, which knows of older guests only through this.
    fn informed_replica(&mut self) -> &mut crate::replica::Replica {
        self.replica.set_host_of_older_guest(self.host_of_older_guest());
        &mut self.replica
    }

    fn abandon(&mut self, now: Ticks) {
        self.replica.release_lease();
        self.checkpoint_before_end(now);
        self.finished = Some(Err(ClusterError::Ended));
    }

    /// Returns the token under which the reader waits.
    fn add_reader(&mut self, slot: Arc<FreshSlot>) -> u64 {
        self.newest_reader += 1;
        self.waiting.add(Key::read(self.newest_reader), Client::Fresh(slot));
        self.newest_reader
    }

    /// Does the work that is due by now.
    pub(super) fn tick(&mut self, now: Ticks) {
        if now >= self.replica.next_wakeup() {
            let random = self.next_random();
            self.replica.step(now, Input::Tick { random }, &mut self.outputs);
            self.last_tick = Some(now);
        }
        self.admin_tick(now);
        self.question.tick(now);
    }
}
