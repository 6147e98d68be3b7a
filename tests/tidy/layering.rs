//! Which crate may know which: dependencies in the manifests, and words in the sources.
//!
//! ```text
//! schema-derive <- schema <- engine <- replica <- cluster <- quorate (facade) <- cli, samples
//!                   store <- engine    consensus <- replica
//! ```
//!
//! The manifests alone would not do: the standard library needs no dependency, and it is there that
//! clocks, sockets, files and threads are. So the layers that must not know them are searched for
//! their names as well.

use crate::Finding;
use crate::manifest::Manifest;
use crate::source::Source;

struct Layer {
    /// Its folder, with `/`.
    folder: &'static str,
    /// Our crates it may depend on.
    ours: &'static [&'static str],
    /// Foreign crates it may depend on outside of tests; `None` for any.
    foreign: Option<&'static [&'static str]>,
    /// Words its code must not contain outside of tests, each with the reason.
    words: &'static [(&'static str, &'static str)],
}

const NO_CLOCK: &str = "knows no clock: time comes in with the input";
const NO_NETWORK: &str = "knows no network";
const NO_FILE: &str = "knows no file: what must be stored goes out as output";
const NO_THREAD: &str = "knows no thread: it is a function of its input";
const NO_CLUSTER: &str = "never hears of nodes";
const ORDER: &str = "has an order that differs from run to run: use a BTree or a Vec";
const NO_CHANCE: &str = "draws no chance: randomness comes in with the input";
const NO_WALL_CLOCK: &str = "reads monotonic time only: a wall clock can be stepped";
const NO_MEANING: &str = "knows bytes, ids and keys, not what they mean";
const NO_LOCK: &str = "takes no lock: a forked child would wait for it for ever";
const NO_STORE: &str = "knows no storage and no nodes";

const LAYERS: &[Layer] = &[
    Layer { folder: "schema/derive/", ours: &[], foreign: None, words: &[] },
    Layer {
        folder: "schema/compile/",
        ours: &["quorate-schema"],
        foreign: None,
        words: &[("std::fs", NO_FILE), ("std::net", NO_NETWORK), ("std::thread", NO_THREAD)],
    },
    Layer {
        folder: "schema/",
        ours: &["quorate-forks", "quorate-planted", "quorate-schema-derive"],
        foreign: None,
        words: &[
            ("quorate_engine", NO_STORE),
            ("quorate_cluster", NO_STORE),
            ("quorate_consensus", NO_STORE),
            ("std::fs", NO_STORE),
            ("std::net", NO_STORE),
            ("std::thread", NO_THREAD),
        ],
    },
    Layer {
        folder: "engine/store/",
        ours: &["quorate-forks", "quorate-planted"],
        foreign: Some(&["loom", "nix", "xxhash-rust", "zerocopy"]),
        words: &[
            ("Dictionary", NO_MEANING),
            ("Transaction", NO_MEANING),
            ("WriteSet", NO_MEANING),
            ("NodeId", NO_CLUSTER),
            ("std::net", NO_NETWORK),
            ("std::fs", NO_FILE),
            ("std::thread", NO_THREAD),
            ("Instant", NO_CLOCK),
            ("SystemTime", NO_CLOCK),
        ],
    },
    Layer {
        folder: "engine/log/",
        ours: &["quorate-forks", "quorate-planted"],
        foreign: Some(&["crc32c", "getrandom", "nix", "ring", "subtle", "thiserror", "zeroize"]),
        words: &[
            ("Transaction", NO_MEANING),
            ("WriteSet", NO_MEANING),
            ("NodeId", NO_CLUSTER),
            ("std::net", NO_NETWORK),
            ("std::thread", NO_THREAD),
            ("Instant", NO_CLOCK),
            ("SystemTime", NO_CLOCK),
        ],
    },
    Layer { folder: "engine/forks/src/locks.rs", ours: &[], foreign: Some(&["nix"]), words: &[] },
    Layer { folder: "engine/forks/src/tasks/", ours: &[], foreign: Some(&[]), words: &[] },
    Layer {
        folder: "engine/forks/",
        ours: &[],
        foreign: Some(&["nix"]),
        words: &[
            ("Transaction", NO_MEANING),
            ("NodeId", NO_CLUSTER),
            ("Mutex", NO_LOCK),
            ("RwLock", NO_LOCK),
            ("Instant", NO_CLOCK),
            ("SystemTime", NO_CLOCK),
        ],
    },
    Layer { folder: "engine/planted/", ours: &[], foreign: Some(&[]), words: &[] },
    Layer {
        folder: "engine/durable/",
        ours: &[
            "quorate-engine",
            "quorate-forks",
            "quorate-log",
            "quorate-planted",
            "quorate-schema",
        ],
        foreign: None,
        words: &[
            ("NodeId", NO_CLUSTER),
            ("std::net", NO_NETWORK),
            ("std::fs", NO_FILE),
            ("SystemTime", NO_WALL_CLOCK),
        ],
    },
    Layer {
        folder: "engine/",
        ours: &["quorate-forks", "quorate-planted", "quorate-schema", "quorate-store"],
        foreign: None,
        words: &[
            ("quorate_cluster", NO_CLUSTER),
            ("quorate_consensus", NO_CLUSTER),
            ("std::net", NO_NETWORK),
            ("mio", NO_NETWORK),
            ("socket2", NO_NETWORK),
            ("SystemTime", NO_WALL_CLOCK),
            ("UNIX_EPOCH", NO_WALL_CLOCK),
        ],
    },
    Layer {
        folder: "cluster/consensus/",
        ours: &["quorate-planted"],
        foreign: Some(&["thiserror"]),
        words: &[
            ("std::time", NO_CLOCK),
            ("Instant", NO_CLOCK),
            ("SystemTime", NO_CLOCK),
            ("std::net", NO_NETWORK),
            ("std::fs", NO_FILE),
            ("std::io", NO_FILE),
            ("std::env", NO_FILE),
            ("std::process", NO_THREAD),
            ("std::thread", NO_THREAD),
            ("Mutex", NO_THREAD),
            ("RwLock", NO_THREAD),
            ("Condvar", NO_THREAD),
            ("mpsc", NO_THREAD),
            ("thread_local!", NO_THREAD),
            ("HashMap", ORDER),
            ("HashSet", ORDER),
            ("RandomState", NO_CHANCE),
            ("getrandom", NO_CHANCE),
        ],
    },
    Layer {
        folder: "cluster/crypto/",
        ours: &[],
        foreign: Some(&["der", "ring", "rustls", "rustls-webpki"]),
        words: &[],
    },
    // Released types whose reports for operators read a clock. No message or write depends on them.
    reports("cluster/replica/src/expiry.rs"),
    reports("cluster/replica/src/problems.rs"),
    reports("cluster/replica/src/procedure/hindrance.rs"),
    reports("cluster/replica/src/procedure/overruns.rs"),
    reports("cluster/replica/src/wall_clock.rs"),
    Layer {
        folder: "cluster/replica/",
        ours: &[
            "quorate-consensus",
            "quorate-durable",
            "quorate-engine",
            "quorate-forks",
            "quorate-log",
            "quorate-planted",
            "quorate-schema",
        ],
        foreign: Some(&["crc32c", "lz4_flex", "smallvec", "thiserror", "tracing"]),
        words: &[
            ("Instant", NO_CLOCK),
            ("SystemTime", NO_CLOCK),
            ("UNIX_EPOCH", NO_CLOCK),
            ("crate::wall_clock", NO_CLOCK),
            ("lease_clock_ns", NO_CLOCK),
            ("thread", NO_THREAD),
            ("Thread", NO_THREAD),
            ("thread_local!", NO_THREAD),
            ("Condvar", NO_THREAD),
            ("mpsc", NO_THREAD),
            ("TcpListener", NO_NETWORK),
            ("TcpStream", NO_NETWORK),
            ("ToSocketAddrs", NO_NETWORK),
            ("UdpSocket", NO_NETWORK),
            ("unix::net", NO_NETWORK),
            ("std::fs", "uses only the disks that it is given"),
            ("HashMap", ORDER),
            ("HashSet", ORDER),
            ("RandomState", NO_CHANCE),
            ("use tracing", "logs under the cluster's name: use the macros of `logging`"),
        ],
    },
    Layer {
        folder: "cluster/",
        ours: &[
            "quorate-engine",
            "quorate-forks",
            "quorate-log",
            "quorate-durable",
            "quorate-consensus",
            "quorate-crypto",
            "quorate-replica",
            "quorate-schema",
        ],
        foreign: None,
        words: &[("SystemTime", NO_WALL_CLOCK), ("UNIX_EPOCH", NO_WALL_CLOCK)],
    },
    Layer {
        folder: "coordination/src/clients/",
        ours: &["quorate"],
        foreign: None,
        words: &[
            ("Instant", NO_CLOCK),
            ("SystemTime", NO_CLOCK),
            ("mio", NO_NETWORK),
            ("std::thread", NO_THREAD),
            ("getrandom", NO_CHANCE),
        ],
    },
    Layer {
        folder: "coordination/",
        ours: &["quorate", "quorate-crypto", "quorate-monitor"],
        foreign: None,
        words: &[],
    },
    Layer { folder: "sqlite/", ours: &["quorate"], foreign: None, words: &[] },
    Layer { folder: "sql/", ours: &["quorate", "quorate-sqlite"], foreign: None, words: &[] },
    Layer { folder: "monitor/", ours: &["quorate"], foreign: None, words: &[] },
    Layer {
        folder: "server/",
        ours: &["quorate", "quorate-coordination", "quorate-monitor"],
        foreign: None,
        words: &[],
    },
    Layer { folder: "cli/output/", ours: &["quorate"], foreign: None, words: &[] },
    // A newcomer's first build, which must stay short.
    Layer { folder: "demo/", ours: &["quorate", "quorate-output"], foreign: None, words: &[] },
    Layer {
        folder: "cli/",
        ours: &[
            "quorate",
            "quorate-coordination",
            "quorate-demo",
            "quorate-monitor",
            "quorate-output",
            "quorate-schema-compile",
            "quorate-server",
            "quorate-sql",
            "quorate-sqlite",
        ],
        foreign: None,
        words: &[],
    },
    Layer {
        folder: "samples/",
        ours: &["quorate", "quorate-coordination"],
        foreign: None,
        words: &[],
    },
    Layer {
        folder: "bindings/",
        ours: &[
            "quorate",
            "quorate-cli",
            "quorate-coordination",
            "quorate-monitor",
            "quorate-schema-compile",
            "quorate-server",
            "quorate-sql",
            "quorate-sqlite",
        ],
        foreign: None,
        words: &[],
    },
    Layer {
        folder: "benches/",
        ours: &["quorate", "quorate-bench-report", "quorate-kit", "quorate-monitor", "quorate-sql"],
        foreign: None,
        words: &[],
    },
    // Without `quorate-cluster`, so that a change of the transport needs no new seeds.
    Layer {
        folder: "tests/simulation/",
        ours: &[
            "quorate-consensus",
            "quorate-durable",
            "quorate-engine",
            "quorate-histories",
            "quorate-log",
            "quorate-replica",
            "quorate-schema",
        ],
        foreign: None,
        words: &[],
    },
    // The public crate, and nothing below it.
    Layer {
        folder: "tests/faults/",
        ours: &["quorate", "quorate-harness", "quorate-histories", "quorate-kit", "quorate-sqlite"],
        foreign: None,
        words: &[],
    },
    Layer {
        folder: "tests/harness/",
        ours: &["quorate", "quorate-kit", "quorate-syncs"],
        foreign: None,
        words: &[],
    },
    Layer {
        folder: "tests/kills/",
        // The crates for disks are needed only for their planted bugs.
        ours: &["quorate", "quorate-harness", "quorate-kit", "quorate-durable", "quorate-log"],
        foreign: None,
        words: &[],
    },
    Layer {
        folder: "tests/soak/",
        ours: &[
            "quorate",
            "quorate-harness",
            "quorate-kills",
            "quorate-kit",
            "quorate-sql",
            "quorate-sqlite",
            "quorate-syncs",
        ],
        foreign: None,
        words: &[],
    },
    Layer { folder: "tests/syncs/", ours: &[], foreign: None, words: &[] },
    Layer {
        folder: "tests/xtask/",
        ours: &[],
        foreign: Some(&["clap", "serde_json", "xxhash-rust"]),
        words: &[],
    },
    Layer {
        folder: "src/",
        ours: &[],
        foreign: None,
        words: &[
            ("fn", "re-exports and documents, it has no logic"),
            ("struct", "re-exports and documents, it has no types of its own"),
            ("enum", "re-exports and documents, it has no types of its own"),
            ("impl", "re-exports and documents, it has no logic"),
        ],
    },
];

const fn reports(file: &'static str) -> Layer {
    let words = &[("thread", NO_THREAD), ("Thread", NO_THREAD), ("std::net", NO_NETWORK)];
    Layer { folder: file, ours: &[], foreign: Some(&[]), words }
}

/// The folder's layer. The first that fits: folders inside folders come first in the table.
fn layer_of(path: &str) -> Option<&'static Layer> {
    LAYERS.iter().find(|layer| path.starts_with(layer.folder))
}

/// False for the programs that only developers run.
fn ships(path: &str) -> bool {
    !path.starts_with("tests/") && !path.starts_with("benches/")
}

/// Words of other layers in the code of one.
pub(crate) fn check_words(source: &Source, findings: &mut Vec<Finding>) {
    let Some(layer) = layer_of(&source.path) else { return };
    for (word, reason) in layer.words {
        for line in source.lines_with(word).filter(|line| !source.is_test(*line)) {
            let message = format!("`{word}`: {} {reason}", layer.folder);
            findings.push(Finding::new(&source.path, line, message));
        }
    }
}

/// Versions only in the workspace's table, lints the workspace's, dependencies downwards only.
pub(crate) fn check_manifest(path: &str, text: &str, findings: &mut Vec<Finding>) {
    let manifest = Manifest::parse(text);
    if !manifest.has_workspace_lints {
        let message = "write `[lints]` and `workspace = true`: one set of lints for all";
        findings.push(Finding::new(path, 0, message));
    }
    let is_outside = path == "Cargo.toml" || path.starts_with("tests/");
    if layer_of(path).is_none() && !is_outside {
        let message = "this crate has no row in the tidy test's table of layers: add one";
        findings.push(Finding::new(path, 0, message));
    }
    let is_ours = |name: &str| name == "quorate" || name.starts_with("quorate-");
    for dependency in &manifest.dependencies {
        let name = dependency.name.as_str();
        // The examples of `cluster` say `use quorate::`; that crate adds no code to compile.
        let is_for_examples =
            name == "quorate" && dependency.for_tests && path == "cluster/Cargo.toml";
        if !dependency.inherited && !is_for_examples {
            let message = format!("{name}: versions stand in the root's table; `workspace = true`");
            findings.push(Finding::new(path, 0, message));
        }
        let Some(layer) = layer_of(path) else { continue };
        let is_kit = name == "quorate-kit" && (dependency.for_tests || !ships(path));
        if is_ours(name) && !is_kit && !is_for_examples && !layer.ours.contains(&name) {
            let message = format!("{} may not depend on {name}", layer.folder);
            findings.push(Finding::new(path, 0, message));
        }
        let foreign_ok = dependency.for_tests
            || is_ours(name)
            || layer.foreign.is_none_or(|allowed| allowed.contains(&name));
        if !foreign_ok {
            let message = format!("{} may not depend on {name}: not in its list", layer.folder);
            findings.push(Finding::new(path, 0, message));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn manifest(path: &str, dependencies: &str) -> Vec<usize> {
        let text = format!("[lints]\nworkspace = true\n[dependencies]\n{dependencies}\n");
        let mut findings = Vec::new();
        check_manifest(path, &text, &mut findings);
        findings.iter().map(|f| f.line).collect()
    }

    #[test]
    fn every_banned_word_is_found_in_its_layer_but_not_in_tests() {
        for layer in LAYERS {
            for (word, reason) in layer.words {
                let text = format!("//! x {word}\nuse {word};\n#[cfg(test)]\nuse {word};\n");
                let mut findings = Vec::new();
                let path = format!("{}lib.rs", layer.folder);
                check_words(&Source::new(&path, &text, false), &mut findings);
                assert!(findings.iter().any(|f| f.line == 2 && f.message.contains(reason)));
                assert!(findings.iter().all(|f| f.line == 2), "{findings:?}");
            }
        }
    }

    #[test]
    fn dependencies_point_one_way() {
        assert_eq!(manifest("engine/Cargo.toml", "quorate-schema.workspace = true"), []);
        assert_eq!(manifest("engine/Cargo.toml", "quorate-cluster.workspace = true"), [0]);
        assert_eq!(manifest("engine/Cargo.toml", "quorate-store.workspace = true"), []);
        assert_eq!(manifest("engine/store/Cargo.toml", "quorate-schema.workspace = true"), [0]);
        assert_eq!(manifest("engine/store/Cargo.toml", "imbl.workspace = true"), [0]);
        assert_eq!(manifest("schema/Cargo.toml", "quorate-engine.workspace = true"), [0]);
        assert_eq!(manifest("schema/derive/Cargo.toml", "quorate-schema.workspace = true"), [0]);
        assert_eq!(
            manifest("cluster/consensus/Cargo.toml", "quorate-schema.workspace = true"),
            [0]
        );
        assert_eq!(manifest("cluster/Cargo.toml", "quorate.workspace = true"), [0]);
        assert_eq!(manifest("cluster/replica/Cargo.toml", "rustls.workspace = true"), [0]);
        assert_eq!(manifest("cli/Cargo.toml", "quorate-engine.workspace = true"), [0]);
        assert_eq!(manifest("tests/simulation/Cargo.toml", "quorate-engine.workspace = true"), []);
        assert_eq!(manifest("tests/faults/Cargo.toml", "quorate-cluster.workspace = true"), [0]);
    }

    #[test]
    fn consensus_takes_no_crate_outside_its_list_except_in_tests() {
        assert_eq!(manifest("cluster/consensus/Cargo.toml", "thiserror.workspace = true"), []);
        assert_eq!(manifest("cluster/consensus/Cargo.toml", "rand.workspace = true"), [0]);
        let tests = "[dev-dependencies]\nproptest.workspace = true";
        assert_eq!(manifest("cluster/consensus/Cargo.toml", tests), []);
    }

    #[test]
    fn a_crate_without_a_layer_is_found() {
        assert_eq!(manifest("newcomer/Cargo.toml", ""), [0]);
        assert_eq!(manifest("Cargo.toml", "quorate-cluster.workspace = true"), []);
    }

    #[test]
    fn a_version_outside_the_table_and_missing_lints_are_found() {
        assert_eq!(manifest("cluster/Cargo.toml", "mio = \"1.2\""), [0]);
        let mut findings = Vec::new();
        check_manifest("cluster/Cargo.toml", "[package]\nname = \"x\"\n", &mut findings);
        assert_eq!(findings.len(), 1);
        assert!(findings[0].message.contains("[lints]"));
    }
}
