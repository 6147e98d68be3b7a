//! A few hundred kills of every kind; `cargo xtask kills` goes on for as long as one likes.
#![allow(clippy::unwrap_used)]

use quorate_kit::process::bound;

#[test]
fn acknowledged_commits_survive_kills_and_power_cuts() {
    let folder = concat!(env!("CARGO_TARGET_TMPDIR"), "/kills");
    let ran = bound(env!("CARGO_BIN_EXE_quorate-kills"))
        .args(["run", "--cycles", "300", "--folder", folder])
        .output()
        .unwrap();
    let told = String::from_utf8_lossy(&ran.stdout);
    println!("{told}");
    assert!(ran.status.success(), "{told}{}", String::from_utf8_lossy(&ran.stderr));
}
