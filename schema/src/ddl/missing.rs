//! Words of eXtremeDB's language that mean nothing here, with a replacement for each.

use std::ops::Range;

use super::error::Errors;

/// Kinds of indexes.
const INDEXES: &[(&str, &str)] =
    &[("trigram", "keep the words in a class of their own, with a `tree`")];

/// Words before an index, or in one.
const OF_INDEXES: &[(&str, &str)] = &[
    ("userdef", "store the sort key in a field, and index it with a `tree`"),
    ("collate", "use `nocase`, or store the sort key in a field and index it with a `tree`"),
];

const TYPES: &[(&str, &str)] = &[
    ("sequence", "use `vector<type>`, or a class with a record for each value"),
    (
        "rect",
        "use `rect` only as the type of a field, as in `rect<double> r;`. Elsewhere, use a \
         `struct`",
    ),
    ("numeric", "use `signed<8>` and count the smallest unit, or `double`"),
    ("decimal", "write `decimal` without a precision"),
];

const EVENTS: &[(&str, &str)] = &[
    ("delete_all", "use `delete`, which fires for each record"),
    ("checkpoint", "use `new` and `update`, which fire at commit"),
];

const MEMBERS: &[(&str, &str)] = &[("history", "keep former states in a class of their own")];

/// The place of a word.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Place {
    Index,
    OfIndex,
    Type,
    Event,
    Member,
}

/// The way to do without the word; none if it is not one of these.
pub(crate) fn instead_of(word: &str, place: Place) -> Option<&'static str> {
    let words = match place {
        Place::Index => INDEXES,
        Place::OfIndex => OF_INDEXES,
        Place::Type => TYPES,
        Place::Event => EVENTS,
        Place::Member => MEMBERS,
    };
    words.iter().find(|(known, _)| *known == word).map(|(_, instead)| *instead)
}

/// Reports the word if it is one of these.
pub(crate) fn report(
    word: &str,
    place: Place,
    span: &Range<usize>,
    errors: &mut Errors<'_>,
) -> bool {
    let Some(instead) = instead_of(word, place) else { return false };
    errors.add_with_hint(span, format!("`{word}` is not supported"), Some(instead.to_owned()));
    true
}
