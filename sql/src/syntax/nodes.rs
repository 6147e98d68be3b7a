//! The nodes of a [`Tree`](super::Tree). A plain number is the position of a token.

use smallvec::{SmallVec, smallvec};

/// The tokens from `from` up to `to`. It is never empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) from: usize,
    pub(crate) to: usize,
}

impl Span {
    pub(crate) fn of(token: usize) -> Span {
        Span { from: token, to: token + 1 }
    }

    pub(crate) fn through(self, last: Span) -> Span {
        Span { from: self.from, to: last.to }
    }

    /// The tokens between this and a later span.
    pub(crate) fn before(self, next: Span) -> Span {
        Span { from: self.to, to: next.from }
    }

    pub(crate) fn contains(self, other: Span) -> bool {
        self.from <= other.from && other.to <= self.to
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ExprId(pub(crate) usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QueryId(pub(crate) usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SelectId(pub(crate) usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SourceId(pub(crate) usize);

pub(crate) enum Body {
    Query(QueryId),
    Write(Box<Write>),
    /// `CREATE VIEW` or `CREATE TABLE ... AS`, with the names that a view gives its columns.
    Create {
        is_view: bool,
        columns: Vec<usize>,
        query: QueryId,
    },
    /// A write that the parser could not follow from this token on.
    Mistake(usize),
    /// It has no query and no expression that matters here.
    Other,
}

pub(crate) struct Expr {
    /// With the parentheses around it.
    pub(crate) span: Span,
    /// The first of the expressions that it contains, or itself.
    pub(super) first: usize,
    pub(crate) node: Node,
}

pub(crate) enum Node {
    /// A number, text, blob or `NULL`.
    Literal(usize),
    Parameter(usize),
    /// `CURRENT_DATE`, `CURRENT_TIME` or `CURRENT_TIMESTAMP`.
    Clock,
    /// Also `TRUE` and `FALSE`, which are columns if a table has them.
    Column {
        table: Option<usize>,
        name: usize,
    },
    /// `sign` is `-`, `+`, `~` or `NOT`.
    Unary {
        sign: usize,
        operand: ExprId,
    },
    Binary {
        left: ExprId,
        operator: Operator,
        right: ExprId,
    },
    Collate {
        operand: ExprId,
        name: usize,
    },
    /// `ty` is the first word of the type.
    Cast {
        operand: ExprId,
        ty: Option<usize>,
    },
    IsNull {
        operand: ExprId,
        is_negated: bool,
    },
    /// `word` is `LIKE`, `GLOB`, `REGEXP` or `MATCH`.
    Like {
        left: ExprId,
        is_negated: bool,
        word: usize,
        pattern: ExprId,
        escape: Option<ExprId>,
    },
    Between {
        left: ExprId,
        is_negated: bool,
        low: ExprId,
        high: ExprId,
    },
    /// `right` is the span of the members, with their parentheses.
    In {
        left: ExprId,
        is_negated: bool,
        members: Members,
        right: Span,
    },
    Case(Box<Case>),
    Call(Box<Call>),
    /// A row value, or a row of `VALUES`. Only the latter can have a single item.
    Row(Vec<ExprId>),
    Query(QueryId),
    Exists(QueryId),
    Skipped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Or,
    And,
    Equal,
    NotEqual,
    Is,
    IsNot,
    Less,
    AtMost,
    Greater,
    AtLeast,
    /// `&`, `|`, `<<` or `>>`.
    Bits,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Concatenate,
    /// `->`
    JsonPart,
    /// `->>`
    JsonValue,
}

impl Operator {
    pub(crate) fn is_equality(self) -> bool {
        matches!(self, Self::Equal | Self::NotEqual | Self::Is | Self::IsNot)
    }

    pub(crate) fn is_order(self) -> bool {
        matches!(self, Self::Less | Self::AtMost | Self::Greater | Self::AtLeast)
    }

    pub(crate) fn is_arithmetic(self) -> bool {
        self.word().is_some()
    }

    /// The verb for an operator of arithmetic.
    pub(crate) fn word(self) -> Option<&'static str> {
        Some(match self {
            Self::Add => "add",
            Self::Subtract => "subtract",
            Self::Multiply => "multiply",
            Self::Divide => "divide",
            Self::Remainder => "remainder",
            _ => return None,
        })
    }
}

/// The right side of `IN`.
pub(crate) enum Members {
    List(Vec<ExprId>),
    Query(QueryId),
    Table(SourceId),
}

pub(crate) struct Case {
    pub(crate) subject: Option<ExprId>,
    /// The expressions behind `WHEN`.
    pub(crate) tests: Vec<ExprId>,
    /// Those behind `THEN`, and that of `ELSE`.
    pub(crate) results: Vec<ExprId>,
}

pub(crate) struct Call {
    pub(crate) name: usize,
    pub(crate) is_distinct: bool,
    /// Empty for `count(*)`.
    pub(crate) arguments: Vec<ExprId>,
    pub(crate) order: Vec<OrderTerm>,
    pub(crate) filter: Option<ExprId>,
    pub(crate) window: Option<Window>,
}

impl Call {
    /// True if it has nothing but arguments.
    pub(crate) fn is_plain(&self) -> bool {
        !self.is_distinct && self.order.is_empty() && self.filter.is_none() && self.window.is_none()
    }
}

#[derive(Default)]
pub(crate) struct Window {
    pub(crate) partition: Vec<ExprId>,
    pub(crate) order: Vec<OrderTerm>,
    /// Its frame is a `RANGE` with a distance from the current row.
    pub(crate) has_range_offset: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct OrderTerm {
    pub(crate) value: ExprId,
    pub(crate) is_descending: bool,
    /// `NULLS FIRST` or `NULLS LAST` puts them at the other end than usual.
    pub(crate) moves_nulls: bool,
}

impl Node {
    /// The operand that stands before the operator. Chains of these can be very long.
    pub(crate) fn left(&self) -> Option<ExprId> {
        match *self {
            Node::Binary { left, .. } | Node::Like { left, .. } => Some(left),
            Node::Between { left, .. } | Node::In { left, .. } => Some(left),
            Node::Collate { operand, .. } | Node::IsNull { operand, .. } => Some(operand),
            _ => None,
        }
    }

    /// Its own operands, without the expressions of a subquery.
    pub(crate) fn operands(&self) -> SmallVec<[ExprId; 4]> {
        let mut all = SmallVec::from_iter(self.left());
        match self {
            Node::Unary { operand, .. } | Node::Cast { operand, .. } => all = smallvec![*operand],
            Node::Binary { right, .. } => all.push(*right),
            Node::Like { pattern, escape, .. } => all.extend([*pattern].into_iter().chain(*escape)),
            Node::Between { low, high, .. } => all.extend([*low, *high]),
            Node::In { members: Members::List(items), .. } | Node::Row(items) => {
                all.extend_from_slice(items);
            }
            Node::Case(case) => {
                all.extend(case.subject.iter().chain(&case.tests).chain(&case.results).copied());
            }
            Node::Call(call) => {
                all.extend_from_slice(&call.arguments);
                all.extend(call.order.iter().map(|term| term.value).chain(call.filter));
                all.extend(call.window.iter().flat_map(Window::expressions));
            }
            _ => {}
        }
        all
    }
}

impl Window {
    pub(crate) fn expressions(&self) -> impl Iterator<Item = ExprId> {
        self.partition.iter().copied().chain(self.order.iter().map(|term| term.value))
    }
}

pub(crate) struct Query {
    /// Without the parentheses around it.
    pub(crate) span: Span,
    pub(crate) with: Vec<Common>,
    /// Empty if the parser has skipped the query.
    pub(crate) parts: Vec<SelectId>,
    /// The operator before each part but the first.
    pub(crate) operators: Vec<Compound>,
    pub(crate) order: Vec<OrderTerm>,
    pub(crate) limit: Option<Limit>,
}

#[derive(Clone, Copy)]
pub(crate) struct Limit {
    /// With its keyword.
    pub(crate) span: Span,
    pub(crate) rows: ExprId,
    pub(crate) offset: Option<ExprId>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Compound {
    Union,
    UnionAll,
    Except,
    Intersect,
}

/// A common table expression.
pub(crate) struct Common {
    pub(crate) name: usize,
    pub(crate) columns: Vec<usize>,
    pub(crate) query: QueryId,
}

/// A `SELECT` up to its `ORDER BY`, or `VALUES`.
pub(crate) struct Select {
    pub(crate) span: Span,
    /// The rows of `VALUES`, which has no other clause.
    pub(crate) rows: Vec<ExprId>,
    pub(crate) is_distinct: bool,
    pub(crate) results: Vec<ResultColumn>,
    /// The token behind the results.
    pub(crate) results_end: usize,
    pub(crate) from: Vec<Join>,
    pub(crate) filter: Option<ExprId>,
    pub(crate) groups: Vec<ExprId>,
    pub(crate) having: Option<ExprId>,
    pub(crate) windows: Vec<Window>,
}

impl Select {
    /// True if it has no `DISTINCT`, `GROUP BY`, `HAVING` or `WINDOW`.
    pub(crate) fn is_simple(&self) -> bool {
        !self.is_distinct
            && self.groups.is_empty()
            && self.having.is_none()
            && self.windows.is_empty()
    }

    pub(crate) fn only_source(&self) -> Option<SourceId> {
        if let [only] = &self.from[..] { Some(only.source) } else { None }
    }
}

#[derive(Clone, Copy)]
pub(crate) enum ResultColumn {
    /// `*`, or `table.*`.
    All {
        table: Option<usize>,
    },
    Value {
        value: ExprId,
        alias: Option<usize>,
    },
}

impl ResultColumn {
    pub(crate) fn alias(&self) -> Option<usize> {
        if let ResultColumn::Value { alias, .. } = self { *alias } else { None }
    }

    pub(crate) fn value(&self) -> Option<ExprId> {
        if let ResultColumn::Value { value, .. } = self { Some(*value) } else { None }
    }
}

/// A table of `FROM`, and how it is joined to those before it.
pub(crate) struct Join {
    /// `LEFT` or `FULL`.
    pub(crate) keeps_left: bool,
    /// `RIGHT` or `FULL`.
    pub(crate) keeps_right: bool,
    pub(crate) is_natural: bool,
    pub(crate) source: SourceId,
    pub(crate) on: Option<ExprId>,
    pub(crate) using: Vec<usize>,
}

pub(crate) struct Source {
    /// With its alias.
    pub(crate) span: Span,
    pub(crate) alias: Option<usize>,
    pub(crate) kind: SourceKind,
}

pub(crate) enum SourceKind {
    /// It is a function of tables if it has `arguments`.
    Table {
        schema: Option<usize>,
        name: usize,
        arguments: Option<Vec<ExprId>>,
    },
    Query(QueryId),
    Joins(Vec<Join>),
}

impl Source {
    /// The name by which its columns are qualified.
    pub(crate) fn qualifier(&self) -> Option<usize> {
        self.alias.or(self.table())
    }

    /// The name of its table, unless it is a query or a join.
    pub(crate) fn table(&self) -> Option<usize> {
        if let SourceKind::Table { name, .. } = self.kind { Some(name) } else { None }
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Verb {
    Insert,
    Update,
    Delete,
}

/// The word behind `INSERT OR` and `UPDATE OR`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum OnViolation {
    #[default]
    Abort,
    Fail,
    Ignore,
    Replace,
    Rollback,
}

/// An INSERT, UPDATE or DELETE.
pub(crate) struct Write {
    pub(crate) with: Vec<Common>,
    /// With its keyword.
    pub(crate) with_span: Option<Span>,
    pub(crate) verb: Verb,
    pub(crate) on_violation: OnViolation,
    pub(crate) target: SourceId,
    /// The columns that an INSERT names; none if it gives all.
    pub(crate) columns: Option<Vec<usize>>,
    /// The rows of an INSERT; none for `DEFAULT VALUES`.
    pub(crate) rows: Option<QueryId>,
    pub(crate) assignments: Vec<Assignment>,
    /// Empty if the parser has skipped them.
    pub(crate) from: Vec<Join>,
    /// Without its keyword.
    pub(crate) from_span: Option<Span>,
    pub(crate) filter: Option<ExprId>,
    /// The first token of `ON CONFLICT` or `RETURNING`, if it has one of them.
    pub(crate) cut: Option<usize>,
    pub(crate) upserts: Vec<Upsert>,
    pub(crate) returning: Vec<ResultColumn>,
    /// Without its keyword.
    pub(crate) returning_span: Option<Span>,
}

pub(crate) struct Assignment {
    pub(crate) span: Span,
    pub(crate) columns: Vec<usize>,
    pub(crate) value: ExprId,
}

/// One `ON CONFLICT` clause.
pub(crate) struct Upsert {
    /// The columns of a unique index; empty for any.
    pub(crate) target: Vec<OrderTerm>,
    /// Empty for `DO NOTHING`.
    pub(crate) assignments: Vec<Assignment>,
    pub(crate) filter: Option<ExprId>,
}
