//! Clusters of mixed releases, which are upgraded during the run.
//!
//! An older node is today's replica with the handshake of its release. Both ends of a link use only
//! the capabilities that they share, so it neither gets nor sends anything newer. That tests the
//! gates and the older forms of messages. It does not run the older code: `soak upgrade` does.
//!
//! Some restarts in the storm are upgrades, and the other nodes follow in the calm. No node goes
//! back, and nodes that are added are current, since nothing is promised otherwise. A pair
//! first has its trials while its releases are still mixed.

mod releases;

use quorate_consensus::{Identity, Message, MessageBody};
use quorate_engine::dictionary_digest;
use quorate_kit::Random;
use quorate_replica::replica::{ChangeRequest, Input, PeerMessage, Progress, Record};
use quorate_schema::Dictionary;

use crate::disks::Loss;
use crate::options::{Mix, Options};
use crate::rng::seeded;
use crate::world::World;
pub(crate) use releases::Release;

/// One in this many restarts in the storm is an upgrade.
const UPGRADED_EACH: u64 = 3;

/// One in this many clients tries the newer features.
const TRIED_EACH: u64 = 50;

/// How long the operator waits for a whole cluster before the next upgrade, ms.
const PATIENCE_MS: u64 = 5_000;

/// Classes that need 0.2 and 0.3, with their names.
const NEWER_CLASSES: [(&str, &str); 2] = [
    ("Folded", "class Folded { string name; tree<name nocase> by_name; list; };"),
    ("Queued", "class Queued { autoid id; int4 state; tree<state> by_state then id; };"),
];

/// The releases of the nodes. They have random numbers of their own.
pub(crate) struct Upgrades {
    rng: Random,
    /// By the id of the node.
    releases: Vec<Release>,
    /// No node of this run was ever older.
    oldest: Release,
}

impl Upgrades {
    /// Chooses the releases, and takes out of the mix what the oldest does not withstand.
    pub(crate) fn of(seed: u64, mix: &mut Mix, options: &Options) -> Option<Self> {
        use Release::{Current, Fifth, First, Fourth, Second, Third};
        if !options.upgrades {
            return None;
        }
        let mut rng = seeded(seed.rotate_left(28));
        let oldest = match options.pair {
            true => *rng.pick(&[Fourth, Fourth, Fifth]), // earlier releases have no arbiter
            false => *rng.pick(&[First, Second, Third, Third, Fourth, Fourth, Fifth]),
        };
        let between = oldest.max(*rng.pick(&Release::ALL));
        let choices = [oldest, oldest, between, Current, Current];
        let mut releases: Vec<_> = mix.ranks.iter().map(|_| *rng.pick(&choices)).collect();
        releases[rng.below(mix.ranks.len() as u64) as usize] = oldest;
        if oldest < Third {
            // They hear neither that a leader is busy, nor which nodes have a program.
            mix.core.clear();
            mix.bare = 0;
        }
        if oldest == First {
            // It cannot be asked what another node's disk has lost.
            (mix.roll_back_every_ms, mix.damaged_end_every_ms) = (0, 0);
        }
        Some(Self { rng, releases, oldest })
    }
}

impl World {
    pub(crate) fn release_at(&self, slot: usize) -> Release {
        let release = self.upgrades.as_ref().and_then(|it| it.releases.get(self.node_of(slot)));
        release.copied().unwrap_or(Release::Current)
    }

    /// The release whose capabilities two processes share.
    pub(crate) fn release_between(&self, a: usize, b: usize) -> Release {
        self.release_at(a).min(self.release_at(b))
    }

    pub(crate) fn oldest_release(&self) -> Release {
        self.upgrades.as_ref().map_or(Release::Current, |it| it.oldest)
    }

    /// A process is about to start. Two under one id keep one release: either may be the survivor.
    pub(crate) fn upgrade_sometimes(&mut self, slot: usize) {
        let is_alone = self.slots_of(slot).iter().all(|it| self.nodes[*it].is_none());
        let may = is_alone && self.lives[slot] > 1 && self.release_at(slot) < Release::Current;
        if may && self.upgrades.as_mut().is_some_and(|it| it.rng.below(UPGRADED_EACH) == 0) {
            self.report.upgrades.in_storm += u64::from(!self.calm);
            self.upgrade(slot);
        }
    }

    /// Runs the trials of a pair whose nodes are not all upgraded yet.
    pub(crate) fn try_mixed_pair(&mut self) -> Result<(), String> {
        let is_older = |node| self.release_at(node) < Release::Current;
        if self.pair.is_none() || !(0..self.nodes.len() / 2).any(is_older) {
            return Ok(());
        }
        self.give_up_lost_disks()?;
        self.become_whole()?;
        self.try_pair()
    }

    /// Upgrades the remaining nodes one by one. A mixed cluster need not become whole first: some
    /// ways out of a storm need the newer messages.
    pub(crate) fn finish_upgrades(&mut self) -> Result<(), String> {
        for node in 0..self.nodes.len() / 2 {
            if self.release_at(node) == Release::Current {
                continue;
            }
            self.run_until(self.now + PATIENCE_MS, World::is_whole)?;
            if self.is_whole() && self.nodes[node].is_some() && self.can_lose(node) {
                self.report.upgrades.in_turn += 1;
                self.crash(node, Loss::Killed);
            }
            // A node whose memory is needed keeps it, and only repeats its handshakes.
            for slot in self.slots_of(node) {
                self.close_all(slot)?;
            }
            self.upgrade(node);
        }
        Ok(())
    }

    /// Checks a message for an older release, in the form in which it travels.
    pub(crate) fn check_readable(
        &mut self,
        slot: usize,
        to: Identity,
        message: &PeerMessage,
    ) -> Result<(), String> {
        let release = self.release_at(to.node.0 as usize);
        if release == Release::Current {
            return Ok(());
        }
        self.report.upgrades.messages_checked += 1;
        let mut needed = Release::of_message(message);
        if let PeerMessage::Core(Message { body: MessageBody::Append { entries, .. }, .. }) =
            message
        {
            self.report.upgrades.entries_checked += entries.len() as u64;
            needed = entries.iter().map(|it| Release::of_entry(&it.body)).fold(needed, Ord::max);
        }
        if needed <= release || self.is_dismissed(slot, to) {
            return Ok(());
        }
        Err(format!("{to:?} of the release {release:?} cannot read what {slot} sends: {message:?}"))
    }

    /// Checks a record that a node asks its arbiter to store. Both voters must understand it.
    pub(crate) fn check_readable_record(&self, slot: usize, record: &[u8]) -> Result<(), String> {
        let voters = self.core_at(slot).and_then(|core| core.config().pair());
        let (Some(voters), Ok(record)) = (voters, Record::parse(record)) else { return Ok(()) };
        let needed = Release::of_record(&record);
        match voters.iter().find(|voter| self.release_at(voter.node.0 as usize) < needed) {
            Some(older) => Err(format!("{older:?} cannot read what {slot} stores: {record:?}")),
            None => Ok(()),
        }
    }

    /// Sometimes a client of a current node tries what needs all nodes to be newer.
    pub(crate) fn try_newer_features(&mut self, slot: usize) -> Result<(), String> {
        let is_due = self.upgrades.as_mut().is_some_and(|it| it.rng.below(TRIED_EACH) == 0);
        if !is_due || self.calm || self.is_paused(slot) || self.release_at(slot) < Release::Current
        {
            return Ok(());
        }
        let Some(process) = self.nodes[slot].as_ref() else { return Ok(()) };
        let Some(member_list) = process.replica.member_list() else { return Ok(()) };
        let write_sets = [
            ("patches", Release::Second, process.replica.may_send_patches()),
            ("emptyings", Release::Fifth, process.replica.may_send_emptyings()),
        ];
        for (what, since, is_allowed) in write_sets {
            let older = member_list.iter().find(|(id, _)| self.release_at(id.0 as usize) < since);
            if let Some((id, _)) = older.filter(|_| is_allowed) {
                return Err(format!("{slot} would write {what}, which node {id} cannot read"));
            }
        }
        self.ask_for_newer_class(slot)
    }

    /// A removed node whose vote the sender does not need may stop at what it cannot read.
    fn is_dismissed(&self, sender: usize, node: Identity) -> bool {
        let mut member_lists =
            self.nodes.iter().flatten().filter_map(|it| it.replica.member_list());
        let core = self.nodes[sender].as_ref().and_then(|it| it.replica.core());
        member_lists.any(|member_list| member_list.is_removed(node.node))
            && core.is_none_or(|core| core.config().is_quorum(|who| who != node))
    }

    fn ask_for_newer_class(&mut self, slot: usize) -> Result<(), String> {
        let (Some(process), Some(upgrades)) = (&mut self.nodes[slot], &mut self.upgrades) else {
            return Ok(());
        };
        let (name, class) = *upgrades.rng.pick(&NEWER_CLASSES);
        let from = process.database.dictionary();
        // A program that gains other classes would be refused, as if it had renamed this one.
        if self.releases.is_some() || from.class_by_name(name).is_some() {
            return Ok(());
        }
        let wanted = Dictionary::parse(&(from.to_ddl() + class));
        let wanted = wanted.expect("the simulation's own schema");
        let request = ChangeRequest::new(dictionary_digest(from), wanted, None);
        match process.replica.change(process.clock.local(self.now), &request, true) {
            Progress::Refused(_) => self.report.upgrades.features_refused += 1,
            _ => self.report.upgrades.features_allowed += 1,
        }
        self.step(slot, Input::Flush)
    }

    fn upgrade(&mut self, slot: usize) {
        let (node, before) = (self.node_of(slot), self.release_at(slot));
        self.note(|| format!("node {node} is upgraded from the release {before:?}"));
        if let Some(upgrades) = &mut self.upgrades {
            upgrades.releases[node] = Release::Current;
        }
    }

    fn slots_of(&self, slot: usize) -> [usize; 2] {
        [self.node_of(slot), self.node_of(slot) + self.nodes.len() / 2]
    }
}
