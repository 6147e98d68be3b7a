//! The released versions: what each announces, and what it can read.
//!
//! Both are taken from the sources of those commits. Nothing here may ask today's capability flags,
//! or a missing gate would be missing from the check too.

use quorate_consensus::{Body, Config, MessageBody};
use quorate_replica::replica::{PeerMessage, Record, RefusalReason, Request, Standing};
use quorate_replica::wire::READS;
use quorate_schema::Dictionary;
use quorate_schema::bytes::{Malformed, Reader};

/// The last kind of item in a window that the first three releases know.
const KIND_DICTIONARY: u8 = 7;

/// The kinds of items that the fourth release added.
const KINDS_OF_LEASES: [u8; 2] = [16, 17];

/// A release. Each reads all that the earlier ones do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Release {
    /// Commit 3730913.
    First,
    /// Commit ba5ed12.
    Second,
    /// Commit 7988771f, version 0.2.0.
    Third,
    /// Commit 05df981c, which is also called 0.2.0. It brought pairs and read leases.
    Fourth,
    /// Commit 18f78986, version 0.3.0.
    Fifth,
    Current,
}

use Release::{Current, Fifth, First, Fourth, Second, Third};

impl Release {
    pub(super) const ALL: [Release; 6] = [First, Second, Third, Fourth, Fifth, Current];

    /// The capabilities in its handshake.
    pub(crate) fn reads(self) -> u64 {
        match self {
            First => 0x1,
            Second => 0x7f,
            Third => 0x2_877f,
            Fourth => 0x3_8100_1086_877f,
            Fifth => 0x7213_8100_1086_877f,
            Current => READS,
        }
    }

    /// The oldest release that reads the message. The entries of an append are judged apart.
    pub(super) fn of_message(message: &PeerMessage) -> Self {
        use PeerMessage::*;
        match message {
            Core(message) => Self::of_consensus(&message.body),
            Standing(self::Standing::Claiming(_)) => Third,
            Submit { request, .. } => Self::of_request(request),
            Refused { reason, .. } => Self::of_refusal(*reason),
            Image(piece) => match &piece.head {
                Some(head) => Self::of_config(&head.config)
                    .max(Self::of_schema(&head.lineage.dictionary))
                    .max(if head.holders.is_empty() { First } else { Fourth }),
                None => First,
            },
            Standing(_) | Form(_) | Promised { .. } | Declined { .. } | Join { .. } => First,
            Leave | Left { .. } | Removed | Transfer { .. } | Goodbye | Digest { .. } => First,
            AskImage { .. } | Received { .. } | Installed { .. } => First,
            AskRead { .. } | ReadIndex { .. } | AskApplied { .. } | Applied { .. } => First,
            AskDisk | Disk(_) | Holds { .. } | DiskTrouble(_) => Second,
            Working | Ranks { .. } | Fitness(_) | AskClock { .. } | Clock { .. } => Third,
            Stay(_) | Diskless | Lease(_) | Pair(_) => Fourth,
            Demote { .. } => Fifth,
            AskReceipt | Receipt | Encoding | Slowness(_) => Self::Current,
        }
    }

    /// The oldest release that can apply the entry.
    pub(super) fn of_entry(body: &Body) -> Self {
        match body {
            Body::Noop => First,
            Body::Config(config) => Self::of_config(config),
            Body::Window { payload, .. } => Self::of_window(payload).expect("a leader wrote it"),
        }
    }

    /// The oldest release that understands a pair's record. The fourth overlooks a tentative claim.
    pub(super) fn of_record(record: &Record) -> Self {
        if record.claimant.is_some() { Fifth } else { Fourth }
    }

    fn of_consensus(body: &MessageBody) -> Self {
        use MessageBody::*;
        match body {
            PreVote { .. } | PreVoteAnswer { .. } | Vote { .. } | VoteAnswer { .. } => First,
            Append { .. } | AppendAnswer { .. } | TimeoutNow => First,
            QualifiedAnswer { .. } => Fourth,
        }
    }

    fn of_request(request: &Request) -> Self {
        use Request::*;
        match request {
            Transaction(_)
            | Stop
            | Return
            | Change { .. }
            | Fence(_)
            | Call(_)
            | SchemaChange(_) => First,
            CheckedChange { .. } => Fourth,
        }
    }

    fn of_refusal(reason: RefusalReason) -> Self {
        use RefusalReason::*;
        match reason {
            WrongTerm | Conflict | SnapshotTooOld { .. } | SegmentFull { .. } => First,
            Malformed | FencesFull | MemberList(_) | Disputed => First,
            Lost { .. } | Reserved { .. } => Second,
            Quorum(_) | Queued => Fourth,
        }
    }

    fn of_config(config: &Config) -> Self {
        if config.arbiter.is_some() { Fourth } else { First }
    }

    fn of_schema(dictionary: &Dictionary) -> Self {
        if dictionary.has_key_suffixes() || dictionary.has_text_types() {
            return Fifth;
        }
        if dictionary.has_new_words() { Third } else { First }
    }

    fn of_window(payload: &[u8]) -> Result<Self, Malformed> {
        let (mut window, mut oldest) = (Reader::new(payload), First);
        for _ in 0..window.u32()? {
            let mut item = Reader::new(window.bytes()?);
            oldest = oldest.max(match item.u8()? {
                ..KIND_DICTIONARY => First,
                KIND_DICTIONARY => {
                    Dictionary::parse(item.str()?).map_or(Current, |it| Self::of_schema(&it))
                }
                kind if KINDS_OF_LEASES.contains(&kind) => Fourth,
                _ => Current,
            });
        }
        Ok(oldest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_keeps_all_capabilities_and_from_now_on_adds_one_level() {
        for pair in Release::ALL.windows(2) {
            let (before, after) = (pair[0].reads(), pair[1].reads());
            assert_eq!(before & !after, 0, "{pair:?}");
            let added = (after & !before).count_ones();
            assert!(pair[0] < Fifth || added <= 1, "{pair:?}: put new features into one level");
        }
    }
}
