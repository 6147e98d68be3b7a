//! The worker's side: a database without data of its own.

use std::io;
use std::sync::Arc;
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
use crate::transaction::Underway;
use crate::write_set::{Draft, Kind};
use crate::{
    Acknowledged, CommitError, CommitHandle, CommitOptions, CommitTicket, Committed, Database,
    DatabaseParams, Index, OpenError, Statistics, TransactionId,
};

/// A worker's way to its owner. Many threads call it at once.
pub trait Owner: Send + Sync + 'static {
    /// Brings a parcel to [`Workers::commit`](super::Workers::commit), and blocks until the commit
    /// is done or has an id. Checking it takes the owner about `effort_us`. One that `is_local`
    /// never gets an id.
    ///
    /// # Errors
    ///
    /// The error with which the commit ends.
    fn commit(
        &self,
        parcel: &[u8],
        effort_us: u64,
        is_local: bool,
        options: CommitOptions,
    ) -> Result<Handed, CommitError>;

    /// The ticket of a commit that was [`Handed::Taken`].
    fn ticket(&self, id: TransactionId, options: CommitOptions) -> Arc<dyn CommitTicket>;

    /// Blocks until the owner has the present [`Attachment::wish`] and has published `index`, and
    /// all its events up to then were [heard](Attachment::hear). False if that failed, or took
    /// longer than `limit` or than the worker's own limit.
    fn catch_up(&self, index: Index, limit: Option<Duration>) -> bool;

    /// The owner's [`Workers::figures`](super::Workers::figures), or the last ones that came.
    fn figures(&self) -> Vec<u64>;
}

/// The owner's first answer to a commit.
#[derive(Debug)]
#[non_exhaustive]
pub enum Handed {
    /// It is committed and visible; with its [`Workers::numbers`](super::Workers::numbers).
    Done(Acknowledged, Option<TransactionId>, Vec<u8>),
    /// It is on its way to the disk or the cluster.
    Taken(TransactionId),
}

/// The part of a database that only a worker has.
pub(crate) struct Attached {
    pub(crate) mirror: Arc<Mirror<Root>>,
    pub(crate) owner: Arc<dyn Owner>,
    /// For looks at the newest version outside of transactions.
    probe: Mutex<Option<Reading<Root>>>,
}

impl Attached {
    pub(crate) fn newest_root(&self) -> Root {
        self.probe.lock().get_or_insert_with(|| self.mirror.session()).pin().meta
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
        shared.attached =
            Some(Attached { mirror: Arc::new(mirror), owner, probe: Mutex::default() });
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

    /// Lets go of the memory that the owner has replaced and no transaction reads. Call it now and
    /// then.
    pub fn tidy(&self) {
        self.attached().mirror.tidy();
    }

    /// Takes the [`Workers::numbers`](super::Workers::numbers) of a commit, before its ticket
    /// answers.
    pub fn take_numbers(&self, id: TransactionId, numbers: &[u8]) {
        if let Ok(given) = decode_given(numbers) {
            self.database.shared.pending.fill(id, given);
        }
    }
}

/// Commits through the owner. `numbers` are the provisional numbers of the new records.
pub(crate) fn hand_over(
    shared: &Arc<Shared>,
    (parcel, draft): (&Parcel<'_>, &Draft<'_>),
    numbers: Vec<u64>,
    options: CommitOptions,
) -> Result<CommitHandle, CommitError> {
    let owner = &shared.attached.as_ref().expect("only a worker hands commits over").owner;
    let (effort_us, is_local) = (crate::effort_us(parcel.write_set), parcel.kind == Kind::Local);
    match owner.commit(&parcel.encode(), effort_us, is_local, options)? {
        Handed::Done(Acknowledged { index, applied_by }, id, given) => {
            let has_events = shared.writer.lock().feed.may_want(draft);
            if has_events {
                owner.catch_up(Index(0), options.limit); // else they come later, or a gap does
            }
            let given = decode_given(&given).ok();
            Ok(CommitHandle::done(Committed { index, id, applied_by, numbers, given }))
        }
        Handed::Taken(id) => {
            shared.pending.expect(id);
            let (shared, ticket) = (Arc::clone(shared), owner.ticket(id, options));
            Ok(CommitHandle::underway(Underway { shared, ticket, id, numbers }))
        }
    }
}
