//! The applier's work before the log: decides whether a submission may enter it. Nothing here
//! changes a record.

use std::sync::Arc;

use quorate_schema::bytes::{Malformed, Reader};

use super::Applier;
use crate::certify::Request;
use crate::guest::Schemas;
use crate::outcome::FENCES_MAX;
use crate::released_texts::OLDER_NODE;
use crate::write_set::WriteSet;
use crate::{
    CommitError, Footprint, Index, Outcome, Refusal, Reservations, Submission, Tail, TransactionId,
};

impl Applier {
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
        let certified = writer.certify(tail, submission, &footprint);
        certified.or_else(|refusal| writer.try_reserve(refusal, Some(tail), &write_set))?;
        writer.secure_memory(dictionary, tail, &write_set)?;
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

    pub(super) fn admit(
        &self,
        tail: &Tail,
        submission: &Submission,
        (write_set, footprint): (&WriteSet<'_>, &Footprint),
        reservations: &mut Reservations,
        now: u64,
    ) -> Result<(), Refusal> {
        debug_assert_eq!(footprint.id, write_set.id, "the footprint of another write set");
        let shared = &self.database.shared;
        let mut writer = shared.writer.lock();
        let certified = (writer.certify(tail, submission, footprint))
            .or_else(|refusal| writer.try_reserve(refusal, Some(tail), write_set))
            .and_then(|()| reservations.expect_disk(|| writer.remedy(write_set)))
            .and_then(|()| writer.secure_memory(self.dictionary(), tail, write_set));
        let is_reserved = certified.is_ok() && !reservations.admit(submission, footprint, now);
        let certified = if is_reserved { Err(Refusal::Conflict) } else { certified };
        let asked = (submission.snapshot, write_set, &submission.reads);
        let certified = shared.expiry.review(certified, &writer.sweeps, asked);
        if certified.is_ok() && write_set.is_expiry {
            writer.sweeps.note(tail.next(), write_set);
        }
        drop(writer);
        match certified {
            Ok(()) => reservations.admitted(submission),
            Err(Refusal::Conflict | Refusal::SnapshotTooOld { .. }) => {
                reservations.lost(submission, footprint, now);
            }
            Err(_) => {}
        }
        certified
    }

    /// The log index that a transaction lost against, after [`Applier::certify_fairly`] refused it
    /// as a conflict. A retry on a snapshot with this log index cannot lose against the same
    /// commit. None if it lost only against a reservation, as the holder has yet to commit.
    pub fn rival(&self, tail: &Tail, submission: &Submission) -> Option<Index> {
        let (shared, dictionary) = (&self.database.shared, self.dictionary());
        let write_set = WriteSet::decode(&submission.write_set, dictionary).ok()?;
        self.rival_of(tail, submission, &write_set.footprint_in(dictionary, shared.key_points))
    }

    pub(super) fn rival_of(
        &self,
        tail: &Tail,
        submission: &Submission,
        footprint: &Footprint,
    ) -> Option<Index> {
        let Submission { snapshot, isolation, reads, .. } = submission;
        let request = Request { snapshot: *snapshot, isolation: *isolation, footprint, reads };
        self.database.shared.writer.lock().rival(tail, request)
    }

    /// [`Applier::certify_fairly`] for a submission from
    /// [`Batch::into_submission`](crate::Batch::into_submission). The footprint is None if the
    /// batch wrote nothing: then only its reads were certified, and the tail has nothing to
    /// observe.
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

    /// About how many microseconds it takes to apply this write set to the present records.
    pub fn effort_us(&self, write_set: &[u8]) -> u64 {
        self.database.shared.effort_us(write_set)
    }

    /// After large write sets the certifier's history needs upkeep, which the next item or image
    /// may have to do. About how many microseconds that takes.
    pub fn upkeep_us(&self) -> u64 {
        self.database.shared.writer.lock().history().upkeep_us()
    }

    /// Does that upkeep for the images that are made before the next item is applied.
    pub fn prepare_images(&self) {
        self.database.shared.writer.lock().history().sort_history();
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
        self.try_out_without(submission, &[])
    }

    /// The submission of a guest whose tap [leaves out](crate::Tap::leave_out_key_suffixes) the key
    /// suffixes, in the form that [`Applier::try_out`] takes. That also refuses one which cannot be
    /// converted. Commits wait meanwhile.
    #[doc(hidden)]
    pub fn add_key_suffixes(&self, encoded: Arc<[u8]>) -> Arc<[u8]> {
        let shared = &self.database.shared;
        let known = shared.dictionaries.applied();
        if !known.dictionary.has_key_suffixes() {
            return encoded;
        }
        let schemas = Schemas { suffixed: &known.dictionary, plain: known.without_key_suffixes() };
        let convert = || {
            let submission = Submission::decode(&mut Reader::new(&encoded), schemas.plain).ok()?;
            let write_set = WriteSet::decode(&submission.write_set, schemas.plain).ok()?;
            // The guest's image may be newer than the published state.
            let converted = shared.keep_writer(&submission.write_set, |writer| {
                let is_same_schema = Arc::ptr_eq(&known.dictionary, self.dictionary());
                is_same_schema.then(|| schemas.for_node(&write_set, writer.replicated_tables()))?
            })?;
            drop(write_set);
            Some(Submission { write_set: converted, ..submission }.encoded())
        };
        convert().unwrap_or(encoded)
    }

    /// As [`Applier::try_out`], and refuses a submission that writes one of the `closed` classes.
    ///
    /// # Errors
    ///
    /// The error with which the guest's commit ends.
    pub fn try_out_without(
        &self,
        submission: &[u8],
        closed: &[&str],
    ) -> Result<Submission, CommitError> {
        let (shared, dictionary) = (&self.database.shared, self.dictionary());
        let rejected = |malformed: Malformed| {
            let (floor, snapshot) =
                (self.floor(), Submission::peek_snapshot(&mut Reader::new(submission)));
            if snapshot.is_ok_and(|snapshot| snapshot < floor) {
                return CommitError::SnapshotTooOld { floor }; // made under an older dictionary
            }
            CommitError::Rejected {
                reason: format!(
                    "the guest and the node may run different versions: the guest sent {}",
                    malformed.what
                ),
            }
        };
        let submission =
            Submission::decode(&mut Reader::new(submission), dictionary).map_err(rejected)?;
        let write_set = WriteSet::decode(&submission.write_set, dictionary).map_err(rejected)?;
        if let Some(bytes) = shared.older_form(dictionary, &write_set)? {
            let mut to = quorate_schema::bytes::Writer::new();
            Submission { write_set: bytes.into(), ..submission.clone() }.encode(&mut to);
            return self.try_out_without(&to.finish(), closed);
        }
        let mut closed = closed.iter().filter_map(|name| dictionary.class_by_name(name));
        if let Some(class) = closed.find(|class| write_set.writes(class.id)) {
            let reason = format!("only nodes may write to class {}", class.name);
            return Err(CommitError::Denied { reason });
        }
        if !write_set.counters.is_empty() && !shared.may_send_autoids() {
            return Err(CommitError::Rejected { reason: OLDER_NODE.into() });
        }
        let mut stamped = None;
        if dictionary.has_expiry() {
            let (kind, bytes) = (crate::write_set::Kind::Replicated, &*submission.write_set);
            shared.await_sweeps(dictionary, (kind, &write_set.inserts, write_set.byte_delta), None);
            stamped = shared.expiry.stamp_again(dictionary, kind, (bytes, &write_set))?;
        }
        // The bytes that are tried out must be those that are logged.
        let write_set = match &stamped {
            Some(bytes) => WriteSet::decode(bytes, dictionary).map_err(rejected)?,
            None => write_set,
        };
        let footprint = write_set.footprint_in(dictionary, shared.key_points);
        shared
            .keep_writer(&submission.write_set, |writer| {
                if !Arc::ptr_eq(dictionary, self.dictionary()) {
                    return Err(CommitError::SnapshotTooOld { floor: writer.floor() });
                }
                writer
                    .try_out(dictionary, &write_set, &footprint)
                    .map_err(Refusal::into_commit_error)
            })?
            .map_err(rejected)?;
        drop(write_set);
        Ok(Submission { write_set: stamped.map_or(submission.write_set, Arc::from), ..submission })
    }
}
