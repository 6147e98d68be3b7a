//! The operations that change znodes.
//!
//! Each operation makes all its checks before its first write, so a refusal needs no rollback. The
//! checks stand in ZooKeeper's order, since clients see the code of the first that fails.

use quorate::{Handle, Lookup, Value};

use super::read::Tree;
use super::records::{Family, Node, data_value, length, node_values};
use super::remedies;
use super::writer::TreeWriter;
use crate::acl::{self, Acl};
use crate::error::{Error, ErrorCode};
use crate::options::REQUEST_BYTES_MAX;
use crate::path::{self, BUILT_IN, CONFIG_PATH};
use crate::znode::{ANY_VERSION, CreateMode, EventKind, Lifetime, Stat};

/// ZooKeeper's files have five bytes for a TTL.
const TTL_MS_MAX: i64 = (1 << 40) - 1;

impl TreeWriter<'_> {
    /// Creates a znode and returns its path, with the sequence number if it has one.
    ///
    /// Ephemeral znodes need a session, so an application's transaction cannot create them.
    pub fn create(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        mode: CreateMode,
    ) -> Result<(String, Stat), Error> {
        let created = self.create_in_run(path, data, acl, mode);
        self.end_run().and(created)
    }

    /// Stores the family of the run's parent. Must come before any operation but a create.
    pub(super) fn end_run(&mut self) -> Result<(), Error> {
        self.run.take().map_or(Ok(()), |(parent, family)| self.store_family(&parent, family))
    }

    /// Queues and locks create many children of one parent in a row. Such a run reads the parent
    /// and writes its family only once.
    pub(super) fn create_in_run(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        mode: CreateMode,
    ) -> Result<(String, Stat), Error> {
        self.expect_lifetime(mode.lifetime).map_err(|code| code.at(path))?;
        let parent_path = checked_parent(path)?;
        let acl =
            acl::resolve(acl, self.caller.ids).ok_or_else(|| ErrorCode::InvalidAcl.at(path))?;
        let (parent, family) = match &self.run {
            Some((parent, family)) if parent.path() == parent_path => {
                self.authorize(parent, Acl::CREATE)?;
                (parent.clone(), *family)
            }
            _ => {
                self.end_run()?;
                let parent = self.open(parent_path, Acl::CREATE)?;
                let family = self.family(&parent)?;
                (parent, family)
            }
        };
        let path = match mode.is_sequential {
            true => format!("{path}{:010}", family.created),
            false => path.to_owned(),
        };
        path::validate(&path)?;
        if self.find(&path)?.is_some() {
            return Err(ErrorCode::NodeExists.at(&path));
        }
        if parent.lifetime == Lifetime::Ephemeral {
            return Err(ErrorCode::NoChildrenForEphemerals.at(&path));
        }
        expect_size(&path, data)?;
        let is_ephemeral = mode.lifetime == Lifetime::Ephemeral;
        if remedies::of_create(&path, data.map_or(0, <[u8]>::len), is_ephemeral).is_none() {
            self.expect_memory(&path)?;
        }
        self.expect_room(&path, 1, length(data).into())?;
        let (zxid, time) = (self.zxid(), self.time_ms);
        let mut stat = Stat { czxid: zxid, mzxid: zxid, pzxid: zxid, ..Stat::default() };
        (stat.ctime, stat.mtime, stat.data_length) = (time, time, length(data));
        if is_ephemeral {
            self.expect_room_for_ephemeral(&path)?;
            stat.ephemeral_owner = self.caller.session;
        }

        let acl = self.insert_node(&path, data, &stat, &acl, mode.lifetime)?;
        let (created, children) = (family.created.wrapping_add(1), family.children + 1);
        self.note_change(EventKind::Created, &path, acl, parent.acl)?;
        self.run = Some((parent, Family { created, children, pzxid: zxid, ..family }));
        if family.handle.is_none() {
            self.end_run()?; // a first child also changes the parent's own record
        }
        self.count_new_quota(&path)?;
        self.charge_quota(&path, 1, length(data).into())?;
        Ok((path, stat))
    }

    /// Sets the data of a znode that has `version`, or any with [`ANY_VERSION`].
    pub fn set(&mut self, path: &str, data: Option<&[u8]>, version: i32) -> Result<Stat, Error> {
        path::validate(path)?;
        let node = self.open(path, Acl::WRITE)?;
        expect_size(path, data)?;
        let growth = i64::from(length(data) - node.own.data_length);
        if growth > 0 {
            self.expect_memory(path)?;
        }
        self.expect_room(path, 0, growth)?;
        let version = next_version(path, node.own.version, version)?;
        self.charge_quota(path, 0, growth)?;
        self.store_data(&node, data, version)
    }

    /// Sets `/zookeeper/config` as a change of members does: the version of its Stat stays -1.
    pub fn set_config(&mut self, text: &str) -> Result<Stat, Error> {
        let node = self.open(CONFIG_PATH, Acl::WRITE)?;
        self.store_data(&node, Some(text.as_bytes()), -1)
    }

    /// Sets the ACL of a znode whose ACL has `version`, or any with [`ANY_VERSION`].
    pub fn set_acl(&mut self, path: &str, acl: &[Acl], version: i32) -> Result<Stat, Error> {
        path::validate(path)?;
        let acl =
            acl::resolve(acl, self.caller.ids).ok_or_else(|| ErrorCode::InvalidAcl.at(path))?;
        let node = self.open(path, Acl::ADMIN)?;
        let aversion = next_version(path, node.own.aversion, version)?;
        if *acl != *Acl::OPEN {
            self.expect_memory(path)?;
        }
        let number = self.use_acl(&acl)?;
        self.count_acl(node.acl, -1)?;
        self.update(&node, &[("acl", number.into()), ("aversion", aversion.into())])?;
        Ok(Stat { aversion, ..self.stat(&node)? })
    }

    /// Fails unless the znode exists and has `version`.
    pub fn check_version(&self, path: &str, version: i32) -> Result<(), Error> {
        path::validate(path)?;
        next_version(path, self.open(path, Acl::READ)?.own.version, version).map(drop)
    }

    /// Deletes a znode without children that has `version`, or any with [`ANY_VERSION`].
    pub fn delete(&mut self, path: &str, version: i32) -> Result<(), Error> {
        if BUILT_IN.contains(&path) {
            return Err(ErrorCode::BadArguments.at(path));
        }
        let parent = self.open(checked_parent(path)?, Acl::DELETE)?;
        let node = self.find(path)?.ok_or_else(|| ErrorCode::NoNode.at(path))?;
        next_version(path, node.own.version, version)?;
        let own_family = self.family(&node)?;
        if own_family.children > 0 {
            return Err(ErrorCode::NotEmpty.at(path));
        }

        self.note_change(EventKind::Deleted, path, node.acl, parent.acl)?;
        for handle in node.handle().into_iter().chain(own_family.handle) {
            self.tx.delete(handle)?;
        }
        match node.lifetime {
            Lifetime::Persistent => {}
            Lifetime::Ephemeral => self.count_ephemeral(node.own.ephemeral_owner, path, -1)?,
            _ => self.delete_key(&self.indexes.mortal, &[path.into()])?,
        }
        self.count_acl(node.acl, -1)?;
        self.count_node(path, node.data(), -1);
        let family = self.family(&parent)?;
        let (children, pzxid) = (family.children - 1, self.zxid());
        self.store_family(&parent, Family { children, pzxid, ..family })?;
        self.charge_quota(path, -1, (-node.own.data_length).into())
    }

    /// Deletes a container or TTL znode, if it is still due now that the leader looks at it.
    pub(crate) fn collect(&mut self, path: &str, unused_ms: i64) -> Result<(), Error> {
        if !self.is_due(path, self.time_ms, unused_ms)? {
            return Ok(());
        }
        self.next_zxid();
        self.delete(path, ANY_VERSION)
    }

    fn expect_lifetime(&self, lifetime: Lifetime) -> Result<(), ErrorCode> {
        match lifetime {
            Lifetime::Ttl(_) if !self.rules.allows_ttl => Err(ErrorCode::Unimplemented),
            Lifetime::Ttl(ms) if !(1..=TTL_MS_MAX).contains(&ms) => Err(ErrorCode::BadArguments),
            Lifetime::Ephemeral if self.caller.session == 0 => Err(ErrorCode::BadArguments),
            Lifetime::Ephemeral if !self.rules.allows_ephemerals => {
                Err(ErrorCode::EphemeralOnLocalSession)
            }
            _ => Ok(()),
        }
    }

    /// Stores a znode without touching its parent, and returns the number of its ACL.
    pub(super) fn insert_node(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        stat: &Stat,
        acl: &[Acl],
        lifetime: Lifetime,
    ) -> Result<i32, Error> {
        let acl = self.use_acl(acl)?;
        self.tx.insert_values("ZkNode", &node_values(path, data, stat, acl, lifetime))?;
        match lifetime {
            Lifetime::Persistent => {}
            Lifetime::Ephemeral => self.count_ephemeral(stat.ephemeral_owner, path, 1)?,
            _ => _ = self.tx.insert_values("ZkMortal", &[("path", path.into())])?,
        }
        self.count_node(path, data, 1);
        Ok(acl)
    }

    fn count_node(&mut self, path: &str, data: Option<&[u8]>, change: i64) {
        let totals = &mut self.head.totals;
        totals.znodes += change;
        totals.data_bytes += change * (path.len() as i64 + i64::from(length(data)));
        totals.quotas += change * i64::from(super::quota::declares_quota(path));
    }

    fn store_data(
        &mut self,
        node: &Node<'_>,
        data: Option<&[u8]>,
        version: i32,
    ) -> Result<Stat, Error> {
        let (mzxid, mtime, data_length) = (self.zxid(), self.time_ms, length(data));
        let values = [
            ("data", data_value(data)),
            ("mzxid", mzxid.into()),
            ("mtime", mtime.into()),
            ("version", version.into()),
        ];
        self.update(node, &values)?;
        self.head.totals.data_bytes += i64::from(data_length - node.own.data_length);
        self.note_change(EventKind::DataChanged, node.path(), node.acl, node.acl)?;
        Ok(Stat { mzxid, mtime, version, data_length, ..self.stat(node)? })
    }

    pub(super) fn store_family(&self, parent: &Node<'_>, family: Family) -> Result<(), Error> {
        let handle = match family.handle {
            Some(handle) => handle,
            None => {
                self.update(parent, &[("has_family", true.into())])?;
                self.tx.insert_values("ZkFamily", &[("path", parent.path().into())])?
            }
        };
        let values = [
            ("created", family.created.into()),
            ("children", family.children.into()),
            ("pzxid", family.pzxid.into()),
        ];
        Ok(self.tx.update_fields(handle, &values)?)
    }

    pub(super) fn update(&self, node: &Node<'_>, values: &[(&str, Value)]) -> Result<(), Error> {
        let missing = || Error::Damaged(format!("{:?} is missing", node.path()));
        let handle: Handle = node.handle().ok_or_else(missing)?;
        Ok(self.tx.update_fields(handle, values)?)
    }

    pub(super) fn delete_key(&self, index: &Lookup, key: &[Value]) -> Result<(), Error> {
        let missing = || Error::Damaged(format!("the entry {key:?} is missing"));
        Ok(self.tx.delete(self.tx.look_up(index, key)?.ok_or_else(missing)?.0)?)
    }
}

impl Tree<'_> {
    /// Whether `path` is a container that has lost its children, or a TTL znode past its time.
    /// A container that never had children is due after `unused_ms`, unless that is 0.
    pub(crate) fn is_due(&self, path: &str, time_ms: i64, unused_ms: i64) -> Result<bool, Error> {
        let Some(node) = self.find(path)? else { return Ok(false) };
        let family = self.family(&node)?;
        let age_ms = time_ms.saturating_sub(node.own.mtime);
        let is_over = match node.lifetime {
            Lifetime::Container => family.created != 0 || unused_ms > 0 && age_ms > unused_ms,
            Lifetime::Ttl(ttl_ms) => age_ms > ttl_ms,
            _ => false,
        };
        Ok(is_over && family.children == 0)
    }
}

/// ZooKeeper looks for the parent before it validates the whole path.
fn checked_parent(path: &str) -> Result<&str, Error> {
    if !path.contains('/') || path.contains('\0') {
        return Err(ErrorCode::BadArguments.at(path));
    }
    Ok(path::parent(path))
}

/// The data of every znode must fit into the answer of a call.
fn expect_size(path: &str, data: Option<&[u8]>) -> Result<(), Error> {
    match data {
        Some(data) if data.len() > REQUEST_BYTES_MAX => Err(ErrorCode::BadArguments.at(path)),
        _ => Ok(()),
    }
}

/// A version that wraps around skips -1, which would match every version.
fn next_version(path: &str, current: i32, expected: i32) -> Result<i32, Error> {
    if expected != ANY_VERSION && expected != current {
        return Err(ErrorCode::BadVersion.at(path));
    }
    Ok(if current == ANY_VERSION - 1 { 0 } else { current.wrapping_add(1) })
}
