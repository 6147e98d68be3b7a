//! Requests of clients. A request borrows its paths and data from the frame that it came in.

use std::borrow::Cow;

use super::jute::{Malformed, Reader, Writer};
use super::op;
use crate::acl::Acl;
use crate::znode::{CreateMode, Lifetime};

/// A request without its xid. It has no `Debug` outside of tests, since `Auth` holds a password.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
pub(crate) enum Request<'a> {
    Create(Create<'a>),
    Delete { path: &'a str, version: i32 },
    SetData { path: &'a str, data: Option<&'a [u8]>, version: i32 },
    SetAcl { path: &'a str, acl: Cow<'a, [Acl]>, version: i32 },
    Check { path: &'a str, version: i32 },
    Multi(Vec<Request<'a>>),
    Sync { path: &'a str },
    Close,
    Exists { path: &'a str, watch: bool },
    GetData { path: &'a str, watch: bool },
    GetChildren { path: &'a str, watch: bool, with_stat: bool },
    GetAcl { path: &'a str },
    GetEphemerals { prefix: &'a str },
    CountDescendants { path: &'a str },
    GetSubtree { path: &'a str },
    MultiRead(Vec<Request<'a>>),
    // `since` makes it Quorate's own operation, which first replays the changes after that zxid.
    AddWatch { path: &'a str, mode: i32, since: Option<i64> },
    // The lists are: data, exists, children, persistent, recursive.
    SetWatches { since: i64, lists: Box<[Vec<&'a str>; 5]> },
    CheckWatches { path: &'a str, kind: i32, remove: bool },
    Reconfig { joining: &'a str, leaving: &'a str, members: &'a str, from_config: i64 },
    Auth { scheme: &'a str, credentials: &'a [u8] },
    Sasl { token: &'a [u8] },
    WhoAmI,
    Ping,
    Unknown(i32),
}

/// Any of the four operations that create a znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Create<'a> {
    pub(crate) op: i32,
    pub(crate) path: &'a str,
    pub(crate) data: Option<&'a [u8]>,
    pub(crate) acl: Cow<'a, [Acl]>,
    pub(crate) flags: i32,
    /// -1 for all operations but `CREATE_TTL`.
    pub(crate) ttl_ms: i64,
}

impl<'a> Create<'a> {
    /// The request for a znode of this mode, answered with a Stat.
    pub(crate) fn new(
        path: &'a str,
        data: Option<&'a [u8]>,
        acl: &'a [Acl],
        mode: CreateMode,
    ) -> Self {
        let sequential = i32::from(mode.is_sequential);
        let (op, flags, ttl_ms) = match mode.lifetime {
            Lifetime::Persistent => (op::CREATE2, 2 * sequential, -1),
            Lifetime::Ephemeral => (op::CREATE2, 1 + 2 * sequential, -1),
            Lifetime::Container => (op::CREATE_CONTAINER, 4 - 2 * sequential, -1),
            // ZooKeeper's clients send the flag 4, and its servers accept 0 too. -1 is refused.
            Lifetime::Provisional => (op::CREATE_CONTAINER, -sequential, -1),
            Lifetime::Ttl(ttl_ms) => (op::CREATE_TTL, 5 + sequential, ttl_ms),
        };
        Self { op, path, data, acl: acl.into(), flags, ttl_ms }
    }

    /// As in ZooKeeper, the operation makes a container, and the flag 4 alone does not.
    pub(crate) fn mode(&self) -> Option<CreateMode> {
        let lifetime = match (self.op, self.flags) {
            (_, 5 | 6) => Lifetime::Ttl(self.ttl_ms),
            (op::CREATE_TTL, _) | (_, ..=-1 | 7..) => return None,
            (op::CREATE_CONTAINER, 0) => Lifetime::Provisional,
            (op::CREATE_CONTAINER, _) => Lifetime::Container,
            (_, 1 | 3) => Lifetime::Ephemeral,
            _ => Lifetime::Persistent,
        };
        Some(CreateMode { lifetime, is_sequential: matches!(self.flags, 2 | 3 | 6) })
    }
}

const IN_MULTI: &[i32] = &[
    op::CREATE,
    op::CREATE2,
    op::CREATE_CONTAINER,
    op::CREATE_TTL,
    op::DELETE,
    op::SET_DATA,
    op::CHECK,
];

impl<'a> Request<'a> {
    /// Reads the number of an operation and its body. Like ZooKeeper, it ignores later bytes.
    pub(crate) fn decode(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader(bytes);
        Self::decode_body(reader.int()?, &mut reader)
    }

    fn decode_body(op: i32, r: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(match op {
            op::CREATE | op::CREATE2 | op::CREATE_CONTAINER | op::CREATE_TTL => {
                let (path, data, acl, flags) = (r.text()?, r.buffer()?, r.acl()?, r.int()?);
                let ttl_ms = if op == op::CREATE_TTL { r.long()? } else { -1 };
                Self::Create(Create { op, path, data, acl, flags, ttl_ms })
            }
            op::DELETE => Self::Delete { path: r.text()?, version: r.int()? },
            op::SET_DATA => Self::SetData { path: r.text()?, data: r.buffer()?, version: r.int()? },
            op::SET_ACL => Self::SetAcl { path: r.text()?, acl: r.acl()?, version: r.int()? },
            op::CHECK => Self::Check { path: r.text()?, version: r.int()? },
            op::MULTI => Self::Multi(Self::decode_parts(r, IN_MULTI)?),
            op::SYNC => Self::Sync { path: r.text()? },
            op::CLOSE => Self::Close,
            op::EXISTS => Self::Exists { path: r.text()?, watch: r.bool()? },
            op::GET_DATA => Self::GetData { path: r.text()?, watch: r.bool()? },
            op::GET_CHILDREN | op::GET_CHILDREN2 => {
                let with_stat = op == op::GET_CHILDREN2;
                Self::GetChildren { path: r.text()?, watch: r.bool()?, with_stat }
            }
            op::GET_ACL => Self::GetAcl { path: r.text()? },
            op::GET_EPHEMERALS => Self::GetEphemerals { prefix: r.text()? },
            op::COUNT_DESCENDANTS => Self::CountDescendants { path: r.text()? },
            op::GET_SUBTREE => Self::GetSubtree { path: r.text()? },
            op::MULTI_READ => {
                Self::MultiRead(Self::decode_parts(r, &[op::GET_DATA, op::GET_CHILDREN])?)
            }
            op::ADD_WATCH => Self::AddWatch { path: r.text()?, mode: r.int()?, since: None },
            op::WATCH_SINCE => {
                Self::AddWatch { path: r.text()?, mode: r.int()?, since: Some(r.long()?) }
            }
            op::SET_WATCHES | op::SET_WATCHES2 => {
                let (since, mut lists) = (r.long()?, Box::<[Vec<&str>; 5]>::default());
                for list in &mut lists[..if op == op::SET_WATCHES { 3 } else { 5 }] {
                    *list = r.list(Reader::text)?;
                }
                Self::SetWatches { since, lists }
            }
            op::CHECK_WATCHES | op::REMOVE_WATCHES => {
                let remove = op == op::REMOVE_WATCHES;
                Self::CheckWatches { path: r.text()?, kind: r.int()?, remove }
            }
            op::RECONFIG => {
                let (joining, leaving, members) = (r.text()?, r.text()?, r.text()?);
                Self::Reconfig { joining, leaving, members, from_config: r.long()? }
            }
            op::AUTH => {
                let _unused_type = r.int()?;
                Self::Auth { scheme: r.text()?, credentials: r.bytes()? }
            }
            op::SASL => Self::Sasl { token: r.bytes()? },
            op::WHO_AM_I => Self::WhoAmI,
            op::PING => Self::Ping,
            other => Self::Unknown(other),
        })
    }

    /// `allowed` never holds a multi, so the recursion is one level deep.
    fn decode_parts(reader: &mut Reader<'a>, allowed: &[i32]) -> Result<Vec<Self>, Malformed> {
        let mut parts = Vec::new();
        loop {
            let (op, is_done, _error) = (reader.int()?, reader.bool()?, reader.int()?);
            if is_done {
                return Ok(parts);
            }
            if !allowed.contains(&op) {
                return Err(Malformed);
            }
            parts.push(Self::decode_body(op, reader)?);
        }
    }

    pub(crate) fn op(&self) -> i32 {
        match self {
            Self::Create(Create { op, .. }) | Self::Unknown(op) => *op,
            Self::Delete { .. } => op::DELETE,
            Self::SetData { .. } => op::SET_DATA,
            Self::SetAcl { .. } => op::SET_ACL,
            Self::Check { .. } => op::CHECK,
            Self::Multi(_) => op::MULTI,
            Self::Sync { .. } => op::SYNC,
            Self::Close => op::CLOSE,
            Self::Exists { .. } => op::EXISTS,
            Self::GetData { .. } => op::GET_DATA,
            Self::GetChildren { with_stat: false, .. } => op::GET_CHILDREN,
            Self::GetChildren { .. } => op::GET_CHILDREN2,
            Self::GetAcl { .. } => op::GET_ACL,
            Self::GetEphemerals { .. } => op::GET_EPHEMERALS,
            Self::CountDescendants { .. } => op::COUNT_DESCENDANTS,
            Self::GetSubtree { .. } => op::GET_SUBTREE,
            Self::MultiRead(_) => op::MULTI_READ,
            Self::AddWatch { since: None, .. } => op::ADD_WATCH,
            Self::AddWatch { .. } => op::WATCH_SINCE,
            Self::SetWatches { .. } => op::SET_WATCHES2,
            Self::CheckWatches { remove: false, .. } => op::CHECK_WATCHES,
            Self::CheckWatches { .. } => op::REMOVE_WATCHES,
            Self::Reconfig { .. } => op::RECONFIG,
            Self::Auth { .. } => op::AUTH,
            Self::Sasl { .. } => op::SASL,
            Self::WhoAmI => op::WHO_AM_I,
            Self::Ping => op::PING,
        }
    }

    /// Appends the number of the operation and its body.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.encode_body(out.int(self.op()));
    }

    fn encode_body<'w>(&self, out: &'w mut Vec<u8>) -> &'w mut Vec<u8> {
        match self {
            Self::Create(Create { op, path, data, acl, flags, ttl_ms }) => {
                out.text(path).buffer(*data).acl(acl).int(*flags);
                if *op == op::CREATE_TTL { out.long(*ttl_ms) } else { out }
            }
            Self::Delete { path, version: number }
            | Self::Check { path, version: number }
            | Self::AddWatch { path, mode: number, since: None }
            | Self::CheckWatches { path, kind: number, .. } => out.text(path).int(*number),
            Self::SetData { path, data, version } => out.text(path).buffer(*data).int(*version),
            Self::SetAcl { path, acl, version } => out.text(path).acl(acl).int(*version),
            Self::Multi(parts) | Self::MultiRead(parts) => {
                for part in parts {
                    part.encode_body(out.int(part.op()).bool(false).int(-1));
                }
                super::reply::end_of_parts(out)
            }
            Self::Sync { path }
            | Self::GetAcl { path }
            | Self::GetEphemerals { prefix: path }
            | Self::CountDescendants { path }
            | Self::GetSubtree { path } => out.text(path),
            Self::Exists { path, watch }
            | Self::GetData { path, watch }
            | Self::GetChildren { path, watch, .. } => out.text(path).bool(*watch),
            Self::AddWatch { path, mode, since: Some(since) } => {
                out.text(path).int(*mode).long(*since)
            }
            Self::SetWatches { since, lists } => (lists.iter())
                .fold(out.long(*since), |out, list| out.list(list, |out, path| out.text(path))),
            Self::Reconfig { joining, leaving, members, from_config } => {
                out.text(joining).text(leaving).text(members).long(*from_config)
            }
            Self::Auth { scheme, credentials } => out.int(0).text(scheme).buffer(Some(credentials)),
            Self::Sasl { token } => out.buffer(Some(token)),
            Self::Close | Self::WhoAmI | Self::Ping | Self::Unknown(_) => out,
        }
    }
}
