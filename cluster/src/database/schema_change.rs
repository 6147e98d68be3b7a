//! Schema changes on an open database: alone in memory or on disk, as a node, or as a guest.

use std::sync::Arc;

use quorate_engine::{
    EvolveError, Index, SchemaChangeError, Transaction, Unwritten, dictionary_digest,
};
use quorate_schema::{ClassId, Dictionary, SchemaPlan};

use super::Database;
use crate::replica::expect_applications_kept;
use crate::runtime::unavailable;
use crate::wire::guest::Change;

impl Database {
    /// Changes the schema `from` into `to` for all connections and nodes, and returns the log index
    /// of the change once it is stored and visible here.
    ///
    /// `from` is [`dictionary`](Database::dictionary) as the caller saw it. The new schema `to` may
    /// add classes, fields and indexes, leave out indexes, and `drop` classes and fields: see
    /// [`Dictionary::diff`]. [`Dictionary::edit`] makes it, and can also rename classes and fields.
    /// The change stays when applications open the database with their own schemas. On disk and in
    /// a cluster it cannot remove the parts of those schemas.
    ///
    /// The call blocks while indexes are built and records are converted, and commits continue
    /// meanwhile. Transactions that began before the switch fail with `SnapshotTooOld` if they
    /// write. A guest needs the role operator; its node makes the change.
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
    /// snapshot of `reader`, a read-write transaction. So an application can look at a class or
    /// field and drop it, without losing a write that comes between. It does not cover local
    /// classes.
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
        let condition = Unwritten::new(class, reader.snapshot());
        self.change_schema_if(reader.dictionary(), to, Some(condition))
    }

    /// Carries out `from.plan_for(schema)`, as `quorate schema apply` does. It blocks as
    /// [`Database::change_schema`] does.
    ///
    /// # Errors
    ///
    /// As [`Database::change_schema`]. After `Stale`, make the plan again.
    #[doc(hidden)]
    pub fn apply_schema(
        &self,
        from: &Dictionary,
        plan: &SchemaPlan,
    ) -> Result<Index, SchemaChangeError> {
        if !plan.diff.is_applicable() {
            return Err(EvolveError::Refused(plan.diff.clone()).into());
        }
        if !plan.has_changes() {
            return Ok(self.visible_index());
        }
        let stamp = getrandom::u64().map_err(|error| unavailable(error.to_string()))?;
        self.change_schema_to(from, plan.stamped(from, stamp).ok_or_else(too_long)?, None)
    }

    /// Makes a change that adds and renames nothing. `to` has the names of the data.
    pub(super) fn change_schema_as_stored(
        &self,
        from: &Dictionary,
        to: &Dictionary,
    ) -> Result<Index, SchemaChangeError> {
        let stamp = getrandom::u64().map_err(|error| unavailable(error.to_string()))?;
        self.change_schema_to(from, from.changed_to(to, stamp).ok_or_else(too_long)?, None)
    }

    fn change_schema_if(
        &self,
        from: &Dictionary,
        to: &Dictionary,
        condition: Option<Unwritten>,
    ) -> Result<Index, SchemaChangeError> {
        self.change_schema_to(from, marked(from, to)?, condition)
    }

    /// Makes a worker's change in a database alone.
    pub(super) fn change_schema_for_worker(
        &self,
        change: &Change,
    ) -> Result<Index, SchemaChangeError> {
        let (from, wanted) =
            (self.dictionary(), Dictionary::parse(&change.ddl).map_err(|_| too_long())?);
        if dictionary_digest(from) != change.from {
            // An earlier owner may have made this very change, and died before it answered.
            let made = wanted.numbered_like(&from.as_stored());
            let is_made = made.is_some_and(|made| made.to_ddl() == from.as_stored().to_ddl());
            return is_made.then(|| self.visible_index()).ok_or(SchemaChangeError::Stale);
        }
        let condition =
            change.unwritten.map(|(class, since)| Unwritten::new(ClassId(class), since));
        self.change_schema_to(from, wanted, condition)
    }

    /// `wanted` has the form in which it is stored.
    fn change_schema_to(
        &self,
        from: &Dictionary,
        wanted: Dictionary,
        condition: Option<Unwritten>,
    ) -> Result<Index, SchemaChangeError> {
        let digest = dictionary_digest(from);
        // Connections go on, and remember classes and fields by their numbers.
        let numbered = wanted.numbered_like(&from.as_stored()).ok_or_else(too_long)?;
        if let Some(guest) = self.guest() {
            let unwritten = condition.map(|condition| (condition.class.0, condition.since));
            return guest.request_queue.change(Change {
                from: digest,
                ddl: wanted.to_ddl(),
                unwritten,
            });
        }
        if let Ok(node) = self.node() {
            return node.shared.change_schema(from, wanted, condition);
        }
        match self.log_writer() {
            Some(log_writer) => {
                expect_applications_kept(from, &wanted)?;
                log_writer.switch_schema_if(digest, Arc::new(wanted), condition)
            }
            None => self.applier().switch_schema_standalone_if(
                digest,
                &Arc::new(numbered.seen_by(from)),
                condition,
            ),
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
                reason: format!(
                    "the name {name} needs `was` or `drop` in each application's schema"
                ),
            });
        }
    }
    Ok(wanted)
}

fn too_long() -> SchemaChangeError {
    let reason = "the schema would exceed the limits on its size, names or events".to_owned();
    SchemaChangeError::Unsupported { reason }
}
