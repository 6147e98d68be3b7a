//! The rows of the plans of `plan::rowids`. This is the inverse of [`crate::write::rowid`].

use std::ops::Bound;
use std::rc::Rc;

use quorate::schema::Type;
use quorate::{Handle, Record, Reference, Value};

use super::{Found, Hits, Search};
use crate::Error;
use crate::access::{Operator, Rowids};
use crate::bounds::{self, Equal, Span};
use crate::convert::integer;
use crate::sqlite::Argument;

/// SQLite compares a rowid as it compares a column of this type.
const TYPE: &Type = &Type::Signed(8);

impl<'t> Search<'_, 't> {
    #[inline(never)]
    pub(super) fn by_rowids(&self, access: &Rowids) -> Result<Hits<'t>, Error> {
        let equal = |argument: Argument<'_>| bounds::equal(&self.table.dictionary, TYPE, argument);
        match access.terms[..] {
            [Operator::Equal | Operator::Is] => match equal(self.arguments[0]) {
                Equal::One(key) => self.with_rowid(number(&key)).map(Hits::Point),
                _ => Ok(Hits::Point(None)),
            },
            [Operator::In] => {
                let keys = bounds::listed(equal, self.arguments[0], usize::MAX)?;
                let keys = keys.expect("the keys of signed integers are always known");
                self.with_rowids(keys.iter().map(number).collect(), access.is_backward)
            }
            _ => self.within_limits(access),
        }
    }

    /// It is exact, since SQLite does not check an equality again.
    fn with_rowid(&self, rowid: i64) -> Result<Option<Found<'t>>, Error> {
        let Search { table, transaction, .. } = *self;
        self.context.rows_read.update(|rows| rows + 1);
        let key = match table.row_key.map(|column| &table.columns[column].ty) {
            None | Some(Type::Autoid) if rowid < 0 => return self.without_number(rowid),
            None => return Ok(transaction.record_at(table.class(), rowid as u64)?),
            Some(Type::Unsigned(8)) => Some(Value::Unsigned(rowid as u64)),
            Some(ty) => integer(ty, rowid.into()),
        };
        let Some(key) = key else { return Ok(None) };
        let index = table.index_of_row_key().expect("the plan needs it");
        Ok(transaction.look_up(index.lookup()?, &[key])?)
    }

    /// The new row with a negative rowid. It loses that once it has an autoid.
    fn without_number(&self, rowid: i64) -> Result<Option<Found<'t>>, Error> {
        let (handle, autoid) = (self.handle_of(rowid), self.table.class().autoid);
        let lacks_autoid = |new: &Record<'_>| autoid.is_none_or(|field| new.view().is_null(field));
        Ok(self.transaction.record(handle)?.filter(lacks_autoid).map(|new| (handle, new)))
    }

    fn with_rowids(&self, mut rowids: Vec<i64>, is_backward: bool) -> Result<Hits<'t>, Error> {
        rowids.sort_unstable_by(|a, b| if is_backward { b.cmp(a) } else { a.cmp(b) });
        rowids.dedup();
        let mut rows = Vec::with_capacity(rowids.len());
        for (step, rowid) in rowids.into_iter().enumerate() {
            self.context.interrupt.at_step(step)?;
            rows.extend(self.with_rowid(rowid)?);
        }
        Ok(Hits::Many(Box::new(rows.into_iter())))
    }

    fn within_limits(&self, access: &Rowids) -> Result<Hits<'t>, Error> {
        let Some((low, high)) = self.least_and_greatest(access) else {
            return Ok(Hits::Point(None));
        };
        let class = &self.transaction.dictionary().classes()[self.table.class.0 as usize];
        // The rowids of new rows fall in the order of a scan, and those of the others rise.
        let mut parts = [(low, high.min(-1)), (low.max(0), high)];
        if access.is_backward {
            parts.reverse();
        }
        let mut scans = Vec::new();
        for (low, high) in parts.into_iter().filter(|(low, high)| low <= high) {
            let (first, last) = if access.is_backward { (high, low) } else { (low, high) };
            let (first, last) = (self.handle_of(first), self.handle_of(last));
            scans.push(self.transaction.scan_between(class, first, last)?);
        }
        let rows_read = Rc::clone(&self.context.rows_read);
        let rows = scans.into_iter().flatten().inspect(move |_| rows_read.update(|rows| rows + 1));
        Ok(Hits::Many(Box::new(rows)))
    }

    /// The rowids that may pass the limits; none if there are none.
    fn least_and_greatest(&self, access: &Rowids) -> Option<(i64, i64)> {
        let mut span = Span::ALL;
        for limit in access.terms.iter().copied().zip(self.arguments.iter().copied()) {
            span.limit(&self.table.dictionary, TYPE, limit, false).then_some(())?;
        }
        let included = |bound: &Bound<Value>, inwards: i64, end: i64| match bound {
            Bound::Included(key) => Some(number(key)),
            Bound::Excluded(key) => number(key).checked_add(inwards),
            Bound::Unbounded => Some(end),
        };
        included(&span.low, 1, i64::MIN).zip(included(&span.high, -1, i64::MAX))
    }

    /// The handle of a new row, or a place without the time of its record's creation.
    fn handle_of(&self, rowid: i64) -> Handle {
        let (id, creation) = if rowid < 0 { (!rowid, Reference::PROVISIONAL) } else { (rowid, 0) };
        Handle { class: self.table.class, id: id as u64, creation }
    }
}

fn number(key: &Value) -> i64 {
    let Value::Signed(number) = key else { unreachable!("a rowid is a signed integer") };
    *number
}
