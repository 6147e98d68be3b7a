//! The writing of an import.
//!
//! A small file is one transaction. A larger file is several, so its values are all checked first,
//! and a failure after that must say which rows stay and where to go on.

mod remote;

use indicatif::ProgressBar;
use quorate::message::Message;
use quorate::schema::{ClassDef, FieldDef, FieldId, RecordRef, TextType, Type};
use quorate::{
    Access, CommitError, Connection, Database, Dictionary, Handle, Isolation, Transaction, Value,
    ValueError,
};

use super::at_node::AtNode;
use super::datum::Datum;
use super::file::{File, Rows};
use super::options::ImportOptions;
use super::survey::Size;
use super::values::{self, Style};
use super::{Row, is_address, rows};
use crate::failure::Failure;
use crate::inserts::{BadRow, Inserter, at_line, numbered, refers_to};
use crate::output;

/// A transaction of this size takes a fraction of a second, and holds no other writer up.
const BATCH_ROWS: u64 = if cfg!(test) { 4 } else { 10_000 };
const BATCH_BYTES: usize = 8 << 20;

/// More bad rows than these are counted and not named.
const NAMED_ROWS: u64 = 20;

const CHANGED: &str = "the table was changed during the import";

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
    id: FieldId,
    field: &'a FieldDef,
    /// The field was declared `NUMERIC` or `DECIMAL`, and so rounds nothing.
    is_exact: bool,
    /// A prefix index reads the field as an IP address.
    is_address: bool,
    text_type: Option<TextType>,
}

type Fields<'a> = Vec<Bound<'a>>;

impl Load<'_> {
    /// Writes the rows of the file. Gives how many were written and how many left out. With
    /// `node`, the database holds only the schema.
    pub(super) fn run(
        &self,
        node: Option<&AtNode<'_>>,
        size: Size,
        needs_check: bool,
    ) -> Result<(u64, u64), Failure> {
        let mut state = State::default();
        let is_large = size.rows > BATCH_ROWS || size.bytes >= BATCH_BYTES;
        let needs_check = needs_check && is_large && !self.options.skip_bad_rows;
        let done =
            self.database.connect().map_err(|error| error.to_string()).and_then(|mut own| {
                if needs_check {
                    self.check(&mut own)?;
                }
                let mut rows = self.file.rows("writing")?;
                if let Some(node) = node {
                    let copy = self.at_node(node, &mut own, (&mut rows, is_large), &mut state)?;
                    let Some(copy) = copy else { return Ok(()) };
                    own = copy.connect().map_err(|error| error.to_string())?;
                }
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

    fn class<'t>(&self, transaction: &Transaction<'t>) -> Result<&'t ClassDef, &'static str> {
        transaction.dictionary().class_by_name(self.table).ok_or(CHANGED)
    }

    /// The plain fields, and the fields that refer to the table itself.
    fn fields<'t>(&'t self, transaction: &Transaction<'t>) -> Result<[Fields<'t>; 2], String> {
        let dictionary = transaction.dictionary();
        let class = self.class(transaction)?;
        let mut fields = [Vec::new(), Vec::new()];
        for target in &self.targets {
            let (id, field) = class.field(&target.field).ok_or(CHANGED)?;
            let is_link = refers_to(dictionary, &field.ty, Some(class.id));
            let is_exact = dictionary.is_numeric(class, id);
            fields[usize::from(is_link)].push(Bound {
                target,
                id,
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
        key: Option<&FieldDef>,
    ) -> Result<Vec<(&'f str, Value)>, Message> {
        let empty = Datum::Cell { text: String::new(), is_quoted: false };
        let value = |&Bound { target, field, is_exact, is_address, text_type, .. }: &Bound<'f>| {
            let datum = row.cells.get(target.column).unwrap_or(&empty);
            let is_key = key.is_some_and(|key| key.name == field.name);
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
        let (dictionary, class) = (transaction.dictionary(), self.class(&transaction)?);
        let key = numbered(class).map(|(_, field)| field);
        let checks_keys = class.indexes.iter().any(|index| !dictionary.is_plain(index));
        let mut rows = self.file.rows("checking")?;
        while let Some(row) = rows.next()? {
            let values = self.values(&transaction, &plain, &row, key)?;
            if checks_keys {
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
        let key = numbered(self.class(&transaction)?).map(|(_, field)| field);
        let fields = Vec::from_iter(plain.iter().map(|bound| bound.field));
        let mut inserter = Inserter::new(&transaction, self.table, &fields)?;
        state.note_fields(&plain);
        let (mut count, mut bytes, linked_before) = (0, 0, state.links.len());
        // One row more than a batch is asked for, so that a file of exactly that size ends here.
        while !state.is_read && count <= BATCH_ROWS && bytes < BATCH_BYTES {
            let Some(row) = rows.next()? else {
                state.is_read = true;
                break;
            };
            let inserted = match self.whole_row(&transaction, &plain, &row, key) {
                Ok(values) => {
                    let inserted =
                        inserter.insert(values).map_err(|why| at_line(row.line, &why))?;
                    inserted.map_err(|why| why.at_line(row.line))
                }
                Err(why) => Err(why),
            };
            let handle = match inserted {
                Ok(handle) => handle,
                Err(why) => {
                    self.skip(why, &rows.bar, state)?;
                    continue;
                }
            };
            count += 1;
            bytes += row.bytes();
            state.note_row(row.line);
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
        state.count_commit(count);
        Ok(())
    }

    /// The values of a row that must stand under the header.
    fn whole_row<'f>(
        &self,
        transaction: &Transaction<'_>,
        plain: &Fields<'f>,
        row: &Row,
        key: Option<&FieldDef>,
    ) -> Result<Vec<(&'f str, Value)>, BadRow> {
        self.file.check_width(row)?;
        Ok(self.values(transaction, plain, row, key)?)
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

impl State {
    fn note_fields(&mut self, plain: &Fields<'_>) {
        self.keeps_autoids = plain.iter().any(|bound| bound.field.ty == Type::Autoid);
    }

    /// A row from this line is in the open transaction.
    fn note_row(&mut self, line: u64) {
        self.shares_lines |= self.open_lines.is_some_and(|lines| lines.1 == line);
        self.open_lines = Some((self.open_lines.map_or(line, |lines| lines.0), line));
    }

    fn count_commit(&mut self, rows: u64) {
        self.written += rows;
        self.committed_line = self.open_lines.take().map_or(self.committed_line, |open| open.1);
    }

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
