//! A cluster of replicas in one thread. The test controls the network: it decides which messages
//! wait and when time passes. There are no sockets, no clock and no randomness.

mod clients;
mod node;

use std::collections::VecDeque;

use quorate_cluster::AdminRequest;
use quorate_cluster::replica::{
    ArbiterAnswer, ArbiterRequest, Input, Output, PeerMessage, ReplicaSettings, Standing,
};
use quorate_cluster::storage::Storage;
use quorate_cluster::wire::READS_CLAIMS;
use quorate_consensus::{Identity, Message, MessageBody, NodeId, Role, Settings};

pub use node::{Machine, MiniNode};

/// A message on its way.
struct Flying {
    from: usize,
    to: usize,
    message: PeerMessage,
    arrives_at: u64,
}

/// Which messages wait: from, to, message.
type Hold = Box<dyn Fn(usize, usize, &PeerMessage) -> bool>;

/// The nodes, the network between them and the clock.
pub struct Mini {
    pub nodes: Vec<MiniNode>,
    flying: VecDeque<Flying>,
    hold: Option<Hold>,
    /// Batches wait until they are run one by one.
    pub hold_batches: bool,
    /// How long a message takes, ms.
    pub delay_ms: u64,
    /// A node, and how much longer the messages to it take, ms.
    pub late: Option<(usize, u64)>,
    /// The arbiter's record, for nodes that have one.
    pub register: Vec<u8>,
    /// The node whose requests reach the arbiter, and get no answer.
    pub deaf_to_arbiter: Option<usize>,
    paused: Option<usize>,
    now: u64,
    outputs: Vec<Output>,
}

/// Settings of node `id` of a cluster with these ranks.
pub fn settings(id: u32, ranks: &[u32]) -> ReplicaSettings {
    ReplicaSettings {
        identity: Identity::new(id, u128::from(id) + 100),
        run: 0,
        is_durable: false,
        may_form: true,
        has_program: true,
        ranks: ranks.to_vec(),
        addresses: (0..ranks.len()).map(|node| format!("node-{node}:1")).collect(),
        core: Settings::default(),
        window_bytes: 1 << 16,
        window_transactions: 100,
        window_timeout_ms: 0,
        takes_leases: true,
        commit_limit_ms: 5_000,
        silence_ms: 3_000,
        stop_limit_ms: 5_000,
        departed_after_ms: 1_000,
        accept_loss_after_ms: 0,
        image_piece_bytes: 1 << 16,
        image_piece_objects: 1_000,
        image_rate_bytes_per_s: 0,
        log_keep_bytes: 1 << 20,
        #[cfg(feature = "planted-bugs")]
        bug: None,
    }
}

/// The ranks in the configuration in force at a node, by node id.
pub fn ranks(mini: &Mini, node: usize) -> Vec<(u32, u32)> {
    let config = mini.nodes[node].replica.core().unwrap().config().clone();
    assert!(config.next.is_none(), "{config:?}");
    config.current.iter().map(|member| (member.identity.node.0, member.rank)).collect()
}

/// Whether a message carries log entries.
pub fn has_entries(message: &PeerMessage) -> bool {
    let PeerMessage::Core(Message { body: MessageBody::Append { entries, .. }, .. }) = message
    else {
        return false;
    };
    !entries.is_empty()
}

/// The two other nodes of three.
pub fn others(leader: usize) -> [usize; 2] {
    [(leader + 1) % 3, (leader + 2) % 3]
}

pub fn ready(mini: &Mini, node: usize) -> bool {
    mini.nodes[node].replica.status().ready
}

pub fn forced(request: AdminRequest) -> AdminRequest {
    AdminRequest::Forced(Box::new(request))
}

pub fn set_rank(node: u32, rank: u32) -> AdminRequest {
    AdminRequest::SetRank { node: NodeId(node), rank }
}

/// The default schema of all nodes.
pub const DDL: &str = "declare database mini;
    class Fact { string name; unique hash<name> by_name; };";

impl Mini {
    /// Nodes that are linked to each other, have formed, and have a leader.
    pub fn start(ranks: &[u32]) -> Self {
        Self::start_with(ranks, |_| {})
    }

    /// Nodes with these disks, not linked.
    pub fn open(ranks: &[u32], machines: &[Machine], is_sync: bool) -> Self {
        Self::open_again(ranks, machines, is_sync, 0)
    }

    /// As `open`; a node that needs a new incarnation gets a different one for each `life`.
    pub fn open_again(ranks: &[u32], machines: &[Machine], is_sync: bool, life: u128) -> Self {
        Self::open_with(ranks, machines, is_sync, |settings| {
            let id = u128::from(settings.identity.node.0);
            settings.identity.incarnation.0 += (life << 64) + (id * 1_000_000);
        })
    }

    /// As `open`, with other settings.
    pub fn open_with(
        ranks: &[u32],
        machines: &[Machine],
        is_sync: bool,
        tweak: impl Fn(&mut ReplicaSettings),
    ) -> Self {
        let node = |id: usize| {
            let storage = machines[id].open(is_sync, 1);
            let mut settings =
                ReplicaSettings { window_transactions: 1, ..settings(id as u32, ranks) };
            tweak(&mut settings);
            MiniNode::with(settings, Some(storage), DDL)
        };
        Self {
            nodes: (0..ranks.len()).map(node).collect(),
            flying: VecDeque::new(),
            hold: None,
            hold_batches: false,
            delay_ms: 0,
            late: None,
            register: Vec::new(),
            deaf_to_arbiter: None,
            paused: None,
            now: 0,
            outputs: Vec::new(),
        }
    }

    /// Waits until all nodes are ready, and until each has this fact.
    pub fn commit_when_ready(&mut self, name: &str) {
        self.run_until("all are ready", |mini| (0..mini.nodes.len()).all(|node| ready(mini, node)));
        let index = self.commit(0, name);
        self.run_until("all have it", |mini| {
            mini.nodes.iter().all(|node| node.database.visible_index() >= index)
        });
    }

    pub fn link_all(&mut self) {
        (0..self.nodes.len()).for_each(|a| (0..a).for_each(|b| self.link(a, b)));
    }

    /// As `boot`, with the state on a disk.
    pub fn reboot(&mut self, settings: ReplicaSettings, storage: Storage) {
        let id = settings.identity.node.0 as usize;
        self.flying.retain(|flying| flying.from != id && flying.to != id);
        let old = self.nodes[id].identity;
        self.nodes[id] = MiniNode::with(settings, Some(storage), DDL);
        for other in (0..self.nodes.len()).filter(|other| *other != id) {
            self.step(other, Input::PeerDown { peer: old });
        }
    }

    /// Stores a node's queued writes. False if the disk accepts nothing for now, which the replica
    /// is told.
    pub fn store(&mut self, node: usize) -> bool {
        let this = &mut self.nodes[node];
        this.store_memory();
        let Some(storage) = &mut this.storage else { return true };
        let early = this.stored_early.take();
        match storage.store(&mut this.queue).map(|stored| stored.max(early)) {
            Ok(Some(sequence)) => self.step(node, Input::Persisted { sequence }),
            Ok(None) => {}
            Err(error) if error.passes() => {
                self.step(node, Input::DiskTrouble(Some(error.to_string())));
                return false;
            }
            Err(error) => panic!("{error}"),
        }
        self.step(node, Input::DiskTrouble(None));
        true
    }

    pub fn start_with(ranks: &[u32], tweak: impl Fn(&mut ReplicaSettings)) -> Self {
        let node = |id: usize| {
            let mut settings = settings(id as u32, ranks);
            tweak(&mut settings);
            MiniNode::new(settings, DDL)
        };
        let nodes = (0..ranks.len()).map(node).collect();
        let mut mini = Self {
            nodes,
            flying: VecDeque::new(),
            hold: None,
            hold_batches: false,
            delay_ms: 0,
            late: None,
            register: Vec::new(),
            deaf_to_arbiter: None,
            paused: None,
            now: 0,
            outputs: Vec::new(),
        };
        for a in 0..ranks.len() {
            for b in 0..a {
                mini.link(a, b);
            }
        }
        mini.run_until("a leader", |mini| mini.leader().is_some());
        mini.run(200);
        mini
    }

    pub fn link(&mut self, a: usize, b: usize) {
        self.link_without(a, b, 0);
    }

    /// Connects two nodes anew. To each, the other seems to lack these capabilities.
    pub fn relink_without(&mut self, a: usize, b: usize, lacking: u64) {
        self.cut(a, b);
        self.link_without(a, b, lacking);
    }

    fn link_without(&mut self, a: usize, b: usize, lacking: u64) {
        for (this, that) in [(a, b), (b, a)] {
            let MiniNode { identity: peer, reads, .. } = self.nodes[that];
            self.step(
                this,
                Input::PeerUp { peer, provenance: None, reads: Some(reads & !lacking) },
            );
        }
    }

    /// Connects two nodes anew, with a handshake in which both speak of their disks.
    pub fn meet(&mut self, a: usize, b: usize) {
        self.cut(a, b);
        for (this, that) in [(a, b), (b, a)] {
            let (peer, provenance) = (self.nodes[that].identity, self.nodes[that].provenance);
            let reads = Some(self.nodes[that].reads);
            self.step(this, Input::PeerUp { peer, provenance: Some(provenance), reads });
        }
    }

    /// Breaks a link; the messages on it are lost.
    pub fn cut(&mut self, a: usize, b: usize) {
        self.flying.retain(|flying| ![(a, b), (b, a)].contains(&(flying.from, flying.to)));
        for (this, that) in [(a, b), (b, a)] {
            let peer = self.nodes[that].identity;
            self.step(this, Input::PeerDown { peer });
        }
    }

    /// Starts an unlinked process: a new node with the next id, or the replacement of an existing
    /// node.
    pub fn boot(&mut self, settings: ReplicaSettings) {
        self.boot_with(settings, DDL);
    }

    /// As `boot`, with a program that brings this schema.
    pub fn boot_with(&mut self, settings: ReplicaSettings, ddl: &str) {
        let id = settings.identity.node.0 as usize;
        self.flying.retain(|flying| flying.from != id && flying.to != id);
        let node = MiniNode::new(settings, ddl);
        if id == self.nodes.len() {
            self.nodes.push(node);
            return;
        }
        let old = std::mem::replace(&mut self.nodes[id], node).identity;
        for other in (0..self.nodes.len()).filter(|other| *other != id) {
            self.step(other, Input::PeerDown { peer: old });
        }
    }

    /// From now on work of more than `step_us` becomes a job, which waits for `finish_job`.
    pub fn hold_jobs(&mut self, step_us: u64) {
        self.nodes.iter_mut().for_each(|node| node.replica.take_jobs(step_us));
    }

    /// Runs the node's job, if it has one.
    pub fn finish_job(&mut self, node: usize) {
        let Some(job) = self.nodes[node].job.take() else { return };
        let worked = job.run(&self.nodes[node].database.applier());
        self.step(node, Input::Worked(worked));
    }

    /// Holds the messages that match from now on, and releases all others.
    pub fn hold(&mut self, hold: impl Fn(usize, usize, &PeerMessage) -> bool + 'static) {
        self.hold = Some(Box::new(hold));
    }

    /// Releases all held messages.
    pub fn release(&mut self) {
        self.hold = None;
    }

    /// The leader of the newest term, once it has committed an entry in that term.
    pub fn leader(&self) -> Option<usize> {
        let leads =
            |node: &&MiniNode| node.replica.core().is_some_and(|core| core.role() == Role::Leader);
        let newest = self
            .nodes
            .iter()
            .filter(leads)
            .max_by_key(|node| node.replica.core().map(|core| core.term()))?;
        let core = newest.replica.core()?;
        core.has_committed_in_term().then_some(newest.identity.node.0 as usize)
    }

    /// The current time, ms.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Runs for `ms` milliseconds.
    pub fn run(&mut self, ms: u64) {
        let all: Vec<usize> = (0..self.nodes.len()).collect();
        self.run_only(&all, ms);
    }

    /// As `run`, but time stands still for the others: they are paused.
    pub fn run_only(&mut self, nodes: &[usize], ms: u64) {
        for _ in 0..ms {
            self.now += 1;
            for &node in nodes {
                if self.nodes[node].replica.next_wakeup() <= self.now {
                    let random = self.now.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ node as u64;
                    self.step(node, Input::Tick { random });
                }
            }
            self.settle();
        }
    }

    /// As `run`, but this node gets no input at all, so it sees the gap in its clock afterwards.
    pub fn run_while_paused(&mut self, node: usize, ms: u64) {
        self.paused = Some(node);
        self.run(ms);
        self.paused = None;
    }

    /// Runs until the condition holds.
    pub fn run_until(&mut self, what: &str, is_so: impl Fn(&Mini) -> bool) {
        for _ in 0..20_000 {
            if is_so(self) {
                return;
            }
            self.run(1);
        }
        panic!("in vain: {what}");
    }

    /// Delivers every message that is not held, until none is left. No time passes.
    pub fn settle(&mut self) {
        for node in 0..self.nodes.len() {
            self.step(node, Input::Flush);
        }
        loop {
            let hold = self.hold.take();
            let waits = |flying: &Flying| {
                hold.as_ref().is_some_and(|hold| hold(flying.from, flying.to, &flying.message))
            };
            let arrives = |flying: &Flying| flying.arrives_at <= self.now && !waits(flying);
            let next = self.flying.iter().position(arrives);
            self.hold = hold;
            let Some(next) = next else { return };
            let Flying { from, to, message, .. } = self.flying.remove(next).unwrap();
            let message = match message {
                _ if self.nodes[to].reads & READS_CLAIMS != 0 => message,
                PeerMessage::Fitness(_) => continue,
                PeerMessage::Standing(Standing::Claiming(claim)) => {
                    PeerMessage::Standing(claim.for_earlier_releases())
                }
                _ => message,
            };
            let from = self.nodes[from].identity;
            self.step(to, Input::Receive { from, message });
            self.step(to, Input::Flush);
        }
    }

    /// Does the preparation that waits at `node`, if one does.
    pub fn finish_preparation(&mut self, node: usize) {
        let this = &mut self.nodes[node];
        let Some(preparation) = this.preparation.take() else { return };
        let prepared = preparation.run(&this.database.applier(), &|| false);
        self.step(node, Input::Prepared(prepared));
    }

    /// Gives a node an input, and handles its outputs.
    pub fn step(&mut self, node: usize, input: Input) {
        if self.paused == Some(node) {
            return;
        }
        let mut outputs = std::mem::take(&mut self.outputs);
        self.nodes[node].replica.step(self.now, input, &mut outputs);
        let mut request = None;
        for output in outputs.drain(..) {
            let this = &mut self.nodes[node];
            match output {
                Output::Send { to, message } => {
                    let to = to.node.0 as usize;
                    let late_ms = self.late.filter(|(late, _)| *late == to).map_or(0, |it| it.1);
                    let arrives_at = self.now + self.delay_ms + late_ms;
                    self.flying.push_back(Flying { from: node, to, message, arrives_at });
                }
                Output::Complete { id, result } => {
                    let before = this.completed.insert(id, result);
                    assert!(before.is_none(), "{id} was answered twice");
                }
                Output::Outcome { id, result } => {
                    let before = this.outcomes.insert(id.sequence, result);
                    assert!(before.is_none(), "question {id} was answered twice");
                }
                Output::Called { id, result } => {
                    let before = this.called.insert(id, result);
                    assert!(before.is_none(), "call {id} was answered twice");
                }
                Output::Run(batch) => this.batches.push_back(batch),
                Output::Work(job) => assert!(this.job.replace(job).is_none(), "two jobs"),
                Output::Prepare(preparation) => this.prepare(Some(preparation)),
                Output::EndPreparation => this.prepare(None),
                Output::Lease { until } => this.lease_until = until,
                Output::Through { id } => this.through.push(id),
                Output::Settled { id, committed } => {
                    let before = this.settled.insert(id, committed);
                    assert!(before.is_none(), "{id} was settled twice");
                }
                Output::Fresh { token, result } => {
                    let before = this.fresh.insert(token, result);
                    assert!(before.is_none(), "reader {token} was answered twice");
                }
                Output::AskArbiter(asked) => request = Some(asked),
                Output::Event(event) => this.events.push(event),
                Output::Relink => this.wants_links = true,
                Output::Nodes(nodes) => this.listed = nodes,
                Output::Finished(result) => this.finished = Some(result),
                Output::AdminAnswer { token, answer } => {
                    let before = this.answers.insert(token, answer);
                    assert!(before.is_none(), "operator {token} was answered twice");
                }
                Output::Persist(persist) => this.persist(persist),
                Output::Remember(memory) => this.remember(memory),
                Output::Provenance(provenance) => this.provenance = provenance,
                Output::ReadLog(read) => this.log_reads.push_back(read),
                Output::Checkpoint(checkpoint) => this.checkpoints.push(checkpoint),
                Output::Reborn { identity } => {
                    this.identity = identity;
                    this.path.set_origin(identity.incarnation.0);
                }
                _ => {}
            }
        }
        self.outputs = outputs;
        self.finish_step(node, request);
    }

    /// Does at once what other threads would do after a step.
    fn finish_step(&mut self, node: usize, request: Option<ArbiterRequest>) {
        if let Some(ArbiterRequest { token, swap, is_probe, .. }) = request {
            if let Some((_, new)) = swap.filter(|(expected, _)| *expected == self.register) {
                self.register = new;
            }
            let (content, now) = (Ok(self.register.clone()), self.now);
            let probe = is_probe.then_some(quorate_replica::replica::Probe::Passed);
            let answer = ArbiterAnswer { token, content, probe, unix_ms: now, random: now + token };
            if self.deaf_to_arbiter != Some(node) {
                self.step(node, Input::Arbiter(answer));
            }
        }
        while !self.hold_batches && self.run_batch(node) {}
        let this = &mut self.nodes[node];
        let is_reading = !this.holds_reads;
        if let Some(read) = this.log_reads.pop_front_if(|_| is_reading) {
            let reader = this.storage.as_ref().unwrap().log_reader(&read).ok().flatten();
            let entries = reader.and_then(|it| it.read().ok()?).unwrap_or_default();
            self.step(node, Input::LogRead { token: read.token, entries });
        }
        if !self.nodes[node].holds_preparations {
            self.finish_preparation(node);
        }
        let this = &self.nodes[node];
        if !this.stalled && (!this.queue.is_empty() || this.stored_early.is_some()) {
            assert!(self.store(node), "there is room");
        }
    }
}
