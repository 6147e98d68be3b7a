//! Carries a `RENAME` into the session's temporary views. It never resolves a name itself.
//!
//! The statement has run on a catalog that has copies of the views, so SQLite has rewritten those.
//! They replace the session's own inside SQLite's transaction, so a rollback restores the old ones.
//! As in SQLite, the views of other sessions stay as they are.

use crate::edit::Step;
use crate::guard::Guarded;
use crate::syntax::{Edits, ExprId, Node, Tokens, Tree, quote_text};
use crate::tables::{STORED, Table};
use crate::{Error, Session, quote_name};

/// A temporary view, with its `CREATE VIEW` as SQLite keeps it.
#[derive(PartialEq)]
pub(super) struct View {
    name: String,
    sql: String,
}

impl Session {
    /// The views that the step changes, with their new text. The step has run on `catalog`.
    pub(super) fn renamed_views(
        &self,
        catalog: &Guarded,
        table: &Table,
        step: &Step,
    ) -> Result<Vec<View>, Error> {
        if !self.has_temporary || !matches!(step, Step::Rename { .. } | Step::RenameField { .. }) {
            return Ok(Vec::new());
        }
        let old = views_of(&self.main)?;
        let mut views = views_of(catalog)?;
        for view in &mut views {
            view.sql = with_renamed_conversions(&view.sql, table, step)?;
        }
        views.retain(|view| !old.contains(view));
        Ok(views)
    }

    /// Replaces the views, and keeps them only if `commit` succeeds. They come first because the
    /// commit could not be taken back if an interrupt stopped their replacement.
    pub(super) fn commit_with_views<T, E>(
        &mut self,
        views: &[View],
        commit: impl FnOnce(&mut Session) -> Result<T, E>,
    ) -> Result<Result<T, E>, Error> {
        if views.is_empty() {
            return Ok(commit(self));
        }
        self.is_stale = true;
        self.explicit.iter_mut().for_each(|explicit| explicit.has_defined_temporary = true);
        self.main.run("SAVEPOINT views")?;
        let replaced = views.iter().try_for_each(|view| {
            self.main.run(&format!("DROP VIEW temp.{}", quote_name(&view.name)))?;
            self.main.run(&as_temporary(&view.sql))
        });
        let result = replaced.map(|()| commit(self));
        // After an interrupt SQLite has rolled its transaction back, with the savepoint.
        if !self.main.connection.is_autocommit() {
            if !matches!(result, Ok(Ok(_))) {
                self.main.run("ROLLBACK TO views")?;
            }
            self.main.run("RELEASE views")?;
        }
        result.map_err(|error| self.follow_sqlite(error))
    }
}

/// The statement that creates a temporary object again. SQLite keeps its text without `TEMP`.
pub(super) fn as_temporary(sql: &str) -> String {
    match Tokens::new(sql).nth(1) {
        Some(kind) if kind.is_any(&["TABLE", "VIEW"]) => {
            format!("CREATE TEMP {}", &sql[kind.start..])
        }
        _ => sql.to_owned(),
    }
}

fn views_of(connection: &Guarded) -> Result<Vec<View>, Error> {
    const ALL: &str = "SELECT name, sql FROM sqlite_temp_master WHERE type = 'view' ORDER BY rowid";
    connection.trusted(|it| {
        it.prepare(ALL)?
            .query_map([], |row| Ok(View { name: row.get(0)?, sql: row.get(1)? }))?
            .collect()
    })
}

/// A call of [`STORED`] names its table and column in literals, which SQLite does not rename.
fn with_renamed_conversions(sql: &str, table: &Table, step: &Step) -> Result<String, Error> {
    let tree = Tree::parse(sql)?;
    let mut edits = Edits::new(&tree);
    for expression in &tree.expressions {
        let Node::Call(call) = &expression.node else { continue };
        let [_, of_table, of_column] = call.arguments[..] else { continue };
        let is_literal = |id: ExprId, name: &str| tree.text(tree[id].span) == quote_text(name);
        if !tree.is_named(call.name, STORED) || !is_literal(of_table, &table.name) {
            continue;
        }
        let column = (0..table.visible).find(|at| is_literal(of_column, &table.columns[*at].name));
        match step {
            Step::Rename { new } => edits.replace(tree[of_table].span, quote_text(new)),
            Step::RenameField { name, new }
                if column.is_some_and(|at| table.field(at).name == *name) =>
            {
                edits.replace(tree[of_column].span, quote_text(new));
            }
            _ => {}
        }
    }
    Ok(if edits.is_empty() { sql.to_owned() } else { edits.apply() })
}
