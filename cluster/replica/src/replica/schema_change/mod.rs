//! Schema changes in a running cluster.
//!
//! ```text
//!   a node with a newer schema ------- Request::SchemaChange --> leader: is it newer?
//!   every node converts its state at that index  <-- Item::Dictionary, the last of its window
//! ```
//!
//! The nodes do the long work before the leader logs the change (`preparing`).
//!
//! The items after a schema change in the log use a dictionary that exists only once the change is
//! applied: until then no node can read them or certify against them. So a leader logs nothing
//! after a schema change that it has not applied, and defers all requests. If its log already has
//! later items from another leader, it likewise defers requests until it can read those items.
//!
//! An index that the newer application does not declare stays while another application declares
//! it, and so do the fields and classes that it drops. Each node with an application that needs
//! less than the cluster has reports that application's dictionary to the leader. Once all nodes of
//! the cluster have reported, the leader logs a dictionary without the items that none of them
//! needs. Nodes of the first release do not report, so nothing is dropped while one is listed. A
//! leader without an application drops only what a `drop` names, once all nodes run 0.3: older
//! served nodes never carried out a drop, and report those that have been pending for long.
//!
//! The request has no id and is repeated until its node sees the effect. Logging it twice does no
//! harm, since a dictionary that was adopted before is not newer. The records can make a schema
//! change impossible (two records share a key that is to be unique). All nodes find that alike when
//! they apply it, and keep their schema; the node that asked ends and reports the reason.

mod notice;
mod preparing;
mod request;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_consensus::{EntryIndex, Identity, Incarnation, NodeId, Term, Ticks};
use quorate_engine::message::Message;
use quorate_engine::{EvolveError, Index, Tail, dictionary_digest};
use quorate_schema::Dictionary;
use quorate_schema::bytes::Malformed;

use super::job::{Job, Task};
use super::lineage::{Lineage, Verdict, parse};
use super::message::RefusalReason;
use super::node::Node;
use super::schema_features::SchemaGate;
use super::view::View;
use crate::capabilities::READS_KEY_SUFFIXES;
use crate::error::ClusterError;
use crate::logging::warn;
use preparing::{Plan, tell_refusal};
use request::CHANGE;

pub(super) use notice::is_notice;
pub(super) use preparing::result_for_leader;
pub use request::{ChangeRequest, Progress, expect_applications_kept};

/// How often a node repeats its request to one leader, ms: a schema may be long.
const REPEAT_MS: Ticks = 1000;

/// For this long a leader does not check again whether the data fits into memory under a newer
/// dictionary, ms: the check may take as long as a conversion.
const LOOK_AGAIN_MS: Ticks = 60_000;

/// A drop is followed by a checkpoint while the records take no more than this.
const SMALL_BYTES: u64 = 16 << 20;

/// How often a node reports its application's dictionary while the cluster's has more, ms.
const TELL_MS: Ticks = 2000;

/// For this long the leader trusts such a report, ms: a restarted node may run another application.
const TOLD_MS: Ticks = 3 * TELL_MS;

/// The prefix of a report of an application's dictionary. It is sent as a `Request::SchemaChange`,
/// which nodes of the first release refuse because the text is not canonical.
const APPLICATION: &str = "// The program of node ";

/// The bytes of records and keys that a schema change converts in a microsecond.
const CONVERTED_BYTES_PER_US: u64 = 100;

/// How many refused schema changes are remembered.
const REFUSALS_KEPT: usize = 16;

/// A member's state for schema changes, which outlasts terms.
#[derive(Debug, Default)]
pub(crate) struct SchemaChanges {
    /// The term and the time of this node's last schema request.
    asked_dictionary: Option<(Term, Ticks)>,
    /// The digest of a dictionary under which the data does not fit into memory, and when that was
    /// found.
    too_large: Option<(u128, Ticks)>,
    /// The digests of the last dictionaries to which the records could not be converted,
    /// with the reasons.
    refused_dictionaries: VecDeque<(u128, EvolveError)>,
    /// The end of the log at this node's first schema request. A later refusal is its answer.
    asked_behind: Option<EntryIndex>,
    /// A schema change that drops something is applied.
    has_dropped: bool,
    /// The digest of a change that was just refused. Its preparation is of no more use.
    just_refused: Option<u128>,
    /// The change that this node means to log as leader, once it is prepared.
    plan: Option<Plan>,
    gate: SchemaGate,
    /// At the leader: the reported dictionaries of applications that need less than the cluster
    /// has, with the time of each report.
    applications: BTreeMap<Identity, (Ticks, Dictionary)>,
}

/// A logged schema change between the reading of its item and the conversion of the records.
#[derive(Debug)]
pub(super) struct Conversion {
    wanted: Dictionary,
    next: Lineage,
    /// As this node's application sees it: errors about records use the names that it knows.
    pub(super) dictionary: Arc<Dictionary>,
}

/// What schema changes ask their member to do.
#[derive(Debug)]
pub(crate) enum Effect {
    /// Send this request to the leader, which may be this node.
    Ask(Arc<str>),
    /// Send this notice to a peer.
    Notify(Identity, Arc<str>),
    /// Log this schema, and nothing after it until it is applied.
    Log(String),
    /// Begin to prepare a change, in place of the current one.
    Prepare {
        digest: u128,
        dictionary: Box<Dictionary>,
    },
    KeepPreparation {
        digest: u128,
    },
    EndPreparation {
        digest: u128,
    },
    /// Note that this leader waits for the result of a preparation.
    OweResult {
        digest: u128,
        leader: Identity,
    },
    /// The records are converted: the node has this schema now.
    Adopt(Box<Lineage>),
    /// The cluster's schema serves this node's application.
    Settled,
    End(ClusterError),
}

impl Conversion {
    /// Reads a logged schema change; none if its dictionary is not newer.
    pub(super) fn read(node: &Node, text: &str) -> Result<Option<Self>, Malformed> {
        let wanted = parse(text).ok_or(malformed("an invalid schema"))?;
        let Some((next, dictionary)) = node.lineage.next(&wanted) else { return Ok(None) };
        let dictionary = Arc::new(dictionary.seen_by(&node.brought));
        Ok(Some(Self { wanted, next, dictionary }))
    }

    /// The job that converts the records, if the driver takes jobs.
    pub(super) fn job(&self, node: &Node, index: Index) -> Option<Job> {
        let task = Task::SchemaChange { index, dictionary: Arc::clone(&self.dictionary) };
        let effort_us = node.applier.used_bytes() / CONVERTED_BYTES_PER_US;
        node.applier.takes_jobs().then(|| Job::new(task, effort_us))
    }
}

impl SchemaChanges {
    /// Checks whether the cluster's dictionary serves this node's application, and requests a
    /// schema change if the application needs more.
    pub(super) fn settle(&mut self, view: &View<'_>) -> Option<Effect> {
        let node = view.node;
        if node.schema_settled || view.has_ended || node.applier.is_lent() {
            return None;
        }
        match node.lineage.judge(&node.brought) {
            Verdict::Fits => {
                let (data, own) = (&node.lineage.dictionary, &node.brought);
                for warning in [data.warnings_on_names(own), data.warnings_on_keep(own)].concat() {
                    warn!("{warning}");
                }
                Some(Effect::Settled)
            }
            // Entries that are not applied yet may adopt this dictionary, or an ancestor of it.
            Verdict::Refused(_) if !view.is_current() => None,
            Verdict::Refused(diff) => {
                Some(Effect::End(ClusterError::Schema(EvolveError::Refused(diff))))
            }
            Verdict::Wants(wanted) => self.ask_for_dictionary(view, &wanted),
        }
    }

    /// Checks periodically whether the cluster's dictionary still serves this node's application,
    /// and whether it has more than the application needs.
    pub(super) fn look_at_dictionary(&mut self, view: &View<'_>) -> Option<Effect> {
        let View { node, core, .. } = *view;
        let is_recent = |(_, at): (Term, Ticks)| node.now < at + TELL_MS;
        let is_due = node.schema_settled && !self.asked_dictionary.is_some_and(is_recent);
        if !is_due || !view.is_current() || view.has_ended {
            return None;
        }
        self.asked_dictionary = Some((core.term(), node.now));
        let data = &node.lineage.dictionary;
        let application = node.brought.as_reported(data);
        let words = application.in_words_of(data);
        if !data.serves(&words) {
            // A node of the first release changed the schema and dropped something.
            if let Verdict::Wants(wanted) = node.lineage.judge(&node.brought) {
                return Some(Effect::Ask(wanted.to_ddl().into()));
            }
        } else if data.exceeds(&words) {
            let Identity { node: id, incarnation } = node.identity();
            let told =
                format!("{APPLICATION}{}, {:x}\n{}", id.0, incarnation.0, application.to_ddl());
            return Some(Effect::Ask(told.into()));
        }
        None
    }

    /// The first release cannot read a change that drops something. With a checkpoint after it, the
    /// node can be downgraded to that release. Much data waits for its next checkpoint.
    pub(super) fn wants_checkpoint(&mut self, node: &Node) -> bool {
        std::mem::take(&mut self.has_dropped) && node.applier.used_bytes() <= SMALL_BYTES
    }

    /// The leader takes a request of its term. It logs a change only if the dictionary is newer.
    pub(super) fn take(
        &mut self,
        view: &View<'_>,
        tail: &Tail,
        text: &str,
    ) -> Result<Vec<Effect>, RefusalReason> {
        let mut out = Vec::new();
        if let Some(told) = text.strip_prefix(APPLICATION) {
            self.note_application(view, told, &mut out)?;
        } else if text.starts_with(CHANGE) {
            self.take_request(view, tail, text, &mut out)?;
        } else {
            let wanted = parse(text).ok_or(RefusalReason::Malformed)?;
            self.log_dictionary(view, (&wanted, text), Some(text), &mut out);
        }
        Ok(out)
    }

    /// The engine has converted the records for a logged change, or has refused to.
    pub(super) fn converted(
        &mut self,
        view: &View<'_>,
        Conversion { wanted, next, .. }: Conversion,
        result: Result<(), EvolveError>,
    ) -> Result<Option<Effect>, Malformed> {
        let node = view.node;
        match result {
            Ok(()) => {
                for line in node.lineage.dictionary.changed_rules(&next.dictionary) {
                    warn!("{line}");
                }
                self.has_dropped |= !wanted.is_as_stored();
                Ok(Some(Effect::Adopt(Box::new(next))))
            }
            Err(EvolveError::Memory) => Err(Malformed::NO_MEMORY),
            Err(error) => {
                self.note_refusal(&wanted, &error);
                let is_own = is_wanted_by(node, dictionary_digest(&wanted));
                let is_answer = self.asked_behind.is_some_and(|last| view.applied_entry >= last);
                let must_end = is_own && !node.schema_settled && is_answer;
                Ok(must_end.then_some(Effect::End(ClusterError::Schema(error))))
            }
        }
    }

    /// The digest of a change that was refused since the last call.
    pub(super) fn take_refused(&mut self) -> Option<u128> {
        self.just_refused.take()
    }

    /// A new leader has no reports yet.
    pub(super) fn begin_leading(&mut self) {
        self.applications.clear();
    }

    /// Forgets the peer's report. Its node may restart with another application, or with the first
    /// release, which does not report.
    pub(super) fn link_broke(&mut self, peer: Identity) {
        self.applications.remove(&peer);
    }

    /// The step that this node waits for while its application's schema is not settled, for people.
    pub(super) fn awaited(&self) -> Message {
        if self.too_large.is_none() {
            return Message::new("the cluster to apply this node's newer schema");
        }
        let cause = "memory: the records would need more under the new schema than \
                     segment_size_bytes allows";
        Message::new(cause).advise("Delete records, or raise segment_size_bytes on all nodes")
    }

    pub(super) fn assert_invariants(&self) {
        let refusals = self.refused_dictionaries.len();
        assert!(refusals <= REFUSALS_KEPT, "{refusals} refused schema changes are kept");
        debug_assert!(
            self.asked_behind.is_none() || self.asked_dictionary.is_some(),
            "an answer is awaited to a schema request that was never sent"
        );
    }

    /// A node reported its application's dictionary. Once all nodes have, the unused items are
    /// dropped.
    fn note_application(
        &mut self,
        view: &View<'_>,
        told: &str,
        out: &mut Vec<Effect>,
    ) -> Result<(), RefusalReason> {
        let node = view.node;
        if !node.settings.has_program && node.possibly_without(READS_KEY_SUFFIXES).is_some() {
            return Ok(());
        }
        let (identity, application) = read_application(told).ok_or(RefusalReason::Malformed)?;
        let told = &mut self.applications;
        told.insert(identity, (node.now, application));
        told.retain(|identity, (at, _)| {
            let is_there = *identity == node.identity() || node.is_linked(*identity);
            is_there && node.now < *at + TOLD_MS
        });
        let own = node.identity().node;
        let is_told = |id: NodeId| id == own || told.keys().any(|identity| identity.node == id);
        if !node.member_list.iter().all(|(id, _)| is_told(id)) {
            return Ok(());
        }
        let others = told.iter().filter(|(identity, _)| identity.node != own);
        let others = others.map(|(_, (_, application))| application);
        let own = node.brought.as_reported(&node.lineage.dictionary);
        let applications: Vec<&Dictionary> = std::iter::once(&*own).chain(others).collect();
        // If no node has an application, all indexes would seem unused.
        let wanted = match node.settings.has_program {
            true => node.lineage.without_unused(&applications),
            false => node.lineage.without_dropped(&applications),
        };
        if let Some(wanted) = wanted {
            // A later report logs it: a node may restart with another application meanwhile.
            self.log_dictionary(view, (&wanted, &wanted.to_ddl()), None, out);
        }
        Ok(())
    }

    fn ask_for_dictionary(&mut self, view: &View<'_>, wanted: &Dictionary) -> Option<Effect> {
        let View { node, core, .. } = *view;
        debug_assert!(!node.schema_settled, "a program that is served asks for a schema change");
        let term = core.term();
        let is_asked = self
            .asked_dictionary
            .is_some_and(|(asked, at)| asked == term && node.now < at + REPEAT_MS);
        // Entries that this node has not applied yet may already hold the change.
        if is_asked || !view.is_current() {
            return None;
        }
        let may_ask = self.gate.may_ask(node, wanted, self.asked_behind.is_none());
        if may_ask != Ok(true) {
            return may_ask.err().map(Effect::End);
        }
        self.asked_dictionary = Some((term, node.now));
        self.asked_behind.get_or_insert(core.last().0);
        let text = match node.who_may_not_convert_strictly() {
            Some(_) => wanted.to_ddl(),
            None => wanted.clone().strict_for(&node.lineage.dictionary).to_ddl(),
        };
        Some(Effect::Ask(text.into()))
    }

    /// Logs a change that is prepared. For any other change it begins the preparation, at the end
    /// of which the leader takes `request` again.
    fn log_dictionary(
        &mut self,
        view: &View<'_>,
        (wanted, text): (&Dictionary, &str),
        request: Option<&str>,
        out: &mut Vec<Effect>,
    ) {
        let node = view.node;
        // The requesting node finds the same once it has applied as much, or asks again.
        let Some((_, dictionary)) = node.lineage.next(wanted) else { return };
        if view.is_disputed || !self.gate.may_log(node, wanted) {
            return;
        }
        let digest = dictionary_digest(wanted);
        let is_known = |(large, at)| large == digest && node.now < at + LOOK_AGAIN_MS;
        if self.too_large.is_some_and(is_known) {
            return tell_refusal(view, digest, out);
        }
        if self.is_prepared(view, (digest, text), dictionary, request, out) {
            out.push(Effect::Log(text.to_owned()));
        }
    }

    /// The leader, which may be this node, will not log this dictionary for lack of memory.
    fn change_refused(&mut self, view: &View<'_>, digest: u128, out: &mut Vec<Effect>) {
        let node = view.node;
        out.push(Effect::EndPreparation { digest });
        self.remember_refusal(digest, &EvolveError::Memory);
        if view.leading.is_some() {
            warn!(
                "schema change refused: the data would exceed the memory limit under the new \
                 schema. Delete records, or raise the memory limit on all nodes"
            );
            self.too_large = Some((digest, node.now));
        } else if !node.schema_settled && is_wanted_by(node, digest) {
            self.too_large.get_or_insert((digest, node.now));
        }
    }
}

/// True if this node's application needs the dictionary with this digest.
fn is_wanted_by(node: &Node, digest: u128) -> bool {
    let verdict = node.lineage.judge(&node.brought);
    matches!(verdict, Verdict::Wants(wanted) if dictionary_digest(&wanted) == digest)
}

fn malformed(what: &'static str) -> Malformed {
    Malformed { what, offset: 0 }
}

/// Parses the text after [`APPLICATION`]: the node, and the dictionary of its application.
fn read_application(told: &str) -> Option<(Identity, Dictionary)> {
    let (identity, text) = told.split_once('\n')?;
    let (node, incarnation) = identity.split_once(", ")?;
    let incarnation = Incarnation(u128::from_str_radix(incarnation, 16).ok()?);
    Some((Identity { node: NodeId(node.parse().ok()?), incarnation }, parse(text)?))
}
