//! The tables of a join that are not searched: a unique key finds one row of each.

use std::rc::Rc;

use quorate::{Record, Transaction, Value};
use smallvec::SmallVec;

use crate::context::Context;
use crate::direct::{Key, PARTS_MAX, key_part, shown};
use crate::tables::Table;
use crate::write::Target;
use crate::{Error, SqlValue};

/// The rows of the lead and of the partners, in that order. None where a `LEFT JOIN` has no row.
pub(super) type Joined<'t> = SmallVec<[Option<Record<'t>>; 2]>;

#[derive(Default)]
pub(in crate::direct) struct Joins {
    pub(in crate::direct) lead: Option<Lead>,
    pub(in crate::direct) partners: Vec<Partner>,
}

/// A table whose row is found before the search.
pub(in crate::direct) struct Lead {
    pub(in crate::direct) table: Rc<Table>,
    pub(in crate::direct) key: Key,
    /// Its columns that are further parameters of the search, behind the statement's own.
    pub(in crate::direct) lent: Vec<usize>,
}

/// A table whose row is found for each row of the search.
pub(in crate::direct) struct Partner {
    pub(in crate::direct) table: Rc<Table>,
    pub(in crate::direct) index: usize,
    /// Where each part of the key comes from.
    pub(in crate::direct) key: Vec<Place>,
    /// It is the right side of a `LEFT JOIN`.
    pub(in crate::direct) is_optional: bool,
}

/// A column of the searched table, or else of the one at this position among the [`Joined`].
#[derive(Clone, Copy)]
pub(in crate::direct) struct Place {
    pub(in crate::direct) joined: Option<usize>,
    pub(in crate::direct) column: usize,
}

impl Joins {
    #[inline]
    pub(in crate::direct) fn len(&self) -> usize {
        usize::from(self.lead.is_some()) + self.partners.len()
    }

    /// The table at a position among the [`Joined`].
    #[inline]
    pub(super) fn table(&self, at: usize) -> &Table {
        match &self.lead {
            Some(lead) if at == 0 => &lead.table,
            lead => &self.partners[at - usize::from(lead.is_some())].table,
        }
    }

    /// True if a row of the search may be dropped for lack of a partner.
    #[inline]
    pub(super) fn may_drop_rows(&self) -> bool {
        self.partners.iter().any(|partner| !partner.is_optional)
    }

    /// Finds the lead's row, if there is a lead. False if it has none; none declines.
    pub(super) fn start<'t>(
        &self,
        (context, transaction): (&Context, &'t Transaction<'t>),
        values: &[SqlValue<'_>],
        joined: &mut Joined<'t>,
    ) -> Option<bool> {
        let target = |table| Target { table, transaction, rowids: &context.rowids };
        if (0..self.len()).any(|at| target(self.table(at)).may_await_autoids()) {
            return None;
        }
        let Some(lead) = &self.lead else { return Some(true) };
        context.rows_read.update(|rows| rows + 1);
        let found = lead.key.find(&lead.table, (transaction, &context.rowids), values)?;
        Some(found.map(|(_, record)| joined.push(Some(record))).is_some())
    }

    /// Finds the partners of a row of the search. False if an inner join drops it.
    pub(super) fn complete<'t>(
        &self,
        (context, transaction): (&Context, &'t Transaction<'t>),
        searched: (&Table, &Record<'_>),
        joined: &mut Joined<'t>,
    ) -> Result<bool, Error> {
        joined.truncate(usize::from(self.lead.is_some()));
        for partner in &self.partners {
            let index = &partner.table.indexes[partner.index];
            let part = |(place, part): (&Place, &(usize, bool))| {
                let (table, record) = match place.joined {
                    Some(at) => (self.table(at), joined[at].as_ref()?),
                    None => searched,
                };
                let value = shown(table, record, place.column);
                key_part(&partner.table, &partner.table.columns[part.0], &value)
            };
            let key: Option<SmallVec<[Value; PARTS_MAX]>> =
                partner.key.iter().zip(&index.parts).map(part).collect();
            let mut found = None;
            if let Some(key) = key {
                context.rows_read.update(|rows| rows + 1);
                found = match transaction.look_up(index.lookup()?, &key) {
                    // The column cannot hold this value, such as a text that is too long.
                    Err(quorate::Error::Value(_)) => None,
                    found => found?.map(|(_, record)| record),
                };
            }
            if found.is_none() && !partner.is_optional {
                return Ok(false);
            }
            joined.push(found);
        }
        Ok(true)
    }
}
