//! The classes of one dictionary as tables: their SQL names, columns, keys and declarations.

use std::borrow::Cow;
use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use quorate::schema::{ClassDef, ClassId, FieldDef, FieldId, IndexDef, IndexKind, Type};
use quorate::{Database, Dictionary, Lookup, Value};

use crate::convert::{declared_type, integer_range};
use crate::plan::{Plan, Statistics};
use crate::sqlite::{ResultColumn, Statement};
use crate::vtab::hidden::marked_type;
use crate::walk::spot::Spot;
use crate::{Column, Error, ErrorKind, SqlValue, expiry, json, numeric, quote_name, to_sql};

/// The name of the index that `PRIMARY KEY` makes.
pub(crate) const PRIMARY_KEY: &str = "primary_key";
/// The start of the names of the indexes that `UNIQUE` makes in `CREATE TABLE`.
pub(crate) const UNIQUE_PREFIX: &str = "unique_key_";

/// The classes of the coordination tree. Only its procedures keep them consistent.
const INTERNAL: &[&str] = &[
    "ZkAcl",
    "ZkAclUse",
    "ZkEphemeral",
    "ZkFamily",
    "ZkHead",
    "ZkJournal",
    "ZkMortal",
    "ZkNode",
    "ZkSession",
    "ZkShared",
];

/// The classes that hold SQLite files. They are no tables, so that no tool drops or copies them.
const HIDDEN: &[&str] = &["quorate_sqlite_file", "quorate_sqlite_page", "quorate_sqlite_ticket"];

/// A table, from [`Session::tables`](crate::Session::tables).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct TableInfo {
    /// Its name in SQL.
    pub name: String,
    /// The name of its class.
    pub class: String,
    /// The columns of `SELECT *`, each with its name in SQL and its field.
    pub columns: Vec<(String, FieldDef)>,
    /// Its indexes.
    pub indexes: Vec<IndexInfo>,
    /// True for a class of the coordination tree, which SQL only reads.
    pub is_internal: bool,
    /// `CREATE TABLE` and each `CREATE INDEX`, as `sqlite_master` has them.
    pub statements: Vec<String>,
    /// `ALTER TABLE` for each rule by which rows expire; a comment for one that SQL cannot spell.
    pub expiry: Vec<String>,
}

/// An index of a [`TableInfo`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IndexInfo {
    /// Its name in SQL.
    pub name: String,
    /// The columns of its key.
    pub columns: Vec<String>,
    /// True if no two rows have the same key.
    pub is_unique: bool,
    /// True for the table's primary key.
    pub is_primary: bool,
}

/// All tables of one dictionary.
#[derive(Default)]
pub(crate) struct Tables {
    /// The address of the database's dictionary, which keeps each one while it is open.
    address: usize,
    pub(crate) all: Vec<Rc<Table>>,
    by_name: HashMap<String, Rc<Table>>,
}

pub(crate) struct Table {
    pub(crate) dictionary: Rc<Dictionary>,
    pub(crate) class: ClassId,
    pub(crate) name: String,
    /// The fields, then the hidden columns that an index has: fields of structs, and of `TTL_`.
    pub(crate) columns: Vec<TableColumn>,
    /// How many columns are fields of the class.
    pub(crate) visible: usize,
    /// The hidden column behind `columns`, with the reference to the row.
    pub(crate) reference_name: String,
    /// The last hidden column. A condition on it selects the rows that a statement has written.
    pub(crate) written_name: String,
    pub(crate) indexes: Vec<TableIndex>,
    pub(crate) primary: Option<usize>,
    /// The integer column that `rowid` stands for.
    pub(crate) row_key: Option<usize>,
    /// The plans that statements name by their position here. Each is there once.
    pub(crate) plans: RefCell<Vec<Rc<Plan>>>,
    pub(crate) statistics: Statistics,
}

pub(crate) struct TableColumn {
    pub(crate) name: String,
    pub(crate) path: Vec<FieldId>,
    pub(crate) ty: Type,
    pub(crate) is_nullable: bool,
    /// It was declared `NUMERIC` or `DECIMAL`.
    pub(crate) is_numeric: bool,
    pub(crate) spot: Option<Spot>,
}

pub(crate) struct TableIndex {
    pub(crate) name: String,
    /// The reason if there is none: a guest may have left the class out.
    lookup: Result<Lookup, String>,
    pub(crate) is_tree: bool,
    pub(crate) is_unique: bool,
    /// The column of each part, and whether it is descending.
    pub(crate) parts: Vec<(usize, bool)>,
}

/// Names that SQL can tell apart: it ignores the case of A to Z, and the schema does not.
#[derive(Default)]
struct Names(HashSet<String>);

impl Names {
    fn take(&mut self, wanted: &str) -> String {
        let mut names = (1..).map(|n| if n == 1 { wanted.into() } else { format!("{wanted}_{n}") });
        names
            .find(|name: &String| self.0.insert(name.to_ascii_lowercase()))
            .expect("numbers never end")
    }
}

impl Tables {
    /// The result is useless after a schema change.
    pub(crate) fn new(database: &Database, dictionary: &Dictionary) -> Tables {
        let copy = Rc::new(dictionary.clone());
        let classes: Vec<&ClassDef> =
            copy.live_classes().filter(|class| !HIDDEN.contains(&class.name.as_str())).collect();
        let mut names = Names::default();
        let table_names: Vec<String> =
            classes.iter().map(|class| names.take(&class.name)).collect();
        let mut uses: HashMap<String, usize> = HashMap::new();
        let indexes = classes.iter().flat_map(|class| &class.indexes).map(|index| &index.name);
        for name in indexes.chain(&table_names) {
            *uses.entry(name.to_ascii_lowercase()).or_default() += 1;
        }
        let mut all = Vec::new();
        for (class, name) in classes.into_iter().zip(table_names) {
            // SQL has one name space for all tables and indexes, the engine one for each class.
            let index_name = |index: &IndexDef| match uses[&index.name.to_ascii_lowercase()] {
                1 => names.take(&index.name),
                _ => names.take(&format!("{}_{}", class.name, index.name)),
            };
            all.push(Rc::new(Table::new(database, &copy, class, name, index_name)));
        }
        let by_name = all.iter().map(|table| (table.name.to_ascii_lowercase(), Rc::clone(table)));
        Tables { address: address(dictionary), by_name: by_name.collect(), all }
    }

    #[inline]
    pub(crate) fn are_of(&self, dictionary: &Dictionary) -> bool {
        self.address == address(dictionary)
    }

    /// The columns of a result. `is_class` says whether a name in `main` means the class.
    pub(crate) fn columns_of(
        &self,
        statement: &Statement,
        is_class: impl Fn(&str) -> bool,
    ) -> Vec<Column> {
        let field_type = |(schema, table, column): (String, String, String)| {
            let table = self.find(&table).filter(|_| schema == "main" && is_class(&table))?;
            table.columns.iter().find(|known| known.name == column).map(|known| known.ty.clone())
        };
        let column = |ResultColumn { name, declared_type, origin }| Column {
            name,
            declared_type,
            field_type: origin.and_then(field_type),
        };
        statement.columns().into_iter().map(column).collect()
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Rc<Table>> {
        self.by_name.get(&name.to_ascii_lowercase())
    }
}

fn address(dictionary: &Dictionary) -> usize {
    std::ptr::from_ref(dictionary).addr()
}

pub(crate) fn is_internal(class: &str) -> bool {
    INTERNAL.contains(&class)
        || class.eq_ignore_ascii_case(quorate::REVOKED_CLASS)
        || HIDDEN.iter().any(|name| name.eq_ignore_ascii_case(class))
}

impl Table {
    fn new(
        database: &Database,
        dictionary: &Rc<Dictionary>,
        class: &ClassDef,
        name: String,
        mut index_name: impl FnMut(&IndexDef) -> String,
    ) -> Table {
        let mut names = Names::default();
        let column = |(id, _)| TableColumn::new(dictionary, class, &[id], &mut names);
        let mut columns: Vec<TableColumn> = dictionary.shown_fields(class).map(column).collect();
        let visible = columns.len();
        let mut indexes = Vec::new();
        for index in &class.indexes {
            let mut parts = Vec::new();
            for part in &index.parts {
                let known = columns.iter().position(|column| column.path == part.path);
                parts.push((known.unwrap_or(columns.len()), part.descending));
                if known.is_none() {
                    columns.push(TableColumn::new(dictionary, class, &part.path, &mut names));
                }
            }
            let lookup = database.lookup(&class.name, &index.name).map_err(|why| why.to_string());
            let (is_tree, is_unique) = (index.kind == IndexKind::Tree, index.unique);
            indexes.push(TableIndex { name: index_name(index), lookup, is_tree, is_unique, parts });
        }
        let is_sure = |(at, _): &(usize, bool)| *at < visible && !columns[*at].is_nullable;
        let keys = (0..indexes.len())
            .filter(|at| indexes[*at].is_unique && indexes[*at].parts.iter().all(is_sure));
        let is_named = |at: &usize| class.indexes[*at].name == PRIMARY_KEY;
        let is_declared = |at: &usize| !class.indexes[*at].name.starts_with(UNIQUE_PREFIX);
        let primary = keys.clone().find(is_named).or_else(|| keys.clone().find(is_declared));
        let integer_key = primary.and_then(|at| match indexes[at].parts[..] {
            [(column, _)] => integer_range(&columns[column].ty).map(|_| column),
            _ => None,
        });
        let row_key = columns.iter().position(|column| column.ty == Type::Autoid).or(integer_key);
        Table {
            dictionary: Rc::clone(dictionary),
            class: class.id,
            name,
            columns,
            visible,
            reference_name: names.take("_ref"),
            written_name: names.take("_written"),
            indexes,
            primary,
            row_key,
            plans: RefCell::default(),
            statistics: Statistics::default(),
        }
    }

    #[inline]
    pub(crate) fn class(&self) -> &ClassDef {
        &self.dictionary.classes()[self.class.0 as usize]
    }

    /// The field of a visible column.
    pub(crate) fn field(&self, column: usize) -> &FieldDef {
        &self.class().fields[self.columns[column].field()]
    }

    pub(crate) fn is_internal(&self) -> bool {
        is_internal(&self.class().name)
    }

    /// The position of a visible column.
    pub(crate) fn column(&self, name: &str) -> Option<usize> {
        self.columns[..self.visible].iter().position(|c| c.name.eq_ignore_ascii_case(name))
    }

    /// The index and column of an `INTEGER PRIMARY KEY`, which numbers itself.
    pub(crate) fn numbered(&self) -> Option<(&TableIndex, usize)> {
        let (at, column) = (self.primary?, self.row_key?);
        let index = &self.indexes[at];
        let is_numbered = self.class().indexes[at].name == PRIMARY_KEY
            && index.is_tree
            && matches!(index.parts[..], [(only, _)] if only == column)
            && matches!(self.columns[column].ty, Type::Signed(_) | Type::Unsigned(_));
        is_numbered.then_some((index, column))
    }

    /// True if a new row that has NULL in this column gets a number there.
    pub(crate) fn is_filled_later(&self, at: usize) -> bool {
        self.columns[at].ty == Type::Autoid || self.numbered().is_some_and(|key| key.1 == at)
    }

    /// A struct, vector or array can declare no default, so it needs none.
    pub(crate) fn has_default(&self, at: usize) -> bool {
        self.field(at).default.is_some() || self.columns[at].is_json()
    }

    /// The value of a column as SQLite gets it.
    #[inline]
    pub(crate) fn shown<'v>(&self, column: usize, value: SqlValue<'v>) -> SqlValue<'v> {
        let is_numeric = || self.columns.get(column).is_some_and(|column| column.is_numeric);
        if matches!(value, SqlValue::Real(_)) && is_numeric() {
            numeric::read(value)
        } else {
            value
        }
    }

    /// The text that declares the virtual table.
    pub(crate) fn declaration(&self) -> String {
        let declare = |(at, column): (usize, &TableColumn)| {
            // SQLite's planner trusts NOT NULL, and NaN and a pending autoid read as NULL.
            let not_null = if column.may_read_null() { "" } else { " NOT NULL" };
            let (name, ty) = (quote_name(&column.name), column.declared_type());
            let ty =
                if at < self.visible { ty } else { marked_type(&ty, column.collation()).into() };
            format!("{name} {ty}{not_null} COLLATE {}, ", column.collation())
        };
        let columns: String = self.columns.iter().enumerate().map(declare).collect();
        let (reference, written) = (&self.reference_name, &self.written_name);
        format!("CREATE TABLE x({columns}{reference} TEXT HIDDEN, {written} HIDDEN)")
    }

    /// The statements that make an ordinary table like this one.
    pub(crate) fn statements(&self) -> Vec<String> {
        let name = quote_name(&self.name);
        let mut lines: Vec<String> = (0..self.visible).map(|at| self.column_text(at)).collect();
        let mut statements = Vec::new();
        for (at, (index, declared)) in self.indexes.iter().zip(&self.class().indexes).enumerate() {
            if self.is_hidden(index) {
                continue;
            }
            let parts: Vec<String> = index.parts.iter().map(|part| self.part_text(*part)).collect();
            let parts = parts.join(", ");
            let is_plain = index.parts.iter().all(|(column, _)| *column < self.visible);
            if self.primary == Some(at) {
                lines.push(format!("PRIMARY KEY ({parts})"));
                if declared.name == PRIMARY_KEY {
                    continue;
                }
            } else if index.is_unique && is_plain && declared.name.starts_with(UNIQUE_PREFIX) {
                lines.push(format!("UNIQUE ({parts})"));
                continue;
            }
            let unique = if index.is_unique { "UNIQUE " } else { "" };
            let index = quote_name(&index.name);
            statements.push(format!("CREATE {unique}INDEX {index} ON {name} ({parts})"));
        }
        statements.insert(0, format!("CREATE TABLE {name} (\n  {}\n)", lines.join(",\n  ")));
        statements
    }

    pub(crate) fn info(&self) -> TableInfo {
        let column = |at: usize| (self.columns[at].name.clone(), self.field(at).clone());
        let index = |(at, index): (usize, &TableIndex)| IndexInfo {
            name: index.name.clone(),
            columns: index.parts.iter().map(|part| self.columns[part.0].name.clone()).collect(),
            is_unique: index.is_unique,
            is_primary: self.primary == Some(at),
        };
        TableInfo {
            name: self.name.clone(),
            class: self.class().name.clone(),
            columns: (0..self.visible).map(column).collect(),
            indexes: self
                .indexes
                .iter()
                .enumerate()
                .filter(|it| !self.is_hidden(it.1))
                .map(index)
                .collect(),
            is_internal: self.is_internal(),
            statements: self.statements(),
            expiry: expiry::statements(self),
        }
    }

    /// True for the index of a field that `TTL_count` or `TTL_clock_time` has added.
    fn is_hidden(&self, index: &TableIndex) -> bool {
        let mut fields = index.parts.iter().map(|part| self.columns[part.0].path[0]);
        fields.any(|field| self.dictionary.is_hidden(self.class(), field))
    }

    fn column_text(&self, at: usize) -> String {
        let (column, field) = (&self.columns[at], self.field(at));
        let not_null = if column.is_nullable { "" } else { " NOT NULL" };
        let literal = |value| match to_sql(&self.dictionary, &field.ty, value) {
            SqlValue::Null => "NULL".to_owned(),
            SqlValue::Integer(number) => number.to_string(),
            SqlValue::Real(number) => format!("{number:?}").replace("inf", "9e999"),
            SqlValue::Text(text) if text.contains('\0') => {
                format!("(CAST(x'{}' AS TEXT))", json::hex(text.as_bytes()))
            }
            SqlValue::Text(text) => format!("'{}'", text.replace('\'', "''")),
            SqlValue::Blob(bytes) => format!("x'{}'", json::hex(&bytes)),
        };
        let default = field.default.as_ref().map(|value| format!(" DEFAULT {}", literal(value)));
        let (name, ty) = (quote_name(&column.name), column.declared_type());
        format!("{name} {ty}{not_null}{}", default.unwrap_or_default())
    }

    fn part_text(&self, (column, is_descending): (usize, bool)) -> String {
        let order = if is_descending { " DESC" } else { "" };
        let name = &self.columns[column].name;
        match name.split_once('.').filter(|_| column >= self.visible) {
            Some((outer, path)) => format!("{} ->> '$.{path}'{order}", quote_name(outer)),
            None => format!("{}{order}", quote_name(name)),
        }
    }
}

impl TableIndex {
    #[inline]
    pub(crate) fn lookup(&self) -> Result<&Lookup, Error> {
        self.lookup.as_ref().map_err(|why| Error::new(ErrorKind::Engine, why))
    }
}

impl TableColumn {
    fn new(dictionary: &Dictionary, class: &ClassDef, path: &[FieldId], names: &mut Names) -> Self {
        let (mut fields, mut steps) = (&class.fields, Vec::new());
        for id in path {
            let field = &fields[id.0 as usize];
            steps.push(field);
            if let Type::Struct(id) = &field.ty {
                fields = &dictionary.structs()[id.0 as usize].fields;
            }
        }
        let name: Vec<&str> = steps.iter().map(|field| field.name.as_str()).collect();
        TableColumn {
            name: names.take(&name.join(".")),
            path: path.to_vec(),
            ty: steps.last().expect("a path has a field").ty.clone(),
            is_nullable: steps.iter().any(|field| field.accepts_null()),
            is_numeric: dictionary.is_numeric(class, path[0]),
            spot: Spot::of(dictionary, class, path),
        }
    }

    fn declared_type(&self) -> Cow<'static, str> {
        if self.is_numeric { "NUMERIC".into() } else { declared_type(&self.ty) }
    }

    /// The position of the field of the class in which the column lies.
    #[inline]
    pub(crate) fn field(&self) -> usize {
        self.path[0].0 as usize
    }

    /// The column's value, given the value of its field of the class.
    pub(crate) fn inside<'v>(&self, field: &'v Value) -> &'v Value {
        self.path[1..].iter().fold(field, |value, id| match value {
            Value::Struct(values) => &values[id.0 as usize],
            null => null,
        })
    }

    pub(crate) fn collation(&self) -> &'static str {
        match self.ty {
            Type::Date | Type::DateTime => "instant",
            Type::Time => "time_of_day",
            Type::Unsigned(8) => "unsigned",
            _ => "BINARY",
        }
    }

    pub(crate) fn is_text(&self) -> bool {
        matches!(self.ty, Type::Char(_) | Type::String)
    }

    pub(crate) fn is_real(&self) -> bool {
        matches!(self.ty, Type::Float | Type::Double)
    }

    pub(crate) fn is_json(&self) -> bool {
        matches!(self.ty, Type::Struct(_) | Type::Vector(_) | Type::Array(..))
    }

    /// True if an index has its values in the order of their SQL forms.
    pub(crate) fn is_ordered(&self) -> bool {
        !self.is_json() && !matches!(self.ty, Type::Enum(_) | Type::Ref(_))
    }

    fn may_read_null(&self) -> bool {
        self.is_nullable || self.is_real() || self.ty == Type::Autoid
    }
}
