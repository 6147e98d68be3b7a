//! The options of trees, servers and sessions, by their names in Python. Times are in seconds
//! unless a name has a unit. No error shows a value, since some are passwords.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::PyDict;
use quorate_coordination::{
    AdminOptions, ClientAuth, ClientTls, Id, KeyStore, Port, ServerOptions, SessionOptions,
    SessionTls, TlsOptions, TreeOptions,
};

use crate::errors::{OrRaise, error};

/// The options that were not taken yet.
struct Given<'py>(Bound<'py, PyDict>);

/// Sets each of these fields that was given.
macro_rules! fill {
    ($options:ident, $given:ident.$take:ident, [$($field:ident),* $(,)?]) => {
        $(if let Some(value) = $given.$take(stringify!($field))? {
            $options.$field = value;
        })*
    };
}

impl<'py> Given<'py> {
    fn refuse(&self, message: String) -> PyErr {
        error(self.0.py(), "ParameterError", format!("nothing was started: {message}"))
    }

    fn take<T: for<'a> FromPyObject<'a, 'py>>(&self, name: &str) -> PyResult<Option<T>> {
        let Some(value) = self.0.get_item(name)? else { return Ok(None) };
        self.0.del_item(name)?;
        let wrong = |_| self.refuse(format!("{name} has the wrong type or is out of range"));
        value.extract::<Option<T>>().map_err(wrong)
    }

    fn seconds(&self, name: &str) -> PyResult<Option<Duration>> {
        let time = self.take(name)?.map(Duration::try_from_secs_f64).transpose();
        time.map_err(|_| self.refuse(format!("{name} must be a non-negative number of seconds")))
    }

    fn part(&self, name: &str) -> PyResult<Option<Self>> {
        self.take::<Bound<'py, PyDict>>(name)?.map(|part| part.copy().map(Self)).transpose()
    }

    fn store(&self, name: &str) -> PyResult<Option<KeyStore>> {
        let password: String = self.take(&format!("{name}_password"))?.unwrap_or_default();
        Ok(self.take::<PathBuf>(name)?.map(|path| KeyStore::new(path).password(&password)))
    }

    fn keys(&self) -> PyResult<Option<KeyStore>> {
        let Some(store) = self.store("key_store")? else { return Ok(None) };
        Ok(Some(match self.take::<PathBuf>("key_file")? {
            Some(path) => store.key_file(path),
            None => store,
        }))
    }

    fn finish<T>(self, options: T) -> PyResult<T> {
        match self.0.iter().next() {
            Some((name, _)) => Err(self.refuse(format!("there is no parameter {name:?}"))),
            None => Ok(options),
        }
    }
}

/// The value of `coordination` among the options of a database.
pub(crate) fn tree_options(database: &Bound<'_, PyDict>) -> PyResult<Option<TreeOptions>> {
    let Some(given) = Given(database.copy()?).part("coordination")? else { return Ok(None) };
    let mut options = TreeOptions::default();
    fill!(options, given.take, [allows_ttl, enforces_quotas, journal_bytes]);
    fill!(options, given.take, [max_ephemerals, max_sessions]);
    fill!(options, given.seconds, [collect_interval, heartbeat, stall_limit]);
    given.finish(Some(options))
}

pub(super) fn session_options(given: &Bound<'_, PyDict>) -> PyResult<SessionOptions> {
    let (given, mut options) = (Given(given.copy()?), SessionOptions::default());
    fill!(options, given.seconds, [timeout, request_limit]);
    fill!(options, given.take, [watch_queue_bytes]);
    let logins: Vec<(String, String)> = given.take("auth_data")?.unwrap_or_default();
    for (scheme, credentials) in logins {
        if scheme != "digest" {
            return Err(given.refuse("the scheme in auth_data must be \"digest\"".into()));
        }
        options.credentials.push(credentials.into());
    }
    if let Some(tls) = given.part("tls")? {
        let trust = tls.store("trust_store")?;
        let trust = trust.ok_or_else(|| tls.refuse("tls needs a trust_store".into()))?;
        let keys = tls.keys()?;
        let loaded = SessionTls::load(&tls.finish(trust)?, keys.as_ref());
        options.tls = Some(loaded.or_raise(given.0.py())?);
    }
    given.finish(options)
}

pub(super) fn server_options(
    address: String,
    given: &Bound<'_, PyDict>,
) -> PyResult<(Port, ServerOptions)> {
    let (given, mut options) = (Given(given.copy()?), ServerOptions::default());
    fill!(options, given.take, [insecure, server_id, words, required_schemes, skips_acl]);
    fill!(options, given.take, [min_session_timeout_ms, max_session_timeout_ms]);
    fill!(options, given.take, [handshake_limit_ms, max_connections, max_connections_per_address]);
    fill!(options, given.take, [max_request_bytes, max_large_request_bytes, max_outstanding]);
    fill!(options, given.take, [max_waiting_event_bytes, max_watches]);
    fill!(options, given.take, [serves_read_only, refuses_large_requests, refuses_ephemerals]);
    let super_users: Vec<(String, String)> = given.take("super_users")?.unwrap_or_default();
    options.super_users.extend(super_users.iter().map(|(scheme, name)| Id::new(scheme, name)));
    let sasl_users: BTreeMap<String, String> = given.take("sasl_users")?.unwrap_or_default();
    sasl_users.iter().for_each(|(name, password)| options.sasl_users.insert(name, password));
    if let Some(address) = given.take::<String>("admin")? {
        let mut admin = AdminOptions::new(address.as_str());
        admin.command_url = given.take("admin_command_url")?.unwrap_or(admin.command_url);
        admin.host_names = given.take("admin_host_names")?.unwrap_or_default();
        options.admin = Some(admin);
    }
    let mut port = Port::new(address);
    port.is_linearizable = given.take("linearizable")?.unwrap_or(false);
    if let Some(tls) = given.part("tls")? {
        port = port.tls(server_tls(tls)?);
    }
    given.finish((port, options))
}

fn server_tls(given: Given<'_>) -> PyResult<ClientTls> {
    let py = given.0.py();
    let keys = given.keys()?.ok_or_else(|| given.refuse("tls needs a key_store".into()))?;
    let mut options = TlsOptions::new(keys);
    options.trust = given.store("trust_store")?;
    if let Some(word) = given.take::<String>("client_auth")? {
        options.client_auth = word.parse::<ClientAuth>().or_raise(py)?;
    }
    fill!(options, given.take, [protocols, cipher_suites, max_handshakes]);
    let options = given.finish(options)?;
    py.detach(|| ClientTls::load(&options)).or_raise(py)
}
