//! Searches that are more than one range of keys: for prefixes, areas and neighbours.
//!
//! Each finds candidates by their keys, and checks a candidate when its turn comes. So a search
//! holds no borrow between two records, and the transaction may write meanwhile.
//!
//! A serializable search notes ranges that hold the key of every possible answer, and every
//! candidate that it has checked: a record can change without changing its key.

mod area;
mod finger;
mod nearest;
mod prefix;

use std::collections::BTreeSet;

use quorate_forks::floats::with_standard_floats;
use quorate_schema::{ClassDef, IndexForm, KeyValues, Rect, Type, ValueError};

use self::area::{Area, Relation};
use self::nearest::Nearest;
use self::prefix::Prefixes;
use super::overlay::RecordKey;
use super::view::Place;
use super::{Record, Transaction};
use crate::{Error, Handle, Index, Lookup};

type Found<'t> = Option<(Handle, Record<'t>)>;

/// The searches of one index: see [`Transaction::search`].
///
/// Each returns [`Error::Value`] if the index is not made for it, or its argument does not fit.
#[derive(Clone, Copy, Debug)]
pub struct Search<'t> {
    transaction: &'t Transaction<'t>,
    place: Place<'t>,
}

/// The records that a [`Search`] finds, each at most once.
///
/// The transaction may write between two of them. A record that it deletes, or changes so that it
/// no longer matches, is left out. So is one that it inserts, and one that it moves may be.
#[derive(Clone, Debug)]
pub struct Matches<'t> {
    search: Search<'t>,
    rest: Rest,
}

/// [`Matches`] without the borrow of their transaction.
#[derive(Clone, Debug)]
pub struct SearchProgress {
    lookup: Lookup,
    /// The versions of replicated and local classes in which its candidates exist.
    snapshot: (Index, Index),
    rest: Rest,
}

#[derive(Clone, Debug)]
enum Rest {
    Prefixes(Prefixes),
    Area(Area),
    Nearest(Nearest),
}

/// Makes a search end that walks the transaction's own entries, although a loop can move records
/// ahead of it, or insert some there.
#[derive(Clone, Debug)]
struct Met {
    returned: BTreeSet<RecordKey>,
    /// The first record that is inserted after the search began.
    end: RecordKey,
}

impl Met {
    /// None if the index is as in the snapshot. The search then keeps to that to its end.
    fn new(search: Search<'_>) -> Option<Met> {
        let end = || RecordKey::Provisional(search.transaction.next_id());
        search.is_written().then(|| Met { returned: BTreeSet::new(), end: end() })
    }

    fn admits(&mut self, record: RecordKey) -> bool {
        record < self.end && self.returned.insert(record)
    }
}

impl<'c> Transaction<'c> {
    /// The searches of an index for prefixes, areas and neighbours. Errors: unknown names.
    ///
    /// ```
    /// # mod quorate { pub use {quorate_engine::*, quorate_schema::*}; }
    /// use quorate::{Access, Database, Dictionary, Isolation, Rect};
    ///
    /// let schema = "declare database towns;
    ///     class Town {
    ///         string code; double lon; double lat;
    ///         prefix<code> by_code; spatial<lon, lat> by_place;
    ///     };";
    /// let db = Database::open("towns", Dictionary::parse(schema)?, Default::default())?;
    /// let mut con = db.connect()?;
    /// let tx = con.begin(Access::ReadWrite, Isolation::Serializable)?;
    /// let values = [("code", "+43316".into()), ("lon", 15.44.into()), ("lat", 47.07.into())];
    /// let graz = tx.insert_values("Town", &values)?;
    ///
    /// let called = tx.search("Town", "by_code")?.longest_prefix("+433168720")?;
    /// assert_eq!(called.map(|(handle, _)| handle), Some(graz));
    /// let places = tx.search("Town", "by_place")?;
    /// assert_eq!(places.within(Rect::new(9.5, 46.4, 17.2, 49.0))?.count(), 1);
    /// assert_eq!(places.nearest(16.37, 48.21)?.take(3).count(), 1);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn search(&self, class: &str, index: &str) -> Result<Search<'_>, Error> {
        self.search_of(&self.lookup(class, index)?)
    }

    /// [`Transaction::search`] of an index that was found before. Errors: [`Error::OtherLookup`].
    #[inline]
    pub fn search_of(&self, lookup: &Lookup) -> Result<Search<'_>, Error> {
        Ok(Search { transaction: self, place: self.place_of(&self.current(lookup)?) })
    }

    /// The next record of a search that this transaction began.
    #[doc(hidden)]
    pub fn next_match(&self, progress: &mut SearchProgress) -> Result<Found<'_>, Error> {
        let search = self.search_of(&progress.lookup)?;
        if (progress.snapshot, progress.lookup.dictionary)
            != (self.versions_read(), self.known.digest)
        {
            return Err(search
                .refusal("the search belongs to another transaction. Start a new search".into()));
        }
        Ok(progress.rest.next(search))
    }

    fn versions_read(&self) -> (Index, Index) {
        (self.snapshot.meta.index, self.snapshot.meta.local_index)
    }

    /// The record of an entry, unless the transaction has deleted it.
    #[inline(always)]
    fn candidate(&self, class: &'c ClassDef, record: RecordKey) -> Found<'_> {
        match record {
            RecordKey::Committed(id) if self.only_looks() => {
                Some(self.in_snapshot(class, id, self.table(class).listed(id)?))
            }
            _ => self.candidate_in_view(class, record).map(|found| *found),
        }
    }

    /// Boxed, so that the callers of `candidate` keep a record of the snapshot in registers.
    #[inline(never)]
    fn candidate_in_view(
        &self,
        class: &'c ClassDef,
        record: RecordKey,
    ) -> Option<Box<(Handle, Record<'_>)>> {
        let is_there = match (record, &self.state.borrow().overlay) {
            (RecordKey::Committed(id), overlay) => !overlay.has_deleted(class.id, id),
            (RecordKey::Provisional(id), overlay) => overlay.new_image(class.id, id).is_some(),
        };
        is_there.then(|| Box::new(self.at_record(class, record)))
    }
}

impl<'t> Search<'t> {
    /// The record with the longest key that `key` begins with; of several, the first in the index.
    ///
    /// `key` has a value for each leading part of the index, which must be equal, and then the
    /// text, bytes or address. An address may be followed by the most bits that a prefix may have.
    /// The index is a `prefix`, or any `tree` with ascending text or bytes in that place.
    pub fn longest_prefix(
        self,
        key: impl KeyValues,
    ) -> Result<Option<(Handle, Record<'t>)>, Error> {
        self.transaction.expect_snapshot()?;
        prefix::longest(self, &key)
    }

    /// All records with a key that `key` begins with, the longest first. The key is that of
    /// [`Search::longest_prefix`].
    pub fn prefixes_of(self, key: impl KeyValues) -> Result<Matches<'t>, Error> {
        self.transaction.expect_snapshot()?;
        Ok(Matches { search: self, rest: Rest::Prefixes(Prefixes::of(self, &key)?) })
    }

    /// The records of a `spatial` index that have a point in `area`, in no particular order.
    /// A side of the area may be infinitely far. It is rounded as the fields are if they
    /// are `float`.
    pub fn overlapping(self, area: Rect) -> Result<Matches<'t>, Error> {
        with_standard_floats(|| self.by_area(Relation::Overlaps, area))
    }

    /// [`Search::overlapping`], but only the records that lie wholly in `area`.
    pub fn within(self, area: Rect) -> Result<Matches<'t>, Error> {
        with_standard_floats(|| self.by_area(Relation::IsWithin, area))
    }

    /// [`Search::overlapping`], but only the records that hold all of `area`.
    pub fn containing(self, area: Rect) -> Result<Matches<'t>, Error> {
        with_standard_floats(|| self.by_area(Relation::Contains, area))
    }

    /// The records of a `spatial` index by their [distance](Rect::distance) from a point, the
    /// nearest first. The search goes only as far as records are taken.
    pub fn nearest(self, x: f64, y: f64) -> Result<Matches<'t>, Error> {
        self.expect_spatial()?;
        if !(x.is_finite() && y.is_finite()) {
            return Err(self.refusal(format!("the point ({x}, {y}) must have finite coordinates")));
        }
        Ok(Matches {
            search: self,
            rest: Rest::Nearest(with_standard_floats(|| Nearest::to(self, [x, y]))),
        })
    }

    fn by_area(self, relation: Relation, area: Rect) -> Result<Matches<'t>, Error> {
        self.expect_spatial()?;
        let ([x0, y0], [x1, y1]) = (area.low, area.high);
        if !(x0 <= x1 && y0 <= y1) {
            return Err(self.refusal(format!(
                "the area ({x0}, {y0}, {x1}, {y1}) must be numbers in the order min x, min y, max \
                 x, max y"
            )));
        }
        let area = self.transaction.dictionary().rounded(self.place.index, area);
        Ok(Matches { search: self, rest: Rest::Area(Area::new(self, relation, area)) })
    }

    fn expect_spatial(self) -> Result<(), Error> {
        self.transaction.expect_snapshot()?;
        let (dictionary, index) = (self.transaction.dictionary(), self.place.index);
        if dictionary.index_form(index) == IndexForm::Spatial {
            return Ok(());
        }
        let ddl = dictionary.index_ddl(index);
        Err(self.refusal(format!("a spatial search needs a `spatial` index, but this is `{ddl}`")))
    }

    /// True if the spatial index is one of points, which all have the size 0.
    fn has_points(self) -> bool {
        let (dictionary, index) = (self.transaction.dictionary(), self.place.index);
        match &index.parts[..] {
            [array] => matches!(dictionary.part_type(index, array).0, Type::Array(_, 2)),
            parts => parts.len() == 2,
        }
    }

    /// A candidate of a spatial search with its present rectangle.
    #[inline(always)]
    fn located(self, record: RecordKey) -> Option<((Handle, Record<'t>), Rect)> {
        let found = self.transaction.candidate(self.place.class, record)?;
        let rect = self.transaction.dictionary().area(self.place.index, found.1.view())?;
        Some((found, rect))
    }

    /// True if the transaction has written to the index.
    fn is_written(self) -> bool {
        !self.transaction.state.borrow().overlay.is_index_unchanged(self.place.index.id)
    }

    #[cold]
    fn refusal(self, problem: String) -> Error {
        let place = format!("{}.{}", self.place.class.name, self.place.index.name);
        ValueError::WrongSearch { place, problem }.into()
    }
}

impl Matches<'_> {
    /// In [`Search::nearest`], the distance of the record that was returned last.
    pub fn distance(&self) -> Option<f64> {
        self.rest.distance()
    }

    /// For [`Transaction::next_match`].
    #[doc(hidden)]
    pub fn into_progress(self) -> SearchProgress {
        let Search { transaction, place } = self.search;
        let lookup = Lookup::new(transaction.known, place.index);
        SearchProgress { lookup, snapshot: transaction.versions_read(), rest: self.rest }
    }
}

impl<'t> Iterator for Matches<'t> {
    type Item = (Handle, Record<'t>);

    #[inline]
    fn next(&mut self) -> Option<(Handle, Record<'t>)> {
        self.rest.next(self.search)
    }
}

impl SearchProgress {
    /// As [`Matches::distance`].
    pub fn distance(&self) -> Option<f64> {
        self.rest.distance()
    }
}

impl Rest {
    #[inline]
    fn next<'t>(&mut self, search: Search<'t>) -> Found<'t> {
        match self {
            Rest::Prefixes(rest) => rest.next(search),
            Rest::Area(rest) => with_standard_floats(|| rest.next(search)),
            Rest::Nearest(rest) => with_standard_floats(|| rest.next(search)),
        }
    }

    fn distance(&self) -> Option<f64> {
        if let Rest::Nearest(nearest) = self { nearest.distance } else { None }
    }
}
