//! Schema changes on an open database: alone in memory or on disk, or as a node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::{
    CommitPath as _, EvolveError, Index, SchemaChangeError, Transaction, Unwritten,
    dictionary_digest,
};
use quorate_schema::{ClassId, Dictionary};

use super::Database;
use super::node::Node;
use crate::fresh::Freshness;
use crate::replica::{ChangeRequest, Progress};
use crate::status::ClusterMember;

/// How long a node waits for its change to be applied, without the time of its preparation.
const WAIT: Duration = Duration::from_secs(120);

/// The request has no id, so it is repeated at this interval in case a leader or a link lost it.
const REPEAT: Duration = Duration::from_secs(1);

/// While a change is prepared, its caller pauses for a twentieth of the time so far, and for no
/// longer than this: a look after every commit would slow the commits down.
const PAUSE_MAX: Duration = Duration::from_millis(20);

impl Database {
    /// Changes the schema `from` into `to` for all connections and nodes, and returns the log index
    /// of the change once it is stored and visible here.
    ///
    /// `from` is [`dictionary`](Database::dictionary) as the caller saw it. The new schema `to`
    /// may add classes, fields and indexes, leave out indexes, and `drop` classes and fields: see
    /// [`Dictionary::diff`]. [`Dictionary::edit`] makes it, and can also rename classes and fields.
    /// The change stays when programs open the database with their own
    /// schemas. On disk and in a cluster it cannot remove the parts of those schemas.
    ///
    /// The call blocks while indexes are built and records are converted, and commits go on
    /// meanwhile. Transactions that began before the switch fail with `SnapshotTooOld` if they
    /// write.
    ///
    /// ```
    /// use quorate::{Database, Dictionary, Options};
    ///
    /// let empty = Dictionary::parse("declare database d;")?;
    /// let db = Database::open("d", empty, Options::default())?;
    /// let from = db.dictionary();
    /// db.change_schema(from, &from.including("class Note { string text; };")?)?;
    /// assert!(db.dictionary().class_by_name("Note").is_some());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`SchemaChangeError`]. After `Stale`, build `to` again from the new dictionary.
    pub fn change_schema(
        &self,
        from: &Dictionary,
        to: &Dictionary,
    ) -> Result<Index, SchemaChangeError> {
        self.change_schema_if(from, to, None)
    }

    /// As [`Database::change_schema`], but `Stale` also if a commit has written `class` since the
    /// snapshot of `reader`, a read-write transaction. So a program can look at a class or field
    /// and drop it, without losing a write that comes between. It does not cover local classes.
    ///
    /// # Errors
    ///
    /// As [`Database::change_schema`]; `Unavailable` while a node runs an older release.
    pub fn change_schema_if_unwritten(
        &self,
        reader: &Transaction<'_>,
        class: ClassId,
        to: &Dictionary,
    ) -> Result<Index, SchemaChangeError> {
        // An older leader ignores such a request.
        if self.node().is_ok_and(|node| !node.shared.may_send_autoids()) {
            return Err(unavailable("a node runs an older release; upgrade it".into()));
        }
        let condition = Unwritten::new(class, reader.snapshot());
        self.change_schema_if(reader.dictionary(), to, Some(condition))
    }

    fn change_schema_if(
        &self,
        from: &Dictionary,
        to: &Dictionary,
        condition: Option<Unwritten>,
    ) -> Result<Index, SchemaChangeError> {
        if self.is_guest() {
            let reason = "a guest cannot change it; do that in a program that is a node".to_owned();
            return Err(SchemaChangeError::Unsupported { reason });
        }
        let wanted = marked(from, to)?;
        let digest = dictionary_digest(from);
        let outlives = self.keeper().is_some() || self.node().is_ok();
        if let Some(name) = from.declared_loss(&wanted).filter(|_| outlives) {
            let reason = format!("{name} comes from a program's schema; drop it there");
            return Err(SchemaChangeError::Unsupported { reason });
        }
        if let Some(name) = from.declared_rename(&wanted).filter(|_| outlives) {
            let reason =
                format!("{name} comes from a program's schema; rename it there, with `was`");
            return Err(SchemaChangeError::Unsupported { reason });
        }
        // An older node knows the thing by its first name only. If it dropped the thing and made
        // another of that name, the new name would pass to that one.
        let has_older = self.node().is_ok_and(|node| !node.shared.may_send_autoids());
        if has_older && from.has_renames_in(&wanted) {
            return Err(unavailable("a node runs version 0.1.0, which has no renames".into()));
        }
        // Connections go on, and remember classes and fields by their numbers.
        let numbered = wanted.numbered_like(&from.as_stored()).ok_or_else(too_long)?;
        if let Ok(node) = self.node() {
            return in_cluster(node, &Arc::new(ChangeRequest::new(digest, wanted, condition)));
        }
        match self.keeper() {
            Some(keeper) => keeper.renew_if(digest, Arc::new(wanted), condition),
            None => {
                self.applier().renew_alone_if(digest, &Arc::new(numbered.seen_by(from)), condition)
            }
        }
    }
}

/// Returns `to` in the form in which it is stored; fails if the records cannot be converted.
fn marked(from: &Dictionary, to: &Dictionary) -> Result<Dictionary, SchemaChangeError> {
    let stamp = getrandom::u64().map_err(|error| unavailable(error.to_string()))?;
    let diff = from.diff(to);
    if !diff.is_applicable() {
        return Err(EvolveError::Refused(diff).into());
    }
    let wanted = from.changed_to(to, stamp).ok_or_else(too_long)?;
    // The data keeps the original names; only a program's own schema or the editor can rename.
    let seen = wanted.seen_by(from);
    for class in to.live_classes() {
        let found = seen.class_by_name(&class.name);
        let has = |name: &str| found.is_some_and(|found| found.field(name).is_some());
        if let Some((_, field)) = to.live_fields(class).find(|(_, field)| !has(&field.name)) {
            let name = if found.is_some() { &field.name } else { &class.name };
            return Err(SchemaChangeError::Unsupported {
                reason: format!("the name {name} needs `was` or `drop` in each program's schema"),
            });
        }
    }
    Ok(wanted)
}

fn too_long() -> SchemaChangeError {
    let reason = "the schema would exceed its limits of size, of names or of events".to_owned();
    SchemaChangeError::Unsupported { reason }
}

fn unavailable(reason: String) -> SchemaChangeError {
    SchemaChangeError::Unavailable { reason }
}

fn in_cluster(node: &Node, request: &Arc<ChangeRequest>) -> Result<Index, SchemaChangeError> {
    // This proves a quorum, so a node in a minority is refused rather than left in doubt.
    node.shared
        .fresh(Freshness::Linearizable, None)
        .map_err(|error| unavailable(error.to_string()))?;
    if request.drops {
        all_can_drop(node)?;
    }
    let in_doubt = |reason: &str| SchemaChangeError::InDoubt { reason: reason.to_owned() };
    let (start, mut asked_at) = (Instant::now(), None::<Instant>);
    let mut waits_since = start;
    while waits_since.elapsed() < WAIT {
        let asks = asked_at.is_none_or(|at| at.elapsed() >= REPEAT);
        match node.shared.change(request, asks) {
            Some(Progress::Done(index)) => {
                let visible = node.shared.fresh(Freshness::AtLeast(index), None);
                return visible.map(|_| index).map_err(|error| in_doubt(&error.to_string()));
            }
            Some(Progress::Refused(error)) => return Err(error),
            Some(Progress::Open(applied)) => {
                asked_at = if asks { Some(Instant::now()) } else { asked_at };
                // Only a new log index can change the answer. Without one, the request is repeated.
                let _ = node.shared.fresh(Freshness::AtLeast(applied.next()), Some(REPEAT));
            }
            Some(Progress::Preparing) => {
                asked_at = if asks { Some(Instant::now()) } else { asked_at };
                waits_since = Instant::now();
                std::thread::park_timeout(PAUSE_MAX.min(start.elapsed() / 20));
            }
            None if asked_at.is_none() => return Err(unavailable("the node has stopped".into())),
            None => return Err(in_doubt("the node stopped while the change was under way")),
        }
    }
    Err(in_doubt("no leader applied it within two minutes; see the log of the leader"))
}

/// A node of the first release cannot read a schema that drops something, and would end. Nodes that
/// report their health run a later release.
fn all_can_drop(node: &Node) -> Result<(), SchemaChangeError> {
    let status = node.status().ok_or_else(|| unavailable("the node has stopped".into()))?;
    // Health queries are sent only to nodes that understand them.
    let is_later = |member: &&ClusterMember| {
        member.connected && (member.health.is_some() || member.silent_for.is_some())
    };
    match status.members.iter().find(|member| !is_later(member)) {
        None => Ok(()),
        Some(member) => Err(unavailable(format!(
            "nothing is dropped while node {} is away or runs the first release; start, upgrade \
             or remove it",
            member.info.node_id
        ))),
    }
}
