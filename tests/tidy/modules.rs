//! Which top-level module of a crate may import which: only those of a lower layer.
//!
//! Modules of one layer do not import each other, so no circle can form. An import is a path that
//! begins with `crate`, or with enough `super`s to reach the crate's root. A name that `lib.rs`
//! re-exports counts as an import of the module that defines it. Tests may import any module.

use std::collections::BTreeMap;

use crate::Finding;
use crate::source::Source;

/// The layers of a crate, the lowest first.
type Layers = &'static [&'static [&'static str]];

const CRATES: [(&str, Layers); 4] = [
    ("cluster/replica/src/", REPLICA),
    ("cluster/src/", CLUSTER),
    ("sql/src/", SQL),
    ("cli/src/", CLI),
];

const REPLICA: Layers = &[
    // The types that all layers share.
    &["client_id", "counters", "epoch", "limits", "logging", "phase", "planted"],
    &["reason", "text", "wall_clock"],
    &["expiry", "problem_kind", "shortfall", "slow"],
    &["address", "event", "fresh", "health", "rights"],
    &["procedure"],
    &["error"],
    &["status"],
    &["position", "tolerance"],
    &["admin", "problems"],
    &["capabilities", "codec"],
    // The state machine, the bytes of its messages, and its disk.
    &["leader_locks", "replica"],
    &["wire"],
    &["storage"],
];

const CLUSTER: Layers = &[
    // What the layers above share.
    &["backoff", "calls", "cancel", "disk_watch", "progress", "slot", "tie_breaker"],
    &["recency"],
    // Sockets and disks.
    &["secret", "tls"],
    &["transport"],
    &["credentials", "disk", "inspector", "params", "sweeper"],
    // Threads, and the public API.
    &["arbiter", "client"],
    &["clients"],
    &["runtime"],
    &["database"],
    &["exdb"],
];

const SQL: Layers = &[
    // Errors, the text of statements, and values with their conversions.
    &["access", "addresses", "calendar", "connection_cell", "error"],
    &["interrupt", "rowid", "syntax", "value"],
    &["casefold", "convert", "series", "turns"],
    &["decimal", "hidden", "numeric", "packed"],
    // The limits on memory.
    &["account"],
    &["status"],
    &["memory"],
    &["allowance", "batch", "uncommitted"],
    // SQLite's statements and connections, which know no class.
    &["functions", "sqlite"],
    &["guard"],
    // The classes as tables, and what a statement or a condition means on them.
    &["tables"],
    &["bounds", "matching"],
    &["filter", "typing"],
    &["rewrite"],
    // Changes of the schema.
    &["apply", "declared", "edit"],
    // Planning, writing and reading.
    &["plan", "write"],
    &["context"],
    &["walk"],
    // The two ways to run a statement: without SQLite, and through its callbacks.
    &["direct", "feed", "vtab"],
    // The sessions.
    &["file", "session"],
];

const CLI: Layers = &[
    // What the subcommands share.
    &["help", "interrupt", "allocator", "name_services", "names", "sizes"],
    &["daemon", "report", "terminal"],
    &["failure", "inserts"],
    &["key", "statements", "whole_file"],
    // The subcommands, each with its options.
    &["compile"],
    &["doctor", "lock", "operator", "zookeeper"],
    &["cert", "serve", "source"],
    &["arbiter", "backup", "schema", "transfer"],
    &["sqlite"],
    &["shell"],
    // The grammar of all subcommands, and the program.
    &["arguments", "main"],
];

/// A word or a sign of the code, with its line.
type Token<'a> = (&'a str, usize);

pub(crate) fn check(sources: &[Source]) -> Vec<Finding> {
    CRATES.iter().flat_map(|(folder, layers)| check_crate(sources, folder, layers)).collect()
}

fn check_crate(sources: &[Source], folder: &str, layers: Layers) -> Vec<Finding> {
    let root = sources.iter().find(|source| source.path == format!("{folder}lib.rs"));
    let exported = root.map(|root| re_exports(root, layers)).unwrap_or_default();
    let mut findings = Vec::new();
    for source in sources {
        let Some(path) = source.path.strip_prefix(folder).filter(|path| *path != "lib.rs") else {
            continue;
        };
        let path = path.trim_end_matches(".rs").trim_end_matches("/mod");
        let module = path.split('/').next().unwrap_or(path);
        let Some(own) = layer_of(layers, module) else {
            let message = format!("the module {module} has no layer: add it to {}", file!());
            findings.push(Finding::new(&source.path, 0, message));
            continue;
        };
        for (name, line) in names_of_root(&tokens(source), path.split('/').count()) {
            let other = exported.get(name).copied().unwrap_or(name);
            let message = if name == "*" {
                "a glob of the crate's root hides the imports: name them".to_owned()
            } else if other != module && layer_of(layers, other).is_some_and(|layer| layer >= own) {
                format!("{module} imports {other}, which is not of a lower layer: move the item")
            } else {
                continue;
            };
            findings.push(Finding::new(&source.path, line, message));
        }
    }
    findings
}

fn layer_of(layers: Layers, module: &str) -> Option<usize> {
    layers.iter().position(|layer| layer.contains(&module))
}

/// The tokens outside of tests. `::` is one token, and every other sign is a token of its own.
fn tokens(source: &Source) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    for (line, text) in (1..).zip(source.code.lines()).filter(|(line, _)| !source.is_test(*line)) {
        let mut rest = text.trim_start();
        while let Some(first) = rest.chars().next() {
            let word = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
            let length = if rest.starts_with("::") { 2 } else { word.max(first.len_utf8()) };
            tokens.push((&rest[..length], line));
            rest = rest[length..].trim_start();
        }
    }
    tokens
}

/// For each name that `lib.rs` imports, the module that it comes from.
fn re_exports(root: &Source, layers: Layers) -> BTreeMap<&str, &str> {
    let words: Vec<&str> = tokens(root).into_iter().map(|(word, _)| word).collect();
    let mut exported = BTreeMap::new();
    for item in words.split_inclusive(|word| *word == ";") {
        let Some(at) = item.iter().position(|word| *word == "use") else { continue };
        let path = &item[at + 1..];
        let Some(module) = path.iter().find(|word| layer_of(layers, word).is_some()) else {
            continue;
        };
        let names = path.windows(2).filter(|pair| matches!(pair[1], "," | "}" | ";"));
        exported.extend(names.map(|pair| (pair[0], *module)));
    }
    exported
}

/// The names that a module `depth` levels below the crate's root takes from that root.
fn names_of_root<'a>(tokens: &[Token<'a>], depth: usize) -> Vec<Token<'a>> {
    let (mut names, mut supers) = (Vec::new(), 0);
    for (at, pair) in tokens.windows(2).enumerate() {
        let (word, next) = (pair[0].0, pair[1].0);
        supers = match word {
            "super" => supers + 1,
            "::" => supers,
            _ => 0,
        };
        if next == "::" && (word == "crate" || word == "super" && supers == depth) {
            names.extend(first_segments(&tokens[at + 2..]));
        }
    }
    names
}

/// The first segment of the path that `tokens` begin with, or of each path in their braces.
fn first_segments<'a>(tokens: &[Token<'a>]) -> Vec<Token<'a>> {
    let (mut segments, mut depth, mut begins) = (Vec::new(), 0, true);
    for token in tokens {
        match token.0 {
            "{" => depth += 1,
            "}" => depth -= 1,
            "," => begins = depth == 1,
            _ if std::mem::take(&mut begins) => segments.push(*token),
            _ => {}
        }
        if depth == 0 {
            break;
        }
    }
    segments
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines of the findings in one planted file.
    fn lines(path: &str, text: &str) -> Vec<usize> {
        let root = "mod storage;\npub use storage::{Database, Options as Settings};\n\
                    pub use epoch::Epoch;\npub use quorate_consensus::NodeId;\n";
        let source =
            |path: &str, text| Source::new(&format!("cluster/replica/src/{path}"), text, false);
        check(&[source("lib.rs", root), source(path, text)]).iter().map(|it| it.line).collect()
    }

    #[test]
    fn an_import_of_a_higher_layer_is_found_in_every_spelling() {
        for (path, text, line) in [
            ("replica/mod.rs", "use crate::wire::Kind;", 1),
            ("replica/mod.rs", "use crate::{\n    epoch::{self, A},\n    wire::{B, C},\n};", 3),
            ("replica/mod.rs", "use super::wire;", 1),
            ("replica/member/log.rs", "fn f() {\n    super::super::super::wire::g();\n}", 2),
            ("health.rs", "impl crate::Database {}", 1),
            ("health.rs", "use crate::{Epoch, Settings};", 1),
            ("health.rs", "use crate::*;", 1),
            ("leader_locks/mod.rs", "use crate::replica::Input;", 1),
        ] {
            assert_eq!(lines(path, text), [line], "{text} in {path}");
        }
    }

    #[test]
    fn lower_layers_other_crates_comments_and_tests_are_allowed() {
        let text = "/// See [`crate::Database`].\n\
                    use crate::{Epoch, NodeId, error::{wire, A}, replica::B};\n\
                    pub(crate) use super::super::wire;\n\
                    #[cfg(test)]\nmod tests {\n    use crate::Database;\n}\n";
        assert_eq!(lines("replica/member/log.rs", text), [0; 0]);
    }

    #[test]
    fn each_crate_has_its_own_layers() {
        let count = |path, text| check(&[Source::new(path, text, false)]).len();
        assert_eq!(count("cli/src/cert.rs", "use crate::arguments::Arguments;"), 1);
        assert_eq!(count("cli/src/arguments.rs", "use crate::cert::CertOptions;"), 0);
        assert_eq!(count("cli/src/wire.rs", "fn f() {}"), 1);
    }

    #[test]
    fn a_module_without_a_layer_is_refused() {
        assert_eq!(lines("newcomer.rs", "fn f() {}"), [0]);
        assert_eq!(lines("newcomer/inner.rs", "fn f() {}"), [0]);
    }
}
