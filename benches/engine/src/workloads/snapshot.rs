//! W8: the time and memory that a long-held snapshot costs the writer, and a check that the
//! snapshot does not change.

use std::time::Duration;

use super::pace::{rate, repeat};
use super::stopwatch::Stopwatch;
use super::writes::change;
use super::{Bench, GROWTH, HELD, Job, Measure, REUSE, memory};
use crate::contender::{Session, SnapshotRead};
use crate::data::{Chance, value};

/// How many records are compared before and after.
const SAMPLE: u64 = 1_000;

/// The balance that is written under the snapshot, to check that the snapshot does not change.
const OTHER_BALANCE: u64 = 7;

/// An update may cost some hundred KB under a snapshot, so an episode ends early at this growth.
const GROWTH_MAX_BYTES: u64 = 512 << 20;

/// The longest episode, in slices.
const SLICES_MAX: u32 = 20;

/// How often memory is looked at in a slice.
const LOOKS: u32 = 20;

/// The result of the updates under one snapshot.
struct Episode {
    updates: u64,
    time: Duration,
    /// Memory in use at its end, the snapshot still held.
    memory_bytes: u64,
}

/// The snapshot is held for as many updates as there are records, because spare memory of the
/// allocator and free pages of some engines would hide the cost of fewer. A second snapshot shows
/// whether the memory of the first is reused.
pub(super) fn updates(bench: &Bench<'_>, job: &Job) -> Vec<Measure> {
    let data = bench.data;
    let without = rate(bench, job, |session, chance| session.update(&[change(&data, chance)]));
    let before = memory::bytes(bench.files.as_deref());
    let first = episode(bench, job, data.records);
    let grown = first.memory_bytes.saturating_sub(before);
    let second = episode(bench, job, first.updates);
    let grown_again = second.memory_bytes.saturating_sub(before);
    let with = first.updates as f64 / first.time.as_secs_f64();
    vec![
        Measure::new(HELD, with / without),
        Measure::new(GROWTH, grown as f64 / first.updates as f64),
        Measure::new(REUSE, grown_again as f64 / grown.max(1) as f64),
    ]
}

/// Updates under a snapshot.
fn episode(bench: &Bench<'_>, job: &Job, updates: u64) -> Episode {
    let before = memory::bytes(bench.files.as_deref());
    let mut episode = Episode { updates: 0, time: Duration::ZERO, memory_bytes: before };
    let sample: Vec<u64> = (0..SAMPLE.min(bench.data.records)).map(crate::data::key).collect();
    let mut chance = bench.chance(job, 2);
    restore(&mut *bench.contender.session(0, 1), &sample, crate::data::BALANCE);
    bench.contender.hold_snapshot(&mut |snapshot| {
        let mut session = bench.contender.session(0, 1);
        let seen = read_all(snapshot, &sample);
        restore(&mut *session, &sample, OTHER_BALANCE);
        assert_ne!(session.read(sample[0]), seen[0], "an update is not visible");
        while episode.updates < updates
            && episode.time < SLICES_MAX * job.slice
            && episode.memory_bytes < before + GROWTH_MAX_BYTES
        {
            write_some(bench, job, &mut *session, &mut chance, &mut episode);
            episode.memory_bytes = memory::bytes(bench.files.as_deref());
        }
        assert_eq!(read_all(snapshot, &sample), seen, "a held snapshot changed");
    });
    episode
}

/// Updates until it is time to look at the memory.
fn write_some(
    bench: &Bench<'_>,
    job: &Job,
    session: &mut dyn Session,
    chance: &mut Chance,
    episode: &mut Episode,
) {
    let start = Stopwatch::start();
    repeat(job.slice / LOOKS, || {
        let key = bench.data.key(chance);
        session.update(&[(key, value(key, OTHER_BALANCE, chance.next()))]);
        episode.updates += 1;
    });
    episode.time += start.elapsed();
}

fn read_all(snapshot: &mut SnapshotRead<'_>, keys: &[u64]) -> Vec<u64> {
    keys.iter().map(|key| snapshot(*key)).collect()
}

fn restore(session: &mut dyn Session, keys: &[u64], balance: u64) {
    let records: Vec<_> = keys.iter().map(|key| (*key, value(*key, balance, 0))).collect();
    session.update(&records);
}
