//! Cursors: walking an index in its order, through the transaction's own writes.
//!
//! A cursor is a position between or at entries; each step looks at the current index and overlay.
//! So a step reflects all earlier writes, with one exception: the cursor skips a record that it has
//! already returned and that the transaction has moved ahead of it (`trail`).
//!
//! While the transaction has not written to the index, only the snapshot matters. The cursor then
//! steps from one entry to its neighbour, and prefetches the records ahead.

mod each;
mod elements;
mod skip;
mod suffix;

use std::ops::Bound;

use quorate_schema::{ClassDef, IndexDef, IndexKind, Value, ValueError, prefix_end};
use quorate_store::Entries;

use super::overlay::{EntryKey, RecordKey};
use super::trail::{Trail, Way};
use super::view::{Place, entry_at, seek, seek_back};
use super::{Record, Transaction};
use crate::store::KeyBytes;
use crate::{Error, Handle, Lookup, keys};

/// A position in an index, bounded to a range of keys.
///
/// # Writes while it walks
///
/// The transaction may write to the index wherever the cursor is. Each step sees the index with all
/// earlier writes:
///
/// * the cursor meets a record that was inserted ahead of it, or moved there by a new key. It does
///   not meet a record that was deleted, or moved behind it;
/// * no record is returned twice in one pass: a returned record that gets a key ahead of the cursor
///   is skipped there. So a loop may change the very field by which it walks, in either direction,
///   and meets each record once;
/// * an index by element returns a record once for each element in the range, but not for new
///   elements that the record got after the pass first returned it.
///
/// A new pass begins with `first`, `last` and `seek`, and when the cursor changes direction.
///
/// A loop that inserts a record ahead of the cursor for each record never ends, as it meets the new
/// records too. In that case collect the handles first:
///
/// ```
#[doc = include_str!("../example.txt")]
/// use quorate::{Access, Handle, Isolation};
///
/// let tx = con.begin(Access::ReadWrite, Isolation::Snapshot)?;
/// let rows = tx.cursor("Airport", "by_elevation")?.rows();
/// let all: Vec<Handle> = rows.map(|(handle, _)| handle).collect();
/// for handle in all {
///     let Some(old) = tx.get::<Airport>(handle)? else { continue }; // the loop has deleted it
///     tx.insert(&Airport { icao: old.icao + "2", elevation: old.elevation + 10 })?;
/// }
/// assert_eq!(tx.scan("Airport")?.count(), 4);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Cursor<'t> {
    transaction: &'t Transaction<'t>,
    class: &'t ClassDef,
    index: &'t IndexDef,
    position: usize,
    /// The first key in the range.
    low: Vec<u8>,
    /// The first key after it.
    high: Option<Vec<u8>>,
    /// For a hash index: the one key that the cursor is bounded to.
    equal: Option<Vec<u8>>,
    at: At<'t>,
    trail: Trail,
    /// Where the last step forward from an `At::Entry` has left the snapshot's index.
    finger: Option<Box<Entries<'t>>>,
}

#[derive(Clone)]
enum At<'t> {
    Start,
    /// At an entry of the snapshot, which is the transaction's view of the index, on the way
    /// forward.
    Snapshot(Box<Entries<'t>>),
    /// Likewise, on the way back.
    SnapshotBack(Box<Entries<'t>>),
    Entry(EntryKey),
    End,
}

/// A cursor's position and the records that it has returned, for applications that cannot keep the
/// cursor itself: see [`Cursor::position`].
#[derive(Clone, Debug)]
pub struct Position {
    stand: Stand,
    trail: Trail,
}

#[derive(Clone, Debug)]
enum Stand {
    Start,
    Entry(EntryKey),
    End,
}

impl Transaction<'_> {
    /// A cursor before the first record in the order of an index.
    ///
    /// A hash index has no order. A cursor on it meets all records of the class as
    /// [`Transaction::scan`] does. After [`Cursor::prefix`] with a value for each part, it meets
    /// the records with that key, in order of their places. It has no ranges and cannot seek.
    ///
    /// ```
    #[doc = include_str!("../example.txt")]
    /// use std::ops::Bound;
    /// use quorate::{Access, Isolation};
    ///
    /// let tx = con.begin(Access::ReadOnly, Isolation::Snapshot)?;
    /// let all = tx.cursor("Airport", "by_elevation")?;
    /// let high = all.range(Bound::Included(&[1000.into()]), Bound::Unbounded)?;
    /// for (_handle, record) in high.rows() {
    ///     assert_eq!(record.to::<Airport>()?.icao, "LOWI");
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn cursor(&self, class: &str, index: &str) -> Result<Cursor<'_>, Error> {
        let class = self.class(class)?;
        let index = self.index(class, index)?;
        self.cursor_of(&Lookup::new(self.known, index))
    }

    /// [`Transaction::cursor`] over an index that was found before. Errors: [`Error::OtherLookup`].
    pub fn cursor_of(&self, lookup: &Lookup) -> Result<Cursor<'_>, Error> {
        let Place { class, index, position } = self.place_of(&self.current(lookup)?);
        let (low, high, equal, at) = (Vec::new(), None, None, At::Start);
        let trail = Trail::new(Way::Forward, None, false);
        Ok(Cursor {
            transaction: self,
            class,
            index,
            position,
            low,
            high,
            equal,
            at,
            trail,
            finger: None,
        })
    }
}

impl<'t> Cursor<'t> {
    /// The same cursor, bounded to a range and placed before its first key. Bounds are leading
    /// parts of a key; an included bound includes all keys that start with it, an excluded bound
    /// excludes them. The range follows the index's order: in a descending part, greater values
    /// come first.
    pub fn range(mut self, low: Bound<&[Value]>, high: Bound<&[Value]>) -> Result<Self, Error> {
        self.expect_ordered()?;
        self.low = match low {
            Bound::Unbounded => Vec::new(),
            Bound::Included(values) => self.key(values)?,
            Bound::Excluded(values) => match prefix_end(&self.key(values)?) {
                Some(after) => after,
                None => return Ok(self.empty()),
            },
        };
        self.high = match high {
            Bound::Unbounded => None,
            Bound::Included(values) => prefix_end(&self.key(values)?),
            Bound::Excluded(values) => Some(self.key(values)?),
        };
        self.at = At::Start;
        Ok(self)
    }

    /// The same cursor, bounded to the keys that start with the parts `values`. A hash index needs
    /// a value for each part, and returns [`Error::NotOrdered`] otherwise.
    pub fn prefix(mut self, values: &[Value]) -> Result<Self, Error> {
        if values.len() != self.index.parts.len() {
            self.expect_ordered()?;
        }
        self.low = self.key(values)?;
        self.high = prefix_end(&self.low);
        self.equal = (self.index.kind == IndexKind::Hash).then(|| self.low.clone());
        self.at = At::Start;
        Ok(self)
    }

    /// The same cursor, bounded to the keys that start with the parts `leading`, followed by a text
    /// part that starts with `prefix`.
    pub fn text_prefix(mut self, leading: &[Value], prefix: &str) -> Result<Self, Error> {
        self.expect_ordered()?;
        let dictionary = self.transaction.dictionary();
        (self.low, self.high) = dictionary.text_prefix(self.index, leading, prefix)?;
        self.at = At::Start;
        Ok(self)
    }

    /// Moves to the first record of the range and returns it; `None` if the range is empty.
    pub fn first(&mut self) -> Option<(Handle, Record<'t>)> {
        self.trail = Trail::new(Way::Forward, None, self.is_written());
        if let Some(mut entries) = self.snapshot_entries() {
            let is_there = entries.seek(&self.low, 0, true);
            return self.arrive_in_snapshot(entries, is_there, Way::Forward);
        }
        let from = Bound::Included((KeyBytes::from(&self.low[..]), RecordKey::MIN));
        self.forward(from)
    }

    /// Moves to the last record of the range and returns it; `None` if the range is empty.
    pub fn last(&mut self) -> Option<(Handle, Record<'t>)> {
        self.trail = Trail::new(Way::Back, None, self.is_written());
        if let Some(mut entries) = self.snapshot_entries() {
            let is_there = match &self.high {
                Some(high) => entries.seek_back(high, 0, false),
                None => entries.last(),
            };
            return self.arrive_in_snapshot(entries, is_there, Way::Back);
        }
        let to = self.high.as_ref().map_or(Bound::Unbounded, |high| {
            Bound::Excluded((KeyBytes::from(&high[..]), RecordKey::MIN))
        });
        self.backward(to)
    }

    /// Moves to the next record and returns it. A new cursor moves to the first record. After the
    /// last record it returns `None` and stays at the end.
    #[allow(clippy::should_implement_trait)] // `Rows` is the iterator; a cursor moves both ways
    #[inline]
    pub fn next(&mut self) -> Option<(Handle, Record<'t>)> {
        if let At::Snapshot(entries) = &mut self.at
            && self.transaction.is_untouched()
            && entries.next()
            && self.high.as_ref().is_none_or(|high| entries.is_below(high))
        {
            let (id, stored) = entries.record();
            return Some(self.transaction.in_snapshot(self.class, id, stored));
        }
        self.next_slowly().map(|found| *found)
    }

    /// The slow path of `next`. If `next` has already moved the cursor, the range has ended.
    ///
    /// The result is boxed, so that the address of `next`'s result never escapes: its callers then
    /// keep a record of the snapshot in registers.
    #[inline(never)]
    fn next_slowly(&mut self) -> Option<Box<(Handle, Record<'t>)>> {
        if matches!(self.at, At::Snapshot(_)) && self.transaction.is_untouched() {
            self.at = At::End;
            return None;
        }
        self.step_forward().map(Box::new)
    }

    /// [`Cursor::next`] without its fast path.
    fn step_forward(&mut self) -> Option<(Handle, Record<'t>)> {
        if self.index.kind == IndexKind::Hash
            && self.equal.is_none()
            && !self.transaction.is_certified()
            && let At::Entry((_, record)) = &mut self.at
            && let places = &mut self.transaction.table(self.class).by_place()
            && let Some(found) = self.transaction.step_in_snapshot(self.class, places, record)
        {
            return Some(found);
        }
        match self.leave(Way::Forward) {
            At::Start => self.first(),
            At::Snapshot(mut entries) | At::SnapshotBack(mut entries) => {
                let is_there = entries.next();
                self.arrive_in_snapshot(entries, is_there, Way::Forward)
            }
            At::Entry(entry) => match self.entries_to_resume() {
                Some(mut entries) => {
                    let is_there = seek(&mut entries, &entry.0, entry.1, false);
                    self.arrive_in_snapshot(entries, is_there, Way::Forward)
                }
                None if self.may_be_renumbered(&entry) => self.forward_from_pending(entry),
                None => self.forward(Bound::Excluded(entry)),
            },
            At::End => {
                self.at = At::End;
                None
            }
        }
    }

    /// Moves to the previous record and returns it. From the end it moves to the last record.
    /// Before the first record it returns `None` and stays there.
    pub fn prev(&mut self) -> Option<(Handle, Record<'t>)> {
        match self.leave(Way::Back) {
            At::Start => None,
            At::Snapshot(mut entries) | At::SnapshotBack(mut entries) => {
                let is_there = entries.prev();
                self.arrive_in_snapshot(entries, is_there, Way::Back)
            }
            At::Entry(entry) => match self.entries_to_resume() {
                Some(mut entries) => {
                    let is_there = seek_back(&mut entries, &entry.0, entry.1, false);
                    self.arrive_in_snapshot(entries, is_there, Way::Back)
                }
                None if self.may_be_renumbered(&entry) => {
                    self.backward(Bound::Excluded(self.present_entry(&entry).unwrap_or(entry)))
                }
                None => self.backward(Bound::Excluded(entry)),
            },
            At::End => self.last(),
        }
    }

    /// Moves to the first record in the range with a key at or after `values`, the leading parts of
    /// a key, and returns it; `None` if there is no such record.
    pub fn seek(&mut self, values: &[Value]) -> Result<Option<(Handle, Record<'t>)>, Error> {
        self.expect_ordered()?;
        let key = keys::with_buffer(|key| {
            self.transaction.dictionary().put_key_from_values(self.index, values, key)?;
            Ok::<_, ValueError>(KeyBytes::from(if *key < self.low { &self.low[..] } else { key }))
        })?;
        let from = (key, RecordKey::MIN);
        self.trail = Trail::new(Way::Forward, Some(from.clone()), self.is_written());
        if let Some(mut entries) = self.snapshot_entries() {
            let is_there = entries.seek(&from.0, 0, true);
            return Ok(self.arrive_in_snapshot(entries, is_there, Way::Forward));
        }
        Ok(self.forward(Bound::Included(from)))
    }

    /// The current version of the record at the cursor. `None` before the first record, at the end,
    /// or if the transaction's own writes have moved or deleted the record.
    pub fn current(&self) -> Option<(Handle, Record<'t>)> {
        let entry = match &self.at {
            At::Start | At::End => return None,
            At::Entry(entry) => entry.clone(),
            At::Snapshot(entries) | At::SnapshotBack(entries) => entry_at(&mut entries.clone()),
        };
        let here = Bound::Included(&*entry.0);
        self.transaction.note_range(self.class, self.index, &entry.0, here);
        if self.transaction.dictionary().key_suffix(self.index).is_some() {
            return self.with_declared_parts(&entry);
        }
        let found = self.first_from(Bound::Included(entry.clone()))?;
        (found == entry).then(|| self.transaction.at_record(self.class, entry.1))
    }

    /// The cursor's position, as a value that does not borrow the transaction.
    pub fn position(&self) -> Position {
        let stand = match &self.at {
            At::Start => Stand::Start,
            At::End => Stand::End,
            At::Entry(entry) => Stand::Entry(entry.clone()),
            At::Snapshot(entries) | At::SnapshotBack(entries) => {
                Stand::Entry(entry_at(&mut entries.clone()))
            }
        };
        Position { stand, trail: self.trail.clone() }
    }

    /// The same cursor at the position of another cursor on this index and range, even if that
    /// record is gone: the next step continues the same pass from there.
    ///
    /// ```
    #[doc = include_str!("../example.txt")]
    /// use quorate::{Access, Isolation};
    ///
    /// let tx = con.begin(Access::ReadOnly, Isolation::Snapshot)?;
    /// let mut cursor = tx.cursor("Airport", "by_elevation")?;
    /// cursor.next();
    /// let after_the_first = cursor.position();
    /// let mut again = tx.cursor("Airport", "by_elevation")?.at(&after_the_first);
    /// let (_, second) = again.next().ok_or("missing")?;
    /// assert_eq!(second.value("icao")?, "LOWI".into());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn at(mut self, position: &Position) -> Self {
        self.at = match &position.stand {
            Stand::Start => At::Start,
            Stand::Entry(entry) => At::Entry(entry.clone()),
            Stand::End => At::End,
        };
        self.trail = position.trail.clone();
        self
    }

    /// The same cursor at the entry that a record has or had under these bytes of a key, which may
    /// come from another transaction. With `only_equal` a hash index is bounded to that key.
    #[doc(hidden)]
    #[must_use]
    pub fn at_entry(mut self, key: &[u8], record: Handle, only_equal: bool) -> Self {
        let is_hash = self.index.kind == IndexKind::Hash;
        if is_hash && only_equal {
            (self.low, self.high, self.equal) = (key.to_vec(), prefix_end(key), Some(key.to_vec()));
        }
        let entry = (KeyBytes::from(if is_hash { &self.low } else { key }), RecordKey::of(record));
        self.trail = Trail::new(Way::Forward, Some(entry.clone()), false);
        if self.is_by_element() && self.is_written() {
            self.begin_at(Way::Forward, &entry);
        }
        self.at = At::Entry(entry);
        self
    }

    /// The key of its entry, for [`Cursor::at_entry`]: a record may have several.
    #[doc(hidden)]
    pub fn key_bytes(&self) -> Option<Vec<u8>> {
        match &self.at {
            At::Start | At::End => None,
            At::Entry(entry) => Some(entry.0.to_vec()),
            At::Snapshot(entries) | At::SnapshotBack(entries) => {
                Some(entries.clone().key().to_vec())
            }
        }
    }

    /// The records from the cursor's place to the end of its range.
    pub fn rows(self) -> Rows<'t> {
        Rows { cursor: self }
    }

    fn place(&self) -> Place<'t> {
        Place { class: self.class, index: self.index, position: self.position }
    }

    /// Takes the cursor's position for a step in direction `way`, and leaves `At::Start` behind. A
    /// position in the snapshot becomes a plain entry once the transaction has written to the
    /// index.
    fn leave(&mut self, way: Way) -> At<'t> {
        let (at, is_written) = (std::mem::replace(&mut self.at, At::Start), self.is_written());
        let (mut entries, was_on) = match at {
            At::Start | At::End => return at,
            At::Entry(ref here) => {
                self.go_on(way, here, is_written);
                return at;
            }
            At::Snapshot(entries) => (entries, Way::Forward),
            At::SnapshotBack(entries) => (entries, Way::Back),
        };
        if is_written || was_on != way {
            let here = entry_at(&mut entries);
            self.go_on(way, &here, is_written);
            if is_written {
                return At::Entry(here);
            }
        }
        At::Snapshot(entries)
    }

    #[inline]
    fn go_on(&mut self, way: Way, here: &EntryKey, is_written: bool) {
        if self.trail.way() != way && is_written && self.is_by_element() {
            self.begin_at(way, here);
        }
        self.trail.go_on(way, here, is_written);
    }

    fn sees_snapshot(&self) -> bool {
        self.transaction.state.borrow().overlay.is_index_unchanged(self.index.id)
    }

    /// True if the transaction has written to the index, and the index has an order in which that
    /// can move records.
    fn is_written(&self) -> bool {
        self.index.kind == IndexKind::Tree && !self.sees_snapshot()
    }

    /// True if this pass has already returned the record of an entry ahead.
    fn was_given(&mut self, entry: &EntryKey) -> bool {
        if !self.trail.is_noting() {
            return false;
        }
        if self.is_by_element() {
            return self.is_late_element(entry);
        }
        let transaction = self.transaction;
        let is_moved = entry.1.committed().is_none_or(|id| {
            transaction.state.borrow().overlay.changed.contains_key(&(self.class.id, id))
        });
        let before = || {
            let stored = transaction.table(self.class).place(entry.1.committed()?)?;
            let key = keys::key_of(transaction.dictionary(), self.index, stored.image).bytes;
            self.is_inside(&key).then(|| (KeyBytes::from(&key[..]), entry.1))
        };
        is_moved && self.trail.has_given(entry.1, before)
    }

    fn is_inside(&self, key: &[u8]) -> bool {
        *self.low <= *key && self.high.as_ref().is_none_or(|high| *key < high[..])
    }

    /// The entries of the snapshot, if the transaction sees no others and need not note its reads.
    fn snapshot_entries(&self) -> Option<Box<Entries<'t>>> {
        let transaction = self.transaction;
        let is_plain = self.index.kind == IndexKind::Tree
            && !transaction.is_certified()
            && self.sees_snapshot();
        is_plain.then(|| Box::new(transaction.table(self.class).ordered(self.position)))
    }

    /// The same, unless this pass has seen writes that were taken back since: it must go on noting
    /// the records that it returns.
    fn entries_to_resume(&self) -> Option<Box<Entries<'t>>> {
        if self.trail.is_noting() { None } else { self.snapshot_entries() }
    }

    /// Stays at an entry of the snapshot, if there is one in the range.
    fn arrive_in_snapshot(
        &mut self,
        mut entries: Box<Entries<'t>>,
        is_there: bool,
        way: Way,
    ) -> Option<(Handle, Record<'t>)> {
        debug_assert!(self.sees_snapshot(), "own entries of {} would be missed", self.index.name);
        debug_assert!(!self.transaction.is_certified(), "the range would not be certified");
        let is_inside = is_there
            && match way {
                Way::Forward => self.high.as_ref().is_none_or(|high| entries.is_below(high)),
                Way::Back => self.low.is_empty() || entries.is_from(&self.low),
            };
        if !is_inside {
            self.at = if way == Way::Forward { At::End } else { At::Start };
            return None;
        }
        let (id, stored) = entries.record();
        self.at = match way {
            Way::Forward => At::Snapshot(entries),
            Way::Back => At::SnapshotBack(entries),
        };
        Some(self.transaction.at_stored(self.class, id, stored))
    }

    fn forward(&mut self, from: Bound<EntryKey>) -> Option<(Handle, Record<'t>)> {
        let (transaction, place) = (self.transaction, self.place());
        let mut found = if place.index.kind == IndexKind::Tree && matches!(from, Bound::Excluded(_))
        {
            let new = || Box::new(transaction.table(place.class).ordered(place.position));
            let finger = self.finger.get_or_insert_with(new);
            transaction.first_entry_by(finger, place, from.clone(), self.high.as_deref())
        } else {
            self.first_from(from.clone())
        };
        while let Some(given) = found.take_if(|entry| self.was_given(entry)) {
            found = self.first_from(Bound::Excluded(given));
        }
        let (Bound::Included((low, _)) | Bound::Excluded((low, _))) = &from else {
            unreachable!("steps forward start at a key")
        };
        let high = match (&found, &self.high) {
            (Some(found), _) => Bound::Included(&*found.0),
            (None, Some(high)) => Bound::Excluded(&**high),
            (None, None) => Bound::Unbounded,
        };
        self.note(low, high);
        self.arrive(found, At::End)
    }

    fn backward(&mut self, to: Bound<EntryKey>) -> Option<(Handle, Record<'t>)> {
        let mut found = self.last_up_to(to.clone());
        while let Some(given) = found.take_if(|entry| self.was_given(entry)) {
            found = self.last_up_to(Bound::Excluded(given));
        }
        let high = match &to {
            Bound::Included((high, _)) | Bound::Excluded((high, RecordKey::Committed(1..))) => {
                Bound::Included(&**high)
            }
            Bound::Excluded((high, RecordKey::Committed(0))) => Bound::Excluded(&**high),
            Bound::Excluded((high, RecordKey::Provisional(_))) => Bound::Included(&**high),
            Bound::Unbounded => Bound::Unbounded,
        };
        let low = found.as_ref().map_or(&self.low[..], |found| &found.0);
        self.note(low, high);
        self.arrive(found, At::Start)
    }

    /// Notes which keys were read. A cursor on a hash index reads the whole class, or one key.
    fn note(&self, low: &[u8], high: Bound<&[u8]>) {
        match (self.index.kind, &self.equal) {
            (IndexKind::Tree, _) => {
                debug_assert!(self.equal.is_none(), "an ordered index is bounded by a range");
                self.transaction.note_range(self.class, self.index, low, high);
            }
            (IndexKind::Hash, Some(key)) => {
                // A unique key is written as a point, but a key with a null part as an ordered key.
                let high = Bound::Included(&key[..]);
                self.transaction.note_range(self.class, self.index, key, high);
                self.transaction.note_key(self.class, self.index, key, false);
            }
            (IndexKind::Hash, None) => self.transaction.note_class(self.class),
        }
    }

    fn arrive(
        &mut self,
        found: Option<EntryKey>,
        otherwise: At<'t>,
    ) -> Option<(Handle, Record<'t>)> {
        let record = found.as_ref().map(|entry| entry.1);
        record.into_iter().for_each(|record| self.trail.give(record));
        self.at = found.map_or(otherwise, At::Entry);
        record.map(|record| self.transaction.at_record(self.class, record))
    }

    fn first_from(&self, from: Bound<EntryKey>) -> Option<EntryKey> {
        let transaction = self.transaction;
        if self.index.kind == IndexKind::Tree {
            return transaction.first_entry(self.place(), from, self.high.as_deref());
        }
        let from = from.map(|(_, record)| record);
        let found = match &self.equal {
            Some(key) => transaction.first_with(self.place(), key, from),
            None => transaction.first_record(self.class, from),
        };
        found.map(|record| (KeyBytes::from(&self.low[..]), record))
    }

    fn last_up_to(&self, to: Bound<EntryKey>) -> Option<EntryKey> {
        let transaction = self.transaction;
        if self.index.kind == IndexKind::Tree {
            return transaction.last_entry(self.place(), &self.low, to);
        }
        // The end of the range is a key, which says nothing of records.
        let to = match to {
            Bound::Excluded((_, RecordKey::MIN)) => Bound::Unbounded,
            to => to.map(|(_, record)| record),
        };
        let found = match &self.equal {
            Some(key) => transaction.last_with(self.place(), key, to),
            None => transaction.last_record(self.class, to),
        };
        found.map(|record| (KeyBytes::from(&self.low[..]), record))
    }

    fn empty(mut self) -> Self {
        self.low = Vec::new();
        self.high = Some(Vec::new());
        self.at = At::Start;
        self
    }

    fn key(&self, values: &[Value]) -> Result<Vec<u8>, ValueError> {
        self.transaction.dictionary().key_from_values(self.index, values)
    }

    fn expect_ordered(&self) -> Result<(), Error> {
        match self.index.kind {
            IndexKind::Tree => Ok(()),
            IndexKind::Hash => Err(Error::NotOrdered {
                class: self.class.name.clone(),
                index: self.index.name.clone(),
            }),
        }
    }
}

impl std::fmt::Debug for Cursor<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cursor")
            .field("class", &self.class.name)
            .field("index", &self.index.name)
            .finish_non_exhaustive()
    }
}

/// The records of a cursor's range, in order: see [`Cursor::rows`].
#[derive(Clone, Debug)]
pub struct Rows<'t> {
    cursor: Cursor<'t>,
}

impl<'t> Iterator for Rows<'t> {
    type Item = (Handle, Record<'t>);

    #[inline]
    fn next(&mut self) -> Option<(Handle, Record<'t>)> {
        self.cursor.next()
    }

    /// Goes leaf by leaf, as [`Cursor::each`] does; so does `for_each`.
    #[inline]
    fn fold<A, F: FnMut(A, Self::Item) -> A>(mut self, start: A, step: F) -> A {
        self.cursor.fold(start, step)
    }
}
