//! `cargo xtask bench engine`: builds the peers that a run needs, and starts it.
//!
//! The comparison is a workspace of its own, so no other command compiles a peer.

use crate::{process, skipped, tools};

/// The contenders that have a cargo feature of their name in `benches/engine`.
const PEERS: [&str; 6] = ["fjall", "lmdb", "redb", "rocksdb", "sqlite", "surrealmx"];

pub(crate) fn run(args: &[String]) -> Result<(), String> {
    let mut command = process::cargo(&["run", "--release", "--locked"]);
    command.current_dir(process::root().join("benches/engine"));
    if args.iter().any(|arg| arg == "--check") {
        if !cfg!(all(target_os = "linux", target_arch = "x86_64")) || !tools::VALGRIND.want() {
            return skipped::note("the counts of instructions need valgrind and Linux on x86-64");
        }
        command.env("CARGO_PROFILE_RELEASE_DEBUG", "false"); // line tables only slow the build
    }
    if args.first().is_some_and(|first| first == "instructions") {
        tools::VALGRIND.require()?;
    }
    if args.first().is_some_and(|first| first == "workers") {
        tools::REDIS.require()?;
    }
    let peers = peers_for(args);
    if peers.contains(&"rocksdb") {
        tools::ROCKSDB.require()?;
    }
    if peers != PEERS {
        command.args(["--no-default-features", "--features", &peers.join(",")]);
    }
    process::run(command.arg("--").args(args))
}

fn peers_for(args: &[String]) -> Vec<&'static str> {
    let only = args.windows(2).rfind(|pair| pair[0] == "--only").map(|pair| &pair[1]);
    let is_needed = |peer: &&str| match args.first().map(String::as_str) {
        Some("instructions" | "help" | "--help" | "-h") => false,
        Some("durable") => ["rocksdb", "sqlite"].contains(peer),
        Some("workers") => *peer == "lmdb",
        _ => only.is_none_or(|names| names.split(',').any(|name| name == *peer)),
    };
    PEERS.into_iter().filter(is_needed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_builds_only_the_peers_that_take_part() {
        let peers = |line: &str| peers_for(&line.split(' ').map(String::from).collect::<Vec<_>>());
        assert_eq!(peers("--quick"), PEERS);
        assert_eq!(peers("--quick --only quorate,lmdb,cow-map"), ["lmdb"]);
        assert_eq!(peers("durable"), ["rocksdb", "sqlite"]);
        assert!(peers("instructions").is_empty());
    }

    /// The tidy test compares the lock file with the manifests everywhere. Only cargo sees that a
    /// new feature of a dependency needs another package, and offline it can tell only where the
    /// benchmark was resolved before. Elsewhere it fails with another message.
    #[test]
    fn cargo_does_not_want_to_change_the_lock_file_of_the_benchmark() {
        let mut command = process::cargo(&["update", "--workspace", "--locked", "--offline"]);
        let output = command.current_dir(process::root().join("benches/engine")).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(!said.contains("--locked was passed"), "{said}");
    }

    #[test]
    fn the_peers_are_the_features_of_the_benchmark() {
        let manifest = include_str!("../../../benches/engine/Cargo.toml");
        assert!(manifest.contains(&format!("\npeers = {PEERS:?}\n")));
    }
}
