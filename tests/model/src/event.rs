//! The events that a search must reach to be meaningful. They are counted outside the states, so
//! that counting splits no state.

use std::sync::atomic::{AtomicU64, Ordering};

/// Something that makes a search hard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A node became leader of a term after the first.
    LaterLeader,
    /// A follower knew of a commit before any leader did.
    EarlyAhead,
    /// A log lost uncommitted entries.
    Truncated,
    /// A leader met a higher term.
    Deposed,
    /// A leader found that it hears no quorum.
    LostQuorum,
    /// A change of members in one step was committed.
    SimpleChange,
    /// A joint configuration was committed.
    JointEntered,
    /// The configuration that a joint one led to was committed.
    JointLeft,
    /// A leader without rank handed over and stepped down.
    LeftByRank,
    /// A member led because its predecessor asked it to.
    TransferDone,
    /// A crash lost writes that were under way.
    LostWrites,
    /// A node lost its memory.
    LostMemory,
    /// A message of a dead incarnation arrived.
    OldLifeHeard,
    /// A new incarnation of a node has rank in a committed configuration.
    Readmitted,
    /// A member without rank committed.
    LearnerCommits,
    /// A read was confirmed.
    ReadReady,
    /// An image was installed.
    ImageInstalled,
    /// A node restarted with a log that was cut.
    LogCut,
    /// A restored node got its last report.
    RestoredCleared,
    /// A node's stored log reached the one that it may have lost.
    DoubtEnded,
    /// A connected quorum waited for an absent member.
    Waited,
    /// Only the votes of all members could elect a leader.
    ElectedByAll,
    /// A node of a pair led by the arbiter's word.
    WentAlone,
    /// A register was armed for a new generation.
    Armed,
    /// A node claimed while its peer's return was not yet armed.
    ClaimedInReturn,
    /// A node was told of a win that no longer counts.
    OldWinIgnored,
    /// A node replaced the tentative claim of the other one.
    ClaimTakenOver,
    /// A node that a change had left as the only voter asked to write that to the register.
    RecordClosed,
}

impl Event {
    /// All of them, in the order of the variants.
    pub const ALL: [Self; 28] = [
        Self::LaterLeader,
        Self::EarlyAhead,
        Self::Truncated,
        Self::Deposed,
        Self::LostQuorum,
        Self::SimpleChange,
        Self::JointEntered,
        Self::JointLeft,
        Self::LeftByRank,
        Self::TransferDone,
        Self::LostWrites,
        Self::LostMemory,
        Self::OldLifeHeard,
        Self::Readmitted,
        Self::LearnerCommits,
        Self::ReadReady,
        Self::ImageInstalled,
        Self::LogCut,
        Self::RestoredCleared,
        Self::DoubtEnded,
        Self::Waited,
        Self::ElectedByAll,
        Self::WentAlone,
        Self::Armed,
        Self::ClaimedInReturn,
        Self::OldWinIgnored,
        Self::ClaimTakenOver,
        Self::RecordClosed,
    ];
}

/// How often each event was met, by all threads of a search.
#[derive(Debug, Default)]
pub struct Tally([AtomicU64; Event::ALL.len()]);

impl Tally {
    /// Counts one occurrence.
    pub fn note(&self, event: Event) {
        self.0[event as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// On how many steps between states the event happened. A step is counted each time the search
    /// tries it.
    pub fn count(&self, event: Event) -> u64 {
        self.0[event as usize].load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_event_has_its_own_place() {
        let tally = Tally::default();
        for event in Event::ALL {
            tally.note(event);
        }
        assert!(Event::ALL.iter().all(|event| tally.count(*event) == 1));
    }
}
