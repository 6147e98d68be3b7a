//! CREATE, ALTER and DROP as changes of the engine's schema.
//!
//! The statement runs on a fresh catalog first, so SQLite parses and checks it. The difference that
//! it makes there becomes an [`Edit`] of the dictionary. The change commits by itself, and
//! inside a transaction `undo` takes it back on a rollback.

use std::time::Duration;

use quorate::schema::{FieldDef, IndexForm, NewIndex, Type};
use quorate::{Dictionary, EvolveError, Index, Isolation, SchemaChangeError, StorageState, Value};

use crate::apply::of_older_releases;
use crate::convert::misfit;
use crate::declared::{Scratch, field_type};
use crate::edit::{Edit, Step};
use crate::error::engine;
use crate::guard::{Definition, is_catalog};
use crate::numeric::{self, Marks};
use crate::session::schema::undo::{Made, with_row};
use crate::session::schema::views::View;
use crate::syntax::constraints::{check_words, warnings};
use crate::syntax::expiry::{self as clauses, Rule};
use crate::syntax::{Token, Tree, indexes};
use crate::tables::{Table, can_get_suffix, expiry, is_internal, key_field};
use crate::typing::Ty;
use crate::value::OwnedRow;
use crate::{Column, Error, ErrorKind, Session, SqlValue, quote_name, to_value};

fn key_name(table: &Table) -> Option<String> {
    key_field(table).map(|key| table.class().fields[key.0 as usize].name.clone())
}

/// The name that an index of the catalog has in its class.
fn index_name(table: &Table, index: &str) -> String {
    let position = table.indexes.iter().position(|known| known.name == index);
    let position = position.expect("the catalog has the indexes of the tables");
    table.class().indexes[position].name.clone()
}

impl Session {
    pub(crate) fn define(&mut self, sql: &str, values: &[SqlValue<'_>]) -> Result<(), Error> {
        let tree = Tree::parse(sql)?;
        // IF EXISTS, and the rows of CREATE TABLE AS, must go by the commits of other nodes too.
        if self.confirms_newer_schema()? {
            self.refresh()?;
        }
        let mut told = Vec::new();
        let is_changed = match tree.query_of_new_table() {
            Some(start) => self.create_from_query(sql, start, values, &mut told)?,
            None => match indexes::rebuilt(&tree)? {
                Some(index) => {
                    self.change_schema(|session, _, _| session.edit_of_rebuild(&index))?
                }
                None => {
                    self.change_schema(|session, from, views| match clauses::alteration(&tree)? {
                        Some((table, rules)) => session.edit_of_rules(&table, rules).map(Some),
                        None => session.edit_of(&tree, from, &mut told, views),
                    })?
                }
            },
        };
        told.iter().filter(|_| is_changed).for_each(|warning| self.warn(warning));
        Ok(())
    }

    /// Makes the edit for the newest schema, again if another change comes first. False if there
    /// was nothing to do. `edit_of` also lists the temporary views that change with the schema.
    fn change_schema(
        &mut self,
        mut edit_of: impl FnMut(
            &mut Session,
            &Dictionary,
            &mut Vec<View>,
        ) -> Result<Option<Edit>, Error>,
    ) -> Result<bool, Error> {
        let database = self.database.clone();
        for _ in 0..database.params().transact_attempts {
            let from = database.dictionary();
            self.refresh()?;
            let is_open = self.context.open.borrow().is_some();
            if !is_open && !self.tables.are_of(from) {
                continue;
            }
            let mut views = Vec::new();
            let Some(edit) = edit_of(self, from, &mut views)? else { return Ok(false) };
            self.expect_no_snapshot()?;
            let made = self.explicit.is_some().then(|| Made::by(&edit)).transpose()?;
            let to = edit.apply(from)?;
            match self.commit_with_views(&views, |it| it.commit_edit(from, &to, &edit.step))? {
                Ok(index) => {
                    if let Some(warning) = of_older_releases(from, &to).filter(|_| self.is_shared())
                    {
                        self.warn(warning);
                    }
                    if let Some(explicit) = &mut self.explicit {
                        explicit.made.extend(made);
                    }
                    self.last_commit = Some(index);
                    return Ok(true);
                }
                Err(SchemaChangeError::Stale) => {
                    std::thread::park_timeout(Duration::from_millis(5))
                }
                Err(error) => return Err(error.into()),
            }
        }
        Err(SchemaChangeError::Stale.into())
    }

    /// False if only this process can ever see the data, which no other release can meet then.
    fn is_shared(&self) -> bool {
        let database = &self.database;
        !database.is_private() || database.health().storage != StorageState::Memory
    }

    /// A new index goes without its suffix while the first one would shut out a node or guest.
    fn commit_edit(
        &mut self,
        from: &Dictionary,
        to: &Dictionary,
        step: &Step,
    ) -> Result<Index, SchemaChangeError> {
        let is_first = to.has_key_suffixes() && !from.has_key_suffixes();
        match (self.commit_schema(from, to, None), step) {
            (Err(SchemaChangeError::Unsupported { .. }), Step::AddIndex { .. }) if is_first => {
                let index = self.commit_schema(from, &to.without_key_suffixes(), None)?;
                self.warn(
                    "the index was created without its table's key at the end, because a node is \
                     not connected, or a node or guest has an older release. For a queue, run \
                     ALTER INDEX ... REBUILD later",
                );
                Ok(index)
            }
            (result, _) => result,
        }
    }

    /// A change of the schema ends the snapshots before it, so the transaction could not commit.
    fn expect_no_snapshot(&self) -> Result<(), Error> {
        let message = if self.explicit.as_ref().is_some_and(|explicit| explicit.is_read_only()) {
            "cannot change the schema: the transaction is read-only"
        } else if self.context.open.borrow().is_some() {
            "cannot change the schema in a transaction that has read or written a table. Run \
             COMMIT or ROLLBACK first"
        } else {
            return Ok(());
        };
        Err(Error::new(ErrorKind::Transaction, message))
    }

    fn edit_of(
        &self,
        tree: &Tree<'_>,
        dictionary: &Dictionary,
        told: &mut Vec<String>,
        views: &mut Vec<View>,
    ) -> Result<Option<Edit>, Error> {
        let (sql, rules) = clauses::split(tree)?;
        let (sql, form) = indexes::split(sql, tree)?;
        let catalog = self.catalog_for(tree)?;
        let (mut statement, facts) =
            catalog.compile(&sql).map_err(|error| error.with_file(self.database()))?;
        // IF EXISTS and IF NOT EXISTS may leave nothing to do.
        let Some(definition) = facts.definition else {
            let is_conditional = !facts.defines_temporary && tree.has_word("EXISTS");
            let unknown = || Error::refused("this statement is not available");
            return if is_conditional { Ok(None) } else { Err(unknown()) };
        };
        if matches!(&definition, Definition::CreateTable(name) if self.tables.find(name).is_some())
        {
            return Ok(None);
        }
        check_words(tree, self.wants_foreign_keys)?;
        if let Definition::AlterTable(name) = &definition {
            expiry::check_drop(self.changeable(name)?, tree)?;
        }
        statement
            .step()
            .map_err(|error| error.instead_of(ErrorKind::Value, ErrorKind::Statement))?;
        let scratch = Scratch { catalog: &catalog, dictionary };
        let (class, step) = match definition {
            Definition::CreateTable(name) => {
                let has_autoid = tree.has_word("AUTOINCREMENT");
                let (class, mut marks) = (new_name(&name)?, Marks::new(None));
                let (fields, indexes) = scratch.members(&name, has_autoid, &mut marks)?;
                *told = [warnings(tree, &name), marks.warnings(&name)].concat();
                let rules = expiry::with_fields(rules, |name| {
                    fields.iter().map(|field| &field.name).find(|it| it.eq_ignore_ascii_case(name))
                })?;
                (class, Step::Create { fields, indexes, marked: marks.fields, rules })
            }
            Definition::DropTable(name) => {
                (self.changeable(&name)?.class().name.clone(), Step::Drop)
            }
            Definition::AlterTable(name) => {
                let table = self.changeable(&name)?;
                let mut marks = Marks::new(Some(table.class()));
                let step = alteration(&scratch, table, &tree.tokens, &mut marks)?;
                *told = [warnings(tree, &name), marks.warnings(&name)].concat();
                let Some(step) = step else { return Ok(None) };
                *views = self.renamed_views(&catalog, table, &step)?;
                (table.class().name.clone(), step)
            }
            Definition::CreateIndex { table, index } => {
                let table = self.changeable(&table)?;
                let field = |name: &str| {
                    table.column(name).map_or(name, |at| &table.field(at).name).to_owned()
                };
                let index = scratch.index(&table.name, &index, field)?.with_form(form);
                check_address(table, &index, form)?;
                *told = warnings(tree, &table.name);
                (table.class().name.clone(), Step::AddIndex { index, suffix: key_name(table) })
            }
            Definition::DropIndex { table, index } => {
                let table = self.changeable(&table)?;
                (table.class().name.clone(), Step::DropIndex { name: index_name(table, &index) })
            }
        };
        Ok(Some(Edit { class, step }))
    }

    fn edit_of_rebuild(&mut self, name: &str) -> Result<Option<Edit>, Error> {
        let found = self.tables.all.iter().find_map(|table| {
            Some((table, table.indexes.iter().position(|it| it.name.eq_ignore_ascii_case(name))?))
        });
        let unknown = || Error::new(ErrorKind::Statement, format!("no such index: {name}"));
        let (table, at) = found.ok_or_else(unknown)?;
        let class = self.changeable(&table.name)?.class();
        if let Some(suffix) = key_name(table).filter(|_| can_get_suffix(table, at)) {
            let step = Step::RebuildIndex { name: class.indexes[at].name.clone(), suffix };
            return Ok(Some(Edit { class: class.name.clone(), step }));
        }
        if table.dictionary.key_suffix(&class.indexes[at]).is_none() {
            self.warn(&format!(
                "the index {name} is unchanged: REBUILD adds a table's integer primary key only to \
                 a plain index that is not unique and lacks that column"
            ));
        }
        Ok(None)
    }

    fn edit_of_rules(&self, name: &str, rules: Vec<Rule>) -> Result<Edit, Error> {
        // A temporary table may hide the class.
        let query = self.main.compile(&format!("SELECT * FROM {}", quote_name(name)));
        let failed = |error: Error| self.context.failure.take().unwrap_or(error.at(None));
        if query.map_err(failed)?.1.uses_temporary {
            return Err(expiry::temporary());
        }
        let table = self.changeable(name)?;
        let rules =
            expiry::with_fields(rules, |name| Some(&table.field(table.column(name)?).name))?;
        Ok(Edit { class: table.class().name.clone(), step: Step::SetRules(rules) })
    }

    fn changeable(&self, name: &str) -> Result<&Table, Error> {
        let table = self.tables.find(name).filter(|table| !table.is_internal());
        table.map(|table| &**table).ok_or_else(|| internal_name(name))
    }

    /// False if the table exists.
    fn create_from_query(
        &mut self,
        sql: &str,
        start: usize,
        values: &[SqlValue<'_>],
        told: &mut Vec<String>,
    ) -> Result<bool, Error> {
        let head = format!("{} SELECT 1", &sql[..start]);
        let name = |session: &mut Session| match session.catalog()?.compile(&head)?.1.definition {
            Some(Definition::CreateTable(name)) if session.tables.find(&name).is_none() => {
                new_name(&name).map(Some)
            }
            _ => Ok(None),
        };
        let Some(class) = name(self)? else { return Ok(false) };
        self.expect_no_snapshot()?;
        let result = self.query(&sql[start..], values).and_then(|rows| {
            let types = rows
                .session()
                .cache
                .current()
                .types
                .iter()
                .cloned()
                .chain(std::iter::repeat(Ty::Unknown));
            let columns: Vec<_> = rows.columns().iter().cloned().zip(types).collect();
            Ok((columns, rows.into_vec()?))
        });
        self.rollback_engine();
        let (columns, rows) = result.map_err(|error| error.moved_by(start))?;
        let database = self.database.clone();
        let mut marks = Marks::new(None);
        let (fields, rows) = typed(database.dictionary(), &columns, rows, &mut marks, told)?;
        told.extend(marks.warnings(&class));
        let step = Step::Create {
            fields: fields.clone(),
            indexes: vec![],
            marked: marks.fields,
            rules: vec![],
        };
        let is_made = self.change_schema(|session, _, _| {
            Ok(name(session)?.map(|class| Edit { class, step: step.clone() }))
        })?;
        if is_made {
            self.fill(&class, &fields, &rows)?;
        }
        Ok(is_made)
    }

    /// Gives a new table its rows in a commit of their own, or drops it again.
    fn fill(&mut self, class: &str, fields: &[FieldDef], rows: &[Vec<Value>]) -> Result<(), Error> {
        let names: Vec<&str> = fields.iter().map(|field| field.name.as_str()).collect();
        let filled = self
            .database
            .connect_internal()
            .map_err(engine)?
            .transact_committed(Isolation::Snapshot, |transaction| {
                transaction.insert_many(class, &names, rows).map(drop)
            });
        let made = self.explicit.as_mut().and_then(|explicit| explicit.made.last_mut());
        let error = match filled {
            Ok(((), committed)) => {
                if let Some(Made::Table { rows: fingerprint, .. }) = made {
                    *fingerprint = rows.iter().fold(0, |sum, row| with_row(sum, row));
                }
                self.last_commit = Some(committed.index);
                return Ok(());
            }
            Err(error) => Error::from(error),
        };
        let empty = Made::Table { class: class.to_owned(), rows: 0 };
        if error.kind() != ErrorKind::InDoubt && self.undo(&[empty]).is_ok() {
            self.explicit.as_mut().and_then(|explicit| explicit.made.pop());
            return Err(error);
        }
        Err(error.with_note(&format!("the table {class} was created nevertheless")))
    }
}

/// Refuses a prefix index on a signed address. The schema's own refusal names no types of SQL.
fn check_address(table: &Table, index: &NewIndex, form: IndexForm) -> Result<(), Error> {
    let ty = |part: &(String, bool)| table.column(&part.0).map(|at| &table.columns[at].ty);
    match index.parts.iter().map(ty).collect::<Vec<_>>()[..] {
        [Some(Type::Signed(_))]
        | [.., Some(Type::Signed(_)), Some(Type::Signed(_) | Type::Unsigned(_))]
            if form == IndexForm::Prefix =>
        {
            let message = "a prefix index must end with TEXT, a BLOB, or an address and its prefix \
                           length. Declare an address as UINT4 or BLOB, not INTEGER";
            Err(Error::new(ErrorKind::Statement, message))
        }
        _ => Ok(()),
    }
}

fn new_name(name: &str) -> Result<String, Error> {
    match is_internal(name) || is_catalog(name) {
        true => Err(internal_name(name)),
        false => Ok(name.to_owned()),
    }
}

fn internal_name(name: &str) -> Error {
    Error::refused(format!("{name:?} is an internal table and is read-only in SQL"))
}

/// The difference that `ALTER TABLE` has made in the catalog; none for a rename to the same name.
fn alteration(
    scratch: &Scratch<'_>,
    table: &Table,
    tokens: &[Token<'_>],
    marks: &mut Marks,
) -> Result<Option<Step>, Error> {
    if let Some(new) = tokens.last().and_then(Token::name)
        && !scratch.has_table(&table.name)?
    {
        return Ok(Some(Step::Rename { new: new_name(&new)? }));
    }
    let now = scratch.columns(&table.name)?;
    let is_rename = |token: &Token<'_>| token.is("RENAME");
    if let Some(added) = now.get(table.visible) {
        let field = scratch.field(added, marks)?;
        if field.defaults_to_now() {
            return Err(Error::refused(
                "a new column cannot default to the current time, because existing rows would have \
                 no value. Add it without DEFAULT",
            ));
        }
        return Ok(Some(Step::AddField { field, marked: marks.fields.clone() }));
    }
    let is_gone = |at: &usize| now.iter().all(|column| column.name != table.columns[*at].name);
    match (0..table.visible).find(is_gone).map(|at| (at, table.field(at).name.clone())) {
        Some((_, name)) if now.len() < table.visible => Ok(Some(Step::DropField { name })),
        Some((at, name)) => Ok(Some(Step::RenameField { name, new: now[at].name.clone() })),
        None if tokens.iter().any(is_rename) && !tokens[1..].iter().any(|it| it.is("ALTER")) => {
            Ok(None)
        }
        None => Err(Error::refused(
            "ALTER TABLE can only add, drop and rename. For other changes, copy the rows to a new \
             table",
        )),
    }
}

/// The fields for the result of a query, and its rows as their values.
fn typed(
    dictionary: &Dictionary,
    columns: &[(Column, Ty)],
    rows: Vec<OwnedRow>,
    marks: &mut Marks,
    told: &mut Vec<String>,
) -> Result<(Vec<FieldDef>, Vec<Vec<Value>>), Error> {
    let mut fields: Vec<FieldDef> = Vec::new();
    for (at, (column, ty)) in columns.iter().enumerate() {
        let name = column.name.clone();
        if fields.iter().any(|field| field.name.eq_ignore_ascii_case(&name)) {
            let error = Error::refused(format!("two columns have the name {name}"));
            return Err(error.with_note("rename one of them with AS"));
        }
        let declared = match &column.field_type {
            Some(Type::Autoid) => Some(Type::Unsigned(8)),
            // The record may be gone, and the engine takes no new reference to such a one.
            Some(Type::Ref(_)) => Some(Type::String),
            Some(ty) => Some(ty.clone()),
            None => column.declared_type.as_deref().and_then(field_type),
        };
        let values = rows.iter().map(|row| &row[at]);
        let has = |is_it: fn(&SqlValue<'_>) -> bool| values.clone().any(is_it);
        let found = type_of(ty, &values).unwrap_or_else(|| {
            if declared.is_none() {
                told.push(format!(
                    "the column {name} becomes TEXT, because its type cannot be inferred. Choose a \
                     type with CAST"
                ));
            }
            Type::String
        });
        let field = |ty| FieldDef { name: name.clone(), ty, nullable: true, default: None };
        let rounded = |field: &FieldDef| {
            let doubles = values.clone().filter(|_| field.ty == Type::Double);
            let mut pairs =
                doubles.filter_map(|it| Some((it, to_value(dictionary, field, it).ok()?)));
            pairs.find_map(|(given, converted)| numeric::expect_exact(given, &converted).err())
        };
        let fits = |field: &FieldDef| {
            values.clone().all(|value| to_value(dictionary, field, value).is_ok())
                && rounded(field).is_none()
        };
        let declared = declared.map(field).filter(fits);
        let has_number = has(|value| matches!(value, SqlValue::Integer(_) | SqlValue::Real(_)));
        if declared.is_none() && found == Type::String && has_number {
            told.push(format!(
                "the column {name} has both text and numbers, so all its values are stored as text"
            ));
        }
        told.extend(ty.loss_in_table(&name).filter(|_| declared.is_none()));
        let field = declared.unwrap_or_else(|| field(found));
        if let Some(why) = rounded(&field) {
            return Err(misfit(&name, &why.to_string()));
        }
        let is_numeric = column.declared_type.as_deref().is_some_and(numeric::is_declared);
        if is_numeric && field.ty == Type::Double {
            marks.add(&name);
        }
        if let Some(declared) = column.declared_type.as_ref().filter(|_| field.ty == Type::String) {
            marks.add_text_type(&name, declared);
        }
        fields.push(field);
    }
    let convert = |row: OwnedRow| {
        row.iter().zip(&fields).map(|(value, field)| to_value(dictionary, field, value)).collect()
    };
    let rows = rows.into_iter().map(convert).collect::<Result<_, _>>()?;
    Ok((fields, rows))
}

/// The type that holds these values, or without any the type of their expression.
fn type_of<'v>(
    expression: &Ty,
    values: &(impl Iterator<Item = &'v SqlValue<'static>> + Clone),
) -> Option<Type> {
    let has = |is_it: fn(&SqlValue<'_>) -> bool| values.clone().any(is_it);
    Some(match expression.plain() {
        _ if has(|value| matches!(value, SqlValue::Blob(_))) => Type::Binary(None),
        _ if has(|value| matches!(value, SqlValue::Text(_))) => Type::String,
        _ if has(|value| matches!(value, SqlValue::Real(_))) => Type::Double,
        _ if has(|value| matches!(value, SqlValue::Integer(_))) => Type::Signed(8),
        Ty::Integer => Type::Signed(8),
        Ty::Real => Type::Double,
        Ty::Text => Type::String,
        Ty::Blob => Type::Binary(None),
        _ => return None,
    })
}

impl From<SchemaChangeError> for Error {
    fn from(error: SchemaChangeError) -> Error {
        let kind = match &error {
            SchemaChangeError::Stale => ErrorKind::Conflict,
            SchemaChangeError::InDoubt { .. } => ErrorKind::InDoubt,
            SchemaChangeError::Evolve(EvolveError::NotUnique { .. }) => ErrorKind::Constraint,
            _ => ErrorKind::Schema,
        };
        Error::new(kind, error.to_string()).caused_by(error)
    }
}
