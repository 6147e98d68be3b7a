//! A node from a settings file: its start, and why that failed.

use std::path::Path;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate::Canceller;
use quorate_server::{Error, Node, Program, Settings, Startup};

use crate::errors::{OrRaise, Raise, error};
use crate::options;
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
    for name in [
        "checkpoint_bytes",
        "cluster",
        "durable",
        "fields_by_name",
        "former_key",
        "key",
        "shared",
        "sweeping",
    ] {
        if params.contains(name)? {
            let message = format!("a node from a settings file has no parameter {name}");
            return Err(error(py, "ParameterError", message));
        }
    }
    let mut settings = Settings::from_file(file).or_raise(py)?;
    if settings.is_given("memory") && params.contains("segment_size_bytes")? {
        return Err(settings
            .refuse("memory", "give this or segment_size_bytes, not both")
            .raise(py));
    }
    let log = settings.take_log();
    if log.is_json {
        let why = "a Python program formats its log with the module logging; leave out the key";
        return Err(settings.refuse("log_format", why).raise(py));
    }
    let schema = dictionary.map(|dictionary| quorate::Dictionary::clone(&dictionary.schema));
    let mut program = schema
        .map_or_else(Program::default, Program::new)
        .with_database(options::parse(params)?.database)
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
