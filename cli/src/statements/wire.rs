//! The messages between the command and the node's service.
//!
//! Each has a head in JSON and a tail of bytes. An [`Order`] with its statement, or a [`Reply`]
//! with its rows, may be longer than a request to a service. So they travel in pieces, as the tails
//! of [`Request`]s and [`Answer`]s. Neither side trusts the other's bytes.

use quorate::schema::Type;
use quorate::schema::bytes::{Malformed, Reader, Writer};
use quorate_sql::{Carried, ErrorKind, SqlValue};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::records::RecordStep;

/// The longest tail of a request or an answer.
pub(super) const PIECE_BYTES: usize = quorate::CALL_BYTES_MAX / 2;

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum Request {
    Hello,
    /// Interrupts the order that the request with this number has completed.
    Cancel(u64),
    Numbered(Numbered),
}

/// A request to the client's session.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Numbered {
    /// One more than that of the request before.
    pub(super) number: u64,
    /// The node may begin a new session if it lacks the one of the request before.
    pub(super) may_open: bool,
    /// How long the client waits for a thread, and for a commit.
    pub(super) limit_ms: u32,
    pub(super) part: Part,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) enum Part {
    /// The tail is a piece of an order, and more follow.
    Piece,
    LastPiece,
    /// Asks for the next piece of the reply.
    More,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Answer {
    /// The only classes that the client may read; none for all.
    Welcome(Option<Vec<String>>),
    Taken,
    /// The order waits or runs. The client sends the same request again.
    Working,
    Piece {
        is_last: bool,
    },
    /// The node has no such session.
    Gone {
        why: String,
        /// It knows that the request was never obeyed.
        is_certain: bool,
    },
    /// A defect has ended the request, and would end it again.
    Broken(String),
}

/// Work for a session.
#[derive(Serialize, Deserialize)]
pub(crate) struct Order {
    pub(crate) step: Step,
    /// For a session that is new.
    #[serde(with = "CarriedFields")]
    pub(crate) carried: Carried,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Step {
    /// Runs the statement in the tail, unless it may commit.
    Run {
        is_read_only: bool,
    },
    /// Runs the statement that was answered with [`End::Confirm`].
    Commit {
        ticket: u64,
    },
    /// Asks for the next rows.
    Fetch,
    /// Ends a query whose other rows are not wanted.
    Close,
    /// Asks for a row with the name and the count of each class, and one with the name and `NULL`
    /// for each SQLite file.
    Survey,
    Records(RecordStep),
}

/// The result of an order. Its tail has [`Rows`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Reply {
    pub(crate) warnings: Vec<String>,
    /// Only with the first rows of a statement.
    pub(crate) columns: Vec<(String, Spelling)>,
    pub(crate) end: End,
    /// None if the session could not be opened.
    pub(crate) state: Option<State>,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum End {
    /// The statement has more rows.
    More,
    Done,
    /// A write is done, and has changed so many rows.
    Changed(u64),
    /// The statement may commit, and has not run yet.
    Confirm {
        ticket: u64,
    },
    Failed(Problem),
}

/// A session after an order.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) is_in_transaction: bool,
    pub(crate) has_temporary: bool,
    #[serde(with = "CarriedFields")]
    pub(crate) carried: Carried,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Carried")]
struct CarriedFields {
    last_rowid: Option<i64>,
    changes: Option<i64>,
    total_changes: Option<i64>,
    ignores_foreign_keys: bool,
    /// Older releases neither send nor read it.
    #[serde(default, with = "freshness_word")]
    freshness: Option<quorate::Freshness>,
}

mod freshness_word {
    use quorate::Freshness;
    use quorate_sql::FRESHNESS_WORDS;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[allow(clippy::ref_option, reason = "serde passes a reference to the field")]
    pub(super) fn serialize<S: Serializer>(
        freshness: &Option<Freshness>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        let found = FRESHNESS_WORDS.iter().find(|(_, it)| Some(*it) == *freshness);
        found.map(|(word, _)| word).serialize(to)
    }

    pub(super) fn deserialize<'d, D: Deserializer<'d>>(
        from: D,
    ) -> Result<Option<Freshness>, D::Error> {
        let Some(given) = Option::<String>::deserialize(from)? else { return Ok(None) };
        let found = FRESHNESS_WORDS.iter().find(|(word, _)| *word == given);
        found.map(|(_, it)| Some(*it)).ok_or_else(|| D::Error::custom("an unknown freshness"))
    }
}

/// SQL has booleans as integers, and large numbers and structs as text. The field tells them apart.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) enum Spelling {
    Plain,
    Boolean,
    Unsigned,
    Json,
}

/// The error of a statement.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Problem {
    pub(crate) cause: Cause,
    pub(crate) message: String,
    /// The place of the mistake in the statement.
    pub(crate) offset: Option<usize>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Cause {
    Other,
    InDoubt,
    /// Nothing was written, and the same statement may succeed later.
    Passing,
    /// Nothing was written, and the statement may succeed on a copy of the data.
    NeedsCopy,
    /// It would change something, and the order is read-only.
    ReadOnly,
    /// A table has refused a given autoid, for this reason.
    Autoid(String),
    /// The session has ended, for the reason in the message. The statement wrote nothing.
    Ended,
}

/// Rows as bytes: the number of a row's values, and then each with its type.
pub(crate) struct Rows<'b>(Reader<'b>);

impl State {
    /// Whether another session can take its place.
    pub(crate) fn is_movable(&self) -> bool {
        !self.is_in_transaction && !self.has_temporary
    }
}

impl Spelling {
    pub(crate) fn of(field_type: Option<&Type>) -> Spelling {
        match field_type {
            Some(Type::Boolean) => Spelling::Boolean,
            Some(Type::Unsigned(_)) => Spelling::Unsigned,
            Some(Type::Struct(_) | Type::Vector(_) | Type::Array(..)) => Spelling::Json,
            _ => Spelling::Plain,
        }
    }
}

impl Problem {
    pub(crate) fn new(cause: Cause, message: impl Into<String>) -> Problem {
        Problem { cause, message: message.into(), offset: None }
    }

    pub(crate) fn of(error: &quorate_sql::Error) -> Problem {
        let cause = match (error.kind(), error.engine()) {
            (ErrorKind::InDoubt, _) => Cause::InDoubt,
            (ErrorKind::Conflict | ErrorKind::NoQuorum, _) => Cause::Passing,
            (_, Some(quorate::Error::AutoidRefused { reason, .. })) => {
                Cause::Autoid(reason.to_string())
            }
            _ if error.needs_copy() => Cause::NeedsCopy,
            _ => Cause::Other,
        };
        Problem { cause, message: error.to_string(), offset: error.offset() }
    }
}

impl<'b> Rows<'b> {
    pub(crate) fn new(bytes: &'b [u8]) -> Rows<'b> {
        Rows(Reader::new(bytes))
    }

    pub(super) fn write<'v>(to: &mut Writer, row: impl ExactSizeIterator<Item = SqlValue<'v>>) {
        to.u32(row.len() as u32);
        for value in row {
            match value {
                SqlValue::Null => to.u8(0),
                SqlValue::Integer(number) => {
                    to.u8(1);
                    to.i64(number);
                }
                SqlValue::Real(number) => {
                    to.u8(2);
                    to.u64(number.to_bits());
                }
                SqlValue::Text(text) => {
                    to.u8(3);
                    to.str(&text);
                }
                SqlValue::Blob(bytes) => {
                    to.u8(4);
                    to.bytes(&bytes);
                }
            }
        }
    }

    /// The next row, which must have `width` values.
    pub(crate) fn next(&mut self, width: usize) -> Result<Option<Vec<SqlValue<'b>>>, Malformed> {
        if self.0.remaining() == 0 {
            return Ok(None);
        }
        if self.0.u32()? as usize != width {
            return Err(self.0.malformed("a row of another width"));
        }
        (0..width).map(|_| self.value()).collect::<Result<_, _>>().map(Some)
    }

    fn value(&mut self) -> Result<SqlValue<'b>, Malformed> {
        Ok(match self.0.u8()? {
            0 => SqlValue::Null,
            1 => SqlValue::Integer(self.0.i64()?),
            2 => SqlValue::Real(f64::from_bits(self.0.u64()?)),
            3 => self.0.str()?.into(),
            4 => self.0.bytes()?.into(),
            _ => return Err(self.0.malformed("a value of an unknown type")),
        })
    }
}

pub(crate) fn encode(head: &impl Serialize, tail: &[u8]) -> Vec<u8> {
    let head = serde_json::to_vec(head).expect("a tree of names, texts and numbers is JSON");
    let mut message = Writer::with_capacity(4 + head.len() + tail.len());
    message.bytes(&head);
    message.raw(tail);
    message.finish()
}

/// The head and the tail; none if the bytes are no such message.
pub(crate) fn decode<Head: DeserializeOwned>(message: &[u8]) -> Option<(Head, &[u8])> {
    let mut reader = Reader::new(message);
    let head = serde_json::from_slice(reader.bytes().ok()?).ok()?;
    Some((head, &message[reader.offset()..]))
}
