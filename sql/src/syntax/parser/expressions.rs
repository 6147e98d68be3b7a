//! Expressions, by SQLite's order of operators.

use super::super::{Call, Case, Expr, ExprId, Kind, Members, Node, Operator, OrderTerm, Window};
use super::{Parser, is_name};

/// How tightly an operator binds.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Level {
    Any,
    Or,
    And,
    Equality,
    Order,
    Bits,
    Sum,
    Product,
    Joining,
    Collate,
}

const PATTERNS: &[&str] = &["LIKE", "GLOB", "REGEXP", "MATCH"];
const FRAMES: &[&str] = &["RANGE", "ROWS", "GROUPS"];

/// No expression has these outside of parentheses.
const ENDS: &[&str] = &[
    ",",
    "AS",
    "FROM",
    "WHERE",
    "GROUP",
    "HAVING",
    "ORDER",
    "LIMIT",
    "UNION",
    "EXCEPT",
    "INTERSECT",
    "JOIN",
    "ON",
    "DO",
    "RETURNING",
];

fn sign(text: &str) -> Option<(Operator, Level)> {
    Some(match text {
        "=" | "==" => (Operator::Equal, Level::Equality),
        "!=" | "<>" => (Operator::NotEqual, Level::Equality),
        "<" => (Operator::Less, Level::Order),
        "<=" => (Operator::AtMost, Level::Order),
        ">" => (Operator::Greater, Level::Order),
        ">=" => (Operator::AtLeast, Level::Order),
        "&" | "|" | "<<" | ">>" => (Operator::Bits, Level::Bits),
        "+" => (Operator::Add, Level::Sum),
        "-" => (Operator::Subtract, Level::Sum),
        "*" => (Operator::Multiply, Level::Product),
        "/" => (Operator::Divide, Level::Product),
        "%" => (Operator::Remainder, Level::Product),
        "||" => (Operator::Concatenate, Level::Joining),
        "->" => (Operator::JsonPart, Level::Joining),
        "->>" => (Operator::JsonValue, Level::Joining),
        _ => return None,
    })
}

impl Parser<'_> {
    /// An expression of a clause. It is skipped if it cannot be followed.
    pub(super) fn clause_expression(&mut self) -> Option<ExprId> {
        let start = self.mark();
        self.expression().or_else(|| {
            let is_operator = |it: &Self| it.tree.tokens[it.at - 1].is("DISTINCT");
            self.skip(&start, |it| it.sees_any(ENDS) && !is_operator(it));
            (self.at > start.at).then(|| self.add(start.at, start.lengths[0], Node::Skipped))
        })
    }

    pub(super) fn expression(&mut self) -> Option<ExprId> {
        self.above(Level::Any)
    }

    pub(super) fn add(&mut self, from: usize, first: usize, node: Node) -> ExprId {
        self.tree.expressions.push(Expr { span: self.since(from), first, node });
        ExprId(self.tree.expressions.len() - 1)
    }

    /// An expression whose operators bind more tightly than `level`.
    fn above(&mut self, level: Level) -> Option<ExprId> {
        let from = self.at;
        let first = self.tree.expressions.len();
        self.nested(|it| {
            let mut left = it.operand()?;
            while let Some((operator, own)) = it.next_operator().filter(|next| level < next.1) {
                let node = match operator {
                    Some(operator) => {
                        it.at += 1;
                        Node::Binary { left, operator, right: it.above(own)? }
                    }
                    None => it.test(left)?,
                };
                left = it.add(from, first, node);
            }
            Some(left)
        })
    }

    /// The operator is none for the words that [`Parser::test`] reads.
    fn next_operator(&self) -> Option<(Option<Operator>, Level)> {
        let token = self.peek(0)?;
        let is_test = |ahead: usize| {
            let next = self.peek(ahead);
            next.is_some_and(|it| it.is_any(&["IN", "BETWEEN"]) || it.is_any(PATTERNS))
        };
        Some(match token.kind {
            Kind::Sign => return sign(token.text).map(|(operator, level)| (Some(operator), level)),
            _ if token.is("AND") => (Some(Operator::And), Level::And),
            _ if token.is("OR") => (Some(Operator::Or), Level::Or),
            _ if token.is("COLLATE") => (None, Level::Collate),
            _ if token.is_any(&["IS", "ISNULL", "NOTNULL"]) || is_test(0) => {
                (None, Level::Equality)
            }
            _ if token.is("NOT") && (is_test(1) || self.sees_ahead(1, "NULL")) => {
                (None, Level::Equality)
            }
            _ => return None,
        })
    }

    /// Reads `COLLATE`, or a test that begins with a word.
    fn test(&mut self, left: ExprId) -> Option<Node> {
        if self.take("COLLATE") {
            return Some(Node::Collate { operand: left, name: self.name()? });
        }
        if self.take("IS") {
            return self.identity(left);
        }
        let is_negated = self.take("NOT") || self.sees("NOTNULL");
        if self.take_any(&["NULL", "ISNULL", "NOTNULL"]) {
            return Some(Node::IsNull { operand: left, is_negated });
        }
        if self.take("IN") {
            let from = self.at;
            let members = self.members()?;
            return Some(Node::In { left, is_negated, members, right: self.since(from) });
        }
        if self.take("BETWEEN") {
            let low = self.above(Level::And)?;
            self.expect("AND")?;
            return Some(Node::Between {
                left,
                is_negated,
                low,
                high: self.above(Level::Equality)?,
            });
        }
        let word = self.at;
        self.at += 1;
        let pattern = self.above(Level::Equality)?;
        let escape = self.clause(&["ESCAPE"], |it| it.above(Level::Equality).map(Some))?;
        Some(Node::Like { left, is_negated, word, pattern, escape })
    }

    /// From behind `IS`.
    fn identity(&mut self, left: ExprId) -> Option<Node> {
        let is_negated = self.take("NOT") != self.take_all(&["DISTINCT", "FROM"]);
        let right = self.above(Level::Equality)?;
        if matches!(self.tree[right].node, Node::Literal(at) if self.tree.tokens[at].is("NULL")) {
            return Some(Node::IsNull { operand: left, is_negated });
        }
        let operator = if is_negated { Operator::IsNot } else { Operator::Is };
        Some(Node::Binary { left, operator, right })
    }

    fn members(&mut self) -> Option<Members> {
        if !self.take("(") {
            return self.named_table().map(Members::Table);
        }
        if self.sees_query() {
            return self.subquery().map(Members::Query);
        }
        let items = self.arguments()?;
        // SQLite takes a subquery in further parentheses for the members too, and not for one item.
        if let [only] = items[..]
            && let Node::Query(query) = self.tree[only].node
        {
            self.tree.expressions.pop();
            return Some(Members::Query(query));
        }
        Some(Members::List(items))
    }

    /// A list that may be empty, from behind its opening parenthesis.
    pub(super) fn arguments(&mut self) -> Option<Vec<ExprId>> {
        let items = if self.sees(")") { Vec::new() } else { self.list(Self::expression)? };
        self.expect(")").map(|()| items)
    }

    fn operand(&mut self) -> Option<ExprId> {
        let from = self.at;
        let first = self.tree.expressions.len();
        let token = *self.peek(0)?;
        self.at += 1;
        let node = match token.kind {
            Kind::Parameter => Node::Parameter(from),
            Kind::Number | Kind::Blob => Node::Literal(from),
            Kind::Text if !self.sees(".") => Node::Literal(from),
            Kind::Sign => match token.text {
                "(" if self.sees_query() => Node::Query(self.subquery()?),
                "(" => match self.list(Self::expression).filter(|_| self.take(")"))?[..] {
                    [only] => {
                        self.tree.expressions[only.0].span = self.since(from);
                        return Some(only);
                    }
                    ref items => Node::Row(items.to_vec()),
                },
                "+" | "-" | "~" => Node::Unary { sign: from, operand: self.above(Level::Collate)? },
                _ => return None,
            },
            _ if token.is("NULL") => Node::Literal(from),
            _ if token.is("NOT") => Node::Unary { sign: from, operand: self.above(Level::And)? },
            _ if token.is("EXISTS") && self.take("(") => Node::Exists(self.subquery()?),
            _ if token.is("CASE") => self.case()?,
            _ if token.is("CAST") && self.take("(") => self.cast()?,
            _ if token.is_any(&["CURRENT_DATE", "CURRENT_TIME", "CURRENT_TIMESTAMP"]) => {
                Node::Clock
            }
            _ if !is_name(&token) => return None,
            _ if self.take("(") => self.call(from)?,
            _ => self.column(from)?,
        };
        Some(self.add(from, first, node))
    }

    /// From behind its first name. A schema is left out, since it only narrows the tables.
    fn column(&mut self, mut name: usize) -> Option<Node> {
        let mut table = None;
        while self.take(".") {
            table = Some(std::mem::replace(&mut name, self.name()?));
        }
        Some(Node::Column { table, name })
    }

    fn case(&mut self) -> Option<Node> {
        let subject = if self.sees("WHEN") { None } else { Some(self.expression()?) };
        let mut case = Case { subject, tests: Vec::new(), results: Vec::new() };
        while self.take("WHEN") {
            case.tests.push(self.expression()?);
            self.expect("THEN")?;
            case.results.push(self.expression()?);
        }
        if self.take("ELSE") {
            case.results.push(self.expression()?);
        }
        self.expect("END").map(|()| Node::Case(Box::new(case)))
    }

    fn cast(&mut self) -> Option<Node> {
        let operand = self.expression()?;
        self.expect("AS")?;
        let ty = self.name();
        while self.name().is_some() {}
        if self.take("(") {
            self.arguments()?;
        }
        self.expect(")").map(|()| Node::Cast { operand, ty })
    }

    /// From behind the opening parenthesis.
    fn call(&mut self, name: usize) -> Option<Node> {
        let is_distinct = self.sees("DISTINCT");
        self.take_any(&["DISTINCT", "ALL", "*"]);
        let is_empty = self.sees_any(&[")", "ORDER"]);
        let arguments = if is_empty { Vec::new() } else { self.list(Self::expression)? };
        let order = self.order()?;
        self.expect(")")?;
        let filter = self.clause(&["FILTER", "(", "WHERE"], |it| {
            it.expression().filter(|_| it.take(")")).map(Some)
        })?;
        // Otherwise `OVER` is an alias.
        let window = if self.take_all(&["OVER", "("]) {
            Some(self.window()?)
        } else if self.sees("OVER") && self.peek(1).is_some_and(is_name) {
            self.at += 2;
            Some(Window::default())
        } else {
            None
        };
        Some(Node::Call(Box::new(Call { name, is_distinct, arguments, order, filter, window })))
    }

    /// From behind the opening parenthesis.
    pub(super) fn window(&mut self) -> Option<Window> {
        if !self.sees("PARTITION") && !self.sees_any(FRAMES) {
            self.name(); // of the window that it extends
        }
        let partition = self.clause(&["PARTITION", "BY"], |it| it.list(Self::expression))?;
        let order = self.order()?;
        let is_range = self.sees("RANGE");
        let mut has_offset = false;
        if self.take_any(FRAMES) {
            let has_end = self.take("BETWEEN");
            has_offset = self.frame_bound()?;
            if has_end {
                self.expect("AND")?;
                has_offset |= self.frame_bound()?;
            }
            if self.take("EXCLUDE") {
                while self.take_any(&["NO", "OTHERS", "CURRENT", "ROW", "GROUP", "TIES"]) {}
            }
        }
        self.expect(")")?;
        Some(Window { partition, order, has_range_offset: is_range && has_offset })
    }

    /// True for a distance from the current row.
    fn frame_bound(&mut self) -> Option<bool> {
        if self.take_all(&["CURRENT", "ROW"]) {
            return Some(false);
        }
        let is_offset = !self.take("UNBOUNDED");
        if is_offset {
            self.expression()?;
        }
        self.take_any(&["PRECEDING", "FOLLOWING"]).then_some(is_offset)
    }

    /// The terms of `ORDER BY`, if that comes next.
    pub(super) fn order(&mut self) -> Option<Vec<OrderTerm>> {
        self.clause(&["ORDER", "BY"], |it| it.list(Self::order_term))
    }

    pub(super) fn order_term(&mut self) -> Option<OrderTerm> {
        let value = self.clause_expression()?;
        let is_descending = !self.take("ASC") && self.take("DESC");
        let are_nulls_last = !self.take_all(&["NULLS", "FIRST"])
            && (self.take_all(&["NULLS", "LAST"]) || is_descending);
        Some(OrderTerm { value, is_descending, moves_nulls: are_nulls_last != is_descending })
    }
}
