//! Calls that have a better replacement here, and words that must not be left behind.
//!
//! A ban here holds in some folders only; clippy has those that hold everywhere (`Cargo.toml`,
//! `clippy.toml`). An exception is a row in [`ALLOWED`] with its reason: one file, one call.

use crate::Finding;
use crate::source::{Source, has_word};

/// Folders of the library: they run inside somebody else's process.
const LIBRARY: &[&str] =
    &["src/", "schema/", "engine/", "cluster/", "coordination/", "sql/src/", "sqlite/src/"];

struct Ban {
    needle: &'static str,
    /// Path prefixes where it holds.
    folders: &'static [&'static str],
    instead: &'static str,
}

const BANS: &[Ban] = &[
    Ban {
        needle: "thread::sleep",
        folders: LIBRARY,
        instead: "a condition variable or the poll's time-out, so that the wait can be ended",
    },
    Ban { needle: "Instant::now", folders: PURE, instead: "time passed in by the caller" },
    Ban { needle: "SystemTime::now", folders: PURE, instead: "time passed in by the caller" },
    Ban {
        needle: "parking_lot",
        folders: &["bindings/", "cluster/", "coordination/", "engine/", "sql", "server/"],
        instead: "`forks::locks`: a child that is forked while a thread waits would crash",
    },
    Ban {
        needle: "thread::Builder",
        folders: &["bindings/", "cluster/", "coordination/", "engine/", "monitor/", "server/"],
        instead: "`forks::Thread`, which gets no signal of a C program",
    },
    Ban { needle: ".write_vectored", folders: WITH_SOCKETS, instead: NO_SIGPIPE },
    Ban { needle: ".write_tls", folders: WITH_SOCKETS, instead: NO_SIGPIPE },
    Ban { needle: "writev", folders: WITH_SOCKETS, instead: NO_SIGPIPE },
    Ban { needle: "io::pipe", folders: WITH_SOCKETS, instead: NO_SIGPIPE },
    Ban { needle: "unistd::pipe", folders: WITH_SOCKETS, instead: NO_SIGPIPE },
];

/// Folders that write to sockets in a process where SIGPIPE may be deadly.
const WITH_SOCKETS: &[&str] = &["cluster/", "coordination/", "monitor/", "bindings/"];

const NO_SIGPIPE: &str = "a socket with `forks::send` or `forks::Sending`, which raise no SIGPIPE";

/// Folders whose results must not depend on when they run.
const PURE: &[&str] = &["schema/", "engine/src/", "engine/store/", "cluster/consensus/"];

/// (file, needle, reason). Empty is the goal.
const ALLOWED: &[(&str, &str, &str)] = &[
    (
        "engine/src/clock.rs",
        "Instant::now",
        "a node's limit on its own open transactions; no decision depends on it",
    ),
    ("engine/forks/src/lib.rs", "thread::sleep", "in a fork's handler, which may take no lock"),
    ("schema/src/now.rs", "SystemTime::now", "a default, which the inserting program alone reads"),
    ("sqlite/src/files.rs", "thread::sleep", "at the process's exit, which may take no lock"),
    ("sqlite/src/locks.rs", "thread::sleep", "SQLite asks for it"),
    ("cluster/src/transport/tls.rs", ".write_vectored", "into the session's buffer"),
    ("cluster/src/transport/tls.rs", ".write_tls", "to the transport's `Socket`"),
    ("coordination/src/server/tls/stream.rs", ".write_tls", "to the server's `Socket`"),
    ("coordination/src/session/stream.rs", ".write_tls", "to a `Sending`"),
];

/// The files that may hold unsafe code: all others keep the lint. The head of each file gives its
/// reason.
const UNSAFE: &[&str] = &[
    "benches/engine/src/contenders/lmdb.rs",
    "bindings/c/src/lib.rs", // for all its modules, which take pointers from C
    "bindings/python/src/fast_methods.rs",
    "bindings/python/src/forks.rs",
    "bindings/python/src/frames.rs",
    "bindings/python/src/procedures.rs",
    "bindings/python/src/shortcuts.rs",
    "bindings/python/src/sqlite.rs",
    "cli/src/allocator.rs",
    "cli/src/name_services.rs",
    "cli/src/sqlite/run/launch.rs",
    "cluster/src/transport/mpi/calls.rs",
    "cluster/tests/it/sockets/forks.rs",
    "engine/forks/src/arenas.rs",
    "engine/forks/src/floats.rs",
    "engine/forks/src/lib.rs",
    "engine/forks/src/memory.rs",
    "engine/forks/src/passing.rs",
    "engine/forks/src/threads.rs",
    "engine/forks/tests/children.rs",
    "sql/src/connection_cell.rs",
    "sql/src/context/functions.rs",
    "sql/src/session/lent.rs",
    "sql/src/session/send.rs",
    "sql/src/sqlite.rs",
    "sql/src/status.rs",
    "sql/src/vtab.rs",
    "sqlite/src/extension.rs",
    "sqlite/src/library.rs",
    "sqlite/src/methods.rs",
    "sqlite/src/vfs.rs",
    "engine/store/src/cycles.rs",
    "engine/store/src/mapping.rs",
    "engine/store/src/pages.rs",
    "engine/store/src/pins.rs",
    "engine/store/src/radix.rs",
    "engine/store/src/rows.rs",
    "engine/store/src/segment.rs",
    "engine/store/src/space.rs",
    "engine/store/src/space/addresses.rs",
    "engine/store/src/space/trimming.rs",
    "engine/store/src/tree/mod.rs",
    "engine/store/src/trie.rs",
    "engine/store/src/version/sharing/layout.rs",
    "engine/store/src/version/sharing/mirror.rs",
    "engine/store/src/version/sharing/windows.rs",
    "engine/store/tests/pins.rs",
    "tests/kit/src/sigpipe.rs",
    "tests/syncs/src/lib.rs",
];

/// Words that mark something unfinished or a place on one developer's machine. Spelled in pieces,
/// because this file is checked too.
const LEFTOVERS: &[(&str, &str)] = &[
    (concat!("FIX", "ME"), "mend it, or open an issue"),
    (concat!("X", "XX"), "mend it, or open an issue"),
    (concat!("HA", "CK"), "mend it, or say why it is right"),
    (concat!("TO", "DO"), "do it, or open an issue"),
    (concat!("#[ig", "nore"), "mend the test or remove it"),
    (concat!("/wo", "rk/"), "a path from the root of the tree"),
    (concat!("/tm", "p/spec"), "a path from the root of the tree"),
];

/// Calls, in code outside of tests.
pub(crate) fn check_calls(source: &Source, findings: &mut Vec<Finding>) {
    check_descriptors(source, findings);
    for Ban { needle, folders, instead } in BANS {
        let holds = folders.iter().any(|folder| source.path.starts_with(folder));
        let allowed = ALLOWED.iter().any(|(path, call, _)| *path == source.path && call == needle);
        if !holds || allowed {
            continue;
        }
        for line in source.lines_with(needle).filter(|line| !source.is_test(*line)) {
            let message = format!("`{needle}` is banned here; instead: {instead}");
            findings.push(Finding::new(&source.path, line, message));
        }
    }
}

/// Calls that make a descriptor which lasts, or which can be written.
const DESCRIPTOR_MAKERS: &[&str] = &[
    "EventFd::from_flags",
    "EventFd::from_value_and_flags",
    "OpenOptions::new",
    "Poll::new",
    "TcpStream::connect",
    "TcpStream::connect_timeout",
    "Type::STREAM",
    "UnixDatagram::pair",
    "UnixListener::bind",
    "UnixStream::connect",
    "UnixStream::pair",
    "memfd_create",
    "openat",
    "socket.accept",
];

/// A file of the library that makes descriptors keeps them above standard error.
fn check_descriptors(source: &Source, findings: &mut Vec<Finding>) {
    let mut folders = LIBRARY.iter().chain(&["bindings/", "monitor/", "server/"]);
    let first = |needle: &&str| source.lines_with(needle).find(|line| !source.is_test(*line));
    if folders.any(|folder| source.path.starts_with(folder))
        && ["reserve_stdio", "unshared(||"].iter().find_map(first).is_none()
        && let Some(line) = DESCRIPTOR_MAKERS.iter().find_map(first)
    {
        let message = "call `forks::reserve_stdio` first, or prints may reach this descriptor";
        findings.push(Finding::new(&source.path, line, message));
    }
}

/// Unsafe code outside of its files, and files that need to be on the list no longer.
pub(crate) fn check_unsafe(source: &Source, findings: &mut Vec<Finding>) {
    let is_listed = UNSAFE.contains(&source.path.as_str());
    let lines: Vec<usize> = source.lines_with("unsafe_code").collect();
    if is_listed && lines.is_empty() {
        let message = "it holds no unsafe code: take it off the tidy test's list";
        findings.push(Finding::new(&source.path, 0, message));
    }
    for line in lines.into_iter().filter(|_| !is_listed) {
        let message = "unsafe code is for the files in the tidy test's list";
        findings.push(Finding::new(&source.path, line, message));
    }
}

/// Leftovers, in any text.
pub(crate) fn check_leftovers(path: &str, text: &str, findings: &mut Vec<Finding>) {
    for (i, line) in text.lines().enumerate() {
        for (needle, instead) in LEFTOVERS {
            if has_word(line, needle) {
                findings.push(Finding::new(path, i + 1, format!("`{needle}`: {instead}")));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn calls(path: &str, text: &str) -> Vec<usize> {
        let mut findings = Vec::new();
        check_calls(&Source::new(path, text, false), &mut findings);
        findings.iter().map(|f| f.line).collect()
    }

    #[test]
    fn every_ban_is_found_where_it_holds_and_names_its_replacement() {
        for Ban { needle, folders, instead } in BANS {
            for folder in *folders {
                let path = format!("{folder}src/x.rs");
                let text = format!("fn f() {{\n    a{needle} b;\n    {needle} b;\n}}\n");
                let mut findings = Vec::new();
                check_calls(&Source::new(&path, &text, false), &mut findings);
                let found = findings.iter().any(|f| f.line == 3 && f.message.contains(instead));
                assert!(found, "{needle} in {path}: {findings:?}");
            }
        }
    }

    #[test]
    fn tests_comments_and_literals_may_say_it() {
        let text = "// Instant::now\nconst A: &str = \"Instant::now\";\n\
                    #[cfg(test)]\nmod tests {\n    fn f() { Instant::now(); }\n}\n";
        assert_eq!(calls("engine/src/x.rs", text), []);
        assert_eq!(calls("engine/tests/x.rs", "fn f() { Instant::now(); }\n"), []);
    }

    #[test]
    fn a_new_descriptor_needs_stdio_reserved() {
        assert_eq!(calls("cluster/src/x.rs", "fn f() { Poll::new(); }\n"), [1]);
        assert_eq!(calls("cluster/src/x.rs", "fn f() { reserve_stdio(); Poll::new(); }\n"), []);
    }

    #[test]
    fn a_command_may_sleep_and_read_the_clock() {
        let text = "fn f() { thread::sleep(A); Instant::now(); }\n";
        assert_eq!(calls("cli/src/main.rs", text), []);
        assert_eq!(calls("cluster/consensus/src/core.rs", text), [1, 1]);
    }

    #[test]
    fn unsafe_code_is_found_outside_of_its_files() {
        let lines = |path: &str, text: &str| {
            let mut findings = Vec::new();
            check_unsafe(&Source::new(path, text, false), &mut findings);
            findings.iter().map(|f| f.line).collect::<Vec<_>>()
        };
        let text = "//! x\n#![allow(unsafe_code)]\n";
        assert_eq!(lines("engine/src/x.rs", text), [2]);
        assert_eq!(lines("engine/store/src/reader.rs", text), [2]);
        assert_eq!(lines(UNSAFE[0], text), []);
        assert_eq!(lines(UNSAFE[0], "//! x\n"), [0]);
    }

    #[test]
    fn every_leftover_is_found_in_any_text() {
        for (needle, _) in LEFTOVERS {
            let mut findings = Vec::new();
            check_leftovers("README.md", &format!("first\nthe {needle} one\n"), &mut findings);
            assert_eq!(findings.len(), 1, "{needle}: {findings:?}");
            assert_eq!(findings[0].line, 2);
        }
        let mut findings = Vec::new();
        check_leftovers("README.md", "todos, hacks and works\n", &mut findings);
        assert_eq!(findings, []);
    }
}
