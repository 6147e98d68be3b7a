//! The dictionaries that a database has had since it was opened: usually one.
//!
//! Each version of the data names its dictionary. Transactions, events and lookups keep using the
//! dictionary that they started with, so no dictionary is dropped while the database is open. Equal
//! dictionaries are kept once, so the list grows only with distinct schemas.
//!
//! All of them use the names of the program, which opened the database with the first dictionary.
//! The stored names may differ; see [`Dictionary::seen_by`].

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use quorate_schema::Dictionary;

use crate::dictionary_digest;
use crate::lookup::Indexed;

/// Identifies a dictionary within one open database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DictionaryId(u32);

/// An append-only list of dictionaries.
pub(crate) struct Dictionaries {
    first: Known,
    /// The ids of the dictionaries of the newest applied and the newest published state.
    applied: AtomicU32,
    visible: AtomicU32,
}

/// A dictionary, with a link to the next.
pub(crate) struct Known {
    pub(crate) dictionary: Arc<Dictionary>,
    /// Distinguishes it from all other dictionaries, also across databases.
    pub(crate) digest: u128,
    /// By the id of the index.
    pub(crate) indexes: Box<[Indexed]>,
    next: OnceLock<Box<Known>>,
}

impl Known {
    fn new(dictionary: Arc<Dictionary>) -> Known {
        let digest = dictionary_digest(&dictionary);
        let indexes = Indexed::all(&dictionary);
        let ids = dictionary.classes().iter().flat_map(|class| &class.indexes).map(|one| one.id.0);
        debug_assert!(
            ids.eq(0..indexes.len() as u32),
            "the ids of indexes are not their positions"
        );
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

    /// The dictionary of the newest applied state. Only the applier changes it.
    pub(crate) fn applied(&self) -> &Known {
        self.of(DictionaryId(self.applied.load(Ordering::Acquire)))
    }

    /// The dictionary of the newest state that transactions can read.
    pub(crate) fn visible(&self) -> &Known {
        self.of(DictionaryId(self.visible.load(Ordering::Acquire)))
    }

    pub(crate) fn with_digest(&self, digest: u128) -> Option<&Known> {
        self.all().find(|known| known.digest == digest)
    }

    /// Adds a dictionary with the program's names, unless it is known, and returns its id.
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
        debug_assert!(self.all().count() > id.0 as usize, "{id:?} was not given out");
        self.applied.store(id.0, Ordering::Release);
    }

    pub(crate) fn show(&self, id: DictionaryId) {
        debug_assert_eq!(
            id.0,
            self.applied.load(Ordering::Relaxed),
            "a schema that is not applied"
        );
        self.visible.store(id.0, Ordering::Release);
    }
}
