//! Gives the other side of a comparison the form in which a column would store it.

use std::ops::Range;

use quorate::schema::Type;

use super::expressions::{Expression, Form};
use super::queries::Relation;
use super::{Compared, Doubt, Edit, Origin, Ty, Typer, UNCONVERTED};
use crate::casefold::CASEFOLD;
use crate::convert::boolean_word;
use crate::matching::{EXACT_MARK, FOLDED_MARK, Matcher};
use crate::tables::{Table, TableColumn, item_type};
use crate::tokens::Kind;
use crate::{Error, SqlValue, json, to_sql};

/// The SQL function `(value, table, column)` for [`stored`]. It passes other values on.
pub(crate) const STORED: &str = "quorate_stored";

const WIDER: &str = "a FLOAT4 is compared with a column of another type, so numbers with more than \
    7 digits may not match. Use the same type for both columns";

/// What a query would return after `value` was written to the column; none if a write refuses it.
pub(crate) fn stored(
    table: &Table,
    column: &TableColumn,
    value: &SqlValue<'_>,
) -> Option<SqlValue<'static>> {
    if let (Type::Boolean, SqlValue::Text(text)) = (&column.ty, value)
        && let Some(truth) = boolean_word(text)
    {
        return Some(truth.into());
    }
    let value = column.convert(&table.dictionary, value).ok()?;
    Some(to_sql(&table.dictionary, &column.ty, &value).into_owned())
}

/// True if `other` may spell a value of `typed` in a way that SQLite does not find equal.
fn needs_conversion(typed: &Expression, other: &Expression) -> bool {
    let Some(column) = typed.ty.column() else { return false };
    let is_column =
        |it: &Expression| matches!(it.form, Form::Column { .. }) && !matches!(it.ty, Ty::Given(_));
    let is_stored = |it: &Expression| matches!(it.form, Form::Column { is_stored: true, .. });
    let may_be_text = match other.ty.column() {
        Some(column) => column.is_text(),
        None => matches!(other.ty.plain(), Ty::Text | Ty::Unknown),
    };
    match column.ty {
        _ if matches!(other.form, Form::Row(_) | Form::Query(_)) => false,
        _ if column.is_decimal() => !other.ty.is_decimal() && !matches!(other.ty, Ty::Null),
        _ if column.text_type.is_some() => {
            let is_alike = other.ty.column().is_some_and(|it| it.text_type == column.text_type);
            !is_alike && (may_be_text || matches!(other.ty.plain(), Ty::Blob))
        }
        Type::Boolean => may_be_text,
        Type::Enum(_) => match other.ty.plain() {
            Ty::Unknown => !is_column(other), // which would lose its collation
            ty => matches!(ty, Ty::Integer),
        },
        Type::DateTime if other.ty.field_type() == Some(&Type::Date) => {
            !is_stored(typed) && !is_stored(other)
        }
        // A column's collation does the work, unless another column on the left brings its own.
        Type::Date | Type::Time | Type::DateTime => {
            may_be_text && !(is_stored(typed) && typed.from < other.from)
        }
        Type::Float => {
            other.ty.column().is_none() && !is_column(other) && !matches!(other.ty, Ty::Null)
        }
        _ if matches!(other.ty, Ty::Unknown) && is_column(other) && other.from < typed.from => {
            false // its collation decides
        }
        _ => may_be_text && (column.is_json() || column.is_address()),
    }
}

/// The text around a value that converts it for the column.
fn conversion(ty: &Ty) -> Option<(String, String)> {
    let Ty::Column(table, at) = ty else { return None };
    Some((
        format!(" {STORED}("),
        format!(", {}, {}) ", quoted(&table.name), quoted(&table.columns[*at].name)),
    ))
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

impl Typer<'_> {
    /// `left` is compared with each of `rights`.
    pub(super) fn compare(&mut self, left: &Expression, rights: &[Expression]) {
        self.compare_each(left, &Vec::from_iter(rights));
    }

    /// `left IN (items)`, which ends before the token `end`.
    pub(super) fn compare_with_list(
        &mut self,
        left: &Expression,
        items: &[Expression],
        end: usize,
    ) {
        let edits = self.edits.len();
        self.compare(left, items);
        let is_column = |it: &Expression| matches!(it.form, Form::Column { .. });
        let typed: Vec<_> = items.iter().filter(|it| needs_conversion(it, left)).collect();
        let is_converted = self.edits[edits..].iter().any(|edit| edit.from == left.from);
        if !(is_converted && is_column(left) && matches!(left.ty, Ty::Unknown) && items.len() > 1)
            || typed.is_empty()
            || !typed.iter().all(|it| is_column(it))
        {
            return;
        }
        // Converted, a column of unknown type would lose its affinity for the other items. So the
        // list stays as it is, and each item that needs the conversion is also compared alone.
        self.edits.truncate(edits);
        let text = |it: &Expression| -> String {
            self.tokens[it.from..it.to].iter().map(|token| token.text).collect()
        };
        let (not, join) = if self.tokens[left.to].is("NOT") { ("NOT", "AND") } else { ("", "OR") };
        let mut before = " (".to_owned();
        for (item, (open, close)) in typed.iter().filter_map(|it| Some((it, conversion(&it.ty)?))) {
            before += &format!("{open}{}{close} {not} IN ({}) {join} ", text(left), text(item));
        }
        self.edits.push(Edit { from: left.from, to: end, before, after: Some(") ".to_owned()) });
    }

    /// A comparison by an operator.
    pub(super) fn compare_by(&mut self, left: &Expression, sign: &str, right: &Expression) {
        let edits = self.edits.len();
        // An unreadable value equals nothing, so `=` selects no row unless it is negated.
        let was_risky = self.is_risky;
        self.is_risky &= self.may_negate || !matches!(sign, "=" | "= =");
        self.compare_each(left, &[right]);
        self.is_risky = was_risky;
        let has_float =
            [left, right].iter().any(|it| it.ty.unmixed().field_type() == Some(&Type::Float));
        if matches!(sign, "<" | ">") && has_float {
            // Rounding would move a close bound onto the value, and so exclude that.
            self.edits.truncate(edits);
        } else if matches!(sign, "=" | "= =")
            && [left, right].iter().all(|it| matches!(it.form, Form::Column { .. }))
            && self.edits.len() > edits
            && let Some(pair) =
                [[right, left], [left, right]].iter().find(|it| it[0].ty.unmixed().is_temporal())
        {
            // A converted column could not be hashed, so the join would become quadratic. The
            // collation of the left column does the work instead; a subquery's may have none.
            self.edits.truncate(edits);
            let [time, text] = pair.map(|it| {
                self.tokens[it.from..it.to].iter().map(|token| token.text).collect::<String>()
            });
            let before = match (&pair[0].form, pair[0].ty.unmixed().column()) {
                (Form::Column { is_stored: false, .. }, Some(column)) => {
                    format!(" {time} COLLATE {} = {text} ", column.collation())
                }
                _ => format!(" {time} = {text} "),
            };
            self.edits.push(Edit { from: left.from, to: right.to, before, after: None });
        }
    }

    /// Makes text of an integer that is compared with an indexed column of text. SQLite does that
    /// too, but only after the search. A search for the number must expect a column of numbers as
    /// its source, which would make '7' and '7.0' equal, and so cannot use the index.
    pub(super) fn compare_as_text(&mut self, column: &Expression, value: &Expression) {
        let (Ty::Column(table, at), Form::Column { is_stored: true, .. }) =
            (&column.ty, &column.form)
        else {
            return;
        };
        let mut parts = table.indexes.iter().flat_map(|index| &index.parts);
        let mut names = self.tokens[column.from..column.to].iter().filter_map(|it| it.name());
        if !table.columns[*at].is_text()
            || table.columns[*at].text_type.is_some()
            || value.to - value.from > 1
            || !parts.any(|part| table.original(part.0) == *at)
            || names.any(|name| name.eq_ignore_ascii_case("excluded")) // which has no affinity
            || self.tokens[0].is("CREATE")
        // whose columns are named by their text
        {
            return;
        }
        if let Some(SqlValue::Integer(number)) = self.literal(value) {
            let before = format!(" '{number}' ");
            self.edits.push(Edit { from: value.from, to: value.to, before, after: None });
        } else if let Form::Parameter(token) = value.form {
            self.texts.insert(token);
        }
    }

    /// Warns of two columns that `clause` compares where no conversion can be put in.
    pub(super) fn compare_unconverted(&mut self, left: &Ty, right: &Ty, clause: &str) {
        let [left, right] = [(0, left), (1, right)].map(|(from, ty)| {
            let form = Form::Column { name: from, is_stored: true };
            Expression { from, to: from, ty: ty.clone(), form }
        });
        let differs = |typed, other: &Expression| {
            !matches!(other.ty, Ty::Unknown) && needs_conversion(typed, other)
        };
        self.doubt(&left.ty, &right);
        self.doubt(&right.ty, &left);
        if differs(&left, &right) || differs(&right, &left) {
            self.warnings.push(format!(
                "{clause} compares columns of different types without converting their values. To \
                 convert them, compare with = or IN"
            ));
        }
    }

    fn compare_each(&mut self, left: &Expression, rights: &[&Expression]) {
        if let [right] = rights {
            for (row, query) in [(left, *right), (right, left)] {
                if let (Form::Row(_), Form::Query(result)) = (&row.form, &query.form) {
                    return self.compare_with_query(row, result, query.from + 1..query.to - 1);
                }
            }
        }
        if let Form::Row(items) = &left.form {
            for (at, item) in items.iter().enumerate() {
                let others = rights.iter().filter_map(|it| {
                    if let Form::Row(row) = &it.form { row.get(at) } else { None }
                });
                self.compare_each(item, &others.collect::<Vec<_>>());
            }
            return;
        }
        let Some(first) = rights.first() else { return };
        if left.ty.is_decimal() || rights.iter().any(|it| it.ty.is_decimal()) {
            // `IN` and `BETWEEN` take their collation from the left side.
            match left.ty {
                Ty::Integer | Ty::Real => self.enclose_number(left),
                _ => self.make_decimal(left),
            }
            return rights.iter().for_each(|it| self.make_decimal(it));
        }
        // The left side can have only one form.
        let right = Expression {
            ty: mixture(rights.iter().map(|it| &it.ty)),
            form: Form::Other,
            ..**first
        };
        let mixed = [left, &right].into_iter().find(|it| matches!(it.ty, Ty::Mixed(_)));
        match mixed.filter(|_| left.ty.column().is_none_or(TableColumn::is_text)) {
            Some(mixed) => {
                let typed =
                    Expression { ty: mixed.ty.unmixed().clone(), form: Form::Other, ..*mixed };
                self.convert_for(&typed, rights.iter().copied());
                let at = self.edits.len();
                self.convert_for(&typed, [left]);
                // The column keeps its affinity, by which it equals a number on the right side.
                if matches!(left.form, Form::Column { is_stored: true, .. })
                    && let Some(Edit { before, after: Some(after), .. }) = self.edits.get_mut(at)
                {
                    before.insert_str(0, " CAST(");
                    after.push_str("AS TEXT) ");
                }
            }
            None => {
                self.convert_for(left, rights.iter().copied());
                self.convert_for(&right, [left]);
            }
        }
    }

    pub(super) fn convert_for<'e>(
        &mut self,
        typed: &Expression,
        others: impl IntoIterator<Item = &'e Expression>,
    ) {
        for other in others {
            self.compared.extend(other.parameter().zip(compared_with(&typed.ty)));
            if typed.ty.column().is_some_and(TableColumn::is_text) {
                self.want_text(other, false);
            }
            self.doubt(&typed.ty, other);
            if needs_conversion(typed, other) {
                self.edits.extend(self.converted(&typed.ty, other));
            }
        }
    }

    /// Judges a literal now, and a parameter at each run.
    fn doubt(&mut self, ty: &Ty, value: &Expression) {
        // A column is not converted, because it could not be hashed then.
        let is_column = value.ty.column().is_some()
            || matches!(value.form, Form::Column { .. }) && !matches!(value.ty, Ty::Given(_));
        let is_wider = value.ty.field_type() != Some(&Type::Float);
        if ty.field_type() == Some(&Type::Float) && is_column && is_wider {
            self.warnings.push(WIDER.to_owned());
        }
        let may_be_spelling = !matches!(value.ty, Ty::Null | Ty::Integer | Ty::Unconverted(_));
        if matches!(ty, Ty::Unconverted(_)) && may_be_spelling {
            self.warnings.push(UNCONVERTED.to_owned());
        }
        if !ty.has_doubts() {
            return;
        }
        let mut literal = self.literal(value);
        let parameter = match value.ty {
            Ty::Given(Origin::List(at)) if self.tokens[at].kind != Kind::Parameter => {
                literal = self.tokens[at].name().map(SqlValue::from);
                None
            }
            Ty::Given(Origin::Parameter(at) | Origin::List(at)) => Some(at),
            Ty::Mixed(_) => value.parameter().filter(|at| *at == value.from + 2), // coalesce(?, at)
            _ => None,
        };
        let is_list = matches!(value.ty, Ty::Given(Origin::List(_)));
        let doubt = Doubt { column: ty.clone(), is_list, is_risky: self.is_risky };
        match literal.map_or(Ok(None), |it| doubt.judge(&it)) {
            Ok(warning) => self.warnings.extend(warning),
            Err(refusal) => self.refusal = Some(refusal),
        }
        self.doubted.extend(parameter.map(|token| (token, doubt)));
    }

    /// A literal stays one if it can, because the planner looks at its value.
    fn converted(&self, ty: &Ty, value: &Expression) -> Option<Edit> {
        let Expression { from, to, .. } = *value;
        if let (Ty::Column(table, at), Some(given)) = (ty, self.literal(value)) {
            let replace =
                |text: String| Some(Edit { from, to, before: format!(" {text} "), after: None });
            match stored(table, &table.columns[*at], &given).filter(|it| *it != given)? {
                SqlValue::Integer(number) => return replace(number.to_string()),
                SqlValue::Text(text) => return replace(quoted(&text)),
                SqlValue::Real(number) if given == SqlValue::Integer(number as i64) => return None,
                _ => {}
            }
        }
        // `IS TRUE` is no comparison.
        let is_truth =
            matches!(value.form, Form::Literal(at) if self.tokens[at].kind == Kind::Word);
        let (before, after) = conversion(ty).filter(|_| !is_truth)?;
        Some(Edit { from, to, before, after: Some(after) })
    }

    fn literal(&self, value: &Expression) -> Option<SqlValue<'static>> {
        let Form::Literal(at) = value.form else { return None };
        let token = &self.tokens[at];
        match value.ty {
            Ty::Text => token.name().map(SqlValue::from),
            Ty::Integer => token.text.parse().ok().map(SqlValue::Integer),
            _ => token.text.parse().ok().map(SqlValue::Real),
        }
    }

    /// The value of a literal, also of `TRUE`, `FALSE` and a negative number.
    pub(super) fn constant(&self, value: &Expression) -> Option<SqlValue<'static>> {
        match value.form {
            Form::Literal(at) if self.tokens[at].kind == Kind::Word => {
                Some(SqlValue::Integer(self.tokens[at].is("TRUE").into()))
            }
            _ => match &self.tokens[value.from..value.to] {
                [sign, number] if sign.is("-") => {
                    let whole = number.text.parse().map(|it: i64| SqlValue::Integer(-it));
                    let real = || number.text.parse().map(|it: f64| SqlValue::Real(-it)).ok();
                    whole.ok().or_else(real).filter(|_| number.kind == Kind::Number)
                }
                _ => self.literal(value),
            },
        }
    }

    /// The type of a choice among values. A literal that a column could hold keeps that column's
    /// type, as in `coalesce(active, 0)`.
    pub(super) fn one_of(&self, all: &[Expression]) -> Ty {
        let column = all.iter().map(|it| &it.ty).find(|ty| ty.column().is_some());
        let fits = |value| column.zip(self.constant(value)).is_some_and(|(ty, it)| ty.holds(&it));
        let common = mixture(all.iter().filter(|it| !fits(it)).map(|it| &it.ty));
        // A default beside a FLOAT4 is rounded with it. A computed number keeps its digits.
        let is_float = |ty: &Ty| ty.field_type() == Some(&Type::Float);
        let is_default =
            |it| self.constant(it).is_some() || matches!(it.ty, Ty::Given(_) | Ty::Null);
        match column.filter(|_| all.iter().all(|it| is_float(&it.ty) || is_default(it))) {
            Some(float) if !is_float(&common) => {
                Ty::Mixed(Box::new((float.clone(), common.plain())))
            }
            _ => common,
        }
    }

    /// `left IN (query)`, with the positions of the query's tokens.
    pub(super) fn compare_with_query(
        &mut self,
        left: &Expression,
        result: &Relation,
        tokens: Range<usize>,
    ) {
        self.note_item(left, result.parameter, tokens.end);
        let lefts =
            if let Form::Row(items) = &left.form { &items[..] } else { std::slice::from_ref(left) };
        let Some(types) = result.types().filter(|all| all.len() == lefts.len()) else { return };
        let Range { start: from, end: to } = tokens;
        let (mut names, mut values) = (Vec::new(), Vec::new());
        for (at, (left, ty)) in lefts.iter().zip(types).enumerate() {
            let right = Expression { from, to, ty, form: Form::Other };
            let mixed = [left, &right].into_iter().find(|it| matches!(it.ty, Ty::Mixed(_)));
            let mixed = mixed.map(|it| Expression {
                ty: it.ty.unmixed().clone(),
                form: Form::Other,
                ..*it
            });
            self.convert_for(mixed.as_ref().unwrap_or(&right), [left]);
            let typed = mixed.as_ref().unwrap_or(left);
            self.doubt(&typed.ty, &right);
            let (before, after) = conversion(&typed.ty)
                .filter(|_| needs_conversion(typed, &right))
                .unwrap_or_default();
            names.push(format!("c{at}"));
            values.push(format!("{before}c{at}{after}"));
        }
        if names != values {
            for (at, value) in values.iter_mut().enumerate() {
                if let Some(name) = super::collations::of_result(&self.tokens[from..to], at) {
                    value.extend([" COLLATE ", name]);
                }
            }
            let before = format!("WITH quorate_items({}) AS (", names.join(", "));
            let after = Some(format!(") SELECT {} FROM quorate_items", values.join(", ")));
            self.edits.push(Edit { from, to, before, after });
        }
    }

    /// Notes a parameter that is the only item of `left IN`, which ends before the token `end`.
    /// Beside text, a list there may be one JSON value. If it was meant as many, it equals
    /// nothing, which is harmless only where it selects no row to write.
    pub(super) fn note_item(&mut self, left: &Expression, parameter: Option<usize>, end: usize) {
        let is_harmless = !self.is_risky || self.only_selects_rows(left.from..end);
        let compared = compared_with(&left.ty).map(|with| match with {
            Compared::Text if is_harmless => Compared::Text,
            _ => Compared::Item,
        });
        self.compared.extend(parameter.zip(compared));
    }

    /// True if these tokens are a whole term of the outermost `WHERE`, and nothing negates it.
    fn only_selects_rows(&self, term: Range<usize>) -> bool {
        const FOLLOWERS: &[&str] = &["AND", "OR", "RETURNING", "ORDER", "LIMIT", ";"];
        let (before, rest) = self.tokens.split_at(term.start);
        let mut clauses = before.iter().filter(|it| it.depth == 0).rev();
        let clause = clauses.find(|it| it.is_any(&["WHERE", "SET", "ON", "RETURNING", "HAVING"]));
        !self.may_negate
            && rest[0].depth == 0
            && clause.is_some_and(|it| it.is("WHERE"))
            && before.last().is_some_and(|it| it.is_any(&["WHERE", "AND", "OR"]))
            && self.tokens.get(term.end).is_none_or(|it| it.is_any(FOLLOWERS))
    }

    /// `left MATCH sought`. SQLite does not pass a collation on, so it becomes a mark in the value.
    pub(super) fn matched(&mut self, left: &Expression, sought: &Expression) {
        let Some(column) = left.ty.column() else { return };
        if !(column.is_json() && matches!(column.matcher, Some(Matcher::Start { .. }))) {
            self.compared.extend(sought.parameter().map(|at| (at, Compared::Item)));
        }
        let collation = [left, sought].into_iter().find_map(|side| {
            let words = &self.tokens[side.from..side.to];
            let at = words.iter().rposition(|it| it.is("COLLATE"))?;
            let is_outermost =
                words[..words[at].depth - words[0].depth].iter().all(|it| it.is("("));
            (is_outermost && !words.iter().any(|it| it.is("SELECT") && it.depth <= words[at].depth))
                .then_some(side.from + at)
        });
        let Some(at) = collation else {
            if column.matcher == Some(Matcher::Element { is_folded: true }) {
                self.warnings.push(format!(
                    "MATCH on {:?} ignores case only because its index does. Add COLLATE CASEFOLD \
                     or COLLATE BINARY after the value",
                    column.name
                ));
            }
            return;
        };
        if !matches!(item_type(&column.ty).unwrap_or(&column.ty), Type::Char(_) | Type::String) {
            return;
        }
        let mark =
            match self.tokens[at + 1].name().unwrap_or_default().to_ascii_uppercase().as_str() {
                "BINARY" => EXACT_MARK,
                CASEFOLD | "NOCASE" => FOLDED_MARK,
                _ => {
                    self.refusal =
                        Some(Error::refused("MATCH accepts only COLLATE BINARY or CASEFOLD"));
                    return;
                }
            };
        self.edits.push(Edit { from: at, to: at + 2, before: String::new(), after: None });
        let (before, after) =
            (format!(" CAST(x'{}' || (", json::hex(mark)), Some(") AS BLOB) ".to_owned()));
        self.edits.push(Edit { from: sought.from, to: sought.to, before, after });
    }
}

/// The type of a value that may be any of these, as in `coalesce(seen, '1970-01-01')`.
pub(super) fn mixture<'t>(all: impl Iterator<Item = &'t Ty> + Clone) -> Ty {
    let common = all.clone().fold(Ty::Null, |ty, it| ty.or(it.clone()));
    let types = || all.clone().map(Ty::unmixed);
    let is_spelled = |ty: &&Ty| ty.is_temporal() || ty.field_type() == Some(&Type::Boolean);
    let widest =
        types().filter(is_spelled).max_by_key(|ty| ty.field_type() == Some(&Type::DateTime));
    let is_foreign = |ty: &Ty| ty.column().is_some_and(|it| !it.is_text()) && !is_spelled(&ty);
    match widest.filter(|_| common.column().is_none() && !types().any(is_foreign)) {
        Some(ty) => Ty::Mixed(Box::new((ty.clone(), common.plain()))),
        None => common,
    }
}

/// None for JSON, and for NULL.
fn compared_with(ty: &Ty) -> Option<Compared> {
    match (ty, ty.column()) {
        (Ty::Null | Ty::Json, _) => None,
        (Ty::Unconverted(plain), _) => compared_with(plain),
        (_, Some(column)) if column.is_json() => None,
        (_, Some(column)) if column.is_address() => Some(Compared::Address),
        (_, Some(column)) if column.is_text() => Some(Compared::Text),
        (Ty::Text | Ty::Unknown | Ty::Given(_), _) => Some(Compared::Text),
        _ => Some(Compared::Other),
    }
}
