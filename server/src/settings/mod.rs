//! The settings of a node: a file, variables over it, and flags over both.
//!
//! Each value remembers where it was given, so that any later complaint can name that place. This
//! module judges values and their combinations; it opens none of the files that they name.

pub(crate) mod file;
pub(crate) mod keys;
#[cfg(test)]
mod table_tests;
#[cfg(test)]
mod tests;
mod value;

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::fmt::Display;
use std::path::{self, Path, PathBuf};
use std::time::Duration;

use quorate::SettingError;
use quorate::settings::{Given, Interface, Preset, Setting, Value};

use self::keys::{
    ADDRESS, ARBITER, BACKUP_FOLDER, BACKUP_INTERVAL, BACKUP_KEEP, COORDINATION, FOLDER,
    FORMER_KEY_FILE, FORMER_SECRET_FILE, JOIN, KEY_FILE, KEYS, Key, LISTEN, LOG_FORMAT, LOG_LEVEL,
    MONITOR_SECRET_FILE, NODE_ID, NODES, OPERATOR_SECRET_FILE, PREFIX, READER_SECRET_FILE, RESTORE,
    SECRET_FILE, SECRET_OPTIONAL, SETTINGS, SHARE, STATEMENT_TIMEOUT, STATUS, STATUS_HOSTS, TLS,
    WRITER_SECRET_FILE, ZOOKEEPER, ZOOKEEPER_TLS,
};
use self::value::Raw;
use crate::error::Error;
use crate::machine::{host_and_port, is_wildcard};

/// The address of a node for which none is given.
pub(crate) const DEFAULT_ADDRESS: &str = "127.0.0.1:7000";

const DEFAULT_FOLDER: &str = "quorate-data";

/// The variable that names the file. It is no key.
#[doc(hidden)]
pub const FILE_VARIABLE: &str = "QUORATE_SERVE_FILE";

/// Keys that have no effect without another.
const NEEDS: &[(&Setting, &Setting)] = &[
    (BACKUP_INTERVAL, BACKUP_FOLDER),
    (BACKUP_KEEP, BACKUP_FOLDER),
    (FORMER_KEY_FILE, KEY_FILE),
    (STATUS_HOSTS, STATUS),
    (ZOOKEEPER_TLS, ZOOKEEPER),
    (FORMER_SECRET_FILE, SECRET_FILE),
    (SECRET_OPTIONAL, SECRET_FILE),
    (MONITOR_SECRET_FILE, SECRET_FILE),
    (READER_SECRET_FILE, SECRET_FILE),
    (WRITER_SECRET_FILE, SECRET_FILE),
    (OPERATOR_SECRET_FILE, SECRET_FILE),
];

/// The settings of a node. `docs/reference/parameters.md` lists the keys.
#[derive(Clone, Debug)]
pub struct Settings {
    sources: Sources,
    given: Entries,
    is_log_taken: bool,
}

/// The settings of the log. A library sets up no log, so they are the application's to carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogSettings {
    /// Whether `log_format` is `json`.
    pub is_json: bool,
    /// `log_level`, if it is given: `error`, `warn`, `info`, `debug` or `trace`.
    pub level: Option<String>,
}

#[derive(Clone, Debug)]
struct Sources {
    /// The current folder at the first reading; a program may change it later.
    current: PathBuf,
    file: Option<PathBuf>,
    variables: Vec<(OsString, OsString)>,
    flags: Vec<(&'static Key, String)>,
}

/// By the first name of each setting.
type Entries = BTreeMap<&'static str, Entry>;

#[derive(Clone, Debug)]
struct Entry {
    /// The name that was written.
    key: &'static Key,
    value: Value,
    place: String,
}

impl Settings {
    /// Reads a file, and the variables `QUORATE_SERVE_*`, which override it.
    ///
    /// # Errors
    ///
    /// [`Error::Setting`], with the line and the key.
    pub fn from_file(file: impl AsRef<Path>) -> Result<Self, Error> {
        Self::read(Some(file.as_ref()), Vec::new())
    }

    /// As [`Settings::from_file`], for a command: `flags` override the variables.
    ///
    /// # Errors
    ///
    /// [`Error::Setting`].
    pub fn read(file: Option<&Path>, flags: Vec<(&'static Key, String)>) -> Result<Self, Error> {
        let is_ours = |name: &OsString| name.as_encoded_bytes().starts_with(PREFIX.as_bytes());
        let variables = env::vars_os().filter(|(name, _)| is_ours(name)).collect();
        let current = path::absolute(".").unwrap_or_default();
        Self::of(Sources { current, file: file.map(Path::to_owned), variables, flags })
    }

    /// The settings of the log. An application that calls this promises to set up its log by them;
    /// otherwise the node refuses these keys.
    pub fn take_log(&mut self) -> LogSettings {
        self.is_log_taken = true;
        let level = self.text(LOG_LEVEL).map(str::to_owned);
        LogSettings { is_json: self.text(LOG_FORMAT) == Some("json"), level }
    }

    /// How many nodes are to run on this machine, if `nodes` is a number above 1 and no `node_id`
    /// chooses one of them.
    pub fn nodes_to_try(&self) -> Option<u32> {
        self.count().filter(|_| !self.has(NODE_ID))
    }

    /// The same settings with a `node_id`, as for one of the [`Settings::nodes_to_try`].
    ///
    /// # Errors
    ///
    /// [`Error::Setting`] if there is no such node.
    pub fn with_node_id(&self, id: u32) -> Result<Self, Error> {
        let mut sources = self.sources.clone();
        sources.flags.push((keys::of(NODE_ID), id.to_string()));
        Ok(Self { is_log_taken: self.is_log_taken, ..Self::of(sources)? })
    }

    /// The data directory. If `nodes` is a number, each node has a subdirectory in it.
    pub fn folder(&self) -> PathBuf {
        self.path(FOLDER).map_or_else(|| self.sources.current.join(DEFAULT_FOLDER), Path::to_owned)
    }

    /// Whether the file, a variable or a flag gives this key, by any of its names.
    pub fn is_given(&self, key: &str) -> bool {
        self.entry(key).is_some()
    }

    /// Refuses a key that the program's own options set too.
    #[doc(hidden)]
    pub fn expect_none_of(&self, options: &Given) -> Result<(), Error> {
        // Either may ask for the tree.
        let rivals =
            SETTINGS.iter().filter(|setting| self.has(setting) && **setting != COORDINATION);
        for setting in rivals {
            if let Some(name) = options.rival_of(setting) {
                let why = format!(
                    "the application also passes the option {name}. Set one or the other, not both"
                );
                return Err(self.refuse(setting.name, why));
            }
        }
        Ok(())
    }

    /// A complaint about a key, with the place where it was given.
    pub fn refuse(&self, key: &str, why: impl Display) -> Error {
        match (self.entry(key), &self.sources.file) {
            (Some(entry), _) => Error::setting(&entry.place, Some(entry.key.name), why),
            (None, Some(file)) => Error::setting(file.display(), Some(key), why),
            (None, None) => Error::setting(format!("--{}", key.replace('_', "-")), Some(key), why),
        }
    }

    /// For an arbiter, which must not take the variables of a node on its machine.
    pub(crate) fn of_flags(flags: Vec<(&'static Key, String)>) -> Result<Self, Error> {
        let current = path::absolute(".").unwrap_or_default();
        Self::of(Sources { current, file: None, variables: Vec::new(), flags })
    }

    fn of(sources: Sources) -> Result<Self, Error> {
        let Sources { current, file, variables, flags } = &sources;
        let mut given = Entries::new();
        if let Some(file) = file.as_ref().map(|file| current.join(file)) {
            given.extend(layer(file::entries(&file)?, file.parent().unwrap_or(current))?);
        }
        given.extend(layer(variable_entries(variables)?, current)?);
        let flags = flags.iter();
        let flags =
            flags.map(|(key, text)| (*key, Raw::One(text.clone()), format!("--{}", key.flag())));
        given.extend(layer(flags.collect(), current)?);
        let settings = Self { sources, given, is_log_taken: false };
        settings.check_combinations()?;
        Ok(settings)
    }

    fn check_combinations(&self) -> Result<(), Error> {
        if self.sources.file.is_some() && !self.has(FOLDER) {
            let why = "it is missing. Set it to the data directory, for example folder = \
                       \"/var/lib/quorate\"";
            return Err(self.refuse(FOLDER.name, why));
        }
        if let Some((key, other)) = NEEDS.iter().find(|(a, b)| self.has(a) && !self.has(b)) {
            return Err(self.refuse(key.name, format!("it has no effect without {}", other.name)));
        }
        if let Some(key) = SETTINGS.iter().find(|key| key.is_of_tls() && self.has(key))
            && !self.has(TLS)
        {
            return Err(self.refuse(key.name, "it has no effect without tls"));
        }
        if self.has(RESTORE) && !self.list(JOIN).is_empty() {
            let why =
                "restore creates a new cluster, but join joins a running one. Set only one of them";
            return Err(self.refuse(RESTORE.name, why));
        }
        if self.has(ZOOKEEPER) && self.has(COORDINATION) && !self.is_on(COORDINATION) {
            let why =
                "it is false, but zookeeper needs the znode tree. Remove one of the two settings";
            return Err(self.refuse(COORDINATION.name, why));
        }
        for key in [NODES, JOIN, ADDRESS] {
            let all = self.list(key).iter().map(String::as_str).chain(self.text(key));
            if let Some(address) = all.into_iter().find(|address| is_wildcard(address)) {
                let why = format!(
                    "no node can be reached at {address}, which is only valid for listen. Use a \
                     host name or IP address"
                );
                return Err(self.refuse(key.name, why));
            }
        }
        if let Some(address) = self.text(ARBITER).filter(|address| is_wildcard(address)) {
            let why = format!(
                "{address} is only valid for listen. Use the arbiter's host name or IP address"
            );
            return Err(self.refuse(ARBITER.name, why));
        }
        let is_unix = |key: &&Setting| self.text(key).is_some_and(|text| text.starts_with("unix:"));
        if let Some(key) = [STATUS, ZOOKEEPER].into_iter().find(is_unix) {
            return Err(self.refuse(key.name, "the address must be HOST:PORT, not a unix socket"));
        }
        let mut taken: Vec<_> = self.list(NODES).iter().map(String::as_str).collect();
        taken.extend([LISTEN, ADDRESS, ARBITER].into_iter().filter_map(|key| self.text(key)));
        for key in [STATUS, ZOOKEEPER] {
            let Some(address) = self.text(key).filter(|it| !it.ends_with(":0")) else { continue };
            if taken.contains(&address) {
                return Err(
                    self.refuse(key.name, format!("another setting already uses {address}"))
                );
            }
            taken.push(address);
        }
        self.count().map_or(Ok(()), |count| self.check_try(count))
    }

    fn check_try(&self, count: u32) -> Result<(), Error> {
        if let Some(key) = [JOIN, ADDRESS].into_iter().find(|key| self.has(key)) {
            return Err(self.refuse(key.name, "it cannot be used when nodes is a number"));
        }
        if self.node_id().is_some_and(|id| id >= count) {
            return Err(
                self.refuse(NODE_ID.name, format!("the id must be from 0 to {}", count - 1))
            );
        }
        let lacks_room = |key: &&Setting| {
            self.text(key).is_some_and(|first| shifted(first, count - 1).is_none())
        };
        match [LISTEN, STATUS, ZOOKEEPER].into_iter().find(lacks_room) {
            Some(key) => Err(self.refuse(
                key.name,
                format!(
                    "{count} nodes need {count} consecutive ports. Use HOST:PORT with a lower port"
                ),
            )),
            None => Ok(()),
        }
    }

    /// False if the settings, or a file that they name, came through a pipe.
    pub(crate) fn can_be_read_again(&self) -> bool {
        let file = self.sources.file.as_ref().map(|file| self.sources.current.join(file));
        let mut paths = SETTINGS.iter().filter_map(|key| self.path(key)).chain(file.as_deref());
        paths.all(|path| path.is_file() || path.is_dir() || !path.exists())
    }

    /// Reads the file again.
    #[doc(hidden)]
    pub fn read_again(&self) -> Result<Self, Error> {
        Ok(Self { is_log_taken: self.is_log_taken, ..Self::of(self.sources.clone())? })
    }

    /// Takes these keys from `newer`, and returns the other keys in which the two differ.
    pub(crate) fn adopt(&mut self, newer: &Self, keys: &[&Setting]) -> Vec<&'static str> {
        for key in keys {
            self.given.remove(key.name);
            self.given.extend(newer.given.get(key.name).map(|given| (key.name, given.clone())));
        }
        SETTINGS
            .iter()
            .filter(|key| self.value(key) != newer.value(key))
            .map(|key| key.name)
            .collect()
    }

    /// Refuses keys that only a program with more knowledge than this one could keep.
    pub(crate) fn expect_all_kept(&self) -> Result<(), Error> {
        if self.nodes_to_try().is_some() {
            let why =
                "an application runs only one node. List the nodes' addresses, or also set node_id";
            return Err(self.refuse(NODES.name, why));
        }
        let untaken = [LOG_FORMAT, LOG_LEVEL].into_iter().find(|key| self.has(key));
        match untaken.filter(|_| !self.is_log_taken) {
            None => Ok(()),
            Some(key) => Err(self.refuse(
                key.name,
                format!(
                    "this application configures its own logging. Remove the setting (for `quorate \
                     serve`, use the variable {}), or call Settings::take_log in the application",
                    keys::of(key).variable()
                ),
            )),
        }
    }

    /// The chosen settings, for the library to carry out. Reads the keys and secrets among them.
    pub(crate) fn for_library(&self, is_chosen: impl Fn(&Setting) -> bool) -> Result<Given, Error> {
        let mut given = Given::default();
        for Entry { key, value, .. } in self.given.values().filter(|it| is_chosen(it.key.setting)) {
            given.put(key.setting, key.name, value.clone()).map_err(|why| self.place(&why))?;
        }
        Ok(given)
    }

    /// A complaint of the library, with the place of its key.
    pub(crate) fn place(&self, error: &SettingError) -> Error {
        self.refuse(&error.name, &error.why)
    }

    /// The number of nodes of a try.
    pub(crate) fn count(&self) -> Option<u32> {
        self.number(NODES).filter(|count| *count > 1).map(|count| count as u32)
    }

    pub(crate) fn node_id(&self) -> Option<u32> {
        self.number(NODE_ID).map(|id| id as u32)
    }

    /// This node's folder.
    pub(crate) fn own_folder(&self) -> PathBuf {
        match self.count().and(self.node_id()) {
            Some(id) => self.folder().join(format!("node-{id}")),
            None => self.folder(),
        }
    }

    /// One of this node's ports. The nodes of a try have neighbouring ones.
    pub(crate) fn port(&self, key: &Setting) -> Option<String> {
        match self.count().and(self.node_id()) {
            Some(id) => shifted(self.text(key)?, id),
            None => self.text(key).map(str::to_owned),
        }
    }

    /// The name by which workers attach. If `nodes` is a number, nodes other than 0 add their ids
    /// to it.
    pub fn share(&self) -> Option<String> {
        let (name, id) = (self.text(SHARE)?, self.count().and(self.node_id()));
        Some(id.filter(|id| *id > 0).map_or_else(|| name.to_owned(), |id| format!("{name}-{id}")))
    }

    pub(crate) fn statement_timeout(&self) -> Option<Duration> {
        self.time(STATEMENT_TIMEOUT).filter(|limit| !limit.is_zero())
    }

    /// An application would take the limit for one on its own statements.
    pub(crate) fn expect_no_statement_timeout(&self) -> Result<(), Error> {
        if self.statement_timeout().is_none() {
            return Ok(());
        }
        let why = format!(
            "an application's node runs no statements for clients. Remove the setting (for \
             `quorate serve`, use the variable {})",
            keys::of(STATEMENT_TIMEOUT).variable()
        );
        Err(self.refuse(STATEMENT_TIMEOUT.name, why))
    }

    /// The key that asks for ZooKeeper's tree.
    pub(crate) fn tree_key(&self) -> Option<&'static Setting> {
        let port = self.has(ZOOKEEPER).then_some(ZOOKEEPER);
        port.or(self.is_on(COORDINATION).then_some(COORDINATION))
    }

    /// The addresses that `nodes` lists, or stands for.
    pub(crate) fn nodes(&self) -> Vec<String> {
        let Some(count) = self.count() else { return self.list(NODES).to_vec() };
        let first = self.text(LISTEN).unwrap_or(DEFAULT_ADDRESS);
        let first = match host_and_port(first).filter(|_| is_wildcard(first)) {
            Some((_, port)) => format!("127.0.0.1:{port}"),
            None => first.to_owned(),
        };
        (0..count).filter_map(|id| shifted(&first, id)).collect()
    }

    /// The address by which the others reach this node, if a key says so.
    pub(crate) fn own_address(&self) -> Option<&str> {
        let has_list = self.count().is_some() || !self.list(NODES).is_empty();
        self.text(ADDRESS).or(self.text(LISTEN).filter(|it| !has_list && !is_wildcard(it)))
    }

    pub(crate) fn has(&self, key: &Setting) -> bool {
        self.given.contains_key(key.name)
    }

    pub(crate) fn is_on(&self, key: &Setting) -> bool {
        self.value(key) == Some(&Value::Switch(true))
    }

    pub(crate) fn path(&self, key: &Setting) -> Option<&Path> {
        self.paths(key).first().map(PathBuf::as_path)
    }

    pub(crate) fn paths(&self, key: &Setting) -> &[PathBuf] {
        if let Some(Value::Paths(paths)) = self.value(key) { paths } else { &[] }
    }

    pub(crate) fn text(&self, key: &Setting) -> Option<&str> {
        if let Value::Text(text) = self.value(key)? { Some(text) } else { None }
    }

    pub(crate) fn number(&self, key: &Setting) -> Option<u64> {
        if let Value::Number(number) = self.value(key)? { Some(*number) } else { None }
    }

    /// The number of a key that has a default in the table.
    pub(crate) fn number_or_default(&self, key: &Setting) -> u64 {
        let default = match (key.default_in(Interface::File), key.default) {
            (Some(text), _) | (None, Preset::Value(text)) => Some(key.parse_default(text)),
            _ => None,
        };
        match self.value(key).or(default.as_ref()) {
            Some(Value::Number(number)) => *number,
            _ => unreachable!("{key:?} is a number with a default"),
        }
    }

    pub(crate) fn time(&self, key: &Setting) -> Option<Duration> {
        self.number(key).map(Duration::from_millis)
    }

    pub(crate) fn list(&self, key: &Setting) -> &[String] {
        if let Some(Value::List(list)) = self.value(key) { list } else { &[] }
    }

    fn value(&self, key: &Setting) -> Option<&Value> {
        self.given.get(key.name).map(|given| &given.value)
    }

    fn entry(&self, name: &str) -> Option<&Entry> {
        self.given.get(keys::named(name)?.setting.name)
    }
}

/// The values of one source. A later source counts over it, but its own names must not compete.
fn layer(entries: Vec<file::Entry>, base: &Path) -> Result<Entries, Error> {
    let mut layer = Entries::new();
    for (key, raw, place) in entries {
        let refuse = |why: String| Error::setting(&place, Some(key.name), why);
        let value = value::parse(key, raw, base).map_err(refuse)?;
        if let Some(other) = layer.get(key.setting.name).filter(|other| other.key != key) {
            return Err(refuse(format!(
                "it is an alias of {}. Set only one of them",
                other.key.name
            )));
        }
        layer.insert(key.setting.name, Entry { key, value, place });
    }
    Ok(layer)
}

fn variable_entries(variables: &[(OsString, OsString)]) -> Result<Vec<file::Entry>, Error> {
    let mut entries = Vec::new();
    for (name, text) in variables.iter().filter(|(_, text)| !text.is_empty()) {
        let name = name.to_string_lossy();
        let Some(key) = key_of_variable(&name)? else { continue };
        let text = text.to_str().ok_or_else(|| Error::setting(&name, None, "it is not UTF-8"))?;
        entries.push((key, Raw::One(text.to_owned()), name.into_owned()));
    }
    Ok(entries)
}

fn key_of_variable(name: &str) -> Result<Option<&'static Key>, Error> {
    let key = KEYS.iter().copied().find(|key| key.variable() == name);
    // Kubernetes sets these for each service whose name begins with `quorate-serve`.
    let is_of_service = name.contains("_PORT") || name.ends_with("_SERVICE_HOST");
    if key.is_some() || is_of_service || name == FILE_VARIABLE {
        return Ok(key);
    }
    let nearest = keys::nearest(name.trim_start_matches(PREFIX)).variable();
    Err(Error::setting(name, None, format!("there is no such variable; the nearest is {nearest}")))
}

/// The address with a port that is higher by `by`.
fn shifted(address: &str, by: u32) -> Option<String> {
    let (host, port) = address.rsplit_once(':')?;
    Some(format!("{host}:{}", port.parse::<u16>().ok()?.checked_add(by.try_into().ok()?)?))
}
