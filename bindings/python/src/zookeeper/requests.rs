//! Operations on znodes as Python names them, done by a session or in a transaction. Their answers
//! are plain tuples, to which `quorate.zookeeper` gives names.

use std::time::Duration;

use pyo3::prelude::*;
use quorate_coordination::{
    Acl, Coordination, CreateMode, Error, ErrorCode, Fence, Id, Lifetime, Op, OpResult, Session,
    Stat, Watch, WatchMode, Znode,
};

use super::no_tree;
use crate::errors::OrRaise;
use crate::transaction::Transaction;
use crate::waiting::limit_of;

type PlainAcl = Vec<(i32, (String, String))>;
type PlainStat = (i64, i64, i64, i64, i32, i32, i32, i64, i32, i32, i64);
type PlainZnode = (String, Option<Vec<u8>>, PlainStat, PlainAcl);

/// Has the fields of `Request` in `_znodes.py`.
#[derive(FromPyObject)]
pub(crate) struct Request {
    op: String,
    path: String,
    data: Option<Vec<u8>>,
    version: i32,
    #[pyo3(from_py_with = acl_of)]
    acl: Vec<Acl>,
    #[pyo3(from_py_with = mode_of)]
    mode: CreateMode,
    zxid: Option<i64>,
    watch: bool,
    #[pyo3(from_py_with = limit_in_seconds)]
    limit: Option<Duration>,
}

fn limit_in_seconds(given: &Bound<'_, PyAny>) -> PyResult<Option<Duration>> {
    given.extract::<Option<f64>>()?.map(|seconds| limit_of(given.py(), seconds)).transpose()
}

fn acl_of(given: &Bound<'_, PyAny>) -> PyResult<Vec<Acl>> {
    let Some(acl) = given.extract::<Option<PlainAcl>>()? else { return Ok(Acl::OPEN.into()) };
    Ok(acl.iter().map(|(perms, (scheme, name))| Acl::new(*perms, Id::new(scheme, name))).collect())
}

fn mode_of(given: &Bound<'_, PyAny>) -> PyResult<CreateMode> {
    let (ephemeral, container, ttl_ms, sequence) = given.extract()?;
    let mut mode = CreateMode::new(match (ephemeral, container, ttl_ms) {
        (true, _, _) => Lifetime::Ephemeral,
        (_, true, _) => Lifetime::Container,
        (_, _, Some(ttl_ms)) => Lifetime::Ttl(ttl_ms),
        _ => Lifetime::Persistent,
    });
    mode.is_sequential = sequence;
    Ok(mode)
}

#[derive(IntoPyObject)]
pub(crate) enum Answer {
    Done(bool),
    Zxid(i64),
    Stat(Option<PlainStat>),
    Created(String, PlainStat),
    Data(Option<Vec<u8>>, PlainStat),
    Children(Vec<String>, PlainStat),
    Acl(PlainAcl, PlainStat),
    Subtree(i64, Vec<PlainZnode>),
}

fn plain(stat: Stat) -> PlainStat {
    let Stat { czxid, mzxid, ctime, mtime, version, cversion, aversion, pzxid, .. } = stat;
    let Stat { ephemeral_owner: owner, data_length: length, num_children: children, .. } = stat;
    (czxid, mzxid, ctime, mtime, version, cversion, aversion, owner, length, children, pzxid)
}

fn plain_acl(acl: Vec<Acl>) -> PlainAcl {
    acl.into_iter().map(|it| (it.perms, (it.id.scheme.into(), it.id.name.into()))).collect()
}

fn done((): ()) -> Answer {
    Answer::Done(true)
}

fn stat(stat: impl Into<Option<Stat>>) -> Answer {
    Answer::Stat(stat.into().map(plain))
}

fn created((path, stat): (String, Stat)) -> Answer {
    Answer::Created(path, plain(stat))
}

fn content((data, stat): (Option<Vec<u8>>, Stat)) -> Answer {
    Answer::Data(data, plain(stat))
}

fn children((names, stat): (Vec<String>, Stat)) -> Answer {
    Answer::Children(names, plain(stat))
}

fn rights((acl, stat): (Vec<Acl>, Stat)) -> Answer {
    Answer::Acl(plain_acl(acl), plain(stat))
}

fn subtree(zxid: i64, znodes: Vec<Znode>) -> Answer {
    let one = |znode: Znode| (znode.path, znode.data, plain(znode.stat), plain_acl(znode.acl));
    Answer::Subtree(zxid, znodes.into_iter().map(one).collect())
}

type Watched = (Answer, Option<Watch>);

fn watched<T>(answer: fn(T) -> Answer, (value, watch): (T, Watch)) -> Watched {
    (answer(value), Some(watch))
}

impl Request {
    /// Whether a session within the process answers it at once.
    pub(super) fn is_quick(&self) -> bool {
        matches!(&*self.op, "get" | "exists" | "children" | "acl")
    }

    pub(super) fn in_session(&self, session: &Session) -> Result<Watched, Error> {
        let Self { ref path, ref acl, version, mode, watch, .. } = *self;
        let hurried = self.limit.map(|limit| session.hurried(limit));
        let (session, data) = (hurried.as_ref().unwrap_or(session), self.data.as_deref());
        let lasting = |mode| match self.zxid {
            Some(zxid) => session.watch_since(path, mode, zxid),
            None => session.watch(path, mode),
        };
        let answer = match &*self.op {
            "get" if watch => return Ok(watched(content, session.get_watched(path)?)),
            "exists" if watch => return Ok(watched(stat, session.exists_watched(path)?)),
            "children" if watch => return Ok(watched(children, session.children_watched(path)?)),
            "persistent" => return Ok((done(()), Some(lasting(WatchMode::Persistent)?))),
            "recursive" => return Ok((done(()), Some(lasting(WatchMode::Recursive)?))),
            "get" => session.get(path).map(content),
            "exists" => session.exists(path).map(stat),
            "children" => session.children(path).map(children),
            "acl" => session.acl(path).map(rights),
            "subtree" => session.subtree(path).map(|all| subtree(all.zxid, all.znodes)),
            "create" => session.create(path, data, acl, mode).map(created),
            "folder" => session.create(path, data, acl, CreateMode::PROVISIONAL).map(created),
            "set" => session.set(path, data, version).map(stat),
            "set_acl" => session.set_acl(path, acl, version).map(stat),
            "delete" => session.delete(path, version).map(done),
            "sync" => session.sync().map(Answer::Zxid),
            _ => Err(ErrorCode::Unimplemented.at(path)),
        };
        Ok((answer?, None))
    }

    fn in_transaction(
        &self,
        coordination: &Coordination,
        tx: &quorate::Transaction<'_>,
    ) -> Result<Answer, Error> {
        let Self { ref path, ref acl, version, mode, .. } = *self;
        let (data, tree) = (self.data.as_deref(), coordination.tree(tx));
        match &*self.op {
            "get" => tree.get(path).map(content),
            "exists" => tree.exists(path).map(stat),
            "children" => {
                Ok(children((tree.children(path)?, tree.exists(path)?.unwrap_or_default())))
            }
            "acl" => tree.acl(path).map(rights),
            "subtree" => Ok(subtree(tree.zxid()?, tree.subtree(path)?)),
            "fence" => tree.check_fence(&Fence::new(path, self.zxid.unwrap_or(-1))).map(done),
            op => coordination.write(tx, |writer| match op {
                "create" => writer.create(path, data, acl, mode).map(created),
                "set" => writer.set(path, data, version).map(stat),
                "set_acl" => writer.set_acl(path, acl, version).map(stat),
                "delete" => writer.delete(path, version).map(done),
                _ => Err(ErrorCode::Unimplemented.at(path)),
            }),
        }
    }

    fn as_op(&self) -> Result<Op<'_>, Error> {
        let Self { ref path, ref data, ref acl, version, mode, .. } = *self;
        match &*self.op {
            "create" => Ok(Op::create(path, data.as_deref(), acl, mode)),
            "set" => Ok(Op::set(path, data.as_deref(), version)),
            "delete" => Ok(Op::delete(path, version)),
            "check" => Ok(Op::check(path, version)),
            _ => Err(ErrorCode::Unimplemented.at(path)),
        }
    }
}

pub(super) fn multi(session: &Session, requests: &[Request]) -> Result<Vec<Answer>, Error> {
    let ops = requests.iter().map(Request::as_op).collect::<Result<Vec<_>, _>>()?;
    let answer = |result| match result {
        OpResult::Created(path, new) => created((path, new)),
        OpResult::Set(new) => stat(new),
        _ => done(()),
    };
    Ok(session.multi(&ops)?.into_iter().map(answer).collect())
}

/// Does a request in a transaction.
#[pyfunction]
pub(crate) fn ask_tree(
    py: Python<'_>,
    transaction: &Transaction,
    request: Request,
) -> PyResult<Answer> {
    let database = transaction.database.get();
    super::attach_guest(py, database)?;
    let answer = transaction.inside(py, |tx| {
        database.tree.read().as_ref().map(|it| request.in_transaction(&it.coordination, tx))
    })?;
    answer.ok_or_else(|| no_tree(py, database))?.or_raise(py)
}

/// The name of the identity that `user:password` proves.
#[pyfunction]
pub(crate) fn digest(credentials: &str) -> String {
    Id::digest(credentials.as_bytes()).name.into()
}
