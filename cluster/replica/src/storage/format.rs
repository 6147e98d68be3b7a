//! The bytes that a node writes into its log's state, its entries and its checkpoints' labels.
//!
//! ```text
//!   state:   version 1 | incarnation 16 | run 4 | generation 4 | commit 8 | boot 16 |
//!            waits for its disk 1 | ending 1 | term 8 | has voted 1, for node 4, incarnation 16
//!   entry:   generation 4 | kind 1 | for a window: first log index 8, count 4, then its payload
//!   label:   generation 4 | last entry 8
//! ```
//!
//! Numbers are little-endian. A window's payload has the wire format. A *disk generation* is
//! everything stored since the node's state last came from elsewhere; data of another disk
//! generation is void.

use quorate_consensus::{
    Body, Entry, EntryIndex, HardState, Identity, Incarnation, NodeId, Payload, Term,
};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::StorageParams;
use crate::wire;

const VERSION: u8 = 1;

const NOOP: u8 = 0;
const WINDOW: u8 = 1;
const CONFIG: u8 = 2;

/// The node's persistent state besides its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Life {
    pub(super) incarnation: u128,
    /// How many processes ran as this incarnation before this one.
    pub(super) run: u32,
    pub(super) generation: u32,
    pub(super) hard: HardState,
    /// The stored entries up to here are committed.
    pub(super) commit: EntryIndex,
    /// Which boot of the machine wrote this.
    pub(super) boot: u128,
    /// The node syncs entries to stable storage before it acknowledges them.
    pub(super) is_sync: bool,
    pub(super) ending: Ending,
}

/// How a node ended, as far as its disk knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// The node did not end, or could not record its end.
    None,
    /// All is on stable storage.
    Closed,
    /// It may lack entries that it acknowledged: it must come back as a new incarnation.
    Doubtful,
    /// Its state differs from that of the other nodes, and must not be used again.
    Wrong,
    /// It has commits that the other nodes have lost. The disk can be read, but not changed.
    Contradicted,
}

const ENDINGS: [Ending; 5] =
    [Ending::None, Ending::Closed, Ending::Doubtful, Ending::Wrong, Ending::Contradicted];

impl Life {
    /// The state of a node that has stored nothing yet.
    pub(super) fn new(params: &StorageParams) -> Life {
        Life {
            incarnation: 0,
            run: 0,
            generation: 0,
            hard: HardState::default(),
            commit: EntryIndex(0),
            boot: params.boot,
            is_sync: params.is_sync,
            ending: Ending::None,
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.u8(VERSION);
        writer.u128(self.incarnation);
        writer.u32(self.run);
        writer.u32(self.generation);
        writer.u64(self.commit.0);
        writer.u128(self.boot);
        writer.u8(u8::from(self.is_sync));
        writer.u8(self.ending as u8);
        writer.u64(self.hard.term.0);
        writer.u8(u8::from(self.hard.vote.is_some()));
        if let Some(Identity { node, incarnation }) = self.hard.vote {
            writer.u32(node.0);
            writer.u128(incarnation.0);
        }
        writer.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Life, Malformed> {
        let mut reader = Reader::new(bytes);
        if reader.u8()? != VERSION {
            return Err(
                reader.malformed("not the data of a cluster's node, or written by a newer release")
            );
        }
        let (incarnation, run, generation) = (reader.u128()?, reader.u32()?, reader.u32()?);
        let commit = EntryIndex(reader.u64()?);
        let (boot, is_sync) = (reader.u128()?, reader.u8()? != 0);
        let ending = usize::from(reader.u8()?);
        let no_ending = reader.malformed("unknown shutdown state");
        let ending = *ENDINGS.get(ending).ok_or(no_ending)?;
        let term = Term(reader.u64()?);
        let vote = match reader.u8()? {
            0 => None,
            _ => Some(Identity {
                node: NodeId(reader.u32()?),
                incarnation: Incarnation(reader.u128()?),
            }),
        };
        reader.finish()?;
        let hard = HardState { term, vote };
        Ok(Life { incarnation, run, generation, hard, commit, boot, is_sync, ending })
    }
}

/// Identifies the state in a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Label {
    pub(super) generation: u32,
    pub(super) last: EntryIndex,
}

impl Label {
    pub(super) fn encode(self) -> Vec<u8> {
        let mut writer = Writer::new();
        writer.u32(self.generation);
        writer.u64(self.last.0);
        writer.finish()
    }

    /// None if there is no checkpoint.
    pub(super) fn decode(bytes: &[u8]) -> Option<Label> {
        let mut reader = Reader::new(bytes);
        let label = Label { generation: reader.u32().ok()?, last: EntryIndex(reader.u64().ok()?) };
        reader.finish().ok()?;
        Some(label)
    }
}

/// The bytes of an entry in two parts, so that the payload of a window is not copied.
pub(super) fn encode_entry(generation: u32, body: &Body) -> (Vec<u8>, &[u8]) {
    let mut writer = Writer::new();
    writer.u32(generation);
    match body {
        Body::Noop => writer.u8(NOOP),
        Body::Window { first_index, count, payload } => {
            writer.u8(WINDOW);
            writer.u64(*first_index);
            writer.u32(*count);
            return (writer.finish(), payload);
        }
        Body::Config(config) => {
            writer.u8(CONFIG);
            wire::encode_config(config, &mut writer);
        }
    }
    (writer.finish(), &[])
}

/// An entry, or None if it belongs to another disk generation.
pub(super) fn decode_entry(
    generation: u32,
    index: EntryIndex,
    term: Term,
    bytes: &[u8],
) -> Result<Option<Entry>, Malformed> {
    let mut reader = Reader::new(bytes);
    if reader.u32()? != generation {
        return Ok(None);
    }
    let body = match reader.u8()? {
        NOOP => Body::Noop,
        WINDOW => Body::Window {
            first_index: reader.u64()?,
            count: reader.u32()?,
            payload: Payload::from(reader.raw(reader.remaining())?),
        },
        CONFIG => Body::Config(wire::decode_config(&mut reader)?),
        _ => return Err(reader.malformed("unknown kind of log entry")),
    };
    reader.finish()?;
    Ok(Some(Entry { index, term, body }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_consensus::{Config, Member};

    #[test]
    fn life_label_and_entries_survive_encoding() {
        let voter = Identity::new(2, 77);
        for vote in [None, Some(voter)] {
            let life = Life {
                incarnation: u128::MAX - 3,
                run: 4,
                generation: 5,
                hard: HardState { term: Term(6), vote },
                commit: EntryIndex(7),
                boot: 8,
                is_sync: vote.is_some(),
                ending: if vote.is_none() { Ending::Closed } else { Ending::Wrong },
            };
            let bytes = life.encode();
            assert_eq!(Life::decode(&bytes), Ok(life));
            (0..bytes.len()).for_each(|cut| assert!(Life::decode(&bytes[..cut]).is_err()));
        }
        let label = Label { generation: 1, last: EntryIndex(9) };
        assert_eq!(Label::decode(&label.encode()), Some(label));
        assert_eq!(Label::decode(&[]), None);
        let member = Member { identity: voter, rank: 1 };
        let window = Body::Window { first_index: 3, count: 2, payload: Payload::from(&b"ab"[..]) };
        let config = Body::Config(Config::of(vec![member]));
        for body in [Body::Noop, window, config] {
            let (head, rest) = encode_entry(5, &body);
            let bytes = [&head[..], rest].concat();
            let entry = Entry { index: EntryIndex(3), term: Term(2), body };
            let decode = |generation| decode_entry(generation, EntryIndex(3), Term(2), &bytes);
            assert_eq!(decode(5), Ok(Some(entry)));
            assert_eq!(decode(6), Ok(None));
        }
    }
}
