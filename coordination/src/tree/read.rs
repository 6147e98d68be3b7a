//! Reading the tree in a transaction.

use std::fmt;
use std::ops::Bound;

use quorate::{Isolation, Transaction, Value};

use super::classes::{Indexes, text};
use super::records::{Family, Head, Node, Totals, built_in_children, path_of};
use crate::acl::{Acl, Id};
use crate::error::{Error, ErrorCode};
use crate::path::{self, PATH_BYTES_MAX};
use crate::znode::{Fence, Stat, Znode};

/// The session and the identities on whose behalf an operation runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller<'a> {
    pub(crate) session: i64,
    pub(crate) ids: &'a [Id],
}

impl Caller<'_> {
    /// The embedding program can read every record anyway, so no ACL applies to it.
    pub(crate) const PROGRAM: Caller<'static> = Caller { session: 0, ids: &[Id::SUPER] };
}

/// The znode tree as one transaction sees it: all reads are of one consistent state.
///
/// It comes from [`Coordination::tree`](crate::Coordination::tree). No method blocks. An operation
/// on a missing znode fails with [`ErrorCode::NoNode`].
#[derive(Clone, Copy)]
pub struct Tree<'t> {
    pub(super) tx: &'t Transaction<'t>,
    pub(super) indexes: &'t Indexes,
    pub(crate) caller: Caller<'t>,
}

impl<'t> Tree<'t> {
    pub(crate) fn new(tx: &'t Transaction<'t>, indexes: &'t Indexes) -> Self {
        Self { tx, indexes, caller: Caller::PROGRAM }
    }

    /// The same state, with the rights of a client.
    pub(crate) fn seen_by(self, caller: Caller<'t>) -> Self {
        Self { caller, ..self }
    }

    /// The log index of its snapshot.
    pub(crate) fn index(&self) -> quorate::Index {
        self.tx.snapshot()
    }

    /// The zxid of the newest write in this state.
    pub fn zxid(&self) -> Result<i64, Error> {
        Ok(self.head()?.zxid)
    }

    /// The size of the znode tree.
    pub fn totals(&self) -> Result<Totals, Error> {
        Ok(self.head()?.totals)
    }

    /// The Stat of a znode, if it exists.
    pub fn exists(&self, path: &str) -> Result<Option<Stat>, Error> {
        let Some(node) = self.find(path)? else { return Ok(None) };
        self.authorize(&node, Acl::READ)?;
        self.stat(&node).map(Some)
    }

    /// The data and Stat of a znode.
    pub fn get(&self, path: &str) -> Result<(Option<Vec<u8>>, Stat), Error> {
        let node = self.open(path, Acl::READ)?;
        Ok((node.data().map(<[u8]>::to_vec), self.stat(&node)?))
    }

    /// The names of a znode's children, in the order of their bytes.
    pub fn children(&self, path: &str) -> Result<Vec<String>, Error> {
        let mut names = Vec::new();
        self.each_child(&self.open(path, Acl::READ)?, |name| names.push(name.to_owned()))?;
        Ok(names)
    }

    /// The ACL and Stat of a znode.
    pub fn acl(&self, path: &str) -> Result<(Vec<Acl>, Stat), Error> {
        let node = self.open(path, Acl::READ | Acl::ADMIN)?;
        Ok((self.shown_acl(&node)?, self.stat(&node)?))
    }

    /// The number of znodes below a znode, at any depth.
    pub fn count_descendants(&self, path: &str) -> Result<i64, Error> {
        let node = self.open(path, Acl::READ)?;
        if node.handle().is_none() {
            return Ok(self.subtree(path)?.len() as i64 - 1);
        }
        let families = self.tx.cursor_of(&self.indexes.family)?;
        let below = families.text_prefix(&[], &path::below(node.path()))?.rows();
        let below = below.filter(|(_, family)| text(family, 0) != "/");
        let deeper: i64 = below.map(|row| i64::from(Family::stored(&row).children)).sum();
        Ok(i64::from(self.stat(&node)?.num_children) + deeper)
    }

    /// A znode and all its descendants, parents before children.
    pub fn subtree(&self, path: &str) -> Result<Vec<Znode>, Error> {
        let mut all = Vec::new();
        self.walk(path, |znode| {
            all.push(znode);
            Ok::<(), Error>(())
        })?;
        Ok(all)
    }

    /// Visits the znodes of [`Tree::subtree`] one by one, until `visit` fails.
    pub fn walk<E: From<Error>>(
        &self,
        path: &str,
        mut visit: impl FnMut(Znode) -> Result<(), E>,
    ) -> Result<(), E> {
        self.each_node(&self.open(path, Acl::READ)?, &mut |node| {
            self.authorize(node, Acl::READ)?;
            let family = self.family(node)?;
            visit(Znode {
                path: node.path().to_owned(),
                data: node.data().map(<[u8]>::to_vec),
                stat: family.stat(node.own),
                acl: self.shown_acl(node)?,
                lifetime: node.lifetime,
                children_created: family.created,
            })
        })
    }

    /// Makes the transaction's commit depend on a lock.
    ///
    /// If the lock is lost before the commit, the commit fails with a conflict, and the next
    /// attempt fails here. So a holder that was paused cannot write after its successor.
    ///
    /// # Errors
    ///
    /// [`Error::Fenced`] if the lock is lost; [`Error::NotSerializable`].
    pub fn check_fence(&self, fence: &Fence) -> Result<(), Error> {
        if self.tx.isolation() != Isolation::Serializable {
            return Err(Error::NotSerializable);
        }
        match self.find(&fence.path)? {
            Some(node) if node.own.czxid == fence.token => Ok(()),
            _ => Err(Error::Fenced { path: fence.path.clone(), token: fence.token }),
        }
    }

    pub(crate) fn head(&self) -> Result<Head, Error> {
        let found = self.tx.look_up(&self.indexes.head, &[Value::Signed(0)])?;
        Ok(found.map(Head::stored).unwrap_or_default())
    }

    /// Reads do not validate paths, and the empty path names the root, as in ZooKeeper.
    pub(super) fn find(&self, path: &str) -> Result<Option<Node<'t>>, Error> {
        let path = if path.is_empty() { "/" } else { path };
        let depth = path::depth(path);
        if path.len() > PATH_BYTES_MAX || depth > u16::MAX.into() {
            return Ok(None);
        }
        let found = self.tx.look_up(&self.indexes.node, &[depth.into(), path.into()])?;
        Ok(found.map(Node::stored).or_else(|| Node::built_in(path)))
    }

    /// A znode that exists, and on which the caller has one of `perms`.
    pub(crate) fn open(&self, path: &str, perms: i32) -> Result<Node<'t>, Error> {
        let node = self.find(path)?.ok_or_else(|| ErrorCode::NoNode.at(path))?;
        self.authorize(&node, perms)?;
        Ok(node)
    }

    pub(super) fn family(&self, node: &Node<'_>) -> Result<Family, Error> {
        if !node.has_family {
            let Stat { num_children: children, pzxid, .. } = node.own;
            return Ok(Family { children, pzxid, ..Family::default() });
        }
        let found = self.tx.look_up(&self.indexes.family, &[node.path().into()])?;
        let missing =
            || Error::Damaged(format!("the ZkFamily record of {:?} is missing", node.path()));
        found.as_ref().map(Family::stored).ok_or_else(missing)
    }

    pub(super) fn stat(&self, node: &Node<'_>) -> Result<Stat, Error> {
        Ok(self.family(node)?.stat(node.own))
    }

    pub(super) fn each_child(
        &self,
        parent: &Node<'_>,
        mut visit: impl FnMut(&str),
    ) -> Result<(), Error> {
        let below = path::below(parent.path());
        if parent.handle().is_none() {
            built_in_children(parent.path()).for_each(|child| visit(&child[below.len()..]));
        } else if parent.has_family {
            let depth = [(path::depth(parent.path()) + 1).into()];
            let children = self.tx.cursor_of(&self.indexes.node)?.text_prefix(&depth, &below)?;
            children.rows().for_each(|(_, child)| visit(&path_of(&child)[below.len()..]));
        }
        Ok(())
    }

    /// Visits `top` and its descendants level by level: each level is one range of the index.
    pub(super) fn each_node<E: From<Error>>(
        &self,
        top: &Node<'_>,
        visit: &mut dyn FnMut(&Node<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        visit(top)?;
        if top.handle().is_none() {
            let mut children = built_in_children(top.path()).filter_map(Node::built_in);
            return children.try_for_each(|child| self.each_node(&child, visit));
        }
        let below = path::below(top.path());
        let (mut depth, mut goes_deeper) = (path::depth(top.path()), top.has_family);
        while std::mem::take(&mut goes_deeper) {
            depth += 1;
            let cursor = self.tx.cursor_of(&self.indexes.node);
            let level = cursor.and_then(|cursor| cursor.text_prefix(&[depth.into()], &below));
            for node in level.map_err(Error::from)?.rows().map(Node::stored) {
                goes_deeper |= node.has_family;
                visit(&node)?;
            }
        }
        Ok(())
    }

    /// The paths of containers and TTL znodes that sort after `after`.
    pub(crate) fn mortals(&self, after: &str) -> Result<impl Iterator<Item = String> + 't, Error> {
        let cursor = self.tx.cursor_of(&self.indexes.mortal)?;
        let cursor = cursor.range(Bound::Excluded(&[after.into()]), Bound::Unbounded)?;
        Ok(cursor.rows().map(|(_, record)| text(&record, 0).to_owned()))
    }
}

impl fmt::Debug for Tree<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tree").field("snapshot", &self.tx.snapshot()).finish_non_exhaustive()
    }
}
