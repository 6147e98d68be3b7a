//! Schema changes in a running cluster.
//!
//! ```text
//!   a node with a newer program schema ------ Request::Renew --> leader: is it newer?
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
//! An index that the newer program does not declare stays while another program declares it, and so
//! do the fields and classes that it drops. Each node with a program that needs less than the
//! cluster has reports that program's dictionary to the leader. Once all nodes of the cluster have
//! reported, the leader logs a dictionary without the items that none of them needs. Nodes of the
//! first release do not report, so nothing is dropped while one is listed. A leader without a
//! program drops nothing either.
//!
//! The request has no id and is repeated until its node sees the effect. Logging it twice does no
//! harm, since a dictionary that was adopted before is not newer. The records can make a schema
//! change impossible (two records share a key that is to be unique). All nodes find that alike when
//! they apply it, and keep their schema; the node that asked ends and reports the reason.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_consensus::{EntryIndex, Identity, Incarnation, NodeId, Term, Ticks};
use quorate_engine::{EvolveError, Index, dictionary_digest};
use quorate_planted::plant;
use quorate_schema::Dictionary;
use quorate_schema::bytes::Malformed;

use super::super::job::{Job, Task};
use super::super::lineage::{Lineage, Verdict, parse};
use super::super::message::{RefusalReason, Request};
use super::super::node::Node;
use super::super::window::Item;
use super::Member;
use super::changes::CHANGE;
use super::leading::Leading;
use super::preparing::Plan;
use crate::error::ClusterError;
use crate::logging::warn;

/// How often a node repeats its request to one leader, ms: a schema may be long.
const REPEAT_MS: Ticks = 1000;

/// For this long a leader does not check again whether the data fits into memory under a newer
/// dictionary, ms: the check may take as long as a conversion.
const LOOK_AGAIN_MS: Ticks = 60_000;

/// A drop is followed by a checkpoint while the records take no more than this.
const SMALL_BYTES: u64 = 16 << 20;

/// How often a node reports its program's dictionary while the cluster's has more, ms.
const TELL_MS: Ticks = 2000;

/// For this long the leader trusts such a report, ms: a restarted node may run another program.
const TOLD_MS: Ticks = 3 * TELL_MS;

/// The prefix of a report of a program's dictionary. It is sent as a [`Request::Renew`], which
/// nodes of the first release refuse because the text is not canonical.
const PROGRAM: &str = "// The program of node ";

/// The bytes of records and keys that a schema change converts in a microsecond.
const CONVERTED_BYTES_PER_US: u64 = 100;

/// How many refused schema changes are remembered.
pub(super) const REFUSALS_KEPT: usize = 16;

/// A member's state for schema changes, which outlasts terms.
#[derive(Debug, Default)]
pub(super) struct Renewal {
    /// The term and the time of this node's last schema request.
    asked_dictionary: Option<(Term, Ticks)>,
    /// The digest of a dictionary under which the data does not fit into memory, and when that was
    /// found.
    too_large: Option<(u128, Ticks)>,
    /// The digests of the last dictionaries to which the records could not be converted,
    /// with the reasons.
    pub(super) refused_dictionaries: VecDeque<(u128, EvolveError)>,
    /// The end of the log at this node's first schema request. A later refusal is its answer.
    asked_behind: Option<EntryIndex>,
    /// A schema change that drops something is applied.
    has_dropped: bool,
    /// The digest of a change that was just refused. Its preparation is of no more use.
    pub(super) just_refused: Option<u128>,
    /// The change that this node means to log as leader, once it is prepared.
    pub(super) plan: Option<Plan>,
}

/// A logged schema change between the reading of its item and the conversion of the records.
#[derive(Debug)]
pub(super) struct Conversion {
    wanted: Dictionary,
    next: Lineage,
    /// As this node's program sees it: errors about records use the names that it knows.
    dictionary: Arc<Dictionary>,
}

/// A leader's state for schema changes, and for other items that its tail does not cover.
#[derive(Debug, Default)]
pub(super) struct Barrier {
    /// Nothing is logged until this log index is applied: see `deferred`.
    pub(super) index: Option<Index>,
    /// The reported dictionaries of programs that need less than the cluster has, with the time of
    /// each report.
    programs: BTreeMap<Identity, (Ticks, Dictionary)>,
}

impl Renewal {
    pub(super) fn assert_invariants(&self) {
        let refusals = self.refused_dictionaries.len();
        assert!(refusals <= REFUSALS_KEPT, "{refusals} refused schema changes are kept");
        debug_assert!(
            self.asked_behind.is_none() || self.asked_dictionary.is_some(),
            "an answer is awaited to a schema request that was never sent"
        );
    }
}

impl Barrier {
    /// True while nothing may be logged.
    pub(super) fn is_closed(&self, _node: &Node) -> bool {
        plant!(_node.settings, DictionaryOvertaken, return false);
        self.index.is_some()
    }

    /// Forgets the peer's report. Its node may restart with another program, or with the first
    /// release, which does not report.
    pub(super) fn link_broke(&mut self, peer: Identity) {
        self.programs.remove(&peer);
    }
}

impl Member {
    /// Checks whether the cluster's dictionary serves this node's program, and requests a schema
    /// change if the program needs more.
    pub(super) fn settle_dictionary(&mut self, node: &mut Node) {
        if node.schema_settled || self.end.is_some() || node.applier.is_lent() {
            return;
        }
        match node.lineage.judge(&node.brought) {
            Verdict::Fits => node.schema_settled = true,
            // Entries that are not applied yet may adopt this dictionary, or an ancestor of it.
            Verdict::Refused(_) if !self.is_current() => {}
            Verdict::Refused(diff) => {
                self.end = Some(Err(ClusterError::Schema(EvolveError::Refused(diff))));
            }
            Verdict::Wants(wanted) => self.ask_for_dictionary(node, &wanted),
        }
    }

    /// Checks periodically whether the cluster's dictionary still serves this node's program, and
    /// whether it has more than the program needs.
    fn look_at_dictionary(&mut self, node: &mut Node) {
        let is_recent = |(_, at): (Term, Ticks)| node.now < at + TELL_MS;
        let is_due = node.schema_settled && !self.renewal.asked_dictionary.is_some_and(is_recent);
        if !is_due || !self.is_current() || self.end.is_some() {
            return;
        }
        self.renewal.asked_dictionary = Some((self.core.term(), node.now));
        let (data, program) = (&node.lineage.dictionary, &node.brought);
        let words = program.in_words_of(data);
        if !data.serves(&words) {
            // A node of the first release changed the schema and dropped something.
            if let Verdict::Wants(wanted) = node.lineage.judge(program) {
                self.ask_without_id(node, Request::Renew(wanted.to_ddl().into()));
            }
        } else if data.exceeds(&words) {
            let Identity { node: id, incarnation } = node.identity();
            let told = format!("{PROGRAM}{}, {:x}\n{}", id.0, incarnation.0, program.to_ddl());
            self.ask_without_id(node, Request::Renew(told.into()));
        }
    }

    /// A node reported its program's dictionary. Once all nodes have, the unused items are dropped.
    fn note_program(&mut self, node: &mut Node, told: &str) -> Result<(), RefusalReason> {
        if !node.settings.has_program {
            return Ok(()); // perhaps no node has one, and all indexes would seem unused
        }
        let (identity, program) = read_program(told).ok_or(RefusalReason::Malformed)?;
        let leading = self.leading.as_mut().ok_or(RefusalReason::WrongTerm)?;
        let told = &mut leading.barrier.programs;
        told.insert(identity, (node.now, program));
        told.retain(|identity, (at, _)| {
            let is_there = *identity == node.identity() || node.is_linked(*identity);
            is_there && node.now < *at + TOLD_MS
        });
        let own = node.identity().node;
        let is_told = |id: NodeId| id == own || told.keys().any(|identity| identity.node == id);
        if !node.roster.iter().all(|(id, _)| is_told(id)) {
            return Ok(());
        }
        let others = told.iter().filter(|(identity, _)| identity.node != own);
        let others = others.map(|(_, (_, program))| program);
        let programs: Vec<&Dictionary> = std::iter::once(&*node.brought).chain(others).collect();
        match node.lineage.without_unused(&programs) {
            // A later report logs it: a node may restart with another program meanwhile.
            Some(wanted) => self.log_dictionary(node, (&wanted, &wanted.to_ddl()), None),
            None => Ok(()),
        }
    }

    fn ask_for_dictionary(&mut self, node: &mut Node, wanted: &Dictionary) {
        debug_assert!(!node.schema_settled, "a program that is served asks for a schema change");
        let term = self.core.term();
        let is_asked = self
            .renewal
            .asked_dictionary
            .is_some_and(|(asked, at)| asked == term && node.now < at + REPEAT_MS);
        // Entries that this node has not applied yet may already hold the change.
        if is_asked || !self.is_current() {
            return;
        }
        if node.who_may_not_read(wanted).is_some() {
            // An earlier request may still be logged, and the error says that nothing has changed.
            let older = node.older_member().filter(|_| self.renewal.asked_behind.is_none());
            self.end = older.map(|node| Err(ClusterError::OlderMember { node }));
            return;
        }
        self.renewal.asked_dictionary = Some((term, node.now));
        self.renewal.asked_behind.get_or_insert(self.core.last().0);
        self.ask_without_id(node, Request::Renew(wanted.to_ddl().into()));
    }

    /// The step that this node waits for while its program's schema is not settled, for people.
    pub(in super::super) fn awaited_schema(&self) -> &'static str {
        if self.renewal.too_large.is_none() {
            return "the cluster to apply this node's newer schema";
        }
        "memory: the records would need more under the new schema than segment_size_bytes allows. \
         Delete records, or raise segment_size_bytes on all nodes"
    }

    /// The leader logs a schema change, unless the dictionary is not newer.
    pub(super) fn take_dictionary(
        &mut self,
        node: &mut Node,
        term: Term,
        text: &str,
    ) -> Result<(), RefusalReason> {
        self.check_term(node, term)?;
        if let Some(told) = text.strip_prefix(PROGRAM) {
            return self.note_program(node, told);
        }
        if text.starts_with(CHANGE) {
            return self.take_schema_change(node, text);
        }
        let wanted = parse(text).ok_or(RefusalReason::Malformed)?;
        self.log_dictionary(node, (&wanted, text), Some(text))
    }

    /// Logs a change that is prepared. For any other change it begins the preparation, at the end
    /// of which the leader takes `request` again.
    pub(super) fn log_dictionary(
        &mut self,
        node: &mut Node,
        (wanted, text): (&Dictionary, &str),
        request: Option<&str>,
    ) -> Result<(), RefusalReason> {
        // The requesting node finds the same once it has applied as much, or asks again.
        let Some((_, dictionary)) = node.lineage.next(wanted) else { return Ok(()) };
        if self.digests.is_disputed() || node.who_may_not_read(wanted).is_some() {
            return Ok(());
        }
        let digest = dictionary_digest(wanted);
        let is_known = |(large, at)| large == digest && node.now < at + LOOK_AGAIN_MS;
        if self.renewal.too_large.is_some_and(is_known) {
            self.tell_refusal(node, digest);
            return Ok(());
        }
        if !self.is_prepared(node, (digest, text), &dictionary, request) {
            return Ok(());
        }
        let leading = self.leading.as_mut().ok_or(RefusalReason::WrongTerm)?;
        leading.opened(node.now);
        leading.close_off();
        leading.open.push(&Item::Dictionary(text));
        self.close_window(node);
        Ok(())
    }

    /// The leader, which may be this node, will not log this dictionary for lack of memory.
    pub(super) fn change_refused(&mut self, node: &mut Node, digest: u128) {
        node.end_preparation(digest);
        self.remember_refusal(digest, &EvolveError::Memory);
        let is_own = || match node.lineage.judge(&node.brought) {
            Verdict::Wants(wanted) => dictionary_digest(&wanted) == digest,
            _ => false,
        };
        if self.leading.is_some() {
            warn!(
                "schema change refused: the data would exceed the memory limit under the new \
                 schema. Delete records, or raise the memory limit on all nodes"
            );
            self.renewal.too_large = Some((digest, node.now));
        } else if !node.schema_settled && is_own() {
            self.renewal.too_large.get_or_insert((digest, node.now));
        }
    }

    /// Reads a logged schema change, and returns the job that converts the state, if there are jobs
    /// and the dictionary is newer.
    pub(super) fn job_for_dictionary(
        &mut self,
        node: &Node,
        index: Index,
        text: &str,
    ) -> Result<Option<Job>, Malformed> {
        let wanted = parse(text).ok_or(malformed("an invalid schema"))?;
        let Some((next, dictionary)) = node.lineage.next(&wanted) else { return Ok(None) };
        let dictionary = Arc::new(dictionary.seen_by(&node.brought));
        let task = Task::Renew { index, dictionary: Arc::clone(&dictionary) };
        self.work.conversion = Some(Conversion { wanted, next, dictionary });
        let effort_us = node.applier.used_bytes() / CONVERTED_BYTES_PER_US;
        Ok(node.applier.takes_jobs().then(|| Job::new(task, effort_us)))
    }

    /// Applies the schema change that was read last. `renewed` is there if a job has converted the
    /// state.
    pub(super) fn apply_dictionary(
        &mut self,
        node: &mut Node,
        index: Index,
        renewed: Option<Result<(), EvolveError>>,
    ) -> Result<(), Malformed> {
        let Some(Conversion { wanted, next, dictionary }) = self.work.conversion.take() else {
            node.applier.skip(index);
            return Ok(());
        };
        match renewed.unwrap_or_else(|| node.applier.renew(index, &dictionary)) {
            Ok(()) => {
                for line in node.lineage.dictionary.changed_rules(&next.dictionary) {
                    warn!("{line}");
                }
                node.lineage = next;
                node.counters.dictionaries += 1;
                self.renewal.has_dropped |= !wanted.is_as_stored();
            }
            Err(EvolveError::Memory) => {
                return Err(malformed("not enough memory to copy all records for a schema change"));
            }
            Err(error) => {
                node.applier.skip(index);
                self.note_refusal(&wanted, &error);
                let is_own = node.lineage.judge(&node.brought) == Verdict::Wants(Box::new(wanted));
                let is_answer =
                    self.renewal.asked_behind.is_some_and(|last| self.applied_entry >= last);
                if is_own && !node.schema_settled && is_answer {
                    self.end = Some(Err(ClusterError::Schema(error)));
                }
            }
        }
        Ok(())
    }

    /// Runs after every input: looks at the cluster's dictionary, and at the last change.
    pub(super) fn look_at_schema(&mut self, node: &mut Node) {
        if node.applier.is_lent() {
            return;
        }
        self.look_at_dictionary(node);
        if std::mem::take(&mut self.renewal.has_dropped) && node.applier.used_bytes() <= SMALL_BYTES
        {
            // The first release cannot read such an item. With a checkpoint after it, this node's
            // folder can be downgraded to that release. Much data waits for its next checkpoint.
            self.want_checkpoint();
        }
    }

    /// Resumes logging if the item at the barrier is applied: the later entries can be read now.
    pub(super) fn lift_barrier(&mut self, node: &mut Node) -> bool {
        let is_applied = |leading: &mut Leading| {
            leading.barrier.index.is_some_and(|at| at <= node.applier.applied())
        };
        let Some(mut before) = self.leading.take_if(is_applied) else { return false };
        assert_eq!(before.open.count(), 0, "something was logged behind a barrier");
        let entries = self.core.entries_from(self.applied_entry.next());
        match Leading::rebuild(node, before.term(), entries) {
            Ok(mut leading) => {
                leading.barrier.programs = std::mem::take(&mut before.barrier.programs);
                leading.take_over(before);
                self.leading = Some(leading);
            }
            Err(malformed) => self.fail(malformed),
        }
        true
    }
}

impl Leading {
    /// Gives the next log index to an item that the tail does not cover. Nothing is logged after it
    /// until it is applied.
    pub(super) fn close_off(&mut self) {
        let index = self.tail.next();
        self.tail.skip(index);
        self.barrier.index = Some(index);
    }
}

fn malformed(what: &'static str) -> Malformed {
    Malformed { what, offset: 0 }
}

/// Parses the text after [`PROGRAM`]: the node, and the dictionary of its program.
fn read_program(told: &str) -> Option<(Identity, Dictionary)> {
    let (identity, text) = told.split_once('\n')?;
    let (node, incarnation) = identity.split_once(", ")?;
    let incarnation = Incarnation(u128::from_str_radix(incarnation, 16).ok()?);
    Some((Identity { node: NodeId(node.parse().ok()?), incarnation }, parse(text)?))
}
