//! Makes a number exact once it is known to meet a decimal.
//!
//! `qty * 0.145` is a double to SQLite, and stays one beside a REAL. Such an expression is *open*:
//! it has a parameter or a literal with a point, and only operations that have an exact form. Where
//! it meets a decimal or is written to one, it gets those forms:
//!
//! ```text
//!   SET total = qty * 0.145      SET total = quorate_number(quorate_number_multiply(qty, '0.145'))
//! ```
//!
//! The column of a subquery can have many readers. It becomes exact only if all of them want that.

use quorate::schema::{TextType, compare_decimals};

use super::functions::Choice;
use super::scopes::Relation;
use super::{Ty, Typer};
use crate::decimal::{self, COLLATION, Ending, Mode};
use crate::syntax::{Compound, ExprId, Kind, Node, QueryId, Span, quote_text};

const ROUNDED: &str = "a number from a subquery meets a decimal, but is rounded to about 15 digits \
    before. Write CAST(... AS DECIMAL_TEXT) around it in the subquery";

/// A column of a query that may hold an open number.
#[derive(Default)]
pub(super) struct Definition {
    /// Its expression in each part of the query.
    values: Vec<ExprId>,
    /// The definitions of those that come from a `*`.
    inner: Vec<usize>,
    /// Its query sorts or compares its rows.
    is_compared: bool,
    reads: usize,
    exact_reads: usize,
}

impl Typer<'_, '_> {
    pub(super) fn is_open(&self, id: ExprId) -> bool {
        self.bindings.notes[id.0].is_open
    }

    /// True if a calculation with this operand can be exact.
    pub(super) fn can_be_exact(&self, id: ExprId, ty: &Ty) -> bool {
        self.is_open(id) || matches!(ty.plain(), Ty::Integer | Ty::Null)
    }

    /// A definition for each column of a query that has an open number.
    pub(super) fn define(&mut self, id: QueryId, arms: &[Relation]) -> Vec<Option<usize>> {
        let query = &self.tree[id];
        let mut selects = query.parts.iter().map(|part| &self.tree[*part]);
        let is_compared = !query.order.is_empty()
            || query.operators.iter().any(|it| *it != Compound::UnionAll)
            || selects.any(|it| it.is_distinct || !it.groups.is_empty());
        // A recursive query reads its own columns as they are.
        let is_known = arms.iter().all(|arm| !arm.is_partial) && !self.recursive.contains(&id);
        let define = |at: usize| {
            let fields = || arms.iter().filter_map(|arm| arm.fields.get(at));
            let values = || fields().flat_map(|it| &it.values).map(|it| it.id);
            let inner = || fields().filter_map(|it| it.definition);
            let is_open = inner().next().is_some() || values().any(|it| self.is_open(it));
            if !is_open || !is_known || fields().any(|it| it.ty.is_decimal()) {
                return None;
            }
            let has_other_read = is_compared && fields().any(|it| it.values.is_empty())
                || values().any(|it| self.bindings.notes[it.0].is_read_by_alias);
            self.definitions.push(Definition {
                values: values().collect(),
                inner: inner().collect(),
                is_compared,
                reads: usize::from(has_other_read),
                exact_reads: 0,
            });
            Some(self.definitions.len() - 1)
        };
        (0..arms[0].fields.len()).map(define).collect()
    }

    pub(super) fn count_read(&mut self, definition: Option<usize>) {
        if let Some(at) = definition {
            self.definitions[at].reads += 1;
        }
    }

    /// One of the reads that were counted wants exact values.
    pub(super) fn read_exactly(&mut self, definition: Option<usize>) {
        if let Some(at) = definition {
            self.definitions[at].exact_reads += 1;
        }
    }

    pub(super) fn read_inexactly(&mut self, relation: &Relation) {
        relation.fields.iter().for_each(|field| self.count_read(field.definition));
    }

    /// Runs when all reads are known. An outer query is defined after those that it reads.
    pub(super) fn settle_definitions(&mut self) {
        while let Some(definition) = self.definitions.pop() {
            let Definition { values, inner, is_compared, reads, exact_reads } = definition;
            if exact_reads > 0 && exact_reads >= reads {
                inner.into_iter().for_each(|it| self.read_exactly(Some(it)));
                for value in values {
                    match is_compared {
                        true => self.make_comparable(value),
                        false => self.make_value_exact(value),
                    }
                }
            } else if exact_reads > 0 && values.iter().any(|it| self.may_round(*it)) {
                self.warn(ROUNDED);
            }
        }
    }

    /// A driver warns of a parameter that it rounds.
    fn may_round(&self, id: ExprId) -> bool {
        let is_rounded = |digits: String| {
            !digits
                .parse::<f64>()
                .is_ok_and(|it| compare_decimals(&digits, &it.to_string()).is_eq())
        };
        self.is_open(id) && self.digits(id).map_or_else(|| self.is_calculation(id), is_rounded)
    }

    /// All digits of a literal number, which may have a sign.
    pub(super) fn digits(&self, id: ExprId) -> Option<String> {
        let tokens = &self.tree.tokens;
        let (sign, number) = match *self.tree.node(id) {
            Node::Unary { sign, operand } => (tokens[sign].text, operand),
            _ => ("", id),
        };
        let Node::Literal(token) = *self.tree.node(number) else { return None };
        let token = Some(&tokens[token]).filter(|it| it.kind == Kind::Number)?;
        TextType::Decimal.stored(&[sign, &token.text.replace('_', "")].concat())
    }

    /// True if its exact form may give a fraction that is no text yet.
    pub(super) fn is_calculation(&self, id: ExprId) -> bool {
        match self.tree.node(id) {
            Node::Binary { .. } | Node::Unary { .. } => self.digits(id).is_none(),
            Node::Call(call) => Choice::of(&self.function_name(call), call).is_none(),
            _ => false,
        }
    }

    /// As [`Typer::make_exact`], for the end of a calculation.
    pub(super) fn make_value_exact(&mut self, id: ExprId) {
        if self.is_open(id) {
            self.make_exact(id);
            if self.is_calculation(id) {
                self.call_on(self.tree[id].span, Ending::Value.function());
            }
        }
    }

    /// The same for a value that is compared with others like it.
    fn make_comparable(&mut self, id: ExprId) {
        self.make_exact(id);
        let before = format!("({}(", Ending::Comparable.function());
        self.edits.wrap(self.tree[id].span, before, format!(") COLLATE {COLLATION})"));
    }

    pub(super) fn call_on(&mut self, span: Span, function: &str) {
        self.edits.wrap(span, format!("{function}("), ")");
    }

    /// Gives an open expression its exact form, and leaves any other as it is.
    pub(super) fn make_exact(&mut self, id: ExprId) {
        let tree = self.tree;
        // A chain of operators may be too long for recursion.
        let mut pending = vec![id];
        while let Some(id) = pending.pop() {
            if !self.is_open(id) {
                continue;
            }
            self.has_decimals = true;
            if let Some(digits) = self.digits(id) {
                self.edits.replace(tree[id].span, quote_text(&digits));
                continue;
            }
            match tree.node(id) {
                Node::Parameter(token) => self.want_digits(*token, false),
                Node::Column { .. } | Node::Query(_) => {
                    self.read_exactly(self.bindings.notes[id.0].definition)
                }
                Node::Case(case) => case.results.iter().for_each(|it| self.make_value_exact(*it)),
                Node::Call(call) => {
                    if let Some(choice) = Choice::of(&self.function_name(call), call) {
                        for value in choice.values {
                            match choice.compares {
                                true => self.make_comparable(value),
                                false => self.make_value_exact(value),
                            }
                        }
                        continue;
                    }
                    self.use_exact_function(id, Mode::Lenient);
                    match call.is_distinct {
                        true => call.arguments.iter().for_each(|it| self.make_comparable(*it)),
                        false => pending.extend(&call.arguments),
                    }
                }
                node => {
                    self.use_exact_function(id, Mode::Lenient);
                    pending.extend(node.operands());
                }
            }
        }
    }

    /// Replaces the operator or function of an expression.
    pub(super) fn use_exact_function(&mut self, id: ExprId, mode: Mode) {
        let tree = self.tree;
        let exact = |name: &str| decimal::function(name, mode);
        self.has_decimals = true;
        match *tree.node(id) {
            Node::Binary { left, operator, right } => {
                self.edits.replace(tree[left].span.before(tree[right].span), ",");
                let name = operator.word().expect("the caller has checked it");
                self.call_on(tree[left].span.through(tree[right].span), &exact(name));
            }
            Node::Unary { sign, operand } if tree.tokens[sign].is("-") => {
                self.edits.replace(Span::of(sign), "");
                self.call_on(Span::of(sign).through(tree[operand].span), &exact("negate"));
            }
            Node::Call(ref call) => {
                self.edits.replace(Span::of(call.name), exact(&self.function_name(call)))
            }
            _ => {}
        }
    }
}
