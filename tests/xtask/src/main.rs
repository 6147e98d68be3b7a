//! `cargo xtask`: the commands that developers and CI run, so that both run the same ones.
//!
//! This program has the list of checks ([`parts`]), the tools they need and their installation
//! ([`tools`]), and the running of child processes ([`process`]). It must never contain a check
//! itself. A rule about sources belongs to the tidy test, behaviour to a test of its crate; this
//! program only calls them, so that each can also be run without it.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command talks to its user")]

mod bench;
mod engine;
mod parts;
mod process;
mod python;
mod release;
mod soak;
mod store;
mod tools;
mod zookeeper;

use std::process::ExitCode;
use std::time::UNIX_EPOCH;

use parts::Selection;

const HELP: &str = "\
cargo xtask <COMMAND> [ARGS]

The commands that developers and CI run. Each exits with 0 only if all it ran passed.

COMMANDS
  test [PART...]        install missing tools, run every part (or those named), sum up;
                        a failing part does not keep the others from running
  test --list           name the parts, with their time budgets
  check                 the quick ones: formatting, lints, tidy
  tidy                  the house rules: sizes, banned calls, layering, licences, lock files,
                        documented commands
  sim [ARGS]            the cluster simulator, optimised; `cargo xtask sim --help` for ARGS
  model [--full]        every order of events of small clusters, optimised; with --full larger ones,
                        for hours; `cargo xtask model --help` for more
  fuzz [CASES] [FILTER] property tests with CASES cases each (default 20000), optimised
  sql [--seed N] [--minutes M]
                        random SQL on classes and on SQLite's own tables, with new seeds for an hour
                        or for M minutes; --seed alone replays one seed and prints its statements
  store [TOOL...]       the store, which holds all unsafe code, under loom, AddressSanitizer and
                        valgrind; by name also miri, tsan (both need nightly) and stress
  mpi [NAME]            a cluster over MPI: three processes under mpirun run its scenarios, or only
                        the one that is named; installs OpenMPI
  python [shipped | newest | bench [NAME] [--quick] | ARGS]
                        the Python package: its tests, types and style; with ARGS only pytest with
                        these; `shipped` tests it as users have it, which takes minutes to build;
                        `newest` has the tests run by the newest Python, with a global lock and
                        without; `bench` puts it beside sqlite3, py-lmdb, redis-py and Rust;
                        NAME is objects (beside Pyro5), recipes (beside kazoo) or sql
  zookeeper [kazoo] [ARGS]
                        `quorate zookeeper` under kazoo's own suite and tests/zookeeper; with ARGS
                        only pytest with these, on one of the two; QUORATE_BIN names another build
  faults [--seed N] [--minutes M]
                        real processes under real faults, then a random mix for M minutes with one
                        seed after the other; needs root; `cargo xtask faults --help` for more
  kills [--cycles N] [--seed S]
                        databases on a real disk whose processes are killed and whose power goes;
                        `kills prove` plants mistakes; `kills beside COMMIT` has half of the nodes
                        run an older release; `cargo xtask kills --help` for more
  soak [--short] [--rounds N] [--only EVENT,...]
                        three processes with 1 GB on disk, through slow disks, pauses, kills and
                        schema changes; `cargo xtask soak --help` for more
  soak upgrade COMMIT   a rolling upgrade from that release, with guests and SQL tables
  bench [--quick]       the measurements of benches/, optimised
  bench engine [--quick]
                        Quorate beside LMDB, redb, SQLite, RocksDB, fjall, SurrealMX and a map:
                        one table, into benches/results; `cargo xtask bench engine --help` for more
  bench engine instructions
                        instructions of single operations, by callgrind: figures for CI
  bench disk [cluster|checkpoints|recovery]... [--quick]
                        commits of three nodes on disk beside etcd and ZooKeeper, the cost of a
                        checkpoint, the time to recover: into benches/results
  bench zookeeper [ARGS]
                        `quorate zookeeper` beside ZooKeeper; --help names the parts
  bench cluster [scale | apart MS] [--quick]
                        three nodes in memory beside Redis, ZooKeeper, etcd and MariaDB Galera,
                        into benches/results; `scale` 1 to 7 nodes; `--only`, `--workload` and
                        `--clients` choose a part
  bench leader [COMMITS]
                        the leader's instructions for a commit, by stage, counted by callgrind
  bench stalls [at COMMIT] [--records N] [--only EVENT,...]
                        elections, waits and memory under schema changes, large transactions and
                        slow disks; loading and restart; `at` measures an older release
  bench failover        write gaps after faults of real processes; needs root
  deny [--advisories]   licences, sources and banned crates by cargo-deny (installed if missing);
                        with --advisories also known vulnerabilities, which needs GitHub
  help                  this text
";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let (command, rest) = match args.split_first() {
        Some((command, rest)) => (command.as_str(), rest),
        None => ("help", &[][..]),
    };
    let result = match command {
        "test" => test(rest),
        "check" => no_arguments(rest).and_then(|()| parts::run(Selection::Quick)),
        "tidy" => no_arguments(rest).and_then(|()| parts::run(Selection::Named(&["tidy"]))),
        "sim" => sim(rest),
        "faults" => faults(rest),
        "kills" => kills(rest),
        "soak" => soak::run(rest),
        "mpi" => mpi(rest),
        "python" => python::run(rest),
        "zookeeper" => zookeeper::run(rest),
        "bench" => bench::run(rest),
        "model" => forward(&["run", "--release", "--package", "quorate-model", "--"], rest),
        "fuzz" => fuzz(rest),
        "sql" => sql(rest),
        "store" => store::run(rest),
        "deny" => deny(rest),
        "help" | "--help" | "-h" => {
            print!("{HELP}");
            Ok(())
        }
        other => Err(format!("no command `{other}`; `cargo xtask help` lists them")),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("xtask: {message}");
            ExitCode::FAILURE
        }
    }
}

/// The simulator. The planted bugs are compiled in only if the arguments ask for them.
fn sim(args: &[String]) -> Result<(), String> {
    let plants = args.iter().any(|arg| arg == "--planted" || arg == "--bug");
    let mut command = vec!["run", "--profile", "checked", "--package", "quorate-simulation"];
    if plants {
        command.extend(["--features", "planted-bugs"]);
    }
    command.push("--");
    forward(&command, args)
}

/// The scenarios, or another command of the fault tests if one is named.
fn faults(args: &[String]) -> Result<(), String> {
    tools::iproute2()?;
    let mut command = vec!["run", "--release", "--package", "quorate-faults", "--"];
    let own = ["run", "prove", "gaps", "list", "help", "--help"];
    if args.first().is_none_or(|first| !own.contains(&first.as_str())) {
        command.push("run");
    }
    forward(&command, args)
}

/// Lints the code that is compiled only with MPI, and has mpirun start three copies of its test.
fn mpi(args: &[String]) -> Result<(), String> {
    if !tools::openmpi() {
        println!("skipped: OpenMPI or clang is missing, and apt-get could not install them");
        return Ok(());
    }
    // As the whole workspace, so that few dependencies are compiled again with other features.
    let what = ["--workspace", "--features", "quorate-cluster/mpi", "--test", "mpi", "--locked"];
    let lints = ["--", "--deny", "warnings"];
    process::run(&mut process::cargo(&[&["clippy"], &what[..], &lints].concat()))?;
    // With planted bugs, as the earlier part `tests`, so that its build is reused.
    forward(&[&["test", parts::PLANTED], &what[..], &[MPIRUN, "--"]].concat(), args)
}

/// More processes than processors are fine, and so is root in a container.
const MPIRUN: &str = "--config=target.'cfg(unix)'.runner = \
    ['mpirun', '-n', '3', '--allow-run-as-root', '--oversubscribe']";

/// Kills, or another command of that program if one is named.
fn kills(args: &[String]) -> Result<(), String> {
    if let [first, commit, rest @ ..] = args
        && first == "beside"
    {
        return kills_beside(commit, rest);
    }
    let mut command = vec!["run", "--release", "--package", "quorate-kills"];
    if args.first().is_some_and(|first| first == "prove") {
        command.extend(["--features", "planted-bugs"]);
    }
    command.push("--");
    if args.first().is_none_or(|first| !["run", "prove", "help"].contains(&first.as_str())) {
        command.push("run");
    }
    forward(&command, args)
}

/// Builds the same program at another commit, in a work tree of its own, for half of the nodes.
fn kills_beside(commit: &str, args: &[String]) -> Result<(), String> {
    let other = release::build(&release::tree(commit, commit)?, "quorate-kills")?;
    let run = ["run", "--release", "--package", "quorate-kills", "--", "run", "--only", "cluster"];
    forward(&[&run[..], &["--beside", &other]].concat(), args)
}

fn test(args: &[String]) -> Result<(), String> {
    let names: Vec<&str> = args.iter().map(String::as_str).collect();
    match names.as_slice() {
        [] => parts::run(Selection::All),
        ["--list"] => {
            print!("{}", parts::list());
            Ok(())
        }
        _ => parts::run(Selection::Named(&names)),
    }
}

/// Property tests read the number of cases from `PROPTEST_CASES`; a test without a property runs
/// as always.
fn fuzz(args: &[String]) -> Result<(), String> {
    let (cases, filter) = match args.split_first() {
        Some((first, rest)) if first.chars().all(|c| c.is_ascii_digit()) => {
            let cases: u32 = first.parse().map_err(|e| format!("number of cases {first}: {e}"))?;
            (cases, rest)
        }
        _ => (20_000, args),
    };
    tools::nextest()?;
    let fixed = ["nextest", "run", "--workspace", "--cargo-profile", "release"];
    let mut command = process::cargo(&fixed);
    command.args(filter).env("PROPTEST_CASES", cases.to_string());
    process::run(&mut command)
}

/// The differential test of SQL, which reads its first seed and its duration from the environment.
fn sql(args: &[String]) -> Result<(), String> {
    let (mut seed, mut minutes) = (None, None);
    for pair in args.chunks(2) {
        let number = pair.get(1).and_then(|text| text.parse::<u32>().ok());
        match (pair[0].as_str(), number) {
            ("--seed", Some(_)) => seed = number,
            ("--minutes", Some(_)) => minutes = number,
            _ => return Err("sql takes `--seed N` and `--minutes M`".to_string()),
        }
    }
    let test = ["test", "--profile", "checked", "--package", "quorate-sql", "--test", "it"];
    let mut command = process::cargo(&[&test[..], &["--", "--nocapture", "random::"]].concat());
    if seed.is_none() || minutes.is_some() {
        command.env("QUORATE_SQL_MINUTES", minutes.unwrap_or(60).to_string());
    }
    // The nanoseconds of the clock are below 10^9, and a run adds a few million at most.
    let new_seed = || UNIX_EPOCH.elapsed().map_or(0, |since| since.subsec_nanos());
    process::run(command.env("QUORATE_SQL_SEED", seed.unwrap_or_else(new_seed).to_string()))
}

fn deny(args: &[String]) -> Result<(), String> {
    let mut checks = tools::DENY_CHECKS.to_vec();
    match args.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        [] => {}
        ["--advisories"] => checks.push("advisories"),
        _ => return Err("deny takes `--advisories` or nothing".to_string()),
    }
    tools::deny()?;
    process::run(&mut process::cargo(&checks))
}

fn forward(fixed: &[&str], args: &[String]) -> Result<(), String> {
    process::run(process::cargo(fixed).args(args))
}

fn no_arguments(args: &[String]) -> Result<(), String> {
    match args.first() {
        None => Ok(()),
        Some(extra) => Err(format!("this command takes no arguments, got `{extra}`")),
    }
}
