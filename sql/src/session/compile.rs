//! Compiling: from the text of a statement to what the cache keeps of it.
//!
//! `prepare` lets SQLite accept the text, and `complete` adds types, edits and the direct form.
//! `outdated` and `automatic` compile again when the data asks for another plan.

mod automatic;
mod complete;
mod outdated;
pub(crate) mod prepare;
mod writes;
