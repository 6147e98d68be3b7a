//! A node that starts applies most of a long log while it reads it.

use std::sync::Arc;

use super::{formed, machines};
use crate::support::mini::{Machine, Mini, set_rank, settings};
use quorate_cluster::CallContext;
use quorate_cluster::replica::{ImageHead, Input};
use quorate_consensus::EntryIndex;
use quorate_engine::{Error, Transaction};

const RANKS: [u32; 3] = [1, 1, 1];

fn nothing(_: &Transaction<'_>, _: &[u8], _: &CallContext<'_>) -> Result<Vec<u8>, Error> {
    Ok(Vec::new())
}

/// Restarts node 0. Returns its replicated state, and how many entries it has in memory.
fn restart(mini: &mut Mini, machine: &Machine, keep_bytes: u64) -> ((ImageHead, u128), usize) {
    mini.nodes[0].storage = None;
    let mut storage = machine.open(false, 1);
    storage.keep_entries(keep_bytes);
    mini.reboot(settings(0, &RANKS), storage);
    mini.step(0, Input::Checkpoint);
    let node = &mut mini.nodes[0];
    let core = node.replica.core().unwrap();
    let entries = (0..=core.last().0.0).filter_map(|index| core.term_at(EntryIndex(index))).count();
    ((node.checkpoints.pop().unwrap().head, node.database.applier().state_hash()), entries)
}

#[test]
fn a_node_holds_only_the_end_of_a_long_log_and_comes_to_the_same_state() {
    let disks = machines(3);
    let mut mini = formed(&RANKS, &disks, false);
    for node in &mini.nodes {
        node.procedures.register("nothing", Arc::new(nothing));
    }
    let call = mini.call(0, "nothing", b"");
    mini.called(0, call).unwrap();
    mini.operate_now(0, set_rank(1, 2));
    mini.step(2, Input::Stop);
    mini.run(100);
    for number in 0..200 {
        mini.commit(0, &number.to_string());
    }
    // As on a busy node, something is always unsynced when the commit is recorded.
    mini.nodes[0].storage.as_mut().unwrap().sync().unwrap();
    mini.commit(0, "unsynced");
    mini.nodes[0].storage.as_mut().unwrap().mark().unwrap();

    let (expected, all) = restart(&mut mini, &disks[0], u64::MAX);
    assert!(expected.0.time_ms > 0 && expected.0.stopped.len() == 1, "{expected:?}");
    assert!(all > 200);
    let (state, kept) = restart(&mut mini, &disks[0], 1_000);
    assert_eq!(state, expected);
    assert!(kept < 20, "{kept} entries are in memory");

    mini.link(0, 1);
    mini.run_until("a leader", |mini| mini.leader().is_some());
    mini.run(1_000);
    mini.commit(0, "after");
    assert!(mini.nodes[0].knows("0") && mini.nodes[0].knows("199"));
}
