//! Gives Python's keywords to the library's table of settings. Only the values that no other
//! interface has are read here: callbacks, ranked nodes, dicts, and times in seconds.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;
use std::time::Duration;

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyDict, PyString, PyTuple};
use quorate::message::{Advice, Worded as _};
use quorate::settings::table::{
    self, DURABILITY, FIELDS_BY_NAME, FOLDER, MAX_AGE_MS, TIMEOUT_MS, TLS, USER_SECRET, VERIFY_MODE,
};
use quorate::settings::{Given, Interface, Kind, Setting, Value, Way};
use quorate::{ClusterNodeParams, ClusterParams, DatabaseParams, Options, SettingError, UserRole};

use crate::errors::{OrRaise, Raise, error, worded};
use crate::waiting::{PyCanceller, limit_of};
use crate::{arbiters, callbacks, keys};

/// The call, or the dict, in which a keyword stands.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Place {
    Open,
    Cluster,
    Tls,
    OpenNode,
    Visit,
    Attach,
}

/// The options of `open` and `restore`.
pub(crate) fn parse(keywords: &Bound<'_, PyDict>) -> PyResult<Options> {
    let mut given = Given::default();
    read(&mut given, Place::Open, keywords)?;
    if !given.has(FOLDER) {
        given.retain(|setting| setting != FIELDS_BY_NAME); // `exdb` gives it to all databases
    }
    let mut options = Options::from(DatabaseParams::default().with_half_of_memory());
    let Some(cluster) = keywords.get_item("cluster")?.filter(|it| !it.is_none()) else {
        given.fill(Interface::Python, Way::Alone);
        return given.options(options).or_raise(keywords.py());
    };
    let cluster = cluster.cast::<PyDict>()?;
    read(&mut given, Place::Cluster, cluster)?;
    given.fill(Interface::Python, Way::Node);
    options = options.cluster(ClusterParams::new(0, nodes(cluster)?));
    options = given.options(options).or_raise(keywords.py())?;
    options.cluster = options.cluster.map(|it| with_callbacks(it, cluster)).transpose()?;
    Ok(options)
}

/// Adds all keywords of a dict.
pub(crate) fn read(given: &mut Given, place: Place, keywords: &Bound<'_, PyDict>) -> PyResult<()> {
    for (name, value) in keywords {
        let name: String = name.extract()?;
        match (place, name.as_str()) {
            // Read by `zookeeper::tree_options`, `parse`, `nodes` and `with_callbacks`.
            (Place::Open | Place::OpenNode, "coordination")
            | (Place::Open, "cluster")
            | (Place::Cluster, "nodes" | "arbiter" | "canceller")
            | (Place::Cluster, "notify_callback" | "quorum_callback") => {}
            (Place::Open, "durable") => durable(given, &value)?,
            (Place::Cluster, "role_secrets") => role_secrets(given, &value)?,
            (Place::Cluster | Place::Visit, "tls") => tls(given, place, &value)?,
            (Place::Cluster | Place::Visit, "secret")
                if value.is(PyBool::new(value.py(), true)) =>
            {
                put(given, USER_SECRET, "secret", Value::Switch(true)).or_raise(value.py())?;
            }
            (Place::Visit, "timeout") if value.is_none() => {}
            (Place::Visit | Place::Attach, "timeout") => {
                let limit = limit_of(value.py(), take("timeout", &value)?)?;
                let ms = Value::Number(limit.as_millis().try_into().unwrap_or(u64::MAX));
                put(given, TIMEOUT_MS, "timeout", ms).or_raise(value.py())?;
            }
            (Place::Visit | Place::Attach, "max_age") => max_age(given, &value)?,
            (_, name) => set(given, place, name, &value)?,
        }
    }
    Ok(())
}

/// Adds a keyword that the table knows. None leaves the setting out.
pub(crate) fn set(
    given: &mut Given,
    place: Place,
    name: &str,
    value: &Bound<'_, PyAny>,
) -> PyResult<()> {
    let py = value.py();
    let Some((setting, name)) = table::find(name) else {
        return Err(error(py, "ParameterError", format!("there is no parameter {name}")));
    };
    if !place.takes(setting) {
        let why = format!("there is no parameter {name} here. {}", place.advice(setting));
        return Err(error(py, "ParameterError", why));
    }
    if value.is_none() {
        return Ok(());
    }
    put(given, setting, name, convert(setting, name, value)?).or_raise(py)
}

/// Text or bytes that are, or may by mistake be, a key or a secret: no error shows them.
pub(crate) fn hidden(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
    if let Ok(bytes) = value.cast::<PyBytes>() {
        return Ok(bytes.as_bytes().to_vec());
    }
    let text = value.cast::<PyString>().ok().and_then(|text| text.to_str().ok());
    text.map(|text| text.as_bytes().to_vec()).ok_or_else(|| {
        let kind = value.get_type();
        refused(value.py(), name, |name| {
            format!("{name} must be bytes or a valid UTF-8 string, got {kind}")
        })
    })
}

impl Place {
    fn takes(self, setting: &Setting) -> bool {
        match self {
            _ if setting.in_python.is_some() => false,
            _ if setting.is_of_tls() => self == Place::Tls,
            Place::Tls => false,
            Place::Open => setting.is_for(Way::Alone),
            Place::Cluster => setting.is_for(Way::Node) && !setting.is_for(Way::Alone),
            Place::OpenNode => setting.is_for(Way::BesideFile),
            Place::Visit => setting.is_for(Way::Guest),
            Place::Attach => setting.is_for(Way::Worker),
        }
    }

    /// Where a setting belongs that this place does not take.
    fn advice(self, setting: &Setting) -> String {
        if self == Place::OpenNode && setting.is_for(Way::File) {
            return "Set it in the settings file".to_owned();
        }
        let places = [
            (Place::Open, "quorate.open"),
            (Place::Cluster, "quorate.Cluster"),
            (Place::Tls, "quorate.Cluster or quorate.visit in the tls dict"),
            (Place::Visit, "quorate.visit"),
        ];
        match (setting.in_python, places.iter().find(|(place, _)| place.takes(setting))) {
            (Some(instead), _) => format!("In Python, use {instead}"),
            (None, Some((_, call))) => format!("Pass it to {call}"),
            (None, None) => "Set it in the settings file for quorate.open_node".to_owned(),
        }
    }
}

impl Raise for SettingError {
    fn raise(self, py: Python<'_>) -> PyErr {
        worded(py, "ParameterError", |wording| self.worded(wording))
    }
}

/// `message` gets the setting's name in the words of an interface.
fn refused(py: Python<'_>, name: &str, message: impl Fn(&str) -> String) -> PyErr {
    worded(py, "ParameterError", |wording| message(&wording(Advice::Setting(name))))
}

/// Keywords have no order, so two names of one setting are a mistake.
fn put(
    given: &mut Given,
    setting: &'static Setting,
    name: &'static str,
    value: Value,
) -> Result<(), SettingError> {
    given.expect_no_rival(setting, name)?;
    given.put(setting, name, value)
}

fn convert(setting: &Setting, name: &str, value: &Bound<'_, PyAny>) -> PyResult<Value> {
    let parse = |text: &str| {
        let parsed = setting.kind.parse(name, text);
        parsed.map_err(|why| refused(value.py(), name, |name| format!("{name}: {why}")))
    };
    Ok(match setting.kind {
        Kind::Switch => Value::Switch(take(name, value)?),
        Kind::Count(..) => Value::Number(take::<u32>(name, value)?.into()),
        Kind::Size(..) | Kind::Time(..) if Kind::is_unit_in(name) => {
            Value::Number(take(name, value)?)
        }
        Kind::Size(..) if !value.is_instance_of::<PyString>() => Value::Number(take(name, value)?),
        // A bare number could mean seconds or milliseconds, and the parser says so.
        Kind::Size(..) | Kind::Time(..) | Kind::SyncOrTime(..) => parse(&value.to_string())?,
        Kind::Word(_) if setting == VERIFY_MODE && !value.is_instance_of::<PyString>() => {
            parse(if take::<u32>(name, value)? == 0 { "none" } else { "mutual" })?
        }
        Kind::Word(words) => {
            let word: String = take(name, value)?;
            let wrong = |name: &str| {
                format!("invalid {name} {word:?}. The valid values are {}", words.join(", "))
            };
            parse(&word).map_err(|_| refused(value.py(), name, wrong))?
        }
        Kind::Names | Kind::Addresses => Value::List(take(name, value)?),
        Kind::File | Kind::Files | Kind::Folder => Value::Paths(vec![path(name, value)?]),
        Kind::Secret => Value::Secret(hidden(name, value)?),
        Kind::Key => Value::Key(keys::parse_given(name, value)?),
        _ => parse(&String::from_utf8_lossy(&hidden(name, value)?))?,
    })
}

/// The files of TLS may be given as their text, so no error shows the value.
fn path(name: &str, value: &Bound<'_, PyAny>) -> PyResult<PathBuf> {
    let text = || hidden(name, value).map(|text| OsString::from_vec(text).into());
    let path: PathBuf = value.extract().or_else(|_| text())?;
    if path.as_os_str().is_empty() {
        let why = format!("{name} is empty. Pass a path, or \".\" for the current directory");
        return Err(error(value.py(), "ParameterError", why));
    }
    Ok(path)
}

/// A folder, or a folder and the milliseconds of commits that a power cut may lose.
fn durable(given: &mut Given, value: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = value.py();
    let wrong = |why: &str| error(py, "ParameterError", format!("durable {why}"));
    let folder = match value.cast::<PyTuple>() {
        _ if value.is_none() => return Ok(()),
        Ok(pair) if pair.len() == 2 => {
            let time = pair.get_item(1)?;
            let ms = time.extract().map_err(|_| {
                wrong(&format!(
                    "needs a whole number of milliseconds as its second item, not {time}"
                ))
            })?;
            put(given, DURABILITY, "durable", Value::Number(ms)).or_raise(py)?;
            pair.get_item(0)?
        }
        Ok(_) => return Err(wrong("must be a directory or a (directory, milliseconds) pair")),
        Err(_) => value.clone(),
    };
    put(given, FOLDER, "durable", convert(FOLDER, "durable", &folder)?).or_raise(py)
}

fn max_age(given: &mut Given, value: &Bound<'_, PyAny>) -> PyResult<()> {
    if value.is_none() {
        return Ok(());
    }
    let py = value.py();
    let age = Duration::try_from_secs_f64(take("max_age", value)?).map_err(|_| {
        let why = format!("max_age must be 0 or more seconds, or None for no limit, not {value}");
        error(py, "ParameterError", why)
    })?;
    let ms = Value::Number(age.as_millis().try_into().unwrap_or(u64::MAX));
    put(given, MAX_AGE_MS, "max_age", ms).or_raise(py)
}

fn role_secrets(given: &mut Given, value: &Bound<'_, PyAny>) -> PyResult<()> {
    let py = value.py();
    let wrong = |why: String| error(py, "ParameterError", format!("role_secrets: {why}"));
    let secrets = value.cast::<PyDict>().map_err(|_| wrong("expected a dict by role".into()))?;
    for (role, secret) in secrets {
        let role = role.to_string().parse::<UserRole>().map_err(|why| wrong(why.to_string()))?;
        let (setting, _) = table::find(&format!("{role}_secret")).expect("each role has a row");
        let secret = Value::Secret(hidden("role_secrets", &secret)?);
        put(given, setting, "role_secrets", secret).or_raise(py)?;
    }
    Ok(())
}

/// A dict of files, or a node's folder of them.
fn tls(given: &mut Given, place: Place, value: &Bound<'_, PyAny>) -> PyResult<()> {
    let Ok(files) = value.cast::<PyDict>() else {
        let is_folder = value.extract::<PathBuf>().is_ok_and(|path| path.is_dir());
        return match place {
            _ if value.is_none() => Ok(()),
            Place::Cluster if is_folder => set(given, place, TLS.name, value),
            // The value is not shown: it may be a key.
            _ => Err(PyTypeError::new_err(
                "tls must be a dict with cert_file_pem, pkey_file_pem and ca_file_pem. A node also \
                 accepts an existing directory",
            )),
        };
    };
    for name in ["cert_file_pem", "pkey_file_pem", "ca_file_pem"] {
        if files.get_item(name)?.is_none_or(|file| file.is_none()) {
            return Err(error(value.py(), "ParameterError", format!("TLS needs {name}")));
        }
    }
    read(given, Place::Tls, files)
}

fn nodes(cluster: &Bound<'_, PyDict>) -> PyResult<Vec<ClusterNodeParams>> {
    let must = |name: &str| {
        let missing = || error(cluster.py(), "ParameterError", format!("a cluster needs {name}"));
        cluster.get_item(name)?.filter(|value| !value.is_none()).ok_or_else(missing)
    };
    must("node_id")?;
    let nodes: Vec<(String, u32)> = take("nodes", &must("nodes")?)?;
    Ok(nodes
        .into_iter()
        .map(|(addr, rank)| ClusterNodeParams::new(addr).with_qrank(rank))
        .collect())
}

fn with_callbacks(
    mut params: ClusterParams,
    cluster: &Bound<'_, PyDict>,
) -> PyResult<ClusterParams> {
    let get = |name| PyResult::Ok(cluster.get_item(name)?.filter(|value| !value.is_none()));
    if let Some(callback) = get("notify_callback")? {
        params = callbacks::notify(params, callback.unbind());
    }
    if let Some(callback) = get("quorum_callback")? {
        let limit_ms = params.quorum_callback_limit_ms;
        params = callbacks::quorum(params, limit_ms, callback.unbind());
    }
    if let Some(value) = get("arbiter")? {
        params.arbiter = arbiters::parse(&value)?;
    }
    if let Some(value) = get("canceller")? {
        let wrong = || {
            let message = format!("canceller must be a quorate.Canceller, not {value}");
            error(value.py(), "ParameterError", message)
        };
        params.canceller = Some(value.cast::<PyCanceller>().map_err(|_| wrong())?.get().0.clone());
    }
    Ok(params)
}

fn take<'py, T: for<'a> FromPyObject<'a, 'py, Error = PyErr>>(
    name: &str,
    value: &Bound<'py, PyAny>,
) -> PyResult<T> {
    value.extract().map_err(|problem: PyErr| {
        let py = value.py();
        refused(py, name, |name| format!("invalid value {value} for {name}: {}", problem.value(py)))
    })
}
