//! A node's heartbeat: the thread that reports living sessions to the leader, watches the node's
//! role and memory, and on the leader looks for znodes that are due.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::task::{Wake, Waker};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use quorate::{BeginError, CallError, Connection, Database, Phase};
use tracing::{debug, warn};

use crate::coordination::unix_ms;
use crate::error::Error;
use crate::leader::call::Call;
use crate::leader::{TICK, expiry, writes};
use crate::options::TreeOptions;
use crate::tree::{Indexes, Rules, Tree};

/// The tree stops growing at this share of the database's memory, so that clients can still
/// connect and delete.
const FULL_PERCENT: u64 = 95;

/// The most containers and TTL znodes that one heartbeat looks at.
const MORTALS_PER_BEAT: usize = 5_000;

/// The role of a node, in ZooKeeper's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// The database has no other nodes.
    Standalone,
    /// The node leads.
    Leader,
    /// The node votes and follows.
    Follower,
    /// The node has rank 0.
    Observer,
    /// The node has no quorum, or has left its cluster.
    CutOff,
}

/// The state that the heartbeat shares with the servers and sessions of its node.
pub(crate) struct NodeState {
    pub(crate) database: Database,
    pub(crate) indexes: Indexes,
    pub(crate) options: TreeOptions,
    mode: Mutex<Mode>,
    heard: Mutex<HashSet<i64>>,
    unconfirmed_since: Mutex<Option<Instant>>,
    is_full: AtomicBool,
    allowed_bytes: AtomicU64,
    is_stopped: AtomicBool,
}

impl NodeState {
    pub(crate) fn new(database: Database, indexes: Indexes, options: TreeOptions) -> Self {
        Self {
            mode: Mutex::new(mode_of(&database)),
            allowed_bytes: AtomicU64::new(database.statistics().allowed_bytes),
            database,
            indexes,
            options,
            heard: Mutex::default(),
            unconfirmed_since: Mutex::default(),
            is_full: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
        }
    }

    pub(crate) fn mode(&self) -> Mode {
        *self.mode.lock()
    }

    /// Notes signs of life for the next heartbeat.
    pub(crate) fn hear(&self, sessions: impl IntoIterator<Item = i64>) {
        self.heard.lock().extend(sessions);
    }

    /// How long signs of life have been waiting for the leader to confirm them. At half of its
    /// timeout a session must be told that it is in danger, before the leader can end it.
    pub(crate) fn unconfirmed_for(&self) -> Duration {
        self.unconfirmed_since.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }

    pub(crate) fn rules(&self) -> Rules {
        // The journal grows even in a full tree, so it must fit into half of the reserve.
        let journal_room = self.allowed_bytes.load(Relaxed) / 200 * (100 - FULL_PERCENT);
        Rules {
            allows_ttl: self.options.allows_ttl,
            allows_ephemerals: true,
            enforces_quotas: self.options.enforces_quotas,
            is_full: self.is_full.load(Relaxed),
            max_ephemerals: self.options.max_ephemerals.into(),
            max_sessions: self.options.max_sessions.into(),
            journal_bytes: journal_room.min(self.options.journal_bytes.into()) as i64,
        }
    }

    fn look_at_database(&self) {
        let mode = mode_of(&self.database);
        *self.mode.lock() = mode;
        let statistics = self.database.statistics();
        self.allowed_bytes.store(statistics.allowed_bytes, Relaxed);
        let is_full = statistics.used_bytes > statistics.allowed_bytes / 100 * FULL_PERCENT;
        if !self.is_full.swap(is_full, Relaxed) && is_full {
            warn!(
                allowed_bytes = statistics.allowed_bytes,
                "the database is nearly full, so the tree refuses to grow; delete znodes or give \
                 the database more memory"
            );
        }
    }
}

fn mode_of(database: &Database) -> Mode {
    let Some(status) = database.cluster_status() else { return Mode::Standalone };
    let own = status.members.iter().find(|member| member.info.node_id == status.node_id);
    if !status.quorum || status.phase != Phase::Member {
        Mode::CutOff
    } else if status.leader == Some(status.node_id) {
        Mode::Leader
    } else if own.is_some_and(|own| own.info.qrank == 0) {
        Mode::Observer
    } else {
        Mode::Follower
    }
}

/// A waker that unparks the calling thread.
pub(crate) fn thread_waker() -> Waker {
    struct Unpark(Thread);
    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }
    Arc::new(Unpark(thread::current())).into()
}

/// The running thread. Dropping this ends it and waits for that.
pub(crate) struct Heartbeat {
    node: Arc<NodeState>,
    thread: Option<JoinHandle<()>>,
}

impl Heartbeat {
    pub(crate) fn start(node: &Arc<NodeState>) -> Result<Self, Error> {
        let beats = Beats {
            node: Arc::clone(node),
            connection: node.connect()?,
            count: 0,
            search: Search { began: Instant::now(), after: None },
            has_warned: false,
        };
        let thread = thread::Builder::new().name("quorate-heartbeat".into()).spawn(|| beats.run());
        let thread = thread.map_err(Error::io("starting the heartbeat's thread"))?;
        Ok(Self { node: Arc::clone(node), thread: Some(thread) })
    }
}

impl Drop for Heartbeat {
    fn drop(&mut self) {
        self.node.is_stopped.store(true, Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            let _ = thread.join(); // a panic there was reported when it happened
        }
    }
}

struct Beats {
    node: Arc<NodeState>,
    connection: Connection,
    count: u64,
    search: Search,
    has_warned: bool,
}

/// A tick under way, and the sessions that it reports.
struct Tick {
    call: Call,
    heard: Vec<i64>,
    began: Instant,
}

impl Beats {
    fn run(mut self) {
        let (waker, mut next_beat, mut tick) = (thread_waker(), Instant::now(), None);
        while !self.node.is_stopped.load(Relaxed) {
            if Instant::now() >= next_beat {
                next_beat = Instant::now() + self.node.options.heartbeat;
                self.node.look_at_database();
                tick = tick.or_else(|| self.next_tick());
            }
            if let Some(Tick { call, heard, began }) = &mut tick
                && let Some(outcome) = call.poll(&self.node.database, &waker)
            {
                self.settle(outcome.err(), heard, *began);
                tick = None;
            }
            let until_beat = next_beat.saturating_duration_since(Instant::now());
            let pause = tick.as_ref().and_then(|tick| tick.call.pause());
            thread::park_timeout(pause.map_or(until_beat, |pause| pause.min(until_beat)));
        }
    }

    /// A tree without sessions causes no calls, and so no writes to a disk.
    fn next_tick(&mut self) -> Option<Tick> {
        let Self { node, connection, search, count, .. } = self;
        *count += 1;
        let leads = matches!(node.mode(), Mode::Leader | Mode::Standalone);
        let looked = node.read(connection, |tree| {
            let due = if leads { search.go_on(&tree, &node.options)? } else { Vec::new() };
            Ok::<_, Error>((tree.needs_ticks()?, due))
        });
        if let Err(Error::Database(error)) = &looked
            && matches!(**error, quorate::Error::Begin(BeginError::Closed))
        {
            node.is_stopped.store(true, Relaxed);
            return None;
        }
        let looked =
            looked.inspect_err(|error| warn!(%error, "the heartbeat cannot read the tree"));
        let (is_needed, due) = looked.unwrap_or_default();
        let heard: Vec<i64> = node.heard.lock().drain().collect();
        // Followers keep the leader's clock going too, in case the leader has no heartbeat.
        let has_turn = leads || count.is_multiple_of(expiry::GAP_HEARTBEATS);
        if !heard.is_empty() {
            node.unconfirmed_since.lock().get_or_insert_with(Instant::now);
        } else if due.is_empty() && !(is_needed && has_turn) {
            return None;
        }
        let heartbeat_ms = node.options.heartbeat.as_millis() as u64;
        let args =
            expiry::arguments(heartbeat_ms, &heard, &due, node.options.unused_container_ms());
        Some(Tick { call: Call::new(TICK, node.rules(), args), heard, began: Instant::now() })
    }

    fn settle(&mut self, error: Option<CallError>, heard: &[i64], began: Instant) {
        let Some(error) = error else {
            let has_more = !self.node.heard.lock().is_empty();
            *self.node.unconfirmed_since.lock() = has_more.then_some(began);
            self.has_warned = false;
            return;
        };
        self.node.hear(heard.iter().copied());
        if error == CallError::Stopped || std::mem::replace(&mut self.has_warned, true) {
            debug!(%error, "the heartbeat does not reach the leader");
        } else if matches!(error, CallError::UnknownProcedure { .. }) {
            warn!("the leader has not attached the tree; call Coordination::attach on every node");
        } else {
            warn!(%error, "the heartbeat does not reach the leader");
        }
    }
}

/// The search for due znodes. It reads a local snapshot, piece by piece, so it delays no write.
struct Search {
    began: Instant,
    /// The last path that was looked at, while a search is under way.
    after: Option<String>,
}

impl Search {
    fn go_on(&mut self, tree: &Tree<'_>, options: &TreeOptions) -> Result<Vec<String>, Error> {
        if self.after.is_none() && self.began.elapsed() >= options.collect_interval {
            *self = Self { began: Instant::now(), after: Some(String::new()) };
        }
        let Some(after) = self.after.take() else { return Ok(Vec::new()) };
        let (mut due, mut bytes, time_ms) = (Vec::new(), 0, unix_ms());
        for (count, path) in (1..).zip(tree.mortals(&after)?) {
            if tree.is_due(&path, time_ms, options.unused_container_ms())? {
                bytes += path.len();
                due.push(path.clone());
            }
            if count == MORTALS_PER_BEAT || bytes >= writes::CALL_BYTES {
                self.after = Some(path);
                break;
            }
        }
        Ok(due)
    }
}
