//! The writing of an import.
//!
//! A small file is one transaction. A larger file is several, so its values are all checked first,
//! and a failure after that must say which rows stay and where to go on.

use indicatif::ProgressBar;
use quorate::message::Message;
use quorate::released_texts::autoid_cause;
use quorate::schema::{ClassDef, FieldDef, RecordRef, TextType, Type};
use quorate::{
    Access, CommitError, Connection, Database, Dictionary, Error, Handle, Isolation, Transaction,
    Value, ValueError,
};

use super::datum::Datum;
use super::file::{File, Rows};
use super::options::ImportOptions;
use super::survey::Size;
use super::values::{self, Style};
use super::{Row, is_address, numbered, rows};
use crate::failure::Failure;
use crate::output;

/// A transaction of this size takes a fraction of a second, and holds no other writer up.
const BATCH_ROWS: u64 = if cfg!(test) { 4 } else { 10_000 };
const BATCH_BYTES: usize = 8 << 20;

/// More bad rows than these are counted and not named.
const NAMED_ROWS: u64 = 20;

/// A column that goes into a field.
pub(super) struct Target {
    pub(super) column: usize,
    pub(super) field: String,
    pub(super) style: Style,
}

/// A file and the table that takes it.
pub(super) struct Load<'a> {
    pub(super) database: &'a Database,
    pub(super) file: &'a File<'a>,
    pub(super) table: &'a str,
    pub(super) targets: Vec<Target>,
    pub(super) options: &'a ImportOptions,
}

#[derive(Default)]
struct State {
    written: u64,
    skipped: u64,
    /// The lines of the last committed row, and of the first and last row behind it.
    committed_line: u64,
    open_lines: Option<(u64, u64)>,
    /// Several objects of JSON can share a line, and then no line says where to go on.
    shares_lines: bool,
    is_in_doubt: bool,
    /// The rows keep the autoids of the file, which the rest must be told to do too.
    keeps_autoids: bool,
    /// Rows that refer to their own table. A reference may name a later row, so they are set last.
    links: Vec<(Handle, Row)>,
    is_read: bool,
}

/// A target with its field.
struct Bound<'a> {
    target: &'a Target,
    field: &'a FieldDef,
    /// The field was declared `NUMERIC` or `DECIMAL`, and so rounds nothing.
    is_exact: bool,
    /// A prefix index reads the field as an IP address.
    is_address: bool,
    text_type: Option<TextType>,
}

type Fields<'a> = Vec<Bound<'a>>;

impl Load<'_> {
    /// Writes the rows of the file. Gives how many were written and how many left out.
    pub(super) fn run(&self, size: Size, needs_check: bool) -> Result<(u64, u64), Failure> {
        let mut state = State::default();
        let is_large = size.rows > BATCH_ROWS || size.bytes >= BATCH_BYTES;
        let needs_check = needs_check && is_large && !self.options.skip_bad_rows;
        let done =
            self.database.connect().map_err(|error| error.to_string()).and_then(|mut own| {
                if needs_check {
                    self.check(&mut own)?;
                }
                let mut rows = self.file.rows("writing")?;
                while !state.is_read || !state.links.is_empty() {
                    self.batch(&mut own, &mut rows, &mut state)?;
                }
                Ok(())
            });
        match done {
            Ok(()) => Ok((state.written, state.skipped)),
            Err(why) => Err(Failure {
                is_in_doubt: state.is_in_doubt,
                ..Failure::new(format!("{why}\n{}", state.told()))
            }),
        }
    }

    /// The plain fields, and the fields that refer to the table itself.
    fn fields<'t>(&'t self, transaction: &Transaction<'t>) -> Result<[Fields<'t>; 2], String> {
        let dictionary = transaction.dictionary();
        let changed = "the table was changed during the import";
        let class = dictionary.class_by_name(self.table).ok_or(changed)?;
        let mut fields = [Vec::new(), Vec::new()];
        for target in &self.targets {
            let (id, field) = class.field(&target.field).ok_or(changed)?;
            let is_link = values::refers_to(dictionary, &field.ty, class.id);
            let is_exact = dictionary.is_numeric(class, id);
            fields[usize::from(is_link)].push(Bound {
                target,
                field,
                is_exact,
                is_address: is_address(dictionary, class, field),
                text_type: dictionary.text_type(class.id, id),
            });
        }
        Ok(fields)
    }

    fn values<'f>(
        &self,
        transaction: &Transaction<'_>,
        fields: &Fields<'f>,
        row: &Row,
        key: Option<&Key<'_>>,
    ) -> Result<Vec<(&'f str, Value)>, Message> {
        let empty = Datum::Cell { text: String::new(), is_quoted: false };
        let value = |&Bound { target, field, is_exact, is_address, text_type }: &Bound<'f>| {
            let datum = row.cells.get(target.column).unwrap_or(&empty);
            let is_key = key.is_some_and(|key| key.field.name == field.name);
            if (is_key || field.ty == Type::Autoid) && values::is_empty(field, datum) {
                return Ok((field.name.as_str(), Value::Null));
            }
            let address = is_address.then(|| values::address(field, datum)).flatten();
            let typed = text_type.map(|it| values::typed_text(field, it, datum, target.style));
            let value = (address.or(typed))
                .unwrap_or_else(|| values::field_value(transaction, field, datum, target.style));
            let value = value.and_then(|value| match is_exact {
                true => values::exact(field, datum, target.style, value),
                false => Ok(value),
            });
            match value {
                Ok(value) => Ok((field.name.as_str(), value)),
                Err(why) => Err(why.after(self.file.place(row.line, target.column) + ": ")),
            }
        };
        fields.iter().map(value).collect()
    }

    fn check(&self, connection: &mut Connection) -> Result<(), String> {
        let begun = connection.begin(Access::ReadOnly, Isolation::Snapshot);
        let transaction = begun.map_err(|error| error.to_string())?;
        let [plain, _] = self.fields(&transaction)?;
        let key = Key::of(&transaction, self.table)?;
        let dictionary = transaction.dictionary();
        let class = dictionary.class_by_name(self.table);
        let checked = class.filter(|class| class.indexes.iter().any(|it| !dictionary.is_plain(it)));
        let mut rows = self.file.rows("checking")?;
        while let Some(row) = rows.next()? {
            let values = self.values(&transaction, &plain, &row, key.as_ref())?;
            if let Some(class) = checked {
                check_keys(dictionary, class, &values)
                    .map_err(|why| format!("line {}: {why}", row.line))?;
            }
        }
        Ok(())
    }

    /// Commits the next rows, and behind the last row the references among them.
    fn batch(
        &self,
        own: &mut Connection,
        rows: &mut Rows<'_>,
        state: &mut State,
    ) -> Result<(), String> {
        let begun = own.begin(Access::ReadWrite, Isolation::Snapshot);
        let transaction = begun.map_err(|error| error.to_string())?;
        let [plain, linking] = self.fields(&transaction)?;
        let mut key = Key::of(&transaction, self.table)?;
        state.keeps_autoids = plain.iter().any(|bound| bound.field.ty == Type::Autoid);
        let (mut count, mut bytes, linked_before) = (0, 0, state.links.len());
        // One row more than a batch is asked for, so that a file of exactly that size ends here.
        while !state.is_read && count <= BATCH_ROWS && bytes < BATCH_BYTES {
            let Some(row) = rows.next()? else {
                state.is_read = true;
                break;
            };
            let handle = match self.insert(&transaction, &plain, &row, key.as_mut())? {
                Ok(handle) => handle,
                Err(why) => {
                    self.skip(why, &rows.bar, state)?;
                    continue;
                }
            };
            count += 1;
            bytes += row.bytes();
            state.shares_lines |= state.open_lines.is_some_and(|lines| lines.1 == row.line);
            state.open_lines = Some((state.open_lines.map_or(row.line, |lines| lines.0), row.line));
            if !linking.is_empty() {
                state.links.push((handle, row));
            }
        }
        let linked = if state.is_read { BATCH_ROWS as usize } else { 0 };
        let unlinked = state.links.len().saturating_sub(linked);
        for (handle, row) in &state.links[unlinked..] {
            let values = self.values(&transaction, &linking, row, None)?;
            let updated = transaction.update_fields(*handle, &values);
            updated.map_err(|error| format!("line {}: {error}", row.line))?;
        }
        let committed = transaction.commit().map_err(|error| {
            state.is_in_doubt = matches!(error, CommitError::InDoubt { .. });
            format!("a commit failed: {error}")
        })?;
        state.links.truncate(unlinked);
        for (handle, _) in state.links.iter_mut().skip(linked_before) {
            *handle = committed.resolve(*handle).unwrap_or(*handle);
        }
        state.written += count;
        state.committed_line = state.open_lines.take().map_or(state.committed_line, |open| open.1);
        Ok(())
    }

    /// Inserts a row. The inner error is the row's own, so other rows may still fit.
    fn insert<'t>(
        &self,
        transaction: &Transaction<'_>,
        plain: &Fields<'t>,
        row: &Row,
        key: Option<&mut Key<'t>>,
    ) -> Result<Result<Handle, BadRow>, String> {
        let values = self.file.check_width(row);
        let mut values =
            match values.and_then(|()| self.values(transaction, plain, row, key.as_deref())) {
                Ok(values) => values,
                Err(why) => return Ok(Err(why.into())),
            };
        let at_line = |why: &dyn std::fmt::Display| format!("line {}: {why}", row.line);
        let autoid = plain.iter().position(|bound| bound.field.ty == Type::Autoid);
        let autoid = autoid.map(|at| values.remove(at).1);
        let number = key.as_ref().map(|key| key.fill(&mut values)).transpose();
        let number = number.map_err(|why| at_line(&why))?;
        let inserted = match autoid {
            Some(Value::Unsigned(autoid)) => {
                transaction.insert_with_autoid(self.table, autoid, &values)
            }
            _ => transaction.insert_values(self.table, &values),
        };
        match inserted {
            Ok(handle) => {
                if let Some(key) = key {
                    key.greatest = key.greatest.max(number);
                }
                Ok(Ok(handle))
            }
            Err(Error::UniqueViolation { index, key, .. }) => {
                let cause = at_line(&format!("duplicate key {key} in the unique index {index}"));
                Ok(Err(Message::new(cause).into()))
            }
            Err(Error::Value(error)) => {
                Ok(Err(BadRow { cause: at_line(&error.cause_text()), whole: at_line(&error) }))
            }
            Err(Error::AutoidRefused { class, reason }) => {
                let told = |reason: &str| {
                    at_line(&Error::AutoidRefused { class: class.clone(), reason: reason.into() })
                };
                Ok(Err(BadRow { cause: told(autoid_cause(&reason)), whole: told(&reason) }))
            }
            Err(error) => Err(at_line(&error)),
        }
    }

    fn skip(&self, why: BadRow, bar: &ProgressBar, state: &mut State) -> Result<(), String> {
        if !self.options.skip_bad_rows {
            return Err(why.whole);
        }
        state.skipped += 1;
        if state.skipped <= NAMED_ROWS {
            bar.suspend(|| output::note(&format!("left out {}", why.cause)));
        }
        Ok(())
    }
}

/// Why a row does not fit.
struct BadRow {
    /// For a row that is skipped, where advice would mislead.
    cause: String,
    /// For a row that stops the import.
    whole: String,
}

impl From<Message> for BadRow {
    fn from(message: Message) -> Self {
        Self { whole: message.to_string(), cause: message.cause }
    }
}

/// Refuses the values that only an index cannot hold, such as a coordinate that is NaN.
fn check_keys(
    dictionary: &Dictionary,
    class: &ClassDef,
    values: &[(&str, Value)],
) -> Result<(), ValueError> {
    let value = |field: &FieldDef| match values.iter().find(|(name, _)| *name == field.name) {
        Some((_, value)) if !value.is_null() || field.nullable => value.clone(),
        _ => dictionary.initial_value(field),
    };
    let image = dictionary
        .layout(class.id)
        .encode(dictionary, &class.fields.iter().map(value).collect::<Vec<_>>())?
        .image;
    dictionary.check_keys(RecordRef::new(dictionary, class, &image))
}

/// An `INTEGER PRIMARY KEY`. A row without one gets the greatest plus one, as in `INSERT`.
struct Key<'t> {
    field: &'t FieldDef,
    greatest: Option<i128>,
}

impl<'t> Key<'t> {
    fn of(transaction: &Transaction<'t>, table: &str) -> Result<Option<Key<'t>>, String> {
        let class = transaction.dictionary().class_by_name(table);
        let Some((index, field)) = class.and_then(numbered) else { return Ok(None) };
        let mut cursor = transaction.cursor(table, &index.name).map_err(|why| why.to_string())?;
        let part = &index.parts[0];
        let last = if part.descending { cursor.first() } else { cursor.last() };
        let greatest = last.and_then(|(_, record)| integer(&record.view().value(part.path[0])));
        Ok(Some(Key { field, greatest }))
    }

    /// Adds the key to the values of a row if they lack it, and returns it.
    fn fill(&self, values: &mut Vec<(&'t str, Value)>) -> Result<i128, String> {
        let name = self.field.name.as_str();
        let given = values.iter().find(|(field, _)| *field == name);
        if let Some(given) = given.and_then(|(_, value)| integer(value)) {
            return Ok(given);
        }
        let next = self.greatest.unwrap_or(0) + 1;
        let value = match self.field.ty {
            Type::Signed(_) => next.try_into().map(Value::Signed),
            _ => next.try_into().map(Value::Unsigned),
        };
        let value = value.map_err(|_| {
            format!("cannot generate a value for {name}: the maximum has been reached")
        })?;
        values.retain(|(field, _)| *field != name);
        values.push((name, value));
        Ok(next)
    }
}

fn integer(value: &Value) -> Option<i128> {
    match value {
        Value::Signed(number) => Some((*number).into()),
        Value::Unsigned(number) => Some((*number).into()),
        _ => None,
    }
}

impl State {
    /// The state of the table after a failure.
    fn told(&self) -> String {
        let (written, line) = (rows(self.written), self.committed_line);
        let option = if self.keeps_autoids { " --keep-autoids" } else { "" };
        let mut told = match self.written {
            0 if self.is_in_doubt => String::new(),
            0 => return "No row was written.".to_owned(),
            _ if self.shares_lines => format!("The first {written} were written."),
            _ if self.is_in_doubt => format!("Wrote {written}, up to line {line}. "),
            _ => format!(
                "Wrote {written}, up to line {line}. To continue, pass --from-line {}{option}.",
                line + 1
            ),
        };
        if let (true, Some((first, last))) = (self.is_in_doubt, self.open_lines) {
            told += &format!(
                "The rows in lines {first} to {last} are in doubt: either all or none were written."
            );
        }
        if self.keeps_autoids && (self.is_in_doubt || self.shares_lines) {
            told += " Import the other rows with --keep-autoids.";
        }
        if !self.links.is_empty() {
            told += " References from the written rows to other rows of this table may be missing.";
        }
        told
    }
}
