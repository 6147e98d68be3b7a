//! The pace of a checkpoint: it is written slowly, so that commits hardly notice it.
//!
//! No caller waits for a checkpoint, but it competes with commits for a processor and the disk. So
//! the writer rests between pieces: long at first, and less the more the log has grown since the
//! checkpoint began. It then finishes by the time that the next one is due.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::{MemoryBudget, Pressure};
use quorate_forks::locks::{Condvar, Mutex};

/// At first the writer rests this many times as long as it works. Three nodes that write
/// checkpoints on one machine with two processors then use a tenth of the machine together.
const REST: u32 = 15;

/// The longest rest: one slow write to the disk need not delay the next piece for long.
const REST_MAX: Duration = Duration::from_millis(100);

/// Pace control, shared by the checkpoint writer and the thread that started it.
#[derive(Clone, Debug)]
pub struct Pace(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    /// The ratio of resting time to working time.
    rest: Mutex<u32>,
    has_changed: Condvar,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace(Arc::new(Shared { rest: Mutex::new(REST), has_changed: Condvar::new() }))
    }
}

impl Pace {
    /// Reports that the log has grown by this share of the size at which the next checkpoint is
    /// due. From 1 on there are no rests, and a current rest ends.
    pub fn press(&self, share: f64) {
        let new = (f64::from(REST) * (1.0 - share)).max(0.0) as u32;
        let mut rest = self.0.rest.lock();
        if std::mem::replace(&mut *rest, new) != new {
            self.0.has_changed.notify_all();
        }
    }

    /// Returns a function to call before writing each piece; it blocks for the length of the rest.
    /// `pressure` is that of the image.
    pub fn rests(&self, pressure: Pressure) -> impl FnMut() + use<> {
        let (shared, mut since) = (Arc::clone(&self.0), Instant::now());
        move || {
            // Old versions pile up for as long as the checkpoint takes.
            let is_urgent = pressure.is_high() || MemoryBudget::of_machine().is_short();
            let worked = if is_urgent { Duration::ZERO } else { since.elapsed() };
            let start = Instant::now();
            let mut rest = shared.rest.lock();
            loop {
                let until = start + worked.saturating_mul(*rest).min(REST_MAX);
                if Instant::now() >= until {
                    break;
                }
                shared.has_changed.wait_until(&mut rest, until);
            }
            since = Instant::now();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_rests_less_the_more_the_log_has_grown() {
        let pace = Pace::default();
        let rests = [0.0, 0.5, 0.99, 1.0, 1e9].map(|share| {
            pace.press(share);
            *pace.0.rest.lock()
        });
        assert_eq!(rests, [REST, REST / 2, 0, 0, 0]);
    }
}
