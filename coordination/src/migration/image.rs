//! ZooKeeper's state as a plain map, with the figures that its files hold.
//!
//! The map need not be a tree while logs are replayed on a fuzzy snapshot.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::MigrationError;
use crate::acl::Acl;
use crate::wire::jute::{Malformed, Reader, Writer};
use crate::znode::{Lifetime, Stat, Znode};

/// The owners that mark containers and TTL znodes. A TTL stands in the low five bytes.
pub(super) const CONTAINER_OWNER: i64 = i64::MIN;
pub(super) const TTL_OWNER: i64 = -1 << 56;
pub(super) const TTL_MASK: i64 = (1 << 40) - 1;

/// The version of the digest that ZooKeeper computes since 3.6.
pub(super) const DIGEST_VERSION: i32 = 2;

/// The memory of a znode, a session or an ACL's entry beside its texts, roughly.
pub(super) const ENTRY_BYTES: usize = 128;

/// A Stat as ZooKeeper stores it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct StoredStat {
    pub(super) czxid: i64,
    pub(super) mzxid: i64,
    pub(super) ctime: i64,
    pub(super) mtime: i64,
    pub(super) version: i32,
    /// The stored cversion, which counts creations only.
    pub(super) created: i32,
    pub(super) aversion: i32,
    pub(super) owner: i64,
    pub(super) pzxid: i64,
}

impl StoredStat {
    pub(super) const BYTES: usize = 60;

    pub(super) fn of(znode: &Znode) -> Self {
        let Stat { czxid, mzxid, ctime, mtime, version, aversion, pzxid, .. } = znode.stat;
        let owner = match znode.lifetime {
            Lifetime::Persistent | Lifetime::Provisional | Lifetime::Ephemeral => {
                znode.stat.ephemeral_owner
            }
            Lifetime::Container => CONTAINER_OWNER,
            Lifetime::Ttl(ttl_ms) => TTL_OWNER | ttl_ms,
        };
        let created = znode.children_created;
        Self { czxid, mzxid, ctime, mtime, version, created, aversion, owner, pzxid }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            czxid: reader.long()?,
            mzxid: reader.long()?,
            ctime: reader.long()?,
            mtime: reader.long()?,
            version: reader.int()?,
            created: reader.int()?,
            aversion: reader.int()?,
            owner: reader.long()?,
            pzxid: reader.long()?,
        })
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.long(self.czxid).long(self.mzxid).long(self.ctime).long(self.mtime);
        out.int(self.version).int(self.created).int(self.aversion);
        out.long(self.owner).long(self.pzxid);
    }

    pub(super) fn lifetime(&self, sessions: &BTreeMap<i64, i32>) -> Lifetime {
        match (self.owner & !TTL_MASK, self.owner & TTL_MASK) {
            (0, 0) => Lifetime::Persistent,
            (CONTAINER_OWNER, 0) => Lifetime::Container,
            // The sessions of the servers 128 and 255 can look like the marks below.
            _ if sessions.contains_key(&self.owner) => Lifetime::Ephemeral,
            // ZooKeeper 3.5.3 marked a TTL with the highest bit alone.
            (TTL_OWNER | CONTAINER_OWNER, ttl_ms) => Lifetime::Ttl(ttl_ms),
            _ => Lifetime::Ephemeral,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StoredNode {
    pub(super) data: Option<Box<[u8]>>,
    /// None if the ACL is newer than the snapshot's table of ACLs. A log has it then.
    pub(super) acl: Option<Rc<[Acl]>>,
    pub(super) stat: StoredStat,
}

impl StoredNode {
    fn bytes(&self, path: &str) -> usize {
        ENTRY_BYTES + path.len() + self.data.as_ref().map_or(0, |data| data.len())
    }

    pub(super) fn into_znode(self, path: String, sessions: &BTreeMap<i64, i32>) -> Znode {
        let StoredStat { czxid, mzxid, ctime, mtime, version, aversion, pzxid, .. } = self.stat;
        let lifetime = self.stat.lifetime(sessions);
        let ephemeral_owner = if lifetime == Lifetime::Ephemeral { self.stat.owner } else { 0 };
        let rest = Stat { ephemeral_owner, ..Stat::default() };
        Znode {
            path,
            data: self.data.map(Vec::from),
            stat: Stat { czxid, mzxid, ctime, mtime, version, aversion, pzxid, ..rest },
            acl: self.acl.as_deref().unwrap_or_default().to_vec(),
            lifetime,
            children_created: self.stat.created,
        }
    }
}

/// A zxid or a digest, with the place that an error names.
#[derive(Clone, Debug)]
pub(super) struct Mark {
    pub(super) value: i64,
    pub(super) file: PathBuf,
    pub(super) offset: u64,
}

impl Mark {
    pub(super) fn new(value: i64, file: &Path, offset: u64) -> Self {
        Self { value, file: file.to_owned(), offset }
    }

    pub(super) fn gap_after(&self, after: i64) -> MigrationError {
        let Self { value: found, file, offset } = self.clone();
        MigrationError::Gap { file, offset, after, found }
    }
}

#[derive(Debug, Default)]
pub(super) struct Image {
    /// In this order, parents come before their children.
    pub(super) nodes: BTreeMap<String, StoredNode>,
    /// The timeout of each session, in milliseconds.
    pub(super) sessions: BTreeMap<i64, i32>,
    /// All transactions up to this one are applied.
    pub(super) zxid: i64,
    /// Zxids that snapshots prove to exist. The logs must hold those after `zxid`.
    pub(super) proven: Vec<Mark>,
    /// ZooKeeper's digest of the tree at `zxid`, if it recorded one.
    pub(super) digest: Option<Mark>,
    owned: BTreeSet<(i64, String)>,
    acls: HashSet<Rc<[Acl]>>,
    bytes: usize,
    limit_bytes: u64,
}

impl Image {
    pub(super) fn new(zxid: i64, limit_bytes: u64) -> Self {
        Self { zxid, limit_bytes, ..Self::default() }
    }

    /// The state of ZooKeeper 3.4 before its first transaction, of which it takes no snapshot.
    pub(super) fn initial(limit_bytes: u64) -> Self {
        let mut image = Self::new(0, limit_bytes);
        for path in ["/", "/zookeeper", crate::path::QUOTA_PATH] {
            let (data, acl) = (Some(Box::default()), Some(image.share(Acl::OPEN)));
            image.insert(path, StoredNode { data, acl, stat: StoredStat::default() });
        }
        image
    }

    /// The one copy of an ACL. ZooKeeper lets every client pass an empty one.
    pub(super) fn share(&mut self, acl: &[Acl]) -> Rc<[Acl]> {
        let acl = if acl.is_empty() { Acl::OPEN } else { acl };
        self.acls.get(acl).cloned().unwrap_or_else(|| {
            self.bytes += acl.iter().map(acl_bytes).sum::<usize>();
            let shared = Rc::<[Acl]>::from(acl);
            self.acls.insert(Rc::clone(&shared));
            shared
        })
    }

    /// The caller removes an earlier znode of that path first. False if there was one.
    pub(super) fn insert(&mut self, path: &str, node: StoredNode) -> bool {
        self.bytes += node.bytes(path);
        if node.stat.owner != 0 {
            self.owned.insert((node.stat.owner, path.to_owned()));
        }
        self.nodes.insert(path.to_owned(), node).is_none()
    }

    pub(super) fn remove(&mut self, path: &str) -> Option<StoredNode> {
        let (path, node) = self.nodes.remove_entry(path)?;
        self.bytes -= node.bytes(&path);
        self.owned.remove(&(node.stat.owner, path));
        Some(node)
    }

    pub(super) fn owned_by(&self, session: i64) -> impl Iterator<Item = &String> {
        let from = self.owned.range((session, String::new())..);
        from.take_while(move |(owner, _)| *owner == session).map(|(_, path)| path)
    }

    /// A small compressed file can hold more than any memory.
    pub(super) fn expect_room(&self, more_bytes: usize) -> Result<(), MigrationError> {
        let bytes = self.bytes + self.sessions.len() * ENTRY_BYTES + more_bytes;
        let limit_bytes = self.limit_bytes;
        (bytes as u64 <= limit_bytes).then_some(()).ok_or(MigrationError::TooLarge { limit_bytes })
    }

    /// ZooKeeper's digest: the sum of a CRC-32 for each znode that is not below `/zookeeper`.
    ///
    /// Java encodes the path in the charset of its locale. In ASCII, other characters become `?`.
    pub(super) fn tree_digest(&self, is_ascii: bool) -> i64 {
        let (mut sum, mut bytes) = (0_i64, Vec::new());
        for (path, StoredNode { data, stat, .. }) in &self.nodes {
            bytes.clear();
            if path.starts_with("/zookeeper/") {
                continue;
            } else if is_ascii && !path.is_ascii() {
                bytes.extend(path.chars().map(|c| if c.is_ascii() { c as u8 } else { b'?' }));
            } else if path != "/" {
                bytes.raw(path.as_bytes());
            }
            bytes.raw(data.as_deref().unwrap_or_default());
            bytes.long(stat.czxid).long(stat.mzxid).long(stat.pzxid);
            bytes.long(stat.ctime).long(stat.mtime);
            bytes.int(stat.version).int(stat.created).int(stat.aversion).long(stat.owner);
            let mut crc = flate2::Crc::new();
            crc.update(&bytes);
            sum = sum.wrapping_add(crc.sum().into());
        }
        sum
    }
}

pub(super) fn acl_bytes(entry: &Acl) -> usize {
    ENTRY_BYTES + entry.id.scheme.len() + entry.id.name.len()
}
