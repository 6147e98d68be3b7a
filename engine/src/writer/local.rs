//! The writer's work for local classes, which have their own region, history and count of commits.

use std::sync::Arc;

use quorate_schema::Dictionary;
use quorate_schema::bytes::Malformed;

use super::memory::{headroom_bytes, reserve_heap};
use super::{LOCAL, Writer, used};
use crate::certify::{self, Budget, Request};
use crate::database::Shared;
use crate::events::At;
use crate::store::{Given, Root, Step};
use crate::write_set::WriteSet;
use crate::{Footprint, Index, Isolation, ReadSet, Refusal};

/// A transaction on local classes that asks to be certified and applied.
#[derive(Debug)]
pub(crate) struct LocalSubmission<'r> {
    pub(crate) write_set: Arc<[u8]>,
    /// The root of its snapshot.
    pub(crate) read: Root,
    pub(crate) isolation: Isolation,
    pub(crate) reads: &'r ReadSet,
    pub(crate) local_reads: &'r ReadSet,
}

impl Writer {
    /// Certifies the reads of local classes for a transaction on replicated classes. It runs at
    /// submission, since no other node could check them later. `read` is the root of the snapshot.
    pub(crate) fn check_local_reads(&self, read: &Root, reads: &ReadSet) -> Result<(), Refusal> {
        debug_assert!(read.local_index <= self.root.local_index, "{read:?} is not applied");
        self.expect_dictionary(read)?;
        certify::check_reads(
            &self.local_base,
            &self.no_tail,
            read.local_index,
            Isolation::Serializable,
            reads,
        )
    }

    /// Certifies and applies a write set of local classes.
    pub(crate) fn commit_local(
        &mut self,
        dictionary: &Dictionary,
        submission: &LocalSubmission<'_>,
        shared: &Shared,
    ) -> Result<Vec<Given>, Refusal> {
        self.expect_dictionary(&submission.read)?;
        let write_set = WriteSet::decode_local(&submission.write_set, dictionary)
            .expect("this process has encoded or checked the write set");
        debug_assert_eq!(write_set.isolation, submission.isolation, "the header disagrees");
        debug_assert_eq!(write_set.snapshot, submission.read.index, "the header disagrees");
        let footprint = write_set.footprint_in(dictionary, shared.key_points);
        let request = Request {
            snapshot: submission.read.local_index,
            isolation: submission.isolation,
            footprint: &footprint,
            reads: submission.local_reads,
        };
        let budget = Budget {
            used_bytes: self.root.used_local_bytes,
            allowed_bytes: self.room.allowed_local_bytes(),
        };
        let local_index = self.local_base.last().next();
        let verdict = (self.check_emptyings(LOCAL, (&self.local_base, &self.no_tail), request))
            .and_then(|()| certify::certify(&self.local_base, &self.no_tail, request, budget));
        let asked = (request.snapshot, &write_set, request.reads);
        shared.expiry.review(verdict, &self.local_sweeps, asked)?;
        self.check_replicated_reads(submission, &footprint)?;
        self.expect_memory(footprint.byte_delta)?;
        let apply = |writer: &mut Writer| writer.apply_local(dictionary, local_index, &write_set);
        // Only a broken worker sends one that does not fit, and nothing of it stays.
        let given = self.or_refuse(LOCAL, &write_set, apply)?.map_err(|_| Refusal::Conflict)?;
        self.local_base.observe(local_index, &footprint);
        self.assert_invariants();
        Ok(given)
    }

    fn apply_local(
        &mut self,
        dictionary: &Dictionary,
        local_index: Index,
        write_set: &WriteSet<'_>,
    ) -> Result<Vec<Given>, Malformed> {
        debug_assert_eq!(local_index, self.root.local_index.next(), "applied out of order");
        let _for_history = reserve_heap(dictionary, write_set)?;
        let fits = "a write set that was certified under this lock fits the state";
        let at = At { index: self.root.index, local_index: Some(local_index) };
        let noted = self.feed.note(at, write_set, self.store.region(LOCAL));
        let outdated = self.outdated(LOCAL, write_set);
        let emptied = self.look_at_emptied(LOCAL, write_set);
        self.versions[LOCAL].note(local_index.0, write_set.encoded_bytes, self.store.region(LOCAL));
        self.prepare_region(LOCAL, write_set, headroom_bytes(write_set));
        let region = self.store.region_mut(LOCAL);
        let mut step = Step::new(region, dictionary, local_index.0);
        step.headroom_bytes = headroom_bytes(write_set);
        step.emptied = &emptied;
        let given = step.run(write_set)?;
        step.finish(&mut self.tallies[LOCAL]);
        let region = self.store.region(LOCAL);
        self.feed.stage(at, write_set, noted, &given, region);
        if write_set.is_expiry {
            self.expired[LOCAL] += write_set.changes.len() as u64;
            self.local_sweeps.note(local_index, write_set);
        }
        // Local classes are not part of the state that nodes compare.
        self.root.local_index = local_index;
        self.root.used_local_bytes =
            used(self.root.used_local_bytes, write_set.byte_delta).expect(fits);
        if let Some(outdated) = outdated {
            self.follow(LOCAL, outdated, &given);
        }
        Ok(given)
    }

    /// Certifies the reads of replicated classes for a transaction on local classes, and the
    /// replicated targets of its references.
    fn check_replicated_reads(
        &self,
        submission: &LocalSubmission<'_>,
        footprint: &Footprint,
    ) -> Result<(), Refusal> {
        let LocalSubmission { read, isolation, reads, .. } = submission;
        certify::check_reads(&self.base, &self.no_tail, read.index, *isolation, reads)?;
        let written = |point: &u64| self.base.written_after(*point, read.index);
        if footprint.dependencies.iter().any(written) {
            return Err(Refusal::Conflict);
        }
        Ok(())
    }
}
