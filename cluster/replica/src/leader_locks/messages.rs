//! The requests about locks and their answers, as values and as bytes.

use quorate_schema::bytes::{Malformed, Reader};

use crate::client_id::ClientId;
use crate::codec::{Sink, Wire, wire_enum, wire_struct};

/// The most bytes of a class's name, of a key and of a baton.
const PART_BYTES_MAX: usize = 512;

/// A lock belongs to a key of a class, so that the rights for that class apply to it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name {
    pub class: String,
    pub key: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Step(Step),
    /// Asks who holds the locks of this class.
    Holders(String),
}

/// All that a client has to say about one lock. Repeating it changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    pub name: Name,
    /// Grows each time that the client joins a queue. A later round ends an earlier one.
    pub round: u64,
    pub wish: Wish,
    /// The grant that the client has given up, with the baton for the next holder.
    pub returned: Option<Grant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wish {
    Leave,
    Wait {
        /// How long a new leader is to wait for a claim by the holder under the former one.
        claim_wait_ms: u64,
    },
    /// For a new leader, this is a claim.
    Keep {
        grant: u64,
        held_ms: u64,
        /// The waiters up to this number are told that the lock is in use.
        answered: u64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub number: u64,
    /// Empty if there is none.
    pub baton: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The client neither holds nor awaits the lock.
    Outside,
    /// Names the holder once that has said that the lock is in use.
    Waiting(Option<LockHolder>),
    Granted {
        grant: Grant,
        /// The number of the newest waiter, or 0.
        last_waiter: u64,
    },
    Holders(Vec<LockHolder>),
    /// The node reaches no leader now, or another one than before.
    NoLeader,
    /// A node runs an older release, or the client may not ask.
    Unserved,
    /// The table has no room for another lock or waiter.
    Full,
}

/// The holder of a lock in the leader's memory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockHolder {
    /// The lock's key.
    pub key: String,
    /// For people, as in `process 1234 on node 2`.
    pub name: String,
    /// How long it has held the lock.
    pub held_ms: u64,
}

/// The client behind a request, as its node knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Asker {
    pub id: ClientId,
    pub name: String,
}

/// A message between a node and its leader.
#[derive(Debug, PartialEq, Eq)]
pub enum Letter {
    Ask { number: u64, asker: Asker, request: Request },
    Answer { number: u64, answer: Answer },
    Ended(ClientId),
}

wire_struct!(Name { class: short_text, key: short_text });
wire_struct!(Step { name, round, wish, returned });
wire_struct!(Grant { number, baton: short_bytes });
wire_struct!(LockHolder { key, name, held_ms });
wire_struct!(Asker { id, name });

wire_enum!(Request, "unknown kind of lock request", {
    0 => Step(step),
    1 => Holders(class: short_text),
});

wire_enum!(Wish, "unknown lock operation", {
    0 => Leave,
    1 => Wait { claim_wait_ms },
    2 => Keep { grant, held_ms, answered },
});

wire_enum!(Answer, "unknown kind of lock reply", {
    0 => Outside,
    1 => Waiting(holder),
    2 => Granted { grant, last_waiter },
    3 => Holders(holders),
    4 => NoLeader,
    5 => Unserved,
    6 => Full,
});

wire_enum!(Letter, "unknown kind of lock message", {
    0 => Ask { number, asker, request },
    1 => Answer { number, answer },
    2 => Ended(client),
});

impl Wire for ClientId {
    fn encode(&self, to: &mut impl Sink) {
        self.0.encode(to);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        reader.u128().map(ClientId)
    }
}

fn short_text(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    let text = reader.str()?;
    (text.len() <= PART_BYTES_MAX)
        .then(|| text.to_owned())
        .ok_or(reader.malformed("a name that is too long"))
}

fn short_bytes(reader: &mut Reader<'_>) -> Result<Vec<u8>, Malformed> {
    let bytes = reader.bytes()?;
    (bytes.len() <= PART_BYTES_MAX)
        .then(|| bytes.to_vec())
        .ok_or(reader.malformed("lock data that is too long"))
}
