//! A node's durable state, as its replica sees it. The replica outputs the data that must be
//! stored, and holds back its promises to other nodes until the driver confirms the write.
//!
//! All writes are numbered in one series. A node without a disk numbers them as well, and treats
//! them as stored at once.

use std::fmt;
use std::sync::Arc;

use quorate_consensus::{Entry, EntryIndex, HardState, Identity, Incarnation};
use quorate_engine::{ImageStream, Pressure};
use quorate_forks::locks::Mutex;

use super::message::ImageHead;
use super::rollback::Memory;

/// A write to stable storage, answered by [`Input::Persisted`](super::Input::Persisted). A crash
/// may lose any suffix of the unanswered writes.
///
/// Before its first beginning, a node's only write is its identity, when it promises to form a
/// cluster. That write has no other content.
#[derive(Clone, Debug)]
pub struct Persist {
    /// Counts from 1 without gaps in one run of a replica. A write that only raises `commit`
    /// repeats the sequence before it, since nothing waits for it.
    pub sequence: u64,
    /// The node's log restarts after this checkpoint. Once it is stored, everything stored earlier
    /// is void.
    pub beginning: Option<Checkpoint>,
    /// The write must be stored before the node does or sends anything else, because other nodes
    /// will build on this beginning.
    pub must_wait: bool,
    /// The node's term and vote, if they changed. A beginning always has them, as the writes before
    /// it may never be stored.
    pub hard: Option<HardState>,
    /// Entries without gaps. They replace the stored entries from the first of them on.
    pub entries: Vec<Entry>,
    /// Entries up to here are committed. Once this write is stored, the stored log holds them.
    pub commit: EntryIndex,
    /// The incarnation that promises to form a cluster. It may be newer than the process.
    pub promiser: Option<Incarnation>,
}

impl Persist {
    /// A write without entries, term or beginning.
    pub(super) fn plain(sequence: u64, commit: EntryIndex) -> Self {
        Self {
            sequence,
            beginning: None,
            must_wait: false,
            hard: None,
            entries: Vec::new(),
            commit,
            promiser: None,
        }
    }
}

/// A request for committed entries of the stored log, answered by
/// [`Input::LogRead`](super::Input::LogRead). It must not hold up any write.
#[derive(Clone, Copy, Debug)]
pub struct LogRead {
    /// Repeated in the answer.
    pub token: u64,
    /// The follower that needs them.
    pub to: Identity,
    /// The first entry.
    pub from: EntryIndex,
    /// No entry after this one is wanted.
    pub upto: EntryIndex,
    /// About how much to read, in bytes.
    pub bytes: u64,
    /// No entry is wanted if the log from `from` on is longer than this: an image is quicker then.
    pub rest_bytes_max: Option<u64>,
}

/// Entries that a follower needs, and that should stay in the stored log if there is room.
#[derive(Clone, Copy, Debug)]
pub struct LogHold {
    /// The first of them.
    pub from: EntryIndex,
    /// The hold ends if the log from there on is longer than this.
    pub bytes_max: u64,
}

/// All replicated state of a node after one entry of its log.
#[derive(Clone)]
pub struct Checkpoint {
    /// The node that the state belongs to.
    pub identity: Identity,
    /// The entry.
    pub last: EntryIndex,
    /// The newest [`Persist::sequence`] when it was made.
    pub sequence: u64,
    /// The replicated state other than the data.
    pub head: ImageHead,
    /// Tells its writer when to hurry.
    pub pressure: Pressure,
    /// Entries to keep although the checkpoints cover them.
    pub hold: Option<LogHold>,
    image: Arc<Mutex<Option<ImageStream>>>,
}

impl Checkpoint {
    pub(super) fn new(
        identity: Identity,
        (last, sequence): (EntryIndex, u64),
        head: ImageHead,
        image: ImageStream,
    ) -> Self {
        let pressure = image.pressure();
        let image = Arc::new(Mutex::new(Some(image)));
        Self { identity, last, sequence, head, pressure, hold: None, image }
    }

    /// Takes the data. Only the first call returns it.
    pub fn take_image(&self) -> Option<ImageStream> {
        self.image.lock().take()
    }
}

impl fmt::Debug for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { identity, last, .. } = self;
        f.debug_struct("Checkpoint").field("identity", identity).field("last", last).finish()
    }
}

/// The stored state of a node that starts: see [`Replica::restored`](super::Replica::restored).
#[derive(Clone, Debug)]
pub struct Stored {
    /// The newest entry in the image that the applier has installed.
    pub last: EntryIndex,
    /// The replicated state other than the data, as of that entry.
    pub head: ImageHead,
    /// The log after that entry.
    pub log: StoredLog,
    /// How often this incarnation was started from that disk before.
    pub run: u32,
    /// The newest [`Output::Remember`](super::Output::Remember) that was stored.
    pub memory: Memory,
}

/// The log after an image.
#[derive(Clone, Debug, Default)]
pub struct StoredLog {
    /// The newest term and vote.
    pub hard: HardState,
    /// Entries without gaps.
    pub entries: Vec<Entry>,
    /// Entries up to here are committed.
    pub commit: EntryIndex,
}
