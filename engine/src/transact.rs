//! The retry loop: run, commit, and on a conflict run again on a newer snapshot.

use std::time::Duration;

use crate::{
    Access, CommitError, CommitOptions, Committed, Connection, Error, Isolation, Transaction,
};

/// The first attempts only yield to other threads, without a pause.
const EAGER_ATTEMPTS: u32 = 4;
/// The first pause; each next one is twice as long.
const PAUSE_MIN: Duration = Duration::from_micros(50);
/// The longest pause: a few commits of a cluster.
const PAUSE_MAX: Duration = Duration::from_millis(5);

pub(crate) fn transact<R>(
    connection: &mut Connection,
    isolation: Isolation,
    mut body: impl FnMut(&Transaction<'_>) -> Result<R, Error>,
) -> Result<(R, Committed), Error> {
    let limit = connection.database().params().transact_attempts;
    let mut attempts = 0;
    let mut series = 0;
    loop {
        // It stays in its `Result`, since moving it takes long.
        let mut begun = connection.begin_into(Access::ReadWrite, isolation, |begun| begun);
        #[allow(clippy::question_mark)]
        let transaction = match begun {
            Ok(ref mut transaction) => transaction,
            Err(error) => return Err(error.into()),
        };
        if limit > 1 {
            series = transaction.will_retry(series, attempts);
        }
        let result = body(transaction)?;
        attempts += 1;
        let last = match transaction.commit_and_wait(CommitOptions::default(), None) {
            Ok(committed) => return Ok((result, committed)),
            Err(last) if last.is_retryable() => last,
            Err(error) => return Err(error.into()),
        };
        drop(begun); // its snapshot would keep old versions during the pause
        give_up_or_wait(attempts, limit, last)?;
    }
}

fn give_up_or_wait(attempts: u32, limit: u32, last: CommitError) -> Result<(), Error> {
    debug_assert!(last.is_retryable(), "a retry could commit twice after: {last}");
    debug_assert!((1..=limit).contains(&attempts), "attempt {attempts} of {limit}");
    if attempts >= limit {
        return Err(Error::Exhausted { attempts, last });
    }
    pause_before_retry(attempts);
    Ok(())
}

/// The pause after so many lost attempts, for the retry loops of all interfaces. It is zero at
/// first, because a loser usually wins its next attempt or has a place in line.
pub fn retry_pause(losses: u32) -> Duration {
    match losses.checked_sub(EAGER_ATTEMPTS + 1) {
        None => Duration::ZERO,
        Some(doublings) => (PAUSE_MIN * (1 << doublings.min(10))).min(PAUSE_MAX),
    }
}

/// Lets others go first, for [`retry_pause`]. Reads no clock. Waking early does no harm.
pub fn pause_before_retry(losses: u32) {
    match retry_pause(losses) {
        Duration::ZERO => std::thread::yield_now(),
        pause => std::thread::park_timeout(pause),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_begin_after_four_losses_and_double_up_to_five_milliseconds() {
        let pauses_us = [0, 4, 5, 6, 11, 12, u32::MAX].map(|it| retry_pause(it).as_micros());
        assert_eq!(pauses_us, [0, 0, 50, 100, 3200, 5000, 5000]);
    }
}
