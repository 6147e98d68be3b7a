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

use quorate_forks::locks::Mutex;
use quorate_schema::{ClassDef, Dictionary};

use crate::dictionary_digest;
use crate::lookup::Indexed;

/// Identifies a dictionary within one open database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DictionaryId(u32);

/// The ways from a dictionary in the search tree of digests.
const LINKS: usize = 4;

/// The dictionaries with the ids from one power of two up to the next. A shelf never moves.
type Shelf = Box<[OnceLock<Known>]>;

/// An append-only list of dictionaries, which is read without a lock.
pub(crate) struct Dictionaries {
    first: Known,
    later: [OnceLock<Shelf>; u32::BITS as usize],
    /// How many dictionaries `later` holds.
    count: AtomicU32,
    /// The ids of the dictionaries of the newest applied and the newest published state.
    applied: AtomicU32,
    visible: AtomicU32,
    /// Held by a schema change of a database alone, so that two do not drop each other's
    /// preparations. Locked before the writer.
    pub(crate) changing: Mutex<()>,
}

/// A dictionary, with the facts that are computed once for it.
pub(crate) struct Known {
    pub(crate) dictionary: Arc<Dictionary>,
    /// Distinguishes it from all other dictionaries, also across databases.
    pub(crate) digest: u128,
    /// By the id of the index.
    pub(crate) indexes: Box<[Indexed]>,
    /// By the id of the class.
    pub(crate) classes: Box<[KnownClass]>,
    /// The dictionary without its key suffixes, once an older guest has needed it.
    plain: OnceLock<Box<Dictionary>>,
    /// The ids of later dictionaries by the next bits of their digests; 0 for none.
    links: [AtomicU32; LINKS],
}

/// The facts of one class.
pub(crate) struct KnownClass {
    /// For each field, true if an index has it or something inside of it.
    pub(crate) is_indexed: Box<[bool]>,
}

impl KnownClass {
    fn new(class: &ClassDef) -> KnownClass {
        let mut is_indexed: Box<[bool]> = vec![false; class.fields.len()].into();
        for part in class.indexes.iter().flat_map(|index| &index.parts) {
            is_indexed[part.path[0].0 as usize] = true;
        }
        KnownClass { is_indexed }
    }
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
        let classes = dictionary.classes().iter().map(KnownClass::new).collect();
        Known {
            dictionary,
            digest,
            indexes,
            classes,
            plain: OnceLock::new(),
            links: Default::default(),
        }
    }

    pub(crate) fn without_key_suffixes(&self) -> &Dictionary {
        self.plain.get_or_init(|| Box::new(self.dictionary.without_key_suffixes()))
    }
}

impl Dictionaries {
    pub(crate) fn new(dictionary: Arc<Dictionary>) -> Dictionaries {
        let (later, count, applied, visible, changing) = Default::default();
        Dictionaries { first: Known::new(dictionary), later, count, applied, visible, changing }
    }

    #[inline]
    pub(crate) fn of(&self, id: DictionaryId) -> &Known {
        let Some(shelf) = id.0.checked_ilog2() else { return &self.first };
        let shelf_of = self.later[shelf as usize].get();
        let known = shelf_of.and_then(|all| all[(id.0 - (1 << shelf)) as usize].get());
        known.expect("ids are given out with their dictionaries")
    }

    /// The dictionary of the newest applied state. Only the applier changes it.
    pub(crate) fn applied(&self) -> &Known {
        self.of(DictionaryId(self.applied.load(Ordering::Acquire)))
    }

    /// The dictionary of the newest state that transactions can read.
    #[inline]
    pub(crate) fn visible(&self) -> &Known {
        self.of(DictionaryId(self.visible.load(Ordering::Acquire)))
    }

    pub(crate) fn with_digest(&self, digest: u128) -> Option<&Known> {
        self.search(digest).ok().map(|id| self.of(id))
    }

    /// The id of the dictionary with this digest. A worker adds its owner's dictionaries this way,
    /// from any thread.
    pub(crate) fn learn(&self, digest: u128, parse: impl FnOnce() -> Dictionary) -> DictionaryId {
        self.search(digest).unwrap_or_else(|_| {
            let _one_at_a_time = self.changing.lock();
            self.keep(&Arc::new(parse()))
        })
    }

    /// The id of the dictionary with this digest, or the empty link that would lead to it.
    fn search(&self, digest: u128) -> Result<DictionaryId, &AtomicU32> {
        let (mut id, mut bits) = (DictionaryId(0), digest);
        loop {
            let known = self.of(id);
            if known.digest == digest {
                return Ok(id);
            }
            let link = &known.links[bits as usize % LINKS];
            (id, bits) = (DictionaryId(link.load(Ordering::Acquire)), bits / LINKS as u128);
            if id == DictionaryId(0) {
                return Err(link);
            }
        }
    }

    /// Adds a dictionary with the program's names, unless it is known, and returns its id. Only
    /// under the writer's lock, or by [`Dictionaries::learn`].
    pub(crate) fn keep(&self, dictionary: &Arc<Dictionary>) -> DictionaryId {
        self.search(dictionary_digest(dictionary)).unwrap_or_else(|link| {
            let id = self.count.fetch_add(1, Ordering::Relaxed) + 1;
            let (shelf, length) = (&self.later[id.ilog2() as usize], 1 << id.ilog2());
            let shelf = shelf.get_or_init(|| (0..length).map(|_| OnceLock::new()).collect());
            shelf[(id - length) as usize].get_or_init(|| Known::new(self.seen(dictionary)));
            link.store(id, Ordering::Release);
            DictionaryId(id)
        })
    }

    /// `dictionary` with the names and the clustering that the program declares.
    pub(crate) fn seen(&self, dictionary: &Arc<Dictionary>) -> Arc<Dictionary> {
        let seen = dictionary.as_stored().seen_by(&self.first.dictionary);
        let is_same = seen == **dictionary && seen.is_clustered_like(dictionary);
        if is_same { Arc::clone(dictionary) } else { Arc::new(seen) }
    }

    pub(crate) fn apply(&self, id: DictionaryId) {
        debug_assert!(id.0 <= self.count.load(Ordering::Relaxed), "{id:?} was not given out");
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
