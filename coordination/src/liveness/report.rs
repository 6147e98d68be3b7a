//! The report that one node's ledger posts to another's at every heartbeat, and its bytes.

use crate::wire::jute::{Malformed, Reader, Writer};

/// The most entries of a report, which then fills most of a post.
pub(super) const ENTRIES_MAX: usize = 50_000;

/// No time or serial number is greater, so that sums of them cannot overflow.
const NUMBER_MAX: u64 = 1 << 56;

/// A place in a ledger's changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) run: i64,
    pub(super) serial: u64,
    /// The ledger had no later change at this time of its node.
    pub(super) at_ms: u64,
}

/// A session's newest sign of life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) session: i64,
    pub(super) clock_ms: u64,
    pub(super) host: Option<u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Report {
    pub(super) heartbeat_ms: u64,
    pub(super) clock_ms: u64,
    /// The sender leads, so its clients' sessions outlast a whole stall.
    pub(super) is_patient: bool,
    /// The entries are the changes after this serial number, up to `end`.
    pub(super) after: u64,
    pub(super) end: Position,
    /// False if the sender has further changes.
    pub(super) is_whole: bool,
    /// How far the sender has the receiver's changes.
    pub(super) echo: Position,
    pub(super) entries: Vec<Entry>,
    /// The sessions that ask for a promise.
    pub(super) asked: Vec<i64>,
}

impl Report {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(80 + 20 * self.entries.len());
        out.long(self.heartbeat_ms as i64).long(self.clock_ms as i64).long(self.after as i64);
        out.bool(self.is_patient).bool(self.is_whole);
        for Position { run, serial, at_ms } in [self.end, self.echo] {
            out.long(run).long(serial as i64).long(at_ms as i64);
        }
        out.list(&self.entries, |out, Entry { session, clock_ms, host }| {
            out.long(*session).long(*clock_ms as i64).int(host.map_or(-1, |host| host as i32))
        });
        out.list(&self.asked, |out, session| out.long(*session));
        out
    }

    /// A later version may append fields, which stay unread.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let from = &mut Reader(bytes);
        Ok(Self {
            heartbeat_ms: number(from)?,
            clock_ms: number(from)?,
            after: number(from)?,
            is_patient: from.bool()?,
            is_whole: from.bool()?,
            end: position(from)?,
            echo: position(from)?,
            entries: from.list(|from| {
                let (session, clock_ms) = (from.long()?, number(from)?);
                Ok(Entry { session, clock_ms, host: from.int()?.try_into().ok() })
            })?,
            asked: from.list(Reader::long)?,
        })
    }
}

fn position(from: &mut Reader<'_>) -> Result<Position, Malformed> {
    Ok(Position { run: from.long()?, serial: number(from)?, at_ms: number(from)? })
}

fn number(from: &mut Reader<'_>) -> Result<u64, Malformed> {
    u64::try_from(from.long()?).ok().filter(|number| *number <= NUMBER_MAX).ok_or(Malformed)
}
