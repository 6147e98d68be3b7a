//! The ranges of an `IN`, merged in the order of a plan.
//!
//! A range is read only as far as its first row that was not given yet. So a query with a `LIMIT`
//! reads one more row for each other range, and conflicts with no change behind those.

use std::rc::Rc;

use super::ordered::compare;
use super::{Found, Hits};
use crate::access::Plan;
use crate::tables::Table;

pub(super) struct Merge<'t> {
    table: Rc<Table>,
    plan: Rc<Plan>,
    ranges: Vec<Hits<'t>>,
    /// The next row of each range, with the range's position, as a heap with the least on top.
    heads: Vec<(Found<'t>, usize)>,
    is_top_given: bool,
}

impl<'t> Merge<'t> {
    pub(super) fn new(table: &Rc<Table>, plan: &Rc<Plan>, mut ranges: Vec<Hits<'t>>) -> Self {
        let heads = ranges.iter_mut().zip(0..).filter_map(|(rows, at)| Some((rows.next()?, at)));
        let mut merge = Merge {
            table: Rc::clone(table),
            plan: Rc::clone(plan),
            heads: heads.collect(),
            ranges,
            is_top_given: false,
        };
        (0..merge.heads.len() / 2).rev().for_each(|at| merge.sink(at));
        merge
    }

    fn sink(&mut self, mut at: usize) {
        loop {
            let children = 2 * at + 1..self.heads.len().min(2 * at + 3);
            let least =
                children.fold(at, |least, it| if self.is_before(it, least) { it } else { least });
            if least == at {
                return;
            }
            self.heads.swap(at, least);
            at = least;
        }
    }

    /// Equal rows come in the order of their ranges, so that pages by `OFFSET` fit together.
    fn is_before(&self, a: usize, b: usize) -> bool {
        let (a, b) = (&self.heads[a], &self.heads[b]);
        compare(&self.table, &self.plan.order, &a.0, &b.0).then(a.1.cmp(&b.1)).is_lt()
    }
}

impl<'t> Iterator for Merge<'t> {
    type Item = Found<'t>;

    fn next(&mut self) -> Option<Found<'t>> {
        if std::mem::replace(&mut self.is_top_given, true) {
            match self.ranges[self.heads.first()?.1].next() {
                Some(row) => self.heads[0].0 = row,
                None => drop(self.heads.swap_remove(0)),
            }
            self.sink(0);
        }
        Some(self.heads.first()?.0.clone())
    }
}
