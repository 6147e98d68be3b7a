//! Reservations: a transaction that has lost often gets its turn.
//!
//! The first committer wins, so a long transaction can lose for ever against short ones that write
//! its data. `transact` therefore reports how often it has lost. From the sixth loss on, the data
//! that the loser used is reserved for it for a while: other transactions that write the data are
//! refused with a conflict. They retry, and the loser commits first. This is the last resort where
//! `turns` do not help: against transactions that do not wait in line, and for large losers.
//!
//! ```text
//!   loss 5 ---- period ---- loss 6 |------- at most 4 periods ------| reservation over
//!   noted                   reserved, for the time it takes to run again, with room to spare
//! ```
//!
//! The duration is learned from the losses: the time between two losses is the length of one run.
//! It never exceeds the configured limit, so a loser that never returns delays others only a
//! little.
//!
//! Invariants:
//! * a reservation only ever refuses: an admitted transaction is still certified, so nothing here
//!   can make a decision wrong, and two leaders need not agree about reservations;
//! * no point or range is reserved twice: a loser that needs part of another's reservation gets
//!   nothing and gives up its own, so two losers never wait for each other;
//! * at most [`CLAIMS_MAX`] losers are known, with at most [`USES_MAX`] points and ranges each.
//!
//! Pure: time comes from the caller, in ticks of any unit.

use std::collections::{BTreeMap, HashSet};

use super::ages::{Emptying, is_age, is_within};
use super::footprint::{Footprint, RangeRead, adder_point};
use crate::{Isolation, Refusal, Remedy, Submission};

/// After this many losses, a transaction's next loss is noted, and the loss after that gets it a
/// reservation.
pub(crate) const RESERVE_ATTEMPTS: u16 = 4;
/// The most losers that are tracked at once.
const CLAIMS_MAX: usize = 16;
/// The most points and ranges in a reservation. A larger transaction would delay others too long.
const USES_MAX: usize = 1 << 16;
/// A reservation lasts for this many runs of the loser.
const PERIODS: u64 = 4;

/// A run of `transact`: its origin and its number there.
///
/// A reservation belongs to one run of `transact`, not to a node, so that short transactions on the
/// loser's own node cannot slip through.
pub(super) type Series = (u128, u64);

/// The reservations that one leader holds for transactions that have lost often.
#[derive(Clone, Debug)]
pub struct Reservations {
    limit: u64,
    claims: BTreeMap<Series, Claim>,
    /// See [`Reservations::admit_from`].
    least: Option<Remedy>,
}

/// One loser.
#[derive(Clone, Debug)]
struct Claim {
    lost_at: u64,
    /// The time at which the reservation ends.
    until: u64,
    /// What other transactions must not write.
    uses: Uses,
}

/// Every point and range where a write would make a transaction lose.
#[derive(Clone, Debug, Default)]
pub(super) struct Uses {
    points: HashSet<u64>,
    ranges: Vec<RangeRead>,
    /// The ages of its records, and those of its emptyings.
    ages: Vec<u64>,
    emptied: Vec<u64>,
}

impl Reservations {
    /// Starts without reservations. Each later reservation lasts at most `limit` ticks.
    pub fn new(limit: u64) -> Reservations {
        Reservations { limit, claims: BTreeMap::new(), least: None }
    }

    /// Reserves the room that is left on disk for this remedy and greater ones; `None` ends that.
    pub fn admit_from(&mut self, least: Option<Remedy>) {
        self.least = least;
    }

    /// Refuses a write set for which the room on disk is not reserved.
    #[inline]
    pub(crate) fn expect_disk(
        &self,
        remedy: impl FnOnce() -> Option<Remedy>,
    ) -> Result<(), Refusal> {
        if self.least.is_some() && remedy() < self.least { Err(Refusal::DiskFull) } else { Ok(()) }
    }

    /// How many reservations are in force at `now`.
    pub fn count(&self, now: u64) -> usize {
        self.claims.values().filter(|claim| claim.holds(now)).count()
    }

    /// True if nothing that `footprint` writes is reserved for others.
    pub(crate) fn admit(&self, submission: &Submission, footprint: &Footprint, now: u64) -> bool {
        let own = series(submission);
        self.claims.iter().all(|(series, claim)| {
            *series == own || !claim.holds(now) || !claim.uses.are_written_by(footprint)
        })
    }

    /// In debug builds, panics if a bound of the module is exceeded.
    fn assert_invariants(&self) {
        debug_assert!(self.claims.len() <= CLAIMS_MAX, "{} losers are known", self.claims.len());
        for (series, Claim { uses: Uses { points, ranges, .. }, .. }) in &self.claims {
            // A record is reserved with its adder point.
            debug_assert!(points.len() <= 2 * USES_MAX, "{series:?} holds too many points");
            debug_assert!(ranges.len() <= USES_MAX, "{series:?} holds too many ranges");
        }
    }

    /// The transaction was admitted: it needs no reservation any more.
    pub(crate) fn admitted(&mut self, submission: &Submission) {
        if submission.attempts >= RESERVE_ATTEMPTS {
            self.claims.remove(&series(submission));
        }
    }

    /// The transaction lost against others, once more.
    pub(crate) fn lost(&mut self, submission: &Submission, footprint: &Footprint, now: u64) {
        if submission.attempts < RESERVE_ATTEMPTS {
            return;
        }
        let limit = self.limit;
        let is_recent = |claim: &Claim| now.saturating_sub(claim.lost_at) <= limit;
        self.claims.retain(|_, claim| claim.holds(now) || is_recent(claim));
        let series = series(submission);
        let Some(before) = self.claims.remove(&series) else {
            if self.claims.len() < CLAIMS_MAX {
                self.claims.insert(series, Claim::noted(now));
            }
            return;
        };
        let period = now.saturating_sub(before.lost_at).max(1);
        // A reservation in force keeps its end, so that repeated losses cannot prolong it.
        let until = match before.holds(now) {
            true => before.until,
            false => now.saturating_add(period.saturating_mul(PERIODS).min(limit)),
        };
        let mut claim = Claim::noted(now);
        if uses(submission, footprint) <= USES_MAX {
            claim.until = until;
            claim.uses = Uses::of(submission, footprint);
        }
        let taken = |other: &Claim| other.holds(now) && other.uses.overlap(&claim.uses);
        if self.claims.values().any(taken) {
            claim = Claim::noted(now);
        }
        self.claims.insert(series, claim);
        self.assert_invariants();
    }
}

pub(super) fn series(submission: &Submission) -> Series {
    (submission.id.origin, submission.series)
}

/// The number of points and ranges that a reservation for the transaction needs.
pub(super) fn uses(submission: &Submission, footprint: &Footprint) -> usize {
    let Footprint { points, dependencies, adders, .. } = footprint;
    let reads = submission.reads.points.len() + submission.reads.ranges.len();
    let emptied: u64 = footprint.emptied.iter().map(|it| it.records).sum();
    points.len() + dependencies.len() + adders.len() + reads + emptied as usize
}

impl Claim {
    fn noted(now: u64) -> Claim {
        Claim { lost_at: now, until: now, uses: Uses::default() }
    }

    fn holds(&self, now: u64) -> bool {
        now < self.until
    }
}

impl Uses {
    pub(super) fn of(submission: &Submission, footprint: &Footprint) -> Uses {
        let mut uses = Uses::default();
        let mut alone = footprint.points.clone();
        if submission.isolation == Isolation::Serializable {
            alone.extend(&submission.reads.points);
            uses.ranges.clone_from(&submission.reads.ranges);
        }
        uses.points.extend(alone.iter().map(|point| adder_point(*point)));
        uses.points.extend(alone);
        uses.points.extend(footprint.dependencies.iter().chain(&footprint.adders));
        uses.ages.extend(uses.points.iter().filter(|point| is_age(**point)));
        uses.ages.extend(footprint.ages.points());
        uses.emptied.extend(footprint.emptied.iter().map(Emptying::age));
        uses
    }

    pub(super) fn are_written_by(&self, footprint: &Footprint) -> bool {
        let inside = |range: &RangeRead| {
            let key = |(index, key): &(_, _)| {
                *index == range.index && (range.low..=range.high).contains(key)
            };
            footprint.ordered.iter().any(key)
        };
        footprint.written().any(|point| self.points.contains(&point))
            || self.ranges.iter().any(inside)
            || self.emptied.iter().any(|emptied| footprint.ages.meet(*emptied))
            || footprint.emptied.iter().any(|it| self.are_within(it.age()))
    }

    fn are_within(&self, emptied: u64) -> bool {
        self.ages.iter().any(|age| is_within(*age, emptied))
    }

    /// True if the two share a point or part of a range.
    fn overlap(&self, other: &Uses) -> bool {
        let meets =
            |a: &RangeRead, b: &RangeRead| a.index == b.index && a.low <= b.high && b.low <= a.high;
        let ranges = self.ranges.iter().any(|a| other.ranges.iter().any(|b| meets(a, b)));
        let empties = |a: &Uses, b: &Uses| a.emptied.iter().any(|emptied| b.are_within(*emptied));
        // Different records may have the same age.
        let mut shared = self.points.intersection(&other.points);
        ranges
            || shared.any(|point| !is_age(*point) && !is_age(adder_point(*point)))
            || empties(self, other)
            || empties(other, self)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::certify::key_prefix;
    use crate::{Index, ReadSet, TransactionId};
    use quorate_schema::IndexId;

    pub(in crate::certify) fn submission(series: u64, attempts: u16) -> Submission {
        Submission {
            id: TransactionId { origin: 1, sequence: 1 },
            low_water: 0,
            snapshot: Index(0),
            isolation: Isolation::Serializable,
            write_set: [].into(),
            reads: ReadSet::default(),
            attempts,
            series,
        }
    }

    pub(in crate::certify) fn writes(points: &[u64]) -> Footprint {
        Footprint {
            id: TransactionId { origin: 1, sequence: 1 },
            low_water: 0,
            points: points.to_vec(),
            memberships: Vec::new(),
            ordered: points.iter().map(|p| (IndexId(0), key_prefix(&p.to_be_bytes()))).collect(),
            dependencies: Vec::new(),
            adders: Vec::new(),
            ages: crate::certify::Ages::default(),
            emptied: Vec::new(),
            growth_bytes: 0,
            byte_delta: 0,
        }
    }

    /// Reservations in which series 1 lost at 100 and 110, using point 7.
    fn reserved() -> Reservations {
        let mut reservations = Reservations::new(1000);
        reservations.lost(&submission(1, 4), &writes(&[7]), 100);
        assert_eq!(reservations.count(100), 0, "how long it takes is not known yet");
        reservations.lost(&submission(1, 5), &writes(&[7]), 110);
        reservations
    }

    #[test]
    fn a_losers_points_are_reserved_for_a_few_of_its_runs() {
        let reservations = reserved();
        let other = submission(2, 0);
        for (now, admitted) in [(110, false), (149, false), (150, true), (1000, true)] {
            assert_eq!(reservations.admit(&other, &writes(&[3, 7]), now), admitted, "at {now}");
            assert!(reservations.admit(&other, &writes(&[8]), now));
            assert!(reservations.admit(&submission(1, 6), &writes(&[7]), now));
        }
        let adds = Footprint { adders: vec![7], ..writes(&[]) };
        assert!(!reservations.admit(&other, &adds, 120), "adding would make it lose too");
    }

    #[test]
    fn an_admitted_transaction_gives_up_its_reservation() {
        let mut reservations = reserved();
        reservations.admitted(&submission(1, 6));
        assert!(reservations.admit(&submission(2, 0), &writes(&[7]), 111));
    }

    #[test]
    fn a_slow_loser_gets_no_more_than_the_limit_and_losses_do_not_prolong_it() {
        let mut reservations = Reservations::new(1000);
        for now in [0, 900, 1500] {
            reservations.lost(&submission(1, 9), &writes(&[7]), now);
        }
        let other = submission(2, 0);
        assert!(!reservations.admit(&other, &writes(&[7]), 1899));
        assert!(reservations.admit(&other, &writes(&[7]), 1900));
    }

    #[test]
    fn first_losses_count_for_nothing() {
        let mut reservations = Reservations::new(1000);
        for (attempts, now) in [(0, 1), (1, 2), (2, 3), (3, 4)] {
            reservations.lost(&submission(1, attempts), &writes(&[7]), now);
        }
        assert!(reservations.claims.is_empty());
    }

    #[test]
    fn nothing_is_reserved_for_two() {
        let mut reservations = reserved();
        reservations.lost(&submission(2, 4), &writes(&[7, 9]), 112);
        reservations.lost(&submission(2, 5), &writes(&[7, 9]), 113);
        let third = submission(3, 0);
        assert!(reservations.admit(&third, &writes(&[9]), 114), "half a reservation was made");
        // A loser that needs a point of another's reservation gives up its own.
        reservations.lost(&submission(4, 4), &writes(&[5]), 114);
        reservations.lost(&submission(4, 5), &writes(&[5]), 115);
        assert!(!reservations.admit(&third, &writes(&[5]), 115));
        reservations.lost(&submission(4, 6), &writes(&[5, 7]), 116);
        assert!(reservations.admit(&third, &writes(&[5]), 116));
        assert!(!reservations.admit(&third, &writes(&[7]), 116), "the first has lost its own");
    }

    #[test]
    fn ranges_are_reserved_for_a_loser_that_read_them() {
        let mut reservations = Reservations::new(1000);
        let mut reader = submission(1, 4);
        let key = |point: u64| key_prefix(&point.to_be_bytes());
        reader.reads.range(IndexId(0), key(10), key(20));
        reservations.lost(&reader, &writes(&[1]), 0);
        reservations.lost(&reader, &writes(&[1]), 1);
        let other = submission(2, 0);
        assert!(!reservations.admit(&other, &writes(&[15]), 2));
        assert!(reservations.admit(&other, &writes(&[21]), 2));
    }

    #[test]
    fn the_memory_is_bounded() {
        let mut reservations = Reservations::new(1000);
        for series in 0..10 * CLAIMS_MAX as u64 {
            reservations.lost(&submission(series, 4), &writes(&[series]), series);
            assert!(reservations.claims.len() <= CLAIMS_MAX);
        }
        reservations.lost(&submission(9999, 4), &writes(&[1]), 100_000);
        assert_eq!(reservations.claims.len(), 1, "losers that never returned are still known");
        let many: Vec<u64> = (0..=USES_MAX as u64).collect();
        reservations.lost(&submission(9999, 5), &writes(&many), 100_001);
        assert_eq!(reservations.count(100_001), 0, "too much was reserved");
    }
}
