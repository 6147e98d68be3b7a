//! Writes on a detached node.
//!
//! They go to a standalone copy in memory, and never to the node's own data. So they enter no log,
//! and the node attaches again with a state that the cluster knows. When the copy is given up, it
//! is saved as a backup if it has changed.

use std::error::Error;
use std::path::PathBuf;

use quorate::schema::ClassDef;
use quorate::{Access, Backup, Database, Index, Isolation, Key, NewFile, Transaction};

use super::codes::{E_CLUSTER, warn_aloud};
use super::growth;
use super::instances::Instance;
use crate::results::{Answer, Failure};

type Fallible<T> = Result<T, Box<dyn Error>>;

pub(super) struct Detached {
    /// The node's own database. None once an attempt to attach has closed it.
    pub(super) original: Option<Database>,
    copy: Database,
    /// The log index at which the copy began.
    copied_at: Index,
    /// That of the node's folder, which the copy's backups need too.
    pub(super) key: Option<Key>,
    /// Where the changed copy is saved. It replaces that of an earlier time.
    file: PathBuf,
}

/// Moves the connections of a node that has ended to a copy, each at its next transaction.
pub(super) fn begin(instance: &Instance, file: PathBuf) -> Answer<()> {
    if instance.detached.read().is_some() {
        return Ok(());
    }
    let original = instance.database()?;
    let (copy, copied_at) = copy_of(instance, &original).map_err(|why| {
        let text =
            "the node is detached but accepts no writes, because its data could not be copied";
        Failure::new(E_CLUSTER, format_args!("{text}: {why}"))
    })?;
    let mut detached = instance.detached.write();
    *detached = Some(Detached {
        key: original.key().cloned(),
        original: Some(original),
        copy: copy.clone(),
        copied_at,
        file,
    });
    instance.replace_database(copy);
    Ok(())
}

/// Gives up the copy, if there is one. The instance has another database by now, or none.
pub(super) fn end(instance: &Instance) {
    // The lock waits for the commits that are under way.
    let Some(detached) = instance.detached.write().take() else { return };
    if detached.copy.visible_index() == detached.copied_at {
        return;
    }
    let (name, file) = (&instance.name, detached.file.display());
    let dropped = format!("the writes to `{name}` since mco_cluster_detach are not in the cluster");
    warn_aloud(&match detached.save() {
        Ok(()) => format!("{dropped}. To read them, call mco_db_load on {file}"),
        Err(why) => format!("{dropped}, and are lost, because {file} could not be written: {why}"),
    });
}

impl Detached {
    fn save(&self) -> Fallible<()> {
        let mut file = NewFile::replacing(&self.file)?;
        match &self.key {
            Some(key) => self.copy.backup_with_key(&mut file, key)?,
            None => self.copy.backup(&mut file)?,
        };
        Ok(file.keep()?)
    }
}

fn copy_of(instance: &Instance, original: &Database) -> Fallible<(Database, Index)> {
    let mut bytes = Vec::new();
    let index = original.backup(&mut bytes)?.index;
    let backup = Backup::read_unbuffered(&bytes[..], original.key())?;
    let copy = Database::restore(&instance.name, backup, original.params().clone())?;
    growth::prepare(instance, &copy);
    let mut connection = original.connect_internal()?;
    let from = connection.begin(Access::ReadOnly, Isolation::Snapshot)?;
    for class in from.dictionary().live_classes().filter(|class| class.local) {
        copy_class(&from, class, &copy)?;
    }
    Ok((copy, index))
}

/// A backup lacks `local` classes.
fn copy_class(from: &Transaction<'_>, class: &ClassDef, to: &Database) -> Fallible<()> {
    let mut records = Vec::new();
    for (handle, record) in from.scan(&class.name)? {
        records.push((from.autoid(handle)?, record));
    }
    records.sort_by_key(|(autoid, _)| *autoid); // given autoids must ascend
    for (autoid, record) in records {
        let mut values = Vec::new();
        for (id, field) in from.dictionary().live_fields(class) {
            if class.autoid != Some(id) {
                values.push((field.name.as_str(), record.field(id)?));
            }
        }
        to.transact(Isolation::Snapshot, |tx| match autoid {
            Some(autoid) => tx.insert_with_autoid(&class.name, autoid, &values),
            None => tx.insert_values(&class.name, &values),
        })?;
    }
    Ok(())
}
