//! The applier's work on whole states: making, converting and installing images.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_schema::Dictionary;

use super::Applier;
use crate::image;
use crate::schema_change::Plan;
use crate::{
    EvolveError, Image, ImageBuilder, ImageError, ImageStream, Index, Tap, dictionary_digest,
};

impl Applier {
    /// An image of the working state, to be read piece by piece. The state is pinned, and commits
    /// continue meanwhile. The cost does not depend on the size of the data. Any thread may call
    /// this.
    pub fn image_stream(&self) -> ImageStream {
        let shared = &self.database.shared;
        let held = shared.writer.lock().hold();
        let dictionary = &shared.dictionaries.of(held.version.meta.dictionary).dictionary;
        ImageStream::new(Arc::clone(dictionary), held)
    }

    /// An image of the working state, followed by every write set that this applier applies. Any
    /// thread may call this. The tap ends if more than `limit_bytes` are queued in it. `wake` is
    /// called while commits wait, so it must not block; see [`Tap::await_more`].
    pub fn tap(&self, limit_bytes: usize, wake: impl Fn() + Send + Sync + 'static) -> Tap {
        self.open_tap(Some(limit_bytes), Box::new(wake))
    }

    /// A tap that has only the image, and is idle after it. Unlike [`Applier::image_stream`] it
    /// ends if a commit needs the memory that it holds, so a slow reader harms nobody.
    pub fn image_tap(&self) -> Tap {
        self.open_tap(None, Box::new(|| ()))
    }

    fn open_tap(&self, limit_bytes: Option<usize>, wake: Box<dyn Fn() + Send + Sync>) -> Tap {
        let shared = &self.database.shared;
        let mut writer = shared.writer.lock();
        let held = writer.hold_without_history();
        let dictionary = &shared.dictionaries.of(held.version.meta.dictionary).dictionary;
        let image = ImageStream::new(Arc::clone(dictionary), held);
        writer.taps.open((Arc::clone(dictionary), image), limit_bytes, wake)
    }

    /// [`Applier::image_stream`] read to its end. Takes time and memory linear in the data.
    pub fn image(&self) -> Image {
        image::collect(self.image_stream())
    }

    /// A builder that takes the pieces of an image with this database's dictionary. It does not
    /// change the database, and any thread may feed it.
    pub fn image_builder(&self) -> ImageBuilder {
        self.image_builder_of(Arc::clone(self.dictionary()))
    }

    /// As [`Applier::image_builder`], for an image with this dictionary. Pass the result to
    /// [`Applier::adopt_built`].
    pub fn image_builder_of(&self, dictionary: Arc<Dictionary>) -> ImageBuilder {
        ImageBuilder::new(dictionary, &self.database.shared)
    }

    /// Converts `old`, the state of a database with an older schema, to this database's schema.
    /// `index` is the log index of the schema change. The database is unchanged until
    /// [`Applier::install_built`] switches to the result.
    ///
    /// Records keep their ids, creation indexes and autoids; counters and outcomes are kept too.
    /// New fields get their default or null. The certifier's history before `index` is dropped, so
    /// transactions that began before end with `SnapshotTooOld` if they write.
    ///
    /// The same state, dictionary and log index give the same state hash on every node, or the same
    /// error, except [`EvolveError::Memory`]: the records may not grow beyond
    /// [`Applier::allowed_bytes`]. Takes time linear in the data (times its logarithm for indexes),
    /// and memory for a second copy of the data. It may run in any thread.
    ///
    /// # Panics
    ///
    /// If `index` is not greater than the log index of `old`.
    pub fn evolve(&self, old: &ImageStream, index: Index) -> Result<ImageBuilder, EvolveError> {
        // As for a commit, only growth is refused: a drop must work when the segment is full.
        let usage = old.usage();
        let allowed_bytes =
            self.database.shared.writer.lock().room.convertible_bytes(usage, |all| all);
        let allowed_bytes = allowed_bytes.max(usage.used_bytes);
        image::evolve(&self.database.shared, old, self.dictionary(), allowed_bytes, index)
    }

    /// [`Applier::allowed_bytes`] for records like those that a builder has so far.
    #[doc(hidden)]
    pub fn allowed_bytes_for(&self, builder: &ImageBuilder) -> u64 {
        let usage = builder.usage();
        self.database.shared.writer.lock().room.allowed_bytes(usage.used_bytes, || usage)
    }

    /// [`Applier::install_built`] for a whole image. Takes time linear in the data.
    pub fn install(&self, bytes: &[u8]) -> Result<Index, ImageError> {
        let mut builder = self.image_builder();
        image::push_all(&mut builder, bytes)?;
        self.install_built(builder)
    }

    /// Replaces all replicated data by the built image in one step, publishes it, and returns its
    /// log index. Local classes stay. Transactions that began before end with `SnapshotTooOld` if
    /// they write.
    ///
    /// The cost does not depend on the size of the data: the image was checked while it was built,
    /// and the old data is freed as a whole after its last reader ends. An error changes nothing.
    pub fn install_built(&self, built: ImageBuilder) -> Result<Index, ImageError> {
        if !self.is_of_mine(&built) {
            return Err(ImageError::OtherDictionary);
        }
        self.adopt_built(built)
    }

    /// As [`Applier::install_built`], but also switches to the image's dictionary if it differs.
    /// Local classes are then converted as by [`Applier::switch_schema`], while commits wait.
    pub fn adopt_built(&self, built: ImageBuilder) -> Result<Index, ImageError> {
        let shared = &self.database.shared;
        let plan = (!self.is_of_mine(&built))
            .then(|| Arc::new(Plan::for_local_classes(&shared.dictionaries, built.dictionary())));
        let built = built.finish()?;
        let (index, mut writer) = (built.root.index, shared.writer.lock());
        match plan {
            Some(plan) => writer.adopt(built, &plan, &shared.dictionaries)?,
            None => writer.install(built)?,
        }
        shared.installed.store(index.0, Ordering::Release);
        shared.publish(&mut writer);
        Ok(index)
    }

    fn is_of_mine(&self, built: &ImageBuilder) -> bool {
        let mine = self.dictionary();
        Arc::ptr_eq(built.dictionary(), mine)
            || dictionary_digest(built.dictionary()) == self.dictionary_digest()
    }
}
