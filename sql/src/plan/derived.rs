//! Plans for `MATCH`, and for the indexes whose keys are not the values of their columns. None of
//! them promises an order or a single row.

use super::cost::{Estimator, POINT};
use super::{Choice, Condition, Request};
use crate::access::{Access, Derived, Operator};
use crate::tables::matcher::Matcher;
use crate::tables::{Table, TableIndex};

/// The plan for a `MATCH` of prefixes. No other may compete, as the longest must come first.
pub(super) fn by_prefix(
    table: &Table,
    usable: &[&Condition],
    request: &Request,
    estimator: &Estimator<'_>,
) -> Option<Choice> {
    let sought = matches(table, request).find(|it| !matches!(it.1, Matcher::Element { .. }))?;
    let indexed = table.indexes.iter().enumerate().filter_map(|(at, index)| {
        up_to_match(table, index, usable, sought).map(|used| (Some(at), used))
    });
    let indexed = indexed.max_by_key(|it| it.1.len());
    let sorts = indexed.is_none();
    let (index, used) = indexed.unwrap_or_else(|| {
        let (index, used) = narrowest(table, usable, estimator).unzip();
        (index, used.into_iter().flatten().chain([sought.0]).collect())
    });
    let mut choice = choice(index, &used, sorts);
    estimator.weigh_access(&mut choice);
    estimator.complete(&mut choice);
    // Below any two searches, or SQLite would make one for each arm of an OR beside the MATCH.
    choice.cost = POINT * if index.is_some() { 0.6 } else { 0.75 };
    Some(choice)
}

/// The index of values whose equalities leave the fewest rows.
fn narrowest<'c>(
    table: &Table,
    usable: &[&'c Condition],
    estimator: &Estimator<'_>,
) -> Option<(usize, Vec<&'c Condition>)> {
    let all = table.indexes.iter().enumerate().filter_map(|(at, index)| {
        let used = equalities(table, &index.parts, usable);
        let has_key = index.keys.are_values && (index.is_tree || used.len() == index.parts.len());
        (has_key && are_arguments(&used)).then_some((at, used))
    });
    all.min_by_key(|(at, used)| {
        let mut choice = choice(Some(*at), used, false);
        estimator.weigh_access(&mut choice);
        choice.rows as u64
    })
}

pub(super) fn by_index(
    table: &Table,
    at: usize,
    usable: &[&Condition],
    request: &Request,
) -> Option<Choice> {
    let index = &table.indexes[at];
    let used = if let Some(corners) = index.keys.corners {
        bounds(table, index, corners, usable)?
    } else if index.keys.elements.is_empty() {
        let mut used = equalities(table, &index.parts, usable);
        // An address has no key without its bits.
        if used.len() < index.parts.len() {
            used.truncate(index.keys.matched?.0);
        }
        used
    } else {
        // Without a MATCH it would miss the rows that have no element.
        let mut all = matches(table, request);
        let mut used = all.find_map(|sought| up_to_match(table, index, usable, sought))?;
        used.extend(equalities(table, &index.parts[used.len()..], usable));
        (index.is_tree || used.len() == index.parts.len()).then_some(used)?
    };
    are_arguments(&used).then(|| choice(Some(at), &used, false))
}

/// True if there are some, and all differ: SQLite gives each condition's value once.
fn are_arguments(used: &[&Condition]) -> bool {
    let is_first = |at: usize| used[..at].iter().all(|it| it.position != used[at].position);
    !used.is_empty() && (0..used.len()).all(is_first)
}

fn matches<'c>(
    table: &Table,
    request: &'c Request,
) -> impl Iterator<Item = (&'c Condition, Matcher)> {
    let all = request.conditions.iter().filter(|it| it.operator == Operator::Match);
    all.filter_map(|it| Some((it, table.columns.get(it.column)?.matcher?)))
}

/// An equality for each part before that of the `MATCH`, and the `MATCH`.
fn up_to_match<'c>(
    table: &Table,
    index: &TableIndex,
    usable: &[&'c Condition],
    (sought, matcher): (&'c Condition, Matcher),
) -> Option<Vec<&'c Condition>> {
    let (part, _) =
        index.keys.matched.filter(|it| it.1 == matcher || it.1 == matcher.folding(true))?;
    let mut used = equalities(table, &index.parts[..part], usable);
    used.push(sought);
    (used.len() > part && table.original(index.parts[part].0) == sought.column).then_some(used)
}

fn equalities<'c>(
    table: &Table,
    parts: &[(usize, bool)],
    usable: &[&'c Condition],
) -> Vec<&'c Condition> {
    let equal = || usable.iter().copied().filter(|it| it.operator == Operator::Equal);
    parts.iter().map_while(|part| equal().find(|it| it.narrows(table, part.0))).collect()
}

/// The comparisons of coordinates, if each row that passes them has a place.
fn bounds<'c>(
    table: &Table,
    index: &TableIndex,
    corners: [[usize; 2]; 2],
    usable: &[&'c Condition],
) -> Option<Vec<&'c Condition>> {
    let is_bound = |it: &&Condition| {
        matches!(it.operator, Operator::Equal | Operator::Above { .. } | Operator::Below { .. })
            && corners.as_flattened().contains(&it.column)
    };
    let used: Vec<&Condition> = usable.iter().copied().filter(is_bound).collect();
    let has = |column: usize| used.iter().any(|it| it.column == column);
    let has_axes = (0..2).all(|axis| corners.iter().any(|corner| has(corner[axis])));
    let has_place = index.parts.len() == 1
        || index.parts.iter().all(|part| !table.columns[part.0].is_nullable || has(part.0));
    (has_axes && has_place).then_some(used)
}

fn choice(index: Option<usize>, used: &[&Condition], sorts: bool) -> Choice {
    let terms = used.iter().map(|it| (it.column, it.operator)).collect();
    let sure = used.iter().filter(|it| it.operator == Operator::Match).map(|it| it.position);
    let access = Access::Derived(Derived { index, terms, sorts });
    Choice { sure: sure.collect(), ..Choice::new(access, used) }
}

impl Derived {
    /// The position of the `MATCH` among the terms.
    pub(crate) fn matched(&self) -> Option<usize> {
        self.terms.iter().position(|term| term.1 == Operator::Match)
    }

    pub(super) fn describe(&self, table: &Table) -> String {
        let term = |it: &(usize, Operator)| format!("{}{}?", table.columns[it.0].name, it.1.sign());
        let name = self.index.map_or("all rows", |at| &table.indexes[at].name);
        format!("{name} ({})", self.terms.iter().map(term).collect::<Vec<_>>().join(" AND "))
    }
}
