//! Queries: their `WITH`, their results and their clauses.

use super::expressions::Form;
use super::scopes::{Field, Relation, Scope};
use super::{Ty, Typer};
use crate::Error;
use crate::syntax::{
    Common, ExprId, Kind, Node, OrderTerm, QueryId, ResultColumn, Select, SourceKind,
};

impl Typer<'_, '_> {
    pub(super) fn query(&mut self, id: QueryId) -> Result<Relation, Error> {
        self.query_for(id, None, &[])
    }

    /// `own` has the names by which a recursive query reads itself. `targets` are the types of the
    /// columns that the rows are written to.
    pub(super) fn query_for(
        &mut self,
        id: QueryId,
        own: Option<&Common>,
        targets: &[Ty],
    ) -> Result<Relation, Error> {
        let query = &self.tree[id];
        if query.parts.is_empty() {
            return Ok(Relation::unknown());
        }
        self.nested(Relation::unknown, |it| {
            let outer = it.named.len();
            it.with(&query.with)?;
            let arms = match it.tree.only_select(id) {
                Some(select) => vec![it.select(select, &query.order)?],
                None => it.arms(id, own)?,
            };
            for (target, field) in arms.iter().flat_map(|arm| targets.iter().zip(&arm.fields)) {
                field.values.iter().for_each(|value| it.assign_text(target, value));
            }
            let result = it.combine(id, arms);
            for bound in query.limit.iter().flat_map(|it| [Some(it.rows), it.offset]).flatten() {
                it.expression(bound)?;
            }
            it.named.truncate(outer);
            Ok(result)
        })
    }

    pub(super) fn with(&mut self, commons: &[Common]) -> Result<(), Error> {
        for at in self.order_of_use(commons) {
            let common = &commons[at];
            let result = self.query_for(common.query, Some(common), &[])?;
            let name = self.tree.name(common.name).into_owned();
            self.named.push((name, result.renamed(self.tree, &common.columns)));
        }
        Ok(())
    }

    /// The positions of the tables of a `WITH`, each behind those that it reads.
    fn order_of_use(&self, commons: &[Common]) -> Vec<usize> {
        if commons.len() < 2 {
            return (0..commons.len()).collect();
        }
        let tree = self.tree;
        let key = |name: usize| tree.name(name).to_ascii_lowercase();
        let positions: std::collections::HashMap<String, usize> =
            commons.iter().enumerate().map(|(at, common)| (key(common.name), at)).collect();
        let mut reads = vec![Vec::new(); commons.len()];
        for source in &tree.sources {
            let at = commons.partition_point(|it| tree[it.query].span.to <= source.span.from);
            if let SourceKind::Table { schema: None, name, .. } = source.kind
                && commons.get(at).is_some_and(|it| tree[it.query].span.contains(source.span))
            {
                reads[at].extend(positions.get(&key(name)));
            }
        }
        let mut order = Vec::new();
        let mut is_met = vec![false; commons.len()];
        for first in 0..commons.len() {
            let mut path =
                Vec::from_iter((!std::mem::replace(&mut is_met[first], true)).then_some(first));
            while let Some(&last) = path.last() {
                match reads[last].pop() {
                    Some(read) if !std::mem::replace(&mut is_met[read], true) => path.push(read),
                    Some(_) => {}
                    None => order.extend(path.pop()),
                }
            }
        }
        order
    }

    pub(super) fn select(
        &mut self,
        select: &Select,
        order: &[OrderTerm],
    ) -> Result<Relation, Error> {
        if !select.rows.is_empty() {
            return self.values(&select.rows);
        }
        self.scopes.push(Scope::default());
        self.joins(&select.from)?;
        let result = self.results(&select.results)?;
        self.scope().tables.push((String::new(), result));
        for clause in select.filter.iter().chain(&select.having) {
            self.expression(*clause)?;
        }
        for term in &select.groups {
            if self.position_in(*term).is_none() {
                self.expression(*term)?;
            }
        }
        select.windows.iter().try_for_each(|window| self.window(window))?;
        order.iter().try_for_each(|term| self.order_term(term.value))?;
        Ok(self.scopes.pop().and_then(|mut scope| scope.tables.pop()).expect("it was added").1)
    }

    /// As in SQLite, a number or an alias means a column of the result.
    fn order_term(&mut self, term: ExprId) -> Result<(), Error> {
        let position = self.position_in(term);
        let inner = self.tree.uncollated(term);
        let result = &self.scopes.last().and_then(|it| it.tables.last()).expect("it was added").1;
        let position = position.or_else(|| match *self.tree.node(inner) {
            Node::Column { table: None, name } => result
                .fields
                .iter()
                .position(|it| it.is_alias && self.tree.is_named(name, &it.name)),
            _ => None,
        });
        let Some(position) = position else { return self.expression(term).map(drop) };
        let field = result.fields.get(position).filter(|_| !result.is_partial);
        let (position, bound) = (field.map(|_| position), field.and_then(|it| it.bound));
        self.note(inner).result = position;
        self.note(inner).bound = bound;
        Ok(())
    }

    /// The position of the result that a term names by its number.
    pub(super) fn position_in(&self, term: ExprId) -> Option<usize> {
        let mut inner = self.tree.uncollated(term);
        while let Node::Unary { sign, operand } = *self.tree.node(inner)
            && self.tree.tokens[sign].is("+")
        {
            inner = operand;
        }
        let Node::Literal(token) = *self.tree.node(inner) else { return None };
        let token = Some(&self.tree.tokens[token]).filter(|it| it.kind == Kind::Number)?;
        token.text.parse::<usize>().ok()?.checked_sub(1)
    }

    fn values(&mut self, rows: &[ExprId]) -> Result<Relation, Error> {
        let mut result = Relation::default();
        for row in rows {
            let Form::Row(items) = self.expression(*row)?.form else { continue };
            let new = (result.fields.len()..items.len()).map(|at| format!("column{}", at + 1));
            result.fields.extend(new.map(|name| Field::new(name, Ty::Null)));
            result.parameter = if let [only] = &items[..] { only.parameter() } else { None };
            result.fields.iter_mut().zip(items).for_each(|(field, item)| field.values.push(item));
        }
        for field in &mut result.fields {
            if field.values.iter().any(|it| it.ty.is_decimal()) {
                self.has_mixed_decimals |= field.values.iter().any(|it| !it.ty.is_decimal());
                self.share_decimal(field, true);
            }
            field.ty = field.values.iter().fold(Ty::Null, |ty, it| ty.or(it.ty.clone()));
        }
        Ok(result)
    }

    pub(super) fn results(&mut self, columns: &[ResultColumn]) -> Result<Relation, Error> {
        let mut result = Relation::default();
        for column in columns {
            match *column {
                ResultColumn::All { table } => {
                    let before = result.fields.len();
                    let only = table.map(|it| self.tree.name(it));
                    self.scope().expand(only.as_deref(), &mut result);
                    self.charge(&result.fields[before..])?;
                    for field in &mut result.fields[before..] {
                        field.is_alias = true;
                        self.count_read(field.definition);
                    }
                }
                ResultColumn::Value { value, alias } => {
                    let name = self.tree.result_name(value, alias);
                    let value = self.expression(value)?;
                    result.parameter = value.parameter().filter(|_| result.fields.is_empty());
                    let mut field = Field::new(name, value.ty.clone());
                    field.is_alias = alias.is_some();
                    field.bound = self.bindings.column(value.id);
                    field.has_text_affinity = self.note(value.id).has_text_affinity;
                    field.values.push(value);
                    result.fields.push(field);
                }
            }
        }
        Ok(result)
    }
}
