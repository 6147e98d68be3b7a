//! A tap: an image of the state, followed by every applied write set and schema change, for one
//! reader.
//!
//! The writer never waits for the reader. A tap ends when its queue is full, or when its image
//! holds memory that a commit needs. Without taps a commit pays for one test of a length.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use quorate_forks::locks::Mutex;
use quorate_schema::{ClassId, Dictionary};

use super::{Schemas, part};
use crate::store::Given;
use crate::{ImageStream, Index};

/// The size of a piece of the image: some tenths of a millisecond of work.
const PIECE_OBJECTS: usize = 1 << 12;
const PIECE_BYTES: usize = 256 << 10;

/// The memory that a queued commit takes beside its write set, roughly.
const COMMIT_OVERHEAD_BYTES: usize = 96;

/// The reader's end; see [`Applier::tap`](crate::Applier::tap). Dropping it ends the tap.
pub struct Tap {
    pipe: Arc<Pipe>,
    dictionary: Arc<Dictionary>,
    /// The dictionary without its key suffixes, if the reader cannot read those.
    plain: Option<Arc<Dictionary>>,
    /// By class id; `None` for all classes.
    chosen: Option<Vec<bool>>,
    is_image_read: bool,
    /// The reader has received everything up to this log index.
    told: Index,
    /// The classes of the last schema change that was taken, by class id.
    switched: Arc<[SwitchedClass]>,
}

/// The next item of a [`Tap`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Tapped {
    /// A piece of the image, for an [`ImageBuilder`](crate::ImageBuilder).
    Piece(Arc<[u8]>),
    /// The write set at this log index. Log indexes that were left out changed no chosen class.
    Commit(Index, Arc<[u8]>),
    /// The schema changed at this log index, to [`Tap::dictionary`]. Call
    /// [`Tap::follow_schema_change`] next, or begin again with a new tap.
    SchemaChanged(Index),
    /// No chosen class changed up to this log index.
    Reached(Index),
    /// Nothing more is visible now.
    Idle,
    /// Nothing more will come: begin again with a new tap.
    Ended(TapEnd),
}

/// Why a [`Tap`] ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TapEnd {
    /// The reader was too slow for the limit of the queue, or for the database's memory.
    Behind,
    /// The state was replaced as a whole: by an image or a new epoch.
    Replaced,
}

/// The writer's ends of all taps.
#[derive(Default)]
pub(crate) struct Taps {
    following: Vec<Weak<Pipe>>,
    /// The taps that want no commits.
    images: Vec<Weak<Pipe>>,
}

struct Pipe {
    /// Kept here and not in the [`Tap`], so that the writer can take its memory back.
    image: Mutex<Option<ImageStream>>,
    queue: Mutex<Queue>,
    limit_bytes: usize,
    wake: Box<dyn Fn() + Send + Sync>,
}

/// Invariant: `bytes` is the cost of `commits`, and within the limit unless there is only one
/// commit.
#[derive(Default)]
struct Queue {
    commits: VecDeque<Arc<Commit>>,
    bytes: usize,
    published: Index,
    end: Option<TapEnd>,
    is_awaited: bool,
}

/// All taps share one copy.
struct Commit {
    index: Index,
    content: Content,
}

enum Content {
    Writes { write_set: Arc<[u8]>, given: Vec<Given> },
    SchemaChange { dictionary: Arc<Dictionary>, classes: Arc<[SwitchedClass]> },
}

/// A class just after a schema change.
pub(crate) struct SwitchedClass {
    /// The old class whose records it has.
    pub(crate) origin: Option<ClassId>,
    /// The change was strict, which its stored schema does not tell a reader.
    pub(crate) is_strict: bool,
    pub(crate) digest: u128,
}

impl Commit {
    fn bytes(&self) -> usize {
        let content_bytes = match &self.content {
            Content::Writes { write_set, given } => write_set.len() + size_of_val(&**given),
            Content::SchemaChange { classes, .. } => size_of_val(&**classes),
        };
        COMMIT_OVERHEAD_BYTES + content_bytes
    }
}

impl Tap {
    /// The dictionary of the image, or of the last schema change that was taken.
    pub fn dictionary(&self) -> &Arc<Dictionary> {
        self.plain.as_ref().unwrap_or(&self.dictionary)
    }

    /// Gives the reader the dictionary without its key suffixes, and an image and write sets that
    /// fit it. Call it before anything is taken. A write set that empties a class does not fit, so
    /// begin again with a new tap then. No release reads emptyings and no suffixes.
    #[doc(hidden)]
    pub fn leave_out_key_suffixes(&mut self) {
        let plain = Arc::new(self.dictionary.without_key_suffixes());
        if let Some(image) = &mut *self.pipe.image.lock() {
            image.leave_out_key_suffixes(&plain);
        }
        self.plain = Some(plain);
    }

    /// The log index and the state hash of the image; `None` once it is read or taken back.
    pub fn image_state(&self) -> Option<(Index, u128)> {
        self.pipe.image.lock().as_ref().map(|image| (image.index(), image.state_hash()))
    }

    /// Leaves out the records of all classes but these, given by their stored names
    /// ([`Dictionary::as_stored`]). Call it before anything is taken. Pass the resulting write sets
    /// to [`Applier::apply_part`](crate::Applier::apply_part).
    pub fn choose(&mut self, names: &[String]) {
        let chosen = self.choice_of(names);
        if let Some(image) = &mut *self.pipe.image.lock() {
            image.choose(chosen.clone());
        }
        self.chosen = Some(chosen);
    }

    /// Chooses the classes again after [`Tapped::SchemaChanged`]; `None` goes on with all. Returns
    /// the digest that their converted records have, for `Applier::switch_schema_like`.
    ///
    /// `None` if the reader needs a new image: it has records of a class that is no longer chosen,
    /// or lacks those of one that is chosen now, or the change was strict.
    #[doc(hidden)]
    pub fn follow_schema_change(&mut self, names: Option<&[String]>) -> Option<u128> {
        if self.switched.iter().any(|class| class.is_strict) {
            return None;
        }
        let wanted = names.map(|names| self.choice_of(names));
        let is_among = |choice: &Option<Vec<bool>>, at| choice.as_ref().is_none_or(|all| all[at]);
        let mut digest = 0u128;
        let classes = self.dictionary.classes().iter().zip(&*self.switched).enumerate();
        for (at, (_, switched)) in classes.filter(|(_, (class, _))| !class.local) {
            if switched.origin.is_some() && is_among(&wanted, at) != is_among(&self.chosen, at) {
                return None;
            }
            if is_among(&wanted, at) {
                digest = digest.wrapping_add(switched.digest);
            }
        }
        self.chosen = wanted;
        Some(digest)
    }

    fn choice_of(&self, names: &[String]) -> Vec<bool> {
        let stored = self.dictionary.as_stored();
        stored.classes().iter().map(|class| names.contains(&class.name)).collect()
    }

    /// The next piece of the image, and after the last one the next visible commit. Never waits.
    pub fn take(&mut self) -> Tapped {
        if !self.is_image_read {
            return self.take_piece();
        }
        let mut queue = self.pipe.queue.lock();
        let published = queue.published;
        let is_visible = queue.commits.front().is_some_and(|commit| commit.index <= published);
        let Some(commit) = is_visible.then(|| queue.commits.pop_front()).flatten() else {
            return match queue.end {
                Some(end) => Tapped::Ended(end),
                None if self.told < published => {
                    self.told = published;
                    Tapped::Reached(published)
                }
                None => Tapped::Idle,
            };
        };
        queue.bytes -= commit.bytes();
        drop(queue);
        debug_assert!(commit.index > self.told, "{} comes after {}", commit.index, self.told);
        self.told = commit.index;
        let (write_set, given) = match &commit.content {
            Content::Writes { write_set, given } => (write_set, given),
            Content::SchemaChange { dictionary, classes } => {
                let before = self.plain.as_ref().map(|plain| plain.to_kept_ddl());
                self.switch_schema(dictionary, classes);
                // An index that only gets a suffix is no change for this reader.
                if before.is_some_and(|before| before == self.dictionary().to_kept_ddl()) {
                    return Tapped::Reached(commit.index);
                }
                return Tapped::SchemaChanged(commit.index);
            }
        };
        let write_set = match &self.chosen {
            None => Some(Arc::clone(write_set)),
            Some(chosen) => part::of(&self.dictionary, write_set, given, chosen),
        };
        let Some(mut write_set) = write_set else { return Tapped::Reached(commit.index) };
        if let Some(plain) = self.plain.as_ref().filter(|_| self.dictionary.has_key_suffixes()) {
            write_set = Schemas { suffixed: &self.dictionary, plain }.for_guest(write_set);
        }
        Tapped::Commit(commit.index, write_set)
    }

    /// The choice follows the records.
    fn switch_schema(&mut self, dictionary: &Arc<Dictionary>, classes: &Arc<[SwitchedClass]>) {
        if let Some(chosen) = &mut self.chosen {
            let was_chosen = |old: ClassId| chosen[old.0 as usize];
            *chosen = classes.iter().map(|class| class.origin.is_some_and(was_chosen)).collect();
        }
        if let Some(plain) = &mut self.plain {
            *plain = Arc::new(dictionary.without_key_suffixes());
        }
        self.dictionary = Arc::clone(dictionary);
        self.switched = Arc::clone(classes);
    }

    fn take_piece(&mut self) -> Tapped {
        let mut image = self.pipe.image.lock();
        let piece = image.as_mut().map(|image| image.next_piece(PIECE_OBJECTS, PIECE_BYTES));
        if let Some(None) = piece {
            (*image, self.is_image_read) = (None, true);
            drop(image);
            return self.take();
        }
        drop(image);
        let end = self.pipe.queue.lock().end;
        match (piece.flatten(), end) {
            (Some(piece), None) => Tapped::Piece(piece),
            (_, end) => {
                *self.pipe.image.lock() = None; // the writer did not wait for this piece
                Tapped::Ended(end.unwrap_or(TapEnd::Behind))
            }
        }
    }

    /// Asks to be woken once when there is more to take. False if there is more already.
    pub fn await_more(&self) -> bool {
        let mut queue = self.pipe.queue.lock();
        queue.is_awaited =
            self.is_image_read && queue.end.is_none() && queue.published <= self.told;
        queue.is_awaited
    }
}

impl Taps {
    /// Opens a tap that begins with `image`, an image of the working state. Without a limit
    /// for its queue it gets no commits.
    pub(crate) fn open(
        &mut self,
        (dictionary, image): (Arc<Dictionary>, ImageStream),
        limit_bytes: Option<usize>,
        wake: Box<dyn Fn() + Send + Sync>,
    ) -> Tap {
        let pipes = if limit_bytes.is_some() { &mut self.following } else { &mut self.images };
        let (told, limit_bytes) = (image.index(), limit_bytes.unwrap_or(0));
        let queue = Mutex::new(Queue { published: told, ..Queue::default() });
        let pipe = Arc::new(Pipe { image: Mutex::new(Some(image)), queue, limit_bytes, wake });
        pipes.retain(|pipe| pipe.strong_count() > 0);
        pipes.push(Arc::downgrade(&pipe));
        Tap {
            pipe,
            dictionary,
            plain: None,
            chosen: None,
            is_image_read: false,
            told,
            switched: Arc::default(),
        }
    }

    /// A write set was applied.
    #[inline]
    pub(crate) fn applied(&mut self, index: Index, write_set: &[u8], given: &[Given]) {
        if self.following.is_empty() {
            return;
        }
        self.push(index, Content::Writes { write_set: write_set.into(), given: given.to_vec() });
    }

    /// The schema was changed to `dictionary`.
    pub(crate) fn switched(
        &mut self,
        index: Index,
        dictionary: &Arc<Dictionary>,
        describe: impl Fn(ClassId) -> SwitchedClass,
    ) {
        if self.following.is_empty() {
            return;
        }
        let classes = dictionary.classes().iter().map(|class| describe(class.id)).collect();
        self.push(index, Content::SchemaChange { dictionary: Arc::clone(dictionary), classes });
    }

    fn push(&mut self, index: Index, content: Content) {
        let commit = Arc::new(Commit { index, content });
        self.retain(|pipe| {
            let mut queue = pipe.queue.lock();
            if !queue.commits.is_empty() && queue.bytes + commit.bytes() > pipe.limit_bytes {
                drop(queue);
                pipe.end(TapEnd::Behind);
                return false;
            }
            let newest = queue.commits.back().map(|commit| commit.index);
            debug_assert!(newest < Some(index), "{index} is queued after {newest:?}");
            queue.bytes += commit.bytes();
            queue.commits.push_back(Arc::clone(&commit));
            true
        });
    }

    /// Everything up to `index` is visible.
    #[inline]
    pub(crate) fn published(&mut self, index: Index) {
        if self.following.is_empty() {
            return;
        }
        self.retain(|pipe| {
            let mut queue = pipe.queue.lock();
            debug_assert!(
                index >= queue.published,
                "{index} is published after {}",
                queue.published
            );
            queue.published = index;
            if std::mem::take(&mut queue.is_awaited) {
                drop(queue);
                (pipe.wake)();
            }
            true
        });
    }

    /// The next state does not follow from write sets. Readers still get the commits before it.
    pub(crate) fn replaced(&mut self) {
        self.retain(|pipe| {
            pipe.end(TapEnd::Replaced);
            false
        });
    }

    /// Ends the taps that still hold an old version for their image; true if there was such a tap.
    /// Waits for a piece that is being written, since a commit would otherwise fail for lack of
    /// memory.
    #[cold]
    pub(crate) fn release_images(&mut self) -> bool {
        let mut has_released = false;
        let mut stays = |pipe: &Pipe| {
            let had_image = pipe.image.lock().take().is_some();
            if had_image {
                pipe.end(TapEnd::Behind);
            }
            has_released |= had_image;
            !had_image
        };
        self.retain(&mut stays);
        self.images.retain(|pipe| pipe.upgrade().is_some_and(|pipe| stays(&pipe)));
        has_released
    }

    /// Panics if an open tap breaks an invariant. `applied` is the newest applied log index.
    pub(crate) fn assert_invariants(&self, applied: Index) {
        for pipe in self.following.iter().filter_map(Weak::upgrade) {
            let queue = pipe.queue.lock();
            let (count, bytes) = (queue.commits.len(), queue.bytes);
            let newest = queue.commits.back().map(|commit| commit.index);
            assert!(queue.end.is_none(), "a tap is fed after its end, {:?}", queue.end);
            assert_eq!(count == 0, bytes == 0, "{count} commits in {bytes} bytes");
            assert!(count <= 1 || bytes <= pipe.limit_bytes, "{bytes} bytes exceed the limit");
            assert!(newest <= Some(applied), "a commit at {newest:?}, after {applied}");
            assert!(
                queue.published <= applied,
                "{} is published before it is applied",
                queue.published
            );
        }
    }

    fn retain(&mut self, mut goes_on: impl FnMut(&Pipe) -> bool) {
        self.following.retain(|pipe| pipe.upgrade().is_some_and(|pipe| goes_on(&pipe)));
    }
}

impl Pipe {
    fn end(&self, end: TapEnd) {
        let mut queue = self.queue.lock();
        debug_assert!(queue.end.is_none(), "a tap ends twice: {:?}, then {end:?}", queue.end);
        queue.end = Some(end);
        match end {
            TapEnd::Behind => (queue.commits, queue.bytes) = (VecDeque::new(), 0),
            TapEnd::Replaced => queue.published = Index(u64::MAX),
        }
        drop(queue);
        // A reader that holds the lock sees the end after its current piece, and drops the image.
        if let Some(mut image) = self.image.try_lock() {
            *image = None;
        }
        (self.wake)();
    }
}

impl std::fmt::Debug for Tap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tap").field("told", &self.told).finish_non_exhaustive()
    }
}
