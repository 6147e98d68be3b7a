//! The native base of `quorate.Result`, so that a statement makes its result without Python.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use pyo3::exceptions::PyAttributeError;
use pyo3::gc::{PyTraverseError, PyVisit};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyInt, PyList, PyTuple};
use pyo3::{IntoPyObjectExt, intern};

use super::HeldRows;
use super::shape::Shape;
use super::values::{LastId, Outcome};
use crate::shortcuts::{Exclusive, Subclass};

/// The rows and the facts of a statement. A program may assign each fact.
#[pyclass(frozen, subclass, sequence, module = "quorate._native")]
#[derive(Default)]
pub(crate) struct ResultBase(Exclusive<Parts>);

/// No Python runs while these are taken.
#[derive(Default)]
struct Parts {
    /// None in a result that Python has made.
    shape: Option<Arc<Shape>>,
    changes: u64,
    last_id: Option<i64>,
    /// The facts that were assigned, by [`Fact`].
    assigned: Option<Box<[Option<Py<PyAny>>; 4]>>,
    /// A list, or [`HeldRows`]. A single row is in a tuple, which is cheaper. None without rows.
    rows: Option<Py<PyAny>>,
    /// The rows have the names of the present `columns`.
    has_names: bool,
}

#[derive(Clone, Copy)]
enum Fact {
    Columns,
    Types,
    Changes,
    LastId,
}

#[pymethods]
impl ResultBase {
    #[new]
    #[pyo3(signature = (*_args, **_named), text_signature = "(*args, **named)")]
    fn new(_args: &Bound<'_, PyTuple>, _named: Option<&Bound<'_, PyDict>>) -> ResultBase {
        ResultBase::default()
    }

    /// The names of the columns; none unless the statement is a query or has ``RETURNING``.
    #[getter]
    fn columns(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.fact(py, Fact::Columns)
    }

    #[setter]
    fn set_columns(&self, value: Bound<'_, PyAny>) {
        self.0.wait(value.py()).has_names = false;
        self.assign(Fact::Columns, value);
    }

    /// The declared type of each column, such as ``DATE``; None for an expression.
    #[getter]
    fn types(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.fact(py, Fact::Types)
    }

    #[setter]
    fn set_types(&self, value: Bound<'_, PyAny>) {
        self.assign(Fact::Types, value);
    }

    /// How many records the statement inserted, updated or deleted.
    #[getter]
    fn changes(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.fact(py, Fact::Changes)
    }

    #[setter]
    fn set_changes(&self, value: Bound<'_, PyAny>) {
        self.assign(Fact::Changes, value);
    }

    /// The integer key or autoid of the last record that the statement inserted.
    #[getter]
    fn last_id(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        self.fact(py, Fact::LastId)
    }

    #[setter]
    fn set_last_id(&self, value: Bound<'_, PyAny>) {
        self.assign(Fact::LastId, value);
    }

    #[getter(_rows)]
    fn all<'py>(&self, py: Python<'py>) -> Bound<'py, PyAny> {
        self.rows(py).0.map_or_else(|| PyList::empty(py).into_any(), listed)
    }

    #[setter(_rows)]
    fn set_all(&self, rows: Bound<'_, PyAny>) {
        let old = self.0.wait(rows.py()).rows.replace(rows.unbind());
        drop(old);
    }

    #[getter(_has_names)]
    fn has_names(&self, py: Python<'_>) -> bool {
        self.0.wait(py).has_names
    }

    #[setter(_has_names)]
    fn set_has_names(&self, py: Python<'_>, has_names: bool) {
        self.0.wait(py).has_names = has_names;
    }

    /// The first value of the first row; None without rows.
    fn scalar<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let Some(mut rows) = self.rows(py).0 else { return Ok(None) };
        if rows.is_instance_of::<HeldRows>() {
            rows = rows.call_method1(intern!(py, "take"), (1,))?;
        }
        (!rows.is_empty()?).then(|| rows.get_item(0)?.get_item(0)).transpose()
    }

    fn __len__(&self, py: Python<'_>) -> PyResult<usize> {
        self.rows(py).0.map_or(Ok(0), |rows| rows.len())
    }

    fn __iter__<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        ResultBase::named(slf)?.try_iter().map(Bound::into_any)
    }

    fn __getitem__<'py>(
        slf: &Bound<'py, Self>,
        at: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let rows = ResultBase::named(slf)?;
        // A slice of the rows is a list.
        let rows = if at.is_exact_instance_of::<PyInt>() { rows } else { listed(rows) };
        rows.get_item(at)
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        self.0.traverse(&visit, |parts, visit| {
            visit.call(&parts.rows)?;
            parts.assigned.iter().flat_map(|all| all.iter()).try_for_each(|it| visit.call(it))
        })
    }

    fn __clear__(&self, py: Python<'_>) {
        let parts = std::mem::take(&mut *self.0.wait(py));
        drop(parts);
    }
}

impl ResultBase {
    /// The `Result` of a statement. It may take the rows out of their batch.
    #[inline]
    pub(super) fn of<'py>(
        py: Python<'py>,
        Outcome { rows, shape, changes, last_id, .. }: &mut Outcome,
    ) -> PyResult<Bound<'py, PyAny>> {
        static RESULT: PyOnceLock<Subclass<ResultBase>> = PyOnceLock::new();
        let shape = shape.as_ref().expect("a statement has run");
        let rows = match rows.rows() {
            0 => None,
            1 => Some(PyTuple::new(py, [shape.row(py, rows, 0)?])?.into_any()),
            _ => Some(HeldRows::of(py, shape, rows)?),
        };
        let import = || Subclass::new(py.import("quorate._results")?.getattr("Result")?);
        let class = RESULT.get_or_try_init(py, import)?;
        tell_fastapi(py)?;
        let parts = Parts {
            shape: Some(Arc::clone(shape)),
            changes: changes.unwrap_or(0),
            last_id: if let Some(LastId::Known(id)) = last_id { Some(*id) } else { None },
            assigned: None,
            rows: rows.map(Bound::unbind),
            has_names: true,
        };
        class.make(py, ResultBase(Exclusive::new(parts)))
    }

    #[inline]
    fn rows<'py>(&self, py: Python<'py>) -> (Option<Bound<'py, PyAny>>, bool) {
        let parts = self.0.wait(py);
        (parts.rows.as_ref().map(|rows| rows.bind(py).clone()), parts.has_names)
    }

    /// The list or tuple of the rows as a program gets them.
    #[inline]
    fn named<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        match slf.get().rows(slf.py()) {
            (None, _) => Ok(PyList::empty(slf.py()).into_any()),
            (Some(rows), true) if !rows.is_exact_instance_of::<HeldRows>() => Ok(rows),
            _ => slf.call_method0(intern!(slf.py(), "_named")),
        }
    }

    fn fact(&self, py: Python<'_>, fact: Fact) -> PyResult<Py<PyAny>> {
        let parts = self.0.wait(py);
        if let Some(value) = parts.assigned.as_ref().and_then(|all| all[fact as usize].as_ref()) {
            return Ok(value.clone_ref(py));
        }
        let (shape, changes, last_id) = (parts.shape.clone(), parts.changes, parts.last_id);
        drop(parts);
        let shape =
            shape.ok_or_else(|| PyAttributeError::new_err("the result is not initialised"))?;
        match fact {
            Fact::Columns => (&shape.head(py)?[0]).into_py_any(py),
            Fact::Types => (&shape.head(py)?[1]).into_py_any(py),
            Fact::Changes => changes.into_py_any(py),
            Fact::LastId => last_id.into_py_any(py),
        }
    }

    fn assign(&self, fact: Fact, value: Bound<'_, PyAny>) {
        let mut parts = self.0.wait(value.py());
        let old = parts.assigned.get_or_insert_default()[fact as usize].replace(value.unbind());
        drop(parts);
        drop(old);
    }
}

/// The rows in a list, if they are in a tuple.
fn listed(rows: Bound<'_, PyAny>) -> Bound<'_, PyAny> {
    rows.cast_exact::<PyTuple>().map(|tuple| tuple.to_list().into_any()).ok().unwrap_or(rows)
}

/// FastAPI must know the class before it gets the first result, and may be imported at any time.
#[inline]
fn tell_fastapi(py: Python<'_>) -> PyResult<()> {
    static MODULES: PyOnceLock<Py<PyDict>> = PyOnceLock::new();
    static IS_TOLD: AtomicBool = AtomicBool::new(false);
    /// The number of modules at the last look. An import changes it.
    static LOOKED_AT: AtomicUsize = AtomicUsize::new(0);
    if IS_TOLD.load(Ordering::Relaxed) {
        return Ok(());
    }
    let modules = MODULES.import(py, "sys", "modules")?;
    let count = modules.len();
    if count == LOOKED_AT.load(Ordering::Relaxed) {
        return Ok(());
    }
    if modules.contains(intern!(py, "fastapi"))? {
        py.import("quorate._results")?.call_method0("_tell_fastapi")?;
        IS_TOLD.store(true, Ordering::Relaxed);
    }
    LOOKED_AT.store(count, Ordering::Relaxed);
    Ok(())
}
