//! Certification for callers that can wait in line: see `certify::turns`.

use super::{Applier, DecodedWriteSet};
use crate::{Outcome, Refusal, Reservations, Submission, Tail, Turns};

/// The verdict of [`Applier::certify_in_turn`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum InTurn {
    /// It may get the next log index.
    Admitted,
    /// It is refused as a conflict. Its caller should hear of that when [`Turns::call`] names it.
    Queued,
    /// It is refused, and has no place in a line.
    Refused(Refusal),
}

impl Applier {
    /// [`Applier::certify_decoded`], but the callers of a hot record take turns. Never admits a
    /// transaction that the other refuses. `now` is in milliseconds.
    pub fn certify_in_turn<C>(
        &self,
        tail: &Tail,
        asked: (&Submission, &DecodedWriteSet),
        reservations: &mut Reservations,
        turns: &mut Turns<C>,
        caller: C,
        now: u64,
    ) -> InTurn {
        let (submission, decoded) = asked;
        let footprint = decoded.footprint();
        // A sweep leaves a hot record for later, and comes back with other records.
        let may_wait = !decoded.is_expiry();
        if may_wait
            && turns.holds_back(submission, footprint)
            && self.known(tail, submission.id) == Outcome::Unknown
        {
            turns.enter(submission, footprint, caller, now);
            return InTurn::Queued;
        }
        let verdict = match self.certify_decoded(tail, asked, reservations, now) {
            Ok(()) => InTurn::Admitted,
            Err(repeat @ Refusal::Known(_)) => return InTurn::Refused(repeat),
            // Without a rival it gave way to a reservation, which a turn would not end.
            Err(Refusal::Conflict)
                if may_wait
                    && turns.takes_loser(submission, footprint)
                    && self.rival_of_decoded(tail, asked).is_some() =>
            {
                turns.enter(submission, footprint, caller, now);
                return InTurn::Queued;
            }
            Err(refusal) => InTurn::Refused(refusal),
        };
        turns.leave(submission, now);
        verdict
    }
}
