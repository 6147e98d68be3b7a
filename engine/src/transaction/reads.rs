//! What a serializable transaction has read.

use std::ops::{Deref, DerefMut};

use super::references::Dependency;
use crate::ReadSet;
use crate::certify::Ages;

/// The reads that are certified at the commit.
#[derive(Debug, Default)]
pub(super) struct Reads {
    pub(super) replicated: ReadSet,
    pub(super) local: ReadSet,
    /// The local records that new references led to: see `State::read_targets`.
    pub(super) local_targets: Vec<Dependency>,
    /// The records that were found, of both kinds of classes.
    found: Option<Ages>,
}

static NOTHING: Reads = Reads {
    replicated: ReadSet::NONE,
    local: ReadSet::NONE,
    local_targets: Vec::new(),
    found: None,
};

impl Reads {
    /// Completes the reads. An age of the other kind of classes is never written, and does no harm.
    #[inline]
    pub(super) fn add_ages(&mut self) {
        let found = self.found.get_or_insert_default();
        self.replicated.add_ages(found);
        self.local.add_ages(found);
    }

    #[inline]
    pub(super) fn found(&mut self) -> &mut Ages {
        self.found.get_or_insert_default()
    }

    /// Counts the local targets as read.
    pub(super) fn read_targets(&mut self) {
        for target in &self.local_targets {
            self.local.point(target.point(self.found.get_or_insert_default()));
        }
    }
}

/// [`Reads`] that are made by their first change. Most transactions note none, and would otherwise
/// build and drop six empty lists.
#[derive(Debug, Default)]
pub(super) struct LazyReads(Option<Reads>);

impl LazyReads {
    /// The reads of replicated classes. They are moved, as a copy of many might not fit.
    #[inline]
    pub(super) fn take_replicated(&mut self) -> ReadSet {
        self.0.as_mut().map(|reads| std::mem::take(&mut reads.replicated)).unwrap_or_default()
    }

    #[inline]
    pub(super) fn prepare_to_travel(&mut self) {
        if let Some(reads) = &mut self.0 {
            reads.replicated.prepare_to_travel();
            reads.local.prepare_to_travel();
        }
    }

    #[inline]
    pub(super) fn normalise(&mut self) {
        if let Some(reads) = &mut self.0 {
            reads.replicated.normalise();
            reads.local.normalise();
        }
    }
}

impl Deref for LazyReads {
    type Target = Reads;

    #[inline]
    fn deref(&self) -> &Reads {
        self.0.as_ref().unwrap_or(&NOTHING)
    }
}

impl DerefMut for LazyReads {
    #[inline]
    fn deref_mut(&mut self) -> &mut Reads {
        self.0.get_or_insert_default()
    }
}
