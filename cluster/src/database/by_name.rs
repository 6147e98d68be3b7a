//! Settings that are given by name, and the options that they make.
//!
//! Every interface collects its values in a [`Given`], so all combine them alike. Ranges are left
//! to the checks of opening, which also see the values that a Rust program has set as fields.

use std::fmt::Display;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::time::Duration;

use quorate_durable::{Durability, Mode};
use quorate_engine::DatabaseParams;
use quorate_engine::message::{Advice, Worded, Wording, in_rust};
use quorate_log::Key;

use super::Options;
use crate::credentials::Credentials;
use crate::params::ClusterParams;
use crate::params::setting::{Interface, Setting, Target, Way};
use crate::params::table::{
    ADDRESSES, CHECKPOINT_BYTES, CLASSES, COORDINATION, DURABILITY, FIELDS_BY_NAME, FOLDER,
    FORMER_KEY, FRESHNESS, JOURNAL_BYTES, KEY, MAX_AGE_MS, MAX_SESSIONS, MONITOR_SECRET, NODE_ID,
    NODES, OPERATOR_SECRET, READ_ONLY, READER_SECRET, SECRET, SETTINGS, SHARE, STATUS,
    STATUS_INSECURE, SWEEPING, TIMEOUT_MS, TLS, USER_SECRET, WAIT_MS, WRITER_SECRET, find,
};
use crate::params::value::{Kind, Value};
use crate::secret::{self, user_secret};
use crate::text::printable;
use crate::tls::TlsParams;
use crate::{AttachOptions, Freshness, GuestOptions};

/// A role may have two secrets, so a second value adds to the first.
const ADDITIVE: [&Setting; 4] = [MONITOR_SECRET, READER_SECRET, WRITER_SECRET, OPERATOR_SECRET];

/// The most that is read of a secret's file, bytes. It leaves room for space around the secret.
const SECRET_FILE_BYTES_MAX: u64 = 1 << 20;

/// A setting is unknown, has a wrong value, or would have no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {why}")]
#[non_exhaustive]
pub struct SettingError {
    /// The setting, by the name that was used for it.
    pub name: String,
    /// The mistake, and its remedy. It shows no secret and no key.
    pub why: String,
    /// The cause alone, if the remedy is [`Advice::SetFolder`].
    needs_folder: Option<&'static str>,
}

impl Worded for SettingError {
    fn worded(&self, wording: Wording) -> String {
        let why = self.needs_folder.map(|cause| set_folder(cause, wording));
        format!("{}: {}", wording(Advice::Setting(&self.name)), why.as_ref().unwrap_or(&self.why))
    }
}

fn set_folder(cause: &str, wording: Wording) -> String {
    format!("{cause}. {}, or omit this setting", wording(Advice::SetFolder))
}

/// Settings with their values. A later value replaces an earlier one.
#[derive(Clone, Debug, Default)]
pub struct Given(Vec<Entry>);

#[derive(Clone, Debug)]
struct Entry {
    setting: &'static Setting,
    /// The name that the user wrote.
    name: &'static str,
    value: Value,
}

impl Options {
    /// The same options with settings by name, spelled as in a settings file.
    /// `docs/reference/parameters.md` lists them. It reads the files of keys and secrets.
    ///
    /// ```
    /// use quorate::Options;
    ///
    /// let options = Options::default().with_settings([("memory", "2GiB"), ("folder", "data")])?;
    /// assert_eq!(options.database.segment_size_bytes, 2 << 30);
    /// # Ok::<(), quorate::SettingError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`SettingError`]. Opening checks the ranges.
    pub fn with_settings<'a>(
        self,
        settings: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, SettingError> {
        let mut given = Given::default();
        settings.into_iter().try_for_each(|(name, text)| given.set(name, text))?;
        given.options_without_services(self)
    }
}

impl Given {
    /// Sets a setting from text.
    pub fn set(&mut self, name: &str, text: &str) -> Result<(), SettingError> {
        let (setting, name) =
            find(name).ok_or_else(|| refused(name, "there is no such setting"))?;
        if text.is_empty() {
            return Err(refused(name, "the value is empty. Set a value, or omit the setting"));
        }
        let value = setting.kind.parse(name, text).map_err(|why| refused(name, why))?;
        self.put(setting, name, value)
    }

    /// Sets a setting that the user has called `name`. The file of a key or secret is read at once,
    /// since a program may change its directory or drop its rights before it opens the database.
    pub fn put(
        &mut self,
        setting: &'static Setting,
        name: &'static str,
        value: Value,
    ) -> Result<(), SettingError> {
        let Target::SourceOf(held) = setting.target else {
            self.0.retain(|it| it.setting != setting || ADDITIVE.contains(&setting));
            self.0.push(Entry { setting, name, value });
            return Ok(());
        };
        if setting == USER_SECRET {
            return match value.is_on() {
                true => self.put(held, name, Value::Secret(user_secret().into())),
                false => Err(refused(name, "must be true, or omitted")),
            };
        }
        let read = |file: &Path| match held.kind {
            Kind::Key => Key::read(file).map(Value::Key).map_err(|why| why.to_string()),
            _ => read_secret(file).map(Value::Secret),
        };
        let values: Result<Vec<_>, _> = value.paths().iter().map(|file| read(file)).collect();
        let values = values.map_err(|why| refused(name, why))?;
        values.into_iter().try_for_each(|value| self.put(held, name, value))
    }

    /// The name of an earlier value that a value for `setting` would replace.
    pub fn rival_of(&self, setting: &Setting) -> Option<&'static str> {
        let held = setting.stands_for();
        self.entry(held).filter(|_| !ADDITIVE.contains(&held)).map(|entry| entry.name)
    }

    /// Refuses `name` if it would replace an earlier value.
    pub fn expect_no_rival(&self, setting: &Setting, name: &str) -> Result<(), SettingError> {
        match self.rival_of(setting) {
            Some(rival) => Err(refused(name, format!("set this or {rival}, not both"))),
            None => Ok(()),
        }
    }

    /// Adds the interface's own defaults for the settings that are not given.
    pub fn fill(&mut self, interface: Interface, way: Way) {
        for &setting in SETTINGS.iter().filter(|setting| setting.is_for(way)) {
            if let Some(text) = setting.default_in(interface).filter(|_| !self.has(setting)) {
                let value = setting.parse_default(text);
                self.0.push(Entry { setting, name: setting.name, value });
            }
        }
    }

    /// Forgets the settings for which `is_kept` is false.
    pub fn retain(&mut self, is_kept: impl Fn(&Setting) -> bool) {
        self.0.retain(|entry| is_kept(entry.setting));
    }

    /// Whether the setting is given.
    pub fn has(&self, setting: &Setting) -> bool {
        self.entry(setting).is_some()
    }

    /// Whether a switch is given as true.
    pub fn is_on(&self, setting: &Setting) -> bool {
        self.value(setting).is_some_and(Value::is_on)
    }

    /// The value of a count, a size or a time.
    pub fn number(&self, setting: &Setting) -> Option<u64> {
        self.value(setting).map(Value::number)
    }

    /// The value of a text or an address.
    pub fn text(&self, setting: &Setting) -> Option<&str> {
        self.value(setting).map(Value::text)
    }

    /// The value of a key.
    pub fn key(&self, setting: &Setting) -> Option<&Key> {
        self.value(setting).map(Value::key)
    }

    /// Refuses each setting that would have no effect there.
    pub fn expect(&self, way: Way) -> Result<(), SettingError> {
        match self.0.iter().find(|entry| !entry.setting.is_for(way)) {
            Some(entry) => Err(refused(entry.name, format!("does not apply to {way}"))),
            None => Ok(()),
        }
    }

    /// Refuses `setting` if it is given.
    pub fn expect_no(&self, setting: &Setting, why: &str) -> Result<(), SettingError> {
        self.entry(setting).map_or(Ok(()), |entry| Err(refused(entry.name, why)))
    }

    /// Changes the options of a standalone database or a node. The caller starts the status port
    /// and the znode tree, and admits workers.
    pub fn options(&self, mut options: Options) -> Result<Options, SettingError> {
        if options.cluster.is_none() && self.has(NODES) {
            if !self.has(NODE_ID) {
                return Err(refused(NODES.name, "requires node_id"));
            }
            options.cluster = Some(ClusterParams::new(0, Vec::new()));
        }
        self.expect(if options.cluster.is_some() { Way::Node } else { Way::Alone })?;
        options.cluster = options.cluster.take().map(|it| self.cluster(it)).transpose()?;
        options.durability = self.durability(options.durability.take())?;
        options.database = self.database(options.database);
        if let Some(switch) = self.value(SWEEPING) {
            options = options.sweeping(switch.is_on());
        }
        options = self.freshness().into_iter().fold(options, Options::freshness);
        Ok(self.text(SHARE).into_iter().fold(options, Options::shared_later))
    }

    /// As [`Given::options`], for a caller that only opens the database.
    pub fn options_without_services(&self, options: Options) -> Result<Options, SettingError> {
        for service in [STATUS, STATUS_INSECURE, COORDINATION, MAX_SESSIONS, JOURNAL_BYTES] {
            self.expect_no(service, "this call does not start that service. Use a settings file")?;
        }
        Ok(self.text(SHARE).into_iter().fold(self.options(options)?, Options::shared))
    }

    /// The options of a guest.
    pub fn guest(&self) -> Result<GuestOptions, SettingError> {
        self.expect(Way::Guest)?;
        let secret = self.value(SECRET).map(Value::secret);
        let credentials = secret.into_iter().fold(Credentials::default(), Credentials::with_secret);
        let credentials = self.tls(None, 0)?.into_iter().fold(credentials, Credentials::with_tls);
        let mut options = GuestOptions::default()
            .with_database(self.database(DatabaseParams::default().with_half_of_memory()))
            .with_credentials(credentials)
            .with_read_only(self.is_on(READ_ONLY));
        if let Some(classes) = self.value(CLASSES) {
            options = options.with_classes(classes.list());
        }
        if let Some(addresses) = self.value(ADDRESSES) {
            options = options.with_addresses(addresses.list());
        }
        options = self.freshness().into_iter().fold(options, GuestOptions::with_freshness);
        options = self.time(MAX_AGE_MS).into_iter().fold(options, GuestOptions::with_max_age);
        Ok(self.time(TIMEOUT_MS).into_iter().fold(options, GuestOptions::with_timeout))
    }

    /// The options of a worker.
    pub fn worker(&self) -> Result<AttachOptions, SettingError> {
        self.expect(Way::Worker)?;
        let database = self.database(DatabaseParams::default());
        let options = AttachOptions::default()
            .with_max_connections(database.max_connections)
            .with_transaction_limit_ms(database.transaction_limit_ms)
            .with_transact_attempts(database.transact_attempts)
            .with_read_only(self.is_on(READ_ONLY))
            .with_wait(self.time(WAIT_MS).unwrap_or_default());
        let options = self.freshness().into_iter().fold(options, AttachOptions::with_freshness);
        let options = self.time(MAX_AGE_MS).into_iter().fold(options, AttachOptions::with_max_age);
        Ok(self.time(TIMEOUT_MS).into_iter().fold(options, AttachOptions::with_timeout))
    }

    fn freshness(&self) -> Option<Freshness> {
        Some(match self.value(FRESHNESS)?.text() {
            "current" => Freshness::Current,
            "linearizable" => Freshness::Linearizable,
            _ => Freshness::Local,
        })
    }

    /// Changes the engine's parameters, and passes over the other settings.
    pub fn database(&self, params: DatabaseParams) -> DatabaseParams {
        self.0.iter().fold(params, |params, entry| match entry.setting.target {
            Target::Database(change) => change(params, entry.value.number()),
            _ => params,
        })
    }

    /// Changes the cluster's parameters, and passes over the other settings.
    pub fn cluster(&self, mut params: ClusterParams) -> Result<ClusterParams, SettingError> {
        for Entry { setting, value, .. } in &self.0 {
            match setting.target {
                Target::Field { write, .. } => write(&mut params, value.number()),
                Target::Cluster(change) => params = change(params, value),
                _ => {}
            }
        }
        params.tls = self.tls(params.tls.take(), params.node_id)?;
        Ok(params)
    }

    /// Changes the TLS of this node. Single files count over those in the folder `tls`.
    pub fn tls(
        &self,
        mut tls: Option<TlsParams>,
        node_id: u32,
    ) -> Result<Option<TlsParams>, SettingError> {
        if let Some(folder) = self.value(TLS).map(Value::path) {
            let own = |ending: &str| folder.join(format!("node-{node_id}.{ending}"));
            tls = Some(TlsParams::new(own("pem"), own("key"), folder.join("ca.pem")));
        }
        for Entry { setting, value, .. } in &self.0 {
            if let Target::Tls(change) = setting.target {
                change(tls.get_or_insert_with(|| TlsParams::new("", "", "")), value);
            }
        }
        let lacks_a_file = |tls: &TlsParams| {
            let files = [&tls.cert_file_pem, &tls.pkey_file_pem, &tls.ca_file_pem];
            files.iter().any(|file| file.as_os_str().is_empty())
        };
        if tls.as_ref().is_some_and(lacks_a_file) {
            return Err(refused(TLS.name, "requires cert_file_pem, pkey_file_pem and ca_file_pem"));
        }
        Ok(tls)
    }

    fn durability(&self, before: Option<Durability>) -> Result<Option<Durability>, SettingError> {
        // The key stays if a setting names another folder.
        let key = self.key(KEY).cloned().or(before.as_ref().and_then(|disk| disk.key.clone()));
        if key.is_none() {
            self.expect_no(
                FORMER_KEY,
                "requires key. To decrypt a data directory, use `quorate key change`",
            )?;
        }
        let named = self.value(FOLDER).map(|folder| Durability::sync(folder.path()));
        let Some(mut disk) = named.or(before) else {
            let expect_no = |setting, cause| {
                let checked = self.expect_no(setting, &set_folder(cause, in_rust));
                checked.map_err(|error| SettingError { needs_folder: Some(cause), ..error })
            };
            expect_no(KEY, "only data on disk is encrypted")?;
            for setting in [DURABILITY, CHECKPOINT_BYTES, FIELDS_BY_NAME] {
                expect_no(setting, "applies only to data on disk")?;
            }
            return Ok(None);
        };
        match self.value(DURABILITY) {
            Some(Value::Number(ms)) => {
                disk.mode = Mode::Async { every: Duration::from_millis(*ms) }
            }
            Some(_) => disk.mode = Mode::Sync,
            None => {}
        }
        if let Some(bytes) = self.number(CHECKPOINT_BYTES) {
            disk = disk.checkpoint_bytes(bytes);
        }
        disk.fields_by_name |= self.is_on(FIELDS_BY_NAME);
        disk.key = key;
        disk.former_key = self.key(FORMER_KEY).cloned().or(disk.former_key);
        Ok(Some(disk))
    }

    fn time(&self, setting: &Setting) -> Option<Duration> {
        self.number(setting).map(Duration::from_millis)
    }

    fn value(&self, setting: &Setting) -> Option<&Value> {
        self.entry(setting).map(|entry| &entry.value)
    }

    fn entry(&self, setting: &Setting) -> Option<&Entry> {
        self.0.iter().find(|entry| entry.setting == setting)
    }
}

/// Reads a file with a secret, and checks its length. The error shows the path only if the file
/// exists: it may be the secret itself, written there by mistake.
pub fn read_secret(file: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read =
        File::open(file).and_then(|it| it.take(SECRET_FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|why| format!("the file cannot be read: {why}"))?;
    let length = bytes.trim_ascii().len();
    if !(secret::BYTES_MIN..=secret::BYTES_MAX).contains(&length) {
        return Err(format!(
            "the secret in {} has {length} bytes, but {} to {} are needed. Generate one with \
             `openssl rand -hex 32`",
            file.display(),
            secret::BYTES_MIN,
            secret::BYTES_MAX
        ));
    }
    Ok(bytes)
}

fn refused(name: &str, why: impl Display) -> SettingError {
    let name: String = name.chars().take(64).collect();
    SettingError { name: printable(&name).into_owned(), why: why.to_string(), needs_folder: None }
}
