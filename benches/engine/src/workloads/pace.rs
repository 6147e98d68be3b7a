//! Repeats an operation for a given time, on one thread or two, and measures its rate.

use std::sync::Barrier;
use std::thread;
use std::time::Duration;

use super::stopwatch::Stopwatch;
use super::{Bench, Job};
use crate::contender::Session;
use crate::data::Chance;

/// The warm-up takes a slice divided by this, because the previous job left other data in the
/// caches.
const WARM_UP: u32 = 10;

/// How often the clock is read in a slice, about.
const LOOKS: u32 = 20;

/// Calls of `once` per second, by all threads together.
pub(super) fn rate(
    bench: &Bench<'_>,
    job: &Job,
    once: impl Fn(&mut dyn Session, &mut Chance) + Sync,
) -> f64 {
    let together = Barrier::new(job.threads);
    let run = |thread| {
        let mut session = bench.contender.session(thread, job.threads);
        let mut chance = bench.chance(job, thread);
        together.wait();
        repeat(job.slice / WARM_UP, || once(&mut *session, &mut chance));
        repeat(job.slice, || once(&mut *session, &mut chance))
    };
    thread::scope(|scope| {
        let others: Vec<_> = (1..job.threads).map(|t| scope.spawn(move || run(t))).collect();
        let first = run(0);
        let rate = |other: thread::ScopedJoinHandle<'_, f64>| match other.join() {
            Ok(rate) => rate,
            Err(panic) => std::panic::resume_unwind(panic),
        };
        first + others.into_iter().map(rate).sum::<f64>()
    })
}

/// Repeats `once` for at least `slice`. Returns the calls per second.
pub(super) fn repeat(slice: Duration, mut once: impl FnMut()) -> f64 {
    let start = Stopwatch::start();
    let (mut done, mut next) = (0_u64, 1_u64);
    loop {
        (0..next).for_each(|_| once());
        done += next;
        let elapsed = start.elapsed();
        if elapsed >= slice {
            return done as f64 / elapsed.as_secs_f64();
        }
        let look = (slice / LOOKS).min(slice - elapsed);
        let fit = done as f64 * look.as_secs_f64() / elapsed.as_secs_f64();
        next = (fit as u64).clamp(1, 2 * done);
    }
}
