//! A change reruns the parts that it can affect, and few others.

use std::sync::LazyLock;

use super::*;
use crate::parts::{self, Part};
use crate::python;

static TREE: LazyLock<Tree> = LazyLock::new(|| Tree::read().unwrap());

static PARTS: LazyLock<Vec<(&Part, BTreeSet<&str>)>> =
    LazyLock::new(|| parts::all().map(|part| (part, TREE.files(&part.inputs).unwrap())).collect());

/// The parts that read the whole tree.
const ALWAYS: &str = "tidy xtask doc packages";

/// The parts whose hash differs after a change of this file.
fn rerun_by(file: &str) -> BTreeSet<&'static str> {
    let mut changed = Tree { files: TREE.files.clone(), crates: Vec::new() };
    changed.files.get_mut(file).unwrap_or_else(|| panic!("there is no {file}")).hash ^= 2;
    let differs = |files| changed.hash(files) != TREE.hash(files);
    PARTS.iter().filter(|(_, files)| differs(files)).map(|(part, _)| part.name).collect()
}

fn set(names: &str) -> BTreeSet<&str> {
    names.split_whitespace().collect()
}

/// The parts that run a crate's own code, apart from its tests in Rust.
fn parts_that_run(name: &str) -> &'static str {
    match name {
        "quorate-c" => "c",
        "quorate-cli" => "serve zookeeper c",
        "quorate-cluster" => "mpi",
        "quorate-demo" => "demo",
        "quorate-faults" => "faults",
        "quorate-histories" => "python",
        "quorate-model" => "model",
        "quorate-python" => "python pythons examples c",
        "quorate-simulation" => "seeds simulator planted",
        "quorate-store" => "store",
        _ => "",
    }
}

#[test]
fn a_change_in_each_crate_reruns_the_parts_of_its_dependants() {
    for one in &TREE.crates {
        let is_its_source = |file: &&str| {
            let is_own = TREE.files[*file].owner.as_ref() == Some(&one.name);
            is_own && TREE.files[*file].is_built && file.ends_with(".rs")
        };
        let source = TREE.names().find(is_its_source);
        let rerun = rerun_by(source.unwrap_or_else(|| panic!("{} has no source", one.name)));
        let mut expected = set("fmt clippy doctests");
        expected.extend(set(ALWAYS));
        for user in users_of(one) {
            expected.extend(set(parts_that_run(&user.name)));
            expected.extend(rust::has_fast_tests(user).then_some("tests"));
            expected.extend(rust::has_slow_tests(user).then_some("slow"));
        }
        assert!(rerun.is_superset(&expected), "{}: {:?}", one.name, &expected - &rerun);
    }
}

/// The crate and all that contain it, by the manifests. The parts ask `cargo tree` instead.
fn users_of(used: &Crate) -> Vec<&Crate> {
    // The kit's dependencies are optional, so it contains what its user asks for.
    let is_user = |one: &&Crate| one.name != "quorate-kit" && one.uses.contains(&used.name);
    let mut users: Vec<&Crate> = TREE.crates.iter().filter(is_user).flat_map(users_of).collect();
    users.push(used);
    users.sort_by_key(|one| &one.name);
    users.dedup_by_key(|one| &one.name);
    users
}

#[test]
fn a_change_spares_the_parts_that_it_cannot_affect() {
    let spared = |file, names| {
        let rerun = rerun_by(file);
        assert!(rerun.is_disjoint(&set(names)), "{file} reruns {rerun:?}");
    };
    spared("engine/src/lib.rs", "model store deny");
    spared("sql/src/lib.rs", "seeds simulator planted model store mpi");
    spared("engine/tests/it/main.rs", "simulator faults python c serve zookeeper");
    spared("bindings/python/tests/test_sql.py", "tests slow simulator faults c serve");
    let for_pages = format!("{ALWAYS} doctests serve examples");
    assert_eq!(rerun_by("docs/guides/python.md"), set(&for_pages));
    assert_eq!(rerun_by("tests/faults/README.md"), set(ALWAYS));
}

#[test]
fn a_change_of_what_all_parts_share_reruns_all() {
    for file in ["Cargo.lock", "Cargo.toml", "sql/Cargo.toml", "tests/xtask/src/parts.rs"] {
        assert_eq!(rerun_by(file).len(), parts::all().count(), "{file}");
    }
}

#[test]
fn a_new_name_changes_the_hash() {
    let tree = Tree {
        files: ["a", "b"].map(|name| (name.into(), File::default())).into(),
        crates: Vec::new(),
    };
    let hashes = ["a", "b", "a b"].map(|files| tree.hash(&set(files)));
    assert_eq!(BTreeSet::from(hashes).len(), 3);
}

#[test]
fn all_that_a_part_names_exists() {
    for Part { name, inputs, .. } in parts::all() {
        for path in inputs.files.iter().chain(inputs.pages) {
            assert!(files_at(path).next().is_some(), "{name}: {path}");
        }
        for one in inputs.built.iter().chain(inputs.tested).filter(|one| !one.starts_with('*')) {
            assert!(TREE.crates.iter().any(|it| it.name == *one), "{name}: {one}");
        }
    }
}

#[test]
fn a_part_depends_on_the_files_whose_paths_stand_in_its_sources() {
    let mut forgotten = BTreeSet::new();
    let is_source = |file: &&str| [".rs", ".py", ".toml"].iter().any(|it| file.ends_with(it));
    for file in TREE.names().filter(is_source) {
        let text = fs::read_to_string(process::root().join(file)).unwrap();
        if paths_in(file, &text).is_empty() {
            continue;
        }
        for (part, files) in PARTS.iter().filter(|(_, files)| files.contains(file)) {
            for path in paths_in(file, run_by(part, file, &text)) {
                if files_at(&path).all(|file| !files.contains(file)) {
                    forgotten.insert(format!("{}: {file} names {path}", part.name));
                }
            }
        }
    }
    assert!(forgotten.is_empty(), "add to the inputs in parts.rs: {forgotten:#?}");
}

/// The text of an input that the part executes.
fn run_by<'t>(part: &Part, file: &str, text: &'t str) -> &'t str {
    let owner = crates::owner(&TREE.crates, file);
    let is_rust = file.ends_with(".rs");
    let is_test = file.contains("tests") || file.ends_with("/page.rs");
    match part.name {
        _ if is_in(file, &["tests/xtask"]) || file.ends_with("Cargo.toml") => "",
        // Only the package's metadata has its description.
        _ if file == "bindings/python/pyproject.toml" => "",
        "fmt" | "clippy" | "doctests" => "",
        "python" | "pythons" if python::EXAMPLES.iter().any(|it| file.ends_with(it)) => "",
        "c" if is_in(file, &["benches"]) => "", // it takes only their files in C
        "tests" | "slow" if !is_rust => "",
        "slow" if owner.is_some_and(rust::has_fast_tests) && !file.contains("/slow") => {
            text.split_once("mod slow").map_or("", |(_, slow)| slow)
        }
        "tests" | "slow" => text,
        // Of the cluster's tests it runs one file, and the others run only libraries.
        "mpi" if file.ends_with("/mpi.rs") => text,
        _ if is_rust && is_test && (part.name == "mpi" || file.contains("/src/")) => "",
        _ => text,
    }
}

/// The files and folders of the tree that literals of this text can mean.
fn paths_in(file: &str, text: &str) -> Vec<String> {
    let is_code = |line: &&str| !line.trim_start().starts_with(['/', '#']);
    let literals = text.lines().filter(is_code).flat_map(|line| line.split('"').skip(1).step_by(2));
    let is_path = |it: &&str| it.contains('/') || it.ends_with(".md") || *it == "docs";
    let mut paths = Vec::new();
    // An absolute path is that of a znode, a URL or a system's file.
    for literal in literals.filter(is_path).filter(|it| !it.starts_with('/') || it.contains("..")) {
        let rest = literal.trim_start_matches(['.', '/']);
        let folders = Path::new(file).ancestors().skip(1).chain(MANUAL.map(Path::new));
        let mut candidates = folders.map(|folder| folder.join(rest).display().to_string());
        let found = candidates.find(|path| files_at(path).next().is_some());
        paths.extend(found.filter(|_| !rest.is_empty()));
    }
    paths
}

/// Tests name pages from these folders too.
const MANUAL: [&str; 2] = ["docs", "docs/guides"];

fn files_at(path: &str) -> impl Iterator<Item = &'static str> {
    let from_here = TREE.files.range(path.to_owned()..).map(|(file, _)| file.as_str());
    from_here.take_while(move |file| file.starts_with(path)).filter(move |it| is_in(it, &[path]))
}

#[test]
fn paths_are_found_however_they_are_written() {
    let text = "include_str!(\"../../docs/guides/sql.md\")\nROOT / \"demo/data\" / \"a/b\"\n\
                run(\"guides/python.md\", \"/\")\n// \"docs/index.md\"\n";
    let expected = ["docs/guides/sql.md", "demo/data", "docs/guides/python.md"];
    assert_eq!(paths_in("sql/src/lib.rs", text), expected);
}
