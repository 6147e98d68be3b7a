//! Which programs have opened the data, by the digests of their schemas.
//!
//! A release can be rolled back: the older program finds everything that it declares, and the newer
//! program's additions stay. If the newer program has also dropped something, the two schemas do
//! not show which is older: each has something that the other lacks, just as after a mistaken edit.
//! So earlier programs are remembered, as in a cluster. They are listed in a comment of the schema
//! file, which all releases can read:
//!
//! ```text
//! // Opened with: 5f0e2a915f0e2a915f0e2a915f0e2a91, 01c4...
//! ```

use quorate_engine::dictionary_digest;
use quorate_schema::{Dictionary, Effect, MAX_DDL_BYTES, SchemaChange};

const HEAD: &str = "\n// Opened with: ";

/// How many programs are remembered. A forgotten program is judged by its schema alone.
const PROGRAMS_MAX: usize = 64;

/// The schema digests of the programs, the newest last.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Programs(Vec<u128>);

impl Programs {
    /// A list of only this program.
    pub(crate) fn only(program: &Dictionary) -> Programs {
        Programs(vec![dictionary_digest(program)])
    }

    /// The programs that a schema file lists; without a list, the program with the file's schema.
    pub(crate) fn read(text: &str, dictionary: &Dictionary) -> Programs {
        let named = text.rsplit_once(HEAD).and_then(|(_, named)| named.lines().next());
        let digests = named.into_iter().flat_map(|named| named.split(", "));
        let digests: Vec<u128> =
            digests.filter_map(|digest| u128::from_str_radix(digest, 16).ok()).collect();
        if digests.is_empty() { Programs::only(dictionary) } else { Programs(digests) }
    }

    /// Appends the list to the text of a schema file, if there is room.
    pub(crate) fn named_in(&self, text: String, dictionary: &Dictionary) -> String {
        if *self == Programs::only(dictionary) {
            return text;
        }
        let digests: Vec<String> = self.0.iter().map(|digest| format!("{digest:032x}")).collect();
        let named = format!("{text}{HEAD}{}\n", digests.join(", "));
        if named.len() <= MAX_DDL_BYTES { named } else { text }
    }

    /// This list with `program` added.
    pub(crate) fn and(&self, program: &Dictionary) -> Programs {
        let mut all = self.0.clone();
        if !self.know(program) {
            all.push(dictionary_digest(program));
            all.drain(..all.len().saturating_sub(PROGRAMS_MAX));
        }
        Programs(all)
    }

    pub(crate) fn know(&self, program: &Dictionary) -> bool {
        self.0.contains(&dictionary_digest(program))
    }

    /// The data's schema `kept`, extended by the declarations of a remembered program. `None` if
    /// the program is not remembered, or if the records cannot be extended in that way.
    pub(crate) fn taken_back(&self, program: &Dictionary, kept: &Dictionary) -> Option<Dictionary> {
        let data = kept.as_stored();
        let words = program.in_words_of(&data);
        let has_no_value = |change: &SchemaChange| {
            change.old.is_none() && matches!(change.effect, Effect::Refused(_))
        };
        if !self.know(program) || data.diff(&words).changes().iter().any(has_no_value) {
            return None;
        }
        let joined = data.with_older(&words)?;
        let is_right = joined.serves(&words) && data.diff(&joined).is_applicable();
        is_right.then(|| joined.seen_by(program))
    }
}
