//! The records of a znode, of its family and of the tree's head, as Rust values.

use quorate::schema::FieldId;
use quorate::{Handle, Record, Value};

use super::acls::{OPEN_ACL, READ_ONLY_ACL};
use super::classes::{numbers, text};
use crate::path::{self, BUILT_IN, CONFIG_PATH};
use crate::znode::{Lifetime, Stat};

/// A znode as a transaction sees it.
#[derive(Clone)]
pub(crate) struct Node<'t> {
    source: Source<'t>,
    /// The Stat as if the znode had never had children.
    pub(super) own: Stat,
    pub(super) acl: i32,
    pub(super) lifetime: Lifetime,
    /// Spares the Stat of a leaf a second look-up.
    pub(super) has_family: bool,
}

/// The owner that marks a container as provisional. Earlier releases ignore a container's owner.
const PROVISIONAL: i64 = 1;

#[derive(Clone)]
enum Source<'t> {
    Stored(Handle, Record<'t>),
    /// The first writer stores the built-in znodes. Readers see them before that, too.
    BuiltIn(&'static str),
}

impl<'t> Node<'t> {
    pub(super) fn stored((handle, record): (Handle, Record<'t>)) -> Self {
        let [czxid, mzxid, ctime, mtime, version, aversion, acl, owner, kind] = numbers(&record, 3);
        let (lifetime, ephemeral_owner) = match kind {
            1 => (Lifetime::Ephemeral, owner),
            2 if owner == PROVISIONAL && (version, aversion) != (0, 0) => {
                (Lifetime::Provisional, 0)
            }
            2 => (Lifetime::Container, 0),
            3 => (Lifetime::Ttl(owner), 0),
            _ => (Lifetime::Persistent, 0),
        };
        let view = record.view();
        let own = Stat {
            czxid,
            mzxid,
            ctime,
            mtime,
            version: version as i32,
            aversion: aversion as i32,
            ephemeral_owner,
            data_length: length(view.bytes(FieldId(2))),
            pzxid: czxid,
            ..Stat::default()
        };
        let has_family = view.boolean(FieldId(12)) == Some(true);
        Self { source: Source::Stored(handle, record), own, acl: acl as i32, lifetime, has_family }
    }

    pub(super) fn built_in(path: &str) -> Option<Self> {
        let path = BUILT_IN.into_iter().find(|built_in| *built_in == path)?;
        let (acl, aversion) = if path == CONFIG_PATH { (READ_ONLY_ACL, -1) } else { (OPEN_ACL, 0) };
        let children = built_in_children(path).count() as i32;
        let own =
            Family { children, ..Family::default() }.stat(Stat { aversion, ..Stat::default() });
        let (source, lifetime) = (Source::BuiltIn(path), Lifetime::Persistent);
        Some(Self { source, own, acl, lifetime, has_family: false })
    }

    pub(super) fn handle(&self) -> Option<Handle> {
        match self.source {
            Source::Stored(handle, _) => Some(handle),
            Source::BuiltIn(_) => None,
        }
    }

    pub(super) fn path(&self) -> &str {
        match &self.source {
            Source::Stored(_, record) => path_of(record),
            Source::BuiltIn(path) => path,
        }
    }

    pub(super) fn data(&self) -> Option<&[u8]> {
        match &self.source {
            Source::Stored(_, record) => record.view().bytes(FieldId(2)),
            Source::BuiltIn(_) => Some(&[]),
        }
    }
}

pub(super) fn built_in_children(parent: &str) -> impl Iterator<Item = &'static str> {
    BUILT_IN.into_iter().skip(1).filter(move |child| path::parent(child) == parent)
}

pub(super) fn path_of<'r>(node: &'r Record<'_>) -> &'r str {
    text(node, 1)
}

pub(super) fn length(data: Option<&[u8]>) -> i32 {
    data.map_or(0, |data| data.len() as i32)
}

pub(super) fn data_value(data: Option<&[u8]>) -> Value {
    data.map_or(Value::Null, |data| Value::Bytes(data.to_vec()))
}

/// The fields of a new `ZkNode`.
pub(super) fn node_values(
    path: &str,
    data: Option<&[u8]>,
    stat: &Stat,
    acl: i32,
    lifetime: Lifetime,
) -> [(&'static str, Value); 12] {
    let (kind, owner) = match lifetime {
        Lifetime::Persistent => (0, 0),
        Lifetime::Ephemeral => (1, stat.ephemeral_owner),
        Lifetime::Container => (2, 0),
        Lifetime::Provisional => (2, PROVISIONAL),
        Lifetime::Ttl(ttl_ms) => (3, ttl_ms),
    };
    [
        ("depth", path::depth(path).into()),
        ("path", path.into()),
        ("data", data_value(data)),
        ("czxid", stat.czxid.into()),
        ("mzxid", stat.mzxid.into()),
        ("ctime", stat.ctime.into()),
        ("mtime", stat.mtime.into()),
        ("version", stat.version.into()),
        ("aversion", stat.aversion.into()),
        ("acl", acl.into()),
        ("owner", Value::Signed(owner)),
        ("lifetime", Value::Signed(kind)),
    ]
}

/// The figures of a znode that change with its children.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Family {
    /// None until the znode has had a child.
    pub(super) handle: Option<Handle>,
    pub(super) created: i32,
    pub(super) children: i32,
    pub(super) pzxid: i64,
}

impl Family {
    pub(super) fn stored((handle, record): &(Handle, Record<'_>)) -> Self {
        let [created, children, pzxid] = numbers(record, 1);
        Self { handle: Some(*handle), created: created as i32, children: children as i32, pzxid }
    }

    /// The cversion counts creations and deletions, and `created - children` were deleted.
    pub(super) fn stat(&self, own: Stat) -> Stat {
        let cversion = self.created.wrapping_mul(2).wrapping_sub(self.children);
        Stat { cversion, num_children: self.children, pzxid: self.pzxid, ..own }
    }
}

/// The size of the znode tree. Reading it takes constant time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Totals {
    /// All znodes, the four built-in ones included.
    pub znodes: i64,
    /// The bytes of all paths and data.
    pub data_bytes: i64,
    /// The ephemeral znodes.
    pub ephemerals: i64,
    /// The sessions of the whole cluster.
    pub sessions: i64,
    /// The subtrees that have a quota.
    pub quotas: i64,
}

/// The counters of the tree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Head {
    /// None until the first write.
    pub(super) handle: Option<Handle>,
    pub(crate) zxid: i64,
    /// The snapshot of the last writer.
    pub(super) log_index: i64,
    /// The number of the journal's newest record.
    pub(super) journal: i64,
    pub(super) journal_bytes: i64,
    pub(super) last_acl: i64,
    pub(crate) totals: Totals,
}

impl Head {
    pub(super) fn stored((handle, record): (Handle, Record<'_>)) -> Self {
        let [zxid, log_index, journal, journal_bytes, last_acl] = numbers(&record, 1);
        let [znodes, data_bytes, ephemerals, sessions, quotas] = numbers(&record, 6);
        let totals = Totals { znodes, data_bytes, ephemerals, sessions, quotas };
        Self { handle: Some(handle), zxid, log_index, journal, journal_bytes, last_acl, totals }
    }

    pub(super) fn values(&self) -> [(&'static str, Value); 10] {
        [
            ("zxid", self.zxid),
            ("log_index", self.log_index),
            ("journal", self.journal),
            ("journal_bytes", self.journal_bytes),
            ("last_acl", self.last_acl),
            ("znodes", self.totals.znodes),
            ("data_bytes", self.totals.data_bytes),
            ("ephemerals", self.totals.ephemerals),
            ("sessions", self.totals.sessions),
            ("quotas", self.totals.quotas),
        ]
        .map(|(name, number)| (name, Value::Signed(number)))
    }
}
