//! Pins in every order that threads can do things in, and with every value that a processor may let
//! them see (loom). `cargo xtask store loom` runs it, a plain `cargo test` has nothing here.
//!
//! A version's end is a write to a cell beside it, each look at a version a read of that cell. loom
//! knows which accesses are ordered: it fails if a version ends while a reader may look at it, even
//! if that read would have been lucky.
#![cfg(loom)]
#![allow(clippy::unwrap_used, unsafe_code)]

use std::sync::Arc;

use loom::cell::UnsafeCell;
use loom::thread;
use quorate_store::{Head, Publisher, Session, Slot};

const VERSIONS: usize = 5;

/// For each version, whether it is gone.
type Fates = Arc<Vec<UnsafeCell<bool>>>;

/// Larger than anything else here, so that an allocator gives the place of the one freed last to
/// the next one: addresses are used again. The allocator writes only at the start of a free place,
/// so even a mistake reads a number and a list that are valid.
#[repr(C)]
struct Version {
    _start: [u64; 40],
    number: usize,
    fates: Fates,
}

impl Version {
    fn new(number: usize, fates: &Fates) -> Version {
        Version { _start: [0; 40], number, fates: Arc::clone(fates) }
    }

    fn look(&self) {
        // SAFETY: loom checks whether this read is ordered with the version's end.
        let is_gone = self.fates[self.number].with(|gone| unsafe { *gone });
        assert!(!is_gone, "version {} is gone while it is read", self.number);
    }
}

impl Drop for Version {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            // SAFETY: as in `look`.
            self.fates[self.number].with_mut(|gone| unsafe { *gone = true });
        }
    }
}

/// Pins `times` times, and each time looks at the same version twice.
fn read(mut session: Session<Version>, times: usize) {
    let mut newest = 0;
    for _ in 0..times {
        let version = session.pin();
        let number = version.number;
        version.look();
        version.look();
        assert_eq!(version.number, number, "a version changed under its pin");
        assert!(number >= newest, "version {number} behind {newest}");
        newest = number;
    }
}

fn start() -> (Head<Version>, Fates) {
    let fates: Fates = Arc::new((0..VERSIONS).map(|_| UnsafeCell::new(false)).collect());
    (Publisher::start(1, Version::new(1, &fates)), fates)
}

fn check(preemptions: Option<usize>, model: impl Fn() + Sync + Send + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = preemptions;
    builder.check(model);
}

/// One reader that pins `times` times while `versions` are published and freed.
fn one_reader(times: usize, versions: usize, preemptions: Option<usize>) {
    check(preemptions, move || {
        let (mut head, fates) = start();
        let session = head.publisher().session();
        let reader = thread::spawn(move || read(session, times));
        for number in 2..2 + versions {
            head.publish(number as u64, Version::new(number, &fates));
            head.reclaim();
        }
        reader.join().unwrap();
    });
}

/// With the feature `planted-bugs` the writer has no fence, which this must find.
#[test]
#[cfg_attr(feature = "planted-bugs", should_panic)]
fn a_pinned_version_is_not_freed() {
    one_reader(1, 1, None);
}

/// A worker pins words in a slot of its own, and finds the version by a block that the owner uses
/// again once no version has it.
#[test]
#[cfg_attr(feature = "planted-bugs", should_panic)]
fn a_version_that_a_worker_has_pinned_is_not_freed() {
    check(Some(3), || {
        let (mut head, fates) = start();
        let blocks: Arc<[UnsafeCell<usize>; 3]> = Arc::new([1, 0, 0].map(UnsafeCell::new));
        let slots: Arc<[Slot<()>; 2]> = Arc::default();
        let ([board, slot], word) = (&*slots, |block: usize| 2 * (block + 1));
        board.set_word(word(0));
        let seen = (Arc::clone(&slots), Arc::clone(&blocks), Arc::clone(&fates));
        let worker = thread::spawn(move || {
            let ([board, slot], blocks, fates) = (&*seen.0, seen.1, seen.2);
            // SAFETY: loom checks whether these reads are ordered with the owner's writes.
            let is_gone = |number: *const usize| unsafe { fates[*number].with(|gone| *gone) };
            assert!(!blocks[slot.pin_word(board) / 2 - 1].with(is_gone));
            slot.set_word(0);
        });
        let (mut numbers, mut live) = ([1, 0, 0], vec![1]);
        for number in 2..4 {
            let block = numbers.iter().position(|number| !live.contains(number)).unwrap();
            numbers[block] = number;
            // SAFETY: as above.
            blocks[block].with_mut(|block| unsafe { *block = number as usize });
            head.publish(number, Version::new(number as usize, &fates));
            board.set_word(word(block));
            live = head.reclaim_beside(|pinned| {
                pinned.extend((slot.word() / 2).checked_sub(1).map(|block| numbers[block]));
            });
        }
        worker.join().unwrap();
    });
}

#[cfg(not(feature = "planted-bugs"))]
mod more {
    use super::*;

    /// The second pin overwrites the first: a writer that sees it must have seen that the first is
    /// over.
    #[test]
    fn a_reader_may_pin_again() {
        one_reader(2, 1, Some(3));
    }

    /// The third version stands where the first one stood.
    #[test]
    fn addresses_are_used_again() {
        one_reader(2, 3, Some(2));
    }

    /// Either the reader resumes or the writer takes the version away, never both.
    #[test]
    fn a_paused_reader_resumes_only_on_a_version_that_stays() {
        check(Some(3), || {
            let (mut head, fates) = start();
            let mut session = head.publisher().session();
            let reader = thread::spawn(move || {
                let pinned = session.pin();
                pinned.look();
                if let Some(version) = pinned.pause().resume() {
                    version.look();
                }
            });
            head.publish(2, Version::new(2, &fates));
            head.release_paused(1);
            head.reclaim();
            reader.join().unwrap();
        });
    }

    #[test]
    fn two_readers() {
        check(Some(2), || {
            let (mut head, fates) = start();
            let sessions = [head.publisher().session(), head.publisher().session()];
            let readers = sessions.map(|session| thread::spawn(move || read(session, 1)));
            for number in 2..4 {
                head.publish(number as u64, Version::new(number, &fates));
                head.reclaim();
            }
            readers.into_iter().for_each(|reader| reader.join().unwrap());
        });
    }

    /// A held version lives on, published or not, in any thread; a slot that was given back serves
    /// the next reader.
    #[test]
    fn held_versions_live_as_long_as_they_are_held() {
        check(Some(2), || {
            let (mut head, fates) = start();
            let unpublished = head.hold(2, Version::new(2, &fates));
            let publisher = Arc::clone(head.publisher());
            let reader = thread::spawn(move || {
                unpublished.look();
                drop(unpublished);
                let held = publisher.session().hold();
                held.look();
                assert_ne!(held.number, 2, "nobody else sees it");
            });
            head.reclaim();
            head.publish(3, Version::new(3, &fates));
            head.reclaim();
            reader.join().unwrap();
            assert_eq!(head.reclaim(), [3]);
        });
    }

    /// The head goes first: pinned versions live until the last of them is gone.
    #[test]
    fn readers_outlive_the_head() {
        check(Some(2), || {
            let (mut head, fates) = start();
            let session = head.publisher().session();
            let reader = thread::spawn(move || read(session, 2));
            head.publish(2, Version::new(2, &fates));
            // The last to let go frees; loom does not know the counts of `std`, but knows `join`.
            let publisher = Arc::clone(head.publisher());
            drop(head);
            reader.join().unwrap();
            drop(publisher);
        });
    }
}
