//! A table or index as SQLite has understood its declaration, read back in the engine's terms.
//!
//! A constraint that the engine cannot keep is refused here, or named in a warning.

use quorate::schema::{FieldDef, NewIndex, TextType, Type};
use quorate::{Dictionary, Value};

use crate::casefold::ignores_case;
use crate::convert::{convert, misfit};
use crate::guard::Guarded;
use crate::numeric::{self, Marks};
use crate::syntax::{Kind, Token, Tokens, Tree};
use crate::tables::{PRIMARY_KEY, UNIQUE_PREFIX};
use crate::typing::exact_constant;
use crate::{Error, SqlValue};

/// A connection on which a user's DDL has run.
pub(crate) struct Scratch<'a> {
    pub(crate) catalog: &'a Guarded,
    pub(crate) dictionary: &'a Dictionary,
}

pub(crate) struct DeclaredColumn {
    pub(crate) name: String,
    ty: String,
    is_not_null: bool,
    default: Option<String>,
    /// Its position in the primary key from 1, or 0.
    in_key: u32,
    is_generated: bool,
}

/// The field type for a SQL type. Names that have no type of their own go by SQLite's affinities.
pub(crate) fn field_type(declared: &str) -> Option<Type> {
    let declared = declared.to_ascii_uppercase();
    let has = |parts: &[&str]| parts.iter().any(|part| declared.contains(part));
    let name = declared.split(['(', ' ']).next().unwrap_or_default();
    Some(match name {
        "BOOLEAN" | "BOOL" => Type::Boolean,
        "DATE" => Type::Date,
        "TIME" => Type::Time,
        "DATETIME" | "TIMESTAMP" | "TIMESTAMPTZ" => Type::DateTime,
        "FLOAT4" => Type::Float,
        "SINT1" | "SINT2" | "SINT4" => Type::Signed(name.as_bytes()[4] - b'0'),
        "UINT1" | "UINT2" | "UINT4" | "UINT8" => Type::Unsigned(name.as_bytes()[4] - b'0'),
        "JSON" | "STRING" | "UUID" => Type::String,
        "BINARY" | "VARBINARY" | "BYTEA" => Type::Binary(None),
        "NUMERIC" | "DECIMAL" => Type::Double,
        _ if has(&["INT"]) => Type::Signed(8),
        _ if has(&["CHAR", "CLOB", "TEXT"]) => Type::String,
        _ if has(&["BLOB"]) => Type::Binary(None),
        _ if has(&["REAL", "FLOA", "DOUB"]) => Type::Double,
        _ => return None,
    })
}

/// True for the two usual spellings of a default that is the current time.
fn is_now(default: &str) -> bool {
    let words = Tokens::new(default).map(|token| token.text).filter(|it| !matches!(*it, "(" | ")"));
    let words = words.collect::<Vec<_>>().join(" ").to_ascii_lowercase();
    matches!(&*words, "current_timestamp" | "datetime 'now'")
}

/// The schema language has no infinity, and only text for bytes.
fn can_be_default(value: &Value) -> bool {
    match value {
        Value::Float(number) => number.is_finite(),
        Value::Double(number) => number.is_finite(),
        Value::Bytes(bytes) => std::str::from_utf8(bytes).is_ok(),
        _ => true,
    }
}

impl Scratch<'_> {
    pub(crate) fn has_table(&self, table: &str) -> Result<bool, Error> {
        let sql = "SELECT 1 FROM sqlite_master WHERE type = 'table' AND name = ?";
        Ok(!self.select(sql, table, |_| Ok(()))?.is_empty())
    }

    pub(crate) fn columns(&self, table: &str) -> Result<Vec<DeclaredColumn>, Error> {
        let sql = "SELECT name, type, \"notnull\", dflt_value, pk, hidden \
                   FROM pragma_table_xinfo(?, 'main')";
        self.select(sql, table, |row| {
            Ok(DeclaredColumn {
                name: row.get(0)?,
                ty: row.get(1)?,
                is_not_null: row.get(2)?,
                default: row.get(3)?,
                in_key: row.get(4)?,
                is_generated: row.get(5)?,
            })
        })
    }

    /// The fields and indexes of a new table. With `AUTOINCREMENT` its key is an autoid.
    pub(crate) fn members(
        &self,
        table: &str,
        has_autoid: bool,
        marks: &mut Marks,
    ) -> Result<(Vec<FieldDef>, Vec<NewIndex>), Error> {
        let columns = self.columns(table)?;
        let autoid = |name| FieldDef { name, ty: Type::Autoid, nullable: false, default: None };
        let field = |column: &DeclaredColumn| match has_autoid && column.in_key > 0 {
            true => Ok(autoid(column.name.clone())),
            false => self.field(column, marks),
        };
        let fields = columns.iter().map(field).collect::<Result<_, _>>()?;
        let sql = "SELECT name FROM pragma_index_list(?, 'main') WHERE origin = 'pk'";
        let key = match self.select(sql, table, |row| row.get::<_, String>(0))?.first() {
            Some(index) => Some(self.key(index, PRIMARY_KEY, str::to_owned)?),
            // SQLite has no index for an INTEGER PRIMARY KEY.
            None => columns
                .iter()
                .find(|column| column.in_key > 0)
                .map(|key| NewIndex::new(PRIMARY_KEY, vec![(key.name.clone(), false)], true)),
        };
        let mut indexes = Vec::from_iter(key);
        let sql =
            "SELECT name FROM pragma_index_list(?, 'main') WHERE origin = 'u' ORDER BY seq DESC";
        let unique: Vec<String> = self.select(sql, table, |row| row.get(0))?;
        for (number, index) in (1..).zip(unique) {
            indexes.push(self.key(&index, &format!("{UNIQUE_PREFIX}{number}"), str::to_owned)?);
        }
        Ok((fields, indexes))
    }

    pub(crate) fn field(
        &self,
        column: &DeclaredColumn,
        marks: &mut Marks,
    ) -> Result<FieldDef, Error> {
        let name = column.name.clone();
        if column.is_generated {
            let message =
                format!("cannot create column {name}: generated columns are not supported");
            return Err(Error::only_in_files(message));
        }
        let ty = field_type(&column.ty).ok_or_else(|| {
            Error::only_in_files(format!(
                "the column {name} needs a supported type. Use INTEGER, REAL, TEXT, BLOB, BOOLEAN, \
                 DATE, TIME or DATETIME"
            ))
        })?;
        let not_constant = || {
            Error::only_in_files(format!(
                "the default of {name} is not a supported constant. Pass the value in each INSERT"
            ))
        };
        let is_decimal = crate::declared_text_type(&column.ty) == Some(TextType::Decimal);
        let mut default = None;
        if column.default.as_deref().is_some_and(is_now) {
            if ty != Type::DateTime {
                return Err(Error::only_in_files(format!(
                    "{name} cannot default to the current time. Declare it as DATETIME"
                )));
            }
            default = Some(FieldDef::NOW);
        } else if let Some(text) = &column.default {
            let value = self.constant(text, is_decimal)?.ok_or_else(not_constant)?;
            let wrong = |why: String| misfit(&format!("the default of {name}"), &why);
            let converted = convert(self.dictionary, &ty, &value).map_err(wrong)?;
            if numeric::is_declared(&column.ty) {
                numeric::expect_exact(&value, &converted).map_err(|why| wrong(why.into()))?;
            }
            default = Some(Some(converted).filter(can_be_default).ok_or_else(not_constant)?);
        }
        if ty == Type::Double && numeric::is_declared(&column.ty) {
            marks.add(&name);
        }
        marks.add_text_type(&name, &column.ty);
        let nullable = !column.is_not_null && column.in_key == 0;
        let default = default.filter(|value| *value != Value::Null);
        Ok(FieldDef { name, ty, nullable, default })
    }

    /// A new index. `field` gives the name of a column's field.
    pub(crate) fn index(
        &self,
        table: &str,
        index: &str,
        field: impl Fn(&str) -> String,
    ) -> Result<NewIndex, Error> {
        if index == PRIMARY_KEY || index.starts_with(UNIQUE_PREFIX) {
            return Err(Error::refused(format!(
                "the name {index} is reserved for table constraints"
            )));
        }
        let sql = "SELECT name, \"unique\", partial FROM pragma_index_list(?, 'main')";
        let all: Vec<(String, bool, bool)> = self.select(sql, table, |row| row.try_into())?;
        let Some((_, is_unique, false)) = all.into_iter().find(|found| found.0 == index) else {
            return Err(Error::only_in_files(
                "partial indexes are not supported. Remove the WHERE clause",
            ));
        };
        let mut index = self.key(index, index, field)?;
        index.unique = is_unique;
        Ok(index)
    }

    /// A unique index `name` with the parts of SQLite's `index`.
    fn key(
        &self,
        index: &str,
        name: &str,
        field: impl Fn(&str) -> String,
    ) -> Result<NewIndex, Error> {
        let sql = "SELECT name, \"desc\", coll FROM pragma_index_xinfo(?, 'main') WHERE key";
        let parts: Vec<(Option<String>, bool, String)> =
            self.select(sql, index, |row| row.try_into())?;
        let mut key = NewIndex::new(name, Vec::new(), true);
        for (at, (column, is_descending, collation)) in parts.into_iter().enumerate() {
            let message = "indexes on expressions are not supported";
            let column = column.ok_or_else(|| Error::only_in_files(message))?;
            key.parts.push((field(&column), is_descending));
            key.nocase.extend(ignores_case(&collation).then_some(at));
        }
        Ok(key)
    }

    /// The value of a default; none if it calls a function or reads the clock.
    fn constant(&self, text: &str, is_decimal: bool) -> Result<Option<SqlValue<'static>>, Error> {
        let is_constant = |token: Token<'_>| match token.kind {
            Kind::Word => token.is_any(&["NULL", "TRUE", "FALSE"]),
            kind => kind != Kind::Quoted,
        };
        if let [only] = Tokens::new(text).collect::<Vec<_>>()[..]
            && only.kind == Kind::Quoted
        {
            return Ok(only.name().map(|name| name.into_owned().into()));
        }
        if !Tokens::new(text).all(is_constant) {
            return Ok(None);
        }
        let mut query = format!("SELECT {text}");
        if is_decimal {
            query = exact_constant(&Tree::parse(&query)?)?;
        }
        let (mut statement, _) = self.catalog.compile(&query).map_err(|error| error.at(None))?;
        statement.step()?;
        Ok(Some(statement.value(0).into_owned()))
    }

    fn select<T>(
        &self,
        sql: &str,
        name: &str,
        read: impl FnMut(&rusqlite::Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<Vec<T>, Error> {
        self.catalog
            .trusted(|connection| connection.prepare(sql)?.query_map([name], read)?.collect())
    }
}
