//! Autoids before the commit: numbers from a reserved block, and numbers that the application sets.
//!
//! A new record's autoid is *pending* until the applier fills it in. A transaction that needs the
//! number earlier takes it from this node's block (see `blocks`) and writes it into the record. A
//! block is reserved by a commit of its own, which moves the counter of the class and conflicts
//! with nothing. The applier never gives a number below the counter, so it cannot meet a block.
//!
//! A given number can meet all three others, and each meeting is excluded in its own way:
//!
//! | it meets | with a unique index on the autoid | without one |
//! | --- | --- | --- |
//! | a committed record | the index refuses it | it must come from a block |
//! | a number of a block | the key conflicts, or is passed over | the same |
//! | a number of the applier | it depends on the membership of the class | the same |
//!
//! Within a transaction the numbers of a class ascend in the order of the inserts, and a number
//! that was read survives the rollback to a savepoint.

use std::ops::{Bound, Range};
use std::sync::Arc;

use quorate_schema::{ClassDef, ClassId, FieldId, IndexDef, PatchWhat, RecordRef, Value};

use super::overlay::{Own, RecordKey};
use super::references::Dependency;
use super::undo::Step;
use super::write::Replacement;
use super::{Pinned, Transaction, kind_of};
use crate::blocks::{Loan, Owner};
use crate::released_texts::{Cause, OLDER_NODE};
use crate::write_set::{AUTOID_MAX, Counter, RESERVED_MAX};
use crate::{Access, CommitError, CommitOptions, Error, Handle, Isolation};

/// A commit with more inserts than this leaves the rest of a block unused: numbering its records
/// would cost more than the gap is worth.
const FILLED_MAX: usize = 1 << 13;

/// How often a reservation is made whose numbers this node does not learn.
const RESERVATIONS_MAX: usize = 3;

/// The state of a transaction that has asked for autoids, or given some.
#[derive(Debug, Default)]
pub(super) struct Numbering {
    classes: Vec<Progress>,
    loans: Vec<Loan>,
}

#[derive(Clone, Copy, Debug)]
struct Progress {
    class: ClassId,
    /// No new record of the class with a smaller provisional number is pending.
    numbered_below: u64,
    /// Greater than all autoids of the transaction's new records.
    least: u64,
}

impl Numbering {
    pub(super) const fn new() -> Numbering {
        Numbering { classes: Vec::new(), loans: Vec::new() }
    }

    /// True if no new record can have its autoid yet.
    #[inline]
    pub(super) fn is_unused(&self) -> bool {
        self.classes.is_empty()
    }

    /// The transaction is about to be submitted.
    #[inline(always)]
    pub(super) fn spend(&mut self) {
        if !self.loans.is_empty() {
            self.loans.drain(..).for_each(Loan::spend);
        }
    }

    /// A rollback has brought back a new record, which may be pending.
    pub(super) fn reopen(&mut self, class: ClassId, number: u64) {
        if let Some(progress) = self.classes.iter_mut().find(|one| one.class == class) {
            progress.numbered_below = progress.numbered_below.min(number);
        }
    }

    fn of(&mut self, class: ClassId) -> &mut Progress {
        let known = self.classes.iter().position(|one| one.class == class);
        let position = known.unwrap_or_else(|| {
            self.classes.push(Progress { class, numbered_below: 0, least: 1 });
            self.classes.len() - 1
        });
        &mut self.classes[position]
    }
}

impl<'c> Transaction<'c> {
    /// The autoid of a record; None if its class has none. A record that this transaction inserted
    /// gets its number now, and keeps it at the commit. So do the records of its class that were
    /// inserted before it.
    ///
    /// The number comes from a block that this node has reserved. If the block is used up, the call
    /// blocks for one commit, which reserves the next. Such transactions do not conflict with each
    /// other. The numbers of a transaction that is rolled back may be given out again.
    ///
    /// ```
    /// # mod quorate { pub use {quorate_engine::*, quorate_schema::*}; }
    /// use quorate::{Database, DatabaseParams, Dictionary, Isolation, Value};
    ///
    /// let ddl = "declare database d; class Team { autoid; }; class Person { uint8 team; };";
    /// let db = Database::open("d", Dictionary::parse(ddl)?, DatabaseParams::default())?;
    /// db.transact(Isolation::Snapshot, |tx| {
    ///     let team = tx.autoid(tx.insert_values("Team", &[])?)?;
    ///     assert_eq!(team, Some(1));
    ///     tx.insert_values("Person", &[("team", team.map_or(Value::Null, Value::Unsigned))])
    /// })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Gone`]; [`Error::AutoidRefused`] while the cluster has a node of an older release;
    /// [`Error::Commit`] if no block could be reserved. The transaction continues.
    pub fn autoid(&self, handle: Handle) -> Result<Option<u64>, Error> {
        let class = self.class_of(handle)?;
        let read = || {
            let record = self.record(handle)?.ok_or(Error::Gone(handle))?;
            Ok(class.autoid.and_then(|field| record.view().unsigned(field)))
        };
        match read()? {
            None if class.autoid.is_some() => {
                self.number_pending(class, handle.id + 1, true)?;
                read()
            }
            known => Ok(known),
        }
    }

    /// An autoid for a record that [`Transaction::insert_row`] inserts later. Blocks and fails as
    /// [`Transaction::autoid`]. Panics if the class has no autoid.
    #[doc(hidden)]
    pub fn take_autoid(&self, class: &'c ClassDef) -> Result<u64, Error> {
        self.expect_writable(class)?;
        self.number_pending(class, u64::MAX, true)?;
        loop {
            let autoid = self.take(class, 1, true)?.start;
            if !self.is_held(class, autoid) {
                self.state.borrow_mut().overlay.numbering.of(class.id).least = autoid + 1;
                return Ok(autoid);
            }
        }
    }

    /// As [`Transaction::insert_values`], with a value for each field of a class of this
    /// transaction's dictionary. An autoid must be from its [`Transaction::take_autoid`], and
    /// serves once.
    #[doc(hidden)]
    pub fn insert_row(
        &self,
        class: &'c ClassDef,
        values: &[Value],
        autoid: Option<u64>,
    ) -> Result<Handle, Error> {
        self.expect_snapshot()?;
        self.shared.chosen.expect(class)?;
        let handle = self.insert_all(class, values)?;
        if let Some(autoid) = autoid {
            self.restore_autoid(class.id, handle.id, autoid);
        }
        Ok(handle)
    }

    /// Gives all new records of a class their autoids now, so that indexes find them by these.
    /// Blocks and fails as [`Transaction::autoid`].
    pub fn give_autoids(&self, class: &str) -> Result<(), Error> {
        let class = self.class(class)?;
        if class.autoid.is_none() || self.state.borrow().overlay.inserted_count() == 0 {
            return Ok(());
        }
        self.number_pending(class, u64::MAX, true)
    }

    /// As [`Transaction::insert_values`], with an autoid that the application sets, from 1 to
    /// 2^63 - 1: to load records that others know by their numbers. Later autoids are greater.
    ///
    /// In a class with a unique index on only the autoid, any free number can be given; a number
    /// above all earlier ones conflicts with concurrent inserts and deletes. In another class the
    /// number must be greater than all that were given out, and the call may block for one commit.
    ///
    /// # Errors
    ///
    /// As [`Transaction::insert_values`] and [`Transaction::autoid`]; [`Error::AutoidRefused`] for
    /// a number that cannot be given. Nothing is inserted then.
    pub fn insert_with_autoid(
        &self,
        class: &str,
        autoid: u64,
        values: &[(&str, Value)],
    ) -> Result<Handle, Error> {
        let class = self.class(class)?;
        self.expect_writable(class)?;
        if class.autoid.is_none() {
            return Err(refused(class, "the class has no autoid; insert the record without one"));
        }
        if !(1..=AUTOID_MAX).contains(&autoid) {
            return Err(refused(class, &format!("the autoid must be from 1 to {AUTOID_MAX}")));
        }
        self.expect_new_nodes(class)?;
        self.number_pending(class, u64::MAX, true)?;
        self.attempt(|| {
            let handle = self.insert_values(&class.name, values)?;
            let new = self.with_autoid(class, handle.id, autoid).expect("it was inserted");
            self.check_replacement(&new)?;
            self.claim(class, autoid)?;
            self.put_autoid(new, autoid);
            Ok(handle)
        })
    }

    /// Before the commit: new records use up this node's blocks, so that a program whose
    /// transactions ask only sometimes still gets ascending numbers without gaps.
    #[inline]
    pub(super) fn use_spare_autoids(&mut self) {
        if self.shared.autoids.is_used() && self.resume().is_ok() {
            self.use_blocks();
        }
    }

    fn use_blocks(&self) {
        let inserts = self.state.borrow().overlay.inserted_count();
        if inserts == 0 {
            return;
        }
        let classes = self.state.borrow().overlay.inserted_classes();
        let classes = classes.into_iter().map(|class| &self.dictionary.classes()[class.0 as usize]);
        for class in classes.filter(|class| class.autoid.is_some()) {
            let owner = self.owner(class);
            if self.shared.autoids.free(owner).is_empty() {
                continue;
            }
            if inserts <= FILLED_MAX {
                // After a refusal the applier gives the numbers.
                let _ = self.number_pending(class, u64::MAX, false);
            } else {
                self.shared.autoids.take(owner, u64::MAX, 0, 0);
            }
        }
    }

    /// Numbers the pending records of a class whose provisional numbers are below `below`. Without
    /// `may_reserve` it stops when the block is used up.
    fn number_pending(
        &self,
        class: &'c ClassDef,
        below: u64,
        may_reserve: bool,
    ) -> Result<(), Error> {
        let (pending, below) = self.pending(class, below);
        let mut numbers = 0..0;
        for (done, number) in pending.iter().enumerate() {
            let autoid = loop {
                match numbers.next() {
                    Some(autoid) if self.is_held(class, autoid) => {}
                    Some(autoid) => break autoid,
                    None => {
                        numbers = self.take(class, (pending.len() - done) as u64, may_reserve)?;
                        if numbers.is_empty() {
                            return Ok(());
                        }
                    }
                }
            };
            self.restore_autoid(class.id, *number, autoid);
        }
        let overlay = &mut *self.state.borrow_mut().overlay;
        let progress = overlay.numbering.of(class.id);
        progress.numbered_below = progress.numbered_below.max(below);
        Ok(())
    }

    /// The provisional numbers of the pending records below `below`, and the bound of the search.
    fn pending(&self, class: &ClassDef, below: u64) -> (Vec<u64>, u64) {
        let (dictionary, field) = (self.dictionary(), field_of(class));
        let overlay = &mut self.state.borrow_mut().overlay;
        let below = below.min(overlay.next_number);
        let from = Bound::Included(overlay.numbering.of(class.id).numbered_below);
        let new = overlay.inserted_of(class.id).from(&from).take_while(|(at, _)| **at < below);
        let is_pending = |own: &Own| {
            own.class == class.id && RecordRef::new(dictionary, class, &own.image).is_null(field)
        };
        (new.filter(|(_, own)| is_pending(own)).map(|(at, _)| *at).collect(), below)
    }

    /// Up to `count` numbers of this node; at least one if it may reserve.
    fn take(&self, class: &ClassDef, count: u64, may_reserve: bool) -> Result<Range<u64>, Error> {
        self.expect_new_nodes(class)?;
        let (blocks, owner) = (&self.shared.autoids, self.owner(class));
        let least = self.state.borrow_mut().overlay.numbering.of(class.id).least;
        let mut numbers = blocks.take(owner, least, count, self.table(class).next_autoid());
        if numbers.is_empty() && may_reserve {
            numbers = self.reserve(class, least, count.min(RESERVED_MAX / 2))?;
        }
        if !numbers.is_empty() {
            let loans = &mut self.state.borrow_mut().overlay.numbering.loans;
            Loan::add(loans, blocks, owner, numbers.clone());
        }
        Ok(numbers)
    }

    /// Reserves `count` numbers from `least` on for the caller, and some spare ones for the node.
    fn reserve(&self, class: &ClassDef, least: u64, count: u64) -> Result<Range<u64>, Error> {
        let (shared, owner) = (self.shared, self.owner(class));
        // Under `keep`, a new record with an old spare number would be deleted before older ones.
        let is_order =
            self.dictionary.keep(class.id).is_some_and(|it| Some(it.field) == class.autoid);
        let spare = if is_order { 0 } else { shared.autoids.spare(owner) };
        let counter = Counter { class: class.id, least, reserved: count + spare };
        for _ in 0..RESERVATIONS_MAX {
            self.expect_time()?;
            let pin = || Pinned::Held(shared.newest());
            let mut own = Transaction::new(shared, pin, Access::ReadWrite, Isolation::Snapshot);
            if own.snapshot.meta.dictionary != owner.dictionary {
                return Err(CommitError::SnapshotTooOld { floor: own.snapshot() }.into());
            }
            let state = own.state.get_mut();
            (state.overlay.kind, state.overlay.reserves) = (Some(kind_of(class)), Some(counter));
            let submitted = own.commit_writes(CommitOptions::default(), None);
            drop(own); // its snapshot would keep old versions during the wait
            let committed = match submitted.and_then(crate::CommitHandle::wait) {
                // A guest learns only from this answer that its cluster has an older node.
                Err(CommitError::Rejected { reason }) if Cause::of(&reason) == Cause::OlderNode => {
                    return Err(refused(class, OLDER_NODE));
                }
                // The caller would take this doubt for one about its own transaction.
                Err(CommitError::InDoubt(_)) => {
                    let reason = "the request to reserve autoids timed out. Retry".to_owned();
                    return Err(CommitError::NoQuorum { reason }.into());
                }
                result => result?,
            };
            // A node that learns of the commit from an image does not learn the numbers.
            if let Some(first) = committed.given.and_then(|given| given.first()?.autoid) {
                shared.autoids.keep(owner, first..first + counter.reserved, count);
                return Ok(first..first + count);
            }
        }
        Err(CommitError::Conflict.into())
    }

    /// Makes sure that no other record gets a given number; see the module.
    fn claim(&self, class: &ClassDef, autoid: u64) -> Result<(), Error> {
        let (blocks, owner) = (&self.shared.autoids, self.owner(class));
        let counter = self.table(class).next_autoid();
        if unique_index(class).is_some() {
            let overlay = &mut *self.state.borrow_mut().overlay;
            let members = Dependency::Members(class.id);
            if autoid >= counter && overlay.dependencies.last() != Some(&members) {
                overlay.dependencies.push(members);
            }
            blocks.take(owner, autoid + 1, 0, counter);
            return Ok(());
        }
        let is_free = blocks.free(owner).contains(&autoid);
        if is_free && blocks.take(owner, autoid, 1, 0).contains(&autoid)
            || autoid >= counter && self.reserve(class, autoid, 1)?.start == autoid
        {
            return Ok(());
        }
        Err(refused(
            class,
            &format!(
                "{autoid} may belong to another record; insert the autoids in ascending order, or \
                 declare a unique index on the field"
            ),
        ))
    }

    /// True if a record was given this number. The snapshot counts beside the transaction's view,
    /// since a rollback can bring its records back.
    fn is_held(&self, class: &'c ClassDef, autoid: u64) -> bool {
        let Some((position, index)) = unique_index(class) else { return false };
        let dictionary = self.dictionary();
        let key = dictionary.key_from_values(index, &[Value::Unsigned(autoid)]);
        let key = key.expect("a number is a key of an autoid");
        self.table(class).ids_of(dictionary, index, position, &key).next().is_some()
    }

    /// Writes an autoid that belongs to the transaction into a new record, if that is still there.
    pub(super) fn restore_autoid(&self, class: ClassId, number: u64, autoid: u64) {
        let class = &self.dictionary().classes()[class.0 as usize];
        if let Some(new) = self.with_autoid(class, number, autoid) {
            self.put_autoid(new, autoid);
        }
    }

    /// A pending record with this autoid; none if the record is gone.
    fn with_autoid(
        &self,
        class: &'c ClassDef,
        number: u64,
        autoid: u64,
    ) -> Option<Replacement<'c>> {
        let dictionary = self.dictionary();
        let old = self.state.borrow().overlay.new_image(class.id, number)?;
        let patches = dictionary.layout(class.id).patches(dictionary, &old);
        let patch = patches.iter().find(|patch| patch.what == PatchWhat::Autoid);
        let mut image = old.to_vec();
        patch.expect("the record is pending").apply(&mut image, autoid);
        let keys = self.keys(class, &image);
        Some(Replacement {
            class,
            record: RecordKey::Provisional(number),
            current_keys: Some(self.keys(class, &old)),
            listed: self.difference(class, Some(&old), Some(&image)),
            new: Own::inserted(class.id, Arc::from(&image[..]), &keys),
            refers_to: Vec::new(), // they stay as they are noted
        })
    }

    fn put_autoid(&self, new: Replacement<'c>, autoid: u64) {
        let (class, RecordKey::Provisional(number)) = (new.class.id, new.record) else {
            unreachable!("only new records are pending")
        };
        self.replace(new, Vec::new());
        let overlay = &mut *self.state.borrow_mut().overlay;
        overlay.undo.note(|| Step::Numbered { class, number, autoid });
        let progress = overlay.numbering.of(class);
        progress.least = progress.least.max(autoid + 1);
    }

    fn owner(&self, class: &ClassDef) -> Owner {
        let root = &self.snapshot.meta;
        Owner { class: class.id, dictionary: root.dictionary, lineage: root.lineage }
    }

    fn expect_new_nodes(&self, class: &ClassDef) -> Result<(), Error> {
        if class.local || self.shared.may_send_autoids() {
            return Ok(());
        }
        Err(refused(class, OLDER_NODE))
    }
}

fn field_of(class: &ClassDef) -> FieldId {
    class.autoid.expect("only classes with an autoid are numbered")
}

/// The unique index on the autoid alone, with its position.
fn unique_index(class: &ClassDef) -> Option<(usize, &IndexDef)> {
    let is_it = |index: &IndexDef| {
        index.unique && matches!(&index.parts[..], [part] if part.path[..] == [field_of(class)])
    };
    class.indexes.iter().enumerate().find(|(_, index)| is_it(index))
}

/// Advice in `reason` follows a semicolon: see [`crate::released_texts::autoid_cause`].
fn refused(class: &ClassDef, reason: &str) -> Error {
    Error::AutoidRefused { class: class.name.clone(), reason: reason.to_owned() }
}
