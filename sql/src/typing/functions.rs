//! The types of SQLite's functions.

use super::expressions::{Expression, Form, computed, number};
use super::{Ty, Typer};
use crate::Error;
use crate::decimal;
use crate::syntax::{Call, ExprId, Window};

const ADJUSTING_FUNCTIONS: &str = "lower upper trim ltrim rtrim coalesce ifnull nullif abs round";
const INTEGER_FUNCTIONS: &str = "count length octet_length instr unicode sign random changes \
    last_insert_rowid row_number rank dense_rank ntile json_array_length inet_aton unixepoch";
const REAL_FUNCTIONS: &str = "avg total round julianday percent_rank cume_dist sqrt pow power exp \
    ln log log2 log10 mod pi sin cos tan asin acos atan atan2 degrees radians";
const TEXT_FUNCTIONS: &str = "lower upper trim ltrim rtrim replace printf format concat concat_ws \
    group_concat string_agg hex quote char typeof date time datetime strftime inet_ntoa inet6_ntoa";
const TEXT_READERS: &str = "lower upper trim ltrim rtrim replace printf format concat concat_ws \
    group_concat string_agg length instr substr substring";
const JSON_FUNCTIONS: &str = "json json_array json_object json_group_array json_group_object \
    json_set json_insert json_replace json_remove json_patch";

/// A function that returns one of its arguments.
pub(super) struct Choice {
    pub(super) values: Vec<ExprId>,
    /// It compares them with each other.
    pub(super) compares: bool,
}

impl Choice {
    pub(super) fn of(name: &str, call: &Call) -> Option<Choice> {
        let values = match (name, &call.arguments[..]) {
            ("min" | "max" | "coalesce" | "ifnull" | "nullif", all) => all.to_vec(),
            // Each condition has a value behind it, and the last argument is a value too.
            ("iif" | "if", all) => {
                let places = (0..all.len()).filter(|at| at % 2 == 1 || at + 1 == all.len());
                places.map(|at| all[at]).collect()
            }
            ("lag" | "lead", [first, _, default]) => vec![*first, *default],
            ("lag" | "lead" | "first_value" | "last_value" | "nth_value", [first, ..])
            | ("likely" | "unlikely" | "likelihood", [first, ..]) => vec![*first],
            _ => return None,
        };
        Some(Choice { values, compares: matches!(name, "min" | "max" | "nullif") })
    }
}

impl Typer<'_, '_> {
    pub(super) fn function_name(&self, call: &Call) -> String {
        self.tree.name(call.name).to_ascii_lowercase()
    }

    pub(super) fn window(&mut self, window: &Window) -> Result<(), Error> {
        self.expressions(&window.partition)?;
        for term in &window.order {
            // SQLite finds the bounds of such a frame by doubles.
            if self.expression(term.value)?.ty.is_decimal() && window.has_range_offset {
                self.refuse_inexact("RANGE with an offset");
            }
        }
        Ok(())
    }

    pub(super) fn call(&mut self, id: ExprId, call: &Call) -> Result<(Ty, Form), Error> {
        let name = self.function_name(call);
        let has_exact_form = decimal::has_function(&name);
        // `sum(DISTINCT x)` needs the collation of its argument.
        let argument = |id: &ExprId| match has_exact_form && !call.is_distinct {
            true => self.unclosed(*id),
            false => self.expression(*id),
        };
        let arguments: Vec<Expression> =
            call.arguments.iter().map(argument).collect::<Result<_, _>>()?;
        for other in call.order.iter().map(|term| term.value).chain(call.filter) {
            self.expression(other)?;
        }
        call.window.iter().try_for_each(|window| self.window(window))?;
        let has_decimal = arguments.iter().any(|it| it.ty.is_decimal());
        if has_exact_form && has_decimal {
            return Ok(self.calculate(id, &arguments));
        }
        let is_among = |names: &str| names.split(' ').any(|it| it == name);
        let passed = arguments.first().filter(|_| is_among(ADJUSTING_FUNCTIONS));
        let form = passed.map_or(Form::Other, Expression::passed_on);
        if let Some(choice) = Choice::of(&name, call) {
            let values = Vec::from_iter(
                arguments.into_iter().filter(|it| choice.values.binary_search(&it.id).is_ok()),
            );
            return Ok(match self.choice(id, &name, &values, choice.compares) {
                ty if ty.is_decimal() => computed(ty),
                ty => (ty, form),
            });
        }
        self.note(id).is_open = has_exact_form
            && (decimal::makes_fraction(&name) || arguments.iter().any(|it| self.is_open(it.id)))
            && arguments.iter().all(|it| self.can_be_exact(it.id, &it.ty));
        if is_among(TEXT_READERS) {
            arguments.iter().for_each(|it| self.use_as_text(it.id));
        }
        let ty = match (&*name, &arguments[..]) {
            ("sum" | "abs" | "floor" | "ceil" | "ceiling" | "trunc", [only]) => number(&only.ty),
            ("substr" | "substring", [first, ..]) if matches!(first.ty.plain(), Ty::Blob) => {
                Ty::Blob
            }
            ("substr" | "substring", _) => Ty::Text,
            ("randomblob" | "zeroblob" | "unhex" | "inet6_aton", _) => Ty::Blob,
            _ if is_among(INTEGER_FUNCTIONS) => Ty::Integer,
            _ if is_among(REAL_FUNCTIONS) => {
                if has_decimal {
                    self.refuse_inexact(&format!("{name}()"));
                }
                Ty::Real
            }
            _ if is_among(JSON_FUNCTIONS) => Ty::Json,
            _ if is_among(TEXT_FUNCTIONS) => Ty::Text,
            _ => Ty::Unknown,
        };
        Ok((ty, form))
    }

    fn choice(&mut self, id: ExprId, name: &str, values: &[Expression], compares: bool) -> Ty {
        if self.choose_decimal(values) {
            return Ty::Decimal;
        }
        self.note(id).is_open = values.iter().any(|it| self.is_open(it.id))
            && (!compares || values.iter().all(|it| self.can_be_exact(it.id, &it.ty)));
        match (name, values) {
            ("nullif", [first, rest @ ..]) => {
                self.convert_for(first, rest);
                // It is there to take an odd value out, so its parameter is not judged.
                if matches!(first.ty, Ty::Given(_)) { Ty::Unknown } else { first.ty.clone() }
            }
            ("likely" | "unlikely" | "likelihood", _) => Ty::Unknown,
            _ => self.one_of(values),
        }
    }
}
