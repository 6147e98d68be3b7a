//! A node's view of its arbiter's register, and the one request that may be under way to it. Must
//! never decide who goes on: `pair` does, by the rules of the consensus core.
//!
//! Requests follow each other, so no answer shows an older state than the one before it. A register
//! that does has been restored from a copy. It counts as lost, and is given a new identity, which
//! no configuration names: the pair then has to register again, and that needs both nodes.

mod overruling;
mod record;

use std::cmp::Ordering;

use quorate_consensus::{Arbitration, Ticks};
use quorate_planted::plant;

use super::api::{ArbiterAnswer, ArbiterRequest, Output, Probe};
use super::node::Node;
use super::{Replica, Stage, as_text, pair};
use crate::logging::warn;
use overruling::Overruling;

pub use record::{NoRecord, Record};

/// How often a node reads the register, ms.
const READ_EVERY_MS: Ticks = 1_000;

/// How often a node writes the record unchanged, ms. Otherwise it would find an arbiter that only
/// reads when its peer has failed.
const WRITE_EVERY_MS: Ticks = 60_000;

/// The pause after a request that failed or changed nothing, ms.
const REST_MS: Ticks = 100;

/// After this long without an answer the arbiter counts as down, ms. The request stays under way.
const LATE_MS: Ticks = 3_000;

/// The register's content at the last answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Found {
    /// It has not been read, or the last request failed.
    #[default]
    Unknown,
    /// Nothing that a node can rely on: it is to be replaced.
    Void,
    /// A record of this node's cluster and epoch.
    Own(Record),
    /// A record of an epoch that `recover` began elsewhere.
    Later(Record),
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Register {
    /// This node has an arbiter.
    pub(super) is_set: bool,
    pub(super) found: Found,
    /// Why the last request failed, or the last swap.
    pub(super) failure: Option<String>,
    /// The bytes of `found`, which a swap must expect.
    content: Vec<u8>,
    /// When this node first read them.
    pub(super) changed_at: Ticks,
    /// The number of the newest request, and since when it is under way.
    token: u64,
    asked_at: Option<Ticks>,
    answered_at: Option<Ticks>,
    rests_until: Ticks,
    /// The newest request is a swap.
    is_swap: bool,
    /// When a swap was last answered; none after one that failed.
    written_at: Option<Ticks>,
    has_swap_failed: bool,
    /// The newest round that this process has seen.
    newest: Option<Arbitration>,
    /// The identity of a register that went back.
    went_back: Option<u64>,
    /// Random bits of the last answer, for a new identity.
    random: u64,
    /// The time of day at tick 0, ms.
    unix_base_ms: Option<u64>,
    overruling: Option<Overruling>,
    /// The outcome of the last probe, and when it came.
    probed: Option<(Probe, Ticks)>,
}

impl Register {
    pub(super) fn own(&self) -> Option<&Record> {
        let Found::Own(record) = &self.found else { return None };
        Some(record)
    }

    /// Whether a request can leave now.
    pub(super) fn is_idle(&self, now: Ticks) -> bool {
        self.is_set && self.asked_at.is_none() && now >= self.rests_until
    }

    pub(super) fn is_read_due(&self, now: Ticks) -> bool {
        self.answered_at.is_none_or(|at| now >= at + READ_EVERY_MS)
    }

    pub(super) fn is_write_due(&self, now: Ticks) -> bool {
        self.written_at.is_none_or(|at| now >= at + WRITE_EVERY_MS)
    }

    /// The outcome of the last probe, if that belongs to a stall of this length.
    pub(super) fn probe_within(&self, now: Ticks, stalled_ms: Ticks) -> Option<Probe> {
        // A stall leaves out the moments without a link.
        let (probe, at) = self.probed?;
        (now <= at + stalled_ms + READ_EVERY_MS).then_some(probe)
    }

    pub(super) fn is_overruling(&self) -> bool {
        self.overruling.is_some()
    }

    pub(super) fn unix_ms(&self, now: Ticks) -> Option<u64> {
        Some(self.unix_base_ms?.saturating_add(now))
    }

    /// A new identity for the register.
    pub(super) fn fresh_identity(&self) -> u64 {
        self.random
    }

    /// Makes the node read the register again before it relies on it.
    pub(super) fn forget(&mut self) {
        (self.found, self.answered_at, self.rests_until) = (Found::Unknown, None, 0);
        (self.failure, self.written_at, self.has_swap_failed) = (None, None, false);
    }

    pub(super) fn note_lateness(&mut self, now: Ticks) {
        if self.failure.is_none() && self.asked_at.is_some_and(|at| now >= at + LATE_MS) {
            self.fail("no answer for 3 s".to_owned());
        }
    }

    fn fail(&mut self, why: String) {
        (self.found, self.failure) = (Found::Unknown, Some(why));
    }
}

impl Node {
    /// Reads the register of this cluster, or swaps its last known content for `new`.
    pub(super) fn ask_arbiter(&mut self, cluster_id: u128, new: Option<Record>) {
        let request = self.next_request(cluster_id, new);
        self.output(Output::AskArbiter(request));
    }

    /// Reads the register, and finds out whether large packets pass.
    pub(super) fn probe_arbiter(&mut self, cluster_id: u128) {
        let request = ArbiterRequest { is_probe: true, ..self.next_request(cluster_id, None) };
        self.output(Output::AskArbiter(request));
    }

    fn next_request(&mut self, cluster_id: u128, new: Option<Record>) -> ArbiterRequest {
        let register = &mut self.register;
        debug_assert!(register.is_idle(self.now), "a second request to the arbiter");
        debug_assert!(new.is_none() || register.found != Found::Unknown, "a blind swap");
        register.token += 1;
        (register.asked_at, register.is_swap) = (Some(self.now), new.is_some());
        let swap = new.map(|new| (register.content.clone(), new.to_bytes()));
        ArbiterRequest { token: register.token, cluster_id, swap, is_probe: false }
    }

    fn hear_arbiter(&mut self, cluster_id: u128, content: Vec<u8>) {
        let found = self.judge(cluster_id, &content);
        let register = &mut self.register;
        if content != register.content || register.found == Found::Unknown {
            register.rests_until = 0; // the next step may follow at once
        }
        // A read does not show that swaps work again, and the next one may fail too.
        if register.has_swap_failed {
            register.rests_until = self.now + REST_MS;
        } else {
            register.failure = None;
        }
        if content != register.content {
            (register.content, register.changed_at) = (content, self.now);
        }
        match found {
            Ok(found) => register.found = found,
            Err(why) => register.fail(why.to_owned()),
        }
    }

    fn judge(&mut self, cluster_id: u128, content: &[u8]) -> Result<Found, &'static str> {
        let record = match Record::parse(content) {
            Ok(record) => record,
            Err(NoRecord::Empty) => return Ok(Found::Void),
            Err(NoRecord::OtherData) => {
                return Err("the arbiter's register holds other data. Use an empty register");
            }
        };
        if record.cluster != cluster_id {
            // A pair without disks is a new cluster after each restart, and takes its register
            // over. Two pairs that run must not take it from each other in turn.
            return match self.register.newest {
                None => Ok(Found::Void),
                Some(_) => Err("another cluster has taken over the arbiter's register. Use a \
                                separate register for each pair"),
            };
        }
        Ok(match record.epoch.compare(self.epoch) {
            Some(Ordering::Less) => Found::Void,
            Some(Ordering::Equal) if self.has_gone_back(record.round) => Found::Void,
            Some(Ordering::Equal) => Found::Own(record),
            Some(Ordering::Greater) | None => Found::Later(record),
        })
    }

    fn has_gone_back(&mut self, round: Arbitration) -> bool {
        plant!(self.settings, RestoredArbiterTrusted, {
            self.register.newest = None;
        });
        let register = &mut self.register;
        let age = |round: &Arbitration| (round.generation, round.winner.is_some());
        let newest = register.newest.filter(|newest| newest.register == round.register);
        // A generation has one winner. Another one has claimed a record that went back.
        if newest.is_some_and(|newest| round != newest && age(&round) <= age(&newest))
            && register.went_back.replace(round.register) != Some(round.register)
        {
            warn!(
                "the arbiter returned an older record than before, and may have been restored from \
                 an old copy. The pair registers again once both nodes are connected. Never \
                 restore an arbiter"
            );
        }
        register.newest = Some(round);
        register.went_back == Some(round.register)
    }
}

impl Replica {
    /// Says whether this node has an arbiter from now on. It may be another one than before, so a
    /// request that is under way needs no answer. The first call must come before the first step.
    pub fn set_arbiter(&mut self, is_set: bool) {
        let register = &mut self.node.register;
        let is_first = register.token == 0;
        register.is_set = is_set;
        register.token += 1;
        register.asked_at = None;
        register.forget();
        match &mut self.stage {
            Stage::Member(member) if is_first => member.begin_hold(&mut self.node),
            Stage::Member(member) => member.look_at_hold(&mut self.node),
            _ => {}
        }
    }

    /// While this is on, the node claims nothing: its quorum callback may be about to veto.
    pub fn await_verdict(&mut self, is_on: bool) {
        self.node.awaits_verdict = is_on;
    }

    /// While this is on, the node claims nothing: its peer refuses its certificate, or soon will.
    pub fn set_revoked(&mut self, is_revoked: bool) {
        self.node.is_revoked = is_revoked;
    }

    /// True while a pair is about to register with its arbiter.
    pub fn is_registering(&self) -> bool {
        let Stage::Member(member) = &self.stage else { return false };
        pair::is_registering(&member.view(&self.node))
    }

    pub(super) fn arbiter_answered(&mut self, answer: ArbiterAnswer) {
        let (now, register) = (self.node.now, &mut self.node.register);
        if answer.token != register.token || register.asked_at.take().is_none() {
            return;
        }
        register.answered_at = Some(now);
        register.rests_until = now + REST_MS;
        register.random = answer.random;
        register.probed = answer.probe.map(|probe| (probe, now)).or(register.probed);
        if register.is_swap {
            register.has_swap_failed = answer.content.is_err();
            register.written_at = answer.content.is_ok().then_some(now);
        }
        register.unix_base_ms = answer.unix_ms.checked_sub(now);
        match (answer.content, &self.stage) {
            (Ok(content), Stage::Member(member)) => {
                self.node.hear_arbiter(member.genesis().cluster_id, content);
            }
            (Ok(_), _) => register.forget(),
            (Err(why), _) => register.fail(as_text(&why)),
        }
    }
}
