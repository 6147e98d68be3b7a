//! A schema change that a running program requests, instead of declaring it when it opens.
//!
//! The change enters the log like any other schema change (`renewal`). The request names the
//! dictionary that it changes, and the leader accepts it only while that is the cluster's. So a
//! repeated request does no harm, and no change undoes another that it has not seen.

use quorate_consensus::Ticks;
use quorate_engine::{EvolveError, Index, SchemaChangeError, dictionary_digest};
use quorate_schema::Dictionary;

use super::super::lineage::parse;
use super::super::message::{RefusalReason, Request};
use super::super::node::Node;
use super::super::{Replica, Stage};
use super::Member;
use super::renewal::REFUSALS_KEPT;

/// The prefix of such a request. It is sent as a [`Request::Renew`], which a leader of the first
/// release refuses because the text is not canonical.
pub(super) const CHANGE: &str = "// A change of ";

/// A pending schema change.
#[derive(Debug)]
pub(crate) struct ChangeRequest {
    from: u128,
    wanted: Dictionary,
    digest: u128,
    /// Whether a class or field is dropped.
    pub(crate) drops: bool,
}

/// The progress of a schema change on the node that requested it.
#[derive(Clone, Debug)]
pub(crate) enum Progress {
    /// The change is undecided as of this log index.
    Open(Index),
    /// The change is applied, at this log index or before.
    Done(Index),
    Refused(SchemaChangeError),
}

impl ChangeRequest {
    pub(crate) fn new(from: u128, wanted: Dictionary) -> Self {
        Self { from, digest: dictionary_digest(&wanted), drops: !wanted.is_as_stored(), wanted }
    }
}

impl Replica {
    /// Checks the progress of a change and, if `asks`, sends the request to the leader. The next
    /// step returns the outputs.
    pub(crate) fn change(&mut self, now: Ticks, request: &ChangeRequest, asks: bool) -> Progress {
        let open = Progress::Open(self.applied());
        let Stage::Member(member) = &mut self.stage else { return open };
        let node = &mut self.node;
        node.now = node.now.max(now);
        let data = &node.lineage.dictionary;
        if node.lineage.brought.contains(&request.digest) {
            return Progress::Done(node.applier.applied());
        }
        if let Some(error) = member.refusal_of(request.digest) {
            return Progress::Refused(error.clone().into());
        }
        if node.applier.dictionary_digest() != request.from {
            return Progress::Refused(SchemaChangeError::Stale);
        }
        if !asks {
            return open;
        }
        let program = node.brought.in_words_of(data);
        if data.serves(&program) && !request.wanted.serves(&program) {
            let reason = "this node's program declares that, and would bring it back; change the \
                          program's schema";
            return Progress::Refused(SchemaChangeError::Unsupported { reason: reason.into() });
        }
        let text = format!("{CHANGE}{:x}\n{}", request.from, request.wanted.to_ddl());
        member.ask_without_id(node, Request::Renew(text.into()));
        open
    }
}

impl Member {
    /// The leader logs a change. `asked` is the text after [`CHANGE`].
    pub(super) fn take_schema_change(
        &mut self,
        node: &mut Node,
        asked: &str,
    ) -> Result<(), RefusalReason> {
        let (from, text) = asked.split_once('\n').ok_or(RefusalReason::Malformed)?;
        let wanted = parse(text).ok_or(RefusalReason::Malformed)?;
        // No other schema change is in flight: the barrier defers requests until that is applied.
        let is_stale = u128::from_str_radix(from, 16) != Ok(node.applier.dictionary_digest());
        if is_stale || self.refusal_of(dictionary_digest(&wanted)).is_some() {
            return Ok(()); // the requesting node finds the same once it has applied as much
        }
        self.log_dictionary(node, &wanted, text)
    }

    /// Remembers why the records could not be converted to a logged dictionary, for the node that
    /// requested it.
    pub(super) fn note_refusal(&mut self, wanted: &Dictionary, error: &EvolveError) {
        self.renewal.refused_dictionaries.truncate(REFUSALS_KEPT - 1);
        self.renewal.refused_dictionaries.push_front((dictionary_digest(wanted), error.clone()));
    }

    fn refusal_of(&self, digest: u128) -> Option<&EvolveError> {
        let mut refused = self.renewal.refused_dictionaries.iter();
        refused.find(|(known, _)| *known == digest).map(|(_, error)| error)
    }
}
