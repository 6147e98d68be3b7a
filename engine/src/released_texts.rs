//! The texts that released programs and nodes read, and the only code that parses them.
//!
//! Some released errors and wire messages have just a `String` for their cause, and cannot get
//! another field. The words below are therefore a format: writers build their text from these
//! constants, and readers ask [`Cause::of`]. Changing one breaks clusters of mixed releases.
//!
//! A new cause never belongs here. Give it a variant or a field.

use std::io;

use crate::Remedy;

/// Begins the reason of `CommitError::NoQuorum` if too many commits wait.
pub(crate) const OVERLOADED: &str = "the database is overloaded: ";

/// Begins a disk's report, and the reason why a node refuses all but remedies.
pub const DISK_IS_FULL: &str = "the disk is full";

/// Follows [`DISK_IS_FULL`] in a report, for each least remedy.
pub const RESERVE_REPORTS: [(Remedy, &str); 2] = [
    (Remedy::Drain, ", and its reserve is only for deletes, queue consumers and operators"),
    (Remedy::Operator, ", and the rest of its reserve is only for operators"),
];

/// Begins the reason why a database with deleted files stores nothing.
pub const FILES_ARE_GONE: &str = "files of its data directory were deleted or replaced";

/// Begins the reason of `CallError::NoQuorum` for a guest's request to a service. Unlike a call,
/// such a request has no id to look up, and it may have taken effect.
pub const UNANSWERED: &str = "the request got no answer";

/// In the reason of `NoQuorum` for a guest or worker whose node is stopped.
pub const NODE_IS_STOPPED: &str = "the node is stopped";

/// The reason of `CommitError::Rejected` while a cluster cannot have early or given autoids.
pub(crate) const OLDER_NODE: &str = "a node of the cluster runs an older release, which gives out \
    autoids only at the commit; upgrade all nodes";

/// Ends that reason if the older node itself answers.
pub(crate) const OTHER_VERSION: &str = "a write set of another version";

/// Begins the text of `AdminError::Invalid` for a change that would have no effect.
pub const UNCHANGED: &str = "it is so already";

/// Begins the reason of `ParamsError::Listen` or `Arbiter` for an address that needs TLS.
pub const PLAIN_TCP: &str = "it is beyond loopback, where plain TCP is open to anyone";

/// In the reason of `ParamsError::Tls` for a certificate or CA whose time has not come.
pub const NOT_VALID_YET: &str = "is not valid yet";

/// Begins a status's reason for a peer that is set aside.
pub const SET_ASIDE: &str = "connected, but";

/// Begins the text of `QuorumReason::CommitsAtRisk`, which a status's reason may end with.
pub const AT_RISK: &str = "acknowledged commits after log index";

/// Precedes the text of `QuorumReason::Arbiter` in a status.
pub const PAIR_WAITS: &str = "the other node of its pair, as ";

/// Precedes what has happened to a node that ended, in its status.
pub const NEEDS_OPERATOR: &str = "an operator: this node ";

/// Begins the message of a commit error, which an older guest may get as the reason of `Rejected`.
const NOT_COMMITTED: &str = "not committed: ";

/// What the text of a released field means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause<'a> {
    /// Too many commits wait.
    Overloaded,
    /// [`DISK_IS_FULL`], with the least remedy for which there is room, if any.
    DiskFull(Option<Remedy>),
    /// [`FILES_ARE_GONE`].
    FilesGone,
    /// [`UNANSWERED`].
    Unanswered,
    /// [`NODE_IS_STOPPED`].
    NodeStopped,
    /// A node's release cannot read the write set.
    OlderNode,
    /// [`UNCHANGED`].
    Unchanged,
    /// [`PLAIN_TCP`].
    PlainTcp,
    /// [`NOT_VALID_YET`].
    NotValidYet,
    /// [`SET_ASIDE`].
    SetAside,
    /// The text from [`AT_RISK`] on.
    AtRisk(&'a str),
    /// The text after [`PAIR_WAITS`].
    PairWaits(&'a str),
    /// The text after [`NEEDS_OPERATOR`].
    NeedsOperator(&'a str),
    /// The text is only for people.
    Other,
}

impl<'a> Cause<'a> {
    /// Parses a reason. Its first words count most, because the rest may quote another reason.
    pub fn of(text: &'a str) -> Self {
        let starts = [
            (OVERLOADED, Self::Overloaded),
            (FILES_ARE_GONE, Self::FilesGone),
            (UNANSWERED, Self::Unanswered),
            (OLDER_NODE, Self::OlderNode),
            (UNCHANGED, Self::Unchanged),
            (PLAIN_TCP, Self::PlainTcp),
            (SET_ASIDE, Self::SetAside),
        ];
        if let Some(rest) = text.strip_prefix(DISK_IS_FULL) {
            let report = RESERVE_REPORTS.iter().find(|(_, words)| rest.starts_with(words));
            Self::DiskFull(report.map(|(remedy, _)| *remedy))
        } else if let Some((_, cause)) = starts.iter().find(|(start, _)| text.starts_with(start)) {
            *cause
        } else if let Some(rest) = text.strip_prefix(PAIR_WAITS) {
            Self::PairWaits(rest)
        } else if let Some(rest) = text.strip_prefix(NEEDS_OPERATOR) {
            Self::NeedsOperator(rest)
        } else if let Some(at) = text.find(AT_RISK) {
            Self::AtRisk(&text[at..])
        } else if text.ends_with(OTHER_VERSION) {
            Self::OlderNode
        } else if text.contains(NODE_IS_STOPPED) {
            Self::NodeStopped
        } else if text.contains(NOT_VALID_YET) {
            Self::NotValidYet
        } else {
            Self::Other
        }
    }
}

/// The numbers of the system errors that a disk's report or a status's reason quotes.
pub fn os_errors(text: &str) -> impl Iterator<Item = i32> {
    text.split("(os error ").skip(1).filter_map(|rest| rest.split_once(')')?.0.parse().ok())
}

/// The text of an error without that number. The standard library has no call for it.
pub fn without_number(error: &io::Error) -> String {
    let text = error.to_string();
    let numbered = text.rsplit_once(" (os error ").filter(|(_, number)| !number.contains(' '));
    numbered.map_or(&*text, |(words, _)| words).to_owned()
}

/// A status's reason has the form `cause (detail). Advice`. Gives the end of the detail that the
/// byte `within` is part of, or the reason's length if no advice follows.
pub fn end_of_detail(reason: &str, within: usize) -> usize {
    let is_sentence = |at: &usize| reason[*at + ". ".len()..].starts_with(char::is_uppercase);
    let end = reason[within..].find("). ").map(|at| within + at + 1);
    end.filter(is_sentence).unwrap_or(reason.len())
}

/// The cause in the reason of `Error::AutoidRefused`, which has the form `cause; advice`.
pub fn autoid_cause(reason: &str) -> &str {
    reason.split_once("; ").map_or(reason, |(cause, _)| cause)
}

/// The reason of `CommitError::Rejected`, without an outcome that its message would repeat.
pub(crate) fn without_outcome(reason: &str) -> &str {
    reason.strip_prefix(NOT_COMMITTED).unwrap_or(reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Never edit a line: released nodes send and expect exactly these words.
    #[test]
    fn the_released_words_and_their_meanings_stay() {
        let older = "a node of the cluster runs an older release, which gives out autoids only at \
                     the commit; upgrade all nodes";
        let plain = "it is beyond loopback, where plain TCP is open to anyone";
        let gone = "files of its data directory were deleted or replaced";
        let risk = "acknowledged commits after log index";
        for (written, released, cause) in [
            (OVERLOADED, "the database is overloaded: ", Cause::Overloaded),
            (DISK_IS_FULL, "the disk is full", Cause::DiskFull(None)),
            (
                &format!("{DISK_IS_FULL}{}", RESERVE_REPORTS[0].1),
                "the disk is full, and its reserve is only for deletes, queue consumers and \
                 operators",
                Cause::DiskFull(Some(Remedy::Drain)),
            ),
            (
                &format!("{DISK_IS_FULL}{}", RESERVE_REPORTS[1].1),
                "the disk is full, and the rest of its reserve is only for operators",
                Cause::DiskFull(Some(Remedy::Operator)),
            ),
            (FILES_ARE_GONE, gone, Cause::FilesGone),
            (UNANSWERED, "the request got no answer", Cause::Unanswered),
            (NODE_IS_STOPPED, "the node is stopped", Cause::NodeStopped),
            (OLDER_NODE, older, Cause::OlderNode),
            (OTHER_VERSION, "a write set of another version", Cause::OlderNode),
            (UNCHANGED, "it is so already", Cause::Unchanged),
            (PLAIN_TCP, plain, Cause::PlainTcp),
            (NOT_VALID_YET, "is not valid yet", Cause::NotValidYet),
            (SET_ASIDE, "connected, but", Cause::SetAside),
            (AT_RISK, risk, Cause::AtRisk(risk)),
            (PAIR_WAITS, "the other node of its pair, as ", Cause::PairWaits("")),
            (NEEDS_OPERATOR, "an operator: this node ", Cause::NeedsOperator("")),
        ] {
            assert_eq!((written, Cause::of(released)), (released, cause));
        }
    }

    #[test]
    fn the_words_count_only_at_their_place() {
        let risk = "acknowledged commits after log index 7 may be missing";
        for (text, cause) in [
            ("", Cause::Other),
            ("node 1 cannot write to its disk (the disk is full)", Cause::Other),
            ("not connected, but needed", Cause::Other),
            ("the request got no answer: the node is stopped", Cause::Unanswered),
            ("the guest sent a write set of another version", Cause::OlderNode),
            ("a.pem: the certificate is not valid yet. Check the clocks", Cause::NotValidYet),
            (&format!("a decision: {risk}"), Cause::AtRisk(risk)),
            ("an operator: this node has stopped", Cause::NeedsOperator("has stopped")),
        ] {
            assert_eq!(Cause::of(text), cause, "{text}");
        }
    }

    #[test]
    fn the_parts_of_released_reasons_are_found() {
        let full = io::Error::from_raw_os_error(28);
        let numbers: Vec<_> = os_errors(&format!("(os error x) {full} (os error 5")).collect();
        assert_eq!(numbers, [28]);
        assert_eq!(without_number(&full), "No space left on device");
        assert_eq!(end_of_detail("down (/a). Start it", 6), "down (/a)".len());
        assert_eq!(end_of_detail("down (/a). b)", 6), "down (/a). b)".len());
        assert!(autoid_cause(OLDER_NODE).ends_with("only at the commit"));
        assert_eq!(without_outcome("not committed: too late"), "too late");
    }
}
