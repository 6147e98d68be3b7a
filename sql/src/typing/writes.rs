//! INSERT, UPDATE and DELETE, whose values take their form from the columns that they go to.

use super::expressions::{Expression, Form};
use super::scopes::{Relation, Scope};
use super::{Ty, Typer};
use crate::Error;
use crate::syntax::{Assignment, ExprId, Node, Operator, Verb, Write};

impl Typer<'_, '_> {
    /// Returns the result of `RETURNING`.
    pub(super) fn write(&mut self, write: &Write) -> Result<Relation, Error> {
        self.with(&write.with)?;
        let target = self.stored_table(write.target)?;
        let column =
            |name: &usize| target.find(&self.tree.name(*name)).map_or(Ty::Unknown, |it| it.ty);
        if let Some(rows) = write.rows {
            let targets: Vec<Ty> = match &write.columns {
                Some(names) => names.iter().map(column).collect(),
                None => target.types().unwrap_or_default(),
            };
            let result = self.query_for(rows, None, &targets)?;
            self.assign_all(&targets, &result);
        }
        let source = &self.tree[write.target];
        let name =
            |token: Option<usize>| self.tree.name(token.expect("it is a table")).into_owned();
        let own_name = name(source.table());
        let mut tables = vec![(name(source.qualifier()), target.clone())];
        if write.verb == Verb::Insert {
            tables.push(("excluded".to_owned(), target.clone()));
        }
        self.scopes.push(Scope::of(tables));
        self.joins(&write.from)?;
        self.change(&target, &write.assignments, write.filter)?;
        for upsert in &write.upserts {
            self.change(&target, &upsert.assignments, upsert.filter)?;
        }
        self.scopes = vec![Scope::of(vec![(own_name, target)])];
        self.results(&write.returning)
    }

    fn change(
        &mut self,
        target: &Relation,
        assignments: &[Assignment],
        filter: Option<ExprId>,
    ) -> Result<(), Error> {
        for assignment in assignments {
            let column =
                |name: &usize| target.find(&self.tree.name(*name)).map_or(Ty::Unknown, |it| it.ty);
            let columns: Vec<Ty> = assignment.columns.iter().map(column).collect();
            let value = self.expression(assignment.value)?;
            let values = match &value.form {
                Form::Query(result) => {
                    self.assign_all(&columns, result);
                    continue;
                }
                Form::Row(all) => &all[..],
                _ => std::slice::from_ref(&value),
            };
            for (column, value) in columns.iter().zip(values) {
                self.assign_text(column, value);
                if column.is_decimal() {
                    self.make_value_exact(value.id);
                }
            }
        }
        let mut terms = Vec::from_iter(filter);
        while let Some(term) = terms.pop() {
            match *self.tree.node(term) {
                Node::Binary { left, operator: Operator::And | Operator::Or, right } => {
                    terms.extend([left, right])
                }
                _ => self.note(term).selects_rows = true,
            }
        }
        filter.map_or(Ok(()), |filter| self.expression(filter).map(drop))
    }

    /// The rows of a query are written to columns of these types.
    fn assign_all(&mut self, columns: &[Ty], result: &Relation) {
        for (column, field) in columns.iter().zip(&result.fields) {
            self.count_read(field.definition);
            if column.is_decimal() && !result.is_partial {
                self.read_exactly(field.definition);
            }
        }
    }

    /// A decimal that is written to a column of plain text keeps its digits.
    pub(super) fn assign_text(&mut self, column: &Ty, value: &Expression) {
        let Ty::Column(table, at) = column else { return };
        if !table.columns[*at].is_text() || column.is_decimal() {
            return;
        }
        self.want_text(value, false);
        let mut keys = table.indexes.iter().filter(|it| it.is_unique).flat_map(|it| &it.parts);
        if keys.any(|part| table.original(part.0) == *at) {
            // The write looks for a row with that spelling, and warns.
            self.old_spelling(column, value);
        }
    }
}
