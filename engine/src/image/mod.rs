//! The image: all replicated state at one log index, as a sequence of pieces.
//!
//! ```text
//! head                    magic, version, dictionary digest, index, number of objects
//! per replicated class:   next id, next autoid, how many free places and records
//!                         free places, last freed last
//!                         records in order of their ids
//!                         per ordered index: the ids of all records in order of their keys
//! exactly-once table:     per origin its low water and newest item, then outcomes by sequence
//! history:                per generation its range, then points, then keys, each in order
//! end                     bytes used, digest
//! ```
//!
//! Lists are written in *runs*: a count, then that many items. A list spans as many runs and pieces
//! as it needs, so a piece can be arbitrarily small. A piece needs no section markers, since the
//! heads give the lengths of the lists that follow.
//!
//! [`ImageStream`] writes the image from a pinned version, piece by piece, while commits continue.
//! [`ImageBuilder`] builds tables as the pieces arrive, so that the last piece is as cheap as any
//! other. The image has no index keys, which are computed from the records. It does have their
//! order, so an index is built by appending, and ascending keys prove that the index is complete
//! and its unique keys are unique. Hash indexes and indexes by element are not in the image at all:
//! they are built as the records arrive.
//!
//! A node that installs an image continues exactly like the node that made it: same ids, same
//! autoids, same certification decisions.
//!
//! `evolution` builds the same tables from the state of a database with an older schema.
//!
//! Nothing here trusts a piece: any content that breaks an invariant of `store` is refused, and the
//! new tables stay beside the old data until they are complete.

mod builder;
mod class;
mod evolution;
mod piece;
mod regrouped;
mod stream;
mod whole;

pub use builder::ImageBuilder;
pub(crate) use evolution::evolve;
pub use stream::ImageStream;
pub use whole::Image;
pub(crate) use whole::{collect, push_all};

use quorate_schema::{ClassDef, Dictionary, IndexDef, IndexKind};

const MAGIC: &[u8; 8] = b"QuorImg\n";
const VERSION: u32 = 4;

/// How many index entries, free places and rows of tables count as one record: they are smaller
/// and take less time.
const SMALL_OBJECTS: usize = 2;

fn replicated(dictionary: &Dictionary) -> impl Iterator<Item = &ClassDef> {
    dictionary.classes().iter().filter(|class| !class.local)
}

/// True if an image has the order of an index.
fn has_list(dictionary: &Dictionary, index: &IndexDef) -> bool {
    index.kind == IndexKind::Tree && !dictionary.is_by_element(index)
}

/// The positions of such indexes in a class.
fn ordered(dictionary: &Dictionary, class: &ClassDef) -> impl Iterator<Item = usize> {
    let is_ordered = |position: &usize| has_list(dictionary, &class.indexes[*position]);
    (0..class.indexes.len()).filter(is_ordered)
}

/// The number of bytes that holds every id of a class with this `next_id`.
fn id_bytes(next_id: u64) -> usize {
    debug_assert!(next_id > 0, "places count from 1");
    (8 - next_id.leading_zeros() as usize / 8).max(1)
}
