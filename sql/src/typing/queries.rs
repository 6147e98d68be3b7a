//! Reads statements and queries, and finds the column behind a name.

use std::rc::Rc;

use super::comparisons::mixture;
use super::expressions::{Expression, Form};
use super::{Origin, Ty, Typer, UNCONVERTED};
use crate::SqlValue;
use crate::tables::Table;
use crate::tokens::{Kind, Token, Tokens};

/// SQLite gives a UNION the collation of its first part.
const TIMES_BEFORE_TEXT: &str = "this UNION treats different texts for the same time as equal, \
    because its first SELECT has a date or time in that column. To keep them distinct, put the \
    SELECT with the text first";

/// The words that end a list of results or a table, and so are no alias.
const CLAUSES: &[&str] = &[
    "FROM",
    "WHERE",
    "GROUP",
    "HAVING",
    "ORDER",
    "LIMIT",
    "UNION",
    "EXCEPT",
    "INTERSECT",
    "ON",
    "USING",
    "SET",
    "RETURNING",
    "NOT",
    "INDEXED",
];
const JOINS: &[&str] = &["JOIN", "NATURAL", "LEFT", "RIGHT", "FULL", "OUTER", "INNER", "CROSS"];
pub(super) const QUERIES: &[&str] = &["SELECT", "VALUES", "WITH"];

/// The columns of `json_each` and `json_tree`.
const JSON_COLUMNS: [&str; 8] = ["key", "value", "type", "atom", "id", "parent", "fullkey", "path"];

/// The columns of a table or of a query's result.
#[derive(Clone, Default)]
pub(super) struct Relation {
    /// The literals among a query's results, by their positions.
    constants: Vec<(usize, SqlValue<'static>)>,
    /// Likewise, the results that are spelled out.
    expressions: Vec<(usize, Expression)>,
    class: Option<Rc<Table>>,
    /// Those behind the columns of the class.
    columns: Vec<(String, Ty)>,
    /// It may have further columns, anywhere among these.
    is_partial: bool,
    /// The token of a parameter that is its only column.
    pub(super) parameter: Option<usize>,
}

/// The tables of one query by their aliases. Its results come last, without an alias.
#[derive(Default)]
pub(super) struct Scope {
    tables: Vec<(String, Relation)>,
    /// The columns that `*` leaves out for `USING` or `NATURAL`, with the position of their table.
    merged: Vec<(usize, String)>,
}

impl Relation {
    fn unknown() -> Relation {
        Relation { is_partial: true, ..Relation::default() }
    }

    fn untyped(names: impl IntoIterator<Item = String>) -> Relation {
        let columns = names.into_iter().map(|name| (name, Ty::Unknown)).collect();
        Relation { columns, ..Relation::default() }
    }

    /// The columns of `*`.
    fn all(&self) -> impl Iterator<Item = (String, Ty)> {
        let fields = self.class.iter().flat_map(|table| {
            (0..table.visible)
                .map(|at| (table.columns[at].name.clone(), Ty::Column(Rc::clone(table), at)))
        });
        fields.chain(self.columns.iter().cloned())
    }

    pub(super) fn types(&self) -> Option<Vec<Ty>> {
        (!self.is_partial).then(|| self.all().map(|(_, ty)| ty).collect())
    }

    fn find(&self, name: &str) -> Option<Ty> {
        let field = self.class.as_ref().and_then(|table| {
            let at = table.columns.iter().position(|it| it.name.eq_ignore_ascii_case(name))?;
            Some(Ty::Column(Rc::clone(table), at))
        });
        field.or_else(|| {
            Some(self.columns.iter().find(|it| it.0.eq_ignore_ascii_case(name))?.1.clone())
        })
    }

    fn renamed(self, names: &[String]) -> Relation {
        if names.is_empty() {
            return self;
        }
        let mut renamed = Relation::untyped(names.iter().cloned());
        let types = self.types().unwrap_or_default();
        renamed.parameter = self.parameter;
        renamed.columns.iter_mut().zip(types).for_each(|(column, ty)| column.1 = ty);
        renamed
    }

    fn unite(&mut self, other: &Relation) {
        let mut others = other.types().filter(|_| !self.is_partial).into_iter().flatten();
        let constants = std::mem::take(&mut self.constants);
        self.parameter = self.parameter.or(other.parameter);
        for (at, (_, ty)) in self.columns.iter_mut().enumerate() {
            let theirs = others.next().unwrap_or(Ty::Unknown);
            if constants.iter().any(|(place, value)| *place == at && theirs.holds(value)) {
                *ty = theirs;
            } else if !other
                .constants
                .iter()
                .any(|(place, value)| *place == at && ty.can_return(value))
            {
                // A column of text has values of its own, which spell nothing.
                let both = [&*ty, &theirs];
                let has_text = both.into_iter().filter_map(Ty::column).any(|it| it.is_text());
                *ty = if has_text { ty.clone().or(theirs) } else { mixture(both.into_iter()) };
            }
        }
    }
}

impl Typer<'_> {
    /// Returns the statement's result, or that of the query which it stores.
    pub(super) fn statement(&mut self) -> Option<Relation> {
        let _ = self.take("EXPLAIN") && self.take("QUERY PLAN");
        if self.sees(&["CREATE"]) {
            let word = self.tokens.iter().position(|it| it.depth == 0 && it.is("AS"))?;
            let names =
                self.tokens[..word].iter().filter(|it| it.depth == 1).filter_map(Token::name);
            let names: Vec<String> = names.collect();
            self.at = word + 1;
            return Some(self.query(None)?.renamed(&names));
        }
        self.with()?;
        if self.sees(QUERIES) { self.query(None) } else { self.write() }
    }

    fn write(&mut self) -> Option<Relation> {
        let is_insert = self.take_any(&["INSERT", "REPLACE"]);
        (is_insert || self.take_any(&["UPDATE", "DELETE"])).then_some(())?;
        if self.take("OR") {
            self.token()?;
        }
        self.take_any(&["INTO", "FROM"]);
        let (schema, name) = self.table_name()?;
        let target = self.stored_table(schema.as_deref(), &name);
        let alias = if self.take("AS") { self.name()? } else { name.clone() };
        if is_insert {
            let names = self.names()?;
            let targets: Vec<Ty> = match names.is_empty() {
                true => target.all().map(|(_, ty)| ty).collect(),
                false => names.iter().map(|it| target.find(it).unwrap_or(Ty::Unknown)).collect(),
            };
            self.writes_decimal = targets.iter().any(Ty::is_decimal);
            if self.sees(&["VALUES"]) {
                self.targets.clone_from(&targets);
            }
            if !self.take("DEFAULT VALUES") {
                for (at, value) in self.query(None)?.expressions {
                    targets.get(at).inspect(|column| self.assign(column, &value));
                }
            }
        }
        let mut tables = vec![(alias, target.clone())];
        tables.extend(is_insert.then(|| ("excluded".to_owned(), target.clone())));
        self.scopes.push(Scope { tables, merged: Vec::new() });
        while self.at < self.tokens.len() && !self.sees(&["RETURNING"]) {
            match self.token()? {
                word if word.is("SET") => drop(self.after_tables(|it| it.list(Self::assignment))?),
                word if word.is("WHERE") => drop(self.expression()?),
                _ => {}
            }
        }
        self.scopes = vec![Scope { tables: vec![(name, target)], merged: Vec::new() }];
        if self.take("RETURNING") { self.results() } else { Some(Relation::default()) }
    }

    fn assignment(&mut self) -> Option<Expression> {
        let mut columns = Vec::new();
        while !self.take("=") {
            let name = self.token()?.name();
            let target = &self.scopes.last()?.tables.first()?.1;
            columns.extend(name.map(|name| target.find(&name).unwrap_or(Ty::Unknown)));
        }
        let value = self.expression()?;
        let values =
            if let Form::Row(all) = &value.form { all } else { std::slice::from_ref(&value) };
        columns.iter().zip(values).for_each(|(column, value)| self.assign(column, value));
        Some(value)
    }

    fn with(&mut self) -> Option<()> {
        if !self.take("WITH") {
            return Some(());
        }
        self.take("RECURSIVE");
        let define = |it: &mut Self| {
            let (name, columns) = (it.name()?, it.names()?);
            while !it.token()?.is("(") {}
            let result = it.query(Some((&name, &columns)))?;
            it.named.push((name, result.renamed(&columns)));
            it.expect(")")
        };
        let (start, outer, edits) = (self.at, self.named.len(), self.edits.len());
        self.list(define)?;
        // A query may read one that follows it. Inner lists are read once, which bounds the time.
        if self.named[outer..].iter().any(|it| self.missed.contains(&it.0.to_ascii_lowercase())) {
            if self.depth > 1 {
                self.warnings.push(UNCONVERTED.to_owned());
            } else {
                self.at = start;
                self.edits.truncate(edits);
                self.list(define)?;
            }
        }
        Some(())
    }

    /// `own` has the names by which a recursive query reads itself.
    pub(super) fn query(&mut self, own: Option<(&str, &[String])>) -> Option<Relation> {
        self.nested(|it| {
            let outer = it.named.len();
            it.with()?;
            let mut result = it.arm()?;
            it.named.extend(
                own.map(|(name, columns)| (name.to_owned(), result.clone().renamed(columns))),
            );
            while it.sees(&["UNION", "EXCEPT", "INTERSECT"]) {
                let is_union = it.token()?.is("UNION");
                it.has_union = true;
                it.take("ALL");
                let mut arm = it.arm()?;
                it.share_decimals(&mut result, &arm);
                it.share_decimals(&mut arm, &result);
                if is_union {
                    let is_text = |ty: &Ty| ty.column().is_some_and(|it| it.is_text());
                    if result.all().zip(arm.all()).any(|(a, b)| a.1.is_temporal() && is_text(&b.1))
                    {
                        it.warnings.push(TIMES_BEFORE_TEXT.to_owned());
                    }
                    result.unite(&arm);
                } else {
                    it.compare_arms(&result, &arm);
                }
            }
            it.named.truncate(outer);
            Some(result)
        })
    }

    /// Makes decimals of the numbers that stand where another arm has a decimal.
    fn share_decimals(&mut self, arm: &mut Relation, other: &Relation) {
        for (at, value) in &arm.expressions {
            let is_number = !matches!(value.ty.plain(), Ty::Text | Ty::Blob | Ty::Null);
            let is_wanted = other.columns.get(*at).is_some_and(|it| it.1.is_decimal());
            if is_number && is_wanted && !arm.columns[*at].1.is_decimal() {
                self.enclose_number(value);
                arm.columns[*at].1 = Ty::Decimal;
                arm.constants.retain(|it| it.0 != *at);
            }
        }
    }

    /// `EXCEPT` and `INTERSECT` return values of the left side, so only the right is converted.
    fn compare_arms(&mut self, left: &Relation, right: &Relation) {
        let Some((lefts, rights)) = left.types().zip(right.types()) else { return };
        for (at, (ty, other)) in lefts.into_iter().zip(rights).enumerate() {
            let is_typed = ty.column().is_some_and(|column| !column.is_text());
            match right.expressions.iter().find(|it| it.0 == at).filter(|_| is_typed) {
                Some((_, value)) => {
                    self.convert_for(&Expression { ty, form: Form::Other, ..*value }, [value]);
                }
                None => self.compare_unconverted(&ty, &other, "EXCEPT or INTERSECT"),
            }
        }
    }

    fn arm(&mut self) -> Option<Relation> {
        self.scopes.push(Scope::default());
        let result = if self.take("VALUES") {
            self.values()?
        } else {
            self.expect("SELECT")?;
            self.take_any(&["DISTINCT", "ALL"]);
            self.after_tables(Self::results)?
        };
        self.scopes.last_mut()?.tables.push((String::new(), result.clone()));
        for clause in ["WHERE", "GROUP BY", "HAVING", "WINDOW", "ORDER BY", "LIMIT", "OFFSET"] {
            match self.take(clause) {
                true if clause == "WINDOW" => {
                    drop(self.list(|it| it.name().and(it.expect("AS (")).and(it.window()))?)
                }
                true => drop(self.list(Self::ordered)?),
                false => {}
            }
        }
        self.scopes.pop();
        Some(result)
    }

    fn values(&mut self) -> Option<Relation> {
        let (mut result, targets) = (Relation::default(), std::mem::take(&mut self.targets));
        loop {
            let row = self.expression()?;
            let items = if let Form::Row(items) = &row.form {
                &items[..]
            } else {
                std::slice::from_ref(&row)
            };
            for (column, item) in targets.iter().zip(items) {
                // A row of one value needs its parentheses.
                let inner = usize::from(!matches!(row.form, Form::Row(_)));
                self.assign(
                    column,
                    &Expression { from: item.from + inner, to: item.to - inner, ..item.clone() },
                );
            }
            let new = (result.columns.len()..items.len())
                .map(|at| (format!("column{}", at + 1), Ty::Null));
            result.columns.extend(new);
            for ((_, ty), item) in result.columns.iter_mut().zip(items) {
                *ty = ty.clone().or(item.ty.clone());
            }
            result.parameter = row.parameter();
            if !self.take(",") {
                return Some(result);
            }
        }
    }

    /// Reads the tables of a later `FROM`, and then what stands before it.
    fn after_tables<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let (start, tokens) = (self.at, self.tokens);
        let depth = tokens.get(start)?.depth;
        let from = (start..tokens.len())
            .take_while(|at| tokens[*at].depth >= depth)
            .filter(|at| tokens[*at].depth == depth)
            .take_while(|at| !tokens[*at].is_any(&["WHERE", "UNION", "EXCEPT", "INTERSECT"]))
            .find(|at| tokens[*at].is("FROM") && !tokens[at - 1].is("DISTINCT"));
        let Some(from) = from else { return read(self) };
        self.at = from + 1;
        self.tables()?;
        let end = std::mem::replace(&mut self.at, start);
        read(self).inspect(|_| self.at = end)
    }

    fn results(&mut self) -> Option<Relation> {
        let mut result = Relation::default();
        loop {
            let is_qualified =
                matches!(&self.tokens[self.at..], [_, dot, all, ..] if dot.is(".") && all.is("*"));
            let only = if is_qualified { self.name().filter(|_| self.take(".")) } else { None };
            if self.take("*") {
                let before = result.columns.len();
                self.scopes.last()?.expand(only.as_deref(), &mut result);
                self.charge(&result.columns[before..])?;
            } else {
                let value = self.expression()?;
                let own = if let Form::Column { name, .. } = value.form {
                    self.tokens[name].name()
                } else {
                    None
                };
                result.parameter = value.parameter().filter(|_| result.columns.is_empty());
                result.constants.extend(self.constant(&value).map(|it| (result.columns.len(), it)));
                result.expressions.push((result.columns.len(), value.clone()));
                result.columns.push((self.alias().or(own).unwrap_or_default(), value.ty));
            }
            if !self.take(",") {
                return Some(result);
            }
        }
    }

    fn alias(&mut self) -> Option<String> {
        let is_window = self.sees(&["WINDOW"]) && self.sees_ahead(2, &["AS"]);
        let is_other =
            self.tokens.get(self.at)?.kind == Kind::Sign || self.sees(CLAUSES) || self.sees(JOINS);
        if self.take("AS") || !(is_other || is_window) { self.name() } else { None }
    }

    /// Adds the tables behind `FROM` to the scope.
    fn tables(&mut self) -> Option<()> {
        let mut is_natural = false;
        loop {
            self.table()?;
            let shared = if self.take("USING") { self.names()? } else { Vec::new() };
            for (left, right) in self.scopes.last_mut()?.merge(shared, is_natural) {
                self.compare_unconverted(&left, &right, "USING or NATURAL");
            }
            let is_upsert = self.sees_ahead(1, &["CONFLICT"]) && self.sees_ahead(2, &["(", "DO"]);
            if !is_upsert && self.take("ON") {
                self.expression()?;
            }
            is_natural = self.sees(&["NATURAL"]);
            if !self.take(",") && !self.sees(JOINS) {
                return Some(());
            }
            while self.sees(JOINS) && !self.token()?.is("JOIN") {}
        }
    }

    fn table(&mut self) -> Option<()> {
        let (name, relation) = if !self.take("(") {
            self.named_table()?
        } else if self.sees(QUERIES) {
            let beside = self.scopes.pop()?; // which it cannot see
            let result = self.query(None)?;
            self.scopes.push(beside);
            self.expect(")")?;
            (String::new(), result)
        } else {
            let first = self.scopes.last()?.tables.len();
            self.nested(Self::tables)?;
            self.expect(")")?;
            let Some(alias) = self.alias() else { return Some(()) };
            let joined = self.scopes.last()?.tables[first..].iter().flat_map(|it| it.1.all());
            let columns = Vec::from_iter(joined);
            self.charge(&columns)?;
            (alias, Relation { columns, ..Relation::unknown() })
        };
        let alias = self.alias().unwrap_or(name);
        if !self.take("NOT INDEXED") && self.take("INDEXED BY") {
            self.name()?;
        }
        self.scopes.last_mut()?.tables.push((alias, relation));
        Some(())
    }

    /// A table or a function of tables, with its name.
    pub(super) fn named_table(&mut self) -> Option<(String, Relation)> {
        let (schema, name) = self.table_name()?;
        let arguments = if self.take("(") { self.arguments()? } else { Vec::new() };
        let named =
            self.named.iter().rfind(|it| schema.is_none() && it.0.eq_ignore_ascii_case(&name));
        let named = named.map(|it| it.1.clone());
        let mut relation = named.unwrap_or_else(|| self.stored_table(schema.as_deref(), &name));
        self.charge(&relation.columns)?;
        if let [Expression { form: Form::Literal(at) | Form::Parameter(at), .. }] = arguments[..] {
            let items = relation.columns.iter_mut().filter(|it| it.0 == "value" || it.0 == "atom");
            items.for_each(|it| it.1 = Ty::Given(Origin::List(at)));
        }
        Some((name, relation))
    }

    /// Counts a copy of these columns. `None` if the statement has to end.
    fn charge(&mut self, columns: &[(String, Ty)]) -> Option<()> {
        let bytes = columns.iter().map(|(name, _)| size_of::<(String, Ty)>() + name.len());
        // Each reference to a temporary view reads its text again, which can take very long.
        let is_interrupted = self.session.has_temporary && self.session.context.interrupt.is_due();
        let charged = match is_interrupted {
            true => Err(crate::Error::interrupted()),
            false => self.meter.add(bytes.sum::<usize>() as u64),
        };
        charged.map_err(|error| self.refusal = Some(error)).ok()
    }

    fn table_name(&mut self) -> Option<(Option<String>, String)> {
        let first = self.name()?;
        Some(if self.take(".") { (Some(first), self.name()?) } else { (None, first) })
    }

    /// The names in parentheses, if those come next.
    fn names(&mut self) -> Option<Vec<String>> {
        if self.take("(") {
            self.list(Self::name).filter(|_| self.take(")"))
        } else {
            Some(Vec::new())
        }
    }

    fn stored_table(&mut self, schema: Option<&str>, name: &str) -> Relation {
        let may_be_temporary = schema.is_none_or(|it| !it.eq_ignore_ascii_case("main"));
        if may_be_temporary
            && self.session.has_temporary
            && let Some(found) = self.temporary(name)
        {
            return found;
        }
        match self.session.tables.find_read(name) {
            Some(table) => {
                let distance = table.nearest.iter().map(|_| ("distance".to_owned(), Ty::Real));
                Relation {
                    class: Some(Rc::clone(table)),
                    columns: distance.collect(),
                    ..Relation::default()
                }
            }
            None if ["json_each", "json_tree"].iter().any(|it| it.eq_ignore_ascii_case(name)) => {
                let columns =
                    JSON_COLUMNS.map(|name| (name.to_owned(), Ty::Given(Origin::OtherJson))).into();
                Relation { columns, ..Relation::default() }
            }
            None => {
                self.missed.insert(name.to_ascii_lowercase());
                Relation::unknown()
            }
        }
    }

    fn temporary(&mut self, name: &str) -> Option<Relation> {
        const FIND: &str =
            "SELECT sql FROM temp.sqlite_master WHERE name = ? COLLATE NOCASE AND type <> 'index'";
        let main = &self.session.main;
        let sql: String = main.trusted(|it| it.query_row(FIND, [name], |row| row.get(0))).ok()?;
        if !sql.starts_with("CREATE VIEW") {
            let all = format!("SELECT * FROM temp.{}", crate::quote_name(name));
            let read = main.trusted(|it| {
                Ok(Relation::untyped(
                    it.prepare(&all)?.column_names().into_iter().map(str::to_owned),
                ))
            });
            return Some(read.unwrap_or_else(|_| Relation::unknown()));
        }
        let tokens: Vec<_> = Tokens::new(&sql).collect();
        let mut view = Typer::new(self.session, &tokens, self.depth);
        let result = view.statement();
        self.has_union |= view.has_union;
        let mut result = result.unwrap_or_else(Relation::unknown);
        // An origin would point into the view's own text.
        let given = result.columns.iter_mut().filter(|it| matches!(it.1, Ty::Given(_)));
        given.for_each(|it| it.1 = Ty::Given(Origin::OtherJson));
        Some(result)
    }

    /// The type of a column, and whether a class has it; none if no table has.
    pub(super) fn resolve(&self, table: Option<&str>, name: &str) -> Option<(Ty, bool)> {
        self.scopes.iter().rev().find_map(|scope| {
            let mut tables = scope
                .tables
                .iter()
                .filter(|it| table.is_none_or(|table| it.0.eq_ignore_ascii_case(table)));
            let found =
                tables.clone().find_map(|it| Some((it.1.find(name)?, it.1.class.is_some())));
            found.or_else(|| tables.any(|it| it.1.is_partial).then_some((Ty::Unknown, false)))
        })
    }
}

impl Scope {
    /// Notes the columns that the last table shares with those before it. Returns their types.
    fn merge(&mut self, mut shared: Vec<String>, is_natural: bool) -> Vec<(Ty, Ty)> {
        let Some(((_, last), before)) = self.tables.split_last() else { return Vec::new() };
        if is_natural {
            let names = last.all().map(|(name, _)| name);
            shared.extend(names.filter(|name| before.iter().any(|it| it.1.find(name).is_some())));
        }
        let types =
            |name: &String| before.iter().find_map(|it| it.1.find(name)).zip(last.find(name));
        let pairs = shared.iter().filter_map(types).collect();
        self.merged.extend(shared.into_iter().map(|name| (before.len(), name)));
        pairs
    }

    /// Adds the columns of `*`, or of `only.*`.
    fn expand(&self, only: Option<&str>, result: &mut Relation) {
        for (at, (alias, table)) in self.tables.iter().enumerate() {
            let is_merged = |name: &str| {
                self.merged.iter().any(|it| it.0 == at && it.1.eq_ignore_ascii_case(name))
            };
            if only.is_none_or(|only| alias.eq_ignore_ascii_case(only)) {
                result.columns.extend(table.all().filter(|it| only.is_some() || !is_merged(&it.0)));
                result.is_partial |= table.is_partial;
            }
        }
    }
}
