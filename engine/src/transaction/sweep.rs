//! A sweep: one batch of deletes for the rules of one class, chosen by a snapshot and a time.
//!
//! It is certified under snapshot isolation, so an update of one of its records refuses it, and
//! an insert does not. A sweep for `keep` also counts on the records that stay: see
//! [`kept_point`]. The write set is built from the index, without the cost of an overlay.

use quorate_planted::plant;
use quorate_schema::{ClassDef, ClassId};
use quorate_store::Stored;

use super::commit::commit_alone;
use super::{RetryHistory, State, Transaction, kind_of};
use crate::certify::ages::HAS_AGES;
use crate::digest::kept_point;
use crate::expiry::{beyond_keep, by_deadline, surplus};
use crate::keys::total_bytes;
use crate::write_set::{ChangeWriter, Draft, Kind, put_delete};
use crate::{Access, CommitError, CommitOptions, Handle, Isolation, Pace, Swept};

/// A sweep takes no further record once it frees this much: each is hashed, and copied for events.
const BYTES_MAX: i64 = 1 << 20;

/// Sets the series of a class's sweeps apart from those of programs, workers and guests.
const SERIES: u64 = 1 << 61;

impl Transaction<'_> {
    /// Deletes records of a class that are due by `until_ns` or else beyond its `keep`, and waits
    /// for the commit. The statistics of commits are the program's, and do not count it.
    ///
    /// # Panics
    ///
    /// Unless the transaction is new, may write and has snapshot isolation.
    #[doc(hidden)]
    pub fn sweep(self, class: ClassId, until_ns: Option<i64>, pace: Pace) -> Swept {
        assert_eq!((self.access, self.isolation), (Access::ReadWrite, Isolation::Snapshot));
        assert!(self.state.borrow().overlay.is_empty(), "a sweep would drop other writes");
        let Some(class) = self.dictionary.class(class) else {
            return Swept { records: 0, has_more: false, is_for_keep: false, result: Ok(()) };
        };
        let table = self.table(class);
        let due = by_deadline(self.dictionary, class, table)
            .map_while(|(due_ns, record)| (Some(due_ns) <= until_ns).then_some(record));
        let (mut draft, mut has_more) = self.deletes(class, due, pace);
        let is_for_keep = draft.changes.is_empty();
        if is_for_keep {
            (draft, has_more) =
                self.deletes(class, beyond_keep(self.dictionary, class, table), pace);
            draft.dependencies.extend([kept_point(class.id), HAS_AGES]);
            plant!(self.shared.params, KeepIgnoresDeletes, draft.dependencies.clear());
        } else {
            has_more |= surplus(self.dictionary, class, table) > draft.changes.len() as u64;
        }
        let series = SERIES | u64::from(class.id.0);
        self.retries.set(RetryHistory { attempts: pace.losses, series });
        let records = draft.changes.len();
        let shared = self.shared;
        let result = if records == 0 { Ok(()) } else { self.commit_sweep(draft) };
        if result.is_ok() && !has_more {
            shared.expiry.pauses.caught_up(class.id);
        }
        Swept { records, has_more, is_for_keep, result }
    }

    /// The deletes of the first records, and whether others are left.
    fn deletes<'s>(
        &self,
        class: &ClassDef,
        records: impl Iterator<Item = (u64, Stored<'s>)>,
        pace: Pace,
    ) -> (Draft<'static>, bool) {
        let mut draft = Draft::new(kind_of(class), crate::Isolation::Snapshot, self.snapshot());
        draft.is_expiry = true;
        let mut records = records.skip(pace.skipped);
        let (mut chosen, mut bytes) = (Vec::new(), 0);
        for (id, old) in records.by_ref().take(pace.most) {
            chosen.push((id, old));
            bytes += total_bytes(self.dictionary, class, old.image);
            if bytes >= BYTES_MAX {
                break;
            }
        }
        chosen.sort_unstable_by_key(|(id, _)| *id);
        let mut to = ChangeWriter::default();
        for (id, Stored { creation, image }) in chosen {
            let record = Handle { class: class.id, id, creation };
            draft.byte_delta += put_delete(&mut to, self.dictionary, record, image);
        }
        draft.changes = to.finish();
        if self.dictionary.has_element_index(class.id) {
            self.list_entries(&mut draft);
        }
        (draft, records.next().is_some())
    }

    fn commit_sweep(mut self, mut draft: Draft<'_>) -> Result<(), CommitError> {
        let (state, options) = (State::default(), CommitOptions::default());
        self.expect_same_history()?;
        super::commit::expect_at_most(draft.measure(), crate::MAX_WRITE_SET_BYTES)?;
        match draft.kind {
            Kind::Local => self.commit_local(&state, &draft).map(drop),
            Kind::Replicated if self.shared.commit_path.is_none() => {
                let pins = (&mut self.snapshot, &mut self.open_writer);
                commit_alone(
                    (self.shared, self.dictionary),
                    pins,
                    &state,
                    &mut draft,
                    (options, None),
                )
                .map(drop)
            }
            Kind::Replicated => {
                let write_set = self.encode_unless_lost(&state, draft)?;
                let handle = self.submit(state, write_set, options, None)?;
                drop(self); // its snapshot would keep the memory of the records
                handle.wait_uncounted()
            }
        }
    }
}
