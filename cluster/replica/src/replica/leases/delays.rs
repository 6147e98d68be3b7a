//! The leader's account of how long one process keeps commits waiting, and so whether it may hold a
//! lease. That only affects speed: readers without a lease ask the leader.
//!
//! A process gets a grant only after a *probe*: it has reported in time that it has applied the
//! leader's log. So a node that is deaf, late or distant costs the commits nothing. A holder that
//! becomes so uses up its allowance, loses its lease, and is barred for a time that doubles.

use quorate_consensus::Ticks;
use quorate_engine::Index;

use super::super::holders::LEASE_WAIT_MS;

/// The longest round trip at which a lease is of use, ms: a renewal must end well within a lease.
pub(super) const ROUND_TRIP_MAX_MS: Ticks = 100;

/// A probe counts as lost after this long, ms. If it were repeated sooner, a late answer to the
/// first could pass for a quick one to the second.
const PROBE_LOST_MS: Ticks = 3_000;

/// This many slow probes in a row are worth a warning. One or two may have met a large commit.
const SLOW_PROBES: u32 = 5;

/// The delays after which a holder loses its lease, ms. The commit that is under way then waits on,
/// and the sum stays below half a second.
const ALLOWANCE_MS: Ticks = 200;

/// One millisecond of delay is forgiven for this many that pass: 300 ms in a minute.
const FORGIVEN_EVERY_MS: Ticks = 200;

/// The time between two looks counts as this long at most, since the leader may have been paused.
const GAP_MS: Ticks = 50;

/// The first and the longest time for which a holder that was slow or silent gets no lease, ms.
const BAR_MIN_MS: Ticks = 500;
const BAR_MAX_MS: Ticks = 32_000;

/// For this long after a bar, ms, the next one doubles and a probe must not be late at all.
const PROBATION_MS: Ticks = 60_000;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Delays {
    /// The probe under way: the log index that it asks for, and when it left.
    probe: Option<(Index, Ticks)>,
    slow_probes: u32,
    /// Until then the last probe allows a grant.
    quick_until: Ticks,
    lag: Option<Lag>,
    /// When all delays so far are forgiven.
    forgiven_at: Ticks,
    barred_until: Ticks,
    bar_ms: Ticks,
}

/// A log index that the leader has applied and the holder has not.
#[derive(Debug)]
struct Lag {
    index: Index,
    waited_ms: Ticks,
    looked_at: Ticks,
}

impl Delays {
    pub(super) fn is_barred(&self, now: Ticks) -> bool {
        now < self.barred_until
    }

    /// True once for a probe that was answered in time.
    pub(super) fn take_quick_probe(&mut self, now: Ticks) -> bool {
        now < std::mem::take(&mut self.quick_until)
    }

    /// True if a probe for this log index is to be sent.
    pub(super) fn begin_probe(&mut self, index: Index, now: Ticks) -> bool {
        self.probe.take_if(|(_, sent_at)| now >= *sent_at + PROBE_LOST_MS);
        let is_due = self.probe.is_none();
        self.probe.get_or_insert((index, now));
        is_due
    }

    pub(super) fn forget_probe(&mut self) {
        self.probe = None;
    }

    /// The process has applied this far. True if that answers its probe in time.
    pub(super) fn end_probe(&mut self, applied: Index, late_ms: Ticks, now: Ticks) -> bool {
        let Some((_, sent_at)) = self.probe.take_if(|(index, _)| *index <= applied) else {
            return false;
        };
        let limit_ms = if self.is_on_probation(now) { late_ms } else { ROUND_TRIP_MAX_MS };
        if now - sent_at > limit_ms.min(ROUND_TRIP_MAX_MS) {
            self.slow_probes = self.slow_probes.saturating_add(1);
            return false;
        }
        (self.slow_probes, self.quick_until) = (0, now + LEASE_WAIT_MS);
        true
    }

    /// True once in a row of slow probes.
    pub(super) fn take_warning(&mut self) -> bool {
        let is_due = self.slow_probes == SLOW_PROBES;
        self.slow_probes += u32::from(is_due);
        is_due
    }

    /// Times how long the holder takes to follow the leader, for one commit at a time. True if it
    /// has used up its allowance, which a delay can do while it lasts.
    pub(super) fn time_lag(
        &mut self,
        (own, holders): (Index, Index),
        late_ms: Ticks,
        now: Ticks,
    ) -> bool {
        let mut is_used_up = false;
        if let Some(lag) = &mut self.lag {
            lag.waited_ms += (now - std::mem::replace(&mut lag.looked_at, now)).min(GAP_MS);
            if lag.waited_ms > late_ms {
                let forgiven_at = self.forgiven_at.max(now) + lag.waited_ms * FORGIVEN_EVERY_MS;
                is_used_up = forgiven_at >= now + ALLOWANCE_MS * FORGIVEN_EVERY_MS;
                if lag.index <= holders {
                    self.forgiven_at = forgiven_at;
                }
            }
        }
        self.lag.take_if(|lag| lag.index <= holders);
        if self.lag.is_none() && holders < own {
            self.lag = Some(Lag { index: own, waited_ms: 0, looked_at: now });
        }
        is_used_up
    }

    pub(super) fn forget_lag(&mut self) {
        self.lag = None;
    }

    pub(super) fn bar(&mut self, now: Ticks) {
        let doubled = if self.is_on_probation(now) { 2 * self.bar_ms } else { 0 };
        self.bar_ms = doubled.clamp(BAR_MIN_MS, BAR_MAX_MS);
        (self.barred_until, self.forgiven_at) = (now + self.bar_ms, now);
    }

    fn is_on_probation(&self, now: Ticks) -> bool {
        self.bar_ms > 0 && now < self.barred_until + PROBATION_MS
    }
}
