//! Timing: rounds in which contestants take turns, clients in threads, and percentiles.

use std::time::{Duration, Instant};

use quorate_bench_report::Row;
use quorate_kit::side_by_side;

use crate::AnyError;

/// One of the implementations in a comparison.
pub(crate) struct Contestant<'a> {
    /// An honest description.
    name: &'static str,
    /// Does the work the given number of times.
    run: Box<dyn FnMut(u64) + 'a>,
}

/// How long and how often to measure.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Effort {
    /// Rounds for each contestant.
    pub(crate) rounds: usize,
    /// About how long one round takes.
    pub(crate) round: Duration,
}

impl<'a> Contestant<'a> {
    /// Creates a contestant from its name and one operation.
    pub(crate) fn new(name: &'static str, mut once: impl FnMut() + 'a) -> Self {
        let run = Box::new(move |times| (0..times).for_each(|_| once()));
        Self { name, run }
    }
}

/// Lets all contestants take turns, and gives their times for one operation in the same order,
/// each also as a multiple of the first.
pub(crate) fn compare(
    workload: &str,
    effort: Effort,
    contestants: &mut [Contestant<'_>],
) -> Vec<Row> {
    let times: Vec<u64> = contestants.iter_mut().map(|c| calibrate(effort.round, c)).collect();
    let mut rounds = vec![Vec::with_capacity(effort.rounds); contestants.len()];
    for _ in 0..effort.rounds {
        for ((contestant, times), results) in contestants.iter_mut().zip(&times).zip(&mut rounds) {
            let start = Instant::now();
            (contestant.run)(*times);
            results.push(start.elapsed().as_nanos() as f64 / *times as f64);
        }
    }
    let rows = contestants.iter().zip(rounds).map(|(c, ns)| Row::new(workload, c.name, "ns", ns));
    let rows: Vec<Row> = rows.collect();
    rows.iter().map(|row| row.clone().with("ratio", row.median / rows[0].median)).collect()
}

/// [`side_by_side`] for work that can fail: gives all results, or the first error.
pub(crate) fn in_threads<I: Send, T: Send>(
    items: impl IntoIterator<Item = I>,
    work: impl Fn(I) -> Result<T, AnyError> + Sync,
) -> Result<Vec<T>, AnyError> {
    side_by_side(items, work).into_iter().collect()
}

/// The value below which `percent` of the sorted values lie. There must be one.
pub(crate) fn percentile(sorted: &[f64], percent: f64) -> f64 {
    sorted[((sorted.len() - 1) as f64 * percent / 100.0) as usize]
}

/// The microseconds since `start`.
pub(crate) fn elapsed_us(start: Instant) -> f64 {
    start.elapsed().as_secs_f64() * 1e6
}

/// The number of operations that fill a round. Also warms the contestant up.
fn calibrate(round: Duration, contestant: &mut Contestant<'_>) -> u64 {
    let mut times = 1;
    loop {
        let start = Instant::now();
        (contestant.run)(times);
        let elapsed = start.elapsed();
        if elapsed * 10 >= round {
            let wanted = times as f64 * round.as_secs_f64() / elapsed.as_secs_f64().max(1e-9);
            return (wanted as u64).max(1);
        }
        times *= 2;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_contestant_runs_in_every_round() {
        let (mut first, mut second) = (0_u64, 0_u64);
        let effort = Effort { rounds: 3, round: Duration::from_micros(10) };
        let rows = compare(
            "count",
            effort,
            &mut [Contestant::new("a", || first += 1), Contestant::new("b", || second += 1)],
        );
        assert_eq!(rows.iter().map(|row| row.contender).collect::<Vec<_>>(), ["a", "b"]);
        assert!(first >= 3 && second >= 3);
        let multiple = |row: &Row| row.detail("ratio").and_then(|text| text.parse::<f64>().ok());
        assert_eq!(multiple(&rows[0]), Some(1.0));
        let expected = rows[1].median / rows[0].median;
        assert!(multiple(&rows[1]).is_some_and(|ratio| (ratio / expected - 1.0).abs() < 0.01));
    }
}
