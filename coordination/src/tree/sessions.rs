//! Sessions as records, with their ephemeral znodes.
//!
//! A write whose outcome is in doubt may reach the leader after its client has reconnected
//! elsewhere. So each connect raises the session's *owner* through the log, each write carries the
//! owner that accepted it, and the leader refuses the writes of older owners.
//!
//! A session with many ephemeral znodes ends in pieces, so that other writes come in between. The
//! first piece takes it from its client for good. The record goes with the last piece, and only
//! then does a client hear of the end: so its next session never meets the znodes of this one.

use std::sync::Arc;

use quorate::{Handle, Record};

use super::classes::{bytes, numbers, text};
use super::read::{Caller, Tree};
use super::writer::TreeWriter;
use crate::error::{Error, ErrorCode};
use crate::wire::connect::Password;
use crate::znode::ANY_VERSION;

/// A session may end in one transaction, whose journal record names all its ephemeral znodes.
pub(crate) const EPHEMERAL_PATH_BYTES_MAX: i64 = 16 << 20;

/// The most ephemeral znodes that go in one piece, which takes about 25 ms.
pub(crate) const PIECE_ZNODES: usize = 1_000;

/// The effort of a session's end and of each of its znodes: a whole piece fills a call.
const SESSION_EFFORT: usize = 128;
const ZNODE_EFFORT: usize = 1_024;

/// A stored session.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionRecord {
    handle: Handle,
    pub(crate) id: i64,
    pub(crate) password: Password,
    pub(crate) timeout_ms: i32,
    pub(crate) owner: i64,
    pub(super) ephemerals: i64,
    ephemeral_bytes: i64,
}

impl SessionRecord {
    fn stored((handle, record): (Handle, Record<'_>)) -> Self {
        let ([id], password) = (numbers(&record, 0), Password::of(bytes(&record, 1)));
        let [timeout_ms, owner, ephemerals, ephemeral_bytes] = numbers(&record, 2);
        let timeout_ms = timeout_ms as i32;
        Self { handle, id, password, timeout_ms, owner, ephemerals, ephemeral_bytes }
    }

    /// Whether the session has lost its first piece. A leader of an earlier release, and ZooKeeper
    /// after an export, end a session without a timeout too.
    pub(crate) fn is_ending(&self) -> bool {
        self.timeout_ms <= 0
    }
}

impl<'t> Tree<'t> {
    pub(crate) fn session(&self, id: i64) -> Result<Option<SessionRecord>, Error> {
        Ok(self.tx.look_up(&self.indexes.session, &[id.into()])?.map(SessionRecord::stored))
    }

    pub(crate) fn sessions(&self) -> Result<impl Iterator<Item = SessionRecord> + use<'t>, Error> {
        Ok(self.tx.scan("ZkSession")?.map(SessionRecord::stored))
    }

    /// The paths of a session's ephemeral znodes that begin with `prefix`.
    pub fn ephemerals(&self, session: i64, prefix: &str) -> Result<Vec<String>, Error> {
        self.first_ephemerals(session, prefix, usize::MAX)
    }

    /// The session and the path of every ephemeral znode.
    pub(crate) fn all_ephemerals(
        &self,
    ) -> Result<impl Iterator<Item = (i64, Arc<str>)> + use<'t>, Error> {
        let rows = self.tx.cursor_of(&self.indexes.ephemeral)?.rows();
        Ok(rows.map(|(_, record)| (numbers::<1>(&record, 0)[0], text(&record, 1).into())))
    }

    fn first_ephemerals(
        &self,
        session: i64,
        prefix: &str,
        limit: usize,
    ) -> Result<Vec<String>, Error> {
        let cursor = self.tx.cursor_of(&self.indexes.ephemeral)?;
        let rows = cursor.text_prefix(&[session.into()], prefix)?.rows().take(limit);
        Ok(rows.map(|(_, record)| text(&record, 1).to_owned()).collect())
    }

    fn living_session(&self, id: i64) -> Result<SessionRecord, Error> {
        self.session(id)?.ok_or_else(|| ErrorCode::SessionExpired.at(""))
    }
}

impl TreeWriter<'_> {
    /// Stores a new session, whose owner is 0.
    pub(crate) fn open_session(
        &mut self,
        id: i64,
        password: Password,
        timeout_ms: i32,
    ) -> Result<(), Error> {
        if id == 0 || self.session(id)?.is_some() {
            return Err(ErrorCode::BadArguments.at(""));
        }
        if self.head.totals.sessions >= self.rules.max_sessions {
            return Err(ErrorCode::QuotaExceeded.at(""));
        }
        let password = password.0.to_vec().into();
        let values = [("id", id.into()), ("password", password), ("timeout_ms", timeout_ms.into())];
        self.tx.insert_values("ZkSession", &values)?;
        self.head.totals.sessions += 1;
        Ok(())
    }

    /// Gives a session to a new connection and returns the new owner.
    pub(crate) fn resume_session(
        &mut self,
        id: i64,
        password: Password,
        timeout_ms: i32,
    ) -> Result<i64, Error> {
        let session = self.living_session(id)?;
        if session.is_ending() {
            return Err(ErrorCode::SessionMoved.at(""));
        }
        if session.password != password {
            return Err(ErrorCode::SessionExpired.at(""));
        }
        let owner = session.owner + 1;
        let values = [("owner", owner.into()), ("timeout_ms", timeout_ms.into())];
        self.tx.update_fields(session.handle, &values)?;
        self.note_session(id, owner);
        Ok(owner)
    }

    /// Ends a session with all its ephemeral znodes, whatever the ACLs of their parents say.
    /// With `in_pieces` a large session loses only its next piece. Returns whether it is gone.
    pub(crate) fn end_session(&mut self, id: i64, in_pieces: bool) -> Result<bool, Error> {
        let session = self.living_session(id)?;
        let limit = if in_pieces { PIECE_ZNODES } else { usize::MAX };
        let paths = self.first_ephemerals(id, "", limit)?;
        self.end_run()?;
        self.act_for(Caller::PROGRAM);
        paths.iter().try_for_each(|path| self.delete(path, ANY_VERSION))?;
        self.effort += SESSION_EFFORT + ZNODE_EFFORT * paths.len();
        let is_last = paths.len() as i64 >= session.ephemerals || paths.len() < limit;
        if is_last {
            self.tx.delete(session.handle)?;
            self.head.totals.sessions -= 1;
            self.note_session(id, i64::MAX);
        } else if !session.is_ending() {
            // With another owner and password, an earlier release refuses the client too.
            let password = session.password.0.map(|byte| !byte).to_vec().into();
            let owner = (session.owner + 1).into();
            let values = [("timeout_ms", 0.into()), ("owner", owner), ("password", password)];
            self.tx.update_fields(session.handle, &values)?;
            self.note_session(id, i64::MAX);
        }
        Ok(is_last)
    }

    pub(super) fn expect_room_for_ephemeral(&self, path: &str) -> Result<(), Error> {
        let session = self.living_session(self.caller.session)?;
        let is_within = session.ephemerals < self.rules.max_ephemerals
            && session.ephemeral_bytes < EPHEMERAL_PATH_BYTES_MAX;
        if is_within { Ok(()) } else { Err(ErrorCode::QuotaExceeded.at(path)) }
    }

    /// Adds a znode to its session's list with `change` 1, or removes it with -1.
    pub(super) fn count_ephemeral(
        &mut self,
        id: i64,
        path: &str,
        change: i64,
    ) -> Result<(), Error> {
        let missing = || Error::Damaged(format!("the session of {path:?} is missing"));
        let session = self.session(id)?.ok_or_else(missing)?;
        if change > 0 {
            self.tx
                .insert_values("ZkEphemeral", &[("session", id.into()), ("path", path.into())])?;
        } else {
            self.delete_key(&self.indexes.ephemeral, &[id.into(), path.into()])?;
        }
        self.head.totals.ephemerals += change;
        let values = [
            ("ephemerals", (session.ephemerals + change).into()),
            ("ephemeral_bytes", (session.ephemeral_bytes + change * path.len() as i64).into()),
        ];
        Ok(self.tx.update_fields(session.handle, &values)?)
    }
}
