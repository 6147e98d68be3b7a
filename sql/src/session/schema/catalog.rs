//! A second SQLite connection with an empty ordinary table for each class.
//!
//! A virtual table has no defaults, keys or indexes that SQLite could show. Here `sqlite_master`
//! and the pragmas have them all, and SQLite parses and checks DDL as it would for its own tables.

use std::sync::Arc;

use crate::guard::Guarded;
use crate::session::schema::views::as_temporary;
use crate::syntax::Tree;
use crate::tables::{Dialect, Table};
use crate::{Error, ErrorKind, Session, vtab};

impl Session {
    /// The catalog of the current tables, made when it is first wanted.
    pub(crate) fn catalog(&mut self) -> Result<&Guarded, Error> {
        let catalog = match self.catalog.take() {
            Some(catalog) => catalog,
            None => self.new_catalog(|_| true)?,
        };
        Ok(self.catalog.insert(catalog))
    }

    /// A catalog for one DDL statement. It has only the tables that the statement names, by their
    /// own name or that of an index: SQLite takes long to create each one.
    pub(crate) fn catalog_for(&self, tree: &Tree<'_>) -> Result<Guarded, Error> {
        let names: Vec<_> = tree.names().collect();
        let is_named = |own: &str| names.iter().any(|name| name.eq_ignore_ascii_case(own));
        // SQLite names the indexes of keys itself.
        let has_all = names.iter().any(|name| name.to_ascii_lowercase().starts_with("sqlite_"));
        self.new_catalog(|table| {
            has_all
                || is_named(&table.name)
                || table.indexes.iter().any(|index| is_named(&index.name))
        })
    }

    /// With temporary objects it has all tables, since SQLite checks views when a table changes.
    fn new_catalog(&self, is_wanted: impl Fn(&Table) -> bool) -> Result<Guarded, Error> {
        let catalog = Guarded::open(&Arc::clone(&self.context.interrupt))?;
        let temporary: Vec<String> = self.main.trusted(|main| {
            let sql = "SELECT sql FROM sqlite_temp_master WHERE sql NOT NULL ORDER BY rowid";
            main.prepare(sql)?.query_map([], |row| row.get(0))?.collect()
        })?;
        let has_all = !temporary.is_empty();
        // Views may name these. No statement on the catalog reads them.
        for function in self.tables.functions.iter().filter(|_| has_all) {
            vtab::set_module(&catalog.connection, &self.context, function, Some(&vtab::READ_ONLY))?;
        }
        let tables = self.tables.all.iter().filter(|table| has_all || is_wanted(table));
        let temporary = temporary.iter().map(|sql| as_temporary(sql));
        for sql in tables.flat_map(|table| table.statements(Dialect::Catalog)).chain(temporary) {
            // SQLite refuses names that start with `sqlite_`, and more than 2000 columns. Such a
            // class is left out, so that the others can be seen.
            match catalog.run(&sql) {
                Err(error)
                    if matches!(error.kind(), ErrorKind::Interrupted | ErrorKind::Memory) =>
                {
                    return Err(error);
                }
                _ => {}
            }
        }
        Ok(catalog)
    }
}
