//! The spellings and words that ZooKeeper's own parser reads, as of its release 3.9.
//!
//! ZooKeeper has three kinds of names, and each works in its own places only:
//!
//! ```text
//!                      in zoo.cfg    among the JVM's flags
//!   keys of the file   tickTime
//!   properties         skipACL       -Dzookeeper.skipACL
//!   bare properties                  -Djute.maxbuffer
//! ```
//!
//! Quorate takes every name in every place. A spelling that ZooKeeper passes over therefore gives a
//! warning, or a refusal if it would take a protection away. The command's own `-D` arguments were
//! never ZooKeeper's, and are exempt.

use tracing::warn;

use super::failure::{Failure, refuse};
use quorate_coordination::ensemble::{PREFIX, wrong_value};

/// The keys that the file's parser reads itself, as far as Quorate asks for them.
const KEYS: [&str; 21] = [
    "clientPort",
    "clientPortAddress",
    "dataDir",
    "dataLogDir",
    "dynamicConfigFile",
    "initLimit",
    "localSessionsEnabled",
    "localSessionsUpgradingEnabled",
    "maxClientCnxns",
    "maxSessionTimeout",
    "minSessionTimeout",
    "oraclePath",
    "peerType",
    "quorumListenOnAllIPs",
    "reconfigEnabled",
    "secureClientPort",
    "secureClientPortAddress",
    "sslQuorum",
    "standaloneEnabled",
    "syncLimit",
    "tickTime",
];
const KEY_FAMILIES: [&str; 5] =
    ["server.", "weight.", "group.", "quorum.auth.", "metricsProvider."];
const BARE_FAMILIES: [&str; 5] =
    ["jute.maxbuffer", "readonlymode.", "znode.container.", "java.", "com.sun."];

/// The beginnings of names that guard access or data. Two spellings of one must not disagree.
const GUARDS: [&str; 13] = [
    "skipACL",
    "forceSync",
    "ssl",
    "quorum.auth.",
    "enforce",
    "sessionRequireClientSASLAuth",
    "allowSaslFailedClients",
    "admin.",
    "4lw.",
    "clientPortAddress",
    "secureClientPortAddress",
    "db.autocreate",
    "datadir.autocreate",
];

/// The place of a setting.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    File,
    /// The variables that ZooKeeper's scripts give to the JVM.
    JvmFlags,
    /// The command's own `-D`.
    Arguments,
}

/// The ways in which one name was written.
#[derive(Default)]
pub(super) struct Spelling {
    /// The spelling that counts here, described, if ZooKeeper does not read it.
    pub(super) passed_over: Option<String>,
    /// The values of the spellings that ZooKeeper reads.
    pub(super) read: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Quorate's own name.
    Own,
    Key,
    Property,
    Bare,
}

fn kind(name: &str) -> Kind {
    let is_among = |families: &[&str]| families.iter().any(|family| name.starts_with(family));
    match name {
        _ if name.starts_with("quorate.") => Kind::Own,
        _ if KEYS.contains(&name) || is_among(&KEY_FAMILIES) => Kind::Key,
        _ if is_among(&BARE_FAMILIES) => Kind::Bare,
        _ => Kind::Property,
    }
}

/// Whether ZooKeeper reads a name that is written so, in this place.
pub(super) fn is_read(written: &str, source: Source) -> bool {
    let name = written.strip_prefix(PREFIX).unwrap_or(written);
    match (kind(name), source, name != written) {
        (Kind::Own, ..) | (_, Source::Arguments, _) => true,
        (Kind::Key | Kind::Property, Source::File, has_prefix)
        | (Kind::Bare, Source::JvmFlags, has_prefix) => !has_prefix,
        (Kind::Property, Source::JvmFlags, has_prefix) => has_prefix,
        (Kind::Key, Source::JvmFlags, _) | (Kind::Bare, Source::File, _) => false,
    }
}

/// The state of a switch. Java reads an unknown word as one of the two states, which would let a
/// slip switch a protection off; so such a word is refused.
pub(super) fn switch(name: &str, value: &str) -> Result<bool, Failure> {
    let meant = match value.to_ascii_lowercase().as_str() {
        "true" | "yes" => true,
        "false" | "no" => false,
        _ if matches!(name, "skipACL" | "forceSync") => {
            return wrong_value(name, value, "yes or no");
        }
        _ => return wrong_value(name, value, "true or false"),
    };
    let (read, [on, off]) = match name {
        "skipACL" => (value == "yes", ["yes", "no"]),
        "forceSync" => (value != "no", ["yes", "no"]),
        "admin.enableServer" => (value != "false", ["true", "false"]),
        // ZooKeeper does not start with `yes` or `no` for a key, so they have no other meaning.
        _ if matches!(kind(name), Kind::Own | Kind::Key) => return Ok(meant),
        _ => (value.eq_ignore_ascii_case("true"), ["true", "false"]),
    };
    if read == meant {
        return Ok(read);
    }
    let (same, other) = if read { (on, off) } else { (off, on) };
    let difference = format!("{name} is {value:?}, which ZooKeeper reads as {same}");
    if name == "forceSync" {
        warn!("{difference}, so every write is fsynced. Set {name}={other} to fsync less often");
        return Ok(read);
    }
    refuse(format!(
        "{difference}. Set {name}={same} to keep that behaviour, or {name}={other} to change it"
    ))
}

/// Refuses a number that ZooKeeper reads as octal, unlike most people and the keys of its file.
pub(super) fn expect_no_octal(name: &str, value: &str) -> Result<(), Failure> {
    let digits = value.trim_start_matches('+');
    let differs = digits.starts_with('0') && digits.parse().is_ok_and(|number: u64| number > 7);
    if differs && matches!(kind(name), Kind::Property | Kind::Bare) {
        return wrong_value(
            name,
            value,
            "written without a leading 0, which ZooKeeper reads as octal",
        );
    }
    Ok(())
}

/// Whether the setting lets a client in, or do more, than it could without the setting.
fn opens(name: &str, value: &str) -> bool {
    let value = value.to_ascii_lowercase();
    match name {
        "skipACL" | "allowSaslFailedClients" | "reconfigEnabled" | "quorumListenOnAllIPs" => {
            matches!(&*value, "yes" | "true")
        }
        "ssl.clientAuth" => value != "need",
        _ => name.rsplit('.').next().into_iter().chain([name]).any(|it| it.starts_with("super")),
    }
}

/// Judges the settings in use that have a spelling which ZooKeeper passes over.
pub(super) fn check_spellings(passed_over: &[(&str, &str, &Spelling)]) -> Result<(), Failure> {
    for &(name, value, spelling) in passed_over {
        let proper = match kind(name) {
            Kind::Bare => format!("-D{name} in SERVER_JVMFLAGS"),
            _ => format!("{name} in the file"),
        };
        let overrides = !spelling.read.is_empty() && GUARDS.iter().any(|it| name.starts_with(it));
        let written = spelling.passed_over.as_deref().unwrap_or(name);
        if overrides || opens(name, value) {
            return refuse(format!(
                "ZooKeeper ignores {written}, but in Quorate it would change a security or \
                 durability setting. Remove it, or write {proper}"
            ));
        }
        match name {
            "forceSync" => warn!(
                "ZooKeeper ignores {written}, so every write is fsynced. To apply the setting, \
                 write {proper}"
            ),
            _ => {
                warn!("ZooKeeper ignores {written}, but Quorate applies it. Write {proper} instead")
            }
        }
    }
    Ok(())
}
