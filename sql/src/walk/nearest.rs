//! The rows of the plan of `plan::nearest`, by their distance.

use quorate::{Handle, Matches, Record};

use super::Search;
use crate::convert::{describe, misfit, real_number, reference_text};
use crate::tables::nearest::{DISTANCE, SURPLUS};
use crate::{Error, SqlValue};

/// The rows of one call.
pub(crate) struct Neighbours<'t> {
    matches: Matches<'t>,
    arguments: Vec<SqlValue<'static>>,
    left: u64,
    farthest: f64,
}

impl<'t> Neighbours<'t> {
    /// None if an argument is NULL.
    pub(crate) fn new(search: &Search<'_, 't>, count: usize) -> Result<Option<Self>, Error> {
        let Search { table, transaction, arguments: all, .. } = *search;
        if all.iter().any(|it| it.value() == SqlValue::Null) {
            return Ok(None);
        }
        let arguments: Vec<_> = all[..count].iter().map(|it| it.value().into_owned()).collect();
        let number = |value: &SqlValue<'_>, form: &str, fits: fn(f64) -> bool| {
            let wrong = || misfit(&table.name, &format!("accepts {form}, not {}", describe(value)));
            real_number(value).filter(|number| fits(*number)).ok_or_else(wrong)
        };
        let [x, y] = [0, 1].map(|at| number(&arguments[at], "finite coordinates", f64::is_finite));
        let left = match arguments.get(2) {
            Some(it) => {
                number(it, "a count of 0 or more", |n| n >= 0.0 && n.fract() == 0.0)? as u64
            }
            None => u64::MAX,
        };
        let farthest = all.get(count).and_then(|it| it.as_bound()).unwrap_or(f64::INFINITY);
        let function = table.nearest.as_ref().expect("only such a table has this plan");
        let matches = transaction.search_of(function.index.lookup()?)?.nearest(x?, y?)?;
        Ok(Some(Neighbours { matches, arguments, left, farthest }))
    }

    #[inline(never)]
    pub(crate) fn next(&mut self) -> Option<(Handle, Record<'t>)> {
        self.left = self.left.checked_sub(1)?;
        self.matches.next().filter(|_| self.matches.distance() <= Some(self.farthest))
    }

    /// One of [`COLUMNS`](crate::tables::nearest::COLUMNS).
    pub(crate) fn column(&self, at: usize, row: Option<Handle>) -> SqlValue<'_> {
        match at {
            ..DISTANCE => self.arguments.get(at).map_or(SqlValue::Null, SqlValue::borrowed),
            DISTANCE => self.matches.distance().into(),
            SURPLUS => SqlValue::Null,
            _ => row.map(|handle| reference_text(handle.reference())).into(),
        }
    }
}
