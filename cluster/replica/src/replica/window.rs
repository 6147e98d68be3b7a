//! The payload of a window: the items of one log entry, each with its own log index.
//!
//! ```text
//! count u32 | count x { length u32 | kind u8 | body }
//! ```
//!
//! A transaction's body is its write set, the same bytes that were certified. A stop, a departure
//! or a return names an identity. Nothing here looks inside a write set.
//!
//! Stops and departures take a log index like transactions, so every node sees the end at the same
//! position and images carry it. Transactions therefore need not have adjacent log indexes.

use quorate_consensus::{Identity, Payload};
use quorate_engine::{Index, TransactionId};
use quorate_schema::bytes::{Malformed, Reader, Writer};

use super::calls::{Line, read_lines, write_lines};
use super::holders::Holder;
use super::member_list::MemberListChange;
use crate::codec::Wire;

const KIND_TRANSACTION: u8 = 0;
const KIND_STOPPED: u8 = 1;
const KIND_DEPARTED: u8 = 2;
const KIND_CHANGE: u8 = 3;
const KIND_FENCE: u8 = 4;
const KIND_CALLS: u8 = 5;
const KIND_RETURNED: u8 = 6;
const KIND_DICTIONARY: u8 = 7;
const KIND_LEASE_GRANTED: u8 = 16;
const KIND_LEASE_ENDED: u8 = 17;

/// The smallest item: a kind without a body, and its length.
const ITEM_BYTES_MIN: usize = 5;

/// A new window has room for as many bytes as the one before, up to this many.
const RESERVED_BYTES_MAX: usize = 64 << 10;

/// One item of a window. Each takes one log index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Item<'a> {
    /// A certified write set.
    Transaction(&'a [u8]),
    /// An orderly stop was asked for on this node.
    Stopped(Identity),
    /// The leader found this node silent beyond the limit while others stop.
    Departed(Identity),
    /// A node that had stopped, or was declared departed, is back with the state it kept.
    Returned(Identity),
    /// The member list changes.
    Change {
        /// The request that asked for it.
        id: TransactionId,
        /// Sequences of its origin below this are settled.
        low_water: u64,
        /// The change.
        change: MemberListChange,
    },
    /// A transaction that has not committed up to here never will.
    Fence {
        /// The request that asked for it.
        id: TransactionId,
        /// The transaction.
        fenced: TransactionId,
    },
    /// Calls of procedures that were run one after another.
    Calls {
        /// The time that was given to the procedures, ms since the Unix epoch.
        time_ms: u64,
        /// The answer of each call.
        lines: Vec<Line>,
        /// Their combined writes, if any, under the id of one successful call.
        write_set: Option<&'a [u8]>,
    },
    /// A schema change to this dictionary, in DDL. It takes effect only if the dictionary is newer.
    Dictionary(&'a str),
    /// From here on commits are acknowledged only once this process shows them.
    LeaseGranted(Holder),
    /// The lease that was granted at this log index has run out, or was released.
    LeaseEnded(Index),
}

impl<'a> Item<'a> {
    /// The write set that it carries, if any.
    pub(super) fn write_set(&self) -> Option<&'a [u8]> {
        match self {
            Self::Transaction(bytes) => Some(bytes),
            Self::Calls { write_set, .. } => *write_set,
            _ => None,
        }
    }
}

/// A window that is still open: items are added at the end.
#[derive(Debug, Default)]
pub(super) struct OpenWindow {
    writer: Writer,
    count: u32,
}

impl OpenWindow {
    /// How many items it holds.
    pub(super) fn count(&self) -> u32 {
        self.count
    }

    /// How many bytes they take.
    pub(super) fn bytes(&self) -> usize {
        self.writer.len()
    }

    /// Adds an item at the end.
    pub(super) fn push(&mut self, item: &Item<'_>) {
        if self.count == 0 {
            self.writer.u32(0); // the count, which `close` fills in
        }
        self.count += 1;
        match item {
            Item::Transaction(bytes) => self.write(KIND_TRANSACTION, bytes),
            Item::Stopped(identity) => self.write_mark(KIND_STOPPED, identity),
            Item::Departed(identity) => self.write_mark(KIND_DEPARTED, identity),
            Item::Returned(identity) => self.write_mark(KIND_RETURNED, identity),
            Item::LeaseGranted(holder) => self.write_mark(KIND_LEASE_GRANTED, holder),
            Item::LeaseEnded(grant) => self.write_mark(KIND_LEASE_ENDED, grant),
            Item::Change { id, low_water, change } => {
                let mut body = Writer::new();
                id.encode(&mut body);
                body.u64(*low_water);
                change.encode(&mut body);
                self.write(KIND_CHANGE, body.as_slice());
            }
            Item::Fence { id, fenced } => {
                let mut body = Writer::new();
                id.encode(&mut body);
                fenced.encode(&mut body);
                self.write(KIND_FENCE, body.as_slice());
            }
            Item::Calls { time_ms, lines, write_set } => {
                debug_assert!(!lines.is_empty(), "a batch without calls");
                debug_assert_ne!(*write_set, Some(&[][..]), "an empty write set is read as none");
                let mut body = Writer::new();
                body.u64(*time_ms);
                write_lines(&mut body, lines);
                body.bytes(write_set.unwrap_or_default());
                self.write(KIND_CALLS, body.as_slice());
            }
            Item::Dictionary(text) => {
                let mut body = Writer::new();
                body.str(text);
                self.write(KIND_DICTIONARY, body.as_slice());
            }
        }
    }

    fn write_mark(&mut self, kind: u8, subject: &impl Wire) {
        let mut body = Writer::new();
        subject.encode(&mut body);
        self.write(kind, body.as_slice());
    }

    fn write(&mut self, kind: u8, body: &[u8]) {
        self.write_head(kind, body.len());
        self.writer.raw(body);
    }

    fn write_head(&mut self, kind: u8, body_bytes: usize) {
        self.writer.u32(u32::try_from(body_bytes + 1).expect("bounded by the frame limit"));
        self.writer.u8(kind);
    }

    /// Closes it, after at least one item: the payload of its entry and the number of items.
    pub(super) fn close(&mut self) -> (Payload, u32) {
        let next = Writer::with_capacity(self.writer.len().min(RESERVED_BYTES_MAX));
        let Self { mut writer, count } = std::mem::replace(self, Self { writer: next, count: 0 });
        writer.set_u32(0, count);
        debug_assert_eq!(
            items(writer.as_slice()).map(|all| all.len()),
            Ok(count as usize),
            "a window does not decode to its items"
        );
        (writer.as_slice().into(), count)
    }

    /// The payload of a window with one item.
    pub(super) fn only(item: &Item<'_>) -> Payload {
        let mut window = Self::default();
        let Item::Transaction(body) = item else {
            window.push(item);
            return window.close().0;
        };
        // It may be 64 MiB, so it is copied once.
        window.writer.u32(1);
        window.write_head(KIND_TRANSACTION, body.len());
        window.writer.as_slice().iter().chain(*body).copied().collect()
    }
}

/// The items of a payload, in order.
///
/// # Errors
/// [`Malformed`] for bytes that no leader writes; nothing may be applied then.
pub(super) fn items(payload: &[u8]) -> Result<Vec<Item<'_>>, Malformed> {
    let mut reader = Reader::new(payload);
    let count = reader.u32()? as usize;
    if count > reader.remaining() / ITEM_BYTES_MIN {
        return Err(Malformed { what: "invalid number of items in a batch", offset: 0 });
    }
    let mut items = Vec::with_capacity(count);
    for _ in 0..count {
        items.push(item(reader.bytes()?)?);
    }
    reader.finish()?;
    Ok(items)
}

/// Whether a transaction can have this id.
pub(super) fn is_transaction(id: TransactionId) -> bool {
    (1..u64::MAX).contains(&id.sequence)
}

fn item(bytes: &[u8]) -> Result<Item<'_>, Malformed> {
    let Some((&kind, body)) = bytes.split_first() else {
        return Err(Malformed { what: "empty item in a batch", offset: 0 });
    };
    if kind == KIND_TRANSACTION {
        return Ok(Item::Transaction(body));
    }
    let mut reader = Reader::new(body);
    let item = match kind {
        KIND_STOPPED => Item::Stopped(Identity::decode(&mut reader)?),
        KIND_DEPARTED => Item::Departed(Identity::decode(&mut reader)?),
        KIND_RETURNED => Item::Returned(Identity::decode(&mut reader)?),
        KIND_CHANGE => Item::Change {
            id: TransactionId::decode(&mut reader)?,
            low_water: reader.u64()?,
            change: MemberListChange::decode(&mut reader)?,
        },
        KIND_FENCE => {
            let (id, fenced) =
                (TransactionId::decode(&mut reader)?, TransactionId::decode(&mut reader)?);
            if !is_transaction(fenced) {
                return Err(Malformed { what: "a fence for no transaction", offset: 0 });
            }
            Item::Fence { id, fenced }
        }
        KIND_CALLS => {
            let (time_ms, lines) = (reader.u64()?, read_lines(&mut reader)?);
            let write_set = Some(reader.bytes()?).filter(|bytes| !bytes.is_empty());
            Item::Calls { time_ms, lines, write_set }
        }
        KIND_LEASE_GRANTED => Item::LeaseGranted(Holder::decode(&mut reader)?),
        KIND_LEASE_ENDED => Item::LeaseEnded(Index::decode(&mut reader)?),
        KIND_DICTIONARY => Item::Dictionary(reader.str()?),
        _ => return Err(Malformed { what: "unknown kind of item in a batch", offset: 0 }),
    };
    reader.finish()?;
    Ok(item)
}

#[cfg(test)]
mod tests {
    use quorate_consensus::NodeId;

    use super::*;

    #[test]
    fn items_come_back_as_they_went_in() {
        let identity = Identity::new(3, 77);
        let id = TransactionId { origin: 4, sequence: 9 };
        let change = MemberListChange::SetRank { node: NodeId(1), rank: 2 };
        let sent = [
            Item::Transaction(b"abc"),
            Item::Stopped(identity),
            Item::Departed(identity),
            Item::Returned(identity),
            Item::Change { id, low_water: 3, change },
            Item::Fence { id, fenced: TransactionId { origin: 5, sequence: 1 } },
            Item::Dictionary("declare database d;"),
            Item::LeaseGranted(Holder { identity, run: 5 }),
            Item::LeaseEnded(Index(8)),
        ];
        let mut window = OpenWindow::default();
        sent.iter().for_each(|item| window.push(item));
        let (payload, count) = window.close();
        assert_eq!(count, 9);
        assert_eq!(items(&payload).expect("well-formed"), sent);
    }

    #[test]
    fn bytes_that_are_no_window_are_refused() {
        let mut window = OpenWindow::default();
        window.push(&Item::Transaction(b"abc"));
        window.push(&Item::Stopped(Identity::new(1, 2)));
        let (payload, _) = window.close();
        for length in 0..payload.len() {
            assert!(items(&payload[..length]).is_err(), "cut at {length} was accepted");
        }
        assert!(items(&u32::MAX.to_le_bytes()).is_err());
        let mut unknown_kind = payload.to_vec();
        unknown_kind[8] = 9;
        assert!(items(&unknown_kind).is_err());
    }
}
