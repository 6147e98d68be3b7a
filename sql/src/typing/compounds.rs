//! Gives the columns of a compound query one type. SQLite takes the collation of the first part,
//! and compares the values of each part as they are.

use std::collections::BTreeMap;

use super::expressions::Form;
use super::scopes::{Field, Relation};
use super::types::mixture;
use super::{Ty, Typer};
use crate::Error;
use crate::decimal::COLLATION;
use crate::syntax::{Common, Compound, Node, QueryId, SelectId, Span, quote_name};

const TIMES_BEFORE_TEXT: &str = "this UNION treats different texts for the same time as equal, \
    because its first SELECT has a date or time in that column. To keep them distinct, put the \
    SELECT with the text first";

/// A recursive query is read again for each step by which a decimal moves on to another column.
const TRIES_MAX: usize = 16;

/// The texts before and behind some columns, by their positions.
type Around = BTreeMap<usize, (String, String)>;

impl Typer<'_, '_> {
    /// The results of the parts of a compound query. `own` as for [`Typer::query_for`].
    pub(super) fn arms(
        &mut self,
        id: QueryId,
        own: Option<&Common>,
    ) -> Result<Vec<Relation>, Error> {
        let parts = &self.tree[id].parts;
        let (edits, definitions, named) =
            (self.edits.len(), self.definitions.len(), self.named.len());
        let own = own.filter(|own| self.reads_itself(own));
        self.recursive.extend(own.map(|_| id));
        self.has_union = true;
        let mut tries = 0;
        loop {
            tries += 1;
            let mut arms = vec![self.select(&self.tree[parts[0]], &[])?];
            let known = self.recursive_decimals.get(&id.0).cloned().unwrap_or_default();
            if let Some(own) = own {
                let fields = arms[0].fields.iter().enumerate().map(|(at, field)| {
                    let ty = if known.contains(&at) { Ty::Decimal } else { field.ty.clone() };
                    let has_text_affinity = field.has_text_affinity;
                    Field { has_text_affinity, ..Field::new(&field.name, ty) }
                });
                let mut first = Relation::of(fields);
                first.is_partial = arms[0].is_partial;
                self.named.push((
                    self.tree.name(own.name).into_owned(),
                    first.renamed(self.tree, &own.columns),
                ));
            }
            for part in &parts[1..] {
                arms.push(self.select(&self.tree[*part], &[])?);
            }
            self.named.truncate(named);
            let decimals = decimal_columns(&arms);
            let is_new = |at: &usize| !known.contains(at) && !arms[0].fields[*at].ty.is_decimal();
            let is_settled = own.is_none() || !decimals.iter().any(is_new);
            if is_settled || tries == TRIES_MAX {
                self.is_partial |= !is_settled;
                self.share_types(&mut arms, parts, &decimals, own.is_some());
                self.order_by_positions(id, &arms);
                return Ok(arms);
            }
            // The later parts have taken a decimal of their own rows for a plain number.
            self.recursive_decimals.entry(id.0).or_default().extend(decimals);
            self.has_mixed_decimals = true;
            self.edits.truncate(edits);
            self.definitions.truncate(definitions);
        }
    }

    fn reads_itself(&self, common: &Common) -> bool {
        let tree = self.tree;
        let name = tree.name(common.name);
        let mut sources = tree[common.query].parts.iter().flat_map(|part| &tree[*part].from);
        sources.any(|join| tree[join.source].table().is_some_and(|it| tree.is_named(it, &name)))
    }

    /// Makes decimals of the numbers in these columns, and gives a leading NULL a collation.
    fn share_types(
        &mut self,
        arms: &mut [Relation],
        parts: &[SelectId],
        decimals: &[usize],
        is_recursive: bool,
    ) {
        let mut around = self.collate_nulls(arms);
        for (at, (arm, part)) in arms.iter_mut().zip(parts).enumerate() {
            for column in decimals {
                let field = &mut arm.fields[*column];
                // The conditions that read a result by its alias must still get its number.
                let is_read =
                    field.values.iter().any(|it| self.bindings.notes[it.id.0].is_read_by_alias);
                if !field.values.is_empty() && !is_read {
                    self.share_decimal(field, at == 0);
                } else if needs_decimal(&field.ty, at == 0) {
                    self.has_mixed_decimals |= field.values.is_empty();
                    field.values.iter_mut().for_each(|it| it.form = Form::Other);
                    self.read_exactly(field.definition.take());
                    field.ty = if matches!(field.ty, Ty::Null) { Ty::Null } else { Ty::Decimal };
                    around.insert(*column, self.enclosure());
                }
            }
            match std::mem::take(&mut around) {
                around if around.is_empty() => {}
                // SQLite takes no recursive reference in a subquery.
                _ if is_recursive && at > 0 => self.is_partial = true,
                around => self.wrap_columns(*part, arm, around),
            }
        }
    }

    /// Gives each NULL of the first part the collation of the column that follows it. Returns the
    /// edits for the columns of `*`.
    fn collate_nulls(&mut self, arms: &[Relation]) -> Around {
        let mut around = Around::new();
        let known =
            arms[0].fields.iter().enumerate().filter(|_| arms.iter().all(|it| !it.is_partial));
        for (at, field) in known.filter(|(_, field)| matches!(field.ty, Ty::Null)) {
            let mut types = arms.iter().filter_map(|arm| Some(&arm.fields.get(at)?.ty));
            let column = types.find(|ty| !matches!(ty, Ty::Null)).and_then(Ty::column);
            let Some(column) = column.filter(|it| it.collation() != "BINARY" && !it.is_decimal())
            else {
                continue;
            };
            let edit = ("(".to_owned(), format!(") COLLATE {}", column.collation()));
            match field.values.first() {
                Some(value) => self.edits.wrap(value.span, edit.0, edit.1),
                None => drop(around.insert(at, edit)),
            }
        }
        around
    }

    /// Makes a subquery of a `SELECT` whose own results cannot be edited, as those of `*`.
    fn wrap_columns(&mut self, part: SelectId, arm: &Relation, mut around: Around) {
        let column = |(at, field): (usize, &Field)| {
            let (before, after) = around.remove(&at).unwrap_or_default();
            format!("{before}c{at}{after} AS {}", quote_name(&field.name))
        };
        let columns: Vec<String> = arm.fields.iter().enumerate().map(column).collect();
        let span = self.tree[part].span;
        self.select_from(span, &columns);
        self.edits.wrap(span, "SELECT * FROM (", ")");
    }

    /// Makes a query the table of another, which reads its columns as `c0`, `c1` and so on.
    pub(super) fn select_from(&mut self, query: Span, columns: &[String]) {
        let names: Vec<String> = (0..columns.len()).map(|at| format!("c{at}")).collect();
        let before = format!("WITH quorate_items({}) AS (", names.join(", "));
        self.edits.wrap(
            query,
            before,
            format!(") SELECT {} FROM quorate_items", columns.join(", ")),
        );
    }

    /// Makes decimals of the numbers among the values of a column. `is_first` if they begin it.
    pub(super) fn share_decimal(&mut self, field: &mut Field, is_first: bool) {
        for (row, value) in field.values.iter_mut().enumerate() {
            let is_first = is_first && row == 0;
            if needs_decimal(&value.ty, is_first) {
                self.enclose_leniently(value);
                value.ty = if matches!(value.ty, Ty::Null) { Ty::Null } else { Ty::Decimal };
                value.form = Form::Other;
            } else if is_first && matches!(value.ty, Ty::Text) {
                self.edits.wrap(value.span, "(", format!(") COLLATE {COLLATION}"));
            }
        }
        field.ty = field.values.iter().fold(Ty::Null, |ty, it| ty.or(it.ty.clone()));
    }

    /// SQLite finds a term of a compound's order among the results, which an edit may change.
    fn order_by_positions(&mut self, id: QueryId, arms: &[Relation]) {
        let tree = self.tree;
        let is_edited = self.edits.touches(tree[id].span);
        for term in tree[id].order.iter().filter(|_| is_edited) {
            let inner = tree.uncollated(term.value);
            let is_same = |field: &Field| match (field.values.first(), tree.node(inner)) {
                (Some(value), _) => tree.are_same(inner, tree.uncollated(value.id)),
                (None, Node::Column { table: Some(table), name }) => {
                    tree.is_named(*name, &field.name) && tree.is_named(*table, &field.qualifier)
                }
                _ => false,
            };
            let is_alias = |field: &Field| {
                let Node::Column { table: None, name } = *tree.node(inner) else { return false };
                field.is_alias && tree.is_named(name, &field.name)
            };
            let position = arms.iter().take_while(|arm| !arm.is_partial).find_map(|arm| {
                arm.fields.iter().position(is_alias).or_else(|| arm.fields.iter().position(is_same))
            });
            if let Some(position) = position.filter(|_| self.position_in(inner).is_none()) {
                self.edits.replace(tree[inner].span, (position + 1).to_string());
            }
        }
    }

    /// The result of a query, as other queries see it.
    pub(super) fn combine(&mut self, id: QueryId, mut arms: Vec<Relation>) -> Relation {
        let definitions = self.define(id, &arms);
        let mut result = arms.remove(0);
        for (arm, operator) in arms.iter().zip(&self.tree[id].operators) {
            match operator {
                Compound::Union | Compound::UnionAll => self.unite(&mut result, arm),
                Compound::Except | Compound::Intersect => self.compare_arms(&mut result, arm),
            }
        }
        for (field, definition) in result.fields.iter_mut().zip(definitions) {
            field.definition = definition;
            field.values = Vec::new();
            field.bound = None;
        }
        result
    }

    fn unite(&mut self, result: &mut Relation, other: &Relation) {
        let is_known = !result.is_partial && !other.is_partial;
        result.parameter = result.parameter.or(other.parameter);
        for (at, field) in result.fields.iter_mut().enumerate() {
            let unknown = Field::new("", Ty::Unknown);
            let theirs = other.fields.get(at).filter(|_| is_known).unwrap_or(&unknown);
            field.has_text_affinity |= theirs.has_text_affinity;
            let constant =
                |it: &Field| if let [only] = &it.values[..] { self.constant(only) } else { None };
            let is_text = |ty: &Ty| ty.column().is_some_and(|it| it.is_text());
            let is_risky = field.ty.is_temporal() && is_text(&theirs.ty);
            let can_return = |value| field.ty.can_return(&value);
            if constant(field).is_some_and(|value| theirs.ty.holds(&value)) {
                field.ty = theirs.ty.clone();
            } else if !constant(theirs).is_some_and(can_return) {
                // A column of text has values of its own, which spell nothing.
                let both = [&field.ty, &theirs.ty];
                let has_text = both.into_iter().any(is_text);
                field.ty = match has_text {
                    true => field.ty.clone().or(theirs.ty.clone()),
                    false => mixture(both.into_iter()),
                };
            }
            field.values.clear();
            if is_risky {
                self.warn(TIMES_BEFORE_TEXT);
            }
        }
    }

    /// `EXCEPT` and `INTERSECT` return values of the left side, so only the right is converted.
    fn compare_arms(&mut self, left: &mut Relation, right: &Relation) {
        let is_known = !left.is_partial && !right.is_partial;
        let pairs = left.fields.iter_mut().zip(&right.fields);
        for (own, other) in pairs.filter(|_| is_known) {
            if matches!(own.ty, Ty::Null) && other.ty.is_decimal() {
                own.ty = Ty::Decimal;
            }
            let is_typed = own.ty.column().is_some_and(|column| !column.is_text());
            if other.values.is_empty() || !is_typed {
                self.compare_unconverted(&own.ty, &other.ty, "EXCEPT or INTERSECT");
            }
            for value in other.values.iter().filter(|_| is_typed) {
                self.convert_for(&value.in_place(own.ty.clone()), [value]);
            }
        }
    }
}

/// The positions at which a part has a decimal.
fn decimal_columns(arms: &[Relation]) -> Vec<usize> {
    let is_known =
        arms.iter().all(|arm| !arm.is_partial && arm.fields.len() == arms[0].fields.len());
    let columns = (0..arms[0].fields.len()).filter(|_| is_known);
    columns.filter(|at| arms.iter().any(|arm| arm.fields[*at].ty.is_decimal())).collect()
}

/// NULL needs only the collation, and only in the first place.
fn needs_decimal(ty: &Ty, is_first: bool) -> bool {
    match ty.plain() {
        Ty::Null => is_first,
        plain => !matches!(plain, Ty::Text | Ty::Blob),
    }
}
