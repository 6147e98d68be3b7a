//! Two servers on one database, whose every step the test takes itself.

use quorate::forks::locks::Mutex;
use quorate::{Access, Database, DatabaseParams, Isolation};

use crate::acl::Acl;
use crate::clients::{Clients, ConnectionId, Outcome, Peer};
use crate::error::{Error, ErrorCode};
use crate::heartbeat::NodeState;
use crate::leader::{Leader, expiry, writes};
use crate::liveness::{Ledger, Sign};
use crate::options::{ServerOptions, TreeOptions};
use crate::tree::{Indexes, Rules, Tree, tree_dictionary};
use crate::wire::connect::Connect;
use crate::wire::jute::{Reader, Writer};
use crate::wire::request::{Create, Request};
use crate::znode::{CreateMode, EventKind};

pub(super) const HEARTBEAT_MS: u64 = 250;
pub(super) const TIMEOUT_MS: u64 = 4_000;

pub(super) struct Rig {
    database: Database,
    indexes: Indexes,
    pub(super) rules: Rules,
    ledger: Mutex<Ledger>,
    pub(super) term: u64,
    pub(super) now_ms: u64,
    pub(super) servers: [Clients; 2],
    accepted: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Client {
    pub(super) server: usize,
    pub(super) id: ConnectionId,
    pub(super) session: Connect,
}

/// A reply or an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub(super) xid: i32,
    pub(super) zxid: i64,
    pub(super) code: Option<ErrorCode>,
    pub(super) body: Vec<u8>,
}

pub(super) fn frames(bytes: &[u8]) -> Vec<Frame> {
    let (mut all, mut frames) = (Reader(bytes), Vec::new());
    while !all.is_empty() {
        let mut one = Reader(all.bytes().unwrap());
        let (xid, zxid, code) = (one.int().unwrap(), one.long().unwrap(), one.int().unwrap());
        frames.push(Frame { xid, zxid, code: ErrorCode::from_number(code), body: one.0.to_vec() });
    }
    frames
}

pub(super) fn framed(xid: i32, request: &Request<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.frame(|out| request.encode(out.int(xid)));
    bytes
}

pub(super) fn create(path: &str) -> Request<'_> {
    create_as(path, CreateMode::PERSISTENT)
}

pub(super) fn create_as(path: &str, mode: CreateMode) -> Request<'_> {
    Request::Create(Create::new(path, None, Acl::OPEN, mode))
}

pub(super) fn set<'a>(path: &'a str, data: &'a [u8]) -> Request<'a> {
    Request::SetData { path, data: Some(data), version: -1 }
}

pub(super) fn get(path: &str) -> Request<'_> {
    Request::GetData { path, watch: false }
}

pub(super) fn delete(path: &str) -> Request<'_> {
    Request::Delete { path, version: -1 }
}

pub(super) const WATCH_ALL: Request<'_> = Request::AddWatch { path: "/", mode: 1, since: None };

fn read<R>(database: &Database, indexes: &Indexes, body: impl FnOnce(Tree<'_>) -> R) -> R {
    let mut connection = database.connect().unwrap();
    body(Tree::new(&connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap(), indexes))
}

impl Rig {
    pub(super) fn new(change: impl FnOnce(&mut ServerOptions)) -> Self {
        let mut options = ServerOptions::default();
        change(&mut options);
        let database = Database::open("rig", tree_dictionary(), DatabaseParams::default()).unwrap();
        let indexes = Indexes::of(&database).unwrap();
        let server = |tree: Tree<'_>| Clients::new(options.clone(), &tree).unwrap();
        let ledger = |tree: Tree<'_>| Ledger::new(&TreeOptions::default(), 1, &tree);
        Self {
            servers: [(); 2].map(|()| read(&database, &indexes, server)),
            rules: NodeState::new(database.clone(), indexes, TreeOptions::default())
                .unwrap()
                .rules(),
            ledger: read(&database, &indexes, ledger).unwrap().into(),
            database,
            indexes,
            term: 1,
            now_ms: 0,
            accepted: 0,
        }
    }

    /// A rig with the default options, and one client of its first server.
    pub(super) fn with_client() -> (Self, Client) {
        let mut rig = Self::new(|_| {});
        let client = rig.connect(0);
        (rig, client)
    }

    pub(super) fn read<R>(&self, body: impl FnOnce(Tree<'_>) -> Result<R, Error>) -> R {
        read(&self.database, &self.indexes, body).unwrap()
    }

    pub(super) fn has(&self, path: &str) -> bool {
        self.read(|tree| tree.exists(path)).is_some()
    }

    pub(super) fn turn(&mut self, server: usize) {
        self.servers[server].common.now_ms = self.now_ms;
        read(&self.database, &self.indexes, |tree| self.servers[server].turn(&tree));
    }

    fn lead(&mut self, procedure: impl Fn(Leader<'_>) -> Result<Vec<u8>, Error>) -> Vec<u8> {
        self.ledger.lock().begin_call((0, self.term), self.now_ms);
        let (rules, time_ms, ledger) = (self.rules, self.now_ms as i64, &self.ledger);
        let answer = self.database.transact(Isolation::Serializable, |tx| {
            Ok(procedure(Leader { tree: Tree::new(tx, &self.indexes), rules, time_ms, ledger })?)
        });
        self.read(|tree| ledger.lock().look(&tree));
        answer.unwrap()
    }

    pub(super) fn run_call(&mut self, args: &[u8]) -> Outcome {
        Outcome::Done(self.lead(|leader| writes::run(leader, args)))
    }

    pub(super) fn tick(&mut self, due: &[String]) {
        self.tick_with(due, 0);
    }

    pub(super) fn tick_with(&mut self, due: &[String], unused_ms: i64) {
        let signs = self.servers.iter_mut().flat_map(|it| it.common.heard.drain(..));
        let heard: Vec<_> = signs.filter(|it| it.1 != Sign::Left).map(|it| it.0).collect();
        let args = expiry::arguments(HEARTBEAT_MS, &heard, due, unused_ms);
        self.lead(|leader| expiry::run(leader, &args));
    }

    /// Lets time pass, with its heartbeats and sweeps.
    pub(super) fn wait(&mut self, ms: u64) {
        for _ in 0..ms / HEARTBEAT_MS {
            self.now_ms += HEARTBEAT_MS;
            self.tick(&[]);
            self.settle();
            self.servers.iter_mut().for_each(|server| server.sweep(0));
        }
    }

    /// Runs one server until it has nothing left to do.
    pub(super) fn settle_one(&mut self, server: usize) {
        loop {
            self.turn(server);
            if let Some(args) = self.servers[server].next_call() {
                let outcome = self.run_call(&args);
                self.servers[server].complete(outcome);
            }
            if !self.servers[server].is_due() {
                return;
            }
        }
    }

    pub(super) fn settle(&mut self) {
        [0, 1, 0].into_iter().for_each(|server| self.settle_one(server));
    }

    pub(super) fn accept(&mut self, server: usize, is_linearizable: bool) -> Client {
        self.accepted += 1;
        let (id, address) = (self.accepted, "127.0.0.1:50000".parse().unwrap());
        let peer = Peer { address, is_linearizable, random: [[id as u8; 16]; 3] };
        self.servers[server].accept(id, &peer);
        Client { server, id, session: Connect::default() }
    }

    /// Sends a connect request. The client is returned with the reply, if there is one.
    pub(super) fn greet(&mut self, client: Client, asked: Connect) -> Option<Client> {
        let mut bytes = Vec::new();
        asked.encode_request(&mut bytes);
        self.feed(client, &bytes);
        self.settle();
        let session = Connect::decode_reply(self.take(client).get(4..)?).unwrap();
        Some(Client { session, ..client })
    }

    pub(super) fn connect_as(&mut self, server: usize, asked: Connect) -> Option<Client> {
        let client = self.accept(server, false);
        self.greet(client, asked)
    }

    pub(super) fn connect(&mut self, server: usize) -> Client {
        self.connect_as(server, Connect::default()).unwrap()
    }

    pub(super) fn feed(&mut self, client: Client, bytes: &[u8]) {
        self.servers[client.server].receive(client.id, bytes);
    }

    pub(super) fn send(&mut self, client: Client, request: &Request<'_>) {
        self.feed(client, &framed(1, request));
    }

    pub(super) fn state(&self, client: Client) -> &crate::clients::Connection {
        self.servers[client.server].get(client.id).unwrap()
    }

    pub(super) fn is_closed(&self, client: Client) -> bool {
        self.state(client).is_finished()
    }

    pub(super) fn take(&mut self, client: Client) -> Vec<u8> {
        let bytes = self.state(client).output().to_vec();
        self.servers[client.server].sent(client.id, bytes.len());
        bytes
    }

    /// All frames that the client gets if it reads until no more come.
    pub(super) fn drain(&mut self, client: Client) -> Vec<Frame> {
        let mut all = Vec::new();
        loop {
            self.settle();
            match self.take(client) {
                bytes if bytes.is_empty() => return all,
                bytes => all.extend(frames(&bytes)),
            }
        }
    }

    pub(super) fn ask(
        &mut self,
        client: Client,
        request: &Request<'_>,
    ) -> Result<Vec<u8>, ErrorCode> {
        self.send(client, request);
        let reply = self.drain(client).pop().ok_or(ErrorCode::ConnectionLoss)?;
        reply.code.map_or(Ok(reply.body), Err)
    }

    /// Sends requests that must succeed.
    #[track_caller]
    pub(super) fn must(&mut self, client: Client, requests: &[Request<'_>]) {
        for request in requests {
            assert_eq!(self.ask(client, request).err(), None, "operation {}", request.op());
        }
    }

    /// The events that wait for the client, like `Created /a`.
    pub(super) fn events(&mut self, client: Client) -> Vec<String> {
        let text = |frame: Frame| {
            let kind = EventKind::from_number(Reader(&frame.body).int().unwrap()).unwrap();
            format!("{kind:?} {}", Reader(&frame.body[8..]).text().unwrap())
        };
        self.drain(client).into_iter().filter(|frame| frame.xid == -1).map(text).collect()
    }
}

impl Drop for Rig {
    /// Every test also checks the tree, and that closed connections leave nothing behind.
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        self.read(|tree| tree.check());
        for server in &mut self.servers {
            (1..=self.accepted).for_each(|id| server.remove(id));
            assert_eq!(server.common.load, Default::default());
            assert_eq!(server.common.watches.counts(), (0, 0, 0));
            assert!(server.common.sessions.is_empty() && server.stalled.is_empty());
        }
    }
}
