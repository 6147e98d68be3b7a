//! Gives the other side of a comparison the form in which a column would store it.

use quorate::schema::Type;

use super::expressions::{Expression, Form};
use super::parameters::compared_with;
use super::truths::is_boolean;
use super::types::mixture;
use super::{Ty, Typer};
use crate::SqlValue;
use crate::syntax::{ExprId, Kind, Node, Operator, Span, quote_text};
use crate::tables::{STORED, TableColumn, stored};

const ORDERED_AS_TEXT: &str = "a number is compared with a column of text, in which 9.50 is \
    greater than 20. Write COLLATE decimal after the column, or quote the number";

/// True if `other` may spell a value of `typed` in a way that SQLite does not find equal.
pub(super) fn needs_conversion(typed: &Expression, other: &Expression) -> bool {
    let Some(column) = typed.ty.column() else { return false };
    let is_column = |it: &Expression| it.is_column() && !matches!(it.ty, Ty::Given(_));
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
            !typed.is_stored() && !other.is_stored()
        }
        // A column's collation does the work, unless another column on the left brings its own.
        Type::Date | Type::Time | Type::DateTime => {
            may_be_text && !(typed.is_stored() && typed.span.from < other.span.from)
        }
        Type::Float => {
            other.ty.column().is_none() && !is_column(other) && !matches!(other.ty, Ty::Null)
        }
        _ if matches!(other.ty, Ty::Unknown)
            && is_column(other)
            && other.span.from < typed.span.from =>
        {
            false // its collation decides
        }
        _ => may_be_text && (column.is_json() || column.is_address()),
    }
}

/// The text around a value that converts it for the column.
pub(super) fn conversion(ty: &Ty) -> Option<(String, String)> {
    let Ty::Column(table, at) = ty else { return None };
    let names = [&table.name, &table.columns[*at].name].map(|name| quote_text(name));
    Some((format!("{STORED}("), format!(", {})", names.join(", "))))
}

impl Typer<'_, '_> {
    /// `left` is compared with each of `rights`.
    pub(super) fn compare(&mut self, left: &Expression, rights: &[Expression]) {
        self.compare_each(left, &Vec::from_iter(rights));
    }

    /// A comparison by an operator.
    pub(super) fn compare_by(&mut self, left: &Expression, operator: Operator, right: &Expression) {
        if operator.is_order() {
            self.bound_text(left, right);
            self.bound_text(right, left);
        }
        let edits = self.edits.len();
        // An unreadable value equals nothing, so `=` selects no row unless it is negated.
        let was_risky = self.is_risky;
        self.is_risky &= self.may_negate || operator != Operator::Equal;
        self.is_bound = operator.is_order();
        self.compare_each(left, &[right]);
        self.is_bound = false;
        self.is_risky = was_risky;
        let sides = [left, right];
        let has_float = sides.iter().any(|it| it.ty.unmixed().field_type() == Some(&Type::Float));
        let has_decimal = sides.iter().any(|it| it.ty.is_decimal());
        if matches!(operator, Operator::Less | Operator::Greater) && has_float && !has_decimal {
            // Rounding would move a close bound onto the value, and so exclude that.
            self.edits.truncate(edits);
        } else if operator == Operator::Equal
            && sides.iter().all(|it| it.is_column())
            && self.edits.len() > edits
            && !has_decimal
            && let Some([time, text]) =
                [[right, left], sides].into_iter().find(|it| it[0].ty.unmixed().is_temporal())
        {
            // A converted column could not be hashed, so the join would become quadratic. The
            // collation of the left column does the work instead; a subquery's may have none.
            self.edits.truncate(edits);
            let column = time.ty.unmixed().column().filter(|_| !time.is_stored());
            let collation =
                column.map(|it| format!("COLLATE {}", it.collation())).unwrap_or_default();
            let [time, text] = [time, text].map(|it| self.tree.text(it.span));
            self.edits
                .replace(left.span.through(right.span), format!("{time} {collation} = {text}"));
        }
        self.compare_as_text(left, right);
        self.compare_as_text(right, left);
        let is_list = matches!(operator, Operator::Equal | Operator::NotEqual)
            && self.match_spellings(sides, operator == Operator::NotEqual);
        if operator.is_equality() && !is_list {
            self.choose_spelling(left, right);
            self.choose_spelling(right, left);
        }
        if matches!(operator, Operator::Equal | Operator::Is)
            && let Some(checks) = self.digit_checks(left, right)
        {
            self.edits.wrap(left.span.through(right.span), "(", format!("{checks})"));
        }
    }

    /// The terms that make an equality of two `uint8` columns exact. From 2^63 on their values are
    /// text, which SQLite rounds by the columns' affinity. The cursor of a class checks that again,
    /// but a subquery has none. The equality stays beside these terms, so that an index serves it.
    fn digit_checks(&self, left: &Expression, right: &Expression) -> Option<String> {
        if let (Form::Row(lefts), Form::Row(rights)) = (&left.form, &right.form) {
            let checks = lefts.iter().zip(rights).filter_map(|it| self.digit_checks(it.0, it.1));
            return checks.reduce(|all, check| all + &check);
        }
        let sides = [left, right];
        let is_wide = |it: &&Expression| it.ty.field_type() == Some(&Type::Unsigned(8));
        let may_round = sides.iter().all(|it| it.is_column() && is_wide(it))
            && !sides.iter().all(|it| it.is_stored());
        may_round.then(|| {
            // A plus takes the affinity away, and only text is at least the empty text.
            let [left, right] = sides.map(|it| self.tree.text(it.span));
            format!(" AND iif(+{left} >= '' AND +{right} >= '', +{left} = +{right}, 1)")
        })
    }

    pub(super) fn between(
        &mut self,
        left: &Expression,
        bounds: &[Expression; 2],
        is_negated: bool,
    ) {
        for bound in bounds {
            self.bound_text(left, bound);
            self.compare_as_text(left, bound);
        }
        let [low, high] = bounds;
        let has_unknown = [left, low, high].iter().any(|it| matches!(it.ty, Ty::Unknown));
        if !(left.is_column() && has_unknown)
            || needs_conversion(low, left) == needs_conversion(high, left)
            || bounds.iter().any(|it| it.ty.is_decimal())
        {
            return self.compare(left, bounds);
        }
        // Converted for one bound, a value of unknown type would lose its affinity for the other.
        let edits = self.edits.len();
        self.compare_each(left, &[high]);
        let [again, upper] = [left, high].map(|it| self.edits.text_of(it.span));
        self.edits.truncate(edits);
        self.compare_each(left, &[low]);
        self.edits.replace(left.span.before(low.span), ">=");
        self.edits.replace(
            Span { from: low.span.to, to: high.span.to },
            format!("AND {again} <= {upper}"),
        );
        self.edits.wrap(
            left.span.through(high.span),
            if is_negated { "(NOT (" } else { "((" },
            "))",
        );
    }

    /// `bound` limits a range of `value`.
    fn bound_text(&mut self, value: &Expression, bound: &Expression) {
        if value.ty.column().is_some_and(|it| it.is_text() && !it.is_decimal()) {
            self.want_text(bound, true);
            if matches!((&bound.form, &bound.ty), (Form::Literal(_), Ty::Integer | Ty::Real)) {
                self.warn(ORDERED_AS_TEXT);
            }
        }
    }

    /// Makes text of an integer that is compared with an indexed column of text. SQLite does that
    /// too, but only after the search. A search for the number must expect a column of numbers as
    /// its source, which would make '7' and '7.0' equal, and so cannot use the index.
    fn compare_as_text(&mut self, column: &Expression, value: &Expression) {
        let (Ty::Column(table, at), true) = (&column.ty, column.is_stored()) else { return };
        let mut parts = table.indexes.iter().flat_map(|index| &index.parts);
        // The proposed row has no affinity.
        let is_proposed = matches!(*self.tree.node(column.id),
            Node::Column { table: Some(name), .. } if self.tree.is_named(name, "excluded"));
        if !table.columns[*at].is_text()
            || table.columns[*at].text_type.is_some()
            || !parts.any(|part| table.original(part.0) == *at)
            || is_proposed
        {
            return;
        }
        if let Some(SqlValue::Integer(number)) = self.literal(value) {
            self.edits.replace(value.span, format!("'{number}'"));
        } else if let Some(token) = self.bare_parameter(value) {
            self.uses.texts.insert(token);
        }
    }

    /// Warns of two columns that `clause` compares where no conversion can be put in.
    pub(super) fn compare_unconverted(&mut self, left: &Ty, right: &Ty, clause: &str) {
        let [left, right] = [(0, left), (1, right)].map(|(at, ty)| Expression {
            id: ExprId(0),
            span: Span::of(at),
            ty: ty.clone(),
            form: Form::Column { is_stored: true },
        });
        let differs = |typed, other: &Expression| {
            !matches!(other.ty, Ty::Unknown) && needs_conversion(typed, other)
        };
        self.doubt(&left.ty, &right);
        self.doubt(&right.ty, &left);
        if differs(&left, &right) || differs(&right, &left) {
            self.warn(&format!(
                "{clause} compares columns of different types without converting their values. To \
                 convert them, compare with = or IN"
            ));
        }
    }

    fn compare_each(&mut self, left: &Expression, rights: &[&Expression]) {
        if let [right] = rights {
            for (row, other) in [(left, *right), (right, left)] {
                if let (Form::Row(_), Form::Query(result)) = (&row.form, &other.form)
                    && let Node::Query(query) = *self.tree.node(other.id)
                {
                    return self.compare_with_query(row, result, query);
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
        for side in rights.iter().chain([&left]) {
            if let Form::Query(result) = &side.form {
                self.read_inexactly(result);
            }
        }
        let Some(first) = rights.first() else { return };
        if left.ty.is_decimal() || rights.iter().any(|it| it.ty.is_decimal()) {
            // `IN` and `BETWEEN` take their collation from the left side.
            if !left.ty.is_decimal() {
                self.enclose_value(left);
            }
            return rights.iter().for_each(|it| self.make_decimal(it));
        }
        self.is_textual = self.may_compare_as_text(left, rights);
        // The left side can have only one form.
        let right = first.in_place(mixture(rights.iter().map(|it| &it.ty)));
        let mixed = [left, &right].into_iter().find(|it| matches!(it.ty, Ty::Mixed(_)));
        match mixed.filter(|_| left.ty.column().is_none_or(TableColumn::is_text)) {
            Some(mixed) => {
                let typed = mixed.in_place(mixed.ty.unmixed().clone());
                for right in rights {
                    // A list has no affinity, and there a converted boolean must stay a number.
                    match typed.ty.is_temporal() {
                        true => self.convert_keeping_affinity(&typed, right),
                        false => self.convert_for(&typed, [*right]),
                    }
                }
                self.convert_keeping_affinity(&typed, left);
            }
            None => {
                self.convert_for(left, rights.iter().copied());
                self.convert_for(&right, [left]);
            }
        }
        self.is_textual = false;
    }

    /// Converts `value` for a choice among values of `typed` and others. If it has the affinity of
    /// text, it still equals a number among those others.
    pub(super) fn convert_keeping_affinity(&mut self, typed: &Expression, value: &Expression) {
        let edits = self.edits.len();
        self.convert_for(typed, [value]);
        let is_text = matches!(value.ty.plain(), Ty::Text);
        if is_text && self.note(value.id).has_text_affinity && self.edits.len() > edits {
            self.edits.wrap(value.span, "CAST(", "AS TEXT)");
        }
    }

    pub(super) fn convert_for<'e>(
        &mut self,
        typed: &Expression,
        others: impl IntoIterator<Item = &'e Expression>,
    ) {
        for other in others {
            self.uses.compared.extend(other.parameter().zip(compared_with(&typed.ty)));
            if typed.ty.column().is_some_and(TableColumn::is_text) {
                self.want_text(other, false);
            }
            self.doubt(&typed.ty, other);
            if needs_conversion(typed, other) {
                self.convert(&typed.ty, other);
            }
        }
    }

    /// A literal stays one if it can, because the planner looks at its value.
    fn convert(&mut self, ty: &Ty, value: &Expression) {
        if self.is_textual && is_boolean(ty) {
            return self.convert_word(value);
        }
        if let (Ty::Column(table, at), Some(given)) = (ty, self.literal(value)) {
            match stored(table, &table.columns[*at], &given).filter(|it| *it != given) {
                None => return,
                Some(SqlValue::Integer(number)) => {
                    return self.edits.replace(value.span, number.to_string());
                }
                Some(SqlValue::Text(text)) => {
                    return self.edits.replace(value.span, quote_text(&text));
                }
                Some(SqlValue::Real(number)) if given == SqlValue::Integer(number as i64) => return,
                _ => {}
            }
        }
        if let Some((before, after)) = conversion(ty).filter(|_| !self.is_truth(value)) {
            self.edits.wrap(value.span, before, after);
        }
    }

    pub(super) fn literal(&self, value: &Expression) -> Option<SqlValue<'static>> {
        let Form::Literal(at) = value.form else { return None };
        let token = &self.tree.tokens[at];
        match value.ty {
            Ty::Text => token.name().map(|text| text.into_owned().into()),
            Ty::Integer => token.text.parse().ok().map(SqlValue::Integer),
            _ => token.text.parse().ok().map(SqlValue::Real),
        }
    }

    /// The value of a literal, also of `TRUE`, `FALSE` and a negative number.
    pub(super) fn constant(&self, value: &Expression) -> Option<SqlValue<'static>> {
        let tokens = &self.tree.tokens;
        match (&value.form, self.tree.node(value.id)) {
            (Form::Literal(at), _) if self.is_truth(value) => Some(tokens[*at].is("TRUE").into()),
            (_, Node::Unary { sign, operand })
                if tokens[*sign].is("-") && !value.ty.is_decimal() =>
            {
                let Node::Literal(number) = *self.tree.node(*operand) else { return None };
                let number = Some(&tokens[number]).filter(|it| it.kind == Kind::Number)?.text;
                let real = || number.parse().map(|it: f64| SqlValue::Real(-it)).ok();
                number.parse().map(|it: i64| SqlValue::Integer(-it)).ok().or_else(real)
            }
            _ => self.literal(value),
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
}
