//! Undoing the changes of the schema that a transaction has made.
//!
//! The engine commits a change of the schema by itself. A new table, column or index can be dropped
//! again, and a new name be taken back, so a rollback does that. Dropped rows cannot be brought
//! back, so `DROP` is refused inside a transaction. Other sessions see the new thing at once; if
//! they have written to it, it stays.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use quorate::schema::ClassDef;
use quorate::{Access, Isolation, SchemaChangeError, Transaction, Value};

use crate::edit::{Edit, Step};
use crate::error::engine;
use crate::{Error, ErrorKind, Session};

/// A rollback gives up once so many writes have come between its look at a table and the drop.
const WRITES_MAX: u32 = 8;

/// A thing that a transaction has added to the schema.
pub(crate) enum Made {
    /// With the fingerprint of the rows that it was made with.
    Table {
        class: String,
        rows: u64,
    },
    Field {
        class: String,
        name: String,
    },
    Index {
        class: String,
        name: String,
    },
    /// A new name, with the edit that gives the former one back.
    Name {
        class: String,
        name: String,
        back: Step,
    },
}

impl Made {
    /// Refuses an edit that could not be undone.
    pub(crate) fn by(edit: &Edit) -> Result<Made, Error> {
        let class = edit.class.clone();
        match edit.step.clone() {
            Step::Create { .. } => Ok(Made::Table { class, rows: 0 }),
            Step::AddField { field, .. } => Ok(Made::Field { class, name: field.name }),
            Step::AddIndex { index, .. } => Ok(Made::Index { class, name: index.name }),
            Step::Rename { new } => {
                Ok(Made::Name { class: new.clone(), name: new, back: Step::Rename { new: class } })
            }
            Step::RenameField { name, new } => {
                let back = Step::RenameField { name: new.clone(), new: name };
                Ok(Made::Name { class, name: new, back })
            }
            Step::RebuildIndex { .. } => Err(Error::refused(
                "ALTER INDEX cannot run inside a transaction. Run COMMIT or ROLLBACK first",
            )),
            Step::SetRules(_) => Err(Error::refused(
                "SET EXPIRES and SET KEEP cannot run inside a transaction, because expired rows \
                 cannot be restored. Run COMMIT or ROLLBACK first",
            )),
            Step::Drop | Step::DropField { .. } | Step::DropIndex { .. } => Err(Error::refused(
                "DROP cannot run inside a transaction, because it cannot be undone. Run COMMIT or \
                 ROLLBACK first",
            )),
        }
    }

    fn class(&self) -> &str {
        let (Made::Table { class, .. }
        | Made::Field { class, .. }
        | Made::Index { class, .. }
        | Made::Name { class, .. }) = self;
        class
    }
}

/// Adds a row to the fingerprint of a table, which is 0 for no rows. Their order does not count.
pub(crate) fn with_row(fingerprint: u64, row: &[Value]) -> u64 {
    let mut hasher = DefaultHasher::new();
    // A column that was added and dropped again leaves a null behind.
    for (at, value) in row.iter().enumerate().filter(|(_, value)| !value.is_null()) {
        (at, format!("{value:?}")).hash(&mut hasher);
    }
    fingerprint.wrapping_add(hasher.finish())
}

impl Session {
    /// Drops these things, the last one first. The error names those that stay.
    ///
    /// It compiles nothing, since the statement that asks for it is still the current one.
    #[cold]
    pub(crate) fn undo(&mut self, made: &[Made]) -> Result<(), Error> {
        let mut stay = Vec::new();
        for thing in made.iter().rev() {
            let Err(why) = self.drop_again(thing) else { continue };
            stay.push(match thing {
                Made::Table { class, .. } => format!("the new table {class} remains ({why})"),
                Made::Field { class, name } | Made::Index { class, name } => {
                    format!("the new {class}.{name} remains ({why})")
                }
                Made::Name { name, .. } => format!("the new name {name} remains ({why})"),
            });
        }
        if stay.is_empty() {
            return Ok(());
        }
        let stay = stay.join(", and ");
        let message = format!(
            "the transaction was rolled back, but {stay}. Check the data, then revert the schema \
             manually if needed"
        );
        Err(Error::new(ErrorKind::Schema, message))
    }

    fn drop_again(&mut self, made: &Made) -> Result<(), Error> {
        let database = self.database.clone();
        let mut connection = database.connect_internal().map_err(engine)?;
        let mut writes = 0;
        for _ in 0..database.params().transact_attempts {
            // The rows that other nodes have written must be seen.
            self.catch_up(None).map_err(|why| Error::new(ErrorKind::NoQuorum, why.to_string()))?;
            let reader =
                connection.begin(Access::ReadWrite, Isolation::Snapshot).map_err(engine)?;
            let from = reader.dictionary();
            let Some(class) = from.class_by_name(made.class()) else { return Ok(()) };
            let Some(step) = inverse(made, class, &reader)? else { return Ok(()) };
            let to = Edit { class: class.name.clone(), step }.apply(from)?;
            let unwritten = match made {
                Made::Index { .. } | Made::Name { .. } => None,
                _ => Some((&reader, class.id)),
            };
            match self.commit_schema(from, &to, unwritten) {
                Ok(index) => {
                    self.last_commit = Some(index);
                    return Ok(());
                }
                Err(SchemaChangeError::Stale) => {
                    writes += u32::from(std::ptr::eq(from, database.dictionary()));
                    if writes == WRITES_MAX {
                        let why = "other sessions keep writing to the table";
                        return Err(Error::new(ErrorKind::Schema, why));
                    }
                    std::thread::park_timeout(Duration::from_millis(5));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Err(SchemaChangeError::Stale.into())
    }
}

/// The step that takes the thing away; none if another session has dropped it.
fn inverse(made: &Made, class: &ClassDef, reader: &Transaction<'_>) -> Result<Option<Step>, Error> {
    let mut rows = reader.scan(&class.name)?.map(|(_, record)| record.view().values());
    let (step, is_untouched) = match made {
        Made::Table { rows: expected, .. } => {
            let fingerprint = rows.fold(0, |fingerprint, row| with_row(fingerprint, &row));
            (Step::Drop, fingerprint == *expected)
        }
        Made::Field { name, .. } => {
            let Some((id, field)) = class.field(name) else { return Ok(None) };
            let initial = reader.dictionary().initial_value(field);
            let is_untouched = rows.all(|row| row.get(id.0 as usize) == Some(&initial));
            (Step::DropField { name: name.clone() }, is_untouched)
        }
        Made::Index { name, .. } => {
            return Ok(class.index(name).map(|_| Step::DropIndex { name: name.clone() }));
        }
        Made::Name { back, .. } => (back.clone(), true),
    };
    match is_untouched {
        true => Ok(Some(step)),
        false => Err(Error::new(ErrorKind::Schema, "another session has written to it")),
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let has_made = self.explicit.as_ref().is_some_and(|explicit| !explicit.made.is_empty());
        if has_made && !std::thread::panicking() {
            self.finish();
            if let Err(error) = self.end(false) {
                self.warn(&error.to_string());
            }
        }
    }
}
