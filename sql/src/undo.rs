//! Undoing the changes of the schema that a transaction has made.
//!
//! The engine commits a change of the schema by itself. A new table, column or index can be dropped
//! again, so a rollback does that. Dropped rows cannot be brought back, so `DROP` is refused inside
//! a transaction. Other sessions see the new thing at once; if they have written to it, it stays.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use quorate::schema::ClassDef;
use quorate::{Access, Dictionary, Isolation, SchemaChangeError, Value};

use crate::define::edited;
use crate::edit::Edit;
use crate::transaction::engine;
use crate::{Error, ErrorKind, Session};

/// A thing that a transaction has added to the schema.
pub(crate) enum Made {
    /// With the fingerprint of the rows that it was made with.
    Table { class: String, rows: u64 },
    /// A column or an index.
    Member { class: String, name: String },
}

impl Made {
    /// Refuses an edit that could not be undone.
    pub(crate) fn by(edit: &Edit) -> Result<Made, Error> {
        match edit {
            Edit::AddClass { class, .. } => Ok(Made::Table { class: class.clone(), rows: 0 }),
            Edit::AddMember { class, name, .. } => {
                Ok(Made::Member { class: class.clone(), name: name.clone() })
            }
            _ => Err(Error::refused(
                "ROLLBACK could not undo a DROP, so it cannot be part of a transaction; nothing \
                 was changed, COMMIT or ROLLBACK first",
            )),
        }
    }

    fn class(&self) -> &str {
        let (Made::Table { class, .. } | Made::Member { class, .. }) = self;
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
                Made::Table { class, .. } => format!("the new table {class} stays ({why})"),
                Made::Member { class, name } => format!("the new {class}.{name} stays ({why})"),
            });
        }
        if stay.is_empty() {
            return Ok(());
        }
        let stay = stay.join(", and ");
        let message = format!("the rollback is done, but {stay}; DROP it if it is not wanted");
        Err(Error::new(ErrorKind::Schema, message))
    }

    fn drop_again(&mut self, made: &Made) -> Result<(), Error> {
        let database = self.database.clone();
        for _ in 0..database.params().transact_attempts {
            // The rows that other nodes have written must be seen.
            self.catch_up(None).map_err(|why| Error::new(ErrorKind::NoQuorum, why.to_string()))?;
            let from = database.dictionary();
            let Some(edit) = self.inverse(made, from)? else { return Ok(()) };
            match database.change_schema(from, &edited(&edit, from)?) {
                Ok(index) => {
                    self.last_commit = Some(index);
                    return Ok(());
                }
                Err(SchemaChangeError::Stale) => {
                    std::thread::park_timeout(Duration::from_millis(5));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Err(SchemaChangeError::Stale.into())
    }

    /// The edit that drops the thing; none if another session has dropped it.
    fn inverse(&self, made: &Made, from: &Dictionary) -> Result<Option<Edit>, Error> {
        let Some(found) = from.class_by_name(made.class()) else { return Ok(None) };
        let class = found.name.clone();
        let (edit, is_untouched) = match made {
            Made::Table { rows, .. } => {
                let mut fingerprint = 0;
                self.each_row(found, |row| fingerprint = with_row(fingerprint, row))?;
                (Edit::DropClass { class }, fingerprint == *rows)
            }
            Made::Member { name, .. } => {
                if let Some(position) = found.indexes.iter().position(|index| index.name == *name) {
                    return Ok(Some(Edit::DropIndex { class, position }));
                }
                let Some((id, field)) = found.field(name) else { return Ok(None) };
                let (initial, mut is_untouched) = (from.initial_value(field), true);
                self.each_row(found, |row| {
                    is_untouched &= row.get(id.0 as usize) == Some(&initial)
                })?;
                (Edit::DropField { class, position: id.0 as usize }, is_untouched)
            }
        };
        match is_untouched {
            true => Ok(Some(edit)),
            false => Err(Error::new(ErrorKind::Schema, "another session has written to it")),
        }
    }

    fn each_row(&self, class: &ClassDef, mut each: impl FnMut(&[Value])) -> Result<(), Error> {
        let mut connection = self.database.connect_internal().map_err(engine)?;
        let transaction =
            connection.begin(Access::ReadOnly, Isolation::Snapshot).map_err(engine)?;
        transaction.scan(&class.name)?.for_each(|(_, record)| each(&record.view().values()));
        Ok(())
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
