//! A leader's view of each follower, and its flow control. Must never decide which entries are
//! committed.

use std::collections::VecDeque;

use crate::types::{Entry, EntryIndex, Identity, Ticks};

/// How a leader sends to a follower.
///
/// ```text
///            accepted                       rejected, connection broke
///   Probe ------------> Replicate ---------------------------------------> Probe
///     |                     |
///     +---------------------+--- entries it needs cannot be had --> Image --- installed --> Probe
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Pace {
    /// The point where the logs agree is unknown: one append at a time.
    Probe {
        /// If that append is in flight: its last entry, or the previous one if it has none.
        sent: Option<EntryIndex>,
    },
    /// Appends are sent without waiting, up to a limit.
    Replicate,
    /// Only heartbeats until an image was installed.
    Image,
}

/// Invariants: `matched < next`; `in_flight` never falls and is empty unless the pace is
/// `Replicate`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Progress {
    /// The newest entry known to match and to be durable there. Counts in quorums.
    pub(crate) matched: EntryIndex,
    /// The newest entry that its receipts report, if that is beyond `matched`. Counts only for
    /// flow control.
    pub(crate) received: Option<EntryIndex>,
    /// The next entry to send.
    pub(crate) next: EntryIndex,
    pub(crate) pace: Pace,
    /// The last entry of each append that awaits its answer. A long append takes several places.
    pub(crate) in_flight: VecDeque<EntryIndex>,
    /// When it last reported more entries or was asked about them, or the pipeline was last empty.
    pub(crate) moved_at: Ticks,
    /// When it last answered in this term.
    pub(crate) last_heard: Ticks,
    /// The newest round it answered.
    pub(crate) round: u64,
    /// The newest commit and durable index that were sent to it.
    pub(crate) commit_sent: EntryIndex,
    pub(crate) durable_sent: EntryIndex,
    pub(crate) old: OldEntries,
}

/// Forgotten entries that were read again for one follower.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct OldEntries {
    /// Without gaps. The entry before the next one to send stays for its term.
    pub(crate) entries: VecDeque<Entry>,
    /// The driver owes an answer.
    pub(crate) is_asked: bool,
}

impl OldEntries {
    pub(crate) fn get(&self, index: EntryIndex) -> Option<&Entry> {
        let place = index.0.checked_sub(self.entries.front()?.index.0)?;
        self.entries.get(usize::try_from(place).ok()?)
    }

    /// Drops the entries before `index`, or all if that one is not here.
    pub(crate) fn begin_at(&mut self, index: EntryIndex) {
        let place = self.entries.iter().position(|entry| entry.index == index);
        self.entries.drain(..place.unwrap_or(self.entries.len()));
    }

    pub(crate) fn add(&mut self, entries: Vec<Entry>) {
        let next = self.entries.back().map(|entry| entry.index.next());
        if next != entries.first().map(|entry| entry.index) {
            self.entries.clear();
        }
        self.entries.extend(entries);
    }
}

/// The progress of all followers, sorted by identity. They are few and each commit looks them up
/// many times, so a list is faster than a map.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Followers(Vec<(Identity, Progress)>);

impl Followers {
    /// Keeps exactly these sorted members. Those that are new begin as `new`.
    pub(crate) fn set(&mut self, members: impl Iterator<Item = Identity>, new: &Progress) {
        self.0 = members.map(|who| (who, self.get(&who).unwrap_or(new).clone())).collect();
    }

    pub(crate) fn get(&self, who: &Identity) -> Option<&Progress> {
        self.0.iter().find(|(other, _)| other == who).map(|(_, progress)| progress)
    }

    pub(crate) fn get_mut(&mut self, who: &Identity) -> Option<&mut Progress> {
        self.0.iter_mut().find(|(other, _)| other == who).map(|(_, progress)| progress)
    }

    pub(crate) fn identity_at(&self, position: usize) -> Option<Identity> {
        self.0.get(position).map(|(who, _)| *who)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Identity, &Progress)> {
        self.0.iter().map(|(who, progress)| (who, progress))
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Progress> {
        self.0.iter().map(|(_, progress)| progress)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut Progress> {
        self.0.iter_mut().map(|(_, progress)| progress)
    }
}

impl Progress {
    /// A follower about which nothing is known; probing begins at `next`.
    pub(crate) fn new(next: EntryIndex, now: Ticks) -> Self {
        assert!(next.0 > 0, "probing begins at an entry");
        Self {
            matched: EntryIndex(0),
            received: None,
            next,
            pace: Pace::Probe { sent: None },
            in_flight: VecDeque::new(),
            moved_at: now,
            last_heard: now,
            round: 0,
            commit_sent: EntryIndex(0),
            durable_sent: EntryIndex(0),
            old: OldEntries::default(),
        }
    }

    /// Falls back to one append at a time, from `next` (never at or before `matched`).
    pub(crate) fn probe_from(&mut self, next: EntryIndex) {
        self.next = next.max(self.matched.next());
        self.received = self.received.filter(|received| *received < self.next);
        self.pace = Pace::Probe { sent: None };
        self.in_flight.clear();
    }

    /// Waits for an image. A probe that is under way may yet make that needless.
    pub(crate) fn await_image(&mut self) {
        self.next = self.newest_sent().next();
        self.pace = Pace::Image;
        self.old = OldEntries::default();
        self.in_flight.clear();
    }

    fn newest_sent(&self) -> EntryIndex {
        let before_next = EntryIndex(self.next.0 - 1);
        match self.pace {
            Pace::Probe { sent: Some(sent) } => sent.max(before_next),
            _ => before_next,
        }
    }

    /// The newest entry known to have arrived, stored or not.
    pub(crate) fn held(&self) -> EntryIndex {
        self.received.unwrap_or(self.matched)
    }

    /// Notes that the follower has stored everything up to `matched`, and holds everything up to
    /// `received`.
    pub(crate) fn accept(
        &mut self,
        (matched, received): (EntryIndex, EntryIndex),
        base: EntryIndex,
        now: Ticks,
    ) {
        if matched > self.matched || received > self.held() {
            self.moved_at = now;
        }
        let held = self.held().max(received);
        self.matched = self.matched.max(matched);
        self.received = (held > self.matched).then_some(held);
        while self.in_flight.front().is_some_and(|&last| last <= held) {
            self.in_flight.pop_front();
        }
        let found = match self.pace {
            // This very answer must show it: a follower that wants no more entries reports none.
            Pace::Probe { .. } => received.next() >= self.next,
            Pace::Replicate => false,
            Pace::Image => held >= base,
        };
        if found {
            let sent = self.newest_sent();
            self.next = held.next();
            // A heartbeat has overtaken the probe, whose entries will fit too.
            if sent > held {
                self.in_flight.push_back(sent);
                self.next = sent.next();
            }
            self.pace = Pace::Replicate;
        }
        self.next = self.next.max(held.next());
    }

    /// Whether appends are in flight and have made no progress for `limit`.
    pub(crate) fn is_unanswered(&self, now: Ticks, limit: Ticks) -> bool {
        !self.in_flight.is_empty() && now.saturating_sub(self.moved_at) >= limit
    }

    pub(crate) fn assert_invariants(&self) {
        assert!(self.matched < self.next, "matched {:?} >= next {:?}", self.matched, self.next);
        assert!(
            self.in_flight.is_empty() || self.pace == Pace::Replicate,
            "in flight at pace {:?}",
            self.pace
        );
        if let Some(last) = self.in_flight.back() {
            assert!(*last < self.next, "in flight {last:?} >= next {:?}", self.next);
        }
    }
}
