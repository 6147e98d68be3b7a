//! Parses the options for opening a database. Python uses the field names of the library's
//! parameters.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;
use std::time::Duration;

use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyDict, PyString, PyTuple};
use quorate::{
    ClusterNodeParams, ClusterParams, DatabaseParams, Durability, NetworkType, Options, TlsParams,
    UserRole, VerifyMode,
};

use crate::callbacks;
use crate::errors::error;
use crate::keys::Keys;
use crate::waiting::PyCanceller;

/// Sets the field that a name stands for, if it is one of these.
macro_rules! set {
    ($params:expr, $name:expr, $value:expr, [$($field:ident),* $(,)?]) => {
        match $name {
            $(stringify!($field) => { $params.$field = take($name, $value)?; true })*
            _ => false,
        }
    };
}

pub(crate) fn parse(given: &Bound<'_, PyDict>) -> PyResult<Options> {
    let mut options = Options::default();
    let (mut fields_by_name, mut checkpoint_bytes) = (false, None);
    let mut database = DatabaseParams::default().with_half_of_memory();
    for (name, value) in given {
        let name: String = name.extract()?;
        match name.as_str() {
            "coordination" => {}       // read by `zookeeper::tree_options`
            "key" | "former_key" => {} // read below
            "cluster" if value.is_none() => {}
            "cluster" => options = options.cluster(cluster(value.cast::<PyDict>()?)?),
            "durable" if value.is_none() => {}
            "durable" => options = options.durable(durability(&value)?),
            "shared" if value.is_none() => {}
            "shared" => options = options.shared_later(&take::<String>("shared", &value)?),
            "sweeping" => options = options.sweeping(take("sweeping", &value)?),
            "fields_by_name" => fields_by_name = take("fields_by_name", &value)?,
            "checkpoint_bytes" => checkpoint_bytes = take("checkpoint_bytes", &value)?,
            "segment_size_bytes" => {
                database = database.with_segment_size_bytes(take("segment_size_bytes", &value)?);
            }
            name => {
                let is_known = set!(
                    database,
                    name,
                    &value,
                    [history_bytes, max_connections, transaction_limit_ms,]
                );
                if !is_known {
                    return Err(unknown(given.py(), name));
                }
            }
        }
    }
    let keys = Keys::of(given)?;
    if let Some(durability) = &mut options.durability {
        durability.fields_by_name = fields_by_name;
        (durability.key, durability.former_key) = (keys.key, keys.former);
    } else if keys.key.is_some() {
        let why = "key encrypts a folder, and memory stays plain; give durable, or leave it out";
        return Err(error(given.py(), "ParameterError", why));
    }
    if let Some(bytes) = checkpoint_bytes {
        let Some(durability) = options.durability.take() else {
            let why = "checkpoint_bytes is for a database on disk; give durable, or leave it out";
            return Err(error(given.py(), "ParameterError", why.to_owned()));
        };
        options = options.durable(durability.checkpoint_bytes(bytes));
    }
    Ok(options.database(database))
}

/// A folder, or a folder and the milliseconds of commits that a power cut may lose.
fn durability(given: &Bound<'_, PyAny>) -> PyResult<Durability> {
    let wrong = |why: &str| error(given.py(), "ParameterError", format!("durable {why}"));
    let (folder, every_ms) = match given.cast::<PyTuple>() {
        Ok(pair) if pair.len() == 2 => (pair.get_item(0)?, Some(pair.get_item(1)?)),
        Ok(_) => return Err(wrong("is a folder, or a pair of a folder and milliseconds")),
        Err(_) => (given.clone(), None),
    };
    let folder: PathBuf = take("durable", &folder)?;
    if folder.as_os_str().is_empty() {
        return Err(wrong("is empty; name a folder, \".\" is the one that the program runs in"));
    }
    let Some(every_ms) = every_ms else { return Ok(Durability::sync(folder)) };
    let every_ms: u64 = every_ms.extract().map_err(|_| {
        wrong(&format!("has {every_ms} as the time that a power cut may lose: give whole ms"))
    })?;
    Ok(Durability::every(folder, Duration::from_millis(every_ms)))
}

fn cluster(given: &Bound<'_, PyDict>) -> PyResult<ClusterParams> {
    let py = given.py();
    let must = |name: &str| {
        let missing = || error(py, "ParameterError", format!("a cluster needs {name}"));
        given.get_item(name)?.ok_or_else(missing)
    };
    let nodes: Vec<(String, u32)> = take("nodes", &must("nodes")?)?;
    let nodes = nodes.into_iter().map(|(addr, rank)| ClusterNodeParams::new(addr).with_qrank(rank));
    let mut params = ClusterParams::new(take("node_id", &must("node_id")?)?, nodes.collect());
    let mut quorum_limit_ms = params.quorum_callback_limit_ms;
    if let Some(limit) = given.get_item("quorum_callback_limit_ms")? {
        quorum_limit_ms = take("quorum_callback_limit_ms", &limit)?;
    }
    for (name, value) in given {
        let name: String = name.extract()?;
        let is_known = match name.as_str() {
            "node_id" | "nodes" | "quorum_callback_limit_ms" => true,
            "tls" | "notify_callback" | "quorum_callback" | "canceller" | "listen" | "secret"
            | "former_secret"
                if value.is_none() =>
            {
                true
            }
            "secret" | "former_secret" | "secret_optional" | "role_secrets" => {
                params = with_secrets(params, &name, &value)?;
                true
            }
            "listen" => {
                params = params.with_listen(take::<String>(&name, &value)?);
                true
            }
            "nw_type" => {
                params.nw_type = network(&value)?;
                true
            }
            "notify_callback" => {
                params = callbacks::notify(params, value.unbind());
                true
            }
            "quorum_callback" => {
                params = callbacks::quorum(params, quorum_limit_ms, value.unbind());
                true
            }
            "canceller" => {
                let canceller = value.cast::<PyCanceller>().map_err(|_| {
                    error(py, "ParameterError", format!("canceller is {value}, no Canceller"))
                })?;
                params.canceller = Some(canceller.get().0.clone());
                true
            }
            "tls" => {
                params.tls = Some(tls(&value)?);
                true
            }
            name => set_number(&mut params, name, &value)?,
        };
        if !is_known {
            return Err(unknown(py, &name));
        }
    }
    Ok(params)
}

/// Sets one of the fields about secrets.
fn with_secrets(
    params: ClusterParams,
    name: &str,
    value: &Bound<'_, PyAny>,
) -> PyResult<ClusterParams> {
    Ok(match name {
        "secret_optional" => params.with_secret_optional(take(name, value)?),
        "role_secrets" => {
            let wrong = |why: String| error(value.py(), "ParameterError", format!("{name}: {why}"));
            let roles = value.cast::<PyDict>().map_err(|_| wrong("give a dict by role".into()))?;
            roles.iter().try_fold(params, |params, (role, secret)| {
                let role =
                    role.to_string().parse::<UserRole>().map_err(|why| wrong(why.to_string()));
                PyResult::Ok(params.with_role_secret(role?, hidden(name, &secret)?))
            })?
        }
        "former_secret" => params.with_former_secret(hidden(name, value)?),
        _ if value.is(PyBool::new(value.py(), true)) => params.with_secret(quorate::user_secret()),
        _ => params.with_secret(hidden(name, value)?),
    })
}

fn network(given: &Bound<'_, PyAny>) -> PyResult<NetworkType> {
    match take::<String>("nw_type", given)?.as_str() {
        "TCP" => Ok(NetworkType::Tcp),
        "MPI" => Ok(NetworkType::Mpi),
        other => {
            let message = format!("nw_type is {other:?}, not \"TCP\" or \"MPI\"");
            Err(error(given.py(), "ParameterError", message))
        }
    }
}

/// Sets a field that holds a number or a truth value; false if there is no such field.
fn set_number(params: &mut ClusterParams, name: &str, value: &Bound<'_, PyAny>) -> PyResult<bool> {
    Ok(set!(
        params,
        name,
        value,
        [
            connect_timeout_ms,
            connect_interval_ms,
            socket_send_buf_bytes,
            socket_recv_buf_bytes,
            keep_alive_time_s,
            keep_alive_probes,
            window_bytes,
            window_transactions,
            window_timeout_ms,
            election_timeout_ms,
            heartbeat_ms,
            commit_limit_ms,
            stop_limit_ms,
            departed_after_ms,
            accept_loss_after_ms,
            sync_msg_size_bytes,
            sync_msg_objects,
            sync_rate_bytes_per_s,
            cluster_send_buf_bytes,
            max_guests,
            cluster_recv_buf_bytes,
            compression_from_bytes,
            log_keep_bytes,
            conn_pool_factor,
            debug_output,
            insecure,
        ]
    ))
}

pub(crate) fn tls(given: &Bound<'_, PyAny>) -> PyResult<TlsParams> {
    let py = given.py();
    // The value is not shown: it may be a key.
    let given = given.cast::<PyDict>().map_err(|_| {
        PyTypeError::new_err("tls must be a dict of cert_file_pem, pkey_file_pem and ca_file_pem")
    })?;
    let file = |name: &str| {
        let missing = || error(py, "ParameterError", format!("TLS needs {name}"));
        let value = given.get_item(name)?.ok_or_else(missing)?;
        value
            .extract::<PathBuf>()
            .or_else(|_| hidden(name, &value).map(|text| PathBuf::from(OsString::from_vec(text))))
    };
    let (own, key) = (file("cert_file_pem")?, file("pkey_file_pem")?);
    let mut params = TlsParams::new(own, key, file("ca_file_pem")?);
    for (name, value) in given {
        let name: String = name.extract()?;
        let is_known = match name.as_str() {
            "cert_file_pem" | "pkey_file_pem" | "ca_file_pem" => true,
            "verify_mode" if value.eq("pinned")? => {
                params.verify_mode = VerifyMode::Pinned;
                true
            }
            "verify_mode" => {
                params.verify_mode = if take::<u32>(&name, &value)? == 0 {
                    VerifyMode::None
                } else {
                    VerifyMode::Mutual
                };
                true
            }
            "cipher_list" if value.is_none() => true,
            "cipher_list" => {
                let names = hidden(&name, &value)?;
                params.cipher_list = Some(String::from_utf8_lossy(&names).into_owned());
                true
            }
            name => set!(params, name, &value, [verify_depth, max_cert_list_bytes]),
        };
        if !is_known {
            return Err(unknown(py, &name));
        }
    }
    Ok(params)
}

pub(crate) fn take<'py, T: for<'a> FromPyObject<'a, 'py, Error = PyErr>>(
    name: &str,
    value: &Bound<'py, PyAny>,
) -> PyResult<T> {
    value.extract().map_err(|problem: PyErr| {
        let py = value.py();
        error(py, "ParameterError", format!("{name} is {value}: {}", problem.value(py)))
    })
}

/// Text or bytes that are, or may by mistake be, a key or a secret: no error shows them.
pub(crate) fn hidden(name: &str, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
    if let Ok(bytes) = value.cast::<PyBytes>() {
        return Ok(bytes.as_bytes().to_vec());
    }
    let text = value.cast::<PyString>().ok().and_then(|text| text.to_str().ok());
    text.map(|text| text.as_bytes().to_vec()).ok_or_else(|| {
        let kind = value.get_type();
        error(value.py(), "ParameterError", format!("{name} is no text in UTF-8: {kind}"))
    })
}

pub(crate) fn unknown(py: Python<'_>, name: &str) -> PyErr {
    error(py, "ParameterError", format!("there is no parameter {name}"))
}
