//! `t_nearest(x, y [, count])`: a second, read-only table of a class, with its rows by distance.

use quorate::{Handle, Matches, Record};

use crate::convert::{describe, misfit, real_number, reference_text};
use crate::plan::{Access, Choice, Condition, Operator, Request};
use crate::tables::Table;
use crate::walk::Search;
use crate::{Error, ErrorKind, SqlValue};

/// The columns behind the fields. SQLite gives a function's arguments to the first hidden ones.
pub(crate) const COLUMNS: [(&str, &str); 6] = [
    ("_x", "HIDDEN"),
    ("_y", "HIDDEN"),
    ("_count", "HIDDEN"),
    ("distance", "REAL"),
    ("_surplus", "HIDDEN"),
    ("_ref", "TEXT HIDDEN"),
];
const DISTANCE: usize = 3;
/// It catches a fourth argument, which SQLite would compare with `_ref`.
const SURPLUS: usize = 4;

/// What such a table has in place of indexes and hidden columns.
pub(crate) struct Function {
    pub(crate) index: crate::tables::TableIndex,
    /// The declaration of [`COLUMNS`].
    pub(crate) columns: String,
}

/// None if an argument needs a table that SQLite would read later.
pub(crate) fn choose(table: &Table, request: &Request) -> Result<Option<Choice>, Error> {
    let distance = table.visible + DISTANCE;
    let on = |column| request.conditions.iter().filter(move |it| it.column == column);
    let mut used: Vec<&Condition> = Vec::new();
    for column in table.visible..distance {
        match on(column).find(|it| it.operator == Operator::Equal) {
            Some(argument) => used.push(argument),
            None if request.awaited.contains(&column) => return Ok(None),
            None => break,
        }
    }
    let has_surplus = on(table.visible + SURPLUS).next().is_some();
    if used.len() < 2 || has_surplus {
        let problem = if has_surplus { "has too many arguments" } else { "needs a point" };
        let message = format!("{0} {problem}. Use {0}(x, y) or {0}(x, y, count)", table.name);
        return Err(Error::new(ErrorKind::Statement, message));
    }
    let sure: Vec<usize> = used.iter().map(|it| it.position).collect();
    let is_limit = |it: &&Condition| matches!(it.operator, Operator::Below { .. });
    let limit = on(distance).filter(|it| !it.is_volatile).find(is_limit);
    used.extend(limit);
    let access = Access::Nearest { arguments: sure.len(), has_limit: limit.is_some() };
    let mut choice = Choice::new(access, &used);
    // Two searches always cost more than one, so SQLite makes none for the arms of an OR.
    (choice.sure, choice.rows, choice.cost) = (sure, 10.0, 100.0);
    if request.order == [(distance, false)] {
        choice.plan.order.clone_from(&request.order);
    }
    Ok(Some(choice))
}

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

    /// One of [`COLUMNS`].
    pub(crate) fn column(&self, at: usize, row: Option<Handle>) -> SqlValue<'_> {
        match at {
            ..DISTANCE => self.arguments.get(at).map_or(SqlValue::Null, SqlValue::borrowed),
            DISTANCE => self.matches.distance().into(),
            SURPLUS => SqlValue::Null,
            _ => row.map(|handle| reference_text(handle.reference())).into(),
        }
    }
}
