//! The bytes of consensus messages; see [`message`](super::message) for the rules.

use quorate_consensus::{
    Arbitration, Body, Config, Entry, EntryIndex, Member, Message, MessageBody,
};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use crate::codec::{Sink, Wire, decode_list, wire_enum, wire_struct};
use crate::limits::{NODES_MAX, WINDOW_BYTES_MAX};

/// The most identities in a list of members: every node in several incarnations.
const MEMBERS_MAX: usize = 8 * NODES_MAX;

/// The least size that a leader counts for an entry when it fills an append up to `window_bytes`.
const ENTRY_BYTES_RECKONED: usize = 32;

/// The most entries in one append. No leader sends more, and the limit bounds the memory that tiny
/// entries make the receiver allocate: 2^19 entries of 72 bytes are 36 MiB.
const ENTRIES_MAX: usize = WINDOW_BYTES_MAX as usize / ENTRY_BYTES_RECKONED;

/// The entries of an append travel without their log indexes, which follow from `previous`.
impl Wire for Message {
    fn encode(&self, to: &mut impl Sink) {
        if let MessageBody::Append { previous, entries, .. } = &self.body {
            let mut expected = *previous;
            for entry in entries {
                expected = expected.next();
                assert_eq!(entry.index, expected, "entries of an append are dense");
            }
        }
        self.term.encode(to);
        self.body.encode(to);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (term, mut body) = Wire::decode(reader)?;
        if let MessageBody::Append { previous, entries, .. } = &mut body {
            if previous.0.checked_add(entries.len() as u64).is_none() {
                return Err(reader.malformed("entries beyond the last index"));
            }
            let mut index = *previous;
            for entry in entries {
                index = index.next();
                entry.index = index;
            }
        }
        Ok(Self { term, body })
    }
}

wire_enum!(MessageBody, "no such consensus message", {
    1 => PreVote { last, last_term, transfer },
    2 => PreVoteAnswer { granted },
    3 => Vote { last, last_term, transfer },
    4 => VoteAnswer { granted },
    5 => Append { previous, previous_term, commit, durable, round, entries: decode_entries },
    6 => AppendAnswer { matched, matched_term, accepted, round },
    7 => TimeoutNow,
    8 => QualifiedAnswer { pre_vote, granted },
});

/// An entry within a [`Message`], whose decoder fills in the log index.
impl Wire for Entry {
    fn encode(&self, to: &mut impl Sink) {
        self.term.encode(to);
        self.body.encode(to);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (term, body) = Wire::decode(reader)?;
        Ok(Self { index: EntryIndex(0), term, body })
    }
}

wire_enum!(Body, "no such entry", {
    0 => Noop,
    1 => Window { first_index, count, payload },
    2 => Config(config),
});

/// Flags in the byte after a configuration's members. Earlier releases know only the first.
const IS_JOINT: u8 = 1;
const HAS_ARBITER: u8 = 2;

impl Wire for Config {
    fn encode(&self, to: &mut impl Sink) {
        self.current.encode(to);
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        (flag(self.is_joint(), IS_JOINT) | flag(self.arbiter.is_some(), HAS_ARBITER)).encode(to);
        self.next.iter().for_each(|next| next.encode(to));
        self.arbiter.iter().for_each(|arbiter| arbiter.encode(to));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (current, flags) = (decode_members(reader)?, reader.u8()?);
        if flags > IS_JOINT | HAS_ARBITER {
            return Err(reader.malformed("no such kind of configuration"));
        }
        let next = (flags & IS_JOINT != 0).then(|| decode_members(reader)).transpose()?;
        let arbiter = (flags & HAS_ARBITER != 0).then(|| Wire::decode(reader)).transpose()?;
        Ok(Self { current, next, arbiter: arbiter.map(Box::new) })
    }
}

wire_struct!(Arbitration { register, generation, winner });
wire_struct!(Member { identity, rank });

/// Appends a configuration.
pub(crate) fn encode_config(config: &Config, writer: &mut Writer) {
    config.encode(writer);
}

/// Reads a configuration.
pub(crate) fn decode_config(reader: &mut Reader<'_>) -> Result<Config, Malformed> {
    Config::decode(reader)
}

/// Reads one half of a configuration: sorted, without repeats, and with a total rank above 0.
pub(super) fn decode_members(reader: &mut Reader<'_>) -> Result<Vec<Member>, Malformed> {
    let too_many = "more members than a cluster can have";
    let members = decode_list(reader, MEMBERS_MAX, too_many, Member::decode)?;
    if !members.is_sorted_by(|first, second| first.identity < second.identity) {
        return Err(reader.malformed("members out of order"));
    }
    if members.iter().all(|member| member.rank == 0) {
        return Err(reader.malformed("no member has a vote"));
    }
    Ok(members)
}

fn decode_entries(reader: &mut Reader<'_>) -> Result<Vec<Entry>, Malformed> {
    decode_list(reader, ENTRIES_MAX, "more entries than one append can have", Entry::decode)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// The shortest entry: its term and its kind.
    const ENTRY_BYTES_MIN: usize = 8 + 1;

    #[test]
    fn an_append_has_no_more_entries_than_a_leader_puts_into_one() {
        let decoded = |count: usize| {
            let mut writer = Writer::new();
            writer.u32(count as u32);
            writer.raw(&vec![0; count * ENTRY_BYTES_MIN]);
            let bytes = writer.finish();
            decode_entries(&mut Reader::new(&bytes)).map(|entries| entries.len())
        };
        assert_eq!(decoded(1 << 19).unwrap(), 1 << 19);
        decoded((1 << 19) + 1).unwrap_err();
        assert!(size_of::<Entry>() <= 72);
    }
}
