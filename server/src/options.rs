//! Translates settings into the library's options, and its complaints into the keys' words.

use std::fs::File;
use std::io::BufReader;

use quorate::message::{Advice, Worded as _, in_rust};
use quorate::released_texts::Cause;
use quorate::settings::{Given, Interface, Setting, Way};
use quorate::{
    Backup, ClusterParams, DatabaseParams, Dictionary, Durability, DurableError, Key, Options,
    ParamsError, RestoreError,
};
use quorate_coordination::TreeOptions;

use crate::error::Error;
use crate::identity::Identity;
use crate::settings::Settings;
use crate::settings::file::read_text;
use crate::settings::keys::{
    ADDRESS, ARBITER, ELECTION_TIMEOUT, FOLDER, FORMER_KEY_FILE, JOIN, JOURNAL_BYTES, KEY_FILE,
    LISTEN, MAX_SESSIONS, MEMORY, NAME, NODE_ID, NODES, RESTORE, SCHEMA, SECRET_FILE, SHARE, TLS,
};

/// As in the library's defaults: 300 ms and 50 ms.
const HEARTBEATS_PER_TIMEOUT: u64 = 6;

const DEFAULT_NAME: &str = "quorate";

/// The program's schema, else the file's, else one without classes.
pub(crate) fn dictionary(
    settings: &Settings,
    own: Option<Dictionary>,
) -> Result<Dictionary, Error> {
    let Some(file) = settings.path(SCHEMA) else {
        return own.map_or_else(|| empty(settings), Ok);
    };
    let (name, refuse) = (file.display(), |why: String| settings.refuse(SCHEMA.name, why));
    let text = read_text(file).map_err(|error| refuse(format!("{name}: {error}")))?;
    let read = Dictionary::parse(&text).map_err(|errors| refuse(format!("{name}: {errors}")))?;
    match own {
        Some(own) if own.as_stored() != read.as_stored() => Err(refuse(format!(
            "{name} differs from the application's schema. Make them equal, or remove this setting"
        ))),
        own => Ok(own.unwrap_or(read)),
    }
}

fn empty(settings: &Settings) -> Result<Dictionary, Error> {
    let name = settings.text(NAME).unwrap_or(DEFAULT_NAME);
    let parsed = Dictionary::parse(&format!("declare database {name};")).ok();
    parsed.filter(|dictionary| dictionary.name() == name).ok_or_else(|| {
        settings.refuse(
            NAME.name,
            format!("{name:?} is not a valid database name. Use letters, digits and _"),
        )
    })
}

pub(crate) fn name(settings: &Settings, dictionary: &Dictionary) -> String {
    settings.text(NAME).unwrap_or(dictionary.name()).to_owned()
}

pub(crate) fn database(settings: &Settings, own: DatabaseParams) -> Result<DatabaseParams, Error> {
    Ok(settings.for_library(|setting| setting.is_for(Way::BesideFile))?.database(own))
}

/// The settings of the znode tree, which have no effect without one.
pub(crate) const TREE_SETTINGS: [&Setting; 2] = [MAX_SESSIONS, JOURNAL_BYTES];

/// Changes the options of the znode tree, and passes over the other settings.
pub fn tree_options(given: &Given, mut tree: TreeOptions) -> TreeOptions {
    let number = |setting| given.number(setting).map(|it| u32::try_from(it).unwrap_or(u32::MAX));
    tree.max_sessions = number(MAX_SESSIONS).unwrap_or(tree.max_sessions);
    tree.journal_bytes = number(JOURNAL_BYTES).unwrap_or(tree.journal_bytes);
    tree
}

/// The defaults of `quorate serve`, to which all processes of an application connect.
pub(crate) fn of_a_server() -> Given {
    let mut defaults = Given::default();
    defaults.fill(Interface::Serve, Way::File);
    defaults
}

/// The warning for a memory limit that this machine cannot keep.
pub(crate) fn memory_excess(settings: &Settings) -> Option<String> {
    let machine = DatabaseParams::machine_memory_bytes()?;
    (settings.number(MEMORY)? > machine).then(|| {
        format!(
            "the memory limit exceeds this machine's {} MiB, so the system may kill the node \
             before its database is full. Lower `memory`",
            machine >> 20
        )
    })
}

/// Names the command's key file. `QUORATE_KEY` and `QUORATE_KEY_FILE` name keys of TLS.
pub const DATA_KEY_VARIABLE: &str = "QUORATE_DATA_KEY_FILE";

/// The present and the former key of the data.
pub(crate) fn keys(settings: &Settings) -> Result<(Option<Key>, Option<Key>), Error> {
    let [key, former] = [KEY_FILE, FORMER_KEY_FILE].map(|setting| {
        let read = settings.path(setting).map(Key::read).transpose();
        read.map_err(|error| settings.refuse(setting.name, error))
    });
    if settings.path(KEY_FILE).is_none() && std::env::var_os(DATA_KEY_VARIABLE).is_some() {
        let why = format!(
            "{DATA_KEY_VARIABLE} is set, but a node does not use it for encryption. Set key_file, \
             or unset the variable"
        );
        return Err(settings.refuse(KEY_FILE.name, why));
    }
    Ok((key?, former?))
}

/// The mistake in the settings, if the folder was refused for its key.
pub(crate) fn explain_key(settings: &Settings, error: &DurableError) -> Option<Error> {
    let why = match error {
        DurableError::KeyNeeded => {
            "the data directory is encrypted. Set key_file to the file that holds its key"
        }
        DurableError::WrongKey => {
            let given = keys(settings).ok()?.0?.fingerprint();
            &format!(
                "the data directory is encrypted with another key than this one ({given}). Set \
                 key_file or former_key_file to the file that holds its key"
            )
        }
        DurableError::UnfitKey(why) => &format!("{why}. TLS files belong in the setting `tls`"),
        DurableError::NotEncrypted => {
            "all or part of the data directory is not encrypted. If it never was, stop the node \
             and run `quorate key change FOLDER --to FILE`"
        }
        _ => return None,
    };
    Some(settings.refuse(KEY_FILE.name, why))
}

/// The options of a node, but for those of the cluster.
pub(crate) fn alone(settings: &Settings, own: DatabaseParams) -> Result<Options, Error> {
    // The nodes of a try each have their own folder and name.
    let is_as_given = |key: &Setting| key.is_for(Way::Alone) && key != FOLDER && key != SHARE;
    let options = Options::from(own).durable(Durability::sync(settings.own_folder()));
    let options = settings.for_library(is_as_given)?.options(options);
    let options = options.map_err(|error| settings.place(&error))?;
    let key = options.durability.as_ref().and_then(|disk| disk.key.as_ref());
    if let Some(key) = key.filter(|key| key.is_pem())
        && let Some(Ok(file)) = settings.path(RESTORE).filter(|it| it.is_file()).map(File::open)
    {
        // Such a key is accepted once it has opened stored data.
        drop(Backup::read_with_key(BufReader::new(file), key));
    }
    Ok(match settings.share() {
        Some(name) => options.shared_later(&name),
        None => options,
    })
}

/// The parameters of a node at this place, checked. Reads certificates and secrets.
pub(crate) fn cluster(settings: &Settings, identity: &Identity) -> Result<ClusterParams, Error> {
    // Other nodes may have swapped addresses, which looks just like a list in another order.
    let others = identity.in_order_of(&settings.nodes()).unwrap_or_default();
    let others = others.into_iter().map(|member| (member.id, member.address)).collect();
    let mut params =
        ClusterParams::new(identity.node_id, identity.list()).with_other_addresses(others);
    if let Some(listen) = settings.port(LISTEN) {
        params = params.with_listen(listen);
    }
    // A file's default is longer than the library's: containers are paused when they exceed their
    // share of a processor, and heartbeats are most of an idle node's work.
    let timeout_ms = settings.number_or_default(ELECTION_TIMEOUT);
    params = params.with_election(timeout_ms, timeout_ms / HEARTBEATS_PER_TIMEOUT);
    // The library's limits are ten and about seventeen of its default timeouts.
    params.departed_after_ms = params.departed_after_ms.max(3 * timeout_ms);
    params.commit_limit_ms = params.commit_limit_ms.max(4 * timeout_ms);
    let is_as_given = |key: &Setting| {
        key.is_for(Way::Node) && !key.is_for(Way::Alone) && ![NODES, NODE_ID, LISTEN].contains(&key)
    };
    let params = settings.for_library(is_as_given)?.cluster(params);
    let params = params.map_err(|error| settings.place(&error))?;
    params.validate().map_err(|error| explain(settings, &error))?;
    Ok(params)
}

/// The backup of `restore`, of which only the head is read yet.
pub(crate) fn backup(settings: &Settings) -> Result<Option<Backup<'static>>, Error> {
    let Some(path) = settings.path(RESTORE) else { return Ok(None) };
    let refuse = |why: String| settings.refuse(RESTORE.name, format!("{}: {why}", path.display()));
    if path.exists() && !path.is_file() {
        return Err(refuse(
            "the backup must be a regular file, because it is read more than once".to_owned(),
        ));
    }
    let open = || File::open(path).map(BufReader::new).map_err(|error| refuse(error.to_string()));
    let (key, former) = keys(settings)?;
    let mut read = Backup::read(open()?);
    for key in key.iter().chain(&former) {
        if matches!(read, Err(RestoreError::KeyNeeded | RestoreError::WrongKey)) {
            read = Backup::read_with_key(open()?, key);
        }
    }
    let backup = read.map_err(|error| match error {
        RestoreError::KeyNeeded => refuse(format!("{error} as key_file")),
        RestoreError::WrongKey => refuse(format!("{error} as key_file or former_key_file")),
        RestoreError::NoBackup => refuse(format!("{error}; if it is compressed, unpack it first")),
        other => refuse(other.to_string()),
    })?;
    if backup.info().since.is_some() {
        return Err(refuse("it is an incremental backup. Use a full backup".to_owned()));
    }
    Ok(Some(backup))
}

pub(crate) fn explain(settings: &Settings, error: &ParamsError) -> Error {
    const PLAIN: &str = "is beyond loopback, where plain TCP is open to anyone. Set tls, or set \
                         insecure if the network is trusted";
    let list = [NODES, ADDRESS, LISTEN, JOIN].into_iter().find(|key| settings.has(key));
    let list = list.unwrap_or(NODES);
    let (key, why) = match error {
        ParamsError::InsecureAddress { addr, .. } => (list, format!("{addr} {PLAIN}")),
        ParamsError::Listen { addr, why } if Cause::of(why) == Cause::PlainTcp => {
            (LISTEN, format!("{addr} {PLAIN}"))
        }
        ParamsError::Listen { addr, why } => (LISTEN, format!("{addr:?}: {why}")),
        ParamsError::Arbiter { addr, why } if Cause::of(why) == Cause::PlainTcp => {
            (ARBITER, format!("{addr} {PLAIN}"))
        }
        ParamsError::Arbiter { addr, why } => (ARBITER, format!("{addr:?}: {why}")),
        ParamsError::MalformedAddress { addr, why, .. } => (list, format!("{addr:?}: {why}")),
        ParamsError::DuplicateAddress { addr, first, second } => {
            (list, format!("nodes {first} and {second} both have the address {addr}"))
        }
        ParamsError::TooManyNodes { nodes, limit } => {
            (list, format!("{nodes} nodes are too many; a cluster has at most {limit}"))
        }
        ParamsError::Tls { field, value, why } if settings.is_given(field) => {
            return settings.refuse(field, format!("{value}: {why}"));
        }
        ParamsError::Inconsistent { field, value, min, why } => {
            return settings
                .refuse(field, format!("it is {value}, but must be at least {min}: {why}"));
        }
        ParamsError::Tls { value, why, .. } => (TLS, format!("{value}: {why}")),
        ParamsError::RoleSecret { role, .. } => {
            return settings.refuse(&format!("{role}_secret_file"), error);
        }
        other => (SECRET_FILE, other.worded(in_settings)),
    };
    settings.refuse(key.name, why)
}

fn in_settings(advice: Advice<'_>) -> String {
    match advice {
        Advice::ClusterParameter(name) => name.into(),
        other => in_rust(other),
    }
}
