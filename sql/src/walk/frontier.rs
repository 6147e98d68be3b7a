//! Where the rows with one key begin in the order of another index, such as the first new job of a
//! queue by its id.
//!
//! An index has equal keys in the order of their places, so finding that row takes long if it has
//! many others before it and behind it. A session therefore remembers where it was. The next query
//! looks only at the entries that both indexes have gained since, and then starts there.

use std::ops::Bound;

use quorate::Value;
use quorate::schema::{FieldId, RecordRef};

use super::ordered::compare;
use super::{Found, Parts, Search};
use crate::bounds::{self, Equal, Span};
use crate::plan::{IndexAccess, Operator};
use crate::sqlite::Argument;
use crate::tables::Table;

/// How many frontiers a session keeps for a table.
const KEPT_MAX: usize = 16;

/// If more entries before a frontier are new, it is found anew.
const NEWER_MAX: usize = 1 << 14;

/// A search for the first row.
#[derive(Clone, PartialEq)]
struct Question {
    /// The positions of the index with the order and of its rival.
    indexes: [usize; 2],
    /// The first term of the order, as a column and true for descending.
    term: (usize, bool),
    /// The values of the rival's first fields.
    key: Parts,
}

/// At the stamps of both indexes, no row with the key came before `value`.
pub(crate) struct Frontier {
    question: Question,
    stamps: [(u64, [u64; 2]); 2],
    value: Value,
}

/// Watches the rows of a race, to learn the frontier of its snapshot. It ends before the query has
/// its first row, so the transaction cannot write meanwhile.
pub(super) struct Scout<'t> {
    question: Question,
    stamps: [(u64, [u64; 2]); 2],
    /// The first in the order of the rows that the rival has read.
    best: Option<Found<'t>>,
}

impl Question {
    fn field(&self, table: &Table) -> FieldId {
        table.columns[self.term.0].path[0]
    }

    fn has_key(&self, table: &Table, record: &RecordRef<'_>) -> bool {
        let mut pairs = table.indexes[self.indexes[1]].parts.iter().zip(&self.key);
        pairs.all(|(part, it)| record.value(table.columns[part.0].path[0]).key_order(it).is_eq())
    }

    fn is_before(&self, a: &Value, b: &Value) -> bool {
        if self.term.1 { a.key_order(b).is_gt() } else { a.key_order(b).is_lt() }
    }

    /// The values from `start` on, or those before it.
    fn span(&self, start: &Value, is_before: bool) -> Span {
        let bound = if is_before { Bound::Excluded } else { Bound::Included };
        let mut span = Span::ALL;
        *(if self.term.1 == is_before { &mut span.low } else { &mut span.high }) =
            bound(start.clone());
        span
    }
}

impl<'t> Scout<'t> {
    pub(super) fn see_rival(&mut self, table: &Table, row: &Found<'t>) {
        let is_better = |best| compare(table, &[self.question.term], row, best).is_lt();
        if self.best.as_ref().is_none_or(is_better) {
            self.best = Some(row.clone());
        }
    }

    /// The rival has read all its rows.
    pub(super) fn end(&self, table: &Table) {
        if let Some(best) = &self.best {
            self.keep(table, best);
        }
    }

    /// Takes the next row in the order. Returns true if that was the frontier.
    pub(super) fn see_in_order(&self, table: &Table, row: &Found<'t>) -> bool {
        let is_first = self.question.has_key(table, &row.1.view());
        if is_first {
            self.keep(table, row);
        }
        is_first
    }

    fn keep(&self, table: &Table, first: &Found<'t>) {
        let (mut kept, question) = (table.frontiers.borrow_mut(), self.question.clone());
        kept.retain(|frontier| frontier.question != question);
        kept.truncate(KEPT_MAX - 1);
        let value = first.1.view().value(question.field(table));
        if !value.is_null() {
            kept.insert(0, Frontier { question, stamps: self.stamps, value });
        }
    }
}

impl<'t> Search<'_, 't> {
    /// A scout, and the values of the ordered index among which all rows of the rival are. None
    /// unless the ordered index has no conditions, and the rival only equalities. With
    /// `needs_frontier`, also none unless the session has looked for this key before.
    pub(super) fn scout(
        &self,
        [ordered, rival]: [&IndexAccess; 2],
        arguments: &[Argument<'_>],
        needs_frontier: bool,
    ) -> Option<(Scout<'t>, Span)> {
        let kept = self.table.frontiers.borrow();
        if needs_frontier && kept.is_empty() {
            return None;
        }
        let (table, term, reading) = (&**self.table, self.plan.order[0], self.reading());
        let is_plain = |column: usize| {
            let column = &table.columns[column];
            column.path.len() == 1 && column.twin_of.is_none() && !column.is_real()
        };
        let has_no_condition = ordered.equal.is_empty() && ordered.limits.is_empty();
        let is_first = table.indexes[ordered.index].parts[0].0 == term.0;
        (has_no_condition && is_first && is_plain(term.0) && rival.limits.is_empty())
            .then_some(())?;
        let mut key = Parts::new();
        for (at, operator) in rival.equal.iter().enumerate() {
            let column = table.indexes[rival.index].parts[at].0;
            (*operator == Operator::Equal && is_plain(column)).then_some(())?;
            let Equal::One(value) = bounds::equal_in(table, column, arguments[at]) else {
                return None;
            };
            key.push(value);
        }
        let question = Question { indexes: [ordered.index, rival.index], term, key };
        let known = kept.iter().find(|it| it.question == question);
        if needs_frontier && known.is_none() {
            return None;
        }
        let with_key = reading.cursor(rival, &question.key, &Span::ALL).ok()?;
        let stamps = [reading.cursor(ordered, &[], &Span::ALL).ok()?.stamp()?, with_key.stamp()?];

        let start = known.and_then(|known| {
            let (mut start, mut visited) = (known.value.clone(), 0);
            let mut visit = |record: RecordRef<'_>| {
                let value = record.value(question.field(table));
                if question.is_before(&value, &start) && question.has_key(table, &record) {
                    start = value;
                }
                !start.is_null()
            };
            // A row that came before the frontier is new in at least one of the indexes.
            let before = reading.cursor(ordered, &[], &question.span(&known.value, true)).ok()?;
            let is_known = with_key.each_newer(known.stamps[1], &mut visit)
                && before.each_newer(known.stamps[0], |record| {
                    visited += 1;
                    visited <= NEWER_MAX && visit(record)
                });
            is_known.then(|| question.span(&start, false))
        });
        Some((Scout { question, stamps, best: None }, start.unwrap_or(Span::ALL)))
    }
}
