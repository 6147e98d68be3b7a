//! Gives each expression its type.

use quorate::schema::TextType;

use super::scopes::{Found, Relation};
use super::{Compared, Origin, Ty, Typer};
use crate::Error;
use crate::convert::text_type_name;
use crate::decimal::COLLATION;
use crate::syntax::{Case, ExprId, Kind, Node, Operator, QueryId, Span};

#[derive(Clone)]
pub(super) struct Expression {
    pub(super) id: ExprId,
    pub(super) span: Span,
    pub(super) ty: Ty,
    pub(super) form: Form,
}

/// The numbers are positions of tokens.
#[derive(Clone)]
pub(super) enum Form {
    /// `is_stored` for the column of a class, and not of a subquery.
    Column {
        is_stored: bool,
    },
    Literal(usize),
    /// Also a function that only adjusts a parameter.
    Parameter(usize),
    Row(Vec<Expression>),
    /// A subquery with several columns.
    Query(Box<Relation>),
    /// A decimal that lacks its collation, and may be a fraction.
    Unclosed,
    Other,
}

impl Expression {
    /// A computed value of another type that stands where this one does.
    pub(super) fn in_place(&self, ty: Ty) -> Expression {
        Expression { id: self.id, span: self.span, ty, form: Form::Other }
    }

    /// The form of something that only adjusts this value. A list is as wrong there as here.
    pub(super) fn passed_on(&self) -> Form {
        self.parameter().map_or(Form::Other, Form::Parameter)
    }

    pub(super) fn parameter(&self) -> Option<usize> {
        match (&self.form, &self.ty) {
            (Form::Parameter(at), _) | (_, Ty::Given(Origin::Parameter(at))) => Some(*at),
            _ => None,
        }
    }

    /// The token of a literal or parameter.
    pub(super) fn token(&self) -> Option<usize> {
        if let Form::Literal(at) | Form::Parameter(at) = self.form { Some(at) } else { None }
    }

    pub(super) fn is_column(&self) -> bool {
        matches!(self.form, Form::Column { .. })
    }

    pub(super) fn is_stored(&self) -> bool {
        matches!(self.form, Form::Column { is_stored: true })
    }
}

impl Typer<'_, '_> {
    pub(super) fn expression(&mut self, id: ExprId) -> Result<Expression, Error> {
        let value = self.unclosed(id)?;
        Ok(self.closed(value))
    }

    pub(super) fn expressions(&mut self, all: &[ExprId]) -> Result<Vec<Expression>, Error> {
        all.iter().map(|id| self.expression(*id)).collect()
    }

    /// As [`Typer::expression`], for what may be an operand of a calculation.
    pub(super) fn unclosed(&mut self, id: ExprId) -> Result<Expression, Error> {
        let tree = self.tree;
        let typed = |id: ExprId, (ty, form)| Expression { id, span: tree[id].span, ty, form };
        self.nested(
            || typed(id, (Ty::Unknown, Form::Other)),
            |it| {
                // A chain of operators may be too long for recursion.
                let mut chain = smallvec::SmallVec::<[ExprId; 4]>::new();
                let mut first = id;
                while let Some(left) = tree.node(first).left() {
                    chain.push(std::mem::replace(&mut first, left));
                }
                let mut value = typed(first, it.operand(first)?);
                while let Some(next) = chain.pop() {
                    it.note(next).is_open = false;
                    value = typed(next, it.operation(next, value)?);
                }
                Ok(value)
            },
        )
    }

    /// An expression that does not begin with another.
    fn operand(&mut self, id: ExprId) -> Result<(Ty, Form), Error> {
        self.note(id).is_open = false;
        Ok(match self.tree.node(id) {
            Node::Literal(token) => self.literal_type(id, *token),
            Node::Parameter(token) => {
                self.note(id).is_open = true;
                (Ty::Given(Origin::Parameter(*token)), Form::Parameter(*token))
            }
            Node::Clock => (Ty::Text, Form::Other),
            Node::Column { table, name } => self.column(id, *table, *name),
            Node::Unary { sign, operand } => self.unary(id, *sign, *operand)?,
            Node::Cast { operand, ty } => self.cast(id, *operand, *ty)?,
            Node::Case(case) => self.case(id, case)?,
            Node::Call(call) => self.call(id, call)?,
            Node::Row(items) => (Ty::Unknown, Form::Row(self.expressions(items)?)),
            Node::Query(query) => self.subquery(id, *query)?,
            Node::Exists(query) => self.query(*query).map(|_| (Ty::Integer, Form::Other))?,
            _ => (Ty::Unknown, Form::Other),
        })
    }

    fn literal_type(&mut self, id: ExprId, at: usize) -> (Ty, Form) {
        let token = &self.tree.tokens[at];
        let ty = match token.kind {
            Kind::Text => Ty::Text,
            Kind::Blob => return (Ty::Blob, Form::Other),
            Kind::Number if token.text.contains(['x', 'X']) => Ty::Integer,
            Kind::Number if token.text.contains(['.', 'e', 'E']) => {
                self.note(id).is_open = true;
                Ty::Real
            }
            Kind::Number => {
                // SQLite rounds an integer that has more than 64 bits.
                let is_long =
                    token.text.len() > 18 && token.text.replace('_', "").parse::<i64>().is_err();
                self.note(id).is_open = is_long;
                Ty::Integer
            }
            _ => return (Ty::Null, Form::Other),
        };
        (ty, Form::Literal(at))
    }

    fn column(&mut self, id: ExprId, table: Option<usize>, name: usize) -> (Ty, Form) {
        let found = self.resolve(table, name).filter(|it| {
            !matches!(it.ty, Ty::Unknown) || it.definition.is_some() || it.result.is_some()
        });
        let found = match found {
            None if self.tree.tokens[name].is_any(&["TRUE", "FALSE"]) => {
                return (Ty::Integer, Form::Literal(name));
            }
            found => found.unwrap_or(Found::of(Ty::Unknown)),
        };
        if let Some(result) = found.result {
            self.note(result).is_read_by_alias = true;
        }
        self.note(id).bound = found.bound;
        self.note(id).has_text_affinity = found.has_text_affinity;
        self.read_definition(id, found.definition);
        (found.ty, Form::Column { is_stored: found.is_stored })
    }

    fn read_definition(&mut self, id: ExprId, definition: Option<usize>) {
        self.count_read(definition);
        self.note(id).definition = definition;
        self.note(id).is_open = definition.is_some();
    }

    fn subquery(&mut self, id: ExprId, query: QueryId) -> Result<(Ty, Form), Error> {
        let result = self.query(query)?;
        Ok(match &result.fields[..] {
            [only] if !result.is_partial => {
                self.read_definition(id, only.definition);
                self.note(id).has_text_affinity = only.has_text_affinity;
                computed(only.ty.clone())
            }
            _ => (Ty::Unknown, Form::Query(Box::new(result))),
        })
    }

    fn unary(&mut self, id: ExprId, sign: usize, operand: ExprId) -> Result<(Ty, Form), Error> {
        let sign = self.tree.tokens[sign].text;
        if !matches!(sign, "+" | "-" | "~") {
            return self.expression(operand).map(|_| (Ty::Integer, Form::Other));
        }
        let value = self.unclosed(operand)?;
        self.note(id).is_open = sign != "~" && self.is_open(operand);
        Ok(match sign {
            "+" => computed(value.ty),
            "-" if value.ty.is_decimal() => self.calculate(id, &[value]),
            "-" => (number(&value.ty), Form::Other),
            _ => self.bits([value]),
        })
    }

    fn bits(&mut self, operands: impl IntoIterator<Item = Expression>) -> (Ty, Form) {
        for operand in operands {
            if self.closed(operand).ty.is_decimal() {
                self.refuse_inexact("a bit operator");
            }
        }
        (Ty::Integer, Form::Other)
    }

    /// An expression that begins with the unclosed operand `left`.
    fn operation(&mut self, id: ExprId, left: Expression) -> Result<(Ty, Form), Error> {
        let node = self.tree.node(id);
        match *node {
            Node::Binary { operator, right, .. } if operator.is_arithmetic() => {
                let operands = [left, self.unclosed(right)?];
                return Ok(self.arithmetic(id, &operands));
            }
            Node::Binary { operator: Operator::Bits, right, .. } => {
                let operands = [left, self.unclosed(right)?];
                return Ok(self.bits(operands));
            }
            // `COLLATE decimal` makes a decimal of any value.
            Node::Collate { name, .. } if self.tree.is_named(name, COLLATION) => {
                self.enclose_value(&left);
                return Ok((Ty::Decimal, Form::Other));
            }
            _ => {}
        }
        let left = self.closed(left);
        match *node {
            Node::Binary { operator, right, .. } => {
                let right = self.expression(right)?;
                return Ok((self.binary(&left, operator, &right), Form::Other));
            }
            Node::Collate { .. } => {
                self.note(id).has_text_affinity = self.note(left.id).has_text_affinity;
                return Ok((left.ty.clone(), left.passed_on()));
            }
            Node::Between { is_negated, low, high, .. } => {
                let bounds = [self.expression(low)?, self.expression(high)?];
                self.is_bound = true;
                self.between(&left, &bounds, is_negated);
                self.is_bound = false;
            }
            Node::In { is_negated, ref members, right, .. } => {
                self.membership(id, &left, is_negated, (members, right))?;
            }
            Node::Like { word, pattern, escape, .. } => {
                let pattern = self.expression(pattern)?;
                self.expressions(escape.as_slice())?;
                self.use_as_text(left.id);
                self.use_as_text(pattern.id);
                match self.tree.tokens[word].is("MATCH") {
                    true => self.matched(&left, &pattern),
                    false => self
                        .uses
                        .compared
                        .extend(pattern.parameter().map(|at| (at, Compared::Item))),
                }
            }
            _ => {}
        }
        Ok((Ty::Integer, Form::Other))
    }

    fn arithmetic(&mut self, id: ExprId, operands: &[Expression; 2]) -> (Ty, Form) {
        if operands.iter().any(|it| it.ty.is_decimal()) {
            return self.calculate(id, operands);
        }
        let parameters = operands.iter().filter_map(Expression::parameter);
        self.uses.compared.extend(parameters.map(|at| (at, Compared::Other)));
        self.note(id).is_open = operands.iter().any(|it| self.is_open(it.id))
            && operands.iter().all(|it| self.can_be_exact(it.id, &it.ty));
        (number(&operands[0].ty).or(number(&operands[1].ty)), Form::Other)
    }

    fn binary(&mut self, left: &Expression, operator: Operator, right: &Expression) -> Ty {
        if operator.is_equality() || operator.is_order() {
            self.compare_by(left, operator, right);
        }
        if operator == Operator::Concatenate {
            self.use_as_text(left.id);
            self.use_as_text(right.id);
        }
        match operator {
            Operator::JsonValue => Ty::Unknown,
            Operator::JsonPart => Ty::Json,
            Operator::Concatenate => Ty::Text,
            _ => Ty::Integer,
        }
    }

    fn case(&mut self, id: ExprId, case: &Case) -> Result<(Ty, Form), Error> {
        let subject = case.subject.map(|it| self.expression(it)).transpose()?;
        let tests = self.expressions(&case.tests)?;
        let results = self.expressions(&case.results)?;
        if let Some(subject) = subject {
            self.compare(&subject, &tests);
            tests.iter().for_each(|test| self.choose_spelling(&subject, test));
        }
        if self.choose_decimal(&results) {
            return Ok((Ty::Decimal, Form::Unclosed));
        }
        self.note(id).is_open = results.iter().any(|it| self.is_open(it.id));
        Ok((self.one_of(&results), Form::Other))
    }

    fn cast(
        &mut self,
        id: ExprId,
        operand: ExprId,
        ty: Option<usize>,
    ) -> Result<(Ty, Form), Error> {
        let value = self.expression(operand)?;
        let name = ty.map(|it| self.tree.name(it).to_ascii_uppercase()).unwrap_or_default();
        if name == text_type_name(TextType::Decimal) {
            self.make_decimal(&value);
            return Ok((Ty::Decimal, Form::Unclosed));
        }
        let kinds = [
            ("INT", Ty::Integer),
            ("CHAR", Ty::Text),
            ("CLOB", Ty::Text),
            ("TEXT", Ty::Text),
            ("BLOB", Ty::Blob),
        ];
        let ty = kinds.into_iter().find(|it| name.contains(it.0)).map_or(Ty::Real, |it| it.1);
        if matches!(ty, Ty::Text) {
            self.use_as_text(operand);
            self.note(id).has_text_affinity = true;
        }
        Ok((ty, value.passed_on()))
    }
}

/// A value that has no collation, as the result of a function or subquery.
pub(super) fn computed(ty: Ty) -> (Ty, Form) {
    let form = if ty.is_decimal() { Form::Unclosed } else { Form::Other };
    (ty, form)
}

/// The type of a value in arithmetic.
pub(super) fn number(ty: &Ty) -> Ty {
    if matches!(ty.plain(), Ty::Integer) { Ty::Integer } else { Ty::Real }
}
