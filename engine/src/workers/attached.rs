//! The worker's side: a database without data of its own.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quorate_forks::Descriptor;
use quorate_forks::locks::Mutex;
use quorate_schema::Dictionary;
use quorate_store::{Mirror, Reading, SESSIONS_MAX};

use super::parcel::{Parcel, decode_given};
use super::{owners_figures, root_of};
use crate::database::Shared;
use crate::digest::KeyPoints;
use crate::store::Root;
use crate::transaction::{Numbers, Underway};
use crate::write_set::Kind;
use crate::{
    CommitError, CommitHandle, CommitOptions, CommitTicket, Database, DatabaseParams, Index,
    OpenError, Statistics, TransactionId,
};

/// A worker's way to its owner. Many threads call it at once.
pub trait Owner: Send + Sync + 'static {
    /// Brings a commit to [`Workers::check`](super::Workers::check). It keeps the handover until
    /// the commit has ended.
    ///
    /// # Errors
    ///
    /// Any error that is known at once.
    fn commit(
        &self,
        handover: Handover,
        options: CommitOptions,
    ) -> Result<Arc<dyn CommitTicket>, CommitError>;

    /// Blocks until the owner has the present [`Attachment::wish`] and has published `index`, and
    /// all its events up to then were [heard](Attachment::hear). False if that failed, or took
    /// longer than `limit` or than the worker's own limit.
    fn catch_up(&self, index: Index, limit: Option<Duration>) -> bool;

    /// The owner's [`Workers::figures`](super::Workers::figures), or the last ones that came.
    fn figures(&self) -> Vec<u64>;
}

/// A commit on its way to the owner.
pub struct Handover {
    /// For [`Workers::check`](super::Workers::check).
    pub parcel: Arc<[u8]>,
    /// Checking it takes the owner about this long.
    pub effort_us: u64,
    /// It writes local classes, and so never gets an id.
    pub is_local: bool,
    /// Its transaction runs again after a conflict.
    pub is_retry: bool,
    /// Stands for the id that the owner will give it.
    provisional: TransactionId,
    /// The lineage of its snapshot, unless it depends on local records.
    portable_from: Option<u64>,
    _transit: Arc<Transit>,
}

/// Counts a commit that outlasts its transaction, so that the owner keeps the history for it.
struct Transit {
    mirror: Arc<Mirror<Root>>,
    is_counted: AtomicBool,
}

impl Transit {
    fn count(&self) {
        self.is_counted.store(true, Ordering::Relaxed);
        self.mirror.in_transit().fetch_add(1, Ordering::SeqCst);
    }
}

impl Drop for Transit {
    fn drop(&mut self) {
        if *self.is_counted.get_mut() {
            self.mirror.in_transit().fetch_sub(1, Ordering::Release);
        }
    }
}

impl Handover {
    /// Lets the next owner certify a transaction that began under an earlier one. The caller knows
    /// that the log of lineage `to` continues the log of lineage `from`.
    pub fn carry_over(&mut self, from: u64, to: u64) {
        if self.portable_from == Some(from) {
            Parcel::set_lineage(Arc::make_mut(&mut self.parcel), to);
            self.portable_from = Some(to);
        }
    }
}

impl std::fmt::Debug for Handover {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Handover({} bytes)", self.parcel.len())
    }
}

/// The part of a database that only a worker has.
pub(crate) struct Attached {
    pub(crate) mirror: Arc<Mirror<Root>>,
    pub(crate) owner: Arc<dyn Owner>,
    /// For looks at the newest version outside of transactions, with the result of the last one.
    probe: Mutex<(Option<Reading<Root>>, Root)>,
    /// Counts the provisional ids.
    commits: AtomicU64,
}

impl Attached {
    pub(crate) fn newest_root(&self) -> Root {
        let (probe, last) = &mut *self.probe.lock();
        let version = probe.get_or_insert_with(|| self.mirror.session()).pin();
        let is_older = version.meta.lineage == last.lineage && version.meta.index < last.index;
        // An unmapped version may be an earlier one, and the visible index must not go back.
        if !is_older || version.unmapped().is_none() {
            *last = version.meta;
        }
        *last
    }

    pub(crate) fn complete(&self, statistics: &mut Statistics) {
        let figures = owners_figures(statistics).into_iter().zip(self.owner.figures());
        figures.for_each(|(own, owners)| *own = owners);
    }
}

/// The interface for the code that connects a worker to its owner.
#[derive(Clone, Debug)]
pub struct Attachment {
    pub(crate) database: Database,
}

impl Attachment {
    /// Opens a database that must not be used before [`Attachment::follow`]. `is_alone` is true if
    /// its owners are no nodes.
    ///
    /// # Errors
    ///
    /// As [`Database::open`].
    pub fn open(
        (name, dictionary, is_alone): (&str, Dictionary, bool),
        params: DatabaseParams,
        owner: Arc<dyn Owner>,
    ) -> Result<Attachment, OpenError> {
        // The other half is for the connections that have no limit.
        if params.max_connections as usize > SESSIONS_MAX / 2 {
            let (field, problem) = ("max_connections", "must be at most 32767 in a worker");
            return Err(OpenError::InvalidParameter { field, problem });
        }
        let params = params.with_segment_size_bytes(1 << 20).with_shared_memory(false);
        let mut shared = Shared::new(name, dictionary, params, None)?;
        let dictionaries = Arc::clone(&shared.dictionaries);
        let mirror = Mirror::new(move |words, note| root_of(words, note, &dictionaries));
        let mirror = mirror.map_err(|error| OpenError::Memory { problem: error.to_string() })?;
        shared.attached = Some(Attached {
            mirror: Arc::new(mirror),
            owner,
            probe: Mutex::default(),
            commits: AtomicU64::new(0),
        });
        shared.fork_depth = Some(quorate_forks::depth());
        if !is_alone {
            (shared.key_points, shared.open_writers) = (KeyPoints::Frozen, None);
        }
        Ok(Attachment { database: Database::of(shared) })
    }

    /// The worker's database.
    pub fn database(&self) -> &Database {
        &self.database
    }

    fn attached(&self) -> &Attached {
        self.database.shared.attached.as_ref().expect("`open` has set it")
    }

    /// Reads the versions of an owner from now on. `exchange` brings files to that owner's
    /// [`Workers::admit`](super::Workers::admit), and returns its result.
    ///
    /// # Errors
    ///
    /// Those of `exchange` and of the system; the worker stays with the data that it had.
    pub fn follow(
        &self,
        exchange: impl FnOnce(Vec<Descriptor>) -> io::Result<Vec<Descriptor>>,
    ) -> io::Result<()> {
        let mirror = &self.attached().mirror;
        mirror.follow(exchange(mirror.files()?)?)?;
        // Caches must hear at once that the data is another. Changes are missed until the owner has
        // the subscribers' wish, so a second gap follows.
        let feed = &mut self.database.shared.writer.lock().feed;
        self.database.shared.skip_events(feed);
        feed.ask_for_gap();
        Ok(())
    }

    /// Shares the present owner's read lease, or ends that. It must have ended before the worker
    /// looks for another owner, since a lease holds only for the memory of its own.
    pub fn share_lease(&self, is_shared: bool) {
        let board = self.attached().mirror.board().filter(|_| is_shared);
        self.database.shared.lease.follow(board);
    }

    /// Lets go of the memory that the owner has replaced and no transaction reads. Call it now and
    /// then.
    pub fn tidy(&self) {
        let (shared, mirror) = (&self.database.shared, &self.attached().mirror);
        mirror.tidy();
        if mirror.take_was_behind() {
            // A gap may have ended too early, or at an earlier schema.
            shared.skip_events(&mut shared.writer.lock().feed);
        }
    }

    /// The lineage of the newest version; see [`Handover::carry_over`].
    pub fn lineage(&self) -> u64 {
        self.attached().newest_root().lineage
    }

    /// Takes the [`Workers::numbers`](super::Workers::numbers) of a commit, before its ticket
    /// answers.
    pub fn take_numbers(&self, handover: &Handover, numbers: &[u8]) {
        if let Ok(given) = decode_given(numbers) {
            self.database.shared.pending.fill(handover.provisional, given);
        }
    }
}

/// Commits through the owner. `numbers` are the provisional numbers of the new records. The
/// transaction must still pin its snapshot.
pub(crate) fn hand_over(
    shared: &Arc<Shared>,
    parcel: &Parcel<'_>,
    numbers: Numbers,
    options: CommitOptions,
) -> Result<CommitHandle, CommitError> {
    let attached = shared.attached.as_ref().expect("only a worker hands commits over");
    let is_local = parcel.kind == Kind::Local;
    let mirror = Arc::clone(&attached.mirror);
    let transit = Arc::new(Transit { mirror, is_counted: AtomicBool::new(false) });
    let sequence = attached.commits.fetch_add(1, Ordering::Relaxed) + 1;
    let id = TransactionId { origin: 0, sequence };
    let handover = Handover {
        parcel: parcel.encode().into(),
        effort_us: crate::effort_us(parcel.write_set),
        is_local,
        is_retry: parcel.retries.attempts > 0,
        provisional: id,
        portable_from: (!is_local && parcel.local_reads.is_empty()).then_some(parcel.lineage),
        _transit: Arc::clone(&transit),
    };
    shared.pending.expect(id);
    let ticket = attached.owner.commit(handover, options).inspect_err(|_| {
        shared.pending.take(id);
    })?;
    if Arc::strong_count(&transit) > 1 {
        transit.count();
    }
    Ok(CommitHandle::underway(Underway { shared: Arc::clone(shared), ticket, id, numbers }))
}
