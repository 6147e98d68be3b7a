//! A cluster over MPI: each of three processes is a node. To be run by `cargo xtask mpi`.
//!
//! This is a program of its own, no module of `main.rs`. It stands here to share `support`.

#![allow(clippy::unwrap_used)]
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "it has no harness that would")]

mod support;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;
use std::time::{Duration, Instant};

use quorate_cluster::mpi::request;
use quorate_cluster::mpi::traits::{Communicator, CommunicatorCollectives};
use quorate_cluster::mpi::{self, Threading, topology::SimpleCommunicator};
use quorate_cluster::{ClusterError, ClusterParams, MpiError, OpenError, ParamsError};
use support::PATIENCE;
use support::scenarios;
use support::site::{Scenario, Site};

macro_rules! by_name {
    ($($name:ident)*) => { &[$((stringify!($name), scenarios::$name)),*] };
}

const SCENARIOS: &[(&str, Scenario)] = with_all_scenarios!(by_name);

/// Every process contributes a number, and receives all numbers. Without pauses the wait would take
/// the processor from processes that still have work.
fn exchange(world: &SimpleCommunicator, says: u64) -> Vec<u64> {
    let mut all = vec![0; world.size() as usize];
    let start = Instant::now();
    request::scope(|scope| {
        let mut pending = world.immediate_all_gather_into(scope, &says, &mut all[..]);
        while let Err(still) = pending.test() {
            pending = still;
            if start.elapsed() > PATIENCE {
                eprintln!("process {} waited in vain for the others", world.rank());
                world.abort(1);
            }
            thread::sleep(Duration::from_millis(1));
        }
    });
    all
}

fn main() {
    assert_eq!(ClusterParams::under_mpi().err(), Some(MpiError::NotInitialized));
    let (universe, threading) = mpi::initialize_with_threading(Threading::Multiple).unwrap();
    assert_eq!(threading, Threading::Multiple);
    let world = universe.world();
    let id = world.rank() as u32;
    let params = ClusterParams::under_mpi().unwrap();
    assert_eq!((params.node_id, params.nodes.len()), (id, 3), "to be run with three processes");
    refuses_places_that_are_not_its_own(id);
    let wanted = std::env::args().nth(1).unwrap_or_default();
    for (name, scenario) in SCENARIOS.iter().filter(|(name, _)| name.contains(&wanted)) {
        let start = Instant::now();
        let say = |says| exchange(&world, says);
        let site = Site::over_mpi(id, &say);
        if catch_unwind(AssertUnwindSafe(|| scenario(&site))).is_err() {
            eprintln!("node {id} FAILED: {name}");
            world.abort(1); // the others wait for this one
        }
        if id == 0 {
            println!("ok {:>6.2} s  {name}", start.elapsed().as_secs_f64());
        }
    }
    // A node that the program forgot ends with MPI, and nothing worse happens.
    let node = support::open(params).unwrap();
    exchange(&world, 0);
    drop(universe);
    assert!(matches!(node.listener.join(), Err(ClusterError::Io { .. })));
    assert_eq!(ClusterParams::under_mpi().err(), Some(MpiError::Finalized));
}

fn refuses_places_that_are_not_its_own(id: u32) {
    let refused = |addr: String| {
        let mut params = ClusterParams::under_mpi().unwrap();
        params.nodes[id as usize].addr = addr;
        match support::open(params).err() {
            Some(OpenError::Params(error)) => error,
            other => panic!("{other:?}"),
        }
    };
    let (rank, own) = (id + 3, id);
    assert_eq!(refused(format!("mpi:/{rank}")), MpiError::OtherRank { rank, own }.into());
    assert!(matches!(refused("127.0.0.1:7000".into()), ParamsError::OtherNetwork { .. }));
}
