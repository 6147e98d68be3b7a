//! The state that an arbiter's threads share: the synced records, and the facts for its status.
//! Its lock is never held during a call to the disk or the network.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use mio::Token;

use super::store::Records;

/// A commit that takes this long counts as trouble with the disk. No node waits longer.
pub(super) const DISK_PATIENCE: Duration = Duration::from_secs(2);

/// The state of an arbiter at one moment.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ArbiterStatus {
    /// The pairs that have a record, by id.
    pub pairs: Vec<PairStatus>,
    /// The connections of nodes.
    pub connections: usize,
    /// Events since the start.
    pub counters: ArbiterCounters,
    /// Why swaps are refused now.
    pub disk_trouble: Option<String>,
}

/// One pair in an [`ArbiterStatus`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PairStatus {
    /// The id of its cluster.
    pub id: u128,
    /// Printable ASCII.
    pub record: String,
    /// The time since its last read or swap; `None` if there was none since the start.
    pub unread_for: Option<Duration>,
    /// Where the connections come from whose last request named this pair.
    pub connected: Vec<String>,
}

/// Events since an arbiter's start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ArbiterCounters {
    /// Requests that only read.
    pub reads: u64,
    /// Swaps that were stored.
    pub swaps: u64,
    /// Swaps that expected another record.
    pub mismatched_swaps: u64,
    /// Swaps that were refused for the disk or a limit.
    pub refused_swaps: u64,
    /// Connections that were closed before they were admitted.
    pub refused_connections: u64,
}

#[derive(Debug)]
struct Entry {
    record: Box<[u8]>,
    read_at: Option<Instant>,
}

#[derive(Debug)]
pub(super) struct Register {
    /// Only synced records, and no empty one.
    entries: BTreeMap<u128, Entry>,
    started: Instant,
    /// The connections of nodes: the pair of the last request, and the address.
    pub(super) callers: BTreeMap<Token, (Option<u128>, Box<str>)>,
    pub(super) counters: ArbiterCounters,
    /// Why the last commit failed.
    pub(super) disk_error: Option<String>,
    pub(super) writing_since: Option<Instant>,
}

impl Register {
    pub(super) fn new(records: Records) -> Self {
        let entry = |record: Vec<u8>| Entry { record: record.into(), read_at: None };
        Self {
            entries: records.into_iter().map(|(pair, record)| (pair, entry(record))).collect(),
            started: Instant::now(),
            callers: BTreeMap::new(),
            counters: ArbiterCounters::default(),
            disk_error: None,
            writing_since: None,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn record(&self, pair: u128) -> &[u8] {
        self.entries.get(&pair).map_or(&[], |entry| &entry.record)
    }

    /// As [`Register::record`], and notes that the pair is in use.
    pub(super) fn read(&mut self, pair: u128) -> Vec<u8> {
        self.entries.entry(pair).and_modify(|entry| entry.read_at = Some(Instant::now()));
        self.record(pair).to_vec()
    }

    /// The records of these pairs, or of all.
    pub(super) fn records(&self, pairs: Option<&BTreeSet<u128>>) -> Records {
        let copy = |pair: &u128| (*pair, self.record(*pair).to_vec());
        match pairs {
            Some(pairs) => pairs.iter().map(copy).collect(),
            None => self.entries.keys().map(copy).collect(),
        }
    }

    /// Makes synced changes visible.
    pub(super) fn publish(&mut self, changes: Records) {
        let read_at = Some(Instant::now());
        for (pair, record) in changes {
            if record.is_empty() {
                self.entries.remove(&pair);
            } else {
                self.entries.insert(pair, Entry { record: record.into(), read_at });
            }
        }
    }

    /// The pairs that were not read for `kept_for`, the one unread for longest last. Reads are not
    /// stored, so the start counts as one.
    pub(super) fn unused(&self, kept_for: Duration) -> Vec<u128> {
        let now = Instant::now();
        let read =
            self.entries.iter().map(|(pair, it)| (it.read_at.unwrap_or(self.started), *pair));
        let mut unused: Vec<_> = read.filter(|(at, _)| now - *at >= kept_for).collect();
        unused.sort_unstable();
        unused.into_iter().rev().map(|(_, pair)| pair).collect()
    }

    pub(super) fn is_disk_hung(&self) -> bool {
        self.writing_since.is_some_and(|since| since.elapsed() >= DISK_PATIENCE)
    }

    pub(super) fn status(&self) -> ArbiterStatus {
        let mut connected = BTreeMap::<u128, Vec<String>>::new();
        for (pair, address) in self.callers.values() {
            if let Some(pair) = pair {
                connected.entry(*pair).or_default().push(address.to_string());
            }
        }
        let pair = |(id, entry): (&u128, &Entry)| PairStatus {
            id: *id,
            record: String::from_utf8_lossy(&entry.record).into_owned(),
            unread_for: entry.read_at.map(|at| at.elapsed()),
            connected: connected.remove(id).unwrap_or_default(),
        };
        let hung = self.is_disk_hung().then(|| "a disk write is not completing".to_owned());
        ArbiterStatus {
            pairs: self.entries.iter().map(pair).collect(),
            connections: self.callers.len(),
            counters: self.counters,
            disk_trouble: hung.or_else(|| self.disk_error.clone()),
        }
    }
}
