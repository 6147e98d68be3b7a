//! Loading in stages: one thread reads, a second one checks, and a third one stores.
//!
//! ```text
//!   caller: read, free --> "check": decode, hash, make keys --> "load": the region's one writer
//!       ^------------------------------ items that are done ---------------------'
//! ```
//!
//! Items pass each stage in order, so the result is that of one thread doing all three. The last
//! stage sets the pace, as a region has one writer; the other two take all work from it that needs
//! no region. This module must never know what an item is.
//!
//! Where memory is tight the caller does it all: threads need stacks, arenas and items under way.

use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;

use quorate_forks::Thread;

use crate::MemoryBudget;

/// The first bytes are loaded by the caller alone: a small database starts no thread.
const ALONE_BYTES: usize = 1 << 20;

/// Reading pauses while more than this many bytes are on their way.
const UNDER_WAY_BYTES: usize = 4 << 20;

/// Passes each item, which comes with its size in bytes, through `check` and `store`. Ends at the
/// first error of `store`. The caller's thread gets the results of `store` in `stored`.
pub(crate) fn run<A: Send, B: Send, R: Send, E: Send>(
    items: impl Iterator<Item = (A, usize)>,
    mut check: impl FnMut(A) -> B + Send,
    mut store: impl FnMut(&B) -> Result<R, E> + Send,
    mut stored: impl FnMut(R),
) -> Result<(), E> {
    let (mut items, mut alone_bytes) = (items.peekable(), 0);
    while alone_bytes < ALONE_BYTES
        && let Some((item, bytes)) = items.next()
    {
        alone_bytes += bytes;
        stored(store(&check(item))?);
    }
    if items.peek().is_some() && !MemoryBudget::is_tight() {
        side_by_side(&mut items, &mut check, &mut store, &mut stored)?;
    }
    // Items are left only if no threads were started.
    items.try_for_each(|(item, _)| store(&check(item)).map(&mut stored))
}

/// Takes no item if the system gives no threads.
fn side_by_side<A: Send, B: Send, R: Send, E: Send>(
    items: impl Iterator<Item = (A, usize)>,
    mut check: impl FnMut(A) -> B + Send,
    mut store: impl FnMut(&B) -> Result<R, E> + Send,
    stored: impl FnMut(R),
) -> Result<(), E> {
    thread::scope(|scope| {
        let (to_check, read) = mpsc::channel();
        let (to_store, checked) = mpsc::channel();
        let (to_free, done) = mpsc::channel();
        let checking = Thread::named("quorate-check").spawn_scoped(scope, move || {
            // The receiver is gone after an error, which the last stage reports.
            read.into_iter().all(|(item, bytes)| to_store.send((check(item), bytes)).is_ok());
        });
        let storing = Thread::named("quorate-load").spawn_scoped(scope, move || {
            for (item, bytes) in checked {
                let result = store(&item)?;
                let _ = to_free.send((result, item, bytes)); // unless the caller panicked
            }
            Ok(())
        });
        let (Ok(_), Ok(storing)) = (checking, storing) else { return Ok(()) };
        feed(items, to_check, &done, stored);
        storing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Sends the items, and frees those that come back. Returns when the last stage has ended.
fn feed<A, B, R>(
    items: impl Iterator<Item = (A, usize)>,
    to_check: Sender<(A, usize)>,
    done: &Receiver<(R, B, usize)>,
    mut stored: impl FnMut(R),
) {
    let mut under_way_bytes = 0;
    for (item, bytes) in items {
        under_way_bytes += bytes;
        if to_check.send((item, bytes)).is_err() {
            return;
        }
        while under_way_bytes > UNDER_WAY_BYTES {
            let Ok((result, _, bytes)) = done.recv() else { return };
            under_way_bytes -= bytes;
            stored(result);
        }
    }
    drop(to_check);
    done.iter().for_each(|(result, ..)| stored(result));
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn items_keep_their_order_and_reading_stays_close_to_storing() {
        let (read, mut done) = (Cell::new(0), Vec::new());
        let items = (0..200).map(|item| (item, 1 << 20)).inspect(|_| read.set(read.get() + 1));
        let note = |item| {
            assert!(read.get() <= item / 2 + 5, "{} were read", read.get());
            done.push(item);
        };
        assert_eq!(run(items, |item| 2 * item, |item| Ok::<_, ()>(*item), note), Ok(()));
        assert_eq!(done, Vec::from_iter((0..400).step_by(2)));
    }

    #[test]
    fn an_error_ends_all_stages() {
        for bad in [0, 1, 2, 50] {
            let mut last = 0;
            let store = |item: &u64| {
                last = *item;
                if *item == bad { Err(bad) } else { Ok(()) }
            };
            assert_eq!(run((0..).map(|item| (item, 1 << 20)), |it| it, store, drop), Err(bad));
            assert_eq!(last, bad);
        }
    }
}
