//! Keeps the collation of a hidden column.
//!
//! SQLite stores the name of a column's collation right behind its type. It cuts the word `HIDDEN`
//! out of the type in place, and from then on takes the last six letters of the old type for that
//! name. So the type of a hidden column ends in a name of six letters for its collation. The column
//! declares `COLLATE` too, for a version of SQLite that keeps it.

use rusqlite::Connection;

use crate::{calendar, casefold};

/// Each collation with its name of six letters, none of which changes the affinity of a type.
const NAMES: [(&str, &str); 5] = [
    ("BINARY", "BINARY"),
    (casefold::CASEFOLD, "folded"),
    ("instant", "moment"),
    ("time_of_day", "of_day"),
    ("unsigned", "digits"),
];

pub(crate) fn create_collations(connection: &Connection) -> rusqlite::Result<()> {
    connection.create_collation("folded", casefold::compare)?;
    connection.create_collation("moment", calendar::compare_instants)?;
    connection.create_collation("of_day", calendar::compare_times)?;
    connection.create_collation("digits", |a, b| (a.len(), a).cmp(&(b.len(), b)))
}

/// The type that declares a hidden column. Without quotes, no word could follow `VARCHAR(8)`.
pub(crate) fn marked_type(ty: &str, collation: &str) -> String {
    let (_, short) = NAMES.iter().find(|names| names.0 == collation).expect("each has two names");
    format!("'{ty} HIDDEN {short}'")
}

/// The type of a column of a class, given the type that SQLite reports.
pub(crate) fn plain_type(reported: &str) -> &str {
    reported.split_once(' ').map_or(reported, |(ty, _)| ty)
}

/// The usual name of a collation that SQLite reports.
pub(crate) fn usual_name(reported: String) -> String {
    NAMES.iter().find(|names| names.1 == reported).map_or(reported, |names| names.0.to_owned())
}
