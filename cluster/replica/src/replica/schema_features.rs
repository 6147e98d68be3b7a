//! The gate for schema features that older releases lack. `peers` knows who lacks them.
//!
//! **Expiry and derived keys** cannot be read before 0.2. Such a schema begins a cluster, or enters
//! its log, only while every node is linked and has said that it reads them. From then on the
//! transport admits no older node, so later changes need not wait for anyone.
//!
//! **Key suffixes** cannot be read before 0.3, and pass the same gate. SQL adds them unasked, so a
//! running application's change is never held back for a node that fails later: SQL repeats a
//! refused change without the suffix. Older guests get the schema without suffixes, except from a
//! node of 0.3. While the cluster has one, a connected older guest holds the first suffix back.
//!
//! **`uuid` and `decimal`** came with 0.3 too, and have the capability of key suffixes. They have
//! no older form, so a connected older guest always holds the first of them back.
//!
//! **A strict change** is logged in a form that only 0.4 reads, and leaves a schema that all read.
//! So it shuts no node out later. While a node is older, the change is made as 0.3 made it.
//!
//! **The default `now`** is read by all releases, but before 0.2.0-2 as a time in 2262. A
//! field gets it only if no node is known to be that old. Clusters exist that have both such a
//! field and such a node, and may need its vote. So no node is shut out, a schema from a disk or a
//! backup is never refused, and the log warns instead.

use quorate_consensus::{NodeId, Ticks};
use quorate_engine::SchemaChangeError;
use quorate_planted::plant;
use quorate_schema::{ClassId, Dictionary};

use super::message::{Claim, Standing};
use super::node::Node;
use super::{Replica, Stage};
use crate::capabilities::{
    LEVEL_0_4, READS_DEFAULT_NOW, READS_KEY_SUFFIXES, READS_SCHEMA_FEATURES,
};
use crate::error::ClusterError;
use crate::logging::warn;

/// How long a node that opens with a new default `now` waits to meet the others, ms. Those that
/// run dial it five times meanwhile, by default.
const MEETING_MS: Ticks = 1_000;

/// The shortest time between two warnings about a change that waits for an upgrade, ms.
const WARN_EVERY_MS: Ticks = 10_000;

/// What the gate remembers between steps.
#[derive(Debug, Default)]
pub(super) struct SchemaGate {
    /// Since when this node's application has wanted a new default `now`.
    wanted_since: Option<Ticks>,
    next_warning_at: Ticks,
}

impl SchemaGate {
    /// Whether a node that opens may ask for the schema that its application needs, or has to wait.
    ///
    /// It fails only before its first request: an earlier one may still be logged, and the error
    /// says that nothing has changed.
    pub(super) fn may_ask(
        &mut self,
        node: &Node,
        wanted: &Dictionary,
        is_first: bool,
    ) -> Result<bool, ClusterError> {
        let refuse = |older: Option<NodeId>| match older {
            Some(node) if is_first => Err(ClusterError::OlderMember { node }),
            _ => Ok(false),
        };
        if node.who_may_not_read(wanted).is_some() {
            return refuse(newest_feature(wanted).and_then(|it| node.linked_without(it)));
        }
        if !node.adds_default_now(wanted) {
            return Ok(true);
        }
        if let Some(older) = node.last_seen_without(READS_DEFAULT_NOW) {
            self.warn_of_held_change(node, older);
            return refuse(Some(older));
        }
        if is_first && node.unmet().next().is_some() {
            if node.now < *self.wanted_since.get_or_insert(node.now) + MEETING_MS {
                return Ok(false);
            }
            node.warn_of_unmet_nodes();
        }
        Ok(true)
    }

    /// The leader's own check, since the node that asks may have no gate or fewer links. It cannot
    /// tell that node its reason, so an absent node holds back no default here.
    pub(super) fn may_log(&mut self, node: &Node, wanted: &Dictionary) -> bool {
        let older = node.linked_without(READS_DEFAULT_NOW);
        if let Some(older) = older.filter(|_| node.adds_default_now(wanted)) {
            self.warn_of_held_change(node, older);
            return false;
        }
        plant!(node.settings, SuffixBesideOlderNode, return !wanted.has_new_words());
        node.who_may_lack_features(wanted).is_none()
            && !(wanted.is_strict() && node.linked_without(LEVEL_0_4).is_some())
            && !(wanted.needs_0_3() && node.linked_without(READS_KEY_SUFFIXES).is_some())
    }

    fn warn_of_held_change(&mut self, node: &Node, id: NodeId) {
        if node.now >= self.next_warning_at {
            self.next_warning_at = node.now + WARN_EVERY_MS;
            warn!(
                "schema change held back: node {id} runs an older release, which would store the \
                 year 2262 for DEFAULT CURRENT_TIMESTAMP (`= now`). Upgrade node {id}"
            );
        }
    }
}

/// True if a field of the schema has the default `now`.
#[doc(hidden)]
pub fn has_default_now(dictionary: &Dictionary) -> bool {
    fields_with_now(dictionary).next().is_some()
}

/// The capability that a reader of the schema needs. A release that has it has the earlier ones.
fn newest_feature(dictionary: &Dictionary) -> Option<u64> {
    let earlier = dictionary.has_new_words().then_some(READS_SCHEMA_FEATURES);
    dictionary.needs_0_3().then_some(READS_KEY_SUFFIXES).or(earlier)
}

impl Replica {
    /// True if some release cannot read the cluster's schema.
    pub fn shuts_out_older_nodes(&self) -> bool {
        self.needed_capability().is_some()
    }

    /// The capability that the cluster's schema asks of a node. Only a member knows that schema.
    pub fn needed_capability(&self) -> Option<u64> {
        let is_member = matches!(self.stage, Stage::Member(_));
        newest_feature(&self.node.lineage.dictionary).filter(|_| is_member)
    }

    /// Names a node with a guest that cannot read key suffixes, for the next [`Replica::change`].
    pub fn set_host_of_older_guest(&mut self, host: Option<NodeId>) {
        self.node.peers.host_of_older_guest = host;
    }
}

impl Node {
    /// The error of a blank node whose schema cannot begin a cluster with the linked nodes.
    pub(super) fn unreadable_beginning(&self) -> Option<ClusterError> {
        let own = &self.lineage.dictionary;
        let mut standings = self.links.values().map(|link| &link.standing);
        let is_restored = self.backup.is_some()
            || standings.any(|it| matches!(it, Some(Standing::Claiming(Claim::Backup { .. }))));
        let unable = newest_feature(own).and_then(|it| self.linked_without(it));
        let mistaken = self.linked_without(READS_DEFAULT_NOW);
        let node = unable.or(mistaken.filter(|_| !is_restored && has_default_now(own)))?;
        Some(ClusterError::OlderMember { node })
    }

    /// Checks a running application's change before it is sent for the first time.
    pub(super) fn check_schema_change(&self, wanted: &Dictionary) -> Result<(), SchemaChangeError> {
        self.check_features_of_0_3(wanted)?;
        if let Some(id) = self.who_may_not_convert_strictly().filter(|_| wanted.is_strict()) {
            let reason = format!(
                "node {id} runs a release before 0.4, or has not been reached. Upgrade and start it"
            );
            return Err(SchemaChangeError::Unsupported { reason });
        }
        let reason = if let Some(id) = self.who_may_lack_features(wanted) {
            format!(
                "node {id} is unreachable or runs an older release. Expiry rules and nocase, \
                 vector, prefix and spatial indexes need 0.2 on every node. Start or upgrade node \
                 {id}"
            )
        } else if !self.adds_default_now(wanted) {
            return Ok(());
        } else if let Some(id) = self.last_seen_without(READS_DEFAULT_NOW) {
            format!(
                "node {id} runs an older release, which would store the year 2262 for DEFAULT \
                 CURRENT_TIMESTAMP (`= now`). Upgrade and start node {id}"
            )
        } else {
            self.warn_of_unmet_nodes();
            return Ok(());
        };
        Err(SchemaChangeError::Unavailable { reason })
    }

    /// The refusal is `Unsupported`, as that of an older node to its guest. So a caller can tell it
    /// from a lost quorum, where a second try would only wait again.
    fn check_features_of_0_3(&self, wanted: &Dictionary) -> Result<(), SchemaChangeError> {
        let adds_types = wanted.has_text_types() && !self.lineage.dictionary.has_text_types();
        let is_first = self.needs_0_3_first(wanted);
        plant!(self.settings, SuffixBesideOlderNode, return Ok(()));
        let older_node = self.possibly_without(READS_KEY_SUFFIXES).filter(|_| is_first);
        let ends_older_guests =
            adds_types || is_first && self.possibly_without(LEVEL_0_4).is_some();
        let need = match adds_types {
            true => "The types uuid and decimal need 0.3 everywhere",
            false => "An index that ends with the table's key needs 0.3 everywhere",
        };
        let reason = if let Some(id) = older_node {
            format!(
                "node {id} is unreachable or runs an older release. {need}. Start or upgrade node \
                 {id}"
            )
        } else if let Some(id) = self.peers.host_of_older_guest.filter(|_| ends_older_guests) {
            format!("a guest of node {id} runs an older release. {need}. Upgrade the guest")
        } else {
            return Ok(());
        };
        Err(SchemaChangeError::Unsupported { reason })
    }

    fn needs_0_3_first(&self, wanted: &Dictionary) -> bool {
        wanted.needs_0_3() && !self.lineage.dictionary.needs_0_3()
    }

    /// Names the nodes that misread the cluster's schema, after a handshake or a schema change.
    pub(super) fn warn_of_older_nodes(&mut self) {
        let newest = self.lineage.newest();
        if self.compared_schema.replace(newest) == Some(newest)
            || !has_default_now(&self.lineage.dictionary)
        {
            return;
        }
        for id in self.peers.connected_without(READS_DEFAULT_NOW) {
            warn!(
                "node {id} runs an older release, which stores the year 2262 for this schema's \
                 DEFAULT CURRENT_TIMESTAMP (`= now`). Upgrade node {id} before it inserts records"
            );
        }
    }

    fn warn_of_unmet_nodes(&self) {
        for id in self.unmet() {
            warn!(
                "the release of node {id} is unknown, and an older one would store the year 2262 \
                 for the new DEFAULT CURRENT_TIMESTAMP (`= now`). Check its version before you \
                 start it"
            );
        }
    }

    /// A listed node that keeps the cluster from the first use of a feature: it is older, or down.
    pub(super) fn who_may_not_read(&self, wanted: &Dictionary) -> Option<NodeId> {
        let older = self.possibly_without(READS_KEY_SUFFIXES);
        older.filter(|_| self.needs_0_3_first(wanted)).or(self.who_may_lack_features(wanted))
    }

    /// The same for the features of 0.2 only.
    fn who_may_lack_features(&self, wanted: &Dictionary) -> Option<NodeId> {
        let is_first = wanted.has_new_words() && !self.lineage.dictionary.has_new_words();
        self.possibly_without(READS_SCHEMA_FEATURES).filter(|_| is_first)
    }

    /// A node that was older when it was last seen, or that this one has never met.
    pub(super) fn who_may_not_convert_strictly(&self) -> Option<NodeId> {
        self.unmet().next().or_else(|| self.last_seen_without(LEVEL_0_4))
    }

    /// Compares fields by number, since a rename changes their names.
    fn adds_default_now(&self, wanted: &Dictionary) -> bool {
        let data = &self.lineage.dictionary;
        let is_new = |field| !fields_with_now(data).any(|known| known == field);
        has_default_now(wanted)
            && wanted.numbered_like(data).is_some_and(|it| fields_with_now(&it).any(is_new))
    }
}

/// The class and the position of each field with the default `now`. Structs cannot have one.
fn fields_with_now(dictionary: &Dictionary) -> impl Iterator<Item = (ClassId, usize)> {
    dictionary.live_classes().flat_map(|class| {
        let fields = class.fields.iter().enumerate();
        fields.filter(|(_, field)| field.defaults_to_now()).map(|(at, _)| (class.id, at))
    })
}
