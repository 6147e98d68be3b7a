//! The autoids of a dump that is being loaded.
//!
//! The inserts of a dump give the autoid first, and stand between two comments. An empty table
//! keeps these numbers. Among other rows they may be taken, so there the shell asks for new ones,
//! with a warning. Statements outside of the comments are never changed.

use quorate::schema::{Type, is_name_char};
use quorate_sql::quote_name;

use super::console::Console;
use crate::failure::Failure;
use crate::terminal::fitted;
use crate::{output, transfer};

/// The start of both comments. It goes on with `begin TABLE` or `end`.
pub(super) const MARK: &str = "-- quorate autoids:";

/// The name of a table in the comment. Any but a plain one is JSON text, which has no line ends.
pub(super) fn spelled(table: &str) -> String {
    let is_plain = !table.is_empty() && table.chars().all(is_name_char);
    if is_plain { table.to_owned() } else { serde_json::Value::from(table).to_string() }
}

/// The inserts of one table.
pub(super) struct Inserts {
    table: String,
    /// The text with which each of them begins.
    start: String,
    /// False until the first row, if that row is to try its own number.
    is_renumbered: bool,
}

impl Inserts {
    /// Obeys the words behind [`MARK`], on a database that has its records here. None if the next
    /// statements run as they are.
    pub(super) fn after(console: &mut Console<'_>, words: &str) -> Option<Inserts> {
        let name = words.trim().strip_prefix("begin ")?;
        let name = &serde_json::from_str(name).unwrap_or_else(|_| name.to_owned());
        // If the table is missing, the first insert says so.
        let table = console.sql.tables(std::slice::from_ref(name)).ok()?.pop()?;
        let (column, _) = table.columns.iter().find(|(_, field)| field.ty == Type::Autoid)?;
        let start = format!("INSERT INTO {} ({}", quote_name(name), quote_name(column));
        let mut inserts = Inserts { table: table.name, start, is_renumbered: false };
        if transfer::is_empty(&console.sql.opened.database, &table.class) == Some(false) {
            inserts.renumber("the table already has rows");
        }
        Some(inserts)
    }

    /// Runs the next statement. None if those behind it run as they are.
    pub(super) fn run(
        mut self,
        console: &mut Console<'_>,
        text: &str,
    ) -> Result<Option<Inserts>, Failure> {
        let Some(renumbered) = self.without_autoid(text) else {
            console.statement(text)?;
            return Ok(matches!(text, "BEGIN;" | "COMMIT;").then_some(self));
        };
        if !self.is_renumbered {
            // The numbers ascend, so a table that takes the first one takes them all.
            let mut printer = console.printer();
            let refusal = console.sql.insert_with_autoid(text, &mut printer)?;
            let Some(why) = refusal else { return Ok(None) };
            self.renumber(&why);
        }
        console.statement(&renumbered)?;
        Ok(Some(self))
    }

    /// The statement with `NULL` for its autoid, if it is one of these inserts.
    fn without_autoid(&self, text: &str) -> Option<String> {
        text.get(..self.start.len()).filter(|start| start.eq_ignore_ascii_case(&self.start))?;
        let (head, values) = text.split_once("\") VALUES (")?;
        let rest = values.trim_start_matches(|char: char| char.is_ascii_digit());
        (rest.len() < values.len()).then(|| format!("{head}\") VALUES (NULL{rest}"))
    }

    fn renumber(&mut self, why: &str) {
        self.is_renumbered = true;
        output::note(&fitted(&format!(
            "warning: the dump's rows of {} get new autoids ({why}), so other tables that store \
             the old numbers now refer to the wrong rows. To keep the numbers, load the dump into \
             a new database",
            self.table
        )));
    }
}
