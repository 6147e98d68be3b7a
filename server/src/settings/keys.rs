//! The keys of a settings file: the rows of the library's table of settings that a file may have.
//! Flags, variables and `--help` come from them too, so they cannot drift apart.

pub(crate) use quorate::settings::table::*;
use quorate::settings::{Interface, Kind, Preset, Setting, Way};

/// The beginning of all variables. Clients read `QUORATE_SECRET_FILE` and `QUORATE_MEMORY` with
/// other meanings, and Kubernetes sets `QUORATE_PORT`, so a node has names of its own.
pub(super) const PREFIX: &str = "QUORATE_SERVE_";

/// One name of a setting. A setting with an alias has two keys.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Key {
    /// Its name in the file, such as `backup_folder`.
    pub name: &'static str,
    /// The placeholder for its value in a help text.
    pub placeholder: &'static str,
    /// Its meaning, in a line or two.
    pub help: &'static str,
    pub(super) setting: &'static Setting,
}

/// All keys.
pub const KEYS: &[&Key] = &{
    const ALL: &[Key; KEY_COUNT] = &all_keys();
    let mut keys = [&ALL[0]; KEY_COUNT];
    let mut at = 0;
    while at < KEY_COUNT {
        keys[at] = &ALL[at];
        at += 1;
    }
    keys
};

const KEY_COUNT: usize = {
    let mut count = 0;
    while nth_key(count).is_some() {
        count += 1;
    }
    count
};

impl Key {
    /// Its flag without the leading hyphens, such as `backup-folder`.
    pub fn flag(&self) -> String {
        self.name.replace('_', "-")
    }

    /// Its variable, such as `QUORATE_SERVE_BACKUP_FOLDER`.
    pub fn variable(&self) -> String {
        format!("{PREFIX}{}", self.name.to_uppercase())
    }

    /// Whether its flag may stand without a value, which then means `true`.
    pub fn is_switch(&self) -> bool {
        self.setting.kind == Kind::Switch
    }

    /// Its heading in `quorate serve --help`.
    #[doc(hidden)]
    pub fn topic(&self) -> &'static str {
        self.setting.topic
    }

    /// Its text in `quorate serve --help`, with the default of that command.
    #[doc(hidden)]
    pub fn flag_help(&self) -> String {
        let setting = self.setting;
        if self.name != setting.name {
            return format!("The same as --{}", setting.name.replace('_', "-"));
        }
        let own = setting.default_in(Interface::Serve).or(setting.default_in(Interface::File));
        match (own, setting.default) {
            (Some(text), _) | (None, Preset::Value(text) | Preset::Words(text)) => {
                format!("{} [default: {text}]", self.help)
            }
            _ => self.help.to_owned(),
        }
    }

    const fn new(name: &'static str, setting: &'static Setting) -> Self {
        let placeholder = match setting.kind {
            Kind::Switch => "BOOL",
            Kind::Count(..) => "NUMBER",
            Kind::Size(..) => "SIZE",
            Kind::Time(..) => "TIME",
            Kind::SyncOrTime(..) => "MODE",
            Kind::Word(_) => "WORD",
            Kind::Names => "NAMES",
            Kind::Address => "ADDR",
            Kind::Addresses | Kind::Nodes => "ADDRS",
            Kind::File | Kind::Files => "FILE",
            Kind::Folder => "FOLDER",
            _ => "NAME",
        };
        Self { name, placeholder, help: setting.help, setting }
    }
}

/// The key of this name.
pub(super) fn named(name: &str) -> Option<&'static Key> {
    KEYS.iter().copied().find(|key| key.name == name)
}

/// The first key of a setting that a file may have.
pub(crate) fn of(setting: &Setting) -> &'static Key {
    named(setting.name).expect("the server names only settings of a file")
}

/// The key that a wrong name most likely stands for.
pub(super) fn nearest(wrong: &str) -> &'static Key {
    let wrong: String = wrong.to_lowercase().replace(['-', '.'], "_").chars().take(64).collect();
    // Words of etcd, rqlite and ZooKeeper, whose letters point elsewhere.
    match wrong.as_str() {
        "data" | "data_dir" | "datadir" | "dir" | "path" | "durable" => return of(FOLDER),
        "peers" | "members" | "servers" | "cluster" | "initial_cluster" => return of(NODES),
        "id" | "myid" => return of(NODE_ID),
        "port" | "host" | "bind" => return of(LISTEN),
        "ca" | "cert" | "certs" | "key" => return of(TLS),
        "encrypt" | "encryption" | "encryption_key" | "cipher_key" => return of(KEY_FILE),
        "metrics" | "http" => return of(STATUS),
        _ => {}
    }
    let likeness = |key: &Key| strsim::jaro_winkler(&wrong, key.name);
    let best = KEYS.iter().max_by(|a, b| likeness(a).total_cmp(&likeness(b)));
    best.expect("the table has keys")
}

/// `KEYS` is a public constant, so it is made at compile time, where there are no iterators.
const fn all_keys() -> [Key; KEY_COUNT] {
    let mut keys = [const { Key::new(FOLDER.name, FOLDER) }; KEY_COUNT];
    let mut at = 0;
    while let Some(key) = nth_key(at) {
        keys[at] = key;
        at += 1;
    }
    keys
}

const fn nth_key(mut skipped: usize) -> Option<Key> {
    let mut rows = SETTINGS;
    while let [setting, later @ ..] = rows {
        rows = later;
        match (skipped, setting.alias) {
            _ if !setting.is_for(Way::File) => {}
            (0, _) => return Some(Key::new(setting.name, setting)),
            (1, Some(alias)) => return Some(Key::new(alias, setting)),
            (_, Some(_)) => skipped -= 2,
            (_, None) => skipped -= 1,
        }
    }
    None
}
