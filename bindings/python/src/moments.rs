//! Python's dates and times from the numbers that fields store. The stable ABI has no functions for
//! them, and the quickest constructors are those for pickles, whose bytes never change.

use pyo3::exceptions::PyOverflowError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyBytes;
use quorate::schema::calendar::plain_date_parts;

const DAY_US: i64 = 86_400_000_000;

/// The date so many days after the start of 1970; `OverflowError` if Python does not have it.
pub(crate) fn date(py: Python<'_>, days: i32) -> PyResult<Bound<'_, PyAny>> {
    classes(py)?[0].bind(py).call1((PyBytes::new(py, &date_bytes(days.into())?),))
}

pub(crate) fn time(py: Python<'_>, ns: u64) -> PyResult<Bound<'_, PyAny>> {
    classes(py)?[1].bind(py).call1((PyBytes::new(py, &time_bytes((ns / 1000) as i64)),))
}

/// The moment so many microseconds after the start of 1970, in UTC.
pub(crate) fn datetime(py: Python<'_>, us: i64) -> PyResult<Bound<'_, PyAny>> {
    let ([_, _, class, utc], mut bytes) = (classes(py)?, [0; 10]);
    bytes[..4].copy_from_slice(&date_bytes(us.div_euclid(DAY_US))?);
    bytes[4..].copy_from_slice(&time_bytes(us));
    class.bind(py).call1((PyBytes::new(py, &bytes), utc))
}

/// `date`, `time`, `datetime` and UTC. Tests of programs replace the classes in their module for a
/// while, so they are taken from values.
fn classes(py: Python<'_>) -> PyResult<&[Py<PyAny>; 4]> {
    static CLASSES: PyOnceLock<[Py<PyAny>; 4]> = PyOnceLock::new();
    CLASSES.get_or_try_init(py, || py.import("quorate._times")?.getattr("CLASSES")?.extract())
}

fn date_bytes(days: i64) -> PyResult<[u8; 4]> {
    let (year, month, day) =
        plain_date_parts(days).ok_or_else(|| PyOverflowError::new_err(days))?;
    Ok([(year >> 8) as u8, year as u8, month as u8, day as u8])
}

fn time_bytes(us: i64) -> [u8; 6] {
    let us = us.rem_euclid(DAY_US);
    let (seconds, [.., high, middle, low]) = (us / 1_000_000, (us % 1_000_000).to_be_bytes());
    [(seconds / 3600) as u8, (seconds / 60 % 60) as u8, (seconds % 60) as u8, high, middle, low]
}
