//! A scenario that all nodes of a cluster play side by side, each with its own part of the script:
//! in threads of one process over TCP, or in the processes of a job over MPI.

use std::sync::Mutex;

use quorate_cluster::{ClusterParams, Database, NetworkType, OpenError};

use super::{Node, eventually, free_addresses, open, params, side_by_side};

/// Where one node plays.
pub struct Site<'a> {
    pub id: u32,
    nw_type: NetworkType,
    addresses: Vec<String>,
    /// Waits until all nodes have said a number, and gives all of them.
    exchange: &'a dyn Fn(u64) -> Vec<u64>,
}

/// The script that every node runs, in the same order.
pub type Scenario = fn(&Site<'_>);

impl<'a> Site<'a> {
    /// Over MPI: addresses are left out.
    pub fn over_mpi(id: u32, exchange: &'a dyn Fn(u64) -> Vec<u64>) -> Self {
        Self { id, nw_type: NetworkType::Mpi, addresses: vec![String::new(); 3], exchange }
    }

    /// How this node is opened.
    pub fn params(&self, ranks: [u32; 3]) -> ClusterParams {
        let params = params(&self.addresses, &ranks, self.id).with_nw_type(self.nw_type);
        params.with_commit_limit(30_000) // so that a machine that stands still is no failure
    }

    pub fn try_open(&self, ranks: [u32; 3]) -> Result<Node, OpenError> {
        open(self.params(ranks))
    }

    /// Opens the node, as all others do.
    pub fn open(&self, ranks: [u32; 3]) -> Node {
        self.try_open(ranks).unwrap()
    }

    /// Waits for all other nodes, and returns the number that each contributed.
    pub fn exchange(&self, says: u64) -> Vec<u64> {
        (self.exchange)(says)
    }

    /// Waits for all others.
    pub fn meet(&self) {
        self.exchange(0);
    }

    /// Waits until this node has caught up with all others, and checks that all hold the same.
    pub fn settle(&self, db: &Database) {
        let newest = self.exchange(db.visible_index().0).into_iter().max().unwrap();
        eventually("a node applies what another has", || db.visible_index().0 >= newest);
        db.check().unwrap();
        let index = db.visible_index().0;
        let hashes = self.exchange(db.state_hash() as u64);
        if self.exchange(index).iter().all(|other| *other == index) {
            assert!(hashes.iter().all(|hash| *hash == hashes[0]), "equal index, other state");
        }
    }

    /// Ends the cluster in order, as all others do.
    pub fn stop(&self, node: Node) {
        node.db.connect().unwrap().stop().unwrap();
        node.listener.join().unwrap();
        self.meet(); // the next scenario has the same places
    }
}

/// Plays a scenario with three nodes in this process.
pub fn on_tcp(scenario: Scenario) {
    let addresses = free_addresses(3);
    let said: Mutex<Vec<Vec<u64>>> = Mutex::new(vec![Vec::new(); 3]);
    side_by_side(0..3, |id| {
        let exchange = |says| {
            let round = {
                let own = &mut said.lock().unwrap()[id as usize];
                own.push(says);
                own.len()
            };
            let have_all = || said.lock().unwrap().iter().all(|all| all.len() >= round);
            eventually("all nodes are here", have_all);
            said.lock().unwrap().iter().map(|all| all[round - 1]).collect()
        };
        let nw_type = NetworkType::Tcp;
        scenario(&Site { id, nw_type, addresses: addresses.clone(), exchange: &exchange });
    });
}
