//! The operations of a session: each builds a request and reads its reply, for both links.

use std::sync::Arc;

use super::Session;
use super::table::{Kind, WatchId};
use super::watch::{Queue, Watch, WatchMode};
use crate::acl::{Acl, Id};
use crate::error::{Error, ErrorCode};
use crate::path;
use crate::wire::jute::{Malformed, Reader};
use crate::wire::request::{Create, Request};
use crate::znode::{CreateMode, Lifetime, Stat, Znode};

/// The ACL of a folder: a container that a lock or a semaphore has created. No Stat shows that, so
/// the second entry, which permits nothing, is its mark. Python's recipes use the same.
const FOLDER_ACL: &[Acl] =
    &[Acl { perms: Acl::ALL, id: Id::ANYONE }, Acl { perms: 0, id: Id::ANYONE }];

/// A znode and all its descendants at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subtree {
    /// The moment. [`Session::watch_since`] goes on from it.
    pub zxid: i64,
    /// The znodes, parents before children.
    pub znodes: Vec<Znode>,
}

type Data = (Option<Vec<u8>>, Stat);
type Children = (Vec<String>, Stat);

impl Session {
    /// Creates a znode and returns its path, with the sequence number if it has one.
    pub fn create(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        mode: CreateMode,
    ) -> Result<(String, Stat), Error> {
        // The name of a sequential znode may be its number alone.
        let whole = if mode.is_sequential { &format!("{path}0") } else { path };
        path::validate(whole).map_err(|_| ErrorCode::BadArguments.at(path))?;
        let request = Request::Create(Create::new(path, data, acl, mode));
        let (_, body) = self.send(&request, path, None)?;
        let mut reader = Reader(&body);
        Ok((reader.text()?.to_owned(), reader.stat()?))
    }

    /// Creates the missing znodes of a path, empty and with `acl`. Znodes that a lock has created
    /// stay from now on.
    pub fn ensure_path(&self, path: &str, acl: &[Acl]) -> Result<(), Error> {
        each_missing(path, |next| {
            let is_new = self.create_once(next, b"", acl, CreateMode::PERSISTENT)?;
            self.keep(if is_new { path::parent(next) } else { next })
        })
    }

    /// Creates the missing znodes of a lock's path as folders, which end after their last child. A
    /// parent at the top level is persistent.
    pub(crate) fn ensure_folder(&self, path: &str, data: &[u8]) -> Result<(), Error> {
        each_missing(path, |next| {
            let (data, acl, mode) = match next {
                _ if next == path => (data, FOLDER_ACL, CreateMode::PROVISIONAL),
                _ if path::parent(next) == "/" => (&[][..], Acl::OPEN, CreateMode::PERSISTENT),
                _ => (&[][..], FOLDER_ACL, CreateMode::PROVISIONAL),
            };
            self.create_once(next, data, acl, mode).map(drop)
        })
    }

    /// Lets a folder and the folders above it stay, which they do once their ACL is set.
    pub(crate) fn keep(&self, mut path: &str) -> Result<(), Error> {
        while path != "/" {
            let set = match self.acl(path) {
                Ok((acl, stat)) if acl == FOLDER_ACL => {
                    self.set_acl(path, Acl::OPEN, stat.aversion)
                }
                Err(error) if error.code() != Some(ErrorCode::NoAuth) => return Err(error),
                _ => break,
            };
            // These two mean that another client has set the ACL.
            if let Err(error) = set
                && !matches!(error.code(), Some(ErrorCode::BadVersion | ErrorCode::NoAuth))
            {
                return Err(error);
            }
            path = path::parent(path);
        }
        Ok(())
    }

    /// False if the znode exists.
    fn create_once(
        &self,
        path: &str,
        data: &[u8],
        acl: &[Acl],
        mode: CreateMode,
    ) -> Result<bool, Error> {
        let Err(error) = self.create(path, Some(data), acl, mode) else { return Ok(true) };
        match error.code() {
            Some(ErrorCode::NodeExists) => Ok(false),
            // The parent's ACL is checked before the znode's existence.
            Some(ErrorCode::NoAuth) if self.exists(path)?.is_some() => Ok(false),
            _ => Err(error),
        }
    }

    /// Sets the data of a znode that has `version`, or any with
    /// [`ANY_VERSION`](crate::ANY_VERSION).
    pub fn set(&self, path: &str, data: Option<&[u8]>, version: i32) -> Result<Stat, Error> {
        self.ask(&Request::SetData { path, data, version }, path, None, |reader| reader.stat())
    }

    /// Deletes a znode without children that has `version`.
    pub fn delete(&self, path: &str, version: i32) -> Result<(), Error> {
        self.ask(&Request::Delete { path, version }, path, None, |_| Ok(()))
    }

    /// Sets the ACL of a znode whose ACL has `version`.
    pub fn set_acl(&self, path: &str, acl: &[Acl], version: i32) -> Result<Stat, Error> {
        let request = Request::SetAcl { path, acl: acl.into(), version };
        self.ask(&request, path, None, |reader| reader.stat())
    }

    /// The ACL and Stat of a znode.
    pub fn acl(&self, path: &str) -> Result<(Vec<Acl>, Stat), Error> {
        self.ask(&Request::GetAcl { path }, path, None, |it| Ok((it.acl()?.into(), it.stat()?)))
    }

    /// The data and Stat of a znode.
    pub fn get(&self, path: &str) -> Result<Data, Error> {
        self.read_data(path, None)
    }

    /// [`Session::get`], with a one-time watch for the znode's next data or its deletion.
    pub fn get_watched(&self, path: &str) -> Result<(Data, Watch), Error> {
        self.watching(path, Kind::Data, |watch| self.read_data(path, watch))
    }

    /// The Stat of a znode, if it exists.
    pub fn exists(&self, path: &str) -> Result<Option<Stat>, Error> {
        self.read_stat(path, None)
    }

    /// [`Session::exists`], with a one-time watch for the znode's creation, data or deletion.
    pub fn exists_watched(&self, path: &str) -> Result<(Option<Stat>, Watch), Error> {
        self.watching(path, Kind::Absent, |watch| self.read_stat(path, watch))
    }

    /// The names of a znode's children, and its Stat.
    pub fn children(&self, path: &str) -> Result<Children, Error> {
        self.read_children(path, None)
    }

    /// [`Session::children`], with a one-time watch for other children or the znode's deletion.
    pub fn children_watched(&self, path: &str) -> Result<(Children, Watch), Error> {
        self.watching(path, Kind::Children, |watch| self.read_children(path, watch))
    }

    /// The paths of this session's ephemeral znodes that begin with `prefix`.
    pub fn ephemerals(&self, prefix: &str) -> Result<Vec<String>, Error> {
        self.ask(&Request::GetEphemerals { prefix }, "/", None, texts)
    }

    /// A consistent snapshot of a subtree. One above 64 MiB is refused with
    /// [`ErrorCode::Marshalling`]; [`Tree::walk`](crate::Tree::walk) has no such limit.
    pub fn subtree(&self, path: &str) -> Result<Subtree, Error> {
        path::validate(path)?;
        let (zxid, body) = self.send(&Request::GetSubtree { path }, path, None)?;
        let (mut reader, mut znodes) = (Reader(&body), Vec::new());
        while !reader.is_empty() {
            znodes.push(znode(&mut reader)?);
        }
        Ok(Subtree { zxid, znodes })
    }

    /// Lets later reads see every write that any node has acknowledged. Returns the leader's zxid.
    pub fn sync(&self) -> Result<i64, Error> {
        Ok(self.send(&Request::Sync { path: "/" }, "/", None)?.0)
    }

    /// Proves an identity for the rest of the session. The scheme is `digest`, with the credentials
    /// `user:password`: at most 128 of up to 960 bytes. Others are [`ErrorCode::AuthFailed`].
    pub fn add_auth(&self, scheme: &str, credentials: &[u8]) -> Result<(), Error> {
        if scheme != "digest" {
            return Err(ErrorCode::AuthFailed.at("/"));
        }
        self.0.shared.lock().prove(credentials)?;
        self.send(&Request::Auth { scheme, credentials }, "/", None).map(drop)
    }

    /// Reports each change from now on, once and in order, also across interruptions. The znode
    /// need not exist.
    pub fn watch(&self, path: &str, mode: WatchMode) -> Result<Watch, Error> {
        self.add_watch(path, mode, None)
    }

    /// [`Session::watch`], beginning with the first change after `zxid`.
    ///
    /// # Errors
    ///
    /// [`Error::TooOld`] if the journal does not reach back to `zxid`, or no write had it.
    pub fn watch_since(&self, path: &str, mode: WatchMode, zxid: i64) -> Result<Watch, Error> {
        let attempt = || match self.add_watch(path, mode, Some(zxid)) {
            Err(error) if error.code() == Some(ErrorCode::BadVersion) => {
                Err(Error::TooOld { zxid })
            }
            result => result,
        };
        match attempt() {
            // The zxid may come from a node that is ahead of this one.
            Err(Error::TooOld { .. }) => self.sync().and_then(|_| attempt()),
            result => result,
        }
    }

    fn add_watch(&self, path: &str, mode: WatchMode, since: Option<i64>) -> Result<Watch, Error> {
        let request = Request::AddWatch { path, mode: mode as i32, since };
        Ok(self.watching(path, Kind::Lasting(mode), |watch| self.send(&request, path, watch))?.1)
    }

    fn read_data(&self, path: &str, watch: Option<WatchId>) -> Result<Data, Error> {
        let request = Request::GetData { path, watch: watch.is_some() };
        self.ask(&request, path, watch, |it| Ok((it.buffer()?.map(<[u8]>::to_vec), it.stat()?)))
    }

    fn read_stat(&self, path: &str, watch: Option<WatchId>) -> Result<Option<Stat>, Error> {
        let request = Request::Exists { path, watch: watch.is_some() };
        match self.ask(&request, path, watch, |reader| reader.stat()) {
            Err(error) if error.code() == Some(ErrorCode::NoNode) => Ok(None),
            result => result.map(Some),
        }
    }

    fn read_children(&self, path: &str, watch: Option<WatchId>) -> Result<Children, Error> {
        let request = Request::GetChildren { path, watch: watch.is_some(), with_stat: true };
        self.ask(&request, path, watch, |reader| Ok((texts(reader)?, reader.stat()?)))
    }

    fn watching<T>(
        &self,
        path: &str,
        kind: Kind,
        ask: impl FnOnce(Option<WatchId>) -> Result<T, Error>,
    ) -> Result<(T, Watch), Error> {
        path::validate(path)?;
        let (shared, queue) = (Arc::clone(&self.0.shared), Queue::new(path));
        let id = shared.lock().table.insert(kind, Arc::clone(&queue));
        let id = id.ok_or_else(|| ErrorCode::QuotaExceeded.at(path))?;
        let watch = Watch { queue, entry: Some((shared, id)) };
        Ok((ask(Some(id))?, watch))
    }

    fn ask<T>(
        &self,
        request: &Request<'_>,
        path: &str,
        watch: Option<WatchId>,
        decode: impl FnOnce(&mut Reader<'_>) -> Result<T, Malformed>,
    ) -> Result<T, Error> {
        path::validate(path)?;
        Ok(decode(&mut Reader(&self.send(request, path, watch)?.1))?)
    }

    pub(super) fn send(
        &self,
        request: &Request<'_>,
        path: &str,
        watch: Option<WatchId>,
    ) -> Result<(i64, Vec<u8>), Error> {
        self.0.ask(request, path, watch, self.0.shared.options.request_limit, self.1)
    }
}

fn texts(reader: &mut Reader<'_>) -> Result<Vec<String>, Malformed> {
    reader.list(|reader| reader.text().map(String::from))
}

fn znode(reader: &mut Reader<'_>) -> Result<Znode, Malformed> {
    Ok(Znode {
        path: reader.text()?.to_owned(),
        data: reader.buffer()?.map(<[u8]>::to_vec),
        stat: reader.stat()?,
        acl: reader.acl()?.into(),
        lifetime: match reader.long()? {
            0 => Lifetime::Persistent,
            -1 => Lifetime::Ephemeral,
            -2 => Lifetime::Container,
            ttl_ms => Lifetime::Ttl(ttl_ms),
        },
        children_created: reader.int()?,
    })
}

/// Runs `create` for `path`, and before that for each parent that it finds missing.
fn each_missing(path: &str, create: impl Fn(&str) -> Result<(), Error>) -> Result<(), Error> {
    let mut missing = vec![path];
    while let Some(&next) = missing.last().filter(|next| **next != "/") {
        match create(next) {
            Ok(()) => _ = missing.pop(),
            Err(error) if error.code() == Some(ErrorCode::NoNode) => {
                missing.push(path::parent(next))
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
