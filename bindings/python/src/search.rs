//! Searches by prefix and by place. As with cursors, only their progress is kept between steps.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use quorate::forks::locks::Mutex;
use quorate::{Error, Handle, Record, Rect, SearchProgress};

use crate::cursor::was_there;
use crate::errors::OrRaise;
use crate::row::Row;
use crate::transaction::Transaction;
use crate::waiting::yield_gil;

/// How many neighbours are found before other threads may run.
const AT_ONCE: usize = 256;

/// A search under way.
pub(crate) struct Search {
    pub(crate) progress: Mutex<SearchProgress>,
    /// The transaction's `next_id` at the start. Later inserts are left out.
    pub(crate) began: u64,
}

impl Search {
    /// Passes up to `most` further records to `take`, and returns their count.
    pub(crate) fn walk(
        &self,
        py: Python<'_>,
        transaction: &Transaction,
        most: usize,
        mut take: impl FnMut(Handle, &Record<'_>, Option<f64>),
    ) -> PyResult<usize> {
        let read = |tx: &quorate::Transaction<'_>| {
            let (mut progress, mut taken) = (self.progress.lock(), 0);
            while taken < most {
                let Some((handle, record)) = tx.next_match(&mut progress)? else { break };
                if was_there(handle, self.began) {
                    take(handle, &record, progress.distance());
                    taken += 1;
                }
            }
            Ok::<_, Error>(taken)
        };
        transaction.inside(py, read)?.or_raise(py)
    }
}

/// An iterator like `Rows` that yields each row with its distance.
#[pyclass(frozen, module = "quorate")]
pub(crate) struct Neighbours {
    pub(crate) transaction: Py<Transaction>,
    pub(crate) search: Search,
    pub(crate) left: AtomicUsize,
}

#[pymethods]
impl Neighbours {
    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Option<(Bound<'py, PyAny>, f64)>> {
        let transaction = self.transaction.get();
        while let left @ 1.. = self.left.load(Relaxed) {
            if left % AT_ONCE == 0 {
                yield_gil(py)?;
            }
            // It never reads ahead: a serializable transaction would depend on a wider circle.
            let mut next = None;
            self.search.walk(py, transaction, 1, |handle, record, distance| {
                if self.left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok() {
                    next = Some(transaction.found(handle, record)).zip(distance);
                }
            })?;
            let Some((found, distance)) = next else { break };
            if let Some(row) = Row::make(self.transaction.bind(py), found)? {
                return Ok(Some((row, distance)));
            }
        }
        Ok(None)
    }
}

/// The rectangle of a box or a point.
pub(crate) fn rect(area: &Bound<'_, PyAny>) -> PyResult<Rect> {
    match numbers(area)?[..] {
        [x, y] => Ok(Rect::point(x, y)),
        [x0, y0, x1, y1] => Ok(Rect::new(x0, y0, x1, y1)),
        _ => Err(PyTypeError::new_err("the area must be a box (x0, y0, x1, y1) or a point (x, y)")),
    }
}

pub(crate) fn point(point: &Bound<'_, PyAny>) -> PyResult<[f64; 2]> {
    numbers(point)?.try_into().map_err(|_| PyTypeError::new_err("the point must be (x, y)"))
}

/// Empty if an item is no number, so that the caller says which form it takes.
fn numbers(given: &Bound<'_, PyAny>) -> PyResult<Vec<f64>> {
    let items = given.try_iter().into_iter().flatten().take(5);
    match items.map(|number| number?.extract()).collect::<PyResult<_>>() {
        Err(error) if error.is_instance_of::<PyTypeError>(given.py()) => Ok(Vec::new()),
        numbers => numbers,
    }
}
