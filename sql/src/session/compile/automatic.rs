//! When a statement must run without SQLite's automatic indexes. It never chooses a class's plan.
//!
//! SQLite joins a subquery that it has stored by an index that it builds for the occasion. It takes
//! the keys as they are, but converts each value that it looks for by the column's affinity. A
//! `uint8` from 2^63 on is text in a column of numeric affinity, so its key is never found.
//!
//! Without that index the join takes quadratic time. So a statement loses it only while one of the
//! `uint8` columns that it reads holds such a number.

use std::rc::Rc;

use quorate::schema::Type;

use crate::error::engine;
use crate::guard::Facts;
use crate::plan::WideColumns;
use crate::sqlite::Statement;
use crate::syntax::Tokens;
use crate::tables::keys::read;
use crate::{Error, Session, SqlValue};

impl Session {
    /// Compiles a statement. If it has an automatic index on a `uint8`, the planning notes the
    /// columns from which those keys may come.
    pub(crate) fn compile_noting_keys(&self, sql: &str) -> Result<(Statement, Facts), Error> {
        let (statement, facts) = self.main.compile(sql)?;
        // One query is stored, and another joins it.
        let columns = if facts.queries > 1 { self.wide_columns(&facts) } else { Vec::new() };
        if !columns.is_empty() && self.has_wide_index(sql)? {
            self.context.planning.borrow_mut().wide_keys.extend(columns);
        }
        Ok((statement, facts))
    }

    /// Switches the automatic indexes off if they could lose rows of the current statement. True if
    /// it did; [`Session::refresh`] then switches them on again.
    pub(super) fn drop_unsafe_indexes(&mut self) -> Result<bool, Error> {
        if !self.has_great_key()? {
            return Ok(false);
        }
        self.is_stale = true;
        self.main.run("PRAGMA automatic_index = OFF").map(|()| true)
    }

    fn wide_columns(&self, facts: &Facts) -> WideColumns {
        let mut reads: Vec<_> = facts.reads.iter().collect();
        reads.sort_unstable();
        reads.dedup();
        let wide = |(table, name): &(String, String)| {
            let table = self.tables.find_read(table)?;
            let at = table.columns.iter().position(|column| column.name == *name)?;
            (table.columns[at].ty == Type::Unsigned(8)).then(|| (Rc::clone(table), at))
        };
        reads.into_iter().filter_map(wide).collect()
    }

    /// True if a key of an automatic index has the collation of a `uint8`, under either name.
    fn has_wide_index(&self, sql: &str) -> Result<bool, Error> {
        // The columns of EXPLAIN with an instruction's name, and with the collations of its keys.
        const OPCODE: usize = 1;
        const P4: usize = 5;
        let Some(first) = Tokens::new(sql).find(|token| !token.is(";")) else { return Ok(false) };
        if first.is("EXPLAIN") {
            return Ok(false); // it reads no rows
        }
        let (mut program, _) = self.main.compile(&format!("EXPLAIN {}", &sql[first.start..]))?;
        while program.step()? {
            if let (SqlValue::Text(opcode), SqlValue::Text(keys)) =
                (program.value(OPCODE), program.value(P4))
                && opcode == "OpenAutoindex"
                && (keys.contains("unsigned") || keys.contains("digits"))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn has_great_key(&self) -> Result<bool, Error> {
        for (table, at) in &self.cache.current().wide_keys {
            let (open, column) = (self.context.use_open()?, &table.columns[*at]);
            let rows = open.transaction().scan(&table.class().name).map_err(engine)?;
            for (step, (_, record)) in rows.enumerate() {
                self.context.interrupt.at_step(step)?;
                if matches!(read(column, &record), SqlValue::Text(_)) {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}
