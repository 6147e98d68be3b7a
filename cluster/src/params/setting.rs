//! The columns of the [table](super::table) of settings. Nothing here names a particular setting.

use std::fmt;

use quorate_engine::DatabaseParams;

use super::ClusterParams;
use super::value::{Kind, Value};
use crate::tls::TlsParams;

/// One row of the table. Two rows are equal if their names are.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct Setting {
    /// Its name in a settings file, and in every other interface.
    pub name: &'static str,
    /// Its name in Rust, if that differs. Every interface takes this name too.
    pub alias: Option<&'static str>,
    /// Its type and its range.
    pub kind: Kind,
    /// Where it has an effect. Everywhere else it is refused.
    pub ways: &'static [Way],
    /// Its heading in the manual and in `--help`.
    pub topic: &'static str,
    /// Its meaning, in plain text.
    pub help: &'static str,
    /// Further sentences for the manual, in Markdown.
    pub advice: &'static str,
    /// The library's default.
    pub default: Preset,
    /// The interfaces that have another default.
    pub other_defaults: &'static [(Interface, &'static str)],
    /// Its type in a settings file, where some ranges are narrower to catch a slip of the unit.
    pub kind_in_file: Kind,
    /// What Python has instead, if it does not take this name.
    pub in_python: Option<&'static str>,
    pub(crate) target: Target,
}

/// What a setting is given to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Way {
    /// A standalone database.
    Alone,
    /// A node that its program describes.
    Node,
    /// A settings file, or the flags and variables of `quorate serve`.
    File,
    /// The call by which a program opens a settings file.
    BesideFile,
    /// A guest.
    Guest,
    /// A worker.
    Worker,
}

/// An interface that has defaults of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Interface {
    /// The Python package.
    Python,
    /// Every node from a settings file.
    File,
    /// `quorate serve`.
    Serve,
}

/// The default of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Preset {
    /// The setting is off, or has to be given.
    None,
    /// A value, spelled as a user would.
    Value(&'static str),
    /// Words for a default that follows the machine or other settings.
    Words(&'static str),
}

/// Where the value of a setting goes.
#[derive(Clone, Copy)]
pub(crate) enum Target {
    /// The code that combines it with other settings asks for it by its row.
    Asked,
    Database(fn(DatabaseParams, u64) -> DatabaseParams),
    /// A number of the cluster, which `ClusterParams::validate` holds to the row's range.
    Field {
        read: fn(&ClusterParams) -> Option<u64>,
        write: fn(&mut ClusterParams, u64),
    },
    Cluster(fn(ClusterParams, &Value) -> ClusterParams),
    Tls(fn(&mut TlsParams, &Value)),
    /// It names a file, or another source, that holds the value of this other setting.
    SourceOf(&'static Setting),
}

impl Setting {
    /// Its name, then its alias.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        [self.name].into_iter().chain(self.alias)
    }

    /// Whether it has an effect there.
    pub const fn is_for(&self, way: Way) -> bool {
        let mut ways = self.ways;
        while let [first, later @ ..] = ways {
            if *first as u8 == way as u8 {
                return true;
            }
            ways = later;
        }
        false
    }

    /// Whether it is a field of `TlsParams`.
    pub fn is_of_tls(&self) -> bool {
        matches!(self.target, Target::Tls(_))
    }

    /// The setting whose value this one gives: `secret` for `secret_file`, and mostly itself.
    pub fn stands_for(&self) -> &Setting {
        if let Target::SourceOf(other) = self.target { other } else { self }
    }

    /// The default of an interface, if it differs from the library's.
    pub fn default_in(&self, interface: Interface) -> Option<&'static str> {
        self.other_defaults.iter().find(|(of, _)| *of == interface).map(|(_, text)| *text)
    }

    /// A default as a value.
    pub fn parse_default(&self, text: &'static str) -> Value {
        self.kind.parse(self.name, text).expect("a test parses every default of the table")
    }

    pub(super) const fn new(name: &'static str, kind: Kind, ways: &'static [Way]) -> Self {
        Self {
            name,
            alias: None,
            kind,
            ways,
            topic: "",
            help: "",
            advice: "",
            default: Preset::None,
            other_defaults: &[],
            kind_in_file: kind,
            in_python: None,
            target: Target::Asked,
        }
    }

    pub(super) const fn alias(self, alias: &'static str) -> Self {
        Self { alias: Some(alias), ..self }
    }

    pub(super) const fn topic(self, topic: &'static str) -> Self {
        Self { topic, ..self }
    }

    pub(super) const fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }

    pub(super) const fn advice(self, advice: &'static str) -> Self {
        Self { advice, ..self }
    }

    pub(super) const fn default(self, text: &'static str) -> Self {
        Self { default: Preset::Value(text), ..self }
    }

    pub(super) const fn by_default(self, words: &'static str) -> Self {
        Self { default: Preset::Words(words), ..self }
    }

    pub(super) const fn but(self, other_defaults: &'static [(Interface, &'static str)]) -> Self {
        Self { other_defaults, ..self }
    }

    pub(super) const fn in_file(self, kind_in_file: Kind) -> Self {
        Self { kind_in_file, ..self }
    }

    pub(super) const fn in_python(self, instead: &'static str) -> Self {
        Self { in_python: Some(instead), ..self }
    }

    pub(super) const fn sets(self, target: Target) -> Self {
        Self { target, ..self }
    }
}

impl PartialEq for Setting {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for Setting {}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Way::Alone => "a database without a list of nodes",
            Way::Node => "a node without a settings file",
            Way::File => "a settings file",
            Way::BesideFile => "the call that opens a settings file",
            Way::Guest => "a guest",
            Way::Worker => "a worker",
        })
    }
}
