//! The read lease as readers see it: a deadline, until which this memory shows every acknowledged
//! commit. The cluster decides the deadline; the engine only shows it, also to workers.
//!
//! The deadline is a time of [`lease_clock_ns`]. Nobody has to take it back: if the owner dies or
//! freezes, its workers see it pass.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_forks::locks::Mutex;
use quorate_store::{Board, Moment};

use crate::clock::lease_clock_ns;
use crate::{BeginError, Connection, Database};

/// A look at the clock also serves the reads that follow at once, if the lease lasts this much
/// longer. It exceeds the time for which a [`Moment`] is near.
const MARGIN_NS: u64 = 5_000_000;

/// Decides whether a program's transaction may begin on the data that is here.
pub trait BeginGate: Send + Sync + 'static {
    /// May block until the data is fresh enough.
    ///
    /// # Errors
    ///
    /// The error with which `begin` ends.
    fn admit(&self, connection: &Connection) -> Result<(), BeginError>;
}

/// The lease of one database. It has cache lines of its own, since commits write its neighbours.
#[repr(align(128))]
pub(crate) struct Lease {
    deadline: Mutex<Arc<Deadline>>,
    /// Counts how often `deadline` was replaced. Changed under its lock.
    generation: AtomicU64,
    /// A reader has looked for the lease since the cluster last asked.
    is_wanted: AtomicBool,
}

/// Where the deadline stands; 0 is none.
#[derive(Debug)]
enum Deadline {
    Private(AtomicU64),
    Shared(Board),
}

/// A connection's last look at the lease.
#[derive(Debug, Default)]
pub(crate) struct LastLook(RefCell<Option<Look>>);

#[derive(Debug)]
struct Look {
    generation: u64,
    deadline: Arc<Deadline>,
    /// A deadline that was well ahead at `moment`.
    good_ns: Option<u64>,
    moment: Moment,
}

impl Deadline {
    fn of(board: Option<Board>) -> Arc<Self> {
        Arc::new(board.map_or_else(|| Self::Private(AtomicU64::new(0)), Self::Shared))
    }

    #[inline]
    fn word(&self) -> &AtomicU64 {
        match self {
            Self::Private(word) => word,
            Self::Shared(board) => board.notice(),
        }
    }
}

impl Lease {
    /// `board` is that of a database with workers.
    pub(crate) fn new(board: Option<Board>) -> Self {
        Self {
            deadline: Mutex::new(Deadline::of(board)),
            generation: AtomicU64::new(0),
            is_wanted: AtomicBool::new(false),
        }
    }

    /// A worker shares the lease of the owner with this board from now on, or none.
    pub(crate) fn follow(&self, board: Option<Board>) {
        let mut deadline = self.deadline.lock();
        *deadline = Deadline::of(board);
        self.generation.fetch_add(1, Ordering::SeqCst);
    }

    #[inline]
    pub(crate) fn holds(&self, last: &LastLook) -> bool {
        let is_same = |look: &Look| {
            look.generation == self.generation.load(Ordering::Acquire)
                && look.good_ns == Some(look.deadline.word().load(Ordering::Acquire))
                && look.moment.is_near()
        };
        if last.0.borrow().as_ref().is_some_and(is_same) {
            return true;
        }
        self.look(&mut last.0.borrow_mut())
    }

    #[inline(never)]
    fn look(&self, last: &mut Option<Look>) -> bool {
        self.want();
        last.take_if(|look| look.generation != self.generation.load(Ordering::Acquire));
        let look = last.get_or_insert_with(|| {
            let deadline = self.deadline.lock();
            Look {
                generation: self.generation.load(Ordering::Acquire),
                deadline: Arc::clone(&deadline),
                good_ns: None,
                moment: Moment::default(),
            }
        });
        let deadline_ns = look.deadline.word().load(Ordering::Acquire);
        look.moment = Moment::now(); // before the clock, in case the thread pauses in between
        let left_ns = deadline_ns.saturating_sub(lease_clock_ns());
        look.good_ns = (left_ns > MARGIN_NS).then_some(deadline_ns);
        left_ns > 0
    }

    fn want(&self) {
        if !self.is_wanted.load(Ordering::Relaxed) {
            self.is_wanted.store(true, Ordering::Relaxed);
        }
    }
}

impl Database {
    /// Shows readers and workers until which time of [`lease_clock_ns`] the lease lasts; 0 ends it.
    #[doc(hidden)]
    pub fn show_lease(&self, deadline_ns: u64) {
        assert!(self.shared.attached.is_none(), "a worker cannot write its owner's memory");
        if !self.shared.is_inherited() {
            self.shared.lease.deadline.lock().word().store(deadline_ns, Ordering::SeqCst);
        }
    }

    /// Notes that a worker has current readers.
    #[doc(hidden)]
    pub fn want_lease(&self) {
        self.shared.lease.want();
    }

    /// True if there were current readers since the last call.
    #[doc(hidden)]
    pub fn take_wish_for_lease(&self) -> bool {
        let is_wanted = &self.shared.lease.is_wanted;
        is_wanted.load(Ordering::Relaxed) && is_wanted.swap(false, Ordering::Relaxed)
    }

    /// Has the program's transactions pass `gate`. A database keeps its first gate.
    #[doc(hidden)]
    pub fn set_gate(&self, gate: Arc<dyn BeginGate>) {
        self.shared.gate.get_or_init(|| gate);
    }
}
