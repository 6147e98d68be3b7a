//! Faults of several kinds at once: slow syncs, a paused node, and power cuts for the two others.
//!
//! While one node is paused, each commit rests on the disks of the two that then lose their power.
//! Slow syncs keep much of their logs unsynced at that moment.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Duration;

use quorate_harness::Conductor;
use quorate_harness::protocol::Command;
use quorate_kills::cluster::{judge, setup};
use quorate_kills::disk::Disk;
use quorate_kills::ledger::{Ledger, lock};
use quorate_kills::node::{Order, PATIENCE, member};
use quorate_kit::random::seeds;
use quorate_kit::{Random, Result, Trouble, poll};

/// A traced process cannot be paused, so this node's power never goes.
const PAUSED: usize = 0;

const ROUNDS: usize = 4;

/// The longest is above the election timeout.
const SYNC_DELAYS_MS: [u64; 4] = [0, 10, 40, 200];

/// The commits that must be acknowledged during the pause. A few may have begun before it.
const COMMITS: u64 = 8;

#[test]
fn acknowledged_commits_survive_power_cuts_beside_slow_syncs_and_a_paused_node() {
    for seed in 0..seeds(1) {
        let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("it is made");
        let ledger = Arc::default();
        let ran = run(&folder.path().canonicalize().expect("it exists"), seed, &ledger);
        // A process's own error report is more useful than the timeout that followed it.
        if let Err(trouble) = lock(&ledger).check().map_err(Trouble::new).and(ran) {
            panic!("seed {seed}: {trouble}; see {}", folder.keep().display());
        }
    }
}

fn run(folder: &Path, seed: u64, ledger: &Arc<Mutex<Ledger>>) -> Result<()> {
    let mut random = Random::new(seed);
    let mut nodes = Conductor::new(Vec::new(), PATIENCE);
    let mut disks = Vec::new();
    for node in 0..3 {
        disks.push(Disk::new(folder, &format!("-{node}"), node != PAUSED)?);
        nodes.push(member(setup(0, node, &disks[node]), ledger)?);
        nodes[node].setup.checkpoint_bytes = Some(1 << 16);
        nodes[node].program = env!("CARGO_BIN_EXE_quorate-kills").into();
        disks[node].start(&mut nodes[node], u64::MAX)?;
    }
    for _ in 0..ROUNDS {
        nodes.await_leader()?;
        for node in nodes.iter_mut() {
            node.post(Command::DelaySyncs(*random.pick(&SYNC_DELAYS_MS)))?;
            node.post(Order::Work)?;
        }
        sleep(Duration::from_millis(random.below(200)));
        nodes[PAUSED].pause()?;
        let wanted = lock(ledger).tally.acknowledged + COMMITS;
        poll(PATIENCE, || (lock(ledger).tally.acknowledged >= wanted).then_some(()))
            .ok_or_else(|| Trouble::new("two nodes commit nothing while the third is paused"))?;
        let dying = *random.pick(&[&[1, 2][..], &[1, 2], &[1], &[2]]);
        nodes.kill(dying)?;
        for &node in dying {
            disks[node].kill(&mut nodes[node], ledger)?;
            disks[node].maybe_cut(&mut random, ledger)?;
            disks[node].start(&mut nodes[node], u64::MAX)?;
            nodes[node].post(Order::Work)?;
        }
        sleep(Duration::from_millis(random.below(500)));
        nodes[PAUSED].resume()?;
        nodes.iter_mut().try_for_each(|node| node.post(Command::DelaySyncs(0)))?;
        judge(&mut nodes, Order::Rest, ledger)?;
    }
    Ok(())
}
