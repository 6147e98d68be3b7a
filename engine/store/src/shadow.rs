//! Shows loom the accesses to a segment, whose memory cannot hold loom's own types.
//!
//! Each unit gets a cell, so loom fails if it is read and written without an order between the two.
//! Each word of `mark` gets an atomic that counts its stores, so a load returns any earlier value
//! that a weakly ordered processor might. Only compiled with `--cfg loom`.

use std::collections::HashMap;
use std::sync::Mutex;

use loom::cell::UnsafeCell;
use loom::sync::atomic::{AtomicUsize, Ordering};

use crate::segment::UNIT_BYTES;

/// Loom takes the creation of a cell for a write, so all are made before a second thread starts.
const UNITS: usize = 256;
const WORDS: usize = 160;

struct Shadow {
    units: Vec<UnsafeCell<()>>,
    store_counts: Vec<AtomicUsize>,
    /// By the address of a word: the number of its atomic, and its value before each store.
    words: Mutex<HashMap<usize, (usize, Vec<u64>)>>,
}

loom::lazy_static! {
    static ref SHADOW: Shadow = Shadow {
        units: (0..UNITS).map(|_| UnsafeCell::new(())).collect(),
        store_counts: (0..WORDS).map(|_| AtomicUsize::new(0)).collect(),
        words: Mutex::default(),
    };
}

/// A plain read or write of some bytes of the one segment that a test uses.
pub(crate) fn access(start: usize, length: usize, is_write: bool) {
    for unit in &SHADOW.units[start / UNIT_BYTES..(start + length).div_ceil(UNIT_BYTES)] {
        if is_write { unit.with_mut(|_| ()) } else { unit.with(|_| ()) }
    }
}

/// The value that loom chooses for a load; none for the newest.
pub(crate) fn load<W>(word: &W) -> Option<u64> {
    let number = with_word(word, |number, _| number);
    let stores = SHADOW.store_counts[number].load(Ordering::Relaxed);
    with_word(word, |_, earlier| earlier.get(stores).copied())
}

/// The word is about to lose the value `old`.
pub(crate) fn store<W>(word: &W, old: u64) {
    let (number, stores) = with_word(word, |number, earlier| {
        earlier.push(old);
        (number, earlier.len())
    });
    SHADOW.store_counts[number].store(stores, Ordering::Relaxed);
}

fn with_word<W, R>(word: &W, work: impl FnOnce(usize, &mut Vec<u64>) -> R) -> R {
    let mut words = SHADOW.words.lock().expect("nobody panics with this lock");
    let unused = (words.len(), Vec::new());
    let (number, earlier) = words.entry(std::ptr::from_ref(word).addr()).or_insert(unused);
    work(*number, earlier)
}
