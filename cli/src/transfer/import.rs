//! An import: the columns of a file are matched with the fields of a table, or become a new table.
//!
//! Nothing here writes a record, so every failure of this module leaves the data as it was.

use std::path::Path;

use quorate::schema::{ClassDef, FieldDef, TextType, Type};
use quorate::{Database, Dictionary};

use super::at_node::AtNode;
use super::datum::cited;
use super::file::File;
use super::load::{Load, Target};
use super::options::ImportOptions;
use super::survey::{self, Column, Size};
use super::values::Style;
use super::{class_named, has_autoid_index, is_address, is_empty, listed, rows};
use crate::failure::Failure;
use crate::inserts::numbered;
use crate::names;

/// The columns to import, each with its type in a new table.
type Planned = Vec<(Target, Type)>;

/// The result of an import.
#[derive(Debug)]
pub(crate) struct Imported {
    /// The table, the number of rows, and the types of a new table.
    pub(crate) summary: String,
    /// Guesses and omissions that the user should know of.
    pub(crate) notes: Vec<String>,
}

/// Imports a file. A failure says which rows were written. With `node`, the database holds only the
/// schema.
pub(super) fn import(
    database: &Database,
    node: Option<&AtNode<'_>>,
    options: &ImportOptions,
) -> Result<Imported, Failure> {
    let is_piped = options.file == Path::new("-");
    let name = if is_piped { "standard input".into() } else { options.file.to_string_lossy() };
    let refused = |why: String| Failure::new(format!("{name}: {why}\nNothing was written."));
    let dictionary = database.dictionary();
    let table = table_name(dictionary, options).map_err(refused)?;
    let class = class_named(dictionary, &table);
    let declared = class.into_iter().flat_map(|class| dictionary.shown_fields(class));
    let declared: Vec<&FieldDef> = declared.map(|(_, field)| field).collect();
    let fields: Vec<&str> = declared.iter().map(|field| &*field.name).collect();
    let mut notes = Vec::new();
    let file = File::open(options, &fields, &mut notes).map_err(refused)?;
    let keeps_autoids = class.map_or(Ok(false), |it| keeps_autoids(database, node, it, options));
    let keeps_autoids = keeps_autoids.map_err(|failure| refused(failure.message))?;
    let (planned, size) =
        plan(&file, dictionary, class, &declared, keeps_autoids, options, &mut notes)
            .map_err(refused)?;
    let mut summary = String::new();
    if class.is_none() {
        if let Some(file) = quorate_sqlite::file_with_table(database, &table) {
            crate::output::note(&format!(
                "warning: this import creates a second table {table}, as a class, and does not \
                 change the table in the SQLite file {file:?}. To remove the class, run DROP TABLE \
                 {table}"
            ));
        }
        summary = create(database, &table, &planned).map_err(refused)?;
    }
    let targets = planned.into_iter().map(|(target, _)| target).collect();
    let load = Load { database, file: &file, table: &table, targets, options };
    let (written, skipped) = load.run(node, size, class.is_some()).map_err(|mut failure| {
        let created =
            if class.is_none() { format!(" The table {table} was created.") } else { "".into() };
        failure.message = format!("{name}: {}{created}", failure.message);
        failure
    })?;
    summary += &format!("imported {} into {table}", rows(written));
    if skipped > 0 {
        summary += &format!(", and left out {}", rows(skipped));
    }
    Ok(Imported { summary, notes })
}

pub(super) fn table_name(
    dictionary: &Dictionary,
    options: &ImportOptions,
) -> Result<String, String> {
    let stem = options.file.file_stem().map(|stem| stem.to_string_lossy());
    let known = stem.as_deref().and_then(|stem| class_named(dictionary, stem));
    let of_file = known.map(|class| class.name.clone()).or_else(|| names::identifier(&stem?));
    let name = options
        .table
        .clone()
        .or(of_file)
        .ok_or("cannot derive a table name from the file name. Pass TABLE after the file")?;
    if quorate_sqlite::CLASSES.iter().any(|class| class.eq_ignore_ascii_case(&name)) {
        return Err(format!(
            "{name} is an internal class that stores SQLite files. Choose another table"
        ));
    }
    Ok(class_named(dictionary, &name).map_or(name, |class| class.name.clone()))
}

/// True if the rows keep the autoids of the file, which other tables may name. Rows that are added
/// to others get new ones, unless the user says otherwise.
fn keeps_autoids(
    database: &Database,
    node: Option<&AtNode<'_>>,
    class: &ClassDef,
    options: &ImportOptions,
) -> Result<bool, Failure> {
    if options.keep_autoids || !has_autoid_index(class) {
        return Ok(options.keep_autoids);
    }
    let counted = node.map_or(Ok(Err(database)), |node| node.count(&class.name))?;
    Ok(counted.map_or_else(|copy| is_empty(copy, &class.name) == Some(true), |count| count == 0))
}

/// The columns to import, and the size of the rows.
fn plan(
    file: &File<'_>,
    dictionary: &Dictionary,
    class: Option<&ClassDef>,
    declared: &[&FieldDef],
    keeps_autoids: bool,
    options: &ImportOptions,
    notes: &mut Vec<String>,
) -> Result<(Planned, Size), String> {
    let mut wanted: Vec<Option<String>> = file.header.iter().cloned().map(Some).collect();
    if options.no_header {
        let has_all = wanted.len() >= declared.len();
        let given = declared.iter().filter(|field| has_all || field.ty != Type::Autoid);
        wanted.iter_mut().zip(given).for_each(|(name, field)| *name = Some(field.name.clone()));
    }
    for (column, field) in &options.rename {
        wanted[file.column(column)?] = Some(field.clone());
    }
    for column in &options.ignore {
        wanted[file.column(column)?] = None;
    }
    let mut columns: Vec<_> = wanted.iter().map(|name| name.as_deref().map(Column::new)).collect();
    if let Some(class) = class {
        match_fields(dictionary, class, declared, keeps_autoids, &mut wanted, &mut columns, notes)?;
    } else {
        for name in &options.text {
            columns[file.column(name)?].iter_mut().for_each(|c| c.known = Some(Type::String));
        }
    }
    let size = survey::read(file, &mut columns, options, notes)?;
    for (at, (name, slot)) in wanted.iter().zip(&mut columns).enumerate() {
        let Some(column) = slot.as_ref().filter(|_| name.as_deref() == Some("")) else { continue };
        match (column.first(), class) {
            (None, _) if class.is_some() || !options.no_header => *slot = None,
            (Some((line, text)), Some(_)) => {
                let (place, number) = (file.place(*line, at), at + 1);
                return Err(format!(
                    "{place}: {text} is in a column without a name. Pass --ignore {number} or \
                     --rename {number}=FIELD"
                ));
            }
            _ => {}
        }
    }
    let found = survey::conclude(file, &columns, options, notes)?;
    let planned = targets(wanted, found, class.is_none(), notes);
    if planned.is_empty() && (size.rows > 0 || class.is_none()) {
        return Err("the file has no column to import".to_owned());
    }
    Ok((planned, size))
}

/// Replaces each header by the name of its field, and gives its column the field's type.
fn match_fields(
    dictionary: &Dictionary,
    class: &ClassDef,
    declared: &[&FieldDef],
    keeps_autoids: bool,
    wanted: &mut [Option<String>],
    columns: &mut [Option<Column>],
    notes: &mut Vec<String>,
) -> Result<(), String> {
    let fields: Vec<&str> = declared.iter().map(|field| field.name.as_str()).collect();
    let (table, mut sources) = (&class.name, vec![None; fields.len()]);
    for (at, (name, column)) in wanted.iter_mut().zip(columns).enumerate() {
        let Some(name) = name.as_mut().filter(|name| !name.is_empty()) else { continue };
        let (number, header) = (at + 1, cited(name));
        let position = names::find(&fields, name).ok_or_else(|| {
            format!(
                "column {number} ({header}) matches no field of {table} ({}). Pass --ignore \
                 {number} or --rename {number}=FIELD",
                listed(fields.iter().copied())
            )
        })?;
        let field = declared[position];
        if let Some(first) = sources[position].replace(number) {
            return Err(format!(
                "columns {first} and {number} both map to the field {}. Skip one with --ignore",
                field.name
            ));
        }
        name.clone_from(&field.name);
        // Addresses must not be taken for a sign of the file's decimal mark.
        let ty = match class.field(name).and_then(|(id, _)| dictionary.text_type(class.id, id)) {
            _ if is_address(dictionary, class, field) => &Type::String,
            Some(TextType::Decimal) => &Type::Double,
            _ => &field.ty,
        };
        column.iter_mut().for_each(|column| column.known = Some(ty.clone()));
        if field.ty == Type::Autoid && !keeps_autoids {
            notes.push(format!(
                "{name} is an autoid, so the rows got new numbers. Pass --keep-autoids to keep the \
                 numbers from the file"
            ));
            *column = None;
        }
    }
    let absent = declared.iter().zip(&sources).filter(|(_, source)| source.is_none());
    let key = numbered(class).map(|(_, key)| &key.name);
    let absent = absent.filter(|(field, _)| field.ty != Type::Autoid && Some(&field.name) != key);
    if absent.clone().next().is_some() && !wanted.is_empty() {
        absent.clone().try_for_each(|(field, _)| expect_no_rule(dictionary, class, field))?;
        let absent = listed(absent.map(|(field, _)| field.name.as_str()));
        notes.push(format!(
            "these fields have no column in the file and were set to their defaults: {absent}"
        ));
    }
    Ok(())
}

/// Refuses to leave out a field whose implied zero would have the rows deleted.
fn expect_no_rule(
    dictionary: &Dictionary,
    class: &ClassDef,
    field: &FieldDef,
) -> Result<(), String> {
    let ruled = [
        dictionary.expires(class.id).map(|it| it.field),
        dictionary.keep(class.id).map(|it| it.field),
    ];
    let is_ruled =
        ruled.into_iter().flatten().any(|id| class.fields[id.0 as usize].name == field.name);
    if !is_ruled || field.nullable || field.default.is_some() {
        return Ok(());
    }
    Err(format!(
        "the file has no column {}, which determines when rows of {} expire. Add the column",
        field.name, class.name
    ))
}

fn targets(
    wanted: Vec<Option<String>>,
    found: Vec<Option<(Style, Type)>>,
    is_new: bool,
    notes: &mut Vec<String>,
) -> Planned {
    let kept = wanted.into_iter().zip(found).enumerate().filter_map(|(column, (name, found))| {
        let (style, ty) = found?;
        Some((Target { column, field: name?, style }, ty))
    });
    let mut kept: Vec<_> = kept.collect();
    if is_new {
        let names = names::distinct(kept.iter().map(|(target, _)| {
            names::field(&target.field).unwrap_or(format!("column_{}", target.column + 1))
        }));
        for ((target, _), name) in kept.iter_mut().zip(names) {
            if !target.field.is_empty() && names::key(&target.field) != names::key(&name) {
                notes.push(format!("the column {} was renamed to {name}", cited(&target.field)));
            }
            target.field = name;
        }
    }
    kept
}

/// Adds the table to the schema, and gives a line that describes it.
fn create(database: &Database, table: &str, planned: &Planned) -> Result<String, String> {
    let field = |(target, ty): &(Target, Type)| FieldDef {
        name: target.field.clone(),
        ty: ty.clone(),
        nullable: true,
        default: None,
    };
    let fields: Vec<FieldDef> = planned.iter().map(field).collect();
    super::change_schema(database, |editor| editor.add_class(table, &fields))
        .map_err(|why| format!("cannot create the table {table}: {why}"))?;
    let described = fields.iter().map(|field| match &field.ty {
        Type::Signed(8) => format!("{} int8", field.name),
        ty => format!("{} {}", field.name, ty.display(database.dictionary())),
    });
    Ok(format!("created the table {table} ({})\n", described.collect::<Vec<_>>().join(", ")))
}
