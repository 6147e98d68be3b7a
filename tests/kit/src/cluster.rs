//! Clusters inside one test process: every node a database of its own, real sockets between them.

use quorate::{
    ClusterError, ClusterNodeParams, ClusterParams, Database, Dictionary, ListenerHandle,
    OpenError, Options,
};

use crate::{counters, eventually, free_addresses, side_by_side};

/// A cluster on loopback whose nodes can be killed and opened again.
pub struct Cluster {
    /// The nodes' addresses, by id.
    pub addresses: Vec<String>,
    /// The nodes' voting weights, by id.
    pub ranks: Vec<u32>,
    /// The nodes by id; `None` for one that was killed.
    pub nodes: Vec<Option<Node>>,
    open: Box<Open>,
}

type Open = dyn Fn(ClusterParams) -> Result<Node, OpenError> + Send + Sync;

/// Changes the parameters of a test's nodes.
pub type Tweak = fn(ClusterParams) -> ClusterParams;

/// One running node.
pub struct Node {
    /// The node's id.
    pub id: u32,
    /// The node's database.
    pub db: Database,
    /// The thread that serves the other nodes.
    pub listener: ListenerHandle,
}

impl Cluster {
    /// Starts a node for each rank, with the schema of [`counters`]: `&[1, 1, 1]` gives three
    /// equal nodes.
    pub fn start(ranks: &[u32]) -> Self {
        Self::start_by(ranks, counters::open)
    }

    /// [`Cluster::start`] with other parameters.
    pub fn start_with(ranks: &[u32], tweak: Tweak) -> Self {
        Self::start_by(ranks, move |params| counters::open(tweak(params)))
    }

    /// Starts a cluster whose nodes `open` opens, with any schema and options: see [`Node::open`].
    pub fn start_by(
        ranks: &[u32],
        open: impl Fn(ClusterParams) -> Result<Node, OpenError> + Send + Sync + 'static,
    ) -> Self {
        let mut cluster = Self {
            addresses: free_addresses(ranks.len()),
            ranks: ranks.to_vec(),
            nodes: ranks.iter().map(|_| None).collect(),
            open: Box::new(open),
        };
        cluster.open_all(&Vec::from_iter(0..ranks.len() as u32));
        cluster
    }

    /// Opens these nodes side by side.
    pub fn open_all(&mut self, ids: &[u32]) {
        let open = |id: &u32| (self.open)(params(&self.addresses, &self.ranks, *id));
        for (id, node) in ids.iter().zip(side_by_side(ids, open)) {
            self.nodes[*id as usize] = Some(node.expect("the node opens"));
        }
    }

    /// The database of a running node.
    pub fn db(&self, id: u32) -> &Database {
        &self.nodes[id as usize].as_ref().expect("the node runs").db
    }

    /// The running nodes.
    pub fn live(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().flatten()
    }

    /// Kills a node, which must not have ended by itself before.
    pub fn kill(&mut self, id: u32) {
        let node = self.nodes[id as usize].take().expect("the node runs");
        assert_eq!(node.end(), Err(ClusterError::Ended));
    }

    /// Waits until all live nodes have applied the same, and checks that they hold the same.
    pub fn settle(&self) {
        let newest = self.live().map(|node| node.db.visible_index()).max().expect("a node runs");
        for node in self.live() {
            eventually("a node applies what another has", || node.db.visible_index() >= newest);
        }
        let states: Vec<_> =
            self.live().map(|node| (node.db.visible_index(), node.db.state_hash())).collect();
        for (index, hash) in &states {
            if *index == states[0].0 {
                assert_eq!(*hash, states[0].1, "equal index, other state: {states:?}");
            }
        }
        for node in self.live() {
            node.db.check().expect("the node's indexes agree with its records");
        }
    }

    /// Stops all live nodes in order.
    pub fn stop(self) {
        stop(self.nodes.into_iter().flatten());
    }
}

impl Node {
    /// Opens a node and starts its listener. The options must have the parameters of a cluster.
    ///
    /// # Errors
    ///
    /// Those of [`Database::open`].
    pub fn open(name: &str, schema: &str, options: impl Into<Options>) -> Result<Self, OpenError> {
        let dictionary = Dictionary::parse(schema).expect("the test's schema is right");
        Database::open(name, dictionary, options).map(Self::listen)
    }

    /// Starts the listener of a node that was just opened.
    pub fn listen(db: Database) -> Self {
        let id = db.cluster_status().expect("the database is a node").node_id.0;
        Self { id, listener: db.spawn_listener().expect("no listener runs yet"), db }
    }

    /// Ends the node abruptly, as far as that goes inside one process. No clone of its database may
    /// be left.
    pub fn kill(self) {
        assert!(self.end().is_err(), "the node was stopped in order before");
    }

    /// [`Node::kill`] for a node that may have ended before. Returns its listener's result.
    pub fn end(self) -> Result<(), ClusterError> {
        drop(self.db);
        self.listener.join()
    }
}

/// Stops these nodes in order; all must return.
pub fn stop(nodes: impl IntoIterator<Item = Node>) {
    side_by_side(nodes, |node| {
        let connection = node.db.connect().expect("a connection is free");
        assert_eq!((connection.stop(), node.listener.join()), (Ok(()), Ok(())));
    });
}

/// The parameters of node `id` in a cluster with these addresses and ranks.
pub fn params(addresses: &[String], ranks: &[u32], id: u32) -> ClusterParams {
    // Generous times: the machine that runs the tests may be busy.
    ClusterParams::new(id, node_list(addresses, ranks)).with_connect(20_000, 50)
}

/// The members of a cluster with these addresses and ranks.
pub fn node_list(addresses: &[String], ranks: &[u32]) -> Vec<ClusterNodeParams> {
    let node = |(addr, rank): (&String, &u32)| ClusterNodeParams::new(addr).with_qrank(*rank);
    addresses.iter().zip(ranks).map(node).collect()
}
