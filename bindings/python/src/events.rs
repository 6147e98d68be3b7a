//! Changes of records, as an iterator.

use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use pyo3::types::PyTuple;
use quorate::forks::locks::Mutex;
use quorate::schema::ClassId;
use quorate::{Event, EventKind, Interest, Lagged, Subscription};

use crate::callers::is_greenlet;
use crate::database::Database;
use crate::errors::error;
use crate::row::{Found, Row};
use crate::waiting::{PATIENCE, end_after, let_go};
use crate::wakeups::{Bell, ReadyQueue};

const INSERT: &str = "insert";
const UPDATE: &str = "update";
const DELETE: &str = "delete";

/// One subscriber's changes, in commit order. As an iterator it waits for the next change, and ends
/// when the database is closed.
#[pyclass(frozen, generic, module = "quorate")]
pub(crate) struct Events {
    pub(crate) database: Py<Database>,
    /// None while a thread waits with it.
    subscription: Mutex<Option<Subscription>>,
    /// For each class that was given as a type, what makes a typed row of a row.
    makers: Vec<(ClassId, Py<PyAny>)>,
}

/// One transaction's change to one record.
#[pyclass(frozen, generic, get_all, module = "quorate")]
pub(crate) struct Change {
    /// "insert", "update" or "delete".
    kind: &'static str,
    /// The transaction's log index.
    index: u64,
    /// The class of the record.
    class_name: String,
    /// The record before; none if it is new.
    before: Option<Py<PyAny>>,
    /// The record now; none if it is gone.
    after: Option<Py<PyAny>>,
    /// The fields that are different.
    changed: Py<PyTuple>,
    /// True for a delete that the database made, because the record had expired.
    is_expiry: bool,
}

/// A subscriber's choice of changes: `quorate._feeds.Filter`.
#[derive(FromPyObject)]
pub(crate) struct Filter {
    /// Names, with the makers of their typed rows. Empty for all classes.
    classes: Vec<(String, Option<Py<PyAny>>)>,
    /// None for all.
    kinds: Option<Vec<String>>,
    /// Updates that change none of these do not count.
    fields: Option<Vec<String>>,
    max_events: Option<usize>,
    max_bytes: Option<usize>,
}

impl Filter {
    /// # Errors
    /// If a kind is unknown, or the filter would match no change.
    pub(crate) fn interest(&self, py: Python<'_>) -> PyResult<Interest> {
        let Filter { kinds, fields, .. } = self;
        let known = [INSERT, UPDATE, DELETE];
        let mut given = kinds.iter().flatten();
        if let Some(unknown) = given.find(|kind| !known.contains(&kind.as_str())) {
            let message = format!(
                "unknown kind of change {unknown:?}. The valid kinds are {}",
                known.join(", ")
            );
            return Err(error(py, "ParameterError", message));
        }
        if [kinds, fields].into_iter().flatten().any(Vec::is_empty) {
            let message =
                "kinds and fields must not be empty. Omit the argument to receive all changes";
            return Err(error(py, "ParameterError", message));
        }
        let interests = self.classes.iter().map(|(class, _)| self.of(Interest::class(class)));
        let interest = interests.reduce(Interest::and);
        let interest = interest.unwrap_or_else(|| self.of(Interest::all_classes()));
        let interest = self.max_events.into_iter().fold(interest, Interest::max_events);
        Ok(self.max_bytes.into_iter().fold(interest, Interest::max_bytes).ignoring_conversions())
    }

    /// An interest in a class, narrowed to these changes.
    fn of(&self, mut interest: Interest) -> Interest {
        let wants = |kind: &str| {
            self.kinds.as_ref().is_none_or(|kinds| kinds.iter().any(|wanted| wanted == kind))
        };
        if wants(INSERT) {
            interest = interest.inserts();
        }
        if wants(DELETE) {
            interest = interest.deletes();
        }
        match &self.fields {
            Some(fields) if wants(UPDATE) => {
                interest.updates_of(&fields.iter().map(String::as_str).collect::<Vec<_>>())
            }
            None if wants(UPDATE) => interest.updates(),
            _ => interest,
        }
    }
}

#[pymethods]
impl Change {
    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let row = self.after.as_ref().or(self.before.as_ref());
        let row = row.map(|row| row.bind(py).repr()).transpose()?;
        let row = row.map_or_else(|| self.class_name.clone(), |row| row.to_string());
        Ok(format!("<quorate.Change {} {row}>", self.kind))
    }
}

#[pymethods]
impl Events {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__(&self, py: Python<'_>) -> PyResult<Option<Change>> {
        self.wait(py, None)
    }

    /// True if the database is closed, and every change was taken.
    #[getter]
    fn is_ended(&self) -> bool {
        self.subscription.lock().as_ref().is_some_and(Subscription::is_ended)
    }

    /// The next change; None if none arrives within `timeout` seconds, or the feed has ended.
    #[pyo3(signature = (timeout=None))]
    fn next(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<Option<Change>> {
        self.wait(py, timeout)
    }

    /// The next change, if one is queued. Otherwise the queue `bell` gets the token `number` once a
    /// change arrives or the feed ends. This is for `quorate.aio`.
    fn poll(&self, py: Python<'_>, bell: &ReadyQueue, number: u64) -> PyResult<Option<Change>> {
        self.database.get().process.check(py)?;
        let waker = bell.waker(number);
        let polled = {
            let mut subscription = self.subscription.lock();
            subscription.as_mut().map(|own| own.poll_next(&mut Context::from_waker(&waker)))
        };
        match polled {
            Some(Poll::Ready(Some(next))) => self.told(py, next).map(Some),
            Some(Poll::Ready(None) | Poll::Pending) => Ok(None),
            None => Err(in_use(py)),
        }
    }
}

impl Events {
    pub(crate) fn new(
        database: &Bound<'_, Database>,
        subscription: Subscription,
        filter: Filter,
    ) -> PyResult<Events> {
        // By number, which a class keeps when it is renamed.
        let makers = database.get().ask(database.py(), |inner| {
            let id = |name: &str| inner.dictionary().class_by_name(name).map(|class| class.id);
            filter.classes.into_iter().filter_map(|(name, make)| id(&name).zip(make)).collect()
        })?;
        let (database, subscription) = (database.clone().unbind(), Mutex::new(Some(subscription)));
        Ok(Events { database, subscription, makers })
    }

    pub(crate) fn take(&self, py: Python<'_>) -> PyResult<Subscription> {
        self.database.get().process.check(py)?;
        let taken = self.subscription.lock().take();
        taken.ok_or_else(|| in_use(py))
    }

    fn wait(&self, py: Python<'_>, timeout: Option<f64>) -> PyResult<Option<Change>> {
        let mut subscription = self.take(py)?;
        let next = next_of(py, &mut subscription, end_after(timeout));
        *self.subscription.lock() = Some(subscription);
        next?.map(|next| self.told(py, next)).transpose()
    }

    fn told(&self, py: Python<'_>, next: Result<Event, Lagged>) -> PyResult<Change> {
        match next {
            Ok(event) => self.tell(py, &event),
            Err(Lagged { from, to, .. }) => {
                let message = format!(
                    "missed the changes from index {from} to {to}: the queue overflowed, the node \
                     received a state snapshot, the worker lost its owner, or a schema change \
                     dropped a class, field or member that this feed follows. Read the records \
                     that you need again. Later changes are complete"
                );
                Err(error(py, "LaggedError", message))
            }
        }
    }

    fn tell(&self, py: Python<'_>, event: &Event) -> PyResult<Change> {
        let view = self.database.get().view(py, event.record().view().dictionary())?;
        let maker = self.makers.iter().find(|(class, _)| *class == event.handle().class);
        let make = |record: quorate::Record<'_>| {
            let row = Row::told(py, &view, Found::new(event.handle(), &record))?;
            match maker {
                Some((_, make)) => make.call1(py, (row, py.None())),
                None => Ok(row.unbind()),
            }
        };
        let row = |record: Option<quorate::Record<'_>>| record.map(make).transpose();
        Ok(Change {
            kind: match event.kind() {
                EventKind::Inserted => INSERT,
                EventKind::Updated => UPDATE,
                EventKind::Deleted => DELETE,
            },
            index: event.index().0,
            is_expiry: event.is_expiry(),
            class_name: event.class().name.clone(),
            before: row(event.before())?,
            after: row(event.after())?,
            changed: PyTuple::new(py, event.changed_fields().collect::<Vec<_>>())?.unbind(),
        })
    }
}

impl Drop for Events {
    fn drop(&mut self) {
        let_go(self.subscription.get_mut().take(), self.database.get().process);
    }
}

fn in_use(py: Python<'_>) -> PyErr {
    let message = "another thread is already waiting on this subscription. Call subscribe() once \
                   for each thread";
    error(py, "ThreadError", message)
}

fn next_of(
    py: Python<'_>,
    subscription: &mut Subscription,
    end: Option<Instant>,
) -> PyResult<Option<Result<Event, Lagged>>> {
    if !is_greenlet(py)? {
        // A commit wakes a blocked thread itself, but rings a bell through the thread for events.
        let left = end.map_or(Duration::MAX, |end| end.saturating_duration_since(Instant::now()));
        let next = py.detach(|| subscription.next_timeout(left.min(PATIENCE)));
        if next.is_some() || left <= PATIENCE {
            return Ok(next);
        }
    }
    Ok(Bell::new().until(py, end, |context| subscription.poll_next(context))?.flatten())
}
