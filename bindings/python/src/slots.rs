//! The connection slots of an `exdb` database, which Python waits for on bells.
//!
//! The crate `quorate` keeps the slots and the write lock, for C programs too. A forked child never
//! takes the locks of its parent's slots.

use std::mem::ManuallyDrop;
use std::sync::Arc;

use pyo3::prelude::*;
use quorate::{SlotError, SlotRequest, Welcome};

use crate::database::Database;
use crate::errors::{OrRaise, Raise, error};
use crate::waiting::{Process, patiently};
use crate::wakeups::{Bell, Bells};

/// The connections of a database, in all processes. Its length is their number.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct SlotTable(OfProcess<quorate::SlotTable>);

/// An attached database's way to the `SlotTable` of its owner.
#[pyclass(frozen, module = "quorate._native")]
pub(crate) struct OwnerSlots(OfProcess<Arc<quorate::OwnerSlots>>);

/// One connection's place in a `SlotTable`. It is freed when it is collected.
#[pyclass(frozen, weakref, module = "quorate._native")]
pub(crate) struct Slot {
    inner: OfProcess<quorate::ConnectionSlot>,
    bells: Bells,
    /// True if the owner has chosen `mursiw`, or is a C program.
    #[pyo3(get)]
    has_write_lock: bool,
}

/// A value that a forked child can neither use nor drop.
struct OfProcess<T> {
    /// `None` only while it is dropped.
    value: Option<T>,
    process: Process,
}

#[pymethods]
impl SlotTable {
    #[new]
    fn new(limit: usize, has_write_lock: bool) -> Self {
        Self(OfProcess::new(quorate::SlotTable::new(limit, has_write_lock)))
    }

    /// A slot for a connection of this process.
    fn take(&self, py: Python<'_>) -> PyResult<Slot> {
        let (slot, welcome) = self.0.get(py)?.take(true).or_raise(py)?;
        Ok(Slot::new(slot, &welcome))
    }

    /// Gives slots to the workers of a shared database, together with this schema.
    fn offer(&self, py: Python<'_>, database: &Database, schema: String) -> PyResult<()> {
        let table = self.0.get(py)?;
        database.ask(py, |database| table.offer(database, Some(schema)))
    }

    /// Refuses new connections if at most `taken` are open. Returns how many are.
    fn shut(&self, py: Python<'_>, taken: usize) -> PyResult<usize> {
        Ok(self.0.get(py)?.shut(taken))
    }

    /// Undoes `shut`.
    fn reopen(&self, py: Python<'_>) -> PyResult<()> {
        self.0.get(py).map(quorate::SlotTable::reopen)
    }

    fn __len__(&self) -> usize {
        self.0.value.as_ref().map_or(0, quorate::SlotTable::taken)
    }
}

#[pymethods]
impl OwnerSlots {
    #[new]
    fn new(py: Python<'_>, database: &Database) -> PyResult<Self> {
        let slots = database.ask(py, quorate::OwnerSlots::of)?;
        let slots = slots.ok_or_else(|| error(py, "UsageError", "the database is not attached"))?;
        Ok(Self(OfProcess::new(slots.into())))
    }

    /// A slot at the owner, and the owner's schema. An owner that is no program for eXtremeDB has
    /// no slots. If the owner is gone or silent, the `ClosedError` has a cause.
    fn take(&self, py: Python<'_>, database: &Database) -> PyResult<(Option<Slot>, String)> {
        let slots = self.0.get(py)?.clone();
        let (slot, schema) = match patiently(py, move || slots.take(true))? {
            Ok((slot, welcome)) => (Some(Slot::new(slot, &welcome)), welcome.schema),
            Err(SlotError::NoTable) => (None, None),
            Err(why) => return Err(why.raise(py)),
        };
        let present = || database.ask(py, |database| database.dictionary().to_ddl());
        Ok((slot, schema.map_or_else(present, Ok)?))
    }
}

#[pymethods]
impl Slot {
    /// Makes a request without waiting, and returns its ticket. "lock" is answered when this slot
    /// has the write lock, which lasts until "unlock". "watch" is answered at any slot's next
    /// "release". "release" and "echo" are answered at once.
    fn ask(&self, py: Python<'_>, request: &str) -> PyResult<u64> {
        Ok(self.inner.get(py)?.ask(request_named(py, request)?))
    }

    fn is_answered(&self, py: Python<'_>, request: &str, ticket: u64) -> PyResult<bool> {
        Ok(self.inner.get(py)?.is_answered(request_named(py, request)?, ticket))
    }

    /// The seconds for which a new holder of the write lock must wait before it writes.
    #[getter]
    fn rest(&self, py: Python<'_>) -> PyResult<f64> {
        Ok(self.inner.get(py)?.rest().as_secs_f64())
    }

    /// A new bell that rings at each answer, and at the slot's end.
    fn bell(&self, py: Python<'_>) -> PyResult<Bell> {
        self.inner.get(py)?;
        let bell = Bell::new();
        self.bells.add(&bell);
        Ok(bell)
    }

    /// True once the owner has freed the slot, or is gone.
    #[getter]
    fn has_ended(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(self.inner.get(py)?.has_ended())
    }

    /// Gives up the slot and its write lock, without waiting. Does nothing in a forked child.
    fn leave(&self) {
        self.inner.value.iter().for_each(quorate::ConnectionSlot::leave);
    }
}

impl Slot {
    fn new(slot: quorate::ConnectionSlot, welcome: &Welcome) -> Self {
        let bells = Bells::default();
        slot.wake_at_answers(bells.waker());
        Self { inner: OfProcess::new(slot), bells, has_write_lock: welcome.has_write_lock }
    }
}

impl<T> OfProcess<T> {
    fn new(value: T) -> Self {
        Self { value: Some(value), process: Process::this() }
    }

    fn get(&self, py: Python<'_>) -> PyResult<&T> {
        self.process.check(py)?;
        Ok(self.value.as_ref().expect("only drop takes it"))
    }
}

impl<T> Drop for OfProcess<T> {
    fn drop(&mut self) {
        if !self.process.is_this() {
            let _parents = ManuallyDrop::new(self.value.take());
        }
    }
}

impl Raise for SlotError {
    fn raise(self, py: Python<'_>) -> PyErr {
        match self {
            SlotError::Full { .. } => {
                let advice =
                    "Close a connection, or open the database with a higher db_max_connections";
                error(py, "BusyError", format!("{self}. {advice}"))
            }
            SlotError::Shut => {
                error(py, "ClosedError", format!("{self}. Try to connect again later"))
            }
            _ => {
                let text = format!("the process that owns the database is not responding: {self}");
                let lost = error(py, "ClosedError", text);
                lost.set_cause(py, Some(std::io::Error::other(self).into()));
                lost
            }
        }
    }
}

fn request_named(py: Python<'_>, name: &str) -> PyResult<SlotRequest> {
    Ok(match name {
        "lock" => SlotRequest::Lock,
        "unlock" => SlotRequest::Unlock,
        "watch" => SlotRequest::Watch,
        "release" => SlotRequest::Release,
        "echo" => SlotRequest::Echo,
        _ => return Err(error(py, "UsageError", format!("there is no request {name}"))),
    })
}
