//! The dictionaries that a database has had since it was opened: usually one.
//!
//! Each version of the data names the one it is of. Transactions, events and lookups go on with
//! that of their beginning, so none is forgotten while the database is open. Equal ones are kept
//! once: how many there are is how many different ones somebody made.
//!
//! All of them have the names of the program, which opened the database with the first: the data
//! may have others, see [`Dictionary::seen_by`].

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use quorate_schema::Dictionary;

use crate::dictionary_digest;
use crate::lookup::Indexed;

/// Which of the dictionaries of one open database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DictionaryId(u32);

/// See the module.
pub(crate) struct Dictionaries {
    first: Known,
    /// That of the newest applied state, and of the newest published one.
    applied: AtomicU32,
    visible: AtomicU32,
}

/// A dictionary, and those that came later.
pub(crate) struct Known {
    pub(crate) dictionary: Arc<Dictionary>,
    /// Tells it from all others, those of other databases too.
    pub(crate) digest: u128,
    /// By the id of the index.
    pub(crate) indexes: Box<[Indexed]>,
    next: OnceLock<Box<Known>>,
}

impl Known {
    fn new(dictionary: Arc<Dictionary>) -> Known {
        let digest = dictionary_digest(&dictionary);
        let indexes = Indexed::all(&dictionary);
        Known { dictionary, digest, indexes, next: OnceLock::new() }
    }
}

impl Dictionaries {
    pub(crate) fn new(dictionary: Arc<Dictionary>) -> Dictionaries {
        let (applied, visible) = Default::default();
        Dictionaries { first: Known::new(dictionary), applied, visible }
    }

    fn all(&self) -> impl Iterator<Item = &Known> {
        std::iter::successors(Some(&self.first), |known| known.next.get().map(|next| &**next))
    }

    #[inline]
    pub(crate) fn of(&self, id: DictionaryId) -> &Known {
        if id == DictionaryId(0) {
            return &self.first;
        }
        self.all().nth(id.0 as usize).expect("ids are given out with their dictionaries")
    }

    /// That of the newest applied state. Only the applier changes it.
    pub(crate) fn applied(&self) -> &Known {
        self.of(DictionaryId(self.applied.load(Ordering::Acquire)))
    }

    /// That of the newest state which transactions can read.
    pub(crate) fn visible(&self) -> &Known {
        self.of(DictionaryId(self.visible.load(Ordering::Acquire)))
    }

    pub(crate) fn with_digest(&self, digest: u128) -> Option<&Known> {
        self.all().find(|known| known.digest == digest)
    }

    /// The id of a dictionary, which is kept from now on, in the words of the program.
    pub(crate) fn keep(&self, dictionary: &Arc<Dictionary>) -> DictionaryId {
        let digest = dictionary_digest(dictionary);
        let mut known = &self.first;
        for id in 0.. {
            if known.digest == digest {
                return DictionaryId(id);
            }
            known = known.next.get_or_init(|| Box::new(Known::new(self.seen(dictionary))));
        }
        unreachable!("the last one is the one that was looked for")
    }

    /// `dictionary` with the names and the clustering that the program declares.
    pub(crate) fn seen(&self, dictionary: &Arc<Dictionary>) -> Arc<Dictionary> {
        let seen = dictionary.as_stored().seen_by(&self.first.dictionary);
        let is_same = seen == **dictionary && seen.is_clustered_like(dictionary);
        if is_same { Arc::clone(dictionary) } else { Arc::new(seen) }
    }

    pub(crate) fn apply(&self, id: DictionaryId) {
        self.applied.store(id.0, Ordering::Release);
    }

    pub(crate) fn show(&self, id: DictionaryId) {
        self.visible.store(id.0, Ordering::Release);
    }
}
