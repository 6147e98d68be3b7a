//! The requests of a link, the table's answers, and their bytes. A worker has its owner's release.

use quorate_schema::bytes::{Malformed, Reader, Writer};

/// The name ends with the version of the format.
pub(super) const SERVICE: &str = "quorate.exdb.1";

/// What a connection can ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SlotRequest {
    /// Answered when the slot has the write lock. Slots get it in the order of their requests.
    Lock,
    /// Gives up the write lock, or the wait for it.
    Unlock,
    /// Answered at the next `Release` of any slot.
    Watch,
    /// Answered once the table has answered every `Watch`.
    Release,
    /// Only shows that the owner is there.
    Echo,
}

/// What a new slot learns of the owner.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Welcome {
    /// Whether writers must take the write lock.
    pub has_write_lock: bool,
    /// The schema of the owner's program, if it has given one.
    pub schema: Option<String>,
}

/// Why there is no slot. Each interface adds its own advice.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SlotError {
    /// The table has its limit of slots.
    #[error("all {limit} connections are in use")]
    Full {
        /// That limit.
        limit: u64,
    },
    /// See [`SlotTable::shut`](super::SlotTable::shut).
    #[error("the database is being closed or restored")]
    Shut,
    /// The owner is no program for eXtremeDB.
    #[error("the owner does not provide connection slots")]
    NoTable,
    /// The worker has lost its owner.
    #[error("the connection to the owner was lost")]
    Lost,
    /// The owner is frozen or overloaded.
    #[error("the owner did not answer in time")]
    Silent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Enter {
        is_counted: bool,
    },
    Ask(SlotRequest),
    Leave,
    /// Waits for news with a greater version than the request's ticket.
    Listen,
    /// Ends the link with all its slots.
    Close,
}

/// An action's place here is its byte.
const ACTIONS: [Action; 10] = [
    Action::Enter { is_counted: false },
    Action::Enter { is_counted: true },
    Action::Ask(SlotRequest::Lock),
    Action::Ask(SlotRequest::Unlock),
    Action::Ask(SlotRequest::Watch),
    Action::Ask(SlotRequest::Release),
    Action::Ask(SlotRequest::Echo),
    Action::Leave,
    Action::Listen,
    Action::Close,
];

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) link: u64,
    pub(super) slot: u64,
    /// Counts the link's requests, from 1.
    pub(super) ticket: u64,
    pub(super) action: Action,
}

/// The table's state, as far as it concerns one link.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct News {
    /// Counts the changes of the other fields.
    pub(super) version: u64,
    /// The link's slot that got the write lock last.
    pub(super) holder: u64,
    /// The ticket with which that slot has asked for it.
    pub(super) granted: u64,
    /// How long that slot must wait before it writes.
    pub(super) rest_ms: u64,
    /// The watches up to this ticket are released.
    pub(super) released: u64,
}

#[derive(Debug)]
pub(super) enum Answer {
    News(News),
    Entered(Welcome),
    Refused(SlotError),
}

const NEWS: u8 = 0;
const ENTERED: u8 = 1;
const FULL: u8 = 2;
const SHUT: u8 = 3;
const LOST: u8 = 4;

impl Request {
    pub(super) fn encode(&self) -> Vec<u8> {
        let place = ACTIONS.iter().position(|action| *action == self.action);
        let mut to = Writer::new();
        to.u8(place.expect("the list has every action") as u8);
        to.u64(self.link);
        to.u64(self.slot);
        to.u64(self.ticket);
        to.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut from = Reader::new(bytes);
        let action = ACTIONS.get(usize::from(from.u8()?));
        let action = *action.ok_or_else(|| from.malformed("an unknown request"))?;
        Ok(Self { action, link: from.u64()?, slot: from.u64()?, ticket: from.u64()? })
    }
}

impl Answer {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut to = Writer::new();
        match self {
            Self::News(news) => {
                to.u8(NEWS);
                to.u64(news.version);
                to.u64(news.holder);
                to.u64(news.granted);
                to.u64(news.rest_ms);
                to.u64(news.released);
            }
            Self::Entered(welcome) => {
                to.u8(ENTERED);
                to.u8(welcome.has_write_lock.into());
                to.str(welcome.schema.as_deref().unwrap_or_default());
            }
            Self::Refused(SlotError::Full { limit }) => {
                to.u8(FULL);
                to.u64(*limit);
            }
            Self::Refused(SlotError::Shut) => to.u8(SHUT),
            Self::Refused(_) => to.u8(LOST),
        }
        to.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut from = Reader::new(bytes);
        Ok(match from.u8()? {
            NEWS => Self::News(News {
                version: from.u64()?,
                holder: from.u64()?,
                granted: from.u64()?,
                rest_ms: from.u64()?,
                released: from.u64()?,
            }),
            ENTERED => Self::Entered(Welcome {
                has_write_lock: from.u8()? != 0,
                schema: Some(from.str()?.to_owned()).filter(|text| !text.is_empty()),
            }),
            FULL => Self::Refused(SlotError::Full { limit: from.u64()? }),
            SHUT => Self::Refused(SlotError::Shut),
            LOST => Self::Refused(SlotError::Lost),
            _ => return Err(from.malformed("an unknown answer")),
        })
    }
}
