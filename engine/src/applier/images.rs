//! The applier's work on whole states: making and installing images, and schema changes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_schema::Dictionary;

use super::{Applier, Unwritten};
use crate::image::{self, Limits};
use crate::writer::Writer;
use crate::{
    EvolveError, Image, ImageBuilder, ImageError, ImageStream, Index, SchemaChangeError, Tap,
    dictionary_digest,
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
        let shared = &self.database.shared;
        let mut writer = shared.writer.lock();
        let held = writer.hold();
        let dictionary = &shared.dictionaries.of(held.version.meta.dictionary).dictionary;
        let image = ImageStream::new(Arc::clone(dictionary), held).without_history();
        writer.taps.open((Arc::clone(dictionary), image), limit_bytes, Box::new(wake))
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
        let shared = &self.database.shared;
        let limits = Limits::growing(shared.reserved_bytes, old.used_bytes(), self.allowed_bytes());
        image::evolve(shared, old, self.dictionary(), limits, index)
    }

    /// Applies a schema change at `index`: the working state is converted as by
    /// [`Applier::evolve`], and later log items use `dictionary`. The dictionary is published with
    /// the state: a transaction uses the dictionary of its snapshot.
    ///
    /// The records of a local class are converted if they fit; otherwise the class starts empty.
    /// Subscribers are notified of a gap, as every record may have changed.
    ///
    /// Classes and fields should keep their numbers, since running programs remember them: see
    /// [`Dictionary::numbered_like`].
    ///
    /// # Errors
    ///
    /// As [`Applier::evolve`], but the change is decided, so the records may grow beyond their
    /// limit. Nothing has changed then, not even the log index: to continue, call
    /// [`Applier::skip`] or [`Applier::note`] for it.
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn renew(&self, index: Index, dictionary: &Arc<Dictionary>) -> Result<(), EvolveError> {
        let old = self.image_stream();
        assert_eq!(index, old.index().next(), "applied out of order");
        let shared = &self.database.shared;
        let limits = Limits::decided(shared.reserved_bytes);
        let built = image::evolve(shared, &old, dictionary, limits, index)?;
        drop(old);
        self.switch(built).map(drop).map_err(|_| EvolveError::Memory)
    }

    /// [`Applier::renew`] and [`Applier::publish`] for a database that orders its own commits.
    /// Commits wait meanwhile. `from` is the digest of the dictionary to be replaced.
    pub fn renew_alone(
        &self,
        from: u128,
        dictionary: &Arc<Dictionary>,
    ) -> Result<Index, SchemaChangeError> {
        self.renew_alone_if(from, dictionary, None)
    }

    /// As [`Applier::renew_alone`], but `Stale` if the condition does not hold.
    pub fn renew_alone_if(
        &self,
        from: u128,
        dictionary: &Arc<Dictionary>,
        condition: Option<Unwritten>,
    ) -> Result<Index, SchemaChangeError> {
        let shared = &self.database.shared;
        if shared.commit_path.is_some() {
            let reason = "only a node of the cluster can change it, not a guest".to_owned();
            return Err(SchemaChangeError::Unsupported { reason });
        }
        if shared.is_closed() {
            return Err(SchemaChangeError::Unavailable { reason: "the database is closed".into() });
        }
        let condition = condition.map(|condition| (condition, self.scan_of(condition.class)));
        let mut writer = shared.writer.lock();
        if self.dictionary_digest() != from
            || condition.is_some_and(|(it, reads)| !it.holds(&mut writer, None, &reads))
        {
            return Err(SchemaChangeError::Stale);
        }
        let old = ImageStream::new(Arc::clone(self.dictionary()), writer.hold());
        let allowed_bytes = writer.allowed_bytes();
        let limits = Limits::growing(shared.reserved_bytes, old.used_bytes(), allowed_bytes);
        let built = image::evolve(shared, &old, dictionary, limits, old.index().next())?;
        drop(old);
        writer.expect_local_room(self.dictionary(), dictionary)?;
        debug_assert_eq!(built.index(), Some(writer.root().index.next()), "a commit came between");
        let index = self.switch_in(&mut writer, built).map_err(|_| EvolveError::Memory)?;
        shared.publish(&mut writer);
        Ok(index)
    }

    /// Whether [`Applier::renew`] would find enough memory and leave some for inserts. Call it
    /// before the schema change is logged, since the nodes that apply the change cannot refuse it.
    /// Takes as long as the change itself.
    pub fn has_room_to_renew(&self, dictionary: &Arc<Dictionary>) -> bool {
        let old = self.image_stream();
        let shared = &self.database.shared;
        let most = |bytes: u64| bytes - bytes / 16;
        let allowed_bytes = most(self.allowed_bytes());
        let limits = Limits::growing(most(shared.reserved_bytes), old.used_bytes(), allowed_bytes);
        let built = image::evolve(shared, &old, dictionary, limits, old.index().next());
        !matches!(built, Err(EvolveError::Memory))
    }

    /// True if [`Applier::renew`] to `dictionary` would now take no time in proportion to the data:
    /// nothing has to be converted, the classes are small, or the change is prepared.
    pub fn is_quick_to_renew(&self, dictionary: &Arc<Dictionary>) -> bool {
        let digest = dictionary_digest(dictionary);
        let writer = self.database.shared.writer.lock();
        writer.root().used_bytes <= 1 << 20 || writer.prepared == Some(digest)
    }

    /// Does the long work of a schema change beside the commits. Blocks its caller, which may be
    /// any thread. The result is kept current until [`Applier::renew`], another preparation, an
    /// installed image or [`Applier::abandon_renewal`].
    ///
    /// # Errors
    ///
    /// [`EvolveError::Memory`] if the change would not fit.
    pub fn prepare_renewal(
        &self,
        dictionary: &Arc<Dictionary>,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(), EvolveError> {
        if is_cancelled() {
            return Ok(());
        }
        if !self.has_room_to_renew(dictionary) {
            return Err(EvolveError::Memory);
        }
        self.database.shared.writer.lock().prepared = Some(dictionary_digest(dictionary));
        Ok(())
    }

    /// Drops the result of [`Applier::prepare_renewal`].
    pub fn abandon_renewal(&self) {
        self.database.shared.writer.lock().prepared = None;
    }

    /// Refuses a schema change that would take the local classes beyond their limit. Takes time
    /// linear in their size; commits wait meanwhile.
    pub fn expect_local_room(&self, dictionary: &Dictionary) -> Result<(), EvolveError> {
        self.database.shared.writer.lock().expect_local_room(self.dictionary(), dictionary)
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
    /// Local classes are then converted as by [`Applier::renew`], in time linear in their size.
    pub fn adopt_built(&self, built: ImageBuilder) -> Result<Index, ImageError> {
        let index = self.switch(built)?;
        self.publish();
        Ok(index)
    }

    fn is_of_mine(&self, built: &ImageBuilder) -> bool {
        let mine = self.dictionary();
        Arc::ptr_eq(built.dictionary(), mine)
            || dictionary_digest(built.dictionary()) == self.dictionary_digest()
    }

    /// Makes the built image the working state.
    fn switch(&self, built: ImageBuilder) -> Result<Index, ImageError> {
        self.switch_in(&mut self.database.shared.writer.lock(), built)
    }

    fn switch_in(&self, writer: &mut Writer, built: ImageBuilder) -> Result<Index, ImageError> {
        let shared = &self.database.shared;
        let dictionary = Arc::clone(built.dictionary());
        let is_same = self.is_of_mine(&built);
        let built = built.finish()?;
        let index = built.root.index;
        if is_same {
            writer.install(built)?;
        } else {
            let id = shared.dictionaries.keep(&dictionary);
            let named = &shared.dictionaries.of(id).dictionary;
            writer.renew(built, self.dictionary(), (id, named))?;
            shared.dictionaries.apply(id);
        }
        debug_assert_eq!(writer.root().index, index, "the working state is not the image's");
        debug_assert_eq!(
            self.dictionary_digest(),
            dictionary_digest(&dictionary),
            "the applied schema is not the image's"
        );
        shared.installed.store(index.0, Ordering::Release);
        Ok(index)
    }
}
