//! The parameters with which a node takes part in a cluster; [`checks`] validates them.
//! [`table`] names them, and all other settings, for every interface.
//!
//! Every parameter here has an effect. Nothing here opens a socket.

mod checks;
pub(crate) mod setting;
#[doc(hidden)]
pub mod table;
pub(crate) mod value;

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_engine::MemoryBudget;

use crate::address::NetworkType;
use crate::cancel::Canceller;
use crate::error::MpiError;
use crate::event::{ClusterEvent, NodeInfo, NotifyCallback, QuorumCallback};
use crate::progress::Progress;
use crate::rights::UserRole;
use crate::secret::Secret;
use crate::tie_breaker::Arbiter;
use crate::tls::TlsParams;
use crate::transport;

pub use checks::Checked;

/// The placeholder in a node list for the address of a removed node.
const REMOVED: &str = "removed";

/// One node of the list that all nodes of a cluster share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterNodeParams {
    /// Where the node listens: `host:port`, `[ipv6]:port` or `unix:/path`. Over MPI `mpi:/rank`, or
    /// with several nodes in one process `mpi:/rank/port`; left empty it is the process whose rank
    /// is the node's id. `removed` stands for a node that was removed from the cluster; a list with
    /// such nodes lets a node join or restore, but cannot create an empty cluster.
    pub addr: String,
    /// Its weight in quorums, default 1. 0 makes a node that holds the data and may run
    /// transactions but has no vote.
    pub qrank: u32,
}

impl ClusterNodeParams {
    /// A node of rank 1.
    pub fn new(addr: impl Into<String>) -> Self {
        Self { addr: addr.into(), qrank: 1 }
    }

    /// The placeholder for a removed node, so that the nodes after it keep their ids.
    pub fn removed() -> Self {
        Self::new(REMOVED)
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.addr == REMOVED
    }

    /// The same node with another rank.
    pub fn with_qrank(mut self, qrank: u32) -> Self {
        self.qrank = qrank;
        self
    }
}

/// See [`ClusterParams::with_idle_drops`].
#[derive(Clone)]
pub(crate) struct IdleDrops(pub(crate) Arc<dyn Fn() -> BTreeSet<String> + Send + Sync>);

impl std::fmt::Debug for IdleDrops {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("IdleDrops")
    }
}

/// How a node takes part in a cluster. Checked by `Database::open`, or ahead of it by
/// [`ClusterParams::validate`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ClusterParams {
    /// This node: its position in `nodes`, from 0.
    pub node_id: u32,
    /// Every node of the cluster, this one included; the same list on all of them.
    pub nodes: Vec<ClusterNodeParams>,
    /// The network between the nodes; default TCP. The same on all nodes.
    pub nw_type: NetworkType,
    /// How long open waits for the cluster, milliseconds; default 5000. A transfer of the data that
    /// makes progress may take longer.
    pub connect_timeout_ms: u64,
    /// The longest pause between attempts to reach a node, milliseconds; default 200. The first
    /// attempts after a broken connection follow faster.
    pub connect_interval_ms: u64,
    /// Size of the operating system's send buffer per connection, bytes; default: its choice.
    pub socket_send_buf_bytes: Option<u64>,
    /// Size of the operating system's receive buffer per connection, bytes; default: its choice.
    pub socket_recv_buf_bytes: Option<u64>,
    /// The idle time after which TCP sends keep-alive probes, seconds; default 10.
    pub keep_alive_time_s: u64,
    /// How many keep-alive probes may go unanswered; default 3.
    pub keep_alive_probes: u32,
    /// An open batch closes at this many bytes; default 1 MiB.
    pub window_bytes: u64,
    /// An open batch closes at this many transactions; default 4096.
    pub window_transactions: u32,
    /// The longest time that an open batch waits while another is in flight, milliseconds; default
    /// 0: until the other is through. With no batch in flight it closes immediately.
    pub window_timeout_ms: u64,
    /// How long silence of the leader is tolerated before an election, milliseconds; default 300.
    pub election_timeout_ms: u64,
    /// The interval of a leader's heartbeats, milliseconds; default 50.
    pub heartbeat_ms: u64,
    /// How long a commit waits for its outcome before it is in doubt, milliseconds; default 5000.
    pub commit_limit_ms: u64,
    /// How long `stop()` tries to reach a quorum, milliseconds; default 30 000.
    pub stop_limit_ms: u64,
    /// While others stop, a member silent for this long counts as gone, milliseconds; default 3000.
    pub departed_after_ms: u64,
    /// How long a quorum waits for absent nodes if this node's disk may have lost acknowledged
    /// commits, milliseconds. After that the quorum continues, and **those commits can be lost**.
    /// The default, 0, waits until the nodes return or an operator decides.
    pub accept_loss_after_ms: u64,
    /// The approximate size of a snapshot chunk that is sent to a joining node, bytes; default 256
    /// KiB. A chunk holds at least one object, however large. A commit waits for one chunk at most.
    /// At most 256 chunks, and about eight times this size, are in flight.
    pub sync_msg_size_bytes: u64,
    /// How many objects a snapshot chunk holds at most; default 1024.
    pub sync_msg_objects: u32,
    /// How many bytes of state a leader sends in a second, to all joining nodes together; default
    /// 0: as many as it can, and while transactions commit two chunks in a millisecond. It also
    /// limits the log that a returning node gets from the leader's disk.
    pub sync_rate_bytes_per_s: u64,
    /// The most data that may wait to be sent on one connection, bytes. A peer that falls
    /// further behind is disconnected and catches up when it is back; the other nodes are not
    /// affected.
    ///
    /// The default is 64 MiB. In a machine or container with less than 1 GiB it is a sixteenth of
    /// the memory, and up to 64 MiB may wait as long as the peer keeps reading.
    pub cluster_send_buf_bytes: u64,
    /// How many guests this node serves at a time, each with a thread and a queue of at most
    /// `cluster_send_buf_bytes`; default 16, at most 16 384. With 0 it refuses guests.
    pub max_guests: u32,
    /// Whether this node takes a read lease for its current readers; default true. Without one each
    /// current read here asks the leader, and no commit waits for this node.
    pub read_leases: bool,
    /// How much is read from one connection before the others get their turn, bytes; default
    /// 256 KiB.
    pub cluster_recv_buf_bytes: u64,
    /// Batches, requests and snapshot chunks of at least this size are compressed (LZ4) on their
    /// way to other nodes, bytes; default `None`: never. It pays if the data has repetitions and
    /// the network is slower than compression, about a gigabit a second; 4096 is a good value then.
    /// Data that would not shrink is sent as it is.
    pub compression_from_bytes: Option<u64>,
    /// How much of the log is kept for nodes that are down, bytes; default 64 MiB, or a sixteenth
    /// of the memory in a machine or container with less than 1 GiB.
    ///
    /// It is capped at a quarter of the state's size or 4 MiB, whichever is more. A node that needs
    /// more catches up from the leader's log on disk, or else receives the whole state. Until that
    /// node has caught up, a leader without a disk keeps the log for it up to the size of the state
    /// or twice this value, but within a quarter of the memory limit or 32 MiB. That allowance
    /// doubles each time it was not enough, up to sixteen times and as far as the memory allows.
    /// For a connected node at least four full batches (`window_bytes`) are kept.
    pub log_keep_bytes: u64,
    /// Share of the database's connections that may have a commit in progress at a time, percent;
    /// default 50. The others wait.
    pub conn_pool_factor: u32,
    /// Traces every message between nodes, at level TRACE with the target `quorate::protocol`:
    /// peer, kind and length, never the data; default false, which costs nothing.
    pub debug_output: bool,
    /// Encrypts every connection, and admits only peers with a certificate; default none. Either
    /// all nodes use it, or none.
    pub tls: Option<TlsParams>,
    /// Allows addresses beyond loopback without TLS; default false.
    pub insecure: bool,
    /// Called with every [`ClusterEvent`]; default none.
    pub notify_callback: Option<NotifyCallback>,
    /// Asked when the set of connected nodes changes; default none, which never vetoes.
    pub quorum_callback: Option<QuorumCallback>,
    /// A warning is traced if the quorum callback takes longer than this, milliseconds; default
    /// 1000. The previous verdict stands until the callback has answered its newest call.
    ///
    /// A late answer vetoes nothing, because a slow callback must not end a leader's term.
    pub quorum_callback_limit_ms: u64,
    /// Lets either node of a pair continue when the other fails; default none.
    pub arbiter: Option<Arbiter>,
    /// Can cancel an `open` that waits for the cluster; default none.
    pub canceller: Option<Canceller>,
    /// Reports what an `open` is waiting for; default none.
    pub progress: Option<Progress>,
    /// See [`ClusterParams::with_listen`].
    listen: Option<String>,
    /// See [`ClusterParams::with_secret`].
    secret: Option<Secret>,
    /// See [`ClusterParams::with_former_secret`].
    former_secret: Option<Secret>,
    /// See [`ClusterParams::with_role_secret`].
    role_secrets: Vec<(UserRole, Secret)>,
    /// See [`ClusterParams::with_secret_optional`].
    secret_optional: bool,
    /// See [`ClusterParams::with_link_silence`].
    pub(crate) link_silence_ms: u64,
    /// See [`ClusterParams::without_program`].
    pub(crate) has_program: bool,
    /// See [`ClusterParams::with_endless_wait`].
    pub(crate) waits_endlessly: bool,
    /// See [`ClusterParams::with_idle_drops`].
    pub(crate) idle_drops: Option<IdleDrops>,
    /// See [`ClusterParams::with_listen_setting`].
    pub(crate) listen_setting: Option<&'static str>,
    /// See [`ClusterParams::with_other_addresses`].
    pub(crate) other_addresses: Vec<(u32, String)>,
    /// The budget that the defaults were taken from.
    budget: MemoryBudget,
}

impl ClusterParams {
    /// Parameters with all defaults: this node's position in the list, and the list.
    pub fn new(node_id: u32, nodes: Vec<ClusterNodeParams>) -> Self {
        Self::within(MemoryBudget::of_machine(), node_id, nodes)
    }

    pub(crate) fn within(
        budget: MemoryBudget,
        node_id: u32,
        nodes: Vec<ClusterNodeParams>,
    ) -> Self {
        Self {
            node_id,
            nodes,
            nw_type: NetworkType::Tcp,
            connect_timeout_ms: 5_000,
            connect_interval_ms: 200,
            socket_send_buf_bytes: None,
            socket_recv_buf_bytes: None,
            keep_alive_time_s: 10,
            keep_alive_probes: 3,
            window_bytes: 1 << 20,
            window_transactions: 4_096,
            window_timeout_ms: 0,
            election_timeout_ms: 300,
            heartbeat_ms: 50,
            commit_limit_ms: 5_000,
            stop_limit_ms: 30_000,
            departed_after_ms: 3_000,
            accept_loss_after_ms: 0,
            sync_msg_size_bytes: 256 << 10,
            sync_msg_objects: 1_024,
            sync_rate_bytes_per_s: 0,
            cluster_send_buf_bytes: budget.buffer_bytes(),
            max_guests: 16,
            read_leases: true,
            cluster_recv_buf_bytes: 256 << 10,
            compression_from_bytes: None,
            log_keep_bytes: budget.buffer_bytes(),
            conn_pool_factor: 50,
            tls: None,
            debug_output: false,
            insecure: false,
            notify_callback: None,
            quorum_callback: None,
            quorum_callback_limit_ms: 1_000,
            arbiter: None,
            canceller: None,
            progress: None,
            listen: None,
            secret: None,
            former_secret: None,
            role_secrets: Vec::new(),
            secret_optional: false,
            link_silence_ms: 0,
            has_program: true,
            waits_endlessly: false,
            idle_drops: None,
            other_addresses: Vec::new(),
            listen_setting: None,
            budget,
        }
    }

    /// The most that may wait for a peer that keeps reading. A default that a small machine has
    /// lowered must refuse no program that runs elsewhere, and a burst takes no memory of its own:
    /// its bytes are those of the log, or of pending commits.
    pub(crate) fn send_burst_bytes(&self) -> u64 {
        if self.cluster_send_buf_bytes == self.budget.buffer_bytes() {
            return MemoryBudget::UNLIMITED.buffer_bytes();
        }
        self.cluster_send_buf_bytes
    }

    /// Parameters with all defaults for a cluster over MPI: each process of the job is a node of
    /// rank 1, and its MPI rank is its node id.
    ///
    /// The application must initialise MPI first, with `MPI_THREAD_MULTIPLE`, and finalise it when
    /// its nodes have stopped; this library does neither. It uses a communicator of its own, which
    /// takes a collective call on `MPI_COMM_WORLD`: the first time that a process calls this, or
    /// opens a node over MPI, it waits until all processes of the job have done so. A process that
    /// will not be a node must call this too.
    ///
    /// If a process dies, MPI usually ends the whole job: use TCP where a node's death is to be
    /// survived.
    ///
    /// # Errors
    ///
    /// [`MpiError`]; without the feature `mpi` always [`MpiError::NotBuilt`].
    pub fn under_mpi() -> Result<Self, MpiError> {
        let (rank, size) = transport::mpi_job()?;
        let nodes = (0..size).map(|_| ClusterNodeParams::new("")).collect();
        Ok(Self::new(rank, nodes).with_nw_type(NetworkType::Mpi))
    }

    /// Where this node listens, if that is not its address in `nodes`: an address of this machine,
    /// such as `0.0.0.0:7000` for all it has. The list keeps the address by which the other nodes
    /// reach it. That is needed where the two differ: behind a router or a load balancer that
    /// translates addresses, in a container with published ports, or if the machine's own name
    /// leads to a loopback address (`127.0.1.1` on Debian).
    pub fn with_listen(mut self, addr: impl Into<String>) -> Self {
        self.listen = Some(addr.into());
        self
    }

    /// Names the setting by which the application's users choose the address to listen at, such as
    /// "the key `listen`". Errors that advise it use these words.
    pub fn with_listen_setting(mut self, words: &'static str) -> Self {
        self.listen_setting = Some(words);
        self
    }

    /// Marks a node that only keeps the data and votes, as that of `quorate serve`: it lacks the
    /// procedures of the cluster's applications, and adopts their schema and their database's name.
    ///
    /// It is the leader only while no voter with an application, or with more procedures, can be.
    /// Calls of procedures that it lacks wait for such a voter meanwhile.
    pub fn without_program(mut self) -> Self {
        self.has_program = false;
        self
    }

    /// Addresses at which these nodes may be now. Each is tried only while its node is absent, and
    /// counts only if that node answers there.
    #[doc(hidden)]
    pub fn with_other_addresses(mut self, addresses: Vec<(u32, String)>) -> Self {
        self.other_addresses = addresses;
        self
    }

    /// Lets open wait for the cluster without a time limit; a [`Canceller`] can end the wait.
    pub fn with_endless_wait(mut self) -> Self {
        self.waits_endlessly = true;
        self
    }

    /// For a node with a schema file: `find` names the drops of the file that are not carried out.
    /// It may have to read the whole log, so `open` calls it only once the node's port answers.
    #[doc(hidden)]
    pub fn with_idle_drops(
        mut self,
        find: impl Fn() -> BTreeSet<String> + Send + Sync + 'static,
    ) -> Self {
        self.idle_drops = Some(IdleDrops(Arc::new(find)));
        self
    }

    /// Sets the network between the nodes.
    pub fn with_nw_type(mut self, nw_type: NetworkType) -> Self {
        self.nw_type = nw_type;
        self
    }

    /// How long open waits, and the longest pause between attempts, milliseconds.
    pub fn with_connect(mut self, timeout_ms: u64, interval_ms: u64) -> Self {
        self.connect_timeout_ms = timeout_ms;
        self.connect_interval_ms = interval_ms;
        self
    }

    /// The operating system's buffers per connection, bytes.
    pub fn with_socket_buffers(mut self, send_bytes: u64, recv_bytes: u64) -> Self {
        self.socket_send_buf_bytes = Some(send_bytes);
        self.socket_recv_buf_bytes = Some(recv_bytes);
        self
    }

    /// TCP keep-alive: the idle time before the first probe, seconds, and the number of probes.
    pub fn with_keep_alive(mut self, time_s: u64, probes: u32) -> Self {
        self.keep_alive_time_s = time_s;
        self.keep_alive_probes = probes;
        self
    }

    /// Keeps the connection to a silent node for at least this long, milliseconds; more than a day
    /// counts as a day. A connection always lasts ten election timeouts and 3 s. Elections do not
    /// wait for it.
    pub fn with_link_silence(mut self, silence_ms: u64) -> Self {
        self.link_silence_ms = silence_ms.min(86_400_000);
        self
    }

    /// When an open batch closes: bytes, transactions, milliseconds (0: when none is in flight).
    pub fn with_window(mut self, bytes: u64, transactions: u32, timeout_ms: u64) -> Self {
        self.window_bytes = bytes;
        self.window_transactions = transactions;
        self.window_timeout_ms = timeout_ms;
        self
    }

    /// The silence that starts an election and the interval of heartbeats, milliseconds.
    pub fn with_election(mut self, election_timeout_ms: u64, heartbeat_ms: u64) -> Self {
        self.election_timeout_ms = election_timeout_ms;
        self.heartbeat_ms = heartbeat_ms;
        self
    }

    /// How long a commit waits for its outcome, milliseconds.
    pub fn with_commit_limit(mut self, limit_ms: u64) -> Self {
        self.commit_limit_ms = limit_ms;
        self
    }

    /// How long `stop()` tries, and after which silence it counts a member as gone, milliseconds.
    pub fn with_stop(mut self, limit_ms: u64, departed_after_ms: u64) -> Self {
        self.stop_limit_ms = limit_ms;
        self.departed_after_ms = departed_after_ms;
        self
    }

    /// Size of a snapshot chunk on its way to a joining node, bytes.
    pub fn with_sync_msg_size(mut self, bytes: u64) -> Self {
        self.sync_msg_size_bytes = bytes;
        self
    }

    /// How many objects a snapshot chunk holds at most.
    pub fn with_sync_msg_objects(mut self, objects: u32) -> Self {
        self.sync_msg_objects = objects;
        self
    }

    /// How many bytes of state are sent in a second; 0 for as many as commits allow.
    pub fn with_sync_rate(mut self, bytes_per_s: u64) -> Self {
        self.sync_rate_bytes_per_s = bytes_per_s;
        self
    }

    /// How many guests this node serves at a time.
    pub fn with_max_guests(mut self, max_guests: u32) -> Self {
        self.max_guests = max_guests;
        self
    }

    /// Per connection, the most bytes that may wait to be sent, and the bytes read in one
    /// iteration.
    pub fn with_cluster_buffers(mut self, send_bytes: u64, recv_bytes: u64) -> Self {
        self.cluster_send_buf_bytes = send_bytes;
        self.cluster_recv_buf_bytes = recv_bytes;
        self
    }

    /// Compresses messages to other nodes that have at least this many bytes.
    pub fn with_compression(mut self, from_bytes: u64) -> Self {
        self.compression_from_bytes = Some(from_bytes);
        self
    }

    /// Traces every message between nodes, or none.
    pub fn with_debug_output(mut self, debug_output: bool) -> Self {
        self.debug_output = debug_output;
        self
    }

    /// How much of the log is kept for nodes that are down, bytes.
    pub fn with_log_keep(mut self, bytes: u64) -> Self {
        self.log_keep_bytes = bytes;
        self
    }

    /// Share of the database's connections that may have a commit in progress at a time, percent.
    pub fn with_conn_pool_factor(mut self, percent: u32) -> Self {
        self.conn_pool_factor = percent;
        self
    }

    /// Lets `canceller` end an `open` that waits for the cluster.
    pub fn with_canceller(mut self, canceller: &Canceller) -> Self {
        self.canceller = Some(canceller.clone());
        self
    }

    /// Lets other threads ask `progress` what `open` is doing.
    pub fn with_progress(mut self, progress: &Progress) -> Self {
        self.progress = Some(progress.clone());
        self
    }

    /// Encrypts every connection; see [`TlsParams`].
    pub fn with_tls(mut self, tls: TlsParams) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Admits only nodes and operators that know this secret: 16 to 1024 bytes, the same on all
    /// nodes. Without a secret and without TLS, every user of the machine and every container on
    /// the host's network can join and operate the cluster.
    ///
    /// Both sides of a connection prove that they know the secret when they connect; it is not
    /// sent, and costs nothing afterwards. It does not encrypt or authenticate the traffic: beyond
    /// one machine use TLS, which needs no secret. If both are given, both are checked. Surrounding
    /// whitespace is ignored, so the secret can be read from a file.
    pub fn with_secret(mut self, secret: impl AsRef<[u8]>) -> Self {
        self.secret = Some(Secret::new(secret.as_ref()));
        self
    }

    /// A second secret that is accepted too, for changing the secret of a running cluster: restart
    /// the nodes one by one with both secrets, and then with only the new secret.
    pub fn with_former_secret(mut self, secret: impl AsRef<[u8]>) -> Self {
        self.former_secret = Some(Secret::new(secret.as_ref()));
        self
    }

    /// Gives this role to users that know `secret`, which admits no node. The cluster needs a
    /// [secret of its own](ClusterParams::with_secret) too, and no two roles may share one.
    ///
    /// A second call for a role adds a secret, so that users can change over before the first is
    /// withdrawn; see [`Cluster::reload_credentials`](crate::Cluster::reload_credentials).
    pub fn with_role_secret(mut self, role: UserRole, secret: impl AsRef<[u8]>) -> Self {
        self.role_secrets.push((role, Secret::new(secret.as_ref())));
        self
    }

    /// Also admits peers without a secret, for giving a running cluster its first secret: restart
    /// the nodes one by one with this option, and then without it.
    pub fn with_secret_optional(mut self, is_optional: bool) -> Self {
        self.secret_optional = is_optional;
        self
    }

    /// Allows, or denies, this node a read lease.
    pub fn with_read_leases(mut self, read_leases: bool) -> Self {
        self.read_leases = read_leases;
        self
    }

    /// Allows, or forbids, addresses beyond loopback without TLS.
    pub fn with_insecure(mut self, insecure: bool) -> Self {
        self.insecure = insecure;
        self
    }

    /// Calls `callback` with every event; see [`NotifyCallback`].
    pub fn with_notify<F>(mut self, callback: F) -> Self
    where
        F: Fn(&ClusterEvent, &NodeInfo) + Send + Sync + 'static,
    {
        self.notify_callback = Some(NotifyCallback(Arc::new(callback)));
        self
    }

    /// Lets either of two voters continue when the other fails: the address of a `quorate arbiter`,
    /// or an [`Arbiter::tie_breaker`]. Give both nodes the same one. The node opens and commits
    /// while the arbiter is down, and its status warns.
    pub fn with_arbiter(mut self, arbiter: impl Into<Arbiter>) -> Self {
        self.arbiter = Some(arbiter.into());
        self
    }

    /// Asks `callback` whether this node may take part in commits; see [`QuorumCallback`].
    pub fn with_quorum_callback<F>(mut self, limit_ms: u64, callback: F) -> Self
    where
        F: Fn(&[NodeInfo]) -> bool + Send + Sync + 'static,
    {
        self.quorum_callback = Some(QuorumCallback(Arc::new(callback)));
        self.quorum_callback_limit_ms = limit_ms;
        self
    }
}
