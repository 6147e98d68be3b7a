//! `.schema`, and `.dump`: SQL that makes tables again, here or in SQLite.
//!
//! SQL cannot declare enums, structs, references or hash indexes. So a dump begins with a comment
//! that holds the classes in the schema language. The shell obeys that comment in place of the
//! `CREATE` statements behind it, which a guest could not run. A value that SQL cannot spell ends
//! the dump with an error; it must never be changed silently.

use std::io::Write;
use std::path::Path;

use quorate::schema::{ClassDef, FieldId, Type};
use quorate::{Access, Dictionary, Handle, Isolation, Record, Transaction, Value};
use quorate_sql::{SqlValue, TableInfo, quote_name, to_sql};

use super::autoids;
use super::console::Console;
use crate::failure::Failure;
use crate::interrupt;
use crate::transfer::datum::hexadecimal;
use crate::transfer::values::portable_key;
use crate::whole_file::WholeFile;
use crate::{output, sqlite, transfer};

/// The start of the comment with the classes.
pub(super) const DECLARATION: &str = "-- quorate schema:";

/// Stands before the database's name, at the end of that comment.
const NAME: &str = " // of the database ";

/// A dump commits after so much text.
const TRANSACTION_BYTES: usize = 2 << 20;

/// The classes of these tables in the schema language, with the types and classes that they use.
pub(super) fn schema(dictionary: &Dictionary, tables: &[TableInfo]) -> String {
    let classes = tables.iter().filter_map(|table| dictionary.class_by_name(&table.class));
    dictionary.declarations_for(classes.map(|class| class.id))
}

/// The name of the database in the first line of its dump.
pub(super) fn name_in(line: &str) -> Option<&str> {
    let name = line.rsplit_once(NAME)?.1.trim();
    name.chars().all(quorate::schema::is_name_char).then_some(name)
}

/// Obeys the comment of a dump, unless all of its classes exist.
pub(super) fn declare(console: &mut Console<'_>, classes: &str) -> Result<(), Failure> {
    // At the node, each row of the dump would take a round trip.
    console.sql.move_to_copy()?;
    let opened = console.sql.opened;
    let from = console.dictionary();
    let alone =
        Dictionary::parse(&format!("declare database d; {classes}")).map_err(Failure::new)?;
    if alone.classes().iter().all(|class| transfer::class_named(from, &class.name).is_some()) {
        return Ok(());
    }
    opened.expect_writable()?;
    console.expect_no_transaction("a dump")?;
    if let Some(name) = name_in(classes).filter(|name| *name != from.name())
        && from.classes().is_empty()
        && opened.database.health().storage != quorate::StorageState::Memory
    {
        output::note(&format!(
            "note: this database is named {}, so an application that expects {name} cannot open \
             it. To keep the name, pipe the dump into a new data directory",
            from.name()
        ));
    }
    let add = |new: &Dictionary| transfer::change_schema(&opened.database, |it| it.add_all(new));
    let added = add(&alone).or_else(|error| match error.downcast_ref() {
        // As CREATE INDEX does beside an older node or guest.
        Some(quorate::SchemaChangeError::Unsupported { .. }) if alone.has_key_suffixes() => {
            add(&alone.without_key_suffixes())
        }
        _ => Err(error),
    });
    added.map_err(Failure::new)
}

/// Whether a statement has the form of those that repeat the comment of a dump for SQLite.
pub(super) fn is_repetition(statement: &str) -> bool {
    let verb = statement.split_once(" IF NOT EXISTS \"").map(|(verb, _)| verb);
    matches!(verb, Some("CREATE TABLE" | "CREATE INDEX" | "CREATE UNIQUE INDEX"))
}

/// Runs `.dump`.
pub(super) fn run(
    console: &mut Console<'_>,
    names: &[String],
    to: Option<&Path>,
    force: bool,
) -> Result<(), Failure> {
    console.expect_no_transaction(".dump")?;
    let opened = console.sql.with_records()?;
    let mut connection = opened.database.connect().map_err(Failure::new)?;
    let begun = connection.begin(Access::ReadOnly, Isolation::Snapshot);
    let transaction = begun.map_err(Failure::new)?;
    let all = console.sql.tables(&[])?;
    let mut tables = console.sql.tables(names)?;
    if !std::ptr::eq(transaction.dictionary(), console.dictionary()) {
        return Err(Failure::new(
            "nothing was dumped: the schema changed as the dump began. Run .dump again",
        ));
    }
    for table in tables.extract_if(.., |table| table.is_internal) {
        output::note(&format!(
            "note: {} is not in the dump, because SQL cannot write to it",
            table.name
        ));
    }
    if names.is_empty() {
        for name in sqlite::names(opened)? {
            let advice = "Copy it with `quorate sqlite export`, or use a backup";
            output::note(&format!("warning: the SQLite file {name} is not in the dump. {advice}"));
        }
    }
    let dump = |out: &mut dyn Write| {
        Dump { transaction: &transaction, all: &all, out, open_bytes: 0 }.write(&tables)
    };
    let Some(path) = to else {
        let mut screen = console.screen();
        dump(&mut screen)?;
        return Ok(screen.flush()?);
    };
    let mut file = WholeFile::create(path, force)?;
    dump(&mut file)?;
    file.keep()
}

struct Dump<'a> {
    transaction: &'a Transaction<'a>,
    all: &'a [TableInfo],
    out: &'a mut dyn Write,
    /// The text since `BEGIN`.
    open_bytes: usize,
}

impl<'a> Dump<'a> {
    fn write(&mut self, tables: &[TableInfo]) -> Result<(), Failure> {
        let classes = schema(self.transaction.dictionary(), tables);
        let line = classes.lines().map(str::trim).collect::<Vec<_>>().join(" ");
        writeln!(self.out, "{DECLARATION} {line}{NAME}{}", self.transaction.dictionary().name())?;
        for statement in tables.iter().flat_map(|table| &table.portable_statements) {
            let (verb, rest) = statement.split_at(statement.find('"').unwrap_or(0));
            writeln!(self.out, "{verb}IF NOT EXISTS {rest};")?;
        }
        // Only tables with a key can be referred to. They come first, and get their own references
        // last, so that every row exists before a reference looks for it.
        let (keyed, others): (Vec<_>, Vec<_>) =
            tables.iter().partition(|table| self.key_fields(self.class(table)).is_some());
        keyed.iter().try_for_each(|table| self.inserts(table, false))?;
        others.iter().try_for_each(|table| self.inserts(table, true))?;
        keyed.iter().try_for_each(|table| self.references(table))
    }

    fn class(&self, table: &TableInfo) -> &'a ClassDef {
        self.transaction.dictionary().class_by_name(&table.class).expect("the schema is the same")
    }

    fn inserts(&mut self, table: &TableInfo, has_references: bool) -> Result<(), Failure> {
        let is_given =
            |at: &usize| has_references || !matches!(table.columns[*at].1.ty, Type::Ref(_));
        let mut given: Vec<usize> = (0..table.columns.len()).filter(is_given).collect();
        // The shell finds the autoid in front of the other values.
        let autoid = table.columns.iter().position(|(_, field)| field.ty == Type::Autoid);
        given.sort_by_key(|at| Some(*at) != autoid);
        let names: Vec<String> = given.iter().map(|at| quote_name(&table.columns[*at].0)).collect();
        let (name, names) = (quote_name(&table.name), names.join(", "));
        let mut records = self.records(table)?.peekable();
        let is_marked = autoid.is_some() && records.peek().is_some();
        if is_marked {
            writeln!(self.out, "{} begin {}", autoids::MARK, autoids::spelled(&table.name))?;
        }
        for record in records {
            let values = given.iter().map(|at| self.literal(table, &record, *at));
            let values = values.collect::<Result<Vec<_>, _>>()?.join(", ");
            self.statement(&match given.is_empty() {
                true => format!("INSERT INTO {name} DEFAULT VALUES;"),
                false => format!("INSERT INTO {name} ({names}) VALUES ({values});"),
            })?;
        }
        self.commit()?;
        if is_marked {
            writeln!(self.out, "{} end", autoids::MARK)?;
        }
        Ok(())
    }

    /// The records of a table. Autoids ascend, because a class without a unique index on them takes
    /// given numbers only in that order.
    fn records(
        &self,
        table: &TableInfo,
    ) -> Result<Box<dyn Iterator<Item = Record<'a>> + 'a>, Failure> {
        let scan = self.transaction.scan(&table.class).map_err(Failure::new)?;
        let records = scan.map(|(_, record)| record);
        let Some(autoid) = self.class(table).autoid else { return Ok(Box::new(records)) };
        let mut records: Vec<_> = records.collect();
        records.sort_by_key(|record| record.view().unsigned(autoid));
        Ok(Box::new(records.into_iter()))
    }

    fn references(&mut self, table: &TableInfo) -> Result<(), Failure> {
        let columns = table.columns.iter().enumerate();
        for (at, (column, _)) in columns.filter(|(_, (_, field))| matches!(field.ty, Type::Ref(_)))
        {
            for (_, record) in self.transaction.scan(&table.class).map_err(Failure::new)? {
                let value = self.literal(table, &record, at)?;
                if value != "NULL" {
                    let own =
                        self.condition(table, &record).ok_or_else(|| lost(table, at, NO_KEY))?;
                    let (name, column) = (quote_name(&table.name), quote_name(column));
                    self.statement(&format!("UPDATE {name} SET {column} = {value} WHERE {own};"))?;
                }
            }
        }
        self.commit()
    }

    fn key_fields(&self, class: &ClassDef) -> Option<Vec<FieldId>> {
        let parts = &portable_key(self.transaction.dictionary(), class)?.parts;
        parts.iter().map(|part| (part.path.len() == 1).then_some(part.path[0])).collect()
    }

    /// The condition that only this record meets.
    fn condition(&self, table: &TableInfo, record: &Record<'_>) -> Option<String> {
        let equation = |field: FieldId| {
            let name = &record.class().fields[field.0 as usize].name;
            let at = table.columns.iter().position(|(_, field)| field.name == *name)?;
            let value = self.literal(table, record, at).ok().filter(|value| value != "NULL")?;
            Some(format!("{} = {value}", quote_name(&table.columns[at].0)))
        };
        let equations = self.key_fields(record.class())?.into_iter().map(equation);
        Some(equations.collect::<Option<Vec<_>>>()?.join(" AND "))
    }

    fn literal(
        &self,
        table: &TableInfo,
        record: &Record<'_>,
        at: usize,
    ) -> Result<String, Failure> {
        let field = &table.columns[at].1;
        let (ty, value) = (&field.ty, record.value(&field.name).map_err(Failure::new)?);
        if let (Type::Ref(class), Value::Ref(reference)) = (ty, &value) {
            let target = self.transaction.record(Handle::from_reference(*class, *reference));
            let Some(target) = target.map_err(Failure::new)? else { return Ok("NULL".into()) };
            let other = self.all.iter().find(|other| other.class == target.class().name);
            let found = other.and_then(|other| Some((other, self.condition(other, &target)?)));
            let (other, condition) = found.ok_or_else(|| lost(table, at, NO_KEY))?;
            return Ok(format!("(SELECT _ref FROM {} WHERE {condition})", quote_name(&other.name)));
        } else if has_reference(&value) {
            return Err(lost(table, at, "a reference inside a struct or list"));
        }
        Ok(match to_sql(self.transaction.dictionary(), ty, &value) {
            SqlValue::Null if !value.is_null() => return Err(lost(table, at, "NaN")),
            SqlValue::Null => "NULL".to_owned(),
            SqlValue::Integer(number) => number.to_string(),
            SqlValue::Real(number) => real(number),
            SqlValue::Text(text) if output::shown(&text) == text => {
                format!("'{}'", text.replace('\'', "''"))
            }
            SqlValue::Text(text) => format!("CAST(x'{}' AS TEXT)", hexadecimal(text.as_bytes())),
            SqlValue::Blob(bytes) => format!("x'{}'", hexadecimal(&bytes)),
        })
    }

    fn statement(&mut self, text: &str) -> Result<(), Failure> {
        interrupt::check().map_err(Failure::new)?;
        writeln!(self.out, "{}{text}", if self.open_bytes == 0 { "BEGIN;\n" } else { "" })?;
        self.open_bytes += text.len();
        if self.open_bytes > TRANSACTION_BYTES { self.commit() } else { Ok(()) }
    }

    fn commit(&mut self) -> Result<(), Failure> {
        if std::mem::take(&mut self.open_bytes) > 0 {
            writeln!(self.out, "COMMIT;")?;
        }
        Ok(())
    }
}

const NO_KEY: &str = "a reference from or to a row without a unique key";

fn lost(table: &TableInfo, column: usize, what: &str) -> Failure {
    Failure::new(format!(
        "the dump is incomplete: {}.{} contains {what}, which SQL cannot express. Use `quorate \
         backup` instead",
        table.name, table.columns[column].0
    ))
}

fn has_reference(value: &Value) -> bool {
    match value {
        Value::Ref(reference) => *reference != Handle::NOTHING,
        Value::Struct(values) | Value::List(values) => values.iter().any(has_reference),
        _ => false,
    }
}

/// SQLite may round a long literal to a neighbouring number. Text is converted exactly.
fn real(number: f64) -> String {
    let text = format!("{number:?}");
    match text.len() {
        _ if number.is_infinite() => text.replace("inf", "9e999"),
        ..=16 if !text.contains('e') => text,
        _ => format!("'{text}'"),
    }
}
