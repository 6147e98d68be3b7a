//! Guests call procedures, each at most once, and ask the services of their node.

use quorate_cluster::{CALL_BYTES_MAX, CallError, CallHandle, CallOptions, Database};
use quorate_schema::Value;

use super::wire::{ANSWER_LOST, COMMIT_LOST, Wire};
use super::{patient, visit};
use crate::support::{Cluster, PATIENCE, amount, eventually, text, try_add};

/// Each node has `put`, which fails if it runs twice for one name, and `echo`.
fn cluster(ranks: &[u32]) -> Cluster {
    let cluster = Cluster::start(ranks);
    for node in 0..ranks.len() as u32 {
        cluster.db(node).register("echo", |_, args, _| Ok(args.to_vec()));
        cluster.db(node).register("put", |tx, args, _| {
            let name = text(std::str::from_utf8(args).unwrap());
            tx.insert_values("Counter", &[("name", name), ("amount", Value::Signed(1))])?;
            Ok(args.to_vec())
        });
    }
    cluster
}

fn put(db: &Database, name: &str) -> CallHandle {
    db.call_async("put", name.as_bytes(), CallOptions::default())
}

#[test]
fn a_guest_gets_the_answers_and_errors_of_a_node_and_reads_its_writes() {
    let cluster = cluster(&[1, 1, 1]);
    let guest = visit(&cluster, 2);
    let handles: Vec<_> = (0..1500).map(|number| put(&guest, &number.to_string())).collect();
    for (number, handle) in handles.into_iter().enumerate() {
        assert_eq!(handle.wait().unwrap().bytes, number.to_string().as_bytes());
        assert_eq!(amount(&guest, &number.to_string()), Some(1));
    }
    let (plain, large) = (CallOptions::default(), vec![7; CALL_BYTES_MAX + 1]);
    for (name, args, options) in [
        ("put", &b"0"[..], plain),
        ("put", &[0xff], plain),
        ("missing", &[], plain),
        ("echo", &large, plain),
        ("echo", &large, plain.max_bytes(large.len()).limit(PATIENCE)),
    ] {
        let call =
            |db: &Database| db.connect().unwrap().call(name, args, options).map(|it| it.bytes);
        assert!(call(&guest) == call(cluster.db(2)), "{name}");
    }
    cluster.stop();
}

#[test]
fn another_node_tells_how_a_call_without_an_answer_ended() {
    let cluster = cluster(&[1, 1]);
    for name in [ANSWER_LOST, COMMIT_LOST] {
        let wire = Wire::to(&cluster.addresses[0]);
        let options = patient().with_addresses([&cluster.addresses[1]]);
        let guest = Database::visit(&wire.relay.addr(), options).unwrap();
        let (handle, stored) = (put(&guest, name), (name == ANSWER_LOST).then_some(1));
        eventually("it is lost", || wire.has_lost() && amount(cluster.db(0), name) == stored);
        drop(wire);
        match (handle.wait(), stored) {
            // A call that never arrived is sent again.
            (Err(CallError::ResultLost { .. }), Some(_)) | (Ok(_), None) => {}
            other => panic!("{other:?}"),
        }
        assert_eq!(amount(&guest, name), Some(1));
    }
    cluster.stop();
}

#[test]
fn stuck_calls_hold_up_neither_commits_nor_services() {
    let cluster = cluster(&[1]);
    let (open, gate) = crossbeam_channel::bounded::<()>(0);
    cluster.db(0).register("put", move |_, _, _| Ok(vec![gate.recv().is_ok().into()]));
    cluster.db(0).offer_service("echo", <[u8]>::to_vec);
    let guest = visit(&cluster, 0);
    let handles: Vec<_> = (0..300).map(|_| put(&guest, "")).collect();
    try_add(&guest, "beside", 1).unwrap();
    guest.ask_service("echo", b"", PATIENCE).wait().unwrap();
    drop(guest);
    assert!(handles.into_iter().all(|handle| handle.wait().is_err()));
    drop(open);
    cluster.stop();
}

#[test]
fn the_visited_node_answers_a_service_without_the_log() {
    let cluster = cluster(&[1, 1]);
    for node in 0..2 {
        // Without the panic hook, whose backtrace can take longer than a guest waits for its node.
        let who = move |asked: &[u8]| match asked {
            [first, ..] => vec![*first, node as u8],
            [] => std::panic::resume_unwind(Box::new("no byte")),
        };
        cluster.db(node).offer_service("who", who);
        let guest = visit(&cluster, node as usize);
        let ask = |name, bytes: &[u8]| guest.ask_service(name, bytes, PATIENCE).wait();
        assert!(matches!(ask("who", &[]), Err(CallError::Panicked { .. })));
        assert!(matches!(ask("put", &[]), Err(CallError::UnknownProcedure { .. })));
        assert_eq!(ask("who", &[9]).unwrap().bytes, [9, node as u8]);
    }
    cluster.stop();
}
