//! A node from a settings file: its start, and why that failed.

use std::path::Path;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate::settings::{Given, Interface, Way};
use quorate::{Canceller, DatabaseParams};
use quorate_server::{Error, Node, Program, Settings, Startup};

use crate::errors::{OrRaise, Raise, error};
use crate::options::{self, Place};
use crate::schema::Dictionary;
use crate::waiting::until_cancelled;
use crate::zookeeper::tree_options;

/// Blocks until the node is a member; its listener does not run yet. `set_up_log` is called with
/// the file's `log_level`, or with None. Also returns the name by which workers attach.
pub(crate) fn open(
    file: &Path,
    dictionary: Option<&Dictionary>,
    params: &Bound<'_, PyDict>,
    set_up_log: &Bound<'_, PyAny>,
    canceller: &Canceller,
) -> PyResult<(Node, Option<String>)> {
    let py = params.py();
    let mut given = Given::default();
    options::read(&mut given, Place::OpenNode, params)?;
    let mut settings = Settings::from_file(file).or_raise(py)?;
    settings.expect_none_of(&given).or_raise(py)?;
    given.fill(Interface::Python, Way::BesideFile);
    let log = settings.take_log();
    if log.is_json {
        let why = "a Python application formats its log with the logging module. Remove this key";
        return Err(settings.refuse("log_format", why).raise(py));
    }
    let schema = dictionary.map(|dictionary| quorate::Dictionary::clone(&dictionary.schema));
    let mut program = schema
        .map_or_else(Program::default, Program::new)
        .with_database(given.database(DatabaseParams::default().with_half_of_memory()))
        .with_startup(&Startup::from(canceller.clone()));
    if let Some(tree) = tree_options(params)? {
        program = program.with_tree(tree);
    }
    set_up_log.call1((log.level,))?;
    let shared = settings.share();
    let node = until_cancelled(py, Some(canceller), move || Node::open(settings, &program))?;
    Ok((node.or_raise(py)?, shared))
}

impl Raise for Error {
    fn raise(self, py: Python<'_>) -> PyErr {
        match self {
            Error::Open(inner) => inner.raise(py),
            Error::Setting { .. } => error(py, "ParameterError", self),
            _ => error(py, "OpenError", self),
        }
    }
}
