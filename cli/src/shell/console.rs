//! Runs statements and dot commands, typed or from a script, and prints their results.

use std::io::{BufRead, Read as _, Write as _};
use std::time::Instant;

use quorate::Dictionary;

use super::autoids::{self, Inserts};
use super::options::{Mode, Printing};
use super::screen::Screen;
use super::script::{Piece, Splitter};
use super::statement::Sql;
use super::table::Table;
use super::target::Target;
use super::{commands, dump};
use crate::failure::Failure;
use crate::interrupt;
use crate::output;
use crate::source;
use crate::terminal::Look;
use crate::transfer::datum::Datum;
use crate::transfer::export::Writer;
use crate::transfer::options::Format;

/// A script that reads itself ends here.
const SCRIPTS_MAX: usize = 16;

/// More than the largest record takes as a statement.
const STATEMENT_BYTES_MAX: usize = 256 << 20;

/// A session with the settings that dot commands change.
pub(super) struct Console<'d> {
    pub(super) sql: Sql<'d>,
    pub(super) mode: Mode,
    pub(super) has_timer: bool,
    pub(super) has_pager: bool,
    pub(super) has_prompt: bool,
    /// The height of the terminal, in lines; None without a prompt.
    pub(super) height: Option<usize>,
    pub(super) is_ended: bool,
    open_scripts: usize,
    /// The last piece was the schema of a dump, or a `CREATE` that repeats that schema.
    is_declared: bool,
    /// The next statements are those of a dump, and may need new autoids.
    inserts: Option<Inserts>,
}

impl<'d> Console<'d> {
    pub(super) fn new(
        target: &'d Target,
        printing: &Printing,
        has_prompt: bool,
    ) -> Result<Console<'d>, Failure> {
        interrupt::catch(has_prompt);
        Ok(Console {
            sql: Sql::new(target)?,
            mode: printing.mode(),
            has_timer: printing.timer,
            has_pager: true,
            has_prompt,
            height: None,
            is_ended: false,
            open_scripts: 0,
            is_declared: false,
            inserts: None,
        })
    }

    pub(super) fn dictionary(&self) -> &'d Dictionary {
        self.sql.opened.database.dictionary()
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.sql.is_in_transaction()
    }

    /// Refuses a command that has transactions of its own, and so would not see the open one.
    pub(super) fn expect_no_transaction(&self, command: &str) -> Result<(), Failure> {
        if !self.is_in_transaction() {
            return Ok(());
        }
        Err(Failure::new(format!(
            "{command} cannot run in a transaction. Run COMMIT or ROLLBACK first"
        )))
    }

    /// Runs the typed or pasted text, up to the first error. False if there was one.
    pub(super) fn run_typed(&mut self, pieces: &[Piece]) -> bool {
        interrupt::lower();
        if !pieces.is_empty()
            && let Some(why) = source::lasting_lag(&self.sql.opened.database)
        {
            source::warn_of_lag(&why);
        }
        for (at, piece) in pieces.iter().enumerate() {
            let was_in_transaction = self.is_in_transaction();
            let Err(failure) = self.run(piece, None) else { continue };
            failure.show();
            if was_in_transaction && !self.is_in_transaction() && !failure.is_in_doubt {
                output::note("note: the transaction was rolled back");
            }
            if at + 1 < pieces.len() {
                output::note("note: the remaining statements were not run");
            }
            return false;
        }
        true
    }

    /// Runs a script up to its first error. `name` is that of its file.
    pub(super) fn run_script(
        &mut self,
        script: &mut dyn BufRead,
        name: Option<&str>,
    ) -> Result<(), Failure> {
        if self.open_scripts == SCRIPTS_MAX {
            return Err(Failure::new(format!(
                "scripts are nested more than {SCRIPTS_MAX} deep. Check for a recursive .read"
            )));
        }
        self.open_scripts += 1;
        let done = self.run_lines(script, name);
        self.open_scripts -= 1;
        self.inserts = None;
        done
    }

    fn run_lines(&mut self, script: &mut dyn BufRead, name: Option<&str>) -> Result<(), Failure> {
        let (mut splitter, mut line) = (Splitter::default(), String::new());
        for number in 1_u64.. {
            let failed = |why: &dyn std::fmt::Display| {
                Failure::new(format!("{}, line {number}: {why}", name.unwrap_or("the argument")))
            };
            line.clear();
            let mut limited = script.take(STATEMENT_BYTES_MAX as u64 + 1);
            let length = limited.read_line(&mut line).map_err(|error| failed(&error))?;
            interrupt::check().map_err(Failure::new)?;
            if length + splitter.pending().len() > STATEMENT_BYTES_MAX {
                return Err(failed(&"the statement is longer than 256 MiB"));
            }
            let pieces = match length {
                0 => splitter.finish().into_iter().collect(),
                _ if number == 1 => splitter.feed(line.trim_start_matches('\u{feff}')),
                _ => splitter.feed(&line),
            };
            pieces.iter().try_for_each(|piece| self.run(piece, name))?;
            if length == 0 || self.is_ended {
                break;
            }
        }
        Ok(())
    }

    fn run(&mut self, piece: &Piece, script: Option<&str>) -> Result<(), Failure> {
        let inserts = self.inserts.take();
        interrupt::check().map_err(Failure::new)?;
        self.is_declared &= dump::is_repetition(&piece.text);
        // A file takes the dump of classes as SQLite does, without its comments.
        let is_comment = self.sql.file.is_some() && piece.text.starts_with("--");
        if self.is_ended || self.is_declared || is_comment {
            return Ok(());
        }
        if let Some(words) = piece.text.strip_prefix(autoids::MARK) {
            self.sql.with_records()?;
            self.inserts = Inserts::after(self, words);
            return Ok(());
        }
        let done = match piece.text.strip_prefix(dump::DECLARATION) {
            Some(classes) => dump::declare(self, classes).map(|()| self.is_declared = true),
            None if piece.text.starts_with('.') => commands::run(self, &piece.text),
            None => match inserts {
                Some(inserts) => inserts.run(self, &piece.text).map(|next| self.inserts = next),
                None => self.statement(&piece.text),
            },
        };
        if self.has_prompt && done.as_ref().is_err_and(|failure| failure.is_closed_pipe) {
            return Ok(()); // the user has left the pager
        }
        done.map_err(|mut failure| {
            if let Some(script) = script.filter(|_| !piece.text.starts_with(".read")) {
                failure.message = format!("{script}, line {}: {}", piece.line, failure.message);
            }
            failure
        })
    }

    pub(super) fn statement(&mut self, text: &str) -> Result<(), Failure> {
        let (start, mut printer) = (Instant::now(), self.printer());
        let changed = self.sql.run(text, &mut printer)?;
        let elapsed = start.elapsed();
        printer.end()?;
        if let Some(changed) = changed.filter(|_| self.has_prompt && self.open_scripts == 0) {
            output::note(&format!("{} changed", crate::transfer::rows(changed)));
        }
        if self.has_timer {
            output::note(&format!("time: {:.3} ms", elapsed.as_secs_f64() * 1e3));
        }
        Ok(())
    }

    pub(super) fn screen(&self) -> Screen {
        Screen::new(self.height.filter(|_| self.has_pager))
    }

    pub(super) fn printer(&self) -> Printer {
        Printer { mode: self.mode, screen: self.screen(), shape: None }
    }
}

/// Prints one result in the chosen mode.
pub(super) struct Printer {
    mode: Mode,
    screen: Screen,
    shape: Option<Shape>,
}

enum Shape {
    Table(Table),
    Data(Writer),
}

impl Printer {
    pub(super) fn begin(&mut self, names: &[String]) -> Result<(), Failure> {
        let look = Look::now();
        let mut data = |shape| Writer::begin(&mut self.screen, shape, names, look.width.is_some());
        self.shape = Some(match self.mode {
            Mode::Table | Mode::Line => {
                Shape::Table(Table::new(names, look, self.mode == Mode::Line))
            }
            Mode::Csv => Shape::Data(data((Format::Csv, ','))?),
            Mode::Tsv => Shape::Data(data((Format::Csv, '\t'))?),
            Mode::Json => Shape::Data(data((Format::Json, ','))?),
            Mode::Jsonl => Shape::Data(data((Format::Jsonl, ','))?),
        });
        Ok(())
    }

    pub(super) fn row(&mut self, row: &[Datum]) -> Result<(), Failure> {
        match &mut self.shape {
            Some(Shape::Table(table)) => table.row(&mut self.screen, row)?,
            Some(Shape::Data(writer)) => writer.row(&mut self.screen, row)?,
            None => {}
        }
        Ok(())
    }

    pub(super) fn end(mut self) -> Result<(), Failure> {
        match self.shape {
            Some(Shape::Table(table)) => table.end(&mut self.screen)?,
            Some(Shape::Data(writer)) => _ = writer.end(&mut self.screen)?,
            None => {}
        }
        Ok(self.screen.flush()?)
    }
}
