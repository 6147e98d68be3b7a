//! A node's heartbeat: the thread that keeps the [ledger](crate::liveness) of living sessions,
//! watches the node's role and memory, and on the leader ends the sessions and znodes that are due.
//! It also ends the sessions of the node's guests that have [ended](crate::guest::departures).
//! On a [guest](crate::guest) the thread only relays signs of life.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Wake, Waker};
use std::thread::{self, JoinHandle, Thread};
use std::time::{Duration, Instant};

use quorate::forks::locks::Mutex;
use quorate::{
    Access, BeginError, CallError, ClusterMember, ClusterStatus, Connection, Database, Isolation,
    NodeId, Phase, StorageState,
};
use tracing::{debug, warn};

use crate::error::Error;
use crate::guest::Relay;
use crate::guest::departures::{Claims, Closing};
use crate::leader::call::Call;
use crate::leader::{TICK, expiry, writes};
use crate::liveness::{GAP_HEARTBEATS, Ledger, Member, Patience, Sign, View};
use crate::options::TreeOptions;
use crate::session::random;
use crate::tree::{Indexes, Rules, Tree};

/// The tree stops growing at this share of the database's memory, so that clients can still
/// connect and delete.
const FULL_PERCENT: u64 = 95;

/// The most containers and TTL znodes that one heartbeat looks at.
const MORTALS_PER_BEAT: usize = 5_000;

/// The guests' claims are checked after so many heartbeats.
const CLAIMS_HEARTBEATS: u64 = 64;

/// The topic of the ledgers' posts. It ends with the version of their format.
const TOPIC: &str = "quorate.tree.sessions.1";

/// The news of a slow disk reaches every node's status within this time.
const HEALTH_DELAY: Duration = Duration::from_secs(1);

/// The attached trees of this process. A database may be attached more than once, as by two calls
/// of `serve_zookeeper`, and its node must have one ledger all the same.
static ATTACHED: Mutex<Vec<Weak<NodeState>>> = Mutex::new(Vec::new());

/// The role of a node, in ZooKeeper's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mode {
    /// The database has no other nodes.
    Standalone,
    /// The node is the leader.
    Leader,
    /// The node votes and follows.
    Follower,
    /// The node has rank 0, or the database is a guest.
    Observer,
    /// The node has no quorum, or has left its cluster. Slow disks count as a lost quorum only
    /// after [`TreeOptions::stall_limit`]. A guest is cut off while its status has a problem.
    CutOff,
}

/// A node's ledger, with the clock by which it is kept.
pub(crate) struct Timekeeper {
    pub(crate) ledger: Mutex<Ledger>,
    /// The node's role and rules at its last heartbeat.
    pub(crate) for_guests: Mutex<Option<(Mode, Rules)>>,
    pub(crate) claims: Mutex<Claims>,
    start: Instant,
}

impl Timekeeper {
    fn new(database: &Database, indexes: &Indexes, options: &TreeOptions) -> Result<Self, Error> {
        let mut connection = database.connect_internal().map_err(Error::database)?;
        let tx =
            connection.begin(Access::ReadOnly, Isolation::Snapshot).map_err(Error::database)?;
        let run = u128::from_be_bytes(random()?) as i64;
        let ledger = Ledger::new(options, run, &Tree::new(&tx, indexes))?;
        Ok(Self {
            ledger: Mutex::new(ledger),
            for_guests: Mutex::default(),
            claims: Mutex::default(),
            start: Instant::now(),
        })
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.start.elapsed().as_millis() as u64
    }
}

/// The state that the heartbeat shares with the servers and sessions of its node.
pub(crate) struct NodeState {
    pub(crate) database: Database,
    pub(crate) indexes: Indexes,
    pub(crate) options: TreeOptions,
    mode: Mutex<Mode>,
    pub(crate) timekeeper: Arc<Timekeeper>,
    /// On a guest this stands in for the ledger.
    pub(crate) relay: Option<Relay>,
    /// With their times, since the process may be paused before the next heartbeat.
    heard: Mutex<HashMap<(i64, Sign), u64>>,
    /// A copy of [`Ledger::doubt`], so that no server waits for the ledger.
    doubt: Mutex<(Option<u64>, Patience)>,
    is_full: AtomicBool,
    allowed_bytes: AtomicU64,
    is_stopped: AtomicBool,
}

impl NodeState {
    pub(crate) fn new(
        database: Database,
        indexes: Indexes,
        options: TreeOptions,
    ) -> Result<Arc<Self>, Error> {
        let mode = Mutex::new(mode_of(database.cluster_status().as_ref()));
        let own = Timekeeper::new(&database, &indexes, &options)?;
        let mut attached = ATTACHED.lock();
        attached.retain(|node| node.strong_count() > 0);
        let others: Vec<_> = attached.iter().filter_map(Weak::upgrade).collect();
        let twin = others.iter().find(|node| node.database.is_same(&database));
        let node = Arc::new(Self {
            mode,
            timekeeper: twin.map_or_else(|| Arc::new(own), |twin| Arc::clone(&twin.timekeeper)),
            allowed_bytes: AtomicU64::new(database.statistics().allowed_bytes),
            relay: database
                .is_guest()
                .then(|| Relay::beside(twin.and_then(|it| it.relay.as_ref()))),
            database,
            indexes,
            options,
            heard: Mutex::default(),
            doubt: Mutex::default(),
            is_full: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
        });
        attached.push(Arc::downgrade(&node));
        drop(attached); // `others` may hold the last handle of a database, whose end takes time
        Ok(node)
    }

    pub(crate) fn mode(&self) -> Mode {
        match self.database.guest_status() {
            Some(guest) if guest.is_current() => Mode::Observer,
            Some(_) => Mode::CutOff,
            None => *self.mode.lock(),
        }
    }

    /// The heartbeat of the ledger that keeps this node's sessions.
    pub(crate) fn heartbeat(&self) -> Duration {
        self.relay.as_ref().and_then(Relay::heartbeat).unwrap_or(self.options.heartbeat)
    }

    /// See [`Ledger::ask_promises`]. Returns the ticket for [`NodeState::is_promised`].
    pub(crate) fn ask_promises(&self, session: i64) -> Option<u64> {
        if let Some(relay) = &self.relay {
            return relay.account.lock().ask_promises(session);
        }
        let (mut ledger, at_ms) = (self.timekeeper.ledger.lock(), self.timekeeper.now_ms());
        ledger.ask_promises(session, at_ms).then_some(at_ms)
    }

    pub(crate) fn is_promised(&self, ticket: u64) -> Option<bool> {
        match &self.relay {
            Some(relay) => relay.account.lock().is_promised(ticket),
            None => self.timekeeper.ledger.lock().is_promised(ticket),
        }
    }

    pub(crate) fn hears_everyone(&self) -> bool {
        match &self.relay {
            Some(relay) => relay.account.lock().hears_everyone,
            None => self.timekeeper.ledger.lock().hears_everyone(),
        }
    }

    /// A guest waits for the rules of its node, unless it has recent ones.
    pub(crate) fn learn_rules(&self, limit: Duration) -> Result<(), CallError> {
        self.relay.as_ref().map_or(Ok(()), |relay| relay.learn_rules(&self.database, limit))
    }

    /// Notes signs of life for the next heartbeat.
    pub(crate) fn hear(&self, signs: impl IntoIterator<Item = (i64, Sign)>) {
        if let Some(relay) = &self.relay {
            return relay.hear(signs);
        }
        self.heard.lock().extend(signs.into_iter().map(|sign| (sign, self.timekeeper.now_ms())));
    }

    /// How long signs of life have been waiting for their confirmation. A session must be told that
    /// it is in danger before the leader can end it.
    pub(crate) fn unconfirmed_for(&self) -> Duration {
        if let Some(relay) = &self.relay {
            return relay.unconfirmed_for();
        }
        let since_ms = self.doubt.lock().0;
        let age_ms = since_ms.map_or(0, |at_ms| self.timekeeper.now_ms().saturating_sub(at_ms));
        Duration::from_millis(age_ms)
    }

    pub(crate) fn patience(&self) -> Patience {
        self.doubt.lock().1
    }

    pub(crate) fn rules(&self) -> Rules {
        if let Some(rules) = self.relay.as_ref().and_then(Relay::rules) {
            return rules;
        }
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

    fn look_at_memory(&self) {
        let statistics = self.database.statistics();
        self.allowed_bytes.store(statistics.allowed_bytes, Relaxed);
        let is_full = statistics.used_bytes > statistics.allowed_bytes / 100 * FULL_PERCENT;
        if !self.is_full.swap(is_full, Relaxed) && is_full {
            warn!(
                allowed_bytes = statistics.allowed_bytes,
                "the znode tree cannot grow: the database is nearly full. Delete znodes or raise \
                 the memory limit"
            );
        }
    }
}

fn view_of(status: &ClusterStatus) -> View {
    let member = |member: &ClusterMember| Member {
        node: member.info.node_id.0,
        rank: member.rank,
        is_connected: member.connected,
        is_well: member.silent_for.is_none() && member.health.as_ref().is_some_and(|it| it.ready),
    };
    let members = status.members.iter().map(member).collect();
    View { own: status.node_id.0, leader: status.leader.map(|leader| leader.0), members }
}

fn has_disk_trouble(member: &ClusterMember) -> bool {
    let storage = member.health.as_ref().map(|health| &health.storage);
    !matches!(storage, None | Some(StorageState::Memory | StorageState::Ok))
}

fn mode_of(status: Option<&ClusterStatus>) -> Mode {
    let Some(status) = status else { return Mode::Standalone };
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
            had_quorum: Instant::now(),
            search: Search { began: Instant::now(), after: None },
            has_warned: false,
        };
        let thread = quorate::forks::Thread::named("quorate-heartbeat").spawn(|| beats.run());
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
    had_quorum: Instant,
    search: Search,
    has_warned: bool,
}

/// A tick under way.
struct Tick {
    call: Call,
    /// It reports the signs of life up to this time, if any.
    heard_ms: Option<u64>,
}

impl Beats {
    fn run(mut self) {
        if let Some(relay) = &self.node.relay {
            return relay.run(&self.node.database, || self.node.is_stopped.load(Relaxed));
        }
        let (waker, mut next_beat, mut tick) = (thread_waker(), Instant::now(), None);
        let mut closing = Closing::default();
        while !self.node.is_stopped.load(Relaxed) {
            if Instant::now() >= next_beat {
                next_beat = Instant::now() + self.node.options.heartbeat;
                self.node.look_at_memory();
                self.exchange_reports();
                let next = self.look_at_tree(tick.is_none());
                tick = tick.or(next);
            }
            if let Some(Tick { call, heard_ms }) = &mut tick
                && let Some(outcome) = call.poll(&self.node.database, &waker)
            {
                let has_more = self.settle(outcome, *heard_ms);
                tick = has_more.then(|| self.tick(None, &[]));
            }
            let pauses = [
                closing.poll(&self.node, &waker),
                tick.as_ref().and_then(|tick| tick.call.pause()),
            ];
            let until_beat = next_beat.saturating_duration_since(Instant::now());
            thread::park_timeout(pauses.into_iter().flatten().fold(until_beat, Duration::min));
        }
    }

    fn exchange_reports(&mut self) {
        let status = self.node.database.cluster_status();
        let view = status.as_ref().map(view_of).unwrap_or_default();
        self.set_mode(status.as_ref(), &view);
        let (node, cluster) = (&self.node, self.node.database.cluster());
        let posts = cluster.iter().flat_map(|cluster| cluster.take_posts(TOPIC));
        let posts: Vec<_> = posts.map(|(from, bytes)| (from.0, bytes)).collect();
        let signs = std::mem::take(&mut *node.heard.lock());
        let mut ledger = node.timekeeper.ledger.lock();
        let reports = ledger.exchange(node.timekeeper.now_ms(), view, posts, signs);
        match &status {
            None => ledger.lead((0, 0)),
            Some(_) if node.mode() == Mode::CutOff => ledger.note_closed(),
            Some(it) if it.leader == Some(it.node_id) => ledger.lead((it.epoch.counter, it.term)),
            Some(_) => {}
        }
        *node.doubt.lock() = ledger.doubt();
        *node.timekeeper.for_guests.lock() = Some((node.mode(), node.rules()));
        drop(ledger);
        let Some(cluster) = cluster else { return };
        for (to, report) in reports {
            let _ = cluster.post(NodeId(to), TOPIC, report); // refused for a node just removed
        }
    }

    /// A node that reaches a majority and lacks only their disks keeps its role through a stall.
    fn set_mode(&mut self, status: Option<&ClusterStatus>, view: &View) {
        let mode = mode_of(status);
        if mode != Mode::CutOff {
            self.had_quorum = Instant::now();
        } else if let Some(status) = status.filter(|status| status.phase == Phase::Member)
            && view.is_majority(|member| member.is_connected)
        {
            let is_disk = status.members.iter().any(has_disk_trouble);
            let limit = if is_disk { self.node.options.patience() } else { HEALTH_DELAY };
            if self.had_quorum.elapsed() < limit {
                return;
            }
        }
        *self.node.mode.lock() = mode;
    }

    /// Returns a tick, if one may begin and has work. So idle sessions cause no writes to a disk.
    fn look_at_tree(&mut self, may_tick: bool) -> Option<Tick> {
        let Self { node, connection, search, count, .. } = self;
        *count += 1;
        let leads = may_tick && matches!(node.mode(), Mode::Leader | Mode::Standalone);
        let looked = node.read(connection, |tree| {
            node.timekeeper.ledger.lock().look(&tree)?;
            if count.is_multiple_of(CLAIMS_HEARTBEATS) {
                node.timekeeper.claims.lock().forget_stale(&tree, Instant::now())?;
            }
            let due = if leads {
                search.go_on(&tree, &node.options, node.database.time_ms() as i64)?
            } else {
                Vec::new()
            };
            Ok::<_, Error>((tree.needs_head()?, tree.totals()?.sessions > 0, due))
        });
        if let Err(Error::Database(error)) = &looked
            && matches!(**error, quorate::Error::Begin(BeginError::Closed))
        {
            node.is_stopped.store(true, Relaxed);
            return None;
        }
        let looked =
            looked.inspect_err(|error| warn!(%error, "the heartbeat cannot read the znode tree"));
        let (needs_head, has_sessions, due) = looked.unwrap_or_default();
        let ledger = node.timekeeper.ledger.lock();
        let heard = ledger.has_outsider().then(|| ledger.unconfirmed());
        let has_work = !due.is_empty() || leads && (needs_head || !ledger.overdue().is_empty());
        drop(ledger);
        // Followers keep the leader's clock going too, in case the leader has no heartbeat.
        let has_turn = leads || count.is_multiple_of(GAP_HEARTBEATS);
        let must_report = (heard.as_ref()).is_some_and(|(heard, _)| {
            !heard.is_empty() || (needs_head || has_sessions) && has_turn
        });
        (may_tick && (has_work || must_report)).then(|| self.tick(heard, &due))
    }

    fn tick(&self, heard: Option<(Vec<i64>, u64)>, due: &[String]) -> Tick {
        let (options, (heard, heard_ms)) = (&self.node.options, heard.unzip());
        let (heartbeat_ms, heard) =
            (options.heartbeat.as_millis() as u64, heard.unwrap_or_default());
        let args = expiry::arguments(heartbeat_ms, &heard, due, options.unused_container_ms());
        Tick { call: Call::new(TICK, self.node.rules(), args), heard_ms }
    }

    /// Returns whether the next tick is due at once.
    fn settle(&mut self, outcome: Result<Vec<u8>, CallError>, heard_ms: Option<u64>) -> bool {
        let error = match outcome {
            Ok(answer) => {
                if let Some(heard_ms) = heard_ms {
                    let mut ledger = self.node.timekeeper.ledger.lock();
                    ledger.confirm_by_call(heard_ms);
                    *self.node.doubt.lock() = ledger.doubt();
                }
                self.has_warned = false;
                // Beside an outsider the next tick has signs of life to carry.
                return answer == expiry::MORE && heard_ms.is_none();
            }
            Err(error) => error,
        };
        if error == CallError::Stopped || std::mem::replace(&mut self.has_warned, true) {
            debug!(%error, "the heartbeat cannot reach the leader");
        } else if matches!(error, CallError::UnknownProcedure { .. }) {
            warn!(
                "the leader has not attached the znode tree. Call Coordination::attach on every \
                 node"
            );
        } else {
            warn!(%error, "the heartbeat cannot reach the leader");
        }
        false
    }
}

/// The search for due znodes. It reads a local snapshot, piece by piece, so it delays no write.
struct Search {
    began: Instant,
    /// The last path that was looked at, while a search is under way.
    after: Option<String>,
}

impl Search {
    fn go_on(
        &mut self,
        tree: &Tree<'_>,
        options: &TreeOptions,
        time_ms: i64,
    ) -> Result<Vec<String>, Error> {
        if self.after.is_none() && self.began.elapsed() >= options.collect_interval {
            *self = Self { began: Instant::now(), after: Some(String::new()) };
        }
        let Some(after) = self.after.take() else { return Ok(Vec::new()) };
        let (mut due, mut bytes) = (Vec::new(), 0);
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
