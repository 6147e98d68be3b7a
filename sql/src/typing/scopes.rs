//! The tables that a query can see, and the column behind a name.

use std::rc::Rc;

use super::expressions::Expression;
use super::{Bound, Origin, Other, Ty, Typer};
use crate::Error;
use crate::syntax::{ExprId, Join, SourceId, SourceKind, Tree};
use crate::tables::Table;
use quorate::schema::Type;

/// The columns of `json_each` and `json_tree`.
const JSON_COLUMNS: [&str; 8] = ["key", "value", "type", "atom", "id", "parent", "fullkey", "path"];

/// A column of a table or of a query's result.
#[derive(Clone)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) ty: Ty,
    /// Its place in [`Typer::definitions`], if it may hold an open number.
    pub(super) definition: Option<usize>,
    /// A column of text keeps its affinity through a query. The result of a function has none.
    pub(super) has_text_affinity: bool,
    /// Only within its query: the expressions that give it, which `*` lacks.
    pub(super) values: Vec<Expression>,
    /// Likewise, the column of a class that it is.
    pub(super) bound: Option<Bound>,
    /// Likewise, `ORDER BY` prefers it to a column of the same name.
    pub(super) is_alias: bool,
    /// Likewise, the name of its table if it comes from `*`.
    pub(super) qualifier: String,
}

/// The columns of a table or of a query's result.
#[derive(Clone, Default)]
pub(super) struct Relation {
    class: Option<(Rc<Table>, SourceId)>,
    /// Those behind the columns of the class.
    pub(super) fields: Vec<Field>,
    /// It may have further columns, anywhere among these.
    pub(super) is_partial: bool,
    /// The token of a parameter that is its only column.
    pub(super) parameter: Option<usize>,
}

/// The tables of one query by their aliases. Its results come last, without an alias.
#[derive(Default)]
pub(super) struct Scope {
    pub(super) tables: Vec<(String, Relation)>,
    /// The columns that `*` leaves out for `USING` or `NATURAL`, with the position of their table.
    merged: Vec<(usize, String)>,
}

/// The column behind a name.
pub(super) struct Found {
    pub(super) ty: Ty,
    pub(super) is_stored: bool,
    pub(super) has_text_affinity: bool,
    pub(super) bound: Option<Bound>,
    pub(super) definition: Option<usize>,
    /// The result that the name is an alias of.
    pub(super) result: Option<ExprId>,
}

impl Found {
    pub(super) fn of(ty: Ty) -> Found {
        Found {
            ty,
            is_stored: false,
            has_text_affinity: false,
            bound: None,
            definition: None,
            result: None,
        }
    }
}

impl Field {
    pub(super) fn new(name: impl Into<String>, ty: Ty) -> Field {
        Field {
            name: name.into(),
            ty,
            definition: None,
            has_text_affinity: false,
            values: Vec::new(),
            bound: None,
            is_alias: false,
            qualifier: String::new(),
        }
    }
}

impl Relation {
    pub(super) fn unknown() -> Relation {
        Relation { is_partial: true, ..Relation::default() }
    }

    pub(super) fn of(fields: impl IntoIterator<Item = Field>) -> Relation {
        Relation { fields: fields.into_iter().collect(), ..Relation::default() }
    }

    /// The columns of `*`.
    pub(super) fn all(&self) -> impl Iterator<Item = Field> {
        let of_class = self.class.iter().flat_map(|(table, source)| {
            (0..table.visible).map(|column| Field {
                bound: Some(Bound { source: *source, column }),
                has_text_affinity: table.columns[column].is_text(),
                ..Field::new(&table.columns[column].name, Ty::Column(Rc::clone(table), column))
            })
        });
        of_class.chain(self.fields.iter().cloned())
    }

    pub(super) fn types(&self) -> Option<Vec<Ty>> {
        let of_class = self.class.iter().flat_map(|(table, _)| {
            (0..table.visible).map(|column| Ty::Column(Rc::clone(table), column))
        });
        (!self.is_partial)
            .then(|| of_class.chain(self.fields.iter().map(|it| it.ty.clone())).collect())
    }

    pub(super) fn find(&self, name: &str) -> Option<Found> {
        if let Some((table, source)) = &self.class
            && let Some(column) =
                table.columns.iter().position(|it| it.name.eq_ignore_ascii_case(name))
        {
            let bound = Some(Bound { source: *source, column });
            return Some(Found {
                is_stored: true,
                has_text_affinity: table.columns[column].is_text(),
                bound,
                ..Found::of(Ty::Column(Rc::clone(table), column))
            });
        }
        let field = self.fields.iter().find(|it| it.name.eq_ignore_ascii_case(name))?;
        Some(Found {
            ty: field.ty.clone(),
            is_stored: self.class.is_some(),
            has_text_affinity: field.has_text_affinity,
            bound: field.bound,
            definition: field.definition,
            result: field.values.first().map(|value| value.id),
        })
    }

    /// The column that always has the value of the rowid.
    fn row_key(&self) -> Option<Bound> {
        let (table, source) = self.class.as_ref()?;
        let column = table.row_key?;
        let is_same = matches!(table.columns[column].ty, Type::Signed(_) | Type::Autoid);
        is_same.then_some(Bound { source: *source, column })
    }

    /// `names` are tokens, and none keep the names as they are.
    pub(super) fn renamed(mut self, tree: &Tree<'_>, names: &[usize]) -> Relation {
        if names.is_empty() {
            return self;
        }
        if std::mem::take(&mut self.is_partial) {
            self.fields.clear();
        }
        self.fields.resize(names.len(), Field::new("", Ty::Unknown));
        for (field, name) in self.fields.iter_mut().zip(names) {
            field.name = tree.name(*name).into_owned();
        }
        self
    }
}

impl Scope {
    pub(super) fn of(tables: Vec<(String, Relation)>) -> Scope {
        Scope { tables, merged: Vec::new() }
    }

    /// Notes the columns that the last table shares with those before it, and returns them.
    fn merge(&mut self, mut shared: Vec<String>, is_natural: bool) -> Vec<(Found, Found)> {
        let Some(((_, last), before)) = self.tables.split_last() else { return Vec::new() };
        if is_natural {
            let names = last.all().map(|field| field.name);
            shared.extend(names.filter(|name| before.iter().any(|it| it.1.find(name).is_some())));
        }
        let both =
            |name: &String| before.iter().find_map(|it| it.1.find(name)).zip(last.find(name));
        let pairs = shared.iter().filter_map(both).collect();
        self.merged.extend(shared.into_iter().map(|name| (before.len(), name)));
        pairs
    }

    /// After a RIGHT JOIN such a name may stand for the column of either table.
    fn is_shared(&self, name: &str) -> bool {
        self.merged.iter().any(|it| it.1.eq_ignore_ascii_case(name))
    }

    /// Adds the columns of `*`, or of `only.*`.
    pub(super) fn expand(&self, only: Option<&str>, result: &mut Relation) {
        for (at, (alias, table)) in self.tables.iter().enumerate() {
            let is_merged = |name: &str| {
                self.merged.iter().any(|it| it.0 == at && it.1.eq_ignore_ascii_case(name))
            };
            if only.is_none_or(|only| alias.eq_ignore_ascii_case(only)) {
                for mut field in table.all().filter(|it| only.is_some() || !is_merged(&it.name)) {
                    field.bound.take_if(|_| self.is_shared(&field.name));
                    field.qualifier.clone_from(alias);
                    result.fields.push(field);
                }
                result.is_partial |= table.is_partial;
            }
        }
    }
}

impl Typer<'_, '_> {
    pub(super) fn scope(&mut self) -> &mut Scope {
        self.scopes.last_mut().expect("each query has one")
    }

    /// Adds the tables of a `FROM` to the scope.
    pub(super) fn joins(&mut self, joins: &[Join]) -> Result<(), Error> {
        for join in joins {
            self.source(join.source)?;
            let shared = join.using.iter().map(|name| self.tree.name(*name).into_owned()).collect();
            for (left, right) in self.scope().merge(shared, join.is_natural) {
                [left.definition, right.definition].into_iter().for_each(|it| self.count_read(it));
                self.compare_unconverted(&left.ty, &right.ty, "USING or NATURAL");
            }
        }
        // A condition of an inner join may name a later table.
        joins.iter().filter_map(|join| join.on).try_for_each(|on| self.expression(on).map(drop))
    }

    fn source(&mut self, id: SourceId) -> Result<(), Error> {
        let source = &self.tree[id];
        let relation = match &source.kind {
            SourceKind::Table { .. } => self.named_table(id)?,
            SourceKind::Query(query) => {
                let beside = std::mem::take(self.scope()); // which it cannot see
                let result = self.query(*query)?;
                *self.scope() = beside;
                result
            }
            SourceKind::Joins(joins) => {
                let first = self.scope().tables.len();
                self.nested(|| (), |it| it.joins(joins))?;
                if source.alias.is_none() {
                    return Ok(());
                }
                let fields = self.scope().tables[first..].iter().flat_map(|it| it.1.all());
                let joined = Relation::of(fields.map(|field| Field { bound: None, ..field }));
                self.charge(&joined.fields)?;
                Relation { is_partial: true, ..joined }
            }
        };
        let alias = source.qualifier().map(|name| self.tree.name(name).into_owned());
        self.scope().tables.push((alias.unwrap_or_default(), relation));
        Ok(())
    }

    /// A table or a function of tables.
    pub(super) fn named_table(&mut self, id: SourceId) -> Result<Relation, Error> {
        let SourceKind::Table { schema, name, arguments } = &self.tree[id].kind else {
            return Ok(Relation::unknown());
        };
        let arguments = self.expressions(arguments.as_deref().unwrap_or_default())?;
        let name = self.tree.name(*name);
        let named =
            self.named.iter().rfind(|it| schema.is_none() && it.0.eq_ignore_ascii_case(&name));
        let mut relation = match named {
            Some((_, relation)) => relation.clone(),
            None => self.stored_table(id)?,
        };
        self.charge(&relation.fields)?;
        if let [only] = &arguments[..]
            && let Some(token) = only.token()
        {
            let items =
                relation.fields.iter_mut().filter(|it| it.name == "value" || it.name == "atom");
            items.for_each(|it| it.ty = Ty::Given(Origin::List(token)));
        }
        Ok(relation)
    }

    /// Counts a copy of these columns.
    pub(super) fn charge(&mut self, fields: &[Field]) -> Result<(), Error> {
        let bytes = fields.iter().map(|field| size_of::<Field>() + field.name.len());
        self.meter.add(bytes.sum::<usize>() as u64)
    }

    /// A table that no `WITH` defines.
    pub(super) fn stored_table(&mut self, id: SourceId) -> Result<Relation, Error> {
        let SourceKind::Table { schema, name, .. } = self.tree[id].kind else {
            return Ok(Relation::unknown());
        };
        let name = self.tree.name(name);
        match (self.around.other)(schema.map(|it| self.tree.name(it)).as_deref(), &name) {
            Some(Other::View(sql)) => return self.view(&sql),
            Some(Other::Table(None)) => return Ok(Relation::unknown()),
            Some(Other::Table(Some(names))) => {
                return Ok(Relation::of(names.into_iter().map(|it| Field::new(it, Ty::Unknown))));
            }
            None => {}
        }
        Ok(match self.around.tables.find_read(&name) {
            Some(table) => {
                self.bindings.classes[id.0] = Some(Rc::clone(table));
                let distance = table.nearest.iter().map(|_| Field::new("distance", Ty::Real));
                Relation { class: Some((Rc::clone(table), id)), ..Relation::of(distance) }
            }
            None if ["json_each", "json_tree"].iter().any(|it| it.eq_ignore_ascii_case(&name)) => {
                Relation::of(
                    JSON_COLUMNS.map(|name| Field::new(name, Ty::Given(Origin::OtherJson))),
                )
            }
            None => Relation::unknown(),
        })
    }

    fn view(&mut self, sql: &str) -> Result<Relation, Error> {
        // Each reference to a view reads its text again, which can take very long.
        if self.around.interrupt.is_due() {
            return Err(Error::interrupted());
        }
        let tree = Tree::parse(sql)?;
        let mut view = Typer::new(&tree, self.around, &[], self.depth + 1);
        let mut result = view.statement()?;
        self.has_union |= view.has_union;
        self.is_partial |= view.is_partial;
        // These would point into the view's own text.
        for field in &mut result.fields {
            field.definition = None;
            if matches!(field.ty, Ty::Given(_)) {
                field.ty = Ty::Given(Origin::OtherJson);
            }
        }
        Ok(result)
    }

    /// None if no table has such a column.
    pub(super) fn resolve(&self, table: Option<usize>, token: usize) -> Option<Found> {
        let table = table.map(|it| self.tree.name(it));
        let name = self.tree.name(token);
        self.scopes.iter().rev().find_map(|scope| {
            let is_meant = |it: &&(String, Relation)| {
                table.as_ref().is_none_or(|table| it.0.eq_ignore_ascii_case(table))
            };
            let mut tables = scope.tables.iter().filter(is_meant).map(|it| &it.1);
            if let Some(mut found) = tables.clone().find_map(|it| it.find(&name)) {
                found.bound.take_if(|_| table.is_none() && scope.is_shared(&name));
                return Some(found);
            }
            if tables.clone().any(|it| it.is_partial) {
                return Some(Found::of(Ty::Unknown));
            }
            let class =
                tables.find(|it| it.class.is_some()).filter(|_| self.tree.is_rowid(token))?;
            Some(Found { is_stored: true, bound: class.row_key(), ..Found::of(Ty::Integer) })
        })
    }
}
