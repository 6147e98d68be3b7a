//! The bytes of consensus messages; see [`message`](super::message) for the rules.

use std::sync::Arc;

use quorate_consensus::{Body, Config, Entry, EntryIndex, Message, MessageBody, Term};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::frame::FrameWriter;
use super::message::{decode_members, encode_members};
use crate::limits::WINDOW_BYTES_MAX;

/// The shortest entry: its term and its kind.
const ENTRY_BYTES_MIN: usize = 8 + 1;

/// The least that a leader reckons for an entry when it fills an append up to `window_bytes`.
const ENTRY_BYTES_RECKONED: usize = 32;

/// The most entries of one append, which no leader exceeds: bounds what a few bytes each can make
/// the receiver allocate. 2^19 entries of 64 bytes are 32 MiB.
const ENTRIES_MAX: usize = WINDOW_BYTES_MAX as usize / ENTRY_BYTES_RECKONED;

/// Appends a message.
pub(super) fn encode(message: &Message, frame: &mut FrameWriter) {
    let writer = frame.writer();
    writer.u64(message.term.0);
    match &message.body {
        MessageBody::PreVote { last, last_term, transfer } => {
            encode_vote(1, *last, *last_term, *transfer, writer);
        }
        MessageBody::PreVoteAnswer { granted } => {
            writer.u8(2);
            writer.u8(u8::from(*granted));
        }
        MessageBody::Vote { last, last_term, transfer } => {
            encode_vote(3, *last, *last_term, *transfer, writer);
        }
        MessageBody::VoteAnswer { granted } => {
            writer.u8(4);
            writer.u8(u8::from(*granted));
        }
        MessageBody::Append { previous, previous_term, entries, commit, durable, round } => {
            writer.u8(5);
            writer.u64(previous.0);
            writer.u64(previous_term.0);
            writer.u64(commit.0);
            writer.u64(durable.0);
            writer.u64(*round);
            encode_entries(*previous, entries, frame);
        }
        MessageBody::AppendAnswer { matched, matched_term, accepted, round } => {
            writer.u8(6);
            writer.u64(matched.0);
            writer.u64(matched_term.0);
            writer.u8(u8::from(*accepted));
            writer.u64(*round);
        }
        MessageBody::TimeoutNow => writer.u8(7),
    }
}

/// Reads a message.
pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Message, Malformed> {
    let term = Term(reader.u64()?);
    let body = match reader.u8()? {
        1 => {
            let (last, last_term, transfer) = decode_vote(reader)?;
            MessageBody::PreVote { last, last_term, transfer }
        }
        2 => MessageBody::PreVoteAnswer { granted: decode_bool(reader)? },
        3 => {
            let (last, last_term, transfer) = decode_vote(reader)?;
            MessageBody::Vote { last, last_term, transfer }
        }
        4 => MessageBody::VoteAnswer { granted: decode_bool(reader)? },
        5 => {
            let previous = EntryIndex(reader.u64()?);
            MessageBody::Append {
                previous,
                previous_term: Term(reader.u64()?),
                commit: EntryIndex(reader.u64()?),
                durable: EntryIndex(reader.u64()?),
                round: reader.u64()?,
                entries: decode_entries(previous, reader)?,
            }
        }
        6 => MessageBody::AppendAnswer {
            matched: EntryIndex(reader.u64()?),
            matched_term: Term(reader.u64()?),
            accepted: decode_bool(reader)?,
            round: reader.u64()?,
        },
        7 => MessageBody::TimeoutNow,
        _ => return Err(reader.malformed("no such consensus message")),
    };
    Ok(Message { term, body })
}

/// Appends a configuration.
pub(crate) fn encode_config(config: &Config, writer: &mut Writer) {
    encode_members(&config.current, writer);
    writer.u8(u8::from(config.next.is_some()));
    if let Some(next) = &config.next {
        encode_members(next, writer);
    }
}

/// Reads a configuration.
pub(crate) fn decode_config(reader: &mut Reader<'_>) -> Result<Config, Malformed> {
    let current = decode_members(reader)?;
    let next = if decode_bool(reader)? { Some(decode_members(reader)?) } else { None };
    Ok(Config { current, next })
}

fn encode_vote(kind: u8, last: EntryIndex, last_term: Term, transfer: bool, writer: &mut Writer) {
    writer.u8(kind);
    writer.u64(last.0);
    writer.u64(last_term.0);
    writer.u8(u8::from(transfer));
}

fn decode_vote(reader: &mut Reader<'_>) -> Result<(EntryIndex, Term, bool), Malformed> {
    Ok((EntryIndex(reader.u64()?), Term(reader.u64()?), decode_bool(reader)?))
}

fn encode_entries(previous: EntryIndex, entries: &[Entry], frame: &mut FrameWriter) {
    frame.writer().u32(entries.len() as u32);
    let mut expected = previous;
    for entry in entries {
        expected = expected.next();
        assert_eq!(entry.index, expected, "entries of an append are dense");
        let writer = frame.writer();
        writer.u64(entry.term.0);
        match &entry.body {
            Body::Noop => writer.u8(0),
            Body::Window { first_index, count, payload } => {
                writer.u8(1);
                writer.u64(*first_index);
                writer.u32(*count);
                frame.shared(payload);
            }
            Body::Config(config) => {
                writer.u8(2);
                encode_config(config, writer);
            }
        }
    }
}

fn decode_entries(previous: EntryIndex, reader: &mut Reader<'_>) -> Result<Vec<Entry>, Malformed> {
    let count = reader.count(ENTRY_BYTES_MIN)?;
    if count > ENTRIES_MAX {
        return Err(reader.malformed("more entries than one append can have"));
    }
    if previous.0.checked_add(count as u64).is_none() {
        return Err(reader.malformed("entries beyond the last index"));
    }
    // A count that fits the bytes may still be many small entries; the vector grows as they come.
    let mut entries = Vec::new();
    let mut index = previous;
    for _ in 0..count {
        index = index.next();
        let term = Term(reader.u64()?);
        let body = match reader.u8()? {
            0 => Body::Noop,
            1 => Body::Window {
                first_index: reader.u64()?,
                count: reader.u32()?,
                payload: Arc::from(reader.bytes()?),
            },
            2 => Body::Config(decode_config(reader)?),
            _ => return Err(reader.malformed("no such entry")),
        };
        entries.push(Entry { index, term, body });
    }
    Ok(entries)
}

fn decode_bool(reader: &mut Reader<'_>) -> Result<bool, Malformed> {
    match reader.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(reader.malformed("neither yes nor no")),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn an_append_has_no_more_entries_than_a_leader_puts_into_one() {
        let decoded = |count: usize| {
            let mut writer = Writer::new();
            writer.u32(count as u32);
            writer.raw(&vec![0; count * ENTRY_BYTES_MIN]);
            let bytes = writer.finish();
            decode_entries(EntryIndex(0), &mut Reader::new(&bytes)).map(|entries| entries.len())
        };
        assert_eq!(decoded(1 << 19).unwrap(), 1 << 19);
        decoded((1 << 19) + 1).unwrap_err();
        assert!(size_of::<Entry>() <= 64);
    }
}
