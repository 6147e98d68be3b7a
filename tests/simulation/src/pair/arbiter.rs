//! An arbiter's register, and the requests to it. Must never judge a record as a node does.
//!
//! Every request is answered once, unless its process has died. It runs at most once, but perhaps
//! long after its node was told of an error.

use std::collections::BTreeSet;

use quorate_consensus::Arbitration;
use quorate_replica::replica::{ArbiterAnswer, ArbiterRequest, Input, Probe, Record};

use super::PairEvent;
use crate::gray::Gray;
use crate::world::{Event, World};

/// When a node's client gives up on a request, ms.
pub(super) const CALL_LIMIT_MS: u64 = 2_000;

/// The longest time for which a request is held up on its way, ms.
const LATE_MS: u64 = 4_000;

/// The time of day at the start of a run, since the Unix epoch.
const START_MS: u64 = 1_800_000_000_000;

/// One arbiter.
#[derive(Default)]
pub(super) struct Arbiter {
    pub(super) content: Vec<u8>,
    pub(super) down_until: u64,
    /// An operator's copy of the content.
    pub(super) copy: Vec<u8>,
    /// The identity of a register that was restored, and the processes that can notice it.
    pub(super) restored: Option<(u64, BTreeSet<(usize, u64)>)>,
}

/// A machine's setting, and its way to the arbiter.
#[derive(Clone, Debug)]
pub(super) struct Way {
    pub(super) arbiter: Option<usize>,
    pub(super) cut_until: u64,
    /// Its swaps that have yet to reach an arbiter.
    pub(super) swaps: u32,
}

/// What the simulation knows of a process's requests.
#[derive(Default)]
pub(crate) struct Asking {
    /// The token of the request whose answer it waits for.
    awaited: Option<u64>,
    /// The round of its own epoch that the last answer showed.
    pub(super) seen: Option<Arbitration>,
}

/// A request on its way.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    slot: usize,
    life: u64,
    arbiter: usize,
    request: ArbiterRequest,
    /// Its node gets an error, whatever becomes of it.
    has_failed: bool,
    /// The large packets of its probe were dropped.
    has_lost_probe: bool,
}

impl Default for Way {
    fn default() -> Self {
        Self { arbiter: Some(0), cut_until: 0, swaps: 0 }
    }
}

impl Arbiter {
    pub(super) fn record(&self) -> Option<Record> {
        Record::parse(&self.content).ok()
    }

    /// True until the nodes have replaced a record that was restored.
    pub(super) fn is_restored(&self) -> bool {
        let register = self.record().map(|record| record.round.register);
        self.restored.as_ref().is_some_and(|(restored, _)| Some(*restored) == register)
    }

    /// A process that cannot notice a restored record would rightly trust it. So for such a process
    /// the record is lost instead.
    fn hide_restored_from(&mut self, who: (usize, u64)) {
        let knows = self.restored.as_ref().is_some_and(|(_, knowing)| knowing.contains(&who));
        if self.is_restored() && !knows {
            self.content.clear();
        }
    }
}

impl World {
    /// Gives a process that starts the setting of its machine.
    pub(crate) fn start_asking(&mut self, slot: usize) {
        if let (Some(pair), Some(process)) = (&self.pair, &mut self.nodes[slot]) {
            process.replica.set_arbiter(pair.ways[slot].arbiter.is_some());
        }
    }

    /// An operator changes the setting of a machine, and of its running process.
    pub(super) fn set_arbiter(
        &mut self,
        slot: usize,
        arbiter: Option<usize>,
    ) -> Result<(), String> {
        let (who, pair) = ((slot, self.lives[slot]), self.pair_mut());
        if std::mem::replace(&mut pair.ways[slot].arbiter, arbiter) == arbiter {
            return Ok(());
        }
        // A node remembers only the register that it has read last.
        for (_, knowing) in pair.arbiters.iter_mut().filter_map(|it| it.restored.as_mut()) {
            knowing.remove(&who);
        }
        let Some(process) = &mut self.nodes[slot] else { return Ok(()) };
        process.asking = Asking::default();
        process.replica.set_arbiter(arbiter.is_some());
        self.report.pairs.settings_changed += 1;
        self.note(|| format!("node {slot} has the arbiter {arbiter:?}"));
        if self.is_paused(slot) { Ok(()) } else { self.feed(slot, Input::Flush) }
    }

    /// A replica asks its arbiter.
    pub(crate) fn ask_arbiter(
        &mut self,
        slot: usize,
        request: ArbiterRequest,
    ) -> Result<(), String> {
        let arbiter = self.pair.as_ref().and_then(|pair| pair.ways[slot].arbiter);
        let arbiter = arbiter.ok_or("a node without an arbiter asks one")?;
        let process = self.nodes[slot].as_mut().ok_or("a dead node asks its arbiter")?;
        if process.asking.awaited.replace(request.token).is_some() {
            return Err(format!("{slot} has two requests under way to its arbiter"));
        }
        self.digest.add(&[self.now, slot as u64], &request.cluster_id.to_le_bytes());
        if let Some((expected, new)) = &request.swap {
            self.digest.add(&[], expected);
            self.digest.add(&[], new);
            self.check_readable_record(slot, new)?;
        }
        let mut call = Call {
            slot,
            life: self.lives[slot],
            arbiter,
            request,
            has_failed: false,
            has_lost_probe: false,
        };
        let (mut wait, now, is_calm) = (self.time_to_arbiter(), self.now, self.calm);
        let pair = self.pair_mut();
        pair.ways[slot].swaps += u32::from(call.request.swap.is_some());
        if call.request.swap.is_some() && matches!(pair.held_up, Some((of, None)) if of == slot) {
            self.fail(&mut call);
            self.pair_mut().held_up = Some((slot, Some(call)));
            return Ok(());
        }
        if !is_calm && pair.rng.chance(pair.loss) {
            wait += pair.rng.below(2) * pair.rng.below(LATE_MS);
            pair.troubled_until = pair.troubled_until.max(now + wait);
            self.fail(&mut call);
        }
        self.after(wait, Event::Pair(PairEvent::Serve(call)));
        Ok(())
    }

    /// A request reaches its arbiter, if that is up and in reach.
    pub(super) fn serve(&mut self, mut call: Call) -> Result<(), String> {
        let is_mute = self.gray.is(call.slot, Gray::Mute);
        let (now, slot, pair) = (self.now, call.slot, self.pair_mut());
        pair.ways[slot].swaps -= u32::from(call.request.swap.is_some());
        let arbiter = &mut pair.arbiters[call.arbiter];
        if is_mute || now < arbiter.down_until.max(pair.ways[slot].cut_until) {
            self.fail(&mut call);
            return Ok(());
        }
        arbiter.hide_restored_from((slot, call.life));
        let swap = call.request.swap.as_ref().filter(|(expected, _)| *expected == arbiter.content);
        let was_closed = arbiter.record().is_some_and(|it| it.is_closed);
        if let Some((_, new)) = swap {
            arbiter.content.clone_from(new);
        }
        let content = arbiter.content.clone();
        let has_closed = !was_closed && arbiter.record().is_some_and(|it| it.is_closed);
        self.report.pairs.records_closed += u64::from(has_closed);
        if swap.is_some() {
            self.swapped(&call, &content)?;
        }
        if !call.has_failed {
            call.has_lost_probe = call.request.is_probe && self.gray.fails_probes(slot);
            let lost_ms = if call.has_lost_probe { CALL_LIMIT_MS } else { 0 };
            let wait = self.time_to_arbiter() + self.gray.lateness_ms(slot) + lost_ms;
            let (until, pair) = (self.now + lost_ms, self.pair_mut());
            pair.troubled_until = pair.troubled_until.max(until);
            self.after(wait, Event::Pair(PairEvent::Answer(call, Ok(content))));
        }
        Ok(())
    }

    /// An answer reaches its process, unless that is gone.
    pub(super) fn answer(
        &mut self,
        call: Call,
        content: Result<Vec<u8>, String>,
    ) -> Result<(), String> {
        if content.is_ok() && self.gray.is(call.slot, Gray::Deaf) {
            let error = Err("no answer".to_owned());
            self.after(CALL_LIMIT_MS, Event::Pair(PairEvent::Answer(call, error)));
            let (until, pair) = (self.now + CALL_LIMIT_MS, self.pair_mut());
            pair.troubled_until = pair.troubled_until.max(until);
            return Ok(());
        }
        let (slot, token, random) = (call.slot, call.request.token, self.pair_mut().rng.bits());
        let is_same = self.lives[slot] == call.life;
        let Some(process) = self.nodes[slot].as_mut().filter(|_| is_same) else { return Ok(()) };
        if process.paused_until > self.now {
            self.after(10, Event::Pair(PairEvent::Answer(call, content)));
            return Ok(());
        }
        if process.asking.awaited.take_if(|awaited| *awaited == token).is_some()
            && let Ok(content) = &content
        {
            let is_own = |record: &Record| record.epoch == process.stamp.epoch;
            let record = Record::parse(content).ok().filter(is_own);
            process.asking.seen = process.replica.core().and(record).map(|record| record.round);
        }
        let text = || content.as_ref().map(|content| String::from_utf8_lossy(content));
        self.note(|| format!("arbiter {} -> {slot} {:?}", call.arbiter, text()));
        let unix_ms = START_MS + self.now;
        let has_passed = content.is_ok() && !call.has_lost_probe;
        let probe = if has_passed { Probe::Passed } else { Probe::Failed };
        let probe = call.request.is_probe.then_some(probe);
        self.step(slot, Input::Arbiter(ArbiterAnswer { token, content, probe, unix_ms, random }))
    }

    fn swapped(&mut self, call: &Call, content: &[u8]) -> Result<(), String> {
        let (Call { slot, arbiter, .. }, text) = (call, String::from_utf8_lossy(content));
        self.note(|| format!("{slot} swaps at arbiter {arbiter}: {text}"));
        let record = Record::parse(content).map_err(|_| format!("{slot} has stored {text}"))?;
        self.report.pairs.swaps_after_error += u64::from(call.has_failed);
        if record.round.winner.is_some() {
            self.report.pairs.wins += u64::from(self.note_win(record.epoch, record.round));
        }
        Ok(())
    }

    /// The node hears of an error: at once, or when its time is over.
    fn fail(&mut self, call: &mut Call) {
        if std::mem::replace(&mut call.has_failed, true) {
            return;
        }
        let (now, pair) = (self.now, self.pair_mut());
        let wait = *pair.rng.pick(&[1, 1, 200, CALL_LIMIT_MS]);
        pair.troubled_until = pair.troubled_until.max(now + wait);
        self.report.pairs.requests_failed += 1;
        let error = Err("no answer".to_owned());
        self.after(wait, Event::Pair(PairEvent::Answer(call.clone(), error)));
    }

    fn time_to_arbiter(&mut self) -> u64 {
        let delay_ms = self.mix.delay_ms;
        self.pair_mut().rng.below(delay_ms + 1)
    }
}
