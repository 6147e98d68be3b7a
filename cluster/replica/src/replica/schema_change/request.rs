//! A schema change that a running application requests, instead of declaring it when it opens.
//!
//! The change enters the log like any other schema change. The request names the
//! dictionary that it changes, and the leader accepts it only while that is the cluster's. So a
//! repeated request does no harm, and no change undoes another that it has not seen.
//!
//! The first line of the request is `// A change of DIGEST`, or with a condition
//! `// A change of DIGEST CLASS SINCE`, which a leader of the second release takes for stale.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_engine::{EvolveError, Index, SchemaChangeError, Tail, Unwritten, dictionary_digest};
use quorate_schema::{ClassId, Dictionary};

use super::super::lineage::parse;
use super::super::message::RefusalReason;
use super::super::node::Node;
use super::super::view::View;
use super::preparing::tell_refusal;
use super::{Effect, REFUSALS_KEPT, SchemaChanges};
use crate::capabilities::READS_KEY_SUFFIXES;

/// The prefix of such a request. It is sent as a `Request::SchemaChange`, which a leader of the
/// first release refuses because the text is not canonical.
pub(super) const CHANGE: &str = "// A change of ";

/// A pending schema change.
#[derive(Debug)]
pub struct ChangeRequest {
    from: u128,
    wanted: Dictionary,
    digest: u128,
    condition: Option<Unwritten>,
    /// Whether a class or field is dropped.
    pub drops: bool,
    /// A leader may have it, so this node can no longer say that it is not made.
    was_sent: AtomicBool,
}

/// The progress of a schema change on the node that requested it.
#[derive(Clone, Debug)]
pub enum Progress {
    /// The change is undecided as of this log index.
    Open(Index),
    /// The nodes prepare this change, or do other long work that it waits for.
    Preparing,
    /// The change is applied, at this log index or before.
    Done(Index),
    /// The change is not made.
    Refused(SchemaChangeError),
}

impl ChangeRequest {
    /// A change of the schema whose digest is `from`.
    pub fn new(from: u128, wanted: Dictionary, condition: Option<Unwritten>) -> Self {
        let (digest, drops) = (dictionary_digest(&wanted), wanted.has_drops());
        Self { from, wanted, digest, condition, drops, was_sent: AtomicBool::new(false) }
    }
}

/// Refuses a change that an application would undo, or not understand, when it next opens the data.
/// After a rename by `schema apply` each application keeps its own names.
///
/// # Errors
/// `Unsupported`, with the first such declaration.
pub fn expect_applications_kept(
    from: &Dictionary,
    wanted: &Dictionary,
) -> Result<(), SchemaChangeError> {
    let reason = if let Some(name) = from.declared_loss(wanted) {
        format!("{name} is declared in an application's schema. Drop it there")
    } else if let Some(name) = from.declared_rename(wanted).filter(|_| !wanted.is_applied()) {
        format!("{name} is declared in an application's schema. Rename it there, with `was`")
    } else {
        return Ok(());
    };
    Err(SchemaChangeError::Unsupported { reason })
}

/// Refuses a change that this node or another would undo by its schema.
fn expect_declarations_kept(node: &Node, wanted: &Dictionary) -> Result<(), SchemaChangeError> {
    let data = &node.lineage.dictionary;
    let is_served = node.node_with_application().is_none();
    if is_served && wanted.is_applied() {
        let has_loss = wanted.has_drops() || data.declared_loss(wanted).is_some();
        let older = node.possibly_without(READS_KEY_SUFFIXES).filter(|_| has_loss);
        return older.map_or(Ok(()), |id| {
            let reason = format!(
                "node {id} is unreachable or runs an older release, and its schema file could \
                     undo the change. Start or upgrade node {id}"
            );
            Err(SchemaChangeError::Unavailable { reason })
        });
    }
    if !(is_served && data.loses_only_indexes_in(wanted)) {
        expect_applications_kept(&data.seen_by(&node.brought), wanted)?;
    }
    let own = node.brought.asked_of(data);
    let words = own.in_words_of(data);
    let is_lost = data.serves(&words) && !wanted.serves(&words);
    if is_lost || !wanted.is_applied() && data.renames_part_of(wanted, &own) {
        let reason = match node.settings.has_program {
            true => {
                "this node's application declares what you are dropping, renaming or restricting, \
                 and would add it again. Change the application's schema instead"
            }
            false => {
                "this node's schema file declares what you are dropping or renaming, and would \
                 add it again. Change the file and restart the node first"
            }
        };
        return Err(SchemaChangeError::Unsupported { reason: reason.into() });
    }
    Ok(())
}

/// Reads the first line of a request, after [`CHANGE`].
fn read_head(head: &str) -> Option<(u128, Option<Unwritten>)> {
    let (from, condition) = match head.splitn(3, ' ').collect::<Vec<_>>()[..] {
        [from] => (from, None),
        [from, class, since] => {
            (from, Some(Unwritten::new(ClassId(class.parse().ok()?), Index(since.parse().ok()?))))
        }
        _ => return None,
    };
    Some((u128::from_str_radix(from, 16).ok()?, condition))
}

impl SchemaChanges {
    /// The outcome of this node's request. While there is none and if `asks`, the request goes to
    /// the leader.
    pub(crate) fn pursue(
        &self,
        node: &Node,
        request: &ChangeRequest,
        asks: bool,
    ) -> ControlFlow<Progress, Option<Effect>> {
        if node.lineage.brought.contains(&request.digest) {
            return Break(Progress::Done(node.applier.applied()));
        }
        if let Some(error) = self.refusal_of(request.digest) {
            return Break(Progress::Refused(error.clone().into()));
        }
        // A lent engine cannot be asked. The leader checks the same.
        let engine = (!node.applier.is_lent()).then_some(&node.applier);
        if engine.is_some_and(|engine| engine.dictionary_digest() != request.from) {
            return Break(Progress::Refused(SchemaChangeError::Stale));
        }
        if !asks {
            return Continue(None);
        }
        if engine.zip(request.condition).is_some_and(|(engine, it)| !engine.is_unwritten(it, None))
        {
            return Break(Progress::Refused(SchemaChangeError::Stale));
        }
        if let Err(error) = expect_declarations_kept(node, &request.wanted) {
            return Break(Progress::Refused(error));
        }
        if !request.was_sent.swap(true, Ordering::Relaxed)
            && let Err(error) = node.check_schema_change(&request.wanted)
        {
            return Break(Progress::Refused(error));
        }
        let condition = request.condition.map(|it| format!(" {} {}", it.class.0, it.since.0));
        let (from, condition) = (request.from, condition.unwrap_or_default());
        let text = format!("{CHANGE}{from:x}{condition}\n{}", request.wanted.to_ddl());
        Continue(Some(Effect::Ask(text.into())))
    }

    /// The leader prepares or logs a change. `request` begins with [`CHANGE`].
    pub(super) fn take_request(
        &mut self,
        view: &View<'_>,
        tail: &Tail,
        request: &str,
        out: &mut Vec<Effect>,
    ) -> Result<(), RefusalReason> {
        let node = view.node;
        let asked = request.strip_prefix(CHANGE).ok_or(RefusalReason::Malformed)?;
        let (head, text) = asked.split_once('\n').ok_or(RefusalReason::Malformed)?;
        let (from, condition) = read_head(head).ok_or(RefusalReason::Malformed)?;
        let wanted = parse(text).ok_or(RefusalReason::Malformed)?;
        // No other schema change is in flight: the barrier defers requests until that is applied.
        let is_stale = from != node.applier.dictionary_digest()
            || condition.is_some_and(|condition| !node.applier.is_unwritten(condition, Some(tail)));
        let digest = dictionary_digest(&wanted);
        let refusal = self.refusal_of(digest);
        if refusal == Some(&EvolveError::Memory) {
            tell_refusal(view, digest, out);
        }
        if is_stale || refusal.is_some() {
            self.give_up_plan(node, digest, out);
            return Ok(()); // the requesting node finds the same once it has applied as much
        }
        self.log_dictionary(view, (&wanted, text), Some(request), out);
        Ok(())
    }

    /// Remembers why the records could not be converted to a logged dictionary, for the node that
    /// requested it.
    pub(super) fn note_refusal(&mut self, wanted: &Dictionary, error: &EvolveError) {
        let digest = dictionary_digest(wanted);
        self.just_refused = Some(digest);
        self.remember_refusal(digest, error);
    }

    pub(super) fn remember_refusal(&mut self, digest: u128, error: &EvolveError) {
        let refused = &mut self.refused_dictionaries;
        refused.retain(|(known, _)| *known != digest);
        refused.truncate(REFUSALS_KEPT - 1);
        refused.push_front((digest, error.clone()));
    }

    fn refusal_of(&self, digest: u128) -> Option<&EvolveError> {
        let mut refused = self.refused_dictionaries.iter();
        refused.find(|(known, _)| *known == digest).map(|(_, error)| error)
    }
}
