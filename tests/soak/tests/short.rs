//! The short form of the soak; `cargo xtask soak` has the full size.
#![allow(clippy::unwrap_used)]

use quorate_kit::process::bound;

#[test]
fn a_cluster_stays_up_through_slow_disks_faults_and_schema_changes() {
    let folder = concat!(env!("CARGO_TARGET_TMPDIR"), "/soak");
    let ran = bound(env!("CARGO_BIN_EXE_quorate-soak"))
        .args(["run", "--short", "--patience", "60", "--folder", folder])
        .status()
        .unwrap();
    assert!(ran.success(), "the soak's table and its failure are printed above");
}
