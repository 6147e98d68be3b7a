//! Keys for encryption at rest, from text, bytes or a key file. No error shows one.

use std::path::{Path, PathBuf};

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate::settings::Given;
use quorate::settings::table::{FORMER_KEY, KEY};
use quorate::{DurableError, Key, OpenError, stored_schema};

use crate::errors::{OrRaise, error};
use crate::options::{Place, hidden, set};

/// The options that give a key.
pub(crate) const NAMES: [&str; 4] = ["key", "key_file", "former_key", "former_key_file"];

/// The present and the former key among the options.
pub(crate) struct Keys {
    pub(crate) key: Option<Key>,
    pub(crate) former: Option<Key>,
}

impl Keys {
    pub(crate) fn of(options: &Bound<'_, PyDict>) -> PyResult<Keys> {
        let mut given = Given::default();
        for name in NAMES {
            if let Some(value) = options.get_item(name)? {
                set(&mut given, Place::Open, name, &value)?;
            }
        }
        match (given.key(KEY).cloned(), given.key(FORMER_KEY).cloned()) {
            (None, Some(_)) => {
                let why = "former_key requires key. To decrypt a data directory, use `quorate key \
                           change`";
                Err(error(options.py(), "ParameterError", why))
            }
            (key, former) => Ok(Keys { key, former }),
        }
    }
}

pub(crate) fn parse(name: &str, given: Option<&Bound<'_, PyAny>>) -> PyResult<Option<Key>> {
    given.filter(|given| !given.is_none()).map(|given| parse_given(name, given)).transpose()
}

pub(crate) fn parse_given(name: &str, given: &Bound<'_, PyAny>) -> PyResult<Key> {
    let key = if given.hasattr("__fspath__")? {
        let path: PathBuf = given.extract()?;
        given.py().detach(|| Key::read(path))
    } else if given
        .extract::<&str>()
        .is_ok_and(|it| it.ends_with(".key") || Path::new(it).is_file())
    {
        // The file's name would become a passphrase that anybody can guess.
        let why = "the string looks like a file name. Pass a key file as a pathlib.Path, or a \
                   passphrase as bytes";
        return Err(error(given.py(), "ParameterError", format!("{name}: {why}")));
    } else {
        Key::parse(&hidden(name, given)?)
    };
    key.map_err(|why| error(given.py(), "ParameterError", format!("{name}: {why}")))
}

/// Whether two values stand for one key, or both for none.
#[pyfunction]
pub(crate) fn is_same_key(one: &Bound<'_, PyAny>, other: &Bound<'_, PyAny>) -> PyResult<bool> {
    Ok(one.is(other) || parse("key", Some(one))? == parse("key", Some(other))?)
}

/// The schema text of an encrypted folder, which may have either key of the options.
#[pyfunction]
pub(crate) fn kept_schema(
    folder: PathBuf,
    options: &Bound<'_, PyDict>,
) -> PyResult<Option<String>> {
    let (py, Keys { key, former }) = (options.py(), Keys::of(options)?);
    let kept = py.detach(|| match stored_schema(&folder, key.as_ref()) {
        Err(DurableError::WrongKey) if former.is_some() => stored_schema(&folder, former.as_ref()),
        kept => kept,
    });
    kept.map_err(OpenError::from).or_raise(py)
}
