//! Paths to the parts of a record, such as `stops[2].name`.

use quorate::Dictionary;
use quorate::schema::{ClassDef, FieldDef, FieldId, Type};
use smallvec::SmallVec;

use crate::results::{Answer, Failure};
use crate::values::unknown_field;

#[derive(Clone, Copy)]
pub(crate) enum Step<'d> {
    /// The member at this position of a struct with these members.
    Member(usize, &'d [FieldDef]),
    Item(usize),
}

/// A path that fits its class. Only the positions in lists are still unchecked.
pub(crate) struct Path<'d> {
    pub(crate) field: FieldId,
    pub(crate) steps: SmallVec<[Step<'d>; 4]>,
    /// The type at its end.
    pub(crate) ty: &'d Type,
}

impl<'d> Path<'d> {
    /// Each `[]` takes the next number of `at`.
    pub(crate) fn parse(
        (dictionary, class): (&'d Dictionary, &'d ClassDef),
        text: &str,
        at: &[usize],
    ) -> Answer<Self> {
        let (unknown, mut at) = (|| unknown_field(&class.name, text), at.iter());
        let uneven =
            || Failure::misuse(format_args!("{text} needs one position in `at` for each []"));
        let (field, mut rest) = leading(&class.fields, text).ok_or_else(unknown)?;
        let (mut ty, mut steps) = (&class.fields[field].ty, SmallVec::new());
        while !rest.is_empty() {
            match (rest.split_at_checked(1), ty) {
                (Some((".", name)), Type::Struct(id)) => {
                    let members = &dictionary.structs()[id.0 as usize].fields;
                    let (member, after) = leading(members, name).ok_or_else(unknown)?;
                    steps.push(Step::Member(member, members));
                    (ty, rest) = (&members[member].ty, after);
                }
                (Some(("[", inside)), Type::Vector(item) | Type::Array(item, _)) => {
                    let (digits, after) = inside.split_once(']').ok_or_else(unknown)?;
                    steps.push(Step::Item(match digits {
                        "" => *at.next().ok_or_else(uneven)?,
                        digits => digits.parse().map_err(|_| unknown())?,
                    }));
                    (ty, rest) = (item, after);
                }
                _ => return Err(unknown()),
            }
        }
        if at.len() > 0 {
            Err(uneven())
        } else {
            Ok(Path { field: FieldId(field as u32), steps, ty })
        }
    }
}

/// The field that a path begins with, and the rest. A name in backticks may have dots of its own,
/// so the longest name wins.
fn leading<'t>(fields: &[FieldDef], text: &'t str) -> Option<(usize, &'t str)> {
    if let Some(whole) = fields.iter().position(|field| field.name == text) {
        return Some((whole, ""));
    }
    let rests = (0..).zip(fields).filter_map(|(at, it)| Some((at, text.strip_prefix(&it.name)?)));
    rests.filter(|(_, rest)| rest.starts_with(['.', '['])).min_by_key(|(_, rest)| rest.len())
}

#[cold]
pub(crate) fn no_item(path: &str, position: usize, count: usize) -> Failure {
    Failure::value(format_args!("{path}: there is no item {position} in a list of {count}"))
}
