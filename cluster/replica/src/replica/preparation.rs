//! A node's own preparation of a schema change: the long work, which the driver does beside the
//! commits. The nodes agree on it in `schema_change`.
//!
//! A preparation belongs to the node, not to a term: the next leader gets the same request, and
//! finds the work done. It changes nothing that is replicated. A node that applies a change without
//! one only takes longer.

use std::sync::Arc;

use quorate_consensus::{EntryIndex, Identity, Ticks};
use quorate_engine::{Applier, EvolveError};
use quorate_schema::Dictionary;

use super::api::Output;
use super::node::Node;
use crate::logging::warn;

/// A preparation ends if no request has asked for it for this long, ms. Requests repeat every
/// second or two, and an election may come between.
pub(super) const WANTED_MS: Ticks = 10_000;

/// The work of an [`Output::Prepare`].
#[derive(Clone, Debug)]
pub struct Preparation {
    number: u64,
    dictionary: Arc<Dictionary>,
}

/// The result of a [`Preparation`], for [`Input::Prepared`](super::Input::Prepared).
#[derive(Clone, Debug)]
pub struct Prepared {
    number: u64,
    has_room: bool,
}

impl Preparation {
    /// Does the work, and blocks meanwhile. `is_cancelled` should become true with the replica's
    /// next [`Output::Prepare`] or [`Output::EndPreparation`].
    pub fn run(&self, applier: &Applier, is_cancelled: &dyn Fn() -> bool) -> Prepared {
        for warning in applier.database().warnings_of_conversion(&self.dictionary) {
            warn!("{warning}");
        }
        // Records that do not fit are found when the change is applied, alike on all nodes.
        let result = applier.prepare_schema_change(&self.dictionary, is_cancelled);
        Prepared { number: self.number, has_room: result != Err(EvolveError::Memory) }
    }

    /// The result if the system has no thread for the work.
    pub fn without_thread(&self) -> Prepared {
        Prepared { number: self.number, has_room: false }
    }
}

/// A node's preparations: at most one at a time.
#[derive(Debug, Default)]
pub(super) struct Preparations {
    /// The number of the newest one. Results of earlier ones are ignored.
    newest: u64,
    pub(super) current: Option<Current>,
    /// When this node last knew of a preparation, here or at its leader.
    pub(super) active_at: Option<Ticks>,
}

/// The preparation that runs, or that is done and waits for its change.
#[derive(Debug)]
pub(super) struct Current {
    /// The digest of the dictionary as it will be logged.
    digest: u128,
    /// The [`Lineage::newest`](super::Lineage::newest) that it changes.
    base: u128,
    pub(super) began_at: Ticks,
    /// When it ended, and whether this node has memory for the change.
    pub(super) done: Option<(Ticks, bool)>,
    /// The leader that waits for the result.
    owed_to: Option<Identity>,
    wanted_at: Ticks,
    /// The end of the log when it was wanted no longer. The change may be logged up to there.
    kept_until: Option<EntryIndex>,
}

impl Preparations {
    pub(super) fn take_result(&mut self, now: Ticks, Prepared { number, has_room }: Prepared) {
        if let Some(current) = self.current.as_mut().filter(|_| number == self.newest) {
            current.done = Some((now, has_room));
        }
    }

    /// The current preparation, if it is that of this dictionary.
    pub(super) fn of(&self, digest: u128) -> Option<&Current> {
        self.current.as_ref().filter(|current| current.digest == digest)
    }

    /// The leader has asked for this preparation, and waits for its result.
    pub(super) fn owe(&mut self, digest: u128, leader: Identity, now: Ticks) {
        self.active_at = Some(now);
        if let Some(current) = self.current.as_mut().filter(|current| current.digest == digest) {
            current.owed_to = Some(leader);
        }
    }

    /// The leader that waits for a finished preparation, its digest, and whether it has memory.
    pub(super) fn take_owed(&mut self) -> Option<(Identity, u128, bool)> {
        let current = self.current.as_mut()?;
        let (_, has_room) = current.done?;
        Some((current.owed_to.take()?, current.digest, has_room))
    }
}

impl Node {
    /// True if the change from the applied schema to `digest` is prepared, or being prepared.
    pub(super) fn is_preparing(&self, digest: u128) -> bool {
        self.preparations.of(digest).is_some_and(|current| current.base == self.lineage.newest())
    }

    /// Keeps the preparation for `digest` alive, if there is one.
    pub(super) fn keep_preparation(&mut self, digest: u128) {
        if self.is_preparing(digest)
            && let Some(current) = &mut self.preparations.current
        {
            current.wanted_at = self.now;
            current.kept_until = None;
        }
    }

    /// Begins a preparation in place of the current one. `dictionary` is the one for converting
    /// records, from [`Lineage::next`](super::Lineage::next).
    pub(super) fn begin_preparation(&mut self, digest: u128, dictionary: &Dictionary) {
        self.preparations.newest += 1;
        self.preparations.current = Some(Current {
            digest,
            base: self.lineage.newest(),
            began_at: self.now,
            done: None,
            owed_to: None,
            wanted_at: self.now,
            kept_until: None,
        });
        let dictionary = Arc::new(dictionary.seen_by(&self.brought));
        self.output(Output::Prepare(Preparation { number: self.preparations.newest, dictionary }));
    }

    /// Ends the preparation for `digest`, if there is one.
    pub(super) fn end_preparation(&mut self, digest: u128) {
        if self.preparations.current.take_if(|current| current.digest == digest).is_some() {
            self.output(Output::EndPreparation);
        }
    }

    /// Ends a preparation whose schema has changed, or that no request and no entry needs any more.
    pub(super) fn expire_preparation(&mut self, applied: EntryIndex, last: EntryIndex) {
        let Some(current) = &mut self.preparations.current else { return };
        self.preparations.active_at = Some(self.now);
        let is_needless = self.now >= current.wanted_at + WANTED_MS
            && applied >= last.min(*current.kept_until.get_or_insert(last));
        if is_needless || current.base != self.lineage.newest() {
            let digest = current.digest;
            self.end_preparation(digest);
        }
    }
}
