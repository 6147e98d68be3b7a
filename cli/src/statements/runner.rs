//! One client's SQL session at the node: it obeys one order at a time, in any thread of the pool.
//!
//! It knows nothing of requests and their numbers. The rights of the client are kept by the
//! session itself (`Session::for_client`).

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use quorate::forks::locks::Mutex;
use quorate::schema::bytes::Writer;
use quorate::{Client, CommitError, Database};
use quorate_sql::{Allowance, Carried, Error, ErrorKind, Session, SqlValue, StatementKind};
use quorate_sqlite::{CLASSES, Files};

use super::records::{self, Held};
use super::timer::Timer;
use super::wire::{self, Cause, End, Order, Problem, Reply, Rows, Spelling, State, Step};

/// A batch of rows ends at this size, so that it is usually one piece.
const BATCH_BYTES: usize = wire::PIECE_BYTES / 2;

/// It also ends after this time, so that slow rows reach the user and others get the thread.
const BATCH_TIME: Duration = Duration::from_millis(100);

/// The pool's way to stop a session that works.
#[derive(Default)]
pub(super) struct Signals {
    /// For the present order.
    pub(super) is_cancelled: AtomicBool,
    /// Why the session has ended.
    pub(super) ended: OnceLock<&'static str>,
}

/// What a thread of the pool brings to a session.
pub(super) enum Task {
    /// An encoded [`Order`], and the client's limit for a commit.
    Obey(Vec<u8>, Duration),
    /// The order is answered with this, and does not run.
    Refuse(Problem),
}

pub(super) struct Runner {
    allowance: Allowance,
    work: Work,
}

/// All that is used within the allowance.
struct Work {
    database: Database,
    client: Client,
    signals: Arc<Signals>,
    timer: Arc<Timer>,
    /// None before the first order.
    session: Option<Session>,
    warnings: Arc<Mutex<Vec<String>>>,
    /// The statement that waits for [`Step::Commit`], with its ticket.
    unconfirmed: Option<(u64, String)>,
    /// The transaction of an import or export, for the next order.
    held: Option<Held>,
    has_cursor: bool,
}

/// The reply to an order while it is made.
#[derive(Default)]
struct Draft {
    columns: Vec<(String, Spelling)>,
    rows: Writer,
}

impl Signals {
    pub(super) fn is_stopped(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed) || self.ended.get().is_some()
    }
}

impl Runner {
    pub(super) fn new(
        database: Database,
        client: Client,
        signals: Arc<Signals>,
        timer: Arc<Timer>,
    ) -> Runner {
        let work = Work {
            database,
            client,
            signals,
            timer,
            session: None,
            warnings: Arc::default(),
            unconfirmed: None,
            held: None,
            has_cursor: false,
        };
        Runner { allowance: Allowance::default(), work }
    }

    /// Returns the encoded [`Reply`].
    pub(super) fn perform(&mut self, task: Task) -> Vec<u8> {
        let reply = self.allowance.within(|| self.work.perform(task));
        let unconfirmed = self.work.unconfirmed.as_ref().map_or(0, |(_, text)| text.len());
        self.allowance.hold(reply.len() + unconfirmed);
        // Without room the rows are dropped. Their commit then fails, and the client takes a copy.
        self.work.held.take_if(|held| held.bytes() > 0 && !self.allowance.hold_more(held.bytes()));
        reply
    }

    /// True while a query is half read. The database cannot take its snapshot back.
    pub(super) fn has_cursor(&self) -> bool {
        self.work.has_cursor
    }

    /// True in a transaction, and in the middle of a statement.
    pub(super) fn is_unfinished(&self) -> bool {
        let work = &self.work;
        let awaits_order = work.unconfirmed.is_some() || work.held.is_some();
        work.has_cursor || awaits_order || work.state().is_in_transaction
    }

    pub(super) fn has_temporary(&self) -> bool {
        self.work.state().has_temporary
    }
}

impl Work {
    fn perform(&mut self, task: Task) -> Vec<u8> {
        let left = (self.unconfirmed.take(), self.held.take());
        let mut draft = Draft::default();
        let end = match task {
            Task::Obey(order, limit) => self.obey(&order, limit, left, &mut draft),
            Task::Refuse(problem) => Err(problem),
        };
        let end = end.unwrap_or_else(End::Failed);
        // A statement of which the client has seen no row can begin again elsewhere.
        if let End::Failed(Problem { cause: Cause::NeedsCopy | Cause::Ended, .. }) = end {
            draft = Draft::default();
        }
        self.has_cursor = matches!(end, End::More);
        if let Some(session) = self.session.as_mut().filter(|_| !self.has_cursor) {
            session.end_query();
        }
        if matches!(end, End::More | End::Confirm { .. }) {
            self.timer.pause();
        } else {
            self.timer.stop();
        }
        let warnings = std::mem::take(&mut *self.warnings.lock());
        let state = self.session.as_ref().map(|_| self.state());
        wire::encode(&Reply { warnings, columns: draft.columns, end, state }, draft.rows.as_slice())
    }

    fn state(&self) -> State {
        self.session.as_ref().map_or_else(State::default, |session| State {
            is_in_transaction: session.in_transaction(),
            has_temporary: session.has_temporary(),
            carried: session.carried(),
        })
    }

    fn obey(
        &mut self,
        order: &[u8],
        limit: Duration,
        (unconfirmed, held): (Option<(u64, String)>, Option<Held>),
        draft: &mut Draft,
    ) -> Result<End, Problem> {
        let senseless = || Problem::new(Cause::Other, "nothing was run: invalid request");
        let (Order { step, carried }, tail) = wire::decode(order).ok_or_else(senseless)?;
        let (signals, timer) = (Arc::clone(&self.signals), Arc::clone(&self.timer));
        let failed = |error: Error| problem(&error, &signals, &timer);
        if signals.is_stopped() {
            return Err(failed(Error::interrupted()));
        }
        let session = match self.session.take() {
            Some(session) => session,
            None => self.open(carried).map_err(failed)?,
        };
        let session = self.session.insert(session);
        timer.resume();
        match step {
            // A query with few steps for each batch might not look at the time itself.
            Step::Fetch if timer.exceeded().is_some() => Err(failed(Error::interrupted())),
            Step::Run { is_read_only } => {
                let text = str::from_utf8(tail).map_err(|_| senseless())?;
                timer.start(text);
                let kind = session.describe_interruptibly(text).map_err(failed)?;
                // An interrupted COMMIT would lose the work of statements that were in time.
                if kind == StatementKind::Transaction {
                    timer.lift_limit();
                }
                if is_read_only && matches!(kind, StatementKind::Write | StatementKind::Schema) {
                    return Err(Problem::new(Cause::ReadOnly, "the session is read-only"));
                }
                if !session.may_commit() {
                    return draft.begin(session, text).map_err(failed);
                }
                let no_ticket = |error| format!("nothing was run: {error}");
                let ticket = getrandom::u64();
                let ticket =
                    ticket.map_err(|error| Problem::new(Cause::Other, no_ticket(error)))?;
                self.unconfirmed = Some((ticket, text.to_owned()));
                Ok(End::Confirm { ticket })
            }
            Step::Commit { ticket } => {
                let (_, text) = unconfirmed.filter(|it| it.0 == ticket).ok_or_else(senseless)?;
                limit_commit(session, limit, Arc::clone(&signals));
                draft.begin(session, &text).map_err(failed)
            }
            Step::Fetch => session.resume().and_then(|rows| draft.fill(rows)).map_err(failed),
            Step::Close => Ok(End::Done),
            Step::Survey => self.survey(&mut draft.rows).map(|()| End::Done),
            Step::Records(step) => {
                let user = (&self.database, &self.client);
                let (end, held) = records::obey(user, (step, tail), held, &mut draft.rows)?;
                self.held = held;
                Ok(end)
            }
        }
    }

    fn open(&self, carried: Carried) -> Result<Session, Error> {
        let mut session = Session::for_client(&self.database, self.client.clone())?;
        session.take_over(carried)?;
        let (signals, timer) = (Arc::clone(&self.signals), Arc::clone(&self.timer));
        session.set_interrupt_check(move || signals.is_stopped() || timer.exceeded().is_some());
        let warnings = Arc::clone(&self.warnings);
        session.set_warning_handler(move |text| warnings.lock().push(text.to_owned()));
        Ok(session)
    }

    fn survey(&self, rows: &mut Writer) -> Result<(), Problem> {
        let classes = self.database.statistics().classes;
        for class in classes.iter().filter(|it| !it.local && self.client.may_read(&it.name)) {
            let row: [SqlValue<'_>; 2] = [class.name.as_str().into(), class.records.into()];
            Rows::write(rows, row.into_iter());
        }
        let has_files = classes.iter().any(|class| class.name == CLASSES[0]);
        if has_files && CLASSES.iter().all(|class| self.client.may_read(class)) {
            let files = Files::of(&self.database).list();
            for file in files.map_err(|error| Problem::new(Cause::Other, error.to_string()))? {
                Rows::write(rows, [file.name.into(), SqlValue::Null].into_iter());
            }
        }
        Ok(())
    }
}

/// The session rolls back as it is dropped, and no client hears of a table that stays.
impl Drop for Work {
    fn drop(&mut self) {
        if let Some(session) = &mut self.session {
            let client = self.client.name.clone();
            session.set_interrupt_check(|| false);
            session.set_warning_handler(move |text| tracing::warn!(client, "{text}"));
        }
    }
}

impl Draft {
    fn begin(&mut self, session: &mut Session, text: &str) -> Result<End, Error> {
        let rows = session.query(text, ())?;
        let spelled =
            |it: &quorate_sql::Column| (it.name.clone(), Spelling::of(it.field_type.as_ref()));
        let columns = rows.columns().iter().map(spelled).collect();
        let end = self.fill(rows);
        // A query that fails at once prints no header.
        if end.is_ok() || !self.rows.is_empty() {
            self.columns = columns;
        }
        end
    }

    /// Takes the next batch of a query, or all rows of a statement that is complete.
    fn fill(&mut self, mut rows: quorate_sql::Rows<'_>) -> Result<End, Error> {
        let until = Instant::now() + BATCH_TIME;
        let is_streamed = rows.is_streamed();
        while let Some(row) = rows.next()? {
            // A row is copied twice on its way out. The rows of a write were counted already.
            let take = |room: u64, value| room.checked_sub(length(&value));
            if is_streamed && row.values().try_fold(Allowance::limit_bytes() / 8, take).is_none() {
                return Err(Allowance::exceeded());
            }
            Rows::write(&mut self.rows, row.values());
            if is_streamed && (self.rows.len() >= BATCH_BYTES || Instant::now() >= until) {
                rows.suspend();
                return Ok(End::More);
            }
        }
        Ok(rows.changed_rows().map_or(End::Done, End::Changed))
    }
}

fn length(value: &SqlValue<'_>) -> u64 {
    match value {
        SqlValue::Text(text) => text.len() as u64,
        SqlValue::Blob(blob) => blob.len() as u64,
        _ => 0,
    }
}

/// Neither Ctrl-C nor `statement_timeout` ends the wait for a commit, whose outcome the user needs.
/// The client's own limit does.
fn limit_commit(session: &mut Session, limit: Duration, signals: Arc<Signals>) {
    let mut began = None;
    session.set_commit_check(move || {
        began.get_or_insert_with(Instant::now).elapsed() >= limit || signals.ended.get().is_some()
    });
}

fn problem(error: &Error, signals: &Signals, timer: &Timer) -> Problem {
    if error.kind() == ErrorKind::Interrupted
        && !signals.is_stopped()
        && let Some((limit, statement)) = timer.exceeded().zip(timer.info())
    {
        let (client, sql) = (statement.client, statement.sql);
        tracing::warn!(client, sql, ?limit, "interrupted a statement at statement_timeout");
        let message = format!(
            "{error}. It reached the node's statement_timeout of {limit:?}. Process fewer rows at \
             a time, or pass --classes to run it on a local copy of those tables"
        );
        // Every release knows this cause, and none runs the statement again for it.
        return Problem::new(Cause::Other, message);
    }
    match (signals.ended.get(), error.engine()) {
        (Some(why), _) if error.kind() == ErrorKind::Interrupted => {
            Problem::new(Cause::Ended, *why)
        }
        // These are states of this node, and the next command may find another one.
        (_, Some(quorate::Error::Begin(_) | quorate::Error::Commit(CommitError::Stopped))) => {
            Problem { cause: Cause::Passing, ..Problem::of(error) }
        }
        _ => Problem::of(error),
    }
}
