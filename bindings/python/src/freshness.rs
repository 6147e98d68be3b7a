//! Freshness: its names in Python, and the wait for it of threads and greenlets.
//!
//! Every read confirms its data here or by a ticket, and then begins without the library's own
//! check, which would block with the interpreter held.

use std::pin::Pin;

use pyo3::prelude::*;
use pyo3::types::PyString;
use quorate::{Confirmation, Freshness, Index};
use quorate_sql::FRESHNESS_WORDS;

use crate::errors::{OrRaise, error};
use crate::wakeups::Bell;

/// `None` stands for the database's default.
#[inline]
pub(crate) fn parse(given: Option<&Bound<'_, PyAny>>) -> PyResult<Option<Freshness>> {
    given.map(named).transpose()
}

/// Waits if there is something to wait for. Other threads and greenlets run, and Ctrl-C is heard.
#[inline]
pub(crate) fn wait(py: Python<'_>, confirmation: Option<Confirmation>) -> PyResult<()> {
    confirmation.map_or(Ok(()), |confirmation| sleep(py, confirmation))
}

#[cold]
fn sleep(py: Python<'_>, mut confirmation: Confirmation) -> PyResult<()> {
    let answer =
        Bell::new().until(py, None, |context| Pin::new(&mut confirmation).poll(context))?;
    answer.expect("the wait has no limit").or_raise(py)
}

fn named(given: &Bound<'_, PyAny>) -> PyResult<Freshness> {
    // Text comes first, since a failed conversion to a number costs more than a current read.
    let found = match given.cast::<PyString>() {
        Ok(text) => text.to_str().ok().and_then(|text| {
            FRESHNESS_WORDS.iter().find(|(word, _)| *word == text).map(|(_, it)| *it)
        }),
        Err(_) => given.extract().ok().map(|index| Freshness::AtLeast(Index(index))),
    };
    found.ok_or_else(|| {
        let message = format!(
            "freshness must be \"local\", \"current\", \"linearizable\" or a log index, not \
             {given:?}"
        );
        error(given.py(), "ParameterError", message)
    })
}
