//! A second SQLite connection with an empty ordinary table for each class.
//!
//! A virtual table has no defaults, keys or indexes that SQLite could show. Here `sqlite_master`
//! and the pragmas have them all, and SQLite parses and checks DDL as it would for its own tables.

use std::sync::Arc;

use crate::guard::Guarded;
use crate::tokens::Tokens;
use crate::{Error, ErrorKind, Session};

impl Session {
    /// The catalog of the current tables, made when it is first wanted.
    pub(crate) fn catalog(&mut self) -> Result<&Guarded, Error> {
        let catalog = match self.catalog.take() {
            Some(catalog) => catalog,
            None => self.new_catalog()?,
        };
        Ok(self.catalog.insert(catalog))
    }

    pub(crate) fn new_catalog(&self) -> Result<Guarded, Error> {
        let catalog = Guarded::open(&Arc::clone(&self.context.interrupt))?;
        let temporary: Vec<String> = self.main.trusted(|main| {
            let sql = "SELECT sql FROM sqlite_temp_master WHERE sql NOT NULL ORDER BY rowid";
            main.prepare(sql)?.query_map([], |row| row.get(0))?.collect()
        })?;
        // SQLite keeps the text of a temporary object without that word.
        let temporary = temporary.into_iter().map(|sql| match Tokens::new(&sql).nth(1) {
            Some(kind) if kind.is_any(&["TABLE", "VIEW"]) => {
                format!("CREATE TEMP {}", &sql[kind.start..])
            }
            _ => sql,
        });
        for sql in self.tables.all.iter().flat_map(|table| table.statements()).chain(temporary) {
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
