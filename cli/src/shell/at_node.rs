//! A console's session at the node: one statement from its order to its last row, and what the user
//! is told when the session is lost.
//!
//! A session without a transaction and without temporary tables is replaced silently. A statement
//! then begins again, unless it has printed a row or may have committed.

use std::time::{Duration, Instant};

use quorate::Database;
use quorate_sql::{Carried, SqlValue};

use super::console::Printer;
use super::statement::{datum, warn};
use crate::failure::Failure;
use crate::interrupt;
use crate::statements::{Cause, End, Link, Loss, Order, Problem, Rows, Spelling, State, Step};

/// The pause before a node that gave no session is asked again.
const PAUSE: Duration = Duration::from_millis(100);

pub(super) struct AtNode<'d> {
    link: Link<'d>,
    limit: Duration,
    is_read_only: bool,
    state: State,
}

/// Why a statement has stopped.
pub(super) enum Stop {
    Problem(Problem),
    /// Something beside the statement has failed, such as the output.
    Failed(Failure),
    /// Nothing has happened, and the session can go on with a copy of the data, for this reason.
    Moves(&'static str),
}

/// The number of records of each class, and the names of the SQLite files.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) counts: Vec<(String, u64)>,
    pub(super) files: Vec<String>,
}

/// Takes the columns and the rows of each reply.
type Receiver<'r> = dyn FnMut(Vec<(String, Spelling)>, Rows<'_>) -> Result<(), Stop> + 'r;

/// How far one attempt at a statement has come.
#[derive(Default)]
struct Progress {
    has_rows: bool,
    may_have_committed: bool,
}

impl<'d> AtNode<'d> {
    pub(super) fn new(database: &'d Database, limit: Duration, is_read_only: bool) -> AtNode<'d> {
        AtNode { link: Link::new(database, limit), limit, is_read_only, state: State::default() }
    }

    pub(super) fn is_in_transaction(&self) -> bool {
        self.state.is_in_transaction
    }

    /// What another session needs to take its place; none if no other can.
    pub(super) fn carried(&self) -> Option<Carried> {
        self.state.is_movable().then_some(self.state.carried)
    }

    /// Runs a statement. Gives the number of changed rows if it is one that writes.
    pub(super) fn run(&mut self, text: &str, printer: &mut Printer) -> Result<Option<u64>, Stop> {
        let mut spellings = Vec::new();
        let step = Step::Run { is_read_only: self.is_read_only };
        self.perform(step, text, &mut |columns, mut rows| {
            if !columns.is_empty() {
                let names: Vec<String>;
                (names, spellings) = columns.into_iter().unzip();
                printer.begin(&names).map_err(Stop::Failed)?;
            }
            while let Some(row) = rows.next(spellings.len()).map_err(unreadable)? {
                let data = row.into_iter().zip(&spellings).map(|(value, it)| datum(value, *it));
                printer.row(&data.collect::<Vec<_>>()).map_err(Stop::Failed)?;
            }
            Ok(())
        })
    }

    pub(super) fn survey(&mut self) -> Result<Survey, Stop> {
        let mut survey = Survey::default();
        self.perform(Step::Survey, "", &mut |_, mut rows| {
            while let Some(row) = rows.next(2).map_err(unreadable)? {
                match &row[..] {
                    [SqlValue::Text(class), SqlValue::Integer(count)] => {
                        survey.counts.push((class.to_string(), count.unsigned_abs()));
                    }
                    [SqlValue::Text(file), _] => survey.files.push(file.to_string()),
                    _ => return Err(unreadable("a survey without names")),
                }
            }
            Ok(())
        })?;
        Ok(survey)
    }

    fn perform(
        &mut self,
        step: Step,
        text: &str,
        receive: &mut Receiver<'_>,
    ) -> Result<Option<u64>, Stop> {
        let mut first_loss = None;
        loop {
            let before = self.state;
            let mut progress = Progress::default();
            let result = self.attempt(step, text, receive, &mut progress);
            let is_untouched = before.is_movable() && !progress.has_rows;
            let loss = match result {
                Ok(Err(Stop::Problem(Problem { cause: Cause::NeedsCopy, .. }))) if is_untouched => {
                    self.state = before;
                    return Err(Stop::Moves("the node cannot run this statement"));
                }
                Ok(result) => return result,
                Err(loss) => loss,
            };
            self.state = State { carried: before.carried, ..State::default() };
            let may_repeat = is_untouched && !progress.may_have_committed;
            let has_time = first_loss.get_or_insert_with(Instant::now).elapsed() < self.limit;
            match loss {
                Loss::NoService if may_repeat => {
                    return Err(Stop::Moves("the current node does not run SQL statements"));
                }
                Loss::Gone { .. } if may_repeat && has_time && !interrupt::is_raised() => {
                    std::thread::sleep(PAUSE);
                }
                loss => return Err(Stop::Problem(lost(loss, before, &progress))),
            }
        }
    }

    fn attempt(
        &mut self,
        mut step: Step,
        mut text: &str,
        receive: &mut Receiver<'_>,
        progress: &mut Progress,
    ) -> Result<Result<Option<u64>, Stop>, Loss> {
        let mut may_open = self.state.is_movable();
        loop {
            let order = Order { step, carried: self.state.carried };
            let exchanged = self.link.exchange(&order, text, may_open, &interrupt::is_raised);
            let (reply, rows) = exchanged.inspect_err(|loss| {
                progress.may_have_committed = matches!(step, Step::Commit { .. })
                    && !matches!(loss, Loss::Gone { is_certain: true, .. });
            })?;
            self.state = reply.state.unwrap_or(self.state);
            reply.warnings.iter().for_each(|warning| warn(warning));
            progress.has_rows |= !reply.columns.is_empty();
            if let Err(stop) = receive(reply.columns, Rows::new(&rows)) {
                return self.close(matches!(reply.end, End::More)).map(|()| Err(stop));
            }
            step = match reply.end {
                End::Done => return Ok(Ok(None)),
                End::Changed(rows) => return Ok(Ok(Some(rows))),
                End::Failed(Problem { cause: Cause::Ended, message, .. }) => {
                    return Err(Loss::Gone { why: message, is_certain: true });
                }
                End::Failed(problem) => return Ok(Err(Stop::Problem(problem))),
                _ if interrupt::is_raised() => {
                    let problem = Problem::of(&quorate_sql::Error::interrupted());
                    return self.close(true).map(|()| Err(Stop::Problem(problem)));
                }
                End::More => Step::Fetch,
                End::Confirm { ticket } => Step::Commit { ticket },
            };
            text = "";
            may_open = false;
        }
    }

    /// Ends a statement that the node has not finished. A loss matters only if it takes more away.
    fn close(&mut self, is_unfinished: bool) -> Result<(), Loss> {
        if !is_unfinished {
            return Ok(());
        }
        let order = Order { step: Step::Close, carried: self.state.carried };
        match self.link.exchange(&order, "", false, &interrupt::is_raised) {
            Err(loss) if !self.state.is_movable() => Err(loss),
            _ => Ok(()),
        }
    }
}

/// The node would roll back by itself, but the next command must not see the tables that the
/// transaction has made.
impl Drop for AtNode<'_> {
    fn drop(&mut self) {
        if !self.state.is_in_transaction {
            return;
        }
        let order = Order { step: Step::Run { is_read_only: false }, carried: self.state.carried };
        if let Ok((reply, _)) = self.link.exchange(&order, "ROLLBACK", false, &|| false)
            && let End::Failed(problem) = reply.end
        {
            warn(&problem.message);
        }
    }
}

fn unreadable(why: impl std::fmt::Display) -> Stop {
    Stop::Failed(Failure::new(format!("cannot read the rows from the node: {why}")))
}

/// The error of a statement whose session is lost. `before` is the state in which it began.
fn lost(loss: Loss, before: State, progress: &Progress) -> Problem {
    let (cause, why) = match loss {
        Loss::Gone { why, .. } | Loss::Silence(why) => (Cause::Passing, why),
        Loss::NoService => {
            (Cause::Passing, "the current node does not run SQL statements".to_owned())
        }
        Loss::Refusal(why) => (Cause::Other, why),
    };
    let temporary = if before.has_temporary { ", with its temporary tables" } else { "" };
    let event = format!("the session on the node was lost{temporary} ({why})");
    if progress.may_have_committed {
        let message = format!(
            "the commit is in doubt: {event}. Check whether it was applied before you retry"
        );
        return Problem::new(Cause::InDoubt, message);
    }
    let outcome =
        if progress.has_rows { "the result is incomplete" } else { "nothing was written" };
    let advice = match cause {
        Cause::Passing if before.is_in_transaction => ". Retry the transaction",
        Cause::Passing => ". Retry the statement",
        _ => "",
    };
    Problem::new(cause, format!("{outcome}: {event}{advice}"))
}
