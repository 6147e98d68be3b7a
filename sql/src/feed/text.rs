//! The text of the query that feeds a write, and the meaning of its results.

use super::takes_digits;
use crate::syntax::{Assignment, Edits, Node, Tree, Verb, Write};
use crate::tables::Table;
use crate::{Error, packed, quote_name};

/// Where the values of a query's row go.
#[derive(Default)]
pub(crate) struct Layout {
    /// The column of each value. One may come twice.
    pub(super) columns: Vec<usize>,
    /// How many values each result has; more than one are [`packed`].
    pub(super) widths: Vec<usize>,
    /// For each column of the table, the position of its value in an INSERT.
    pub(super) positions: Vec<Option<usize>>,
    /// The columns that an UPDATE sets, in the order of the table, each with that position.
    pub(super) assigned: Vec<(usize, usize)>,
    /// Behind the values comes the identity of the row to update or delete.
    pub(super) has_identity: bool,
}

impl Layout {
    /// Returns the query too. A name that is no visible column is refused.
    pub(crate) fn of(
        table: &Table,
        tree: &Tree<'_>,
        write: &Write,
    ) -> Result<(Layout, String), Error> {
        let mut layout = Layout { positions: vec![None; table.visible], ..Layout::default() };
        let query = match write.verb {
            Verb::Insert => layout.insert(table, tree, write)?,
            Verb::Update | Verb::Delete => layout.change(table, tree, write)?,
        };
        Ok((layout, query))
    }

    /// True if the query has as many results as an INSERT has columns.
    pub(crate) fn fits(&self, results: usize) -> bool {
        self.has_identity || results == self.widths.len().max(1)
    }

    pub(crate) fn sets_indexed_column(&self, table: &Table) -> bool {
        self.assigned.iter().any(|(column, _)| table.is_indexed(*column))
    }

    pub(super) fn width(&self) -> usize {
        self.columns.len() + usize::from(self.has_identity)
    }

    fn insert(&mut self, table: &Table, tree: &Tree<'_>, write: &Write) -> Result<String, Error> {
        self.columns = match &write.columns {
            Some(names) => writable(table, tree, names)?,
            None => (0..table.visible).collect(),
        };
        self.widths = vec![1; self.columns.len()];
        // As in SQLite, the first value of a column counts.
        for (position, column) in self.columns.iter().enumerate().rev() {
            self.positions[*column] = Some(position);
        }
        let with = write.with_span.map_or("", |span| tree.text(span));
        let Some(rows) = write.rows.map(|rows| tree[rows].span) else {
            return Ok(format!("{with} SELECT NULL"));
        };
        // The parameters keep their order, so the text needs no numbers for them.
        Ok(match !with.is_empty() && tree.tokens[rows.from].is("WITH") {
            true => format!("{with} SELECT * FROM ({})", tree.text(rows)),
            false => format!("{with} {}", tree.text(rows)),
        })
    }

    fn change(&mut self, table: &Table, tree: &Tree<'_>, write: &Write) -> Result<String, Error> {
        let edits = Edits::new(tree);
        let mut query = write.with_span.map(|span| edits.text_of(span)).unwrap_or_default();
        query += " SELECT ";
        for assignment in &write.assignments {
            for result in self.assign(table, (tree, &edits), assignment)? {
                query.extend([&result, ", "]);
            }
        }
        // As in SQLite, the last assignment to a column counts.
        for (position, column) in self.columns.iter().enumerate() {
            self.positions[*column] = Some(position);
        }
        let positions = self.positions.iter().enumerate();
        self.assigned = positions.filter_map(|(column, at)| Some((column, (*at)?))).collect();
        self.has_identity = true;

        let target = &tree[write.target];
        let alias = quote_name(&tree.name(target.qualifier().expect("it is a table")));
        // Without its schema, the table's name could mean a query of `WITH`.
        let schema = if target.table() == Some(target.span.from) { "main." } else { "" };
        let name = tree.text(target.span);
        query += &format!("{alias}.{} FROM {schema}{name}", table.written_name);
        if let Some(from) = write.from_span {
            query += &match write.from.len() {
                1 => format!(", {}", edits.text_of(from)),
                _ => format!(", ({})", edits.text_of(from)),
            };
        }
        if let Some(filter) = write.filter {
            query.extend([" WHERE ", &edits.text_of(tree[filter].span)]);
        }
        Ok(query)
    }

    /// Returns the results that give the values of one assignment.
    fn assign(
        &mut self,
        table: &Table,
        (tree, edits): (&Tree<'_>, &Edits<'_>),
        assignment: &Assignment,
    ) -> Result<Vec<String>, Error> {
        let columns = writable(table, tree, &assignment.columns)?;
        self.columns.extend(&columns);
        let value = &tree[assignment.value];
        let query = match &value.node {
            _ if columns.len() == 1 => {
                self.widths.push(1);
                return Ok(vec![edits.text_of(value.span)]);
            }
            Node::Row(items) => {
                self.widths.extend(items.iter().map(|_| 1));
                return Ok(items.iter().map(|item| edits.text_of(tree[*item].span)).collect());
            }
            Node::Query(query) => edits.text_of(tree[*query].span),
            _ => format!("VALUES {}", edits.text_of(value.span)),
        };
        self.widths.push(columns.len());
        let names: Vec<String> = (0..columns.len()).map(|at| format!("c{at}")).collect();
        let argument = |(name, column): (&String, &usize)| match takes_digits(table, *column) {
            true => format!("iif(typeof({name}) = 'real', CAST({name} AS TEXT), {name})"),
            false => name.clone(),
        };
        let call = packed::call(&Vec::from_iter(names.iter().zip(&columns).map(argument)));
        let (row, names) = (packed::FUNCTION, names.join(", "));
        let with =
            format!("WITH {row} ({names}) AS MATERIALIZED (SELECT * FROM ({query}) LIMIT 1)");
        Ok(vec![format!("({with} SELECT {call} FROM {row})")])
    }
}

/// The columns with these names.
fn writable(table: &Table, tree: &Tree<'_>, names: &[usize]) -> Result<Vec<usize>, Error> {
    let column = |token: &usize| {
        let name = tree.name(*token);
        let refusal = || Error::refused(format!("{}.{name} is read-only", table.name));
        table.column(&name).ok_or_else(refusal)
    };
    names.iter().map(column).collect()
}
