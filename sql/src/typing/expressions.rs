//! Reads expressions by SQLite's order of operators, and gives each its type.

use quorate::schema::TextType;

use super::queries::{QUERIES, Relation};
use super::{Compared, Edit, Origin, Ty, Typer};
use crate::tables::text_type_name;
use crate::tokens::Kind;

#[derive(Clone)]
pub(super) struct Expression {
    /// Its first token, and the one behind its last.
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) ty: Ty,
    pub(super) form: Form,
}

/// The numbers are positions of tokens.
#[derive(Clone)]
pub(super) enum Form {
    /// `is_stored` for the column of a class, and not of a subquery.
    Column {
        name: usize,
        is_stored: bool,
    },
    Literal(usize),
    Parameter(usize),
    Row(Vec<Expression>),
    /// A subquery with several columns.
    Query(Box<Relation>),
    /// A decimal that `decimals` has closed at these tokens.
    Closed {
        from: usize,
        to: usize,
    },
    Other,
}

/// How tightly an operator binds.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Level {
    Any,
    Logic,
    Equality,
    Order,
    Bits,
    Sum,
    Product,
    Joining,
    Collate,
}

const ORDERED_AS_TEXT: &str = "a number is compared with a column of text, in which 9.50 is \
    greater than 20. Write COLLATE decimal after the column, or quote the number";

/// A sign is a token of its own, so the longer operators come first.
const OPERATORS: &[(&str, Level)] = &[
    ("AND", Level::Logic),
    ("OR", Level::Logic),
    ("= =", Level::Equality),
    ("=", Level::Equality),
    ("! =", Level::Equality),
    ("< >", Level::Equality),
    ("IS NOT DISTINCT FROM", Level::Equality),
    ("IS DISTINCT FROM", Level::Equality),
    ("IS NOT", Level::Equality),
    ("IS", Level::Equality),
    ("< <", Level::Bits),
    ("> >", Level::Bits),
    ("< =", Level::Order),
    ("> =", Level::Order),
    ("<", Level::Order),
    (">", Level::Order),
    ("| |", Level::Joining),
    ("- > >", Level::Joining),
    ("- >", Level::Joining),
    ("&", Level::Bits),
    ("|", Level::Bits),
    ("+", Level::Sum),
    ("-", Level::Sum),
    ("*", Level::Product),
    ("/", Level::Product),
    ("%", Level::Product),
    ("COLLATE", Level::Collate),
];

/// The words that begin a test of the operand before them. They bind as `=` does.
const TESTS: &[&str] =
    &["NOT", "IN", "BETWEEN", "LIKE", "GLOB", "REGEXP", "MATCH", "ISNULL", "NOTNULL"];

const ADJUSTING_FUNCTIONS: &str = "lower upper trim ltrim rtrim coalesce ifnull nullif abs round";
const INTEGER_FUNCTIONS: &str = "count length octet_length instr unicode sign random changes \
    last_insert_rowid row_number rank dense_rank ntile json_array_length inet_aton unixepoch";
const REAL_FUNCTIONS: &str = "avg total round julianday percent_rank cume_dist sqrt pow power exp \
    ln log log2 log10 mod pi sin cos tan asin acos atan atan2 degrees radians";
const TEXT_FUNCTIONS: &str = "lower upper trim ltrim rtrim replace printf format concat concat_ws \
    group_concat string_agg hex quote char typeof date time datetime strftime inet_ntoa inet6_ntoa";
const JSON_FUNCTIONS: &str = "json json_array json_object json_group_array json_group_object \
    json_set json_insert json_replace json_remove json_patch";

impl Expression {
    /// The form of something that only adjusts this value. A list is as wrong there as here.
    fn passed_on(&self) -> Form {
        self.parameter().map_or(Form::Other, Form::Parameter)
    }

    pub(super) fn parameter(&self) -> Option<usize> {
        match (&self.form, &self.ty) {
            (Form::Parameter(at), _) | (_, Ty::Given(Origin::Parameter(at))) => Some(*at),
            _ => None,
        }
    }
}

impl Typer<'_> {
    pub(super) fn expression(&mut self) -> Option<Expression> {
        self.above(Level::Any)
    }

    /// An expression, perhaps with a direction of `ORDER BY`.
    pub(super) fn ordered(&mut self) -> Option<Expression> {
        let term = self.expression()?;
        while self.take_any(&["ASC", "DESC", "NULLS", "FIRST", "LAST"]) {}
        Some(term)
    }

    /// An expression whose operators bind more tightly than `level`.
    fn above(&mut self, level: Level) -> Option<Expression> {
        let from = self.at;
        let (mut ty, mut form) = self.nested(Self::operand)?;
        if ty.is_decimal() && !matches!(form, Form::Column { .. } | Form::Closed { .. }) {
            (ty, form) = self.close_decimal(from);
        }
        loop {
            let left = Expression { from, to: self.at, ty, form };
            if self.sees(&[",", ")"]) {
                return Some(left);
            }
            let next =
                self.tokens.get(self.at).map_or(0, |it| it.text.as_bytes()[0].to_ascii_uppercase());
            (ty, form) =
                match OPERATORS.iter().find(|it| it.0.as_bytes()[0] == next && self.take(it.0)) {
                    Some(&(_, Level::Collate)) if level < Level::Collate => self.collated(&left)?,
                    Some(&(sign, own)) if level < own => self.operation(&left, sign, own)?,
                    None if level < Level::Equality && self.sees(TESTS) => {
                        self.nested(|it| it.test(&left))?;
                        (Ty::Integer, Form::Other)
                    }
                    _ => {
                        self.at = left.to;
                        return Some(left);
                    }
                };
        }
    }

    /// `COLLATE decimal` makes a decimal of any value.
    fn collated(&mut self, left: &Expression) -> Option<(Ty, Form)> {
        if !self.name()?.eq_ignore_ascii_case(crate::decimal::COLLATION) {
            return Some((left.ty.clone(), left.passed_on()));
        }
        self.want_text(left, false);
        Some(self.close_decimal(left.from))
    }

    fn operation(&mut self, left: &Expression, sign: &str, level: Level) -> Option<(Ty, Form)> {
        let right = self.above(level)?;
        let has_decimal = left.ty.is_decimal() || right.ty.is_decimal();
        if has_decimal && matches!(level, Level::Bits | Level::Sum | Level::Product) {
            return Some(self.calculate(left, sign, &right));
        }
        if level == Level::Order {
            self.bound_text(left, &right);
            self.bound_text(&right, left);
        }
        if matches!(level, Level::Equality | Level::Order) {
            self.compare_by(left, sign, &right);
            self.compare_as_text(left, &right);
            self.compare_as_text(&right, left);
        }
        let ty = match level {
            Level::Sum | Level::Product => {
                let parameters = left.parameter().into_iter().chain(right.parameter());
                self.compared.extend(parameters.map(|at| (at, Compared::Other)));
                number(&left.ty).or(number(&right.ty))
            }
            Level::Joining if sign == "- > >" => Ty::Unknown,
            Level::Joining if sign == "- >" => Ty::Json,
            Level::Joining => Ty::Text,
            _ => Ty::Integer,
        };
        Some((ty, Form::Other))
    }

    /// `bound` limits a range of `value`.
    fn bound_text(&mut self, value: &Expression, bound: &Expression) {
        if value.ty.column().is_some_and(|it| it.is_text() && !it.is_decimal()) {
            self.want_text(bound, true);
            if matches!((&bound.form, &bound.ty), (Form::Literal(_), Ty::Integer | Ty::Real)) {
                self.warnings.push(ORDERED_AS_TEXT.to_owned());
            }
        }
    }

    /// Reads what begins with one of [`TESTS`].
    fn test(&mut self, left: &Expression) -> Option<()> {
        self.take("NOT");
        let word = self.token()?;
        if word.is("IN") {
            return self.membership(left);
        } else if word.is("BETWEEN") {
            let low = self.above(Level::Logic)?;
            self.expect("AND")?;
            let high = self.above(Level::Equality)?;
            self.bound_text(left, &low);
            self.bound_text(left, &high);
            self.compare_as_text(left, &low);
            self.compare_as_text(left, &high);
            self.compare(left, &[low, high]);
        } else if word.is("MATCH") {
            let sought = self.above(Level::Equality)?;
            self.matched(left, &sought);
        } else if word.is_any(&["LIKE", "GLOB", "REGEXP"]) {
            let pattern = self.above(Level::Equality)?;
            self.compared.extend(pattern.parameter().map(|at| (at, Compared::Item)));
            if self.take("ESCAPE") {
                self.above(Level::Equality)?;
            }
        }
        Some(())
    }

    fn membership(&mut self, left: &Expression) -> Option<()> {
        if !self.take("(") {
            let from = self.at;
            let (_, table) = self.named_table()?;
            let (to, edits) = (self.at, self.edits.len());
            self.compare_with_query(left, &table, from..to);
            if self.edits.len() > edits {
                let around = |before: &str, after: &str| Edit {
                    from,
                    to,
                    before: before.to_owned(),
                    after: Some(after.to_owned()),
                };
                self.edits.insert(edits, around("SELECT * FROM ", ""));
                self.edits.push(around("(", ")"));
            }
            return Some(());
        }
        let is_list = self.sees(&["VALUES"]) && {
            let rest = &self.tokens[self.at..];
            !rest
                .iter()
                .take_while(|it| it.depth >= rest[0].depth)
                .any(|it| it.is_any(&["UNION", "EXCEPT", "INTERSECT"]))
        };
        if self.sees(QUERIES) && !is_list {
            let from = self.at;
            let result = self.query(None)?;
            self.compare_with_query(left, &result, from..self.at);
            return self.expect(")");
        }
        self.take("VALUES");
        let mut items = self.arguments()?;
        for item in items.iter_mut().filter(|_| is_list) {
            (item.from, item.to) = (item.from + 1, item.to - 1); // a row needs its parentheses
        }
        self.compare_with_list(left, &items, self.at);
        if let [only] = &items[..] {
            self.note_item(left, only.parameter(), self.at);
        }
        Some(())
    }

    fn operand(&mut self) -> Option<(Ty, Form)> {
        let (at, token) = (self.at, self.token()?);
        let is_glued = |next: &crate::tokens::Token<'_>| next.start == token.end();
        let ty = match token.kind {
            Kind::Parameter => {
                return Some((Ty::Given(Origin::Parameter(at)), Form::Parameter(at)));
            }
            Kind::Number => return self.number(at),
            Kind::Text if !self.sees(&["."]) => return Some((Ty::Text, Form::Literal(at))),
            Kind::Sign => match token.text {
                "(" => return self.parenthesised(),
                "." => self.operand().map(|_| Ty::Real)?,
                "+" => self.above(Level::Collate)?.ty,
                "-" | "~" => match self.above(Level::Collate)? {
                    value if value.ty.is_decimal() => return Some(self.negate(at, &value)),
                    value => number(&value.ty),
                },
                _ => return None,
            },
            _ if token.is("NULL") => Ty::Null,
            _ if token.is("NOT") => self.above(Level::Logic).map(|_| Ty::Integer)?,
            _ if token.is("EXISTS") => self.operand().map(|_| Ty::Integer)?,
            _ if token.is("CASE") => self.case()?,
            _ if token.is("CAST") && self.take("(") => return self.cast(),
            _ if token.is("x")
                && self
                    .tokens
                    .get(self.at)
                    .is_some_and(|it| it.kind == Kind::Text && is_glued(it)) =>
            {
                self.token().map(|_| Ty::Blob)?
            }
            _ if self.take("(") => return self.call(&token.name()?.to_ascii_lowercase()),
            _ => return self.column(token.name()?),
        };
        Some((ty, Form::Other))
    }

    fn number(&mut self, at: usize) -> Option<(Ty, Form)> {
        let text = self.tokens[at].text;
        let is_whole = text.contains(['x', 'X']) || !text.contains(['.', 'e', 'E']);
        if !is_whole && text.ends_with(['e', 'E']) {
            self.token().and(self.token())?; // the exponent's sign and digits
            return Some((Ty::Real, Form::Other));
        }
        Some((if is_whole { Ty::Integer } else { Ty::Real }, Form::Literal(at)))
    }

    fn column(&mut self, mut name: String) -> Option<(Ty, Form)> {
        let mut table = None;
        while self.take(".") {
            table = Some(std::mem::replace(&mut name, self.name()?));
        }
        let (at, token) = (self.at - 1, &self.tokens[self.at - 1]);
        Some(match self.resolve(table.as_deref(), &name) {
            None | Some((Ty::Unknown, _)) if token.is_any(&["TRUE", "FALSE"]) => {
                (Ty::Integer, Form::Literal(at))
            }
            None if token.is_any(&["rowid", "oid", "_rowid_"]) => {
                (Ty::Integer, Form::Column { name: at, is_stored: true })
            }
            None if token.is_any(&["CURRENT_DATE", "CURRENT_TIME", "CURRENT_TIMESTAMP"]) => {
                (Ty::Text, Form::Other)
            }
            found => {
                let (ty, is_stored) = found.unwrap_or((Ty::Unknown, false));
                (ty, Form::Column { name: at, is_stored })
            }
        })
    }

    fn parenthesised(&mut self) -> Option<(Ty, Form)> {
        if self.sees(QUERIES) {
            let result = self.query(None)?;
            self.expect(")")?;
            return Some(match result.types().as_deref() {
                Some([only]) => (only.clone(), Form::Other),
                _ => (Ty::Unknown, Form::Query(Box::new(result))),
            });
        }
        Some(match <[_; 1]>::try_from(self.arguments()?) {
            Ok([Expression { form: Form::Query(_), .. }]) => (Ty::Unknown, Form::Row(Vec::new())),
            Ok([only]) => (only.ty, only.form),
            Err(items) => (Ty::Unknown, Form::Row(items)),
        })
    }

    /// A list, from behind its opening parenthesis.
    pub(super) fn arguments(&mut self) -> Option<Vec<Expression>> {
        self.take_any(&["DISTINCT", "ALL", "*"]);
        let all =
            if self.sees(&[")", "ORDER"]) { Vec::new() } else { self.list(Self::expression)? };
        self.window().map(|()| all)
    }

    /// The rest of a window or of an aggregate's arguments, with the closing parenthesis.
    pub(super) fn window(&mut self) -> Option<()> {
        let has_base = !self.sees(&[")"]) && self.sees_ahead(1, &["PARTITION", "ORDER"]);
        self.at += usize::from(has_base);
        let mut has_decimal = false;
        while self.take("PARTITION BY") || self.take("ORDER BY") {
            has_decimal = self.list(Self::ordered)?.iter().any(|it| it.ty.is_decimal());
        }
        let frame = self.at;
        self.close()?;
        self.judge_frame(frame, has_decimal);
        Some(())
    }

    fn call(&mut self, name: &str) -> Option<(Ty, Form)> {
        let from = self.at - 2;
        let arguments = self.arguments()?;
        if self.take("FILTER ( WHERE") {
            self.arguments()?;
        }
        if self.take("OVER") {
            if self.take("(") { self.window()? } else { drop(self.name()?) }
        }
        let is_among = |names: &str| names.split(' ').any(|it| it == name);
        if arguments.iter().any(|it| it.ty.is_decimal())
            && let Some(exact) =
                self.call_with_decimal((from, name), &arguments, is_among(REAL_FUNCTIONS))
        {
            return Some(exact);
        }
        let ty = match (name, &arguments[..]) {
            ("nullif", [first, rest @ ..]) => {
                self.convert_for(first, rest);
                // It is there to take an odd value out, so its parameter is not judged.
                if matches!(first.ty, Ty::Given(_)) { Ty::Unknown } else { first.ty.clone() }
            }
            ("min" | "max" | "coalesce" | "ifnull", all) | ("iif" | "if", [_, all @ ..]) => {
                self.one_of(all)
            }
            ("lag" | "lead", [first, _, default]) => self.one_of(&[first.clone(), default.clone()]),
            ("lag" | "lead" | "first_value" | "last_value" | "nth_value", [first, ..]) => {
                first.ty.clone()
            }
            ("sum" | "abs" | "floor" | "ceil" | "ceiling" | "trunc", [only]) => number(&only.ty),
            ("substr" | "substring", [first, ..]) if matches!(first.ty.plain(), Ty::Blob) => {
                Ty::Blob
            }
            ("substr" | "substring", _) => Ty::Text,
            ("randomblob" | "zeroblob" | "unhex" | "inet6_aton", _) => Ty::Blob,
            _ if is_among(INTEGER_FUNCTIONS) => Ty::Integer,
            _ if is_among(REAL_FUNCTIONS) => Ty::Real,
            _ if is_among(JSON_FUNCTIONS) => Ty::Json,
            _ if is_among(TEXT_FUNCTIONS) => Ty::Text,
            _ => Ty::Unknown,
        };
        let passed = arguments.first().filter(|_| is_among(ADJUSTING_FUNCTIONS));
        Some((ty, passed.map_or(Form::Other, Expression::passed_on)))
    }

    fn case(&mut self) -> Option<Ty> {
        let subject = if self.sees(&["WHEN"]) { None } else { Some(self.expression()?) };
        let (mut tested, mut results) = (Vec::new(), Vec::new());
        while self.take("WHEN") {
            tested.push(self.expression()?);
            self.expect("THEN")?;
            results.push(self.expression()?);
        }
        if self.take("ELSE") {
            results.push(self.expression()?);
        }
        subject.inspect(|subject| self.compare(subject, &tested));
        self.expect("END")?;
        Some(if self.choose_decimal(&results) { Ty::Decimal } else { self.one_of(&results) })
    }

    fn cast(&mut self) -> Option<(Ty, Form)> {
        let value = self.expression()?;
        self.expect("AS")?;
        let name = self.tokens.get(self.at)?.text.to_ascii_uppercase();
        self.close()?;
        if name == text_type_name(TextType::Decimal) {
            self.make_decimal(&value);
            return Some((Ty::Decimal, Form::Other));
        }
        let form = value.passed_on();
        let kinds = [
            ("INT", Ty::Integer),
            ("CHAR", Ty::Text),
            ("CLOB", Ty::Text),
            ("TEXT", Ty::Text),
            ("BLOB", Ty::Blob),
        ];
        Some((kinds.into_iter().find(|it| name.contains(it.0)).map_or(Ty::Real, |it| it.1), form))
    }
}

/// The type of a value in arithmetic.
fn number(ty: &Ty) -> Ty {
    if matches!(ty.plain(), Ty::Integer) { Ty::Integer } else { Ty::Real }
}
