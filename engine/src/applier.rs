//! The applier: makes the write sets that a commit path has ordered visible in this database.

mod decoded;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_schema::Dictionary;
use quorate_schema::bytes::{Malformed, Reader};

use crate::certify::Request;
use crate::digest::told_digest;
use crate::image;
use crate::outcome::FENCES_MAX;
use crate::write_set::WriteSet;
use crate::writer::Writer;
use crate::{
    Batch, CommitError, Database, EvolveError, Footprint, Image, ImageBuilder, ImageError,
    ImageStream, Index, Isolation, Outcome, ReadSet, Refusal, Reservations, SchemaChangeError,
    Settled, Submission, Tail, Tap, TransactionId, dictionary_digest,
};

pub use decoded::{Certified, DecodedWriteSet};

/// The interface for the code that runs a node: it certifies, applies in order, publishes, and
/// makes and installs images. Call it from one thread. Clients keep reading and running beside it,
/// and block it for one local commit at most.
///
/// Invariant: the state after log index n depends only on the items applied at 1..=n.
#[derive(Clone, Debug)]
pub struct Applier {
    database: Database,
}

impl Applier {
    pub(crate) fn new(database: Database) -> Applier {
        Applier { database }
    }

    /// Decides whether `submission` may get the next log index of `tail`, from the applied state,
    /// the tail and the budget; changes nothing. On success, pass the footprint to
    /// [`Tail::observe`] with the log index that the transaction gets.
    ///
    /// A repeat of a transaction that is applied or in the tail is [`Refusal::Known`]. The write
    /// set must have been decoded by [`Submission::decode`] or made by this process; a malformed
    /// write set is refused as a conflict.
    pub fn certify(&self, tail: &Tail, submission: &Submission) -> Result<Footprint, Refusal> {
        let (shared, dictionary) = (&self.database.shared, self.dictionary());
        let Ok(write_set) = WriteSet::decode(&submission.write_set, dictionary) else {
            return Err(Refusal::Conflict);
        };
        let footprint = write_set.footprint_in(dictionary, shared.key_points);
        let mut writer = shared.writer.lock();
        writer.certify(tail, submission, &footprint)?;
        writer.make_room(&write_set)?;
        Ok(footprint)
    }

    /// As [`Applier::certify`], but fair to transactions that have lost often: a write to data that
    /// is reserved for another transaction is refused as a conflict, and a transaction that loses
    /// again may get a reservation. `now` is the time in the ticks of `reservations`.
    ///
    /// Never admits a transaction that [`Applier::certify`] refuses. Repeats are detected first.
    pub fn certify_fairly(
        &self,
        tail: &Tail,
        submission: &Submission,
        reservations: &mut Reservations,
        now: u64,
    ) -> Result<Footprint, Refusal> {
        let (shared, dictionary) = (&self.database.shared, self.dictionary());
        let Ok(write_set) = WriteSet::decode(&submission.write_set, dictionary) else {
            return Err(Refusal::Conflict);
        };
        let footprint = write_set.footprint_in(dictionary, shared.key_points);
        self.admit(tail, submission, (&write_set, &footprint), reservations, now)?;
        Ok(footprint)
    }

    fn admit(
        &self,
        tail: &Tail,
        submission: &Submission,
        (write_set, footprint): (&WriteSet<'_>, &Footprint),
        reservations: &mut Reservations,
        now: u64,
    ) -> Result<(), Refusal> {
        let mut writer = self.database.shared.writer.lock();
        let certified = writer.certify(tail, submission, footprint);
        let certified = certified.and_then(|()| writer.make_room(write_set));
        drop(writer);
        match certified {
            Ok(()) if reservations.admit(submission, footprint, now) => {
                reservations.admitted(submission);
                Ok(())
            }
            Ok(()) | Err(Refusal::Conflict | Refusal::SnapshotTooOld { .. }) => {
                reservations.lost(submission, footprint, now);
                Err(certified.err().unwrap_or(Refusal::Conflict))
            }
            Err(refusal) => Err(refusal),
        }
    }

    /// The log index that a transaction lost against, after [`Applier::certify_fairly`] refused it
    /// as a conflict. A retry on a snapshot with this log index cannot lose against the same
    /// commit. None if it lost only against a reservation, as the holder has yet to commit.
    pub fn rival(&self, tail: &Tail, submission: &Submission) -> Option<Index> {
        let (shared, dictionary) = (&self.database.shared, self.dictionary());
        let write_set = WriteSet::decode(&submission.write_set, dictionary).ok()?;
        self.rival_of(tail, submission, &write_set.footprint_in(dictionary, shared.key_points))
    }

    fn rival_of(
        &self,
        tail: &Tail,
        submission: &Submission,
        footprint: &Footprint,
    ) -> Option<Index> {
        let Submission { snapshot, isolation, reads, .. } = submission;
        let request = Request { snapshot: *snapshot, isolation: *isolation, footprint, reads };
        self.database.shared.writer.lock().rival(tail, request)
    }

    /// Begins a batch, which runs the bodies of several requests one after another on the newest
    /// visible state. The batch may run in another thread than the applier.
    pub fn batch(&self) -> Batch<'_> {
        Batch::new(&self.database.shared)
    }

    /// [`Applier::certify_fairly`] for a submission from [`Batch::into_submission`]. The footprint
    /// is None if the batch wrote nothing: then only its reads were certified, and the tail has
    /// nothing to observe.
    pub fn certify_batch(
        &self,
        tail: &Tail,
        submission: &Submission,
        reservations: &mut Reservations,
        now: u64,
    ) -> Result<Option<Footprint>, Refusal> {
        if !submission.write_set.is_empty() {
            return self.certify_fairly(tail, submission, reservations, now).map(Some);
        }
        let footprint = Footprint::nothing(submission.id, submission.low_water);
        let Submission { snapshot, isolation, reads, .. } = submission;
        let mut writer = self.database.shared.writer.lock();
        writer.decide(tail, *snapshot, *isolation, &footprint, reads)?;
        Ok(None)
    }

    /// Applies an optional write set at `index` and records the outcomes of the `settled` requests:
    /// each either committed at `index` or will never commit. Otherwise as [`Applier::apply`].
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn apply_batch(
        &self,
        index: Index,
        write_set: Option<&[u8]>,
        settled: &[Settled],
    ) -> Result<(), Malformed> {
        let (shared, dictionary) = (&self.database.shared, self.dictionary());
        let bytes = write_set.unwrap_or_default();
        let write_set = write_set.map(|bytes| WriteSet::decode(bytes, dictionary)).transpose()?;
        let footprint =
            write_set.as_ref().map(|set| set.footprint_in(dictionary, shared.key_points));
        self.apply_decoded_batch(index, bytes, write_set.as_ref().zip(footprint.as_ref()), settled)
    }

    fn apply_decoded_batch(
        &self,
        index: Index,
        bytes: &[u8],
        decoded: Option<(&WriteSet<'_>, &Footprint)>,
        settled: &[Settled],
    ) -> Result<(), Malformed> {
        let mut writer = self.database.shared.writer.lock();
        match decoded {
            Some((write_set, footprint)) => {
                make_room(&mut writer, write_set)?;
                let given = writer.apply(self.dictionary(), index, write_set, footprint)?;
                writer.taps.applied(index, bytes, &given);
            }
            None => writer.skip(index),
        }
        writer.settle(index, settled);
        Ok(())
    }

    /// Applies `write_set` at `index`. It is then in the working state, but not yet visible. The
    /// write set was certified before; this call decides nothing.
    ///
    /// Bytes that no correct leader writes are refused. Nothing of them is applied, and the node
    /// cannot continue with this log.
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn apply(&self, index: Index, write_set: &[u8]) -> Result<(), Malformed> {
        let decoded = WriteSet::decode(write_set, self.dictionary())?;
        let footprint = decoded.footprint_in(self.dictionary(), self.database.shared.key_points);
        self.apply_decoded(index, write_set, (&decoded, &footprint))
    }

    /// As [`Applier::apply`], for a write set from a [`Tap`] with chosen classes.
    pub fn apply_part(&self, index: Index, part: &[u8]) -> Result<(), Malformed> {
        let mut write_set = WriteSet::decode(part, self.dictionary())?;
        write_set.byte_delta =
            self.database.shared.writer.lock().byte_delta(self.dictionary(), &write_set);
        let footprint = write_set.footprint_in(self.dictionary(), self.database.shared.key_points);
        self.apply_decoded(index, part, (&write_set, &footprint))
    }

    fn apply_decoded(
        &self,
        index: Index,
        bytes: &[u8],
        (write_set, footprint): (&WriteSet<'_>, &Footprint),
    ) -> Result<(), Malformed> {
        let (shared, dictionary) = (&self.database.shared, self.dictionary());
        let mut writer = shared.writer.lock();
        make_room(&mut writer, write_set)?;
        let given = writer.apply(dictionary, index, write_set, footprint)?;
        writer.taps.applied(index, bytes, &given);
        drop(writer);
        shared.pending.fill(write_set.id(), given);
        Ok(())
    }

    /// Applies the write sets that follow [`Applier::applied`] when a log is replayed. This is
    /// faster than [`Applier::apply`] for each: their memory is prefetched together, and no history
    /// is kept for certification. Transactions that began before end with `SnapshotTooOld` if they
    /// write. Some write sets may be published before [`Applier::publish`], to free memory.
    ///
    /// # Errors
    ///
    /// [`Malformed`] for the first write set that does not apply. The earlier write sets are
    /// applied, so it is the one after [`Applier::applied`].
    pub fn replay<B: AsRef<[u8]>>(&self, write_sets: &[B]) -> Result<(), Malformed> {
        let (shared, dictionary) = (&self.database.shared, self.dictionary());
        let mut decoded = Vec::with_capacity(write_sets.len());
        let is_sound = write_sets.iter().try_for_each(|bytes| {
            decoded.push(WriteSet::decode(bytes.as_ref(), dictionary)?);
            Ok(())
        });
        let mut writer = shared.writer.lock();
        writer.look_ahead(dictionary, &decoded);
        let replayed = decoded.iter().try_for_each(|write_set| {
            if writer.make_room(write_set).is_err() {
                shared.publish(&mut writer); // frees the older versions without readers
                make_room(&mut writer, write_set)?;
            }
            writer.replay(dictionary, write_set)
        });
        writer.forget_history();
        replayed.and(is_sound)
    }

    /// Skips `index`, a log item without data.
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn skip(&self, index: Index) {
        self.database.shared.writer.lock().skip(index);
    }

    /// Skips `index`, a log item that changes no records but has an id like a transaction's. From
    /// now on [`Applier::known`] reports that `id` committed at `index`, unless `id` has an outcome
    /// already. `low_water` is the low water mark of its origin, as in a [`Submission`].
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn note(&self, index: Index, id: TransactionId, low_water: u64) {
        self.database.shared.writer.lock().note(index, id, low_water);
    }

    /// Applies a fence at `index`: from now on `id` is [`Outcome::NotCommitted`] and is always
    /// refused. If `id` committed before, or was settled otherwise, only the log index changes.
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn fence(&self, index: Index, id: TransactionId) {
        self.database.shared.writer.lock().fence(index, id);
    }

    /// The outcome of a transaction according to the applied state and, after that, `tail`. The
    /// leader may log an item only if its id is [`Outcome::Unknown`]. A fence is the exception, as
    /// it is harmless.
    pub fn known(&self, tail: &Tail, id: TransactionId) -> Outcome {
        self.database.shared.writer.lock().known(tail, id)
    }

    /// False if too many fences for the origin of `id` are applied or in the tail. The leader must
    /// check this before it logs a fence, so that fences take bounded memory. The origin's next
    /// commits make room.
    pub fn may_fence(&self, tail: &Tail, id: TransactionId) -> bool {
        let writer = self.database.shared.writer.lock();
        let applied = writer.exactly_once().fences(id.origin);
        applied + tail.fences(id.origin) < FENCES_MAX
    }

    /// Moves the log index forward to `least` or a little later, publishes the unchanged data
    /// there, and returns the new log index. Transactions that began before end with
    /// `SnapshotTooOld` if they write.
    ///
    /// For a cluster that is formed again from this node: other nodes may have used the skipped log
    /// indexes for a different history.
    ///
    /// # Panics
    ///
    /// If `least` is below [`Applier::applied`].
    pub fn jump(&self, least: Index) -> Index {
        let shared = &self.database.shared;
        let mut writer = shared.writer.lock();
        let index = writer.jump(least);
        shared.installed.store(index.0, Ordering::Release);
        shared.publish(&mut writer);
        index
    }

    /// Makes everything applied visible, at once.
    pub fn publish(&self) {
        let shared = &self.database.shared;
        shared.publish(&mut shared.writer.lock());
    }

    /// Frees the history of a standalone database if everything is published, no read-write
    /// transaction is open, and `is_idle` then reports that no submission waits to be certified or
    /// applied. Commits wait while `is_idle` runs. In a cluster it does nothing.
    pub fn forget_unneeded_history(&self, is_idle: impl FnOnce() -> bool) {
        let shared = &self.database.shared;
        shared.forget_history(&mut shared.writer.lock(), is_idle);
    }

    /// The oldest snapshot on which a writing transaction can still be certified.
    pub fn floor(&self) -> Index {
        self.database.shared.writer.lock().floor()
    }

    /// The newest applied log index, visible or not.
    pub fn applied(&self) -> Index {
        self.database.shared.writer.lock().root().index
    }

    /// The bytes that the replicated records and their keys take in the working state: about the
    /// size of an image. Equal on all nodes that applied the same log.
    pub fn used_bytes(&self) -> u64 {
        self.database.shared.writer.lock().root().used_bytes
    }

    /// The outcome of a transaction in the working state.
    pub fn outcome(&self, id: TransactionId) -> Outcome {
        self.database.shared.writer.lock().exactly_once().outcome(id)
    }

    /// Whether transaction `id` committed at the applied log index `index`; None if that is
    /// forgotten. Called for the write sets of a log, it shows whether the log belongs to this
    /// database's history.
    pub fn committed_at(&self, id: TransactionId, index: Index) -> Option<bool> {
        self.database.shared.writer.lock().exactly_once().committed_at(id, index)
    }

    /// The transaction that committed at `index`; None if there was none, or it is forgotten. At
    /// least the newest transaction of each origin is remembered.
    pub fn transaction_at(&self, index: Index) -> Option<TransactionId> {
        self.database.shared.writer.lock().exactly_once().transaction_at(index)
    }

    /// [`Database::state_hash`] of the working state.
    pub fn state_hash(&self) -> u128 {
        self.database.shared.writer.lock().state_hash(self.dictionary())
    }

    /// A digest of the replicated part of the working state (the state hash, the log index and the
    /// bytes used) and of `beside`, the caller's own replicated state. Two nodes that applied the
    /// same log have the same digest. The cost is linear in the number of classes, not in the size
    /// of the data.
    ///
    /// The digest covers neither the outcomes of transactions nor the certifier's history.
    pub fn digest(&self, beside: &[u8]) -> u128 {
        let mut writer = self.database.shared.writer.lock();
        let state = writer.state_hash(self.dictionary());
        let root = writer.root();
        told_digest(state, root.index.0, root.used_bytes, beside)
    }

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

    /// Declares this database a guest that holds only these replicated classes. Transactions refuse
    /// other classes with [`Error::NotChosen`](crate::Error::NotChosen).
    ///
    /// # Panics
    ///
    /// If classes were chosen before.
    pub fn choose(&self, classes: Vec<String>) {
        self.database.shared.chosen.choose(classes);
    }

    /// Decodes a guest's submission, and checks that every node can apply it if the leader admits
    /// it. Certification does not look at records, and a logged write set that contradicts them
    /// would stop all nodes. Any thread may call this; commits wait for as long as applying the
    /// write set takes.
    ///
    /// # Errors
    ///
    /// The error with which the guest's commit ends.
    pub fn try_out(&self, submission: &[u8]) -> Result<Submission, CommitError> {
        let (shared, dictionary) = (&self.database.shared, self.dictionary());
        let rejected = |malformed: Malformed| {
            let (floor, snapshot) =
                (self.floor(), Submission::peek_snapshot(&mut Reader::new(submission)));
            if snapshot.is_ok_and(|snapshot| snapshot < floor) {
                return CommitError::SnapshotTooOld { floor }; // made under an older dictionary
            }
            CommitError::Rejected { reason: format!("the guest sent {}", malformed.what) }
        };
        let submission =
            Submission::decode(&mut Reader::new(submission), dictionary).map_err(rejected)?;
        let write_set = WriteSet::decode(&submission.write_set, dictionary).map_err(rejected)?;
        let footprint = write_set.footprint_in(dictionary, shared.key_points);
        let mut writer = shared.writer.lock();
        if !Arc::ptr_eq(dictionary, self.dictionary()) {
            return Err(CommitError::SnapshotTooOld { floor: writer.floor() });
        }
        let (snapshot, no_reads) = (submission.snapshot, ReadSet::default());
        let decided = writer.decide_at_once(snapshot, Isolation::Snapshot, &footprint, &no_reads);
        let tried = match decided.and_then(|()| writer.make_room(&write_set)) {
            Ok(()) => writer.try_out(dictionary, &write_set),
            // The leader finds the same conflict, and has to count it for its reservations.
            Err(Refusal::Conflict) => Ok(()),
            Err(refusal) => return Err(refusal.into_commit_error()),
        };
        drop((writer, write_set));
        tried.map(|()| submission).map_err(rejected)
    }

    /// [`Applier::image_stream`] read to its end. Takes time and memory linear in the data.
    pub fn image(&self) -> Image {
        image::collect(self.image_stream())
    }

    /// The maximum size of this database's segment, in bytes. The cluster's leader needs it; see
    /// [`Applier::meet_segments`].
    pub fn segment_size_bytes(&self) -> u64 {
        self.database.shared.writer.lock().room.segment_bytes()
    }

    /// Sets the maximum segment sizes of the cluster's other nodes, in bytes. As a leader this node
    /// admits only as much data as all of them can hold, unless its program set a size.
    pub fn meet_segments(&self, sizes_bytes: Vec<u64>) {
        self.database.shared.writer.lock().room.meet(sizes_bytes);
    }

    /// The database that this applier changes.
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// The dictionary of the newest applied state.
    pub fn dictionary(&self) -> &Arc<Dictionary> {
        &self.database.shared.dictionaries.applied().dictionary
    }

    /// [`dictionary_digest`] of [`Applier::dictionary`], at no cost.
    pub fn dictionary_digest(&self) -> u128 {
        self.database.shared.dictionaries.applied().digest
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
    /// error, except [`EvolveError::Memory`]. Takes time linear in the data (times its logarithm
    /// for indexes), and memory for a second copy of the data. It may run in any thread.
    ///
    /// # Panics
    ///
    /// If `index` is not greater than the log index of `old`.
    pub fn evolve(&self, old: &ImageStream, index: Index) -> Result<ImageBuilder, EvolveError> {
        let shared = &self.database.shared;
        image::evolve(shared, old, self.dictionary(), shared.reserved_bytes, index)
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
    /// As [`Applier::evolve`]. Nothing has changed then, not even the log index: to continue, call
    /// [`Applier::skip`] or [`Applier::note`] for it.
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn renew(&self, index: Index, dictionary: &Arc<Dictionary>) -> Result<(), EvolveError> {
        let old = self.image_stream();
        assert_eq!(index, old.index().next(), "applied out of order");
        let shared = &self.database.shared;
        let built = image::evolve(shared, &old, dictionary, shared.reserved_bytes, index)?;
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
        let shared = &self.database.shared;
        if shared.commit_path.is_some() {
            let reason = "only a node of the cluster can change it, not a guest".to_owned();
            return Err(SchemaChangeError::Unsupported { reason });
        }
        if shared.is_closed() {
            return Err(SchemaChangeError::Unavailable { reason: "the database is closed".into() });
        }
        let mut writer = shared.writer.lock();
        if self.dictionary_digest() != from {
            return Err(SchemaChangeError::Stale);
        }
        let old = ImageStream::new(Arc::clone(self.dictionary()), writer.hold());
        let built =
            image::evolve(shared, &old, dictionary, shared.reserved_bytes, old.index().next())?;
        drop(old);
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
        let (reserved_bytes, index) = (shared.reserved_bytes, old.index().next());
        let allowed_bytes = shared.writer.lock().allowed_bytes();
        match image::evolve(shared, &old, dictionary, reserved_bytes - reserved_bytes / 16, index) {
            Ok(built) => built.used_bytes() <= allowed_bytes - allowed_bytes / 16,
            Err(error) => !matches!(error, EvolveError::Memory),
        }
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
        shared.installed.store(index.0, Ordering::Release);
        Ok(index)
    }
}

/// A logged write set must be applied even if it exceeds the budget, but it still needs memory.
fn make_room(writer: &mut Writer, write_set: &WriteSet<'_>) -> Result<(), Malformed> {
    let what = "more than the memory holds beside the versions that are still read here";
    writer.make_room(write_set).map_err(|_| Malformed { what, offset: 0 })
}
