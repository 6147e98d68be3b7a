//! The classes of one dictionary as tables: their SQL names, columns, keys and declarations.

mod derived;
pub(crate) mod expiry;
pub(crate) mod keys;
pub(crate) mod matcher;
pub(crate) mod nearest;
pub(crate) mod spot;
pub(crate) mod statistics;

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use quorate::schema::{ClassDef, ClassId, FieldDef, FieldId, IndexDef, IndexForm, TextType, Type};
use quorate::{Database, Dictionary, Lookup, Value};

use crate::access::Plan;
use crate::casefold::CASEFOLD;
use crate::convert::{
    boolean_word, convert, declared_type, describe, form, integer_range, json, text_type_name,
};
use crate::hidden::marked_type;
use crate::sqlite::{ResultColumn, Statement};
use crate::syntax::indexes;
use crate::{Error, ErrorKind, SqlValue, numeric, quote_name, to_sql};
pub(crate) use derived::item_type;
use derived::{Columns, Keys};
use matcher::Matcher;
use spot::Spot;
use statistics::Statistics;

/// The name of the index that `PRIMARY KEY` makes.
pub(crate) const PRIMARY_KEY: &str = "primary_key";
/// The start of the names of the indexes that `UNIQUE` makes in `CREATE TABLE`.
pub(crate) const UNIQUE_PREFIX: &str = "unique_key_";

/// Ends the type of a date or time in a virtual table. `DATE` alone has numeric affinity, by which
/// SQLite would make a number of `'2030'`, and every number is less than any date.
const NO_AFFINITY: &str = "_BLOB";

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
const HIDDEN: &[&str] = &quorate_sqlite::CLASSES;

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
    /// `CREATE TABLE` and each `CREATE INDEX`, as `sqlite_master` has them, but with `USING`
    /// outside of a comment.
    pub statements: Vec<String>,
    /// The same for plain SQLite, whose indexes may refuse fewer rows.
    pub portable_statements: Vec<String>,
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

/// A column of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Column {
    /// Its name, or the text of its expression.
    pub name: String,
    /// The declared type, such as `DATE` or `BOOLEAN`, if it is a column of a table as it is.
    pub declared_type: Option<String>,
    /// The type of the field, if it is a column of a class as it is. In a `UNION` all arms must
    /// have that type.
    pub field_type: Option<Type>,
}

/// Who is to read the statements that declare a table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    Own,
    Catalog,
    Portable,
}

/// All tables of one dictionary.
#[derive(Default)]
pub(crate) struct Tables {
    /// The address of the database's dictionary, which keeps each one while it is open.
    address: usize,
    pub(crate) all: Vec<Rc<Table>>,
    /// A table-valued function for each spatial index.
    pub(crate) functions: Vec<Rc<Table>>,
    by_name: HashMap<String, Rc<Table>>,
}

pub(crate) struct Table {
    pub(crate) dictionary: Rc<Dictionary>,
    pub(crate) class: ClassId,
    pub(crate) name: String,
    /// The fields, then the hidden columns that an index has: fields of structs and of `TTL_`,
    /// coordinates in arrays, and twins.
    pub(crate) columns: Vec<TableColumn>,
    /// How many columns are fields of the class.
    pub(crate) visible: usize,
    /// The hidden column behind `columns`, with the reference to the row.
    pub(crate) reference_name: String,
    /// The last hidden column. A condition on it selects the rows that a statement has written. In
    /// any other row it has the row's [identity](crate::write::identity).
    pub(crate) written_name: String,
    pub(crate) indexes: Vec<TableIndex>,
    pub(crate) primary: Option<usize>,
    /// The primary key is an `INTEGER PRIMARY KEY`.
    is_numbered: bool,
    /// The integer column that `rowid` stands for.
    pub(crate) row_key: Option<usize>,
    /// The plans that statements name by their position here. Each is there once.
    pub(crate) plans: RefCell<Vec<Rc<Plan>>>,
    pub(crate) statistics: Statistics,
    /// The left side of the `MATCH` that SQLite may be about to evaluate.
    pub(crate) last_read: Cell<Option<matcher::Read>>,
    pub(crate) nearest: Option<nearest::Function>,
}

#[derive(Clone)]
pub(crate) struct TableColumn {
    pub(crate) name: String,
    /// For a coordinate in an array, the last step is its position.
    pub(crate) path: Vec<FieldId>,
    pub(crate) ty: Type,
    pub(crate) is_nullable: bool,
    /// It was declared `NUMERIC` or `DECIMAL`.
    pub(crate) is_numeric: bool,
    pub(crate) text_type: Option<TextType>,
    pub(crate) spot: Option<Spot>,
    /// The same, unless `MATCH` must learn that SQLite reads the column.
    pub(crate) given_spot: Option<Spot>,
    /// The cursor can compare it in place.
    pub(crate) has_keys: bool,
    /// The column whose text this one has under `CASEFOLD`.
    pub(crate) twin_of: Option<usize>,
    pub(crate) matcher: Option<Matcher>,
}

pub(crate) struct TableIndex {
    pub(crate) name: String,
    /// The reason if there is none: a guest may have left the class out.
    lookup: Result<Lookup, String>,
    pub(crate) is_tree: bool,
    pub(crate) is_unique: bool,
    /// The column of each part, and whether it is descending.
    pub(crate) parts: Vec<(usize, bool)>,
    /// The same, and then the table's key if the index ends with that. Only searches see it.
    pub(crate) key: Vec<(usize, bool)>,
    pub(crate) keys: Keys,
    /// The session has warned of a slow query on it.
    pub(crate) is_reported: Cell<bool>,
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
        let mut functions = Vec::new();
        for table in &all {
            let spatial =
                (0..table.indexes.len()).filter(|at| table.indexes[*at].keys.corners.is_some());
            for (earlier, at) in spatial.enumerate() {
                let name = names.take(&match earlier {
                    0 => format!("{}_nearest", table.name),
                    _ => format!("{}_nearest_{}", table.name, table.class().indexes[at].name),
                });
                let again = Table::new(database, &copy, table.class(), name, |it| it.name.clone());
                functions.push(Rc::new(again.into_function(at)));
            }
        }
        let by_name = all.iter().map(|table| (table.name.to_ascii_lowercase(), Rc::clone(table)));
        Tables { address: address(dictionary), by_name: by_name.collect(), all, functions }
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
            let table = self.find_read(&table).filter(|_| schema == "main" && is_class(&table))?;
            table.columns.iter().find(|known| known.name == column).map(|known| known.ty.clone())
        };
        let column = |ResultColumn { name, mut declared_type, origin }| {
            let field_type = origin.and_then(field_type);
            if let Some(ty) = field_type.as_ref().filter(|ty| is_temporal(ty)) {
                declared_type = Some(crate::convert::declared_type(ty).into_owned());
            }
            Column { name, declared_type, field_type }
        };
        statement.columns().into_iter().map(column).collect()
    }

    /// The tables and functions for [`STORED`].
    pub(crate) fn by_exact_name<M: FromIterator<(String, Rc<Table>)>>(&self) -> M {
        self.all.iter().chain(&self.functions).map(|it| (it.name.clone(), Rc::clone(it))).collect()
    }

    /// A table or a table-valued function.
    pub(crate) fn find_read(&self, name: &str) -> Option<&Rc<Table>> {
        let function = || self.functions.iter().find(|it| it.name.eq_ignore_ascii_case(name));
        self.find(name).or_else(function)
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Rc<Table>> {
        self.by_name.get(&name.to_ascii_lowercase())
    }
}

/// The SQL function `(value, table, column)` for [`stored`]. It passes other values on.
pub(crate) const STORED: &str = "quorate_stored";
/// The SQL function `(value)` for [`truth`]. It passes other values on.
pub(crate) const TRUTH: &str = "quorate_truth";

/// The number that a word such as `true` or `no` stands for. Digits are no word.
pub(crate) fn truth(text: &str) -> Option<i64> {
    boolean_word(text).filter(|_| text.starts_with(char::is_alphabetic)).map(i64::from)
}

/// What a query would return after `value` was written to the column; none if a write refuses it.
pub(crate) fn stored(
    table: &Table,
    column: &TableColumn,
    value: &SqlValue<'_>,
) -> Option<SqlValue<'static>> {
    if let (Type::Boolean, SqlValue::Text(text)) = (&column.ty, value)
        && let Some(truth) = boolean_word(text)
    {
        return Some(truth.into());
    }
    let value = column.convert(&table.dictionary, value).ok()?;
    Some(to_sql(&table.dictionary, &column.ty, &value).into_owned())
}

pub(crate) fn is_temporal(ty: &Type) -> bool {
    matches!(ty, Type::Date | Type::Time | Type::DateTime)
}

fn address(dictionary: &Dictionary) -> usize {
    std::ptr::from_ref(dictionary).addr()
}

/// True for a class that belongs to Quorate itself.
pub(crate) fn is_internal(class: &str) -> bool {
    INTERNAL.contains(&class)
        || class.eq_ignore_ascii_case(quorate::REVOKED_CLASS)
        || HIDDEN.iter().any(|name| name.eq_ignore_ascii_case(class))
}

/// True if `ALTER INDEX ... REBUILD` would let the index at this position end with the table's key.
pub(crate) fn can_get_suffix(table: &Table, index: usize) -> bool {
    let (dictionary, index) = (&table.dictionary, &table.class().indexes[index]);
    !table.is_internal()
        && dictionary.key_suffix(index).is_none()
        && key_field(table).is_some_and(|key| dictionary.suffix_refusal(index, key).is_none())
}

pub(crate) fn key_field(table: &Table) -> Option<FieldId> {
    table.row_key.map(|column| table.columns[column].path[0])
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
        let mut growing = Columns { dictionary, class, all: &mut columns, names: &mut names };
        let index = |index| growing.index(database, index, index_name(index));
        let indexes: Vec<TableIndex> = class.indexes.iter().map(index).collect();
        growing.finish();
        let is_sure = |(at, _): &(usize, bool)| {
            columns[*at].twin_of.unwrap_or(*at) < visible && !columns[*at].is_nullable
        };
        let is_named = |at: &usize| class.indexes[*at].name == PRIMARY_KEY;
        let keys = (0..indexes.len())
            .filter(|at| indexes[*at].can_be_constraint() && indexes[*at].parts.iter().all(is_sure))
            .filter(|at| indexes[*at].keys.folded.is_empty() || is_named(at));
        let is_declared = |at: &usize| !class.indexes[*at].name.starts_with(UNIQUE_PREFIX);
        let primary = keys.clone().find(is_named).or_else(|| keys.clone().find(is_declared));
        let integer_key = primary.and_then(|at| match indexes[at].parts[..] {
            [(column, _)] => integer_range(&columns[column].ty).map(|_| column),
            _ => None,
        });
        let row_key = columns.iter().position(|column| column.ty == Type::Autoid).or(integer_key);
        let is_numbered = primary.zip(row_key).is_some_and(|(at, column)| {
            is_named(&at)
                && indexes[at].is_tree
                && matches!(indexes[at].parts[..], [(only, _)] if only == column)
                && matches!(columns[column].ty, Type::Signed(_) | Type::Unsigned(_))
        });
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
            is_numbered,
            row_key,
            plans: RefCell::default(),
            statistics: Statistics::default(),
            last_read: Cell::default(),
            nearest: None,
        }
    }

    /// The table of `nearest` for one of its indexes.
    fn into_function(mut self, index: usize) -> Table {
        let mut names = Names::default();
        self.columns.truncate(self.visible);
        for column in &mut self.columns {
            names.take(&column.name);
            column
                .matcher
                .take_if(|it| matches!(it, Matcher::Address { bits } if *bits >= self.visible));
        }
        let columns = nearest::COLUMNS.map(|(name, ty)| format!("{} {ty}", names.take(name)));
        let index = std::mem::take(&mut self.indexes).swap_remove(index);
        let nearest = Some(nearest::Function { index, columns: columns.join(", ") });
        Table { nearest, primary: None, ..self }
    }

    /// The column itself, or the one whose twin it is.
    pub(crate) fn original(&self, column: usize) -> usize {
        self.columns[column].twin_of.unwrap_or(column)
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
    #[inline]
    pub(crate) fn numbered(&self) -> Option<(&TableIndex, usize)> {
        let (at, column) = (self.primary?, self.row_key?);
        self.is_numbered.then(|| (&self.indexes[at], column))
    }

    /// A unique index on only the column that `rowid` stands for.
    pub(crate) fn index_of_row_key(&self) -> Option<&TableIndex> {
        let column = self.row_key?;
        let has_it = |index: &TableIndex| matches!(index.parts[..], [(only, _)] if only == column);
        self.indexes.iter().find(|index| index.can_be_constraint() && has_it(index))
    }

    /// True if an index has the field of this column, or a part of it.
    pub(crate) fn is_indexed(&self, column: usize) -> bool {
        let mut parts = self.indexes.iter().flat_map(|index| &index.key);
        parts.any(|part| self.columns[part.0].field() == self.columns[column].field())
    }

    /// True if a new row that has NULL in this column gets a number there.
    pub(crate) fn is_filled_later(&self, at: usize) -> bool {
        self.columns[at].ty == Type::Autoid || self.numbered().is_some_and(|key| key.1 == at)
    }

    /// A struct, vector or array can declare no default, so it needs none.
    pub(crate) fn has_default(&self, at: usize) -> bool {
        self.field(at).default.is_some() || self.columns[at].is_json()
    }

    /// [`Table::shown`] for a column among the values of all fields.
    pub(crate) fn shown_among<'v>(&'v self, at: usize, fields: &'v [Value]) -> SqlValue<'v> {
        let column = &self.columns[at];
        match &fields[column.field()] {
            Value::Signed(number) if column.ty == Type::Signed(8) => SqlValue::Integer(*number),
            value => self.shown(at, crate::to_sql(&self.dictionary, &column.ty, value)),
        }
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
            let (name, mut ty) = (quote_name(&column.name), column.declared_type());
            if is_temporal(&column.ty) {
                *ty.to_mut() += NO_AFFINITY;
            }
            let ty =
                if at < self.visible { ty } else { marked_type(&ty, column.collation()).into() };
            format!("{name} {ty}{not_null} COLLATE {}, ", column.collation())
        };
        let columns: String = self.columns.iter().enumerate().map(declare).collect();
        if let Some(function) = &self.nearest {
            return format!("CREATE TABLE x({columns}{})", function.columns);
        }
        let (reference, written) = (&self.reference_name, &self.written_name);
        format!("CREATE TABLE x({columns}{reference} TEXT HIDDEN, {written} HIDDEN)")
    }

    /// The statements that make an ordinary table like this one.
    pub(crate) fn statements(&self, dialect: Dialect) -> Vec<String> {
        let name = quote_name(&self.name);
        let mut lines: Vec<String> = (0..self.visible).map(|at| self.column_text(at)).collect();
        let mut statements = Vec::new();
        for (at, (index, declared)) in self.indexes.iter().zip(&self.class().indexes).enumerate() {
            if self.is_hidden(index) {
                continue;
            }
            let parts = (0..index.parts.len()).map(|part| self.part_text(index, part, dialect));
            let parts = parts.collect::<Vec<_>>().join(", ");
            let is_plain = index.can_be_constraint()
                && index.parts.iter().all(|part| self.original(part.0) < self.visible);
            if self.primary == Some(at) {
                lines.push(format!("PRIMARY KEY ({parts})"));
                if declared.name == PRIMARY_KEY {
                    continue;
                }
            } else if is_plain && declared.name.starts_with(UNIQUE_PREFIX) {
                lines.push(format!("UNIQUE ({parts})"));
                continue;
            }
            // SQLite would refuse a second row without elements.
            let is_kept = dialect != Dialect::Portable || index.keys.elements.is_empty();
            let using = indexes::clause(index.keys.form, dialect != Dialect::Own);
            let unique = if index.is_unique && is_kept { "UNIQUE " } else { "" };
            let index = quote_name(&index.name);
            statements.push(format!("CREATE {unique}INDEX {index} ON {name} {using}({parts})"));
        }
        statements.insert(0, format!("CREATE TABLE {name} (\n  {}\n)", lines.join(",\n  ")));
        statements
    }

    pub(crate) fn info(&self) -> TableInfo {
        let column = |at: usize| (self.columns[at].name.clone(), self.field(at).clone());
        let name = |part: &(usize, bool)| self.columns[self.original(part.0)].name.clone();
        let index = |(at, index): (usize, &TableIndex)| IndexInfo {
            name: index.name.clone(),
            columns: index.parts.iter().map(name).collect(),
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
            statements: self.statements(Dialect::Own),
            portable_statements: self.statements(Dialect::Portable),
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
        let default = field.default.as_ref().map(|value| match field.defaults_to_now() {
            true => " DEFAULT CURRENT_TIMESTAMP".to_owned(),
            false => format!(" DEFAULT {}", literal(value)),
        });
        let (name, ty) = (quote_name(&column.name), column.declared_type());
        format!("{name} {ty}{not_null}{}", default.unwrap_or_default())
    }

    fn part_text(&self, index: &TableIndex, part: usize, dialect: Dialect) -> String {
        let (column, is_descending) = index.parts[part];
        let collation = match dialect {
            _ if !index.keys.folded.contains(&part) => "",
            Dialect::Portable => " COLLATE NOCASE",
            _ => " COLLATE CASEFOLD",
        };
        let order = format!("{collation}{}", if is_descending { " DESC" } else { "" });
        let column = self.original(column);
        let name = &self.columns[column].name;
        match name.split_once('.').filter(|_| column >= self.visible) {
            Some((outer, path)) => format!("{} ->> '$.{path}'{order}", quote_name(outer)),
            None => format!("{}{order}", quote_name(name)),
        }
    }
}

impl TableIndex {
    /// True if `UNIQUE` or `PRIMARY KEY` can say what it does.
    fn can_be_constraint(&self) -> bool {
        self.is_unique && self.keys.are_values && self.keys.form == IndexForm::Values
    }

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
            if let Type::Struct(id) = item_type(&field.ty).unwrap_or(&field.ty) {
                fields = &dictionary.structs()[id.0 as usize].fields;
            }
        }
        let name: Vec<&str> = steps.iter().map(|field| field.name.as_str()).collect();
        let (last, outer) = steps.split_last().expect("a path has a field");
        let ty = match outer.iter().any(|field| item_type(&field.ty).is_some()) {
            true => Type::Vector(last.ty.clone().into()),
            false => last.ty.clone(),
        };
        let spot = Spot::of(dictionary, class, path);
        // A pending autoid gets its value only when SQLite reads it.
        let text_type = dictionary.text_type(class.id, path[0]);
        let is_simple = !matches!(ty, Type::Struct(_) | Type::Ref(_) | Type::Autoid)
            && text_type != Some(TextType::Decimal);
        TableColumn {
            name: names.take(&name.join(".")),
            path: path.to_vec(),
            has_keys: outer.is_empty() && is_simple && item_type(&ty).is_none(),
            ty,
            is_nullable: steps.iter().any(|field| field.accepts_null()),
            is_numeric: dictionary.is_numeric(class, path[0]),
            text_type,
            spot,
            given_spot: spot,
            twin_of: None,
            matcher: None,
        }
    }

    fn declared_type(&self) -> Cow<'static, str> {
        match self.text_type {
            Some(text_type) => text_type_name(text_type).into(),
            None if self.is_numeric => "NUMERIC".into(),
            None => declared_type(&self.ty),
        }
    }

    /// The values that it takes, for messages.
    pub(crate) fn form(&self, dictionary: &Dictionary) -> String {
        match self.text_type {
            Some(TextType::Uuid) => "a UUID, as 32 hexadecimal digits".into(),
            Some(_) => "a decimal number, such as '9.50'".into(),
            None => form(dictionary, &self.ty),
        }
    }

    /// The position of the field of the class in which the column lies.
    #[inline]
    pub(crate) fn field(&self) -> usize {
        self.path[0].0 as usize
    }

    /// The column's value, given the value of its field of the class.
    pub(crate) fn inside<'v>(&self, field: &'v Value) -> Cow<'v, Value> {
        self.along(&self.path[1..], field)
    }

    /// True if it stores every text as it is.
    #[inline]
    pub(crate) fn takes_any_text(&self) -> bool {
        matches!(self.ty, Type::String) && self.text_type.is_none()
    }

    fn along<'v>(&self, path: &[FieldId], value: &'v Value) -> Cow<'v, Value> {
        match (path, value) {
            ([_, ..], Value::List(items)) if self.is_json() => {
                let items = items.iter().map(|item| self.along(path, item).into_owned());
                Cow::Owned(Value::List(items.collect()))
            }
            ([id, rest @ ..], Value::Struct(values) | Value::List(values)) => {
                self.along(rest, &values[id.0 as usize])
            }
            _ => Cow::Borrowed(value),
        }
    }

    pub(crate) fn collation(&self) -> &'static str {
        match self.ty {
            Type::Date | Type::DateTime => "instant",
            Type::Time => "time_of_day",
            Type::Unsigned(8) => "unsigned",
            _ if self.twin_of.is_some() => CASEFOLD,
            _ if self.is_decimal() => crate::decimal::COLLATION,
            _ => "BINARY",
        }
    }

    /// The one conversion of a value for this column, in writes and in conditions.
    #[inline]
    pub(crate) fn convert(
        &self,
        dictionary: &Dictionary,
        value: &SqlValue<'_>,
    ) -> Result<Value, String> {
        if let Some(text_type) = self.text_type.filter(|_| *value != SqlValue::Null) {
            let stored = match value {
                SqlValue::Text(text) => text_type.stored(text),
                SqlValue::Blob(bytes) if !self.is_decimal() => text_type.stored(&json::hex(bytes)),
                SqlValue::Integer(number) => text_type.stored(&number.to_string()),
                SqlValue::Real(number) if self.is_decimal() => crate::decimal::of_real(*number),
                _ => None,
            };
            let wrong = || format!("accepts {}, not {}", self.form(dictionary), describe(value));
            return stored.map(Value::Text).ok_or_else(wrong);
        }
        convert(dictionary, &self.ty, value).or_else(|why| match value {
            SqlValue::Text(text) if self.is_address() => {
                crate::address_value(&self.ty, text).ok_or(why)
            }
            _ => Err(why),
        })
    }

    pub(crate) fn is_address(&self) -> bool {
        matches!(self.matcher, Some(Matcher::Address { .. }))
    }

    pub(crate) fn is_text(&self) -> bool {
        matches!(self.ty, Type::Char(_) | Type::String)
    }

    pub(crate) fn is_decimal(&self) -> bool {
        self.text_type == Some(TextType::Decimal)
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

    pub(crate) fn may_read_null(&self) -> bool {
        self.is_nullable || self.is_real() || self.ty == Type::Autoid
    }
}
