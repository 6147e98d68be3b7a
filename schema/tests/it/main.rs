//! The tests of dictionaries and records: one program, because that compiles faster than many.

#![allow(clippy::unwrap_used)]

mod applied;
mod branches;
mod clustering;
mod codec;
mod ddl;
mod ddl_random;
mod derive;
mod derived_changes;
mod derived_keys;
mod derived_words;
mod editor;
mod evolution;
mod expiry;
mod foreign;
mod in_place;
mod including;
mod joint;
mod keys;
mod renames;
mod short_keys;
mod suffixes;
mod suggestions;
mod text_types;
