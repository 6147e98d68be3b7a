//! The parts of a message, kept apart until it is shown.
//!
//! Code that wants only a cause, or advice in the terms of its own interface, asks for that part.
//! It never cuts or edits finished text, so rewording a message cannot change what the code does.

use std::fmt;

/// A cause and its advice. It displays as both.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// What is wrong.
    pub cause: String,
    /// The sentences that follow the cause, without their full stops.
    pub advice: Vec<String>,
}

impl Message {
    /// A cause without advice.
    pub fn new(cause: impl Into<String>) -> Self {
        Self { cause: cause.into(), advice: Vec::new() }
    }

    /// Appends a sentence of advice.
    #[must_use]
    pub fn advise(mut self, step: impl Into<String>) -> Self {
        self.advice.push(step.into());
        self
    }

    /// Puts words in front of the cause.
    #[must_use]
    pub fn after(self, words: impl fmt::Display) -> Self {
        Self { cause: format!("{words}{}", self.cause), ..self }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)?;
        self.advice.iter().try_for_each(|step| write!(f, ". {step}"))
    }
}

impl std::error::Error for Message {}

impl From<String> for Message {
    fn from(cause: String) -> Self {
        Self::new(cause)
    }
}

impl From<Message> for String {
    fn from(message: Message) -> Self {
        message.to_string()
    }
}

/// A step to take, or a parameter to correct, for which interfaces have different words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Advice<'a> {
    /// A field of `ClusterParams`.
    ClusterParameter(&'a str),
    /// A field of `TlsParams`.
    TlsParameter(&'a str),
    /// A setting, by its bare name.
    Setting(&'a str),
    /// The parameter for the address at which a node listens.
    ListenAddress,
    /// The parameter by which an application promises to read fields only by name.
    FieldsByName,
    /// Keep the data on disk.
    SetFolder,
    /// Check that the other nodes run their event loops.
    CheckNodes,
    /// Accept data that may be stale.
    ReadLocally,
    /// Allow the database more memory. It ends its message.
    RaiseMemoryLimit,
    /// Ask for less memory.
    LowerMemoryLimit,
}

/// The words of one interface.
pub type Wording = fn(Advice<'_>) -> String;

/// An error whose message can contain [`Advice`].
pub trait Worded {
    /// The whole message. With [`in_rust`], it is what the error displays.
    fn worded(&self, wording: Wording) -> String;
}

/// The words of the Rust interface. Other interfaces fall back on them.
pub fn in_rust(advice: Advice<'_>) -> String {
    match advice {
        Advice::ClusterParameter(name) => format!("ClusterParams.{name}"),
        Advice::TlsParameter(name) => format!("TlsParams.{name}"),
        Advice::Setting(name) => name.into(),
        Advice::ListenAddress => "ClusterParams::with_listen".into(),
        Advice::FieldsByName => "Durability::fields_by_name()".into(),
        Advice::SetFolder => "Set folder".into(),
        Advice::CheckNodes => {
            "Check that all nodes are running and call listen() or spawn_listener()".into()
        }
        Advice::ReadLocally => "ask for local freshness".into(),
        Advice::RaiseMemoryLimit => "reopen with a greater segment_size_bytes".into(),
        Advice::LowerMemoryLimit => "Open it with a smaller segment_size_bytes".into(),
    }
}
