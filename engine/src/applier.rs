//! The applier: how write sets that somebody else ordered become visible here.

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

/// The hands of whoever runs the node: certifies, applies in order, publishes, makes and installs
/// images. Its calls belong into one thread; clients read and run on beside it and are only
/// ever in its way for one local commit.
///
/// Invariant: the state after index n is a function of what was applied at 1..=n alone.
#[derive(Clone, Debug)]
pub struct Applier {
    database: Database,
}

impl Applier {
    pub(crate) fn new(database: Database) -> Applier {
        Applier { database }
    }

    /// Decides whether `submission` may get the next index of `tail`, from what is applied, the
    /// tail and the budget; changes nothing. On success give the footprint to
    /// [`Tail::observe`] with the index the transaction gets.
    ///
    /// A repeat of a transaction that is applied or in the tail is [`Refusal::Known`]. The write
    /// set must have been decoded by [`Submission::decode`] or made by this process; another
    /// one is refused as a conflict.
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

    /// As [`Applier::certify`], and fair to who lost often: what is reserved for others is refused
    /// as a conflict, and a transaction that loses once more may get a reservation. `now` is the
    /// time in the ticks of `reservations`.
    ///
    /// Only ever refuses more than [`Applier::certify`]; a repeat is known before anything else.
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

    /// What a transaction lost against that [`Applier::certify_fairly`] has just refused as a
    /// conflict: a snapshot that has this index does not lose against the same again. None if it
    /// lost against nothing but a reservation, whose holder is yet to commit.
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

    /// Begins a batch: bodies of others, one after another, on the newest visible state. It may run
    /// in another thread than the applier.
    pub fn batch(&self) -> Batch<'_> {
        Batch::new(&self.database.shared)
    }

    /// [`Applier::certify_fairly`] of what [`Batch::into_submission`] made. The footprint is None
    /// if nothing was written: then only what was read was certified, and nothing is to be
    /// observed.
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

    /// Applies at `index` a write set, if there is one, which settles all these requests: those
    /// that committed are known as such from now on, the others never will. As
    /// [`Applier::apply`] otherwise.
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

    /// Applies `write_set` at `index`: it is in the working state then, not yet visible. It was
    /// decided before; nothing is decided here.
    ///
    /// Bytes that no correct leader writes are refused; then nothing of them is applied, and the
    /// node cannot go on with this log.
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn apply(&self, index: Index, write_set: &[u8]) -> Result<(), Malformed> {
        let decoded = WriteSet::decode(write_set, self.dictionary())?;
        let footprint = decoded.footprint_in(self.dictionary(), self.database.shared.key_points);
        self.apply_decoded(index, write_set, (&decoded, &footprint))
    }

    /// As [`Applier::apply`], of a write set from a [`Tap`] with chosen classes.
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

    /// Applies write sets behind [`Applier::applied`], as [`Applier::apply`] does one by one, while
    /// a log is read again. Quicker: their memory is asked for side by side, and nothing of them is
    /// remembered for certification. Transactions that began before end with `SnapshotTooOld` if
    /// they write. Some may be published before [`Applier::publish`], if their memory is needed.
    ///
    /// # Errors
    ///
    /// [`Malformed`] of the one behind [`Applier::applied`]: those before it are applied.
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
                shared.publish(&mut writer); // the versions before have memory that nobody reads
                make_room(&mut writer, write_set)?;
            }
            writer.replay(dictionary, write_set)
        });
        writer.forget_history();
        replayed.and(is_sound)
    }

    /// Passes over `index`, a log item without data.
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn skip(&self, index: Index) {
        self.database.shared.writer.lock().skip(index);
    }

    /// Passes over `index`, a log item that changes no records but is known by an id, like a
    /// transaction's: [`Applier::known`] says from now on that `id` committed at `index`, unless
    /// something is known of it already. `low_water` is that of its origin, as in a [`Submission`].
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn note(&self, index: Index, id: TransactionId, low_water: u64) {
        self.database.shared.writer.lock().note(index, id, low_water);
    }

    /// Passes over `index`, a fence: from now on `id` is [`Outcome::NotCommitted`] and is refused
    /// for ever. If it committed before, or was settled otherwise, nothing but the index changes.
    ///
    /// # Panics
    ///
    /// If `index` is not the one after [`Applier::applied`].
    pub fn fence(&self, index: Index, id: TransactionId) {
        self.database.shared.writer.lock().fence(index, id);
    }

    /// What became of a transaction, as far as the log is known here: what is applied says, and
    /// behind that `tail`. Who leads must not log anything with an id that is not
    /// [`Outcome::Unknown`], except a fence, which is harmless.
    pub fn known(&self, tail: &Tail, id: TransactionId) -> Outcome {
        self.database.shared.writer.lock().known(tail, id)
    }

    /// False if too many fences of the origin of `id` are remembered or on their way: whoever leads
    /// must ask before it logs one, so that the memory for them stays bounded. The origin's next
    /// commits make room.
    pub fn may_fence(&self, tail: &Tail, id: TransactionId) -> bool {
        let writer = self.database.shared.writer.lock();
        let applied = writer.exactly_once().fences(id.origin);
        applied + tail.fences(id.origin) < FENCES_MAX
    }

    /// Goes on behind `least` or a little later, and publishes: the same data, in a new count,
    /// whose beginning is returned. Transactions that began before end with `SnapshotTooOld` if
    /// they write.
    ///
    /// For a cluster that is formed again from this node: what other nodes gave the indexes up to
    /// there is another history.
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

    /// Frees the history of a database alone if everything is published, no read-write transaction
    /// is open, and then `is_idle` says that no submission waits to be certified or applied.
    /// Commits wait while `is_idle` runs. In a cluster it does nothing.
    pub fn forget_unneeded_history(&self, is_idle: impl FnOnce() -> bool) {
        let shared = &self.database.shared;
        shared.forget_history(&mut shared.writer.lock(), is_idle);
    }

    /// The oldest snapshot at which a transaction that writes can have read.
    pub fn floor(&self) -> Index {
        self.database.shared.writer.lock().floor()
    }

    /// The newest index applied, visible or not.
    pub fn applied(&self) -> Index {
        self.database.shared.writer.lock().root().index
    }

    /// What the replicated records and their keys take in the working state, bytes: about the size
    /// of an image. The same on all nodes that applied the same.
    pub fn used_bytes(&self) -> u64 {
        self.database.shared.writer.lock().root().used_bytes
    }

    /// What became of a transaction, in the working state.
    pub fn outcome(&self, id: TransactionId) -> Outcome {
        self.database.shared.writer.lock().exactly_once().outcome(id)
    }

    /// Whether a transaction committed at `index`, which is applied; none if that is forgotten.
    /// With the write sets of a log it tells if that log is of this history.
    pub fn committed_at(&self, id: TransactionId, index: Index) -> Option<bool> {
        self.database.shared.writer.lock().exactly_once().committed_at(id, index)
    }

    /// The transaction that committed at `index`; none if there was none, or it is forgotten. Of
    /// each origin at least the newest is remembered.
    pub fn transaction_at(&self, index: Index) -> Option<TransactionId> {
        self.database.shared.writer.lock().exactly_once().transaction_at(index)
    }

    /// [`Database::state_hash`] of the working state.
    pub fn state_hash(&self) -> u128 {
        self.database.shared.writer.lock().state_hash(self.dictionary())
    }

    /// A digest of the replicated part of the working state (the state hash, the index and the
    /// bytes used) and of `beside`, which is what the caller replicates beside it. Two nodes that
    /// applied the same log have the same. Cheap, whatever the size of the data: linear in the
    /// number of classes.
    ///
    /// What is known of transactions by their ids, and the history that certification looks at, are
    /// not in it.
    pub fn digest(&self, beside: &[u8]) -> u128 {
        let mut writer = self.database.shared.writer.lock();
        let state = writer.state_hash(self.dictionary());
        let root = writer.root();
        told_digest(state, root.index.0, root.used_bytes, beside)
    }

    /// An image of the working state, to be read piece by piece. The state is pinned: commits go
    /// on beside it. Cheap, whatever the size of the data. Any thread may ask for one.
    pub fn image_stream(&self) -> ImageStream {
        let shared = &self.database.shared;
        let held = shared.writer.lock().hold();
        let dictionary = &shared.dictionaries.of(held.version.meta.dictionary).dictionary;
        ImageStream::new(Arc::clone(dictionary), held)
    }

    /// An image of the working state, and behind it every write set that this applier applies.
    /// Any thread may ask for one. The tap ends if more than `limit_bytes` wait in it. `wake` is
    /// called while commits wait, so it must not block; see [`Tap::await_more`].
    pub fn tap(&self, limit_bytes: usize, wake: impl Fn() + Send + Sync + 'static) -> Tap {
        let shared = &self.database.shared;
        let mut writer = shared.writer.lock();
        let held = writer.hold();
        let dictionary = &shared.dictionaries.of(held.version.meta.dictionary).dictionary;
        let image = ImageStream::new(Arc::clone(dictionary), held).without_history();
        writer.taps.open((Arc::clone(dictionary), image), limit_bytes, Box::new(wake))
    }

    /// Says that this database is a guest which holds only these replicated classes. Transactions
    /// refuse the others with [`Error::NotChosen`](crate::Error::NotChosen).
    ///
    /// # Panics
    ///
    /// If classes were chosen before.
    pub fn choose(&self, classes: Vec<String>) {
        self.database.shared.chosen.choose(classes);
    }

    /// Reads a submission that a guest made, and makes sure that every node can apply it if the
    /// leader admits it. Certification does not look at records, and a logged write set that
    /// contradicts them would stop all nodes. Any thread may ask; commits wait as long as applying
    /// it takes.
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

    /// How large this database's segment may become, in bytes: what the leader of its cluster has
    /// to know, see [`Applier::meet_segments`].
    pub fn segment_size_bytes(&self) -> u64 {
        self.database.shared.writer.lock().room.segment_bytes()
    }

    /// From now on the segments of the cluster's other nodes may become so large, in bytes. As a
    /// leader this node admits what all of them can hold, unless its program gave a size.
    pub fn meet_segments(&self, sizes_bytes: Vec<u64>) {
        self.database.shared.writer.lock().room.meet(sizes_bytes);
    }

    /// The database that it changes.
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// What the newest applied state is of.
    pub fn dictionary(&self) -> &Arc<Dictionary> {
        &self.database.shared.dictionaries.applied().dictionary
    }

    /// [`dictionary_digest`] of [`Applier::dictionary`], at no cost.
    pub fn dictionary_digest(&self) -> u128 {
        self.database.shared.dictionaries.applied().digest
    }

    /// Takes the pieces of an image of this database's dictionary. It changes nothing here, and
    /// may be fed by any thread.
    pub fn image_builder(&self) -> ImageBuilder {
        self.image_builder_of(Arc::clone(self.dictionary()))
    }

    /// As [`Applier::image_builder`], for an image of this dictionary. What comes out is for
    /// [`Applier::adopt_built`].
    pub fn image_builder_of(&self, dictionary: Arc<Dictionary>) -> ImageBuilder {
        ImageBuilder::new(dictionary, &self.database.shared)
    }

    /// Makes of `old`, the state of a database with an older dictionary, that of this database's
    /// dictionary at `index`, which is to be the place of the change in the order of commits.
    /// [`Applier::install_built`] switches to it; until then it changes nothing here.
    ///
    /// Records keep their ids, creation indexes and autoids, counters and outcomes go on; new
    /// fields have their default or null. What transactions wrote before `index` is not remembered
    /// for certification: those that began before end with `SnapshotTooOld` if they write.
    ///
    /// The same state, dictionary and index give the same state hash on every node, or the same
    /// error, except [`EvolveError::Memory`]. Takes time linear in the data (times its logarithm
    /// for indexes), and memory for all of it beside the old. It may run in any thread.
    ///
    /// # Panics
    ///
    /// If `index` is not behind that of `old`.
    pub fn evolve(&self, old: &ImageStream, index: Index) -> Result<ImageBuilder, EvolveError> {
        let shared = &self.database.shared;
        image::evolve(shared, old, self.dictionary(), shared.reserved_bytes, index)
    }

    /// Applies a newer dictionary at `index`: the working state is taken over as by
    /// [`Applier::evolve`], and what comes behind `index` is of that dictionary. It becomes visible
    /// with the state: a transaction has the dictionary of its snapshot.
    ///
    /// Records of local classes are taken over if they fit; a class whose records do not begins
    /// empty. Subscribers hear of a gap: every record may be another.
    ///
    /// The numbers of classes, and of their fields, should be those that they had, since programs
    /// go on that remember them: see [`Dictionary::numbered_like`].
    ///
    /// # Errors
    ///
    /// As [`Applier::evolve`]. Nothing changed then, not even the index: who is to go on passes it
    /// over by [`Applier::skip`] or [`Applier::note`].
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

    /// [`Applier::renew`] and [`Applier::publish`] for a database that orders its commits itself,
    /// which wait meanwhile. `from` is the digest of the dictionary that is to be changed.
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

    /// Whether [`Applier::renew`] would find the memory it needs, and leave some for what is to be
    /// inserted: to be asked where it is decided, since those who do it later cannot refuse. Takes
    /// as long.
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

    /// [`Applier::install_built`] of an image in one go. Takes time linear in the data.
    pub fn install(&self, bytes: &[u8]) -> Result<Index, ImageError> {
        let mut builder = self.image_builder();
        image::push_all(&mut builder, bytes)?;
        self.install_built(builder)
    }

    /// Replaces all replicated data by what was built, in one step, and publishes it; gives its
    /// index. Local classes stay. Transactions that began before end with `SnapshotTooOld` if
    /// they write.
    ///
    /// Cheap, whatever the size of the data: everything was checked while it was built, and what
    /// is replaced goes as a whole, once nobody reads it any more. On an error nothing was
    /// changed.
    pub fn install_built(&self, built: ImageBuilder) -> Result<Index, ImageError> {
        if !self.is_of_mine(&built) {
            return Err(ImageError::OtherDictionary);
        }
        self.adopt_built(built)
    }

    /// As [`Applier::install_built`], and takes the dictionary of what was built, if it is another.
    /// Local classes are taken over as by [`Applier::renew`] then, which takes time linear in them.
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

    /// Makes what was built the working state.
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

/// What is in the log must be applied, whatever the budget says; but not without memory.
fn make_room(writer: &mut Writer, write_set: &WriteSet<'_>) -> Result<(), Malformed> {
    let what = "more than the memory holds beside the versions that are still read here";
    writer.make_room(write_set).map_err(|_| Malformed { what, offset: 0 })
}
