//! What a statement does with its parameters, which a driver needs to know to pass them rightly.
//!
//! SQL has no type for Python's `Decimal`. Its digits are passed as text where they meet a decimal
//! or a column of text, and a number is passed elsewhere. If one parameter needs both, the
//! statement is compiled again with further parameters, the [slots](Slot).

use std::collections::{BTreeMap, BTreeSet};

use super::expressions::{Expression, Form};
use super::functions::Choice;
use super::{Doubt, Ty, Typer};
use crate::syntax::{ExprId, Kind, Node, PARAMETERS_MAX};

const TOO_MANY: &str = "this statement has so many decimal parameters that some are passed only as \
    their digits, which are text. Pass fewer at a time";

/// What a parameter is compared with. A driver knows which of its values cannot be meant there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Compared {
    /// Text, which may be JSON, or a value of an unknown type.
    Text,
    /// The same, as a pattern or an element. Also the only item of `IN`, unless that is compared
    /// with text in a query, or in a plain term of a write's `WHERE`.
    Item,
    /// A column that takes the text of an IP address.
    Address,
    /// A number, a date or the like.
    Other,
}

/// Another form of a parameter whose own value is the digits of a decimal.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Slot {
    Number,
    /// The text that release 0.2 stored for it, which is that of the number.
    OldSpelling,
}

/// Each number is the position of a parameter.
#[derive(Default)]
pub(crate) struct Parameters {
    pub(crate) compared: Vec<(usize, Compared)>,
    /// The columns that may be unable to read a parameter.
    pub(crate) doubted: Vec<(usize, Doubt)>,
    /// Those that are only compared with indexed columns of text.
    pub(crate) texts: Vec<usize>,
    /// Those that need the digits of a decimal, each with true if it is a bound of plain text.
    pub(crate) as_text: Vec<(usize, bool)>,
    /// Those among them that need a slot too, each with true if a use needs the number itself.
    pub(crate) mixed: Vec<(usize, bool)>,
    /// The further parameters of the edited statement, in order.
    pub(crate) slots: Vec<(usize, Slot)>,
}

/// The same while it is found out. Here a number is the position of a token.
#[derive(Default)]
pub(super) struct Uses {
    pub(super) compared: Vec<(usize, Compared)>,
    pub(super) doubted: Vec<(usize, Doubt)>,
    pub(super) texts: BTreeSet<usize>,
    as_text: BTreeMap<usize, bool>,
    /// They become part of a text, so they keep the digits that another use asks for.
    in_text: BTreeSet<usize>,
    /// They stand for a key or an equal value in a column of text.
    spelled: BTreeSet<usize>,
    /// The position of each slot, by its parameter's.
    slots: BTreeMap<(usize, Slot), usize>,
}

impl Typer<'_, '_> {
    /// The token of a value that is a parameter and nothing else.
    pub(super) fn bare_parameter(&self, value: &Expression) -> Option<usize> {
        if let Node::Parameter(token) = self.tree.node(value.id) { Some(*token) } else { None }
    }

    /// Notes that this use of a parameter needs the digits of a decimal.
    pub(super) fn want_digits(&mut self, token: usize, is_ordered: bool) {
        *self.uses.as_text.entry(token).or_default() |= is_ordered;
    }

    pub(super) fn want_text(&mut self, value: &Expression, is_ordered: bool) {
        if let Some(token) = self.bare_parameter(value) {
            self.want_digits(token, is_ordered);
        }
        self.use_as_text(value.id);
    }

    /// Notes the parameters that may be the value of an expression which is read as text.
    pub(super) fn use_as_text(&mut self, id: ExprId) {
        let mut pending = vec![id];
        while let Some(next) = pending.pop() {
            match self.tree.node(next) {
                Node::Parameter(token) => drop(self.uses.in_text.insert(*token)),
                Node::Collate { operand, .. } => pending.push(*operand),
                Node::Case(case) => pending.extend(&case.results),
                Node::Call(call) => {
                    let choice =
                        Choice::of(&self.function_name(call), call).filter(|it| !it.compares);
                    pending.extend(choice.into_iter().flat_map(|it| it.values));
                }
                _ => {}
            }
        }
    }

    /// The slot with the old spelling of a value that meets this column. None unless the value is
    /// a decimal parameter, and the column has plain text.
    pub(super) fn old_spelling(&mut self, column: &Ty, value: &Expression) -> Option<String> {
        column.column().filter(|it| it.is_text() && it.text_type.is_none())?;
        let token = self.bare_parameter(value)?;
        self.uses.spelled.insert(token);
        Some(format!("?{}", self.slot(token, Slot::OldSpelling)? + 1))
    }

    /// Lets `column = value` hold for both spellings of a decimal, and keeps the index.
    pub(super) fn match_spellings(&mut self, sides: [&Expression; 2], is_negated: bool) -> bool {
        let [left, right] = sides;
        let (column, value) =
            if self.bare_parameter(left).is_some() { (right, left) } else { (left, right) };
        let Some(old) = self.old_spelling(&column.ty, value) else { return false };
        let column = self.edits.text_of(column.span);
        let value = self.edits.text_of(value.span);
        let not = if is_negated { "NOT" } else { "" };
        self.edits
            .replace(left.span.through(right.span), format!("{column} {not} IN ({value}, {old})"));
        true
    }

    /// The same for the comparisons that cannot become a list.
    pub(super) fn choose_spelling(&mut self, column: &Expression, value: &Expression) {
        if let (Form::Row(columns), Form::Row(values)) = (&column.form, &value.form) {
            columns
                .iter()
                .zip(values)
                .for_each(|(column, value)| self.choose_spelling(column, value));
        } else if column.is_column()
            && let Some(old) = self.old_spelling(&column.ty, value)
        {
            let column = self.tree.text(column.span);
            self.edits.wrap(value.span, format!("iif({column} = {old}, {old},"), ")");
        }
    }

    /// The position of a slot; none if this run gives no decimal for the parameter.
    fn slot(&mut self, token: usize, slot: Slot) -> Option<usize> {
        let parameter = self.tree.tokens[token].parameter;
        self.decimals.binary_search(&parameter).ok()?;
        let next = self.tree.parameters + self.uses.slots.len();
        if next >= PARAMETERS_MAX && !self.uses.slots.contains_key(&(parameter, slot)) {
            self.warn(TOO_MANY);
            return None;
        }
        self.edits.number_parameters();
        Some(*self.uses.slots.entry((parameter, slot)).or_insert(next))
    }

    pub(super) fn finish_parameters(&mut self) -> Parameters {
        let tokens = &self.tree.tokens;
        let position = |token: usize| tokens[token].parameter;
        let mut as_text = BTreeMap::<usize, bool>::new();
        for (token, is_ordered) in &self.uses.as_text {
            *as_text.entry(position(*token)).or_default() |= is_ordered;
        }
        let mut mixed: BTreeMap<usize, bool> =
            self.uses.spelled.iter().map(|token| (position(*token), false)).collect();
        let mut texts: BTreeSet<usize> = self.uses.texts.iter().map(|at| position(*at)).collect();
        for token in (0..tokens.len()).filter(|at| tokens[*at].kind == Kind::Parameter) {
            if !self.uses.texts.contains(&token) {
                texts.remove(&position(token));
            }
            let is_text =
                self.uses.as_text.contains_key(&token) || self.uses.in_text.contains(&token);
            if as_text.contains_key(&position(token)) && !is_text {
                mixed.insert(position(token), true);
                if let Some(slot) = self.slot(token, Slot::Number) {
                    self.edits.renumber(token, slot);
                }
            }
        }
        let Uses { compared, doubted, slots, .. } = std::mem::take(&mut self.uses);
        let mut slots = Vec::from_iter(slots);
        slots.sort_unstable_by_key(|slot| slot.1);
        Parameters {
            compared: compared.into_iter().map(|(token, with)| (position(token), with)).collect(),
            doubted: doubted.into_iter().map(|(token, doubt)| (position(token), doubt)).collect(),
            texts: texts.into_iter().collect(),
            as_text: as_text.into_iter().collect(),
            mixed: mixed.into_iter().collect(),
            slots: slots.into_iter().map(|slot| slot.0).collect(),
        }
    }
}

/// None for JSON, and for NULL.
pub(super) fn compared_with(ty: &Ty) -> Option<Compared> {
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
