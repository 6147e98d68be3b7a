//! The content of an arbiter's register: one line of text, so that people and any storage can
//! handle it. A reader passes over words that it does not know.
//!
//! ```text
//! quorate-pair cluster=HEX epoch=0.HEX register=HEX generation=3.17 alone=1@HEX since=1798761600
//! quorate-pair cluster=HEX epoch=0.HEX register=HEX generation=4.25 alone=nobody claim=0
//! ```

use std::fmt::Write as _;

use quorate_consensus::{Arbitration, EntryIndex, Identity, LogEnd, NodeId, Term};

use crate::epoch::Epoch;

/// The first word of every record.
const MARK: &str = "quorate-pair";

/// What a pair keeps in its register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    /// The cluster's id.
    pub cluster: u128,
    /// The cluster's epoch.
    pub epoch: Epoch,
    /// The generation, and who has won it.
    pub round: Arbitration,
    /// The node that has made a tentative claim.
    pub claimant: Option<NodeId>,
    /// When it was won, in seconds since the Unix epoch. Only people read it.
    pub since_unix_s: Option<u32>,
    /// A node is about to `recover`, unless a working node clears this first.
    pub is_asked: bool,
    /// The pair was ended. No configuration names this generation, so no node can claim it. Older
    /// releases do not see this mark, and are stopped by the generation as well.
    pub is_closed: bool,
}

/// Why the content of a register is no record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoRecord {
    /// It is empty, or was a record and is damaged.
    Empty,
    /// It is something else, which must not be overwritten.
    OtherData,
}

impl Record {
    /// The record of a register that no configuration names yet.
    pub(in super::super) fn new(cluster: u128, epoch: Epoch, register: u64) -> Self {
        let round = Arbitration { register, generation: Default::default(), winner: None };
        Self {
            cluster,
            epoch,
            round,
            claimant: None,
            since_unix_s: None,
            is_asked: false,
            is_closed: false,
        }
    }

    /// This record, closed at a committed entry that is past the end of the pair.
    pub(in super::super) fn closed_at(self, generation: LogEnd) -> Self {
        let round = Arbitration { generation, winner: None, ..self.round };
        Self { round, claimant: None, since_unix_s: None, is_closed: true, ..self }
    }

    pub(super) fn to_bytes(self) -> Vec<u8> {
        let Self { cluster, epoch, round, .. } = self;
        let (register, (Term(term), EntryIndex(index))) = (round.register, round.generation);
        let alone = round.winner.map(|who| format!("{}@{:x}", who.node, who.incarnation.0));
        let alone = alone.as_deref().unwrap_or("nobody");
        let mut text = format!(
            "{MARK} cluster={cluster:032x} epoch={epoch} register={register:016x} \
             generation={term}.{index} alone={alone}"
        );
        if let Some(since) = self.since_unix_s {
            write!(text, " since={since}").expect("writes to a string");
        }
        if let Some(claimant) = self.claimant {
            write!(text, " claim={claimant}").expect("writes to a string");
        }
        if self.is_asked {
            text += " asked=1";
        }
        if self.is_closed {
            text += " closed=1";
        }
        text.into_bytes()
    }

    /// Reads a register's content.
    ///
    /// # Errors
    /// [`NoRecord`] says whether the content may be replaced.
    pub fn parse(bytes: &[u8]) -> Result<Self, NoRecord> {
        let text = String::from_utf8_lossy(bytes);
        let text = text.trim_matches(|it: char| it == '\0' || it.is_ascii_whitespace());
        if !text.starts_with(MARK) && !MARK.starts_with(text) {
            return Err(NoRecord::OtherData);
        }
        Self::parse_words(text).ok_or(NoRecord::Empty)
    }

    fn parse_words(text: &str) -> Option<Self> {
        let word = |key: &str| {
            let mut pairs = text.split(' ').filter_map(|word| word.split_once('='));
            pairs.find(|(name, _)| *name == key).map(|(_, value)| value)
        };
        let (counter, bits) = word("epoch")?.split_once('.')?;
        let (term, index) = word("generation")?.split_once('.')?;
        let winner = match word("alone")? {
            "nobody" => None,
            who => {
                let (node, incarnation) = who.split_once('@')?;
                Some(Identity::new(node.parse().ok()?, u128::from_str_radix(incarnation, 16).ok()?))
            }
        };
        Some(Self {
            cluster: u128::from_str_radix(word("cluster")?, 16).ok()?,
            epoch: Epoch {
                counter: counter.parse().ok()?,
                bits: u64::from_str_radix(bits, 16).ok()?,
            },
            round: Arbitration {
                register: u64::from_str_radix(word("register")?, 16).ok()?,
                generation: (Term(term.parse().ok()?), EntryIndex(index.parse().ok()?)),
                winner,
            },
            claimant: word("claim").and_then(|node| node.parse().ok()).map(NodeId),
            since_unix_s: word("since").and_then(|since| since.parse().ok()),
            is_asked: word("asked").is_some(),
            is_closed: word("closed").is_some(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{NODE_IDS_MAX, REGISTER_BYTES_MAX};

    #[test]
    fn the_longest_record_fits_into_a_register_and_is_read_back() {
        let record = Record {
            cluster: u128::MAX,
            epoch: Epoch { counter: u64::MAX, bits: u64::MAX },
            round: Arbitration {
                register: u64::MAX,
                generation: (Term(u64::MAX >> 1), EntryIndex(u64::MAX >> 1)),
                winner: Some(Identity::new(NODE_IDS_MAX as u32, u128::MAX)),
            },
            claimant: Some(NodeId(NODE_IDS_MAX as u32)),
            since_unix_s: Some(u32::MAX),
            is_asked: true,
            is_closed: false,
        };
        let bytes = record.to_bytes();
        assert!(bytes.len() <= REGISTER_BYTES_MAX, "{} bytes", bytes.len());
        assert_eq!(Record::parse(&bytes), Ok(record));
        assert_eq!(Record::parse(&[&bytes[..], b" later=1\n\0\0"].concat()), Ok(record));
        let closed = record.closed_at(record.round.generation);
        assert!(closed.to_bytes().len() < bytes.len(), "a closed record has no winner");
        assert_eq!(Record::parse(&closed.to_bytes()), Ok(closed));
    }

    #[test]
    fn a_record_keeps_its_released_text() {
        let text = "quorate-pair cluster=00000000000000000000000000000007 \
                    epoch=0.0000000000000000 register=0000000000000009 generation=0.0 alone=nobody";
        assert_eq!(Record::new(7, Epoch::default(), 9).to_bytes(), text.as_bytes());
    }

    #[test]
    fn only_what_is_empty_or_was_a_record_may_be_replaced() {
        for empty in [&b""[..], b"\0\0\0", b"\n", b"quorate-p", b"quorate-pair cluster=\xff"] {
            assert_eq!(Record::parse(empty), Err(NoRecord::Empty));
        }
        assert_eq!(Record::parse(b"root:x:0:0"), Err(NoRecord::OtherData));
    }
}
