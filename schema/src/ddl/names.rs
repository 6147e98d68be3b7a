//! Which names need backticks, and under which names the data keeps such things.
//!
//! A class, field or index may have any name, as in SQL. But the stored text must stay readable for
//! released nodes, so the data has each thing under a plain *first name* (`change::past`).

use xxhash_rust::xxh3::xxh3_64;

use super::is_name_char;
use super::marks::is_name_of_mark;
use super::types::is_reserved;
use crate::change::past::Kind;

/// The longest first name that is made here, bytes. A mark and a number still fit into a name.
const FIRST_NAME_BYTES: usize = 240;

/// True if the name can be written without backticks.
pub(crate) fn is_word(name: &str) -> bool {
    name.starts_with(|char: char| char.is_alphabetic() || char == '_')
        && name.chars().all(is_name_char)
}

/// The first name of a new thing: its own if that is free and every release can read it.
///
/// Any other name gives its plain letters and a hash of the whole, which must never change. Without
/// the hash `Price $`, `Price %` and `Price` would differ only by the order in which they came, and
/// a program that declares one of them would get the values of another.
pub(crate) fn first_name(name: &str, kind: Kind, is_taken: impl Fn(&str) -> bool) -> String {
    let is_refused = |name: &str| is_name_of_mark(name) || kind == Kind::Class && is_reserved(name);
    let is_plain = name.is_ascii() && is_word(name) && name.len() <= FIRST_NAME_BYTES;
    if is_plain && !is_refused(name) {
        return free_name(name, is_taken);
    }
    let words = name.split(|char: char| !char.is_ascii_alphanumeric());
    let mut plain = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("_");
    if !is_word(&plain) {
        plain.insert_str(0, "name");
    }
    let hash = format!("_h{:08x}", xxh3_64(name.as_bytes()) as u32);
    plain.truncate(FIRST_NAME_BYTES - hash.len());
    free_name(&(plain + &hash), is_taken)
}

/// `name`, or the first of `name_2`, `name_3` and so on that is not taken.
pub(crate) fn free_name(name: &str, mut is_taken: impl FnMut(&str) -> bool) -> String {
    let others = (2..).map(|number: u32| format!("{name}_{number}"));
    let mut all = std::iter::once(name.to_owned()).chain(others);
    all.find(|name| !is_taken(name)).expect("names do not end")
}
