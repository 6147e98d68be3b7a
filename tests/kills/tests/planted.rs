//! Mistakes made on purpose: kills and power cuts must find each.
#![cfg(feature = "planted-bugs")]
#![allow(clippy::unwrap_used)]

use quorate_kit::process::bound;

/// Without `numbered-again`, which takes one minute or five: the tests of the log find that one.
const BUGS: &[&str] =
    &["answered-early", "sync-skipped", "found-unstored", "name-unsynced", "names-trusted"];

#[test]
fn planted_mistakes_are_found() {
    let folder = concat!(env!("CARGO_TARGET_TMPDIR"), "/planted");
    let ran = bound(env!("CARGO_BIN_EXE_quorate-kills"))
        .args(["prove", "--folder", folder])
        .args(BUGS)
        .output()
        .unwrap();
    let told = String::from_utf8_lossy(&ran.stdout);
    println!("{told}");
    assert!(ran.status.success(), "{told}{}", String::from_utf8_lossy(&ran.stderr));
}
