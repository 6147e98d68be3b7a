//! The engine's support for workers: processes that read another process's database in place.
//!
//! ```text
//!   worker                                         owner
//!   Transaction <--pins-- Mirror <--maps---------- versions in shared memory
//!        '--commit--> Owner ---- parcel ---------> Workers::check
//!   subscribers <-- Attachment <-- events -------- Relay
//! ```
//!
//! A worker applies nothing, and certifies nothing. The layer above carries the bytes between both,
//! which have the same [`memory_layout`]; so they are no stored format.

mod attached;
mod owning;
mod parcel;

use quorate_schema::Dictionary;
use quorate_store::MetaWords;

use crate::dictionaries::Dictionaries;
use crate::store::Root;
use crate::{Index, Statistics, dictionary_digest};

pub(crate) use attached::{Attached, hand_over};
pub use attached::{Attachment, Handover, Owner};
pub use owning::{Checked, NamedCommit, WorkerInfo, Workers};
pub(crate) use parcel::Parcel;
pub use quorate_store::Life;

/// Describes this build. An owner and its workers must have the same text.
pub fn memory_layout() -> String {
    format!("{} (layout {})", env!("CARGO_PKG_VERSION"), quorate_store::layout())
}

pub(crate) fn words_of(root: &Root) -> MetaWords {
    let Root { index, local_index, used_bytes, used_local_bytes, lineage, data_id, .. } = *root;
    [index.0, local_index.0, used_bytes, used_local_bytes, lineage, data_id.into()]
}

/// A version's dictionary in shared memory: its digest, and its text.
pub(crate) fn note_of(dictionary: &Dictionary) -> Vec<u8> {
    [&dictionary_digest(dictionary).to_le_bytes(), dictionary.to_kept_ddl().as_bytes()].concat()
}

fn root_of(words: &MetaWords, note: &[u8], dictionaries: &Dictionaries) -> Root {
    let (digest, text) = note.split_first_chunk().expect("a note begins with a digest");
    let parse = || Dictionary::parse_kept(&String::from_utf8_lossy(text));
    let parse = || parse().expect("the owner, of the same release, wrote the schema");
    let dictionary = dictionaries.learn(u128::from_le_bytes(*digest), parse);
    let [index, local_index, used_bytes, used_local_bytes, lineage, data_id] = *words;
    let (index, local_index, data_id) = (Index(index), Index(local_index), data_id as u32);
    Root {
        index,
        local_index,
        used_bytes,
        used_local_bytes,
        digest: 0,
        dictionary,
        lineage,
        data_id,
    }
}

/// The figures that a worker cannot read from a version.
fn owners_figures(statistics: &mut Statistics) -> [&mut u64; 12] {
    [
        &mut statistics.allowed_bytes,
        &mut statistics.allowed_local_bytes,
        &mut statistics.oldest_snapshot.0,
        &mut statistics.memory_bytes,
        &mut statistics.retired_bytes,
        &mut statistics.touched_bytes,
        &mut statistics.commits,
        &mut statistics.conflicts,
        &mut statistics.failures,
        &mut statistics.expired,
        &mut statistics.expiry_lag_ms,
        &mut statistics.resident_bytes,
    ]
}
