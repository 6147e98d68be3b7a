//! The rows of the plans of `plan::derived`. A `MATCH` is exact here; SQLite checks the rest.

use std::cmp::Reverse;

use foldhash::HashSet;
use quorate::schema::Type;
use quorate::{Rect, Value};

use super::{Hits, Parts, Search, Source};
use crate::access::{Derived, Operator};
use crate::bounds::{self, Equal};
use crate::convert::integer;
use crate::matching::Sought;
use crate::tables::TableIndex;
use crate::tables::matcher::Matcher;
use crate::{Error, ErrorKind, SqlValue};

impl<'t> Search<'_, 't> {
    #[inline(never)]
    pub(super) fn by_derived(&self, access: &Derived) -> Result<Hits<'t>, Error> {
        let (table, arguments) = (self.table, &self.arguments[..access.terms.len()]);
        if arguments.iter().any(|argument| argument.value() == SqlValue::Null) {
            return Ok(Hits::Point(None));
        }
        let mut sought = None;
        if let Some(at) = access.matched() {
            sought = Sought::new(table, access.terms[at].0, &arguments[at].value())?;
            if sought.is_none() {
                return Ok(Hits::Point(None));
            }
        }
        let Some(index) = access.index.map(|at| &table.indexes[at]) else {
            return self.scan_for(sought);
        };
        if let Some(corners) = index.keys.corners {
            let search = self.transaction.search_of(index.lookup()?)?;
            return Ok(Hits::Many(Box::new(search.overlapping(self.area(access, corners))?)));
        }
        // An index that ignores case finds too many rows for an exact search; any other too few.
        let matchers = index.keys.matched.map(|it| it.1).zip(sought.as_ref().map(|it| it.matcher));
        let differing = matchers.filter(|(own, wanted)| own != wanted && !access.sorts);
        if differing.is_some_and(|(own, wanted)| own != wanted.folding(true)) {
            return self.scan_for(sought);
        }
        let mut key = Parts::new();
        for ((column, operator), argument) in access.terms.iter().zip(arguments) {
            key.push(match (operator, &sought) {
                (Operator::Match, _) if access.sorts => break,
                (Operator::Match, Some(sought)) => sought.value.clone(),
                _ => match bounds::equal_in(table, *column, *argument) {
                    Equal::One(value) => value,
                    Equal::None => return Ok(Hits::Point(None)),
                    Equal::Unknown => return self.scan_for(sought),
                },
            });
        }
        match self.by_key(index, key, sought.as_ref().filter(|_| !access.sorts)) {
            // The index has no key for it, as for 33 bits of 32.
            Err(error) if error.kind() == ErrorKind::Value => self.scan_for(sought),
            Ok(rows) if access.sorts || differing.is_some() => self.longest_first(rows, sought),
            rows => rows.map(Hits::Many),
        }
    }

    fn by_key(
        &self,
        index: &TableIndex,
        mut key: Parts,
        sought: Option<&Sought>,
    ) -> Result<Source<'t>, Error> {
        if let Some(sought) = sought.filter(|_| index.keys.elements.is_empty()) {
            if let Some(((_, Matcher::Address { bits }), (_, most))) =
                index.keys.matched.zip(sought.bits)
            {
                // A count too great for the column is no limit.
                key.extend(integer(&self.table.columns[bits].ty, most.into()));
            }
            let search = self.transaction.search_of(index.lookup()?)?;
            return Ok(Box::new(search.prefixes_of(&key[..])?));
        }
        let key: &[Value] = &key;
        let rows = self.transaction.cursor_of(index.lookup()?)?.prefix(key)?.rows();
        if index.keys.elements.len() <= 1 {
            return Ok(Box::new(rows));
        }
        // Elements that differ only in a later part give a row several keys.
        let mut seen = HashSet::default();
        Ok(Box::new(rows.filter(move |found| seen.insert(found.0))))
    }

    fn scan_for(&self, sought: Option<Sought>) -> Result<Hits<'t>, Error> {
        self.longest_first(self.scan()?, sought)
    }

    fn longest_first(&self, all: Source<'t>, sought: Option<Sought>) -> Result<Hits<'t>, Error> {
        let Some(sought) = sought else { return Ok(Hits::Many(all)) };
        let mut rows = Vec::new();
        for (step, found) in all.enumerate() {
            self.context.interrupt.at_step(step)?;
            rows.extend(sought.length_in(self.table, &found.1).map(|length| (length, found)));
        }
        rows.sort_by_key(|row| Reverse(row.0));
        Ok(Hits::Many(Box::new(rows.into_iter().map(|row| row.1))))
    }

    /// An area that each row overlaps which passes the terms. A lower bound of either edge holds
    /// for the high edge, and an upper bound for the low one.
    fn area(&self, access: &Derived, corners: [[usize; 2]; 2]) -> Rect {
        let (mut low, mut high) = ([f64::NEG_INFINITY; 2], [f64::INFINITY; 2]);
        for ((column, operator), argument) in access.terms.iter().zip(self.arguments) {
            let Some(bound) = argument.as_bound() else { continue };
            let axis = usize::from(corners.iter().any(|corner| corner[1] == *column));
            // SQL shows a float by its shortest digits, which lie beside its value.
            let (least, most) = match self.table.columns[*column].ty {
                Type::Float => ((bound as f32).next_down().into(), (bound as f32).next_up().into()),
                _ => (bound, bound),
            };
            if !matches!(operator, Operator::Below { .. }) {
                low[axis] = low[axis].max(least);
            }
            if !matches!(operator, Operator::Above { .. }) {
                high[axis] = high[axis].min(most);
            }
        }
        // If the bounds cross, a row must span all between them.
        Rect::new(low[0], low[1], high[0].max(low[0]), high[1].max(low[1]))
    }
}
