//! One event: one transaction's change to one record, readable without the database.

use std::sync::Arc;

use quorate_schema::{ClassDef, ClassId, Dictionary, FieldId};

use crate::{Handle, Index, Record};

/// The kind of a change to a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventKind {
    /// The record was inserted.
    Inserted,
    /// The record was written again, or added to.
    Updated,
    /// The record was deleted.
    Deleted,
}

/// One transaction's change to one record. A transaction has at most one event for each record.
///
/// Cheap to clone. It holds the record itself, before and after, and stays readable after the
/// database has changed or closed.
#[derive(Clone)]
pub struct Event {
    pub(super) change: Arc<Change>,
    pub(super) is_last: bool,
}

/// The part of an event that all subscribers share.
pub(super) struct Change {
    /// The dictionary of its images.
    pub(super) dictionary: Arc<Dictionary>,
    pub(super) index: Index,
    pub(super) local_index: Option<Index>,
    pub(super) position: u32,
    pub(super) kind: EventKind,
    pub(super) is_expiry: bool,
    pub(super) handle: Handle,
    pub(super) before: Option<Box<[u8]>>,
    pub(super) after: Option<Box<[u8]>>,
}

/// The bytes that an event takes beside its images: itself, its slot in a queue, the allocations.
pub(super) const EVENT_BYTES: usize = 160;

impl Change {
    pub(super) fn bytes(&self) -> usize {
        let image = |image: &Option<Box<[u8]>>| image.as_ref().map_or(0, |image| image.len());
        EVENT_BYTES + image(&self.before) + image(&self.after)
    }

    /// Stands in a queue for the changes that a schema change made without events.
    pub(super) fn gap(dictionary: &Arc<Dictionary>, index: Index) -> Change {
        Change {
            dictionary: Arc::clone(dictionary),
            index,
            local_index: None,
            position: 0,
            kind: EventKind::Deleted,
            is_expiry: false,
            handle: Handle { class: ClassId(0), id: 0, creation: 0 },
            before: None,
            after: None,
        }
    }

    pub(super) fn is_gap(&self) -> bool {
        self.before.is_none() && self.after.is_none()
    }

    /// True for an update that changed the value of this field.
    pub(super) fn has_changed(&self, field: FieldId) -> bool {
        debug_assert_eq!(
            self.before.is_some() && self.after.is_some(),
            self.kind == EventKind::Updated,
            "only an update has two images"
        );
        // In a worker, an event may be older than a field.
        if field.0 as usize >= self.dictionary.classes()[self.handle.class.0 as usize].fields.len()
        {
            return false;
        }
        let layout = self.dictionary.layout(self.handle.class);
        let images = self.before.as_ref().zip(self.after.as_ref());
        images.is_some_and(|(before, after)| !layout.has_same(field, before, after))
    }
}

impl Event {
    /// The log index of its transaction, as in [`Committed::index`](crate::Committed::index). For a
    /// transaction on local classes, that is the log index that was visible at its commit. It never
    /// decreases from one event to the next.
    pub fn index(&self) -> Index {
        self.change.index
    }

    /// For a local class: the number of its transaction among this node's transactions on local
    /// classes, from 1. None if the class is replicated.
    pub fn local_index(&self) -> Option<Index> {
        self.change.local_index
    }

    /// Its position among all changes of its transaction, from 0, counting changes that the
    /// subscriber does not want. Changes to existing records come first, then inserts. Equal on all
    /// nodes.
    pub fn position(&self) -> u32 {
        self.change.position
    }

    /// True if this subscriber is given no other event of the same transaction after it.
    pub fn is_last(&self) -> bool {
        self.is_last
    }

    /// The kind of the change.
    pub fn kind(&self) -> EventKind {
        self.change.kind
    }

    /// True if the record was deleted by its class's `expires` or `keep`, not by an application.
    pub fn is_expiry(&self) -> bool {
        self.change.is_expiry
    }

    /// The record.
    pub fn handle(&self) -> Handle {
        self.change.handle
    }

    /// Its class.
    pub fn class(&self) -> &ClassDef {
        &self.change.dictionary.classes()[self.change.handle.class.0 as usize]
    }

    /// The record as it was; None if it is new.
    pub fn before(&self) -> Option<Record<'_>> {
        self.change.before.as_deref().map(|image| self.read(image))
    }

    /// The record after the change; None if it was deleted.
    pub fn after(&self) -> Option<Record<'_>> {
        self.change.after.as_deref().map(|image| self.read(image))
    }

    /// The record after the change or, if it was deleted, before.
    pub fn record(&self) -> Record<'_> {
        self.after().or_else(|| self.before()).expect("every change has an image")
    }

    /// The names of the fields that an update changed. Empty for an insert or a delete.
    pub fn changed_fields(&self) -> impl Iterator<Item = &str> {
        let fields = (0..).map(FieldId).zip(&self.class().fields);
        let changed = |field| self.change.has_changed(field);
        fields.filter(move |(field, _)| changed(*field)).map(|(_, field)| field.name.as_str())
    }

    fn read<'e>(&'e self, image: &'e [u8]) -> Record<'e> {
        Record::of_image(&self.change.dictionary, self.class(), image)
    }
}

impl std::fmt::Debug for Event {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Event")
            .field("index", &self.index())
            .field("local_index", &self.local_index())
            .field("kind", &self.kind())
            .field("handle", &self.handle())
            .field("before", &self.before())
            .field("after", &self.after())
            .finish_non_exhaustive()
    }
}
