//! The property of recovery: a connected quorum that can show from its own disks that it holds
//! every entry that may have been acknowledged commits again; any other waits, and says why.
//!
//! In each state the power fails, and each set of nodes is tried as the one that comes back. The
//! expectation is computed from their disks alone. It must never ask a core.

use std::collections::HashMap;
use std::sync::Mutex;

use quorate_consensus::{Config, EntryIndex, Identity, LogEnd, Role, Start, Term};

use super::Damaged;
use super::cluster::{ALL, Cluster, Doubt, Reach};
use crate::check::{Wrong, config_of, is_quorum};
use crate::event::Event;
use crate::network::hash_of;

/// Each node gets this many turns to campaign.
const ROUNDS: usize = 8;

/// The verdict on each set of disks that was tried, by its hash.
pub(super) type Verdicts = Mutex<HashMap<u64, Option<Wrong>>>;

/// The disk of a node that came back.
#[derive(Hash)]
struct Survivor<'a> {
    who: Identity,
    disk: &'a Start,
    /// The newest log that it may have had.
    had: LogEnd,
    is_restored: bool,
}

impl Survivor<'_> {
    fn end(&self) -> LogEnd {
        end_of(self.disk)
    }

    /// The configurations in its log, newest first.
    fn configs(&self) -> impl Iterator<Item = &Config> {
        self.disk.entries.iter().rev().filter_map(config_of).chain([&self.disk.config])
    }
}

fn end_of(disk: &Start) -> LogEnd {
    disk.entries.last().map_or_else(LogEnd::default, |entry| (entry.term, entry.index))
}

impl Damaged {
    pub(super) fn judge_liveness(&self, cluster: &Cluster) -> Option<Wrong> {
        let mut verdicts = self.verdicts.lock().expect("the search has one thread");
        // Many states differ only in what a power cut takes away.
        let disks = hash_of(&[survivors(cluster, ALL)]);
        if let Some(verdict) = verdicts.get(&disks) {
            return *verdict;
        }
        let verdict = (1..1_u32 << cluster.places().len()).find_map(|bits| {
            let survivors = survivors(cluster, Reach::Among(bits));
            let verdict = verdicts.entry(hash_of(&survivors));
            *verdict.or_insert_with(|| self.judge(cluster, Reach::Among(bits), &survivors))
        });
        verdicts.insert(disks, verdict);
        verdict
    }

    fn judge(&self, cluster: &Cluster, back: Reach, survivors: &[Survivor<'_>]) -> Option<Wrong> {
        let newest = survivors.iter().max_by_key(|it| it.end())?;
        let present: Vec<Identity> = survivors.iter().map(|it| it.who).collect();
        if !is_quorum(newest.configs().next()?, &present) {
            return None;
        }
        let mut members = newest.configs().take(2).flat_map(Config::identities);
        let are_all_back = members.all(|who| present.contains(&who));
        let can_show = survivors.iter().any(|it| holds_all(it, survivors));
        let after = self.come_back(cluster, back);
        if after.truth.wrong.is_some() {
            return after.truth.wrong;
        }
        let mut places = after.places().filter(|place| back.has(*place));
        let commits = places.clone().any(|place| after.core(place).has_committed_in_term());
        let says_why =
            places.any(|it| !after.takes_part(it) || after.core(it).blocked_by().is_some());
        match (can_show || are_all_back, commits) {
            (true, true) if !can_show => self.tally.note(Event::ElectedByAll),
            (true, true) => {}
            (true, false) => return Some(Wrong::StaysDown),
            (false, true) => return Some(Wrong::TakesRisk),
            (false, false) if says_why => self.tally.note(Event::Waited),
            (false, false) => return Some(Wrong::WaitsInSilence),
        }
        None
    }

    /// These nodes restart and take turns, with real pre-votes, until one of them commits.
    fn come_back(&self, cluster: &Cluster, back: Reach) -> Cluster {
        let mut cluster = cluster.clone();
        let places: Vec<usize> = cluster.places().filter(|place| back.has(*place)).collect();
        for &place in &places {
            cluster.restart(self, place, cluster.disk(place).clone(), back);
        }
        for &place in &places {
            let others = places.iter().filter(|other| **other != place);
            others.for_each(|other| cluster.ask(self, place, *other));
        }
        for &place in places.iter().cycle().take(ROUNDS * places.len()) {
            if !cluster.takes_part(place) {
                continue;
            }
            cluster.wait(self, place, back);
            // A campaign asks the learners only once it has seen a qualified vote.
            for _ in 0..2 {
                if matches!(cluster.core(place).role(), Role::PreCandidate | Role::Candidate) {
                    cluster.talk(self, place, back);
                }
            }
            if places.iter().any(|place| cluster.core(*place).has_committed_in_term()) {
                break;
            }
        }
        cluster
    }
}

fn survivors(cluster: &Cluster, back: Reach) -> Vec<Survivor<'_>> {
    let survivor = |place| {
        let disk = cluster.disk(place);
        let is_restored = matches!(cluster.doubt(place), Doubt::Asking(_) | Doubt::Cleared);
        let had = match cluster.doubt(place) {
            Doubt::None => end_of(disk),
            Doubt::Cut(bound) => end_of(disk).max(*bound),
            Doubt::Asking(_) | Doubt::Cleared => (Term(u64::MAX), EntryIndex::UNKNOWN),
        };
        Survivor { who: cluster.core(place).identity(), disk, had, is_restored }
    };
    cluster.places().filter(|place| back.has(*place)).map(survivor).collect()
}

/// Whether a quorum is known never to have had more than this node has. Then no quorum can have
/// acknowledged more.
fn holds_all(holder: &Survivor<'_>, survivors: &[Survivor<'_>]) -> bool {
    let no_more = survivors.iter().filter(|it| it.had <= holder.end());
    let no_more: Vec<Identity> = no_more.map(|it| it.who).collect();
    !holder.is_restored && holder.configs().next().is_some_and(|it| is_quorum(it, &no_more))
}
