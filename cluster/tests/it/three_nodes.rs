//! Three nodes in one process: the scenarios that also run over MPI, and the ways to end a node.

use std::thread;

use crate::support::{Cluster, scenarios, site};
use quorate_cluster::ClusterError;

macro_rules! on_tcp {
    ($($name:ident)*) => {
        $(
            #[test]
            fn $name() {
                site::on_tcp(scenarios::$name);
            }
        )*
    };
}

crate::with_all_scenarios!(on_tcp);

#[test]
fn a_listener_is_one() {
    let cluster = Cluster::start(&[1]);
    let con = cluster.db(0).connect().unwrap();
    assert_eq!(con.listen(), Err(ClusterError::AlreadyListening));
    assert!(matches!(cluster.db(0).spawn_listener(), Err(ClusterError::AlreadyListening)));
    let db = cluster.db(0).clone();
    cluster.stop();
    assert_eq!(con.listen(), Err(ClusterError::Ended));
    assert_eq!(con.stop(), Ok(()), "it stopped already");
    assert!(db.cluster_status().is_some());
}

#[test]
fn concurrent_detaches_of_the_last_voter_are_all_refused_and_a_stop_beside_them_is_not() {
    let cluster = Cluster::start(&[1, 0]);
    for _ in 0..10 {
        let detach = || {
            let db = cluster.db(0).clone();
            thread::spawn(move || db.connect().unwrap().detach())
        };
        let detaches: Vec<_> = (0..4).map(|_| detach()).collect();
        for detach in detaches {
            let refused = detach.join().unwrap();
            assert!(matches!(refused, Err(ClusterError::LastVoter)), "{refused:?}");
        }
    }
    let ends = |id: u32, stop: bool| {
        let db = cluster.db(id).clone();
        thread::spawn(move || {
            let con = db.connect().unwrap();
            if stop { con.stop() } else { con.detach() }
        })
    };
    let (detach, stop, other) = (ends(0, false), ends(0, true), ends(1, true));
    assert_eq!(stop.join().unwrap(), Ok(()));
    assert_eq!(other.join().unwrap(), Ok(()));
    // Refused, or too late to matter.
    let detach = detach.join().unwrap();
    assert!(matches!(detach, Ok(()) | Err(ClusterError::LastVoter)), "{detach:?}");
}
