//! Starts the processes of nodes, gives them their inputs and carries out their outputs.

use quorate_consensus::Identity;
use quorate_replica::replica::{Input, Output};
use quorate_replica::storage::Past;
use quorate_schema::Dictionary;

use super::{Event, World};
use crate::bugs::Planted;
use crate::clock::Clock;
use crate::disks::Keeping;
use crate::expiry::{self, Sweeper};
use crate::gray_trials::announces_handover;
use crate::indexes::{self, Claimant};
use crate::node::{DDL, Process};
use crate::options::Options;

/// The schema of a release of the program, with one class more than that of the release before.
fn release_of(number: usize, options: &Options) -> Dictionary {
    let newer: String =
        (0..number).map(|n| format!("class Newer{n} {{ date d; list; }};")).collect();
    let ddl = DDL.replacen("class Journal", &format!("{newer} class Journal"), 1);
    let ddl = if options.expiry { ddl + expiry::DDL } else { ddl };
    let ddl = if options.indexes { ddl + &indexes::ddl(number) } else { ddl };
    Dictionary::parse(&ddl).expect("the simulation's own schema")
}

impl World {
    /// Ends one of two processes under one id: the one that the others can do without.
    pub(super) fn resolve_double(&mut self, slot: usize) {
        let original = self.node_of(slot);
        let both = self.nodes[slot].is_some() && self.nodes[original].is_some();
        if !both {
            return;
        }
        let is_needed = !self.can_lose(slot);
        // Both can seem needed, each by a log that no node will follow: the newest log decides
        // then.
        let stuck = is_needed && !self.can_lose(original);
        if is_needed && (!stuck || self.can_elect_without(original)) {
            self.note(|| format!("the double at {slot} stays, {original} ends"));
            self.bury(original);
            self.connect_from(slot, 0..self.nodes.len());
        } else if stuck && self.can_elect_without(slot) {
            self.note(|| format!("the double at {slot} ends, {original} has to be heard"));
            self.bury(slot);
        } else {
            self.end_double(slot);
        }
    }

    pub(crate) fn restart(&mut self, slot: usize) -> Result<(), String> {
        let twin = self.nodes.len() / 2 + self.node_of(slot);
        let other_serves = self.calm && slot != twin && self.nodes[twin].is_some();
        let done = self.calm && (slot == twin || !self.operators.lists(self.node_of(slot)));
        // A process that starts when all others were told to stop would look for them without end.
        let too_late = self.stopping || self.rolling.keeps_down(slot) || self.dead.contains(&slot);
        if self.nodes[slot].is_some() || other_serves || done || too_late {
            return Ok(());
        }
        if !self.operators.may_start(self.node_of(slot)) {
            return Ok(());
        }
        if slot != twin && self.nodes[twin].is_some() && !self.others_hold_state(slot) {
            self.after(100, Event::Restart { slot });
            return Ok(());
        }
        self.lives[slot] += 1;
        let keeps = self.options.bug == Some(Planted::StaleIncarnation) && slot != twin;
        let life = if keeps { 1 } else { self.lives[slot] };
        // Later runs of this incarnation number their transactions from here on.
        let new = (u128::from(life) << 96) | ((slot as u128 + 1) << 40);
        self.count_start(slot);
        self.upgrade_sometimes(slot);
        let keeping = self.open_disk(slot)?;
        let resumed = keeping.as_ref().map(Keeping::past).and_then(Past::resumed);
        let incarnation = resumed.map_or(new, |(before, _)| before);
        let is_same = resumed.is_some() && !self.copies.is_rolled_back(slot);
        let identity = Identity::new(self.node_of(slot) as u32, incarnation);
        let seed = u128::from(self.rng.bits());
        let rate = self.mix.clock_rate(&mut self.rng);
        let clock = Clock::new(self.now, self.rng.below(1_000_000), rate);
        let (mix, bug, list) = (&self.mix, self.options.bug, self.operators.list());
        let clock = (self.now, clock);
        // A process that starts again runs the next release of the program, once the cluster has
        // formed: nodes with different schemas refuse to form one.
        let is_next = self.lives[slot] > 1 && (self.formed || !self.mix.disks);
        self.releases = self.releases.map(|release| release + usize::from(is_next));
        // A disk that holds only a promise is still forming its cluster.
        let is_forming =
            keeping.as_ref().is_some_and(|it| matches!(it.past(), Past::Promised { .. }));
        let release = self.releases.filter(|_| !is_forming).unwrap_or(0);
        let dictionary = release_of(release, &self.options);
        let mut process =
            Process::start(identity, mix, list, bug, &dictionary, seed, clock, keeping)?;
        process.replica.take_jobs(self.effort.step_us);
        process.opened_behind = self.waits.newest();
        if self.options.expiry {
            process.sweeper = Some(Sweeper::of(&process));
            self.after(1, Event::Expire { slot, life: self.lives[slot] });
        }
        if self.options.indexes {
            process.claimant = Some(Claimant::new(seed as u64));
            self.after(1, Event::Claim { slot, life: self.lives[slot] });
        }
        if self.leases.is_some() {
            self.after(1, Event::Reader { slot, life: self.lives[slot] });
        }
        self.nodes[slot] = Some(process);
        self.start_asking(slot);
        self.checkers.values_mut().for_each(|checker| checker.started(identity, is_same));
        self.note(|| format!("start of {identity:?} in slot {slot}"));
        let life = self.lives[slot];
        self.after(1, Event::Client { slot, life });
        self.connect_from(slot, 0..self.nodes.len());
        self.step(slot, Input::Tick { random: 0 })
    }

    pub(super) fn wake(&mut self, slot: usize, life: u64) -> Result<(), String> {
        let now = self.now;
        let random = self.rng.bits();
        if self.lives[slot] != life {
            return Ok(());
        }
        let Some(process) = &mut self.nodes[slot] else { return Ok(()) };
        if process.wake_at > now {
            return Ok(()); // another wake-up took its place
        }
        process.wake_at = u64::MAX;
        if process.paused_until > now {
            process.wake_at = process.paused_until;
            let at = process.paused_until;
            self.at(at, Event::Wake { slot, life });
            return Ok(());
        }
        self.step(slot, Input::Tick { random })
    }

    /// Gives a process an input, and ends its turn, now or after others that come soon.
    pub(crate) fn step(&mut self, slot: usize, input: Input) -> Result<(), String> {
        self.feed(slot, input)?;
        if self.rng.below(4) > 0 {
            return self.feed(slot, Input::Flush);
        }
        let (wait, life) = (self.rng.below(2), self.lives[slot]);
        self.after(wait, Event::IterationOver { slot, life });
        Ok(())
    }

    /// Steps a process's replica and carries out its outputs.
    pub(crate) fn feed(&mut self, slot: usize, input: Input) -> Result<(), String> {
        self.note_input(slot, &input);
        let (now, is_iteration_over) = (self.now, matches!(input, Input::Flush));
        let Some(process) = &mut self.nodes[slot] else { return Ok(()) };
        let (mut outputs, mut early) = (Vec::new(), None);
        let local = process.clock.local(now);
        process.replica.step_sending_early(local, input, &mut outputs, &mut |to, message| {
            // A real node declines the offer while it is busy.
            let is_taken = now % 2 == 0;
            assert!(early.is_none(), "a step has sent two acknowledgements early");
            early = is_taken.then(|| Output::Send { to, message: message.clone() });
            is_taken
        });
        outputs.splice(..0, early);
        outputs.iter().for_each(|output| process.watch.note_output(now, output));
        if outputs.iter().any(announces_handover) {
            self.gray.handed_over_at = Some(now);
        }
        let has_ended = outputs.iter().any(|output| matches!(output, Output::Finished(_)));
        if has_ended || process.keeping.is_some() {
            self.hear(slot, &outputs, has_ended)?;
        }
        self.attend_leases(slot, is_iteration_over, &mut outputs)?;
        self.attend_expiry(slot, &mut outputs)?;
        self.attend_wall_clock(slot, &mut outputs)?;
        self.attend_claims(slot, &mut outputs);
        for output in outputs {
            self.obey(slot, output)?;
        }
        self.look(slot)?;
        self.plan_wake(slot);
        Ok(())
    }

    fn plan_wake(&mut self, slot: usize) {
        let life = self.lives[slot];
        let now = self.now;
        let Some(process) = &mut self.nodes[slot] else { return };
        let at = process.clock.world(process.replica.next_wakeup()).max(now + 1);
        if at < process.wake_at {
            process.wake_at = at;
            self.at(at, Event::Wake { slot, life });
        }
    }
}
