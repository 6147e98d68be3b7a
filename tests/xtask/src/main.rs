//! `cargo xtask`: the commands that developers and CI run, so that both run the same ones.
//!
//! This program has the list of checks ([`parts`]), the files they depend on ([`inputs`]), the
//! tools they need ([`tools`]), and their order ([`queue`]). A rule about sources belongs to the
//! tidy test, behaviour to a test of its crate; this program only calls them, so that each can also
//! be run without it. Only [`semver`] and [`released`] are checks, as they need another commit.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a command talks to its user")]

mod bench;
mod c;
mod crates;
mod dist;
mod drivers;
mod engine;
mod inputs;
mod macos;
mod parts;
mod passes;
mod process;
mod programs;
mod python;
mod queue;
mod quick;
mod release;
mod released;
mod report;
mod runner;
mod rust;
mod schedule;
mod semver;
mod serve;
mod simulator;
mod site;
mod skipped;
mod soak;
mod store;
mod suite;
mod tools;
mod zookeeper;

use std::process::{Command, ExitCode};
use std::time::UNIX_EPOCH;

use clap::Parser;

/// The commands that developers and CI run. Each exits with 0 only if nothing that it ran failed.
#[derive(Parser)]
#[allow(rustdoc::broken_intra_doc_links, reason = "in help, brackets mark optional arguments")]
#[command(bin_name = "cargo xtask")]
enum Task {
    /// The tests of the changed crates and their dependants, for three minutes; installs nothing
    Quick(quick::Options),
    /// The product's fast tests, the house rules and some simulator seeds; with --all everything
    Test(schedule::Options),
    /// The steps of `test` that share one build
    #[command(subcommand, hide = true)]
    Rust(rust::Set),
    /// The optimised build that the parts with real processes share
    #[command(hide = true)]
    Programs,
    /// The README's demo on that build
    #[command(hide = true)]
    Demo,
    /// Formatting, lints and the house rules
    Check,
    /// The house rules: layering, banned calls, lock files, documented paths and commands
    Tidy,
    /// The cluster simulator; without --first, its seeds follow from the code that it runs
    Sim(Forwarded),
    /// Every order of events of small clusters; with --full larger ones, for hours. --planted
    /// checks that planted bugs are found
    Model(Forwarded),
    /// [CASES] [FILTER]: property tests with CASES cases each (default 20000), optimised
    Fuzz(Forwarded),
    /// Random SQL on classes and on SQLite's own tables, with new seeds for an hour
    Sql {
        /// The first seed; without --minutes it is replayed alone, and its statements are printed
        #[arg(long)]
        seed: Option<u32>,
        #[arg(long)]
        minutes: Option<u32>,
    },
    /// [pytest's ARGS]: Django, Alembic, SQLAlchemy's suite, sqllogictest and sample dumps on a
    /// replicated SQLite file and on a plain one; needs GitHub. `--every N` samples sqllogictest
    Sqlite(Forwarded),
    /// The store's unsafe code under loom, AddressSanitizer and valgrind
    Store {
        /// loom, asan, valgrind; only by name: stress, and miri and tsan, which need nightly
        tools: Vec<String>,
    },
    /// [NAME]: three nodes under mpirun run all scenarios, or the one named; needs OpenMPI
    Mpi(Forwarded),
    /// [shipped | newest [--quick] | bench [NAME] [--quick] | pytest's ARGS]: the package's tests,
    /// types and style. `shipped` tests the optimised build, `newest` takes the newest Python with
    /// and without its global lock, and NAME is objects, recipes or sql
    Python(Forwarded),
    /// The library for C and C++: install, header, test, bench
    #[command(subcommand)]
    C(c::Task),
    /// [kazoo] [pytest's ARGS]: `quorate zookeeper` under kazoo's own suite and tests/zookeeper;
    /// QUORATE_BIN names another build
    Zookeeper(Forwarded),
    /// [pytest's ARGS]: `quorate serve`, its monitoring and the files of deploy/, under tests/serve
    Serve(Forwarded),
    /// [pytest's ARGS]: the SQLite drivers of Java, Node.js, Go and Ruby, under tests/drivers
    Drivers(Forwarded),
    /// Real processes under real faults; needs root. `faults beside COMMIT` mixes in an older
    /// release
    Faults(Forwarded),
    /// Databases on a real disk whose processes are killed and whose power goes. `kills prove`
    /// plants mistakes; `kills beside COMMIT` has half of the nodes run an older release
    Kills(Forwarded),
    /// Three processes with 1 GB on disk, through slow disks, pauses, kills and schema changes.
    /// `soak upgrade COMMIT` is a rolling upgrade from that release
    Soak(Forwarded),
    /// A release's own tests of Python, C and `quorate serve` on today's build. It also keeps a
    /// build of that release in target/released
    Released(released::Options),
    /// Fails if a public Rust name of a release is gone or has changed
    Semver {
        #[arg(default_value = release::last())]
        commit: String,
    },
    /// [NAME]: a measurement, optimised. benches/README.md describes them: engine, cluster, disk,
    /// zookeeper, leader, stalls, failover and more
    Bench(Forwarded),
    /// Builds the manual with its references into target/site, and tests it
    Site,
    /// [--quick | pytest's ARGS]: builds the packages of a release into target/dist, and tests each
    /// outside of the checkout. `-k wheel` chooses one; `--quick` only checks the packaged sources
    Dist(Forwarded),
    /// VERSION: writes it into the manifests, the changelog and the pages. After a release, give
    /// the next one with -dev
    Release(Forwarded),
    /// [--check]: uploads the packages of target/dist that crates.io and PyPI do not have yet
    Publish(Forwarded),
    /// Type-checks the product for macOS, with stand-ins for its parts in C
    Macos,
    /// Licences, sources and banned crates, by cargo-deny
    Deny {
        /// Also known vulnerabilities, which needs GitHub
        #[arg(long)]
        advisories: bool,
    },
}

/// Arguments of another program, which also answers `--help`.
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
struct Forwarded {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "ARGS")]
    _args: Vec<String>,
}

fn main() -> ExitCode {
    let task = Task::parse();
    // As they were typed: clap would swallow a `--` at their start.
    let rest: Vec<String> = std::env::args().skip(2).collect();
    let result = match task {
        Task::Quick(options) => quick::run(&options),
        Task::Test(options) => schedule::test(&options),
        Task::Rust(set) => rust::run(&set),
        Task::Check => schedule::test(&schedule::Options::of(&["fmt", "tidy", "clippy"])),
        Task::Tidy => schedule::test(&schedule::Options::of(&["tidy"])),
        Task::Programs => programs::build_all(),
        Task::Demo => demo(),
        Task::Sim(_) => simulator::run(&rest),
        Task::Faults(_) => faults(&rest),
        Task::Kills(_) => kills(&rest),
        Task::Soak(_) => soak::run(&rest),
        Task::Released(options) => released::run(&options),
        Task::Semver { commit } => semver::run(&commit),
        Task::Mpi(_) => mpi(&rest),
        Task::Python(_) => python::run(&rest),
        Task::C(task) => c::run(&task),
        Task::Zookeeper(_) => zookeeper::run(&rest),
        Task::Serve(_) => serve::run(&rest),
        Task::Drivers(_) => drivers::run(&rest),
        Task::Bench(_) => bench::run(&rest),
        Task::Site => site::run(),
        Task::Dist(_) => dist::run(&rest),
        Task::Release(_) => dist::script("release.py", &rest),
        Task::Publish(_) => dist::script("publish.py", &rest),
        Task::Macos => macos::run(),
        Task::Model(_) => model(&rest),
        Task::Fuzz(_) => fuzz(&rest),
        Task::Sql { seed, minutes } => sql(seed, minutes),
        Task::Sqlite(_) => python::sqlite(&rest),
        Task::Store { tools } => store::run(&tools),
        Task::Deny { advisories } => deny(advisories),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("xtask: {message}");
            ExitCode::FAILURE
        }
    }
}

fn demo() -> Result<(), String> {
    process::run(Command::new(programs::program("quorate-demo")?).args(["--seconds", "6"]))
}

/// Its planted bugs do nothing unless a test asks for one, so one build serves both commands.
fn model(args: &[String]) -> Result<(), String> {
    let build = ["--release", "--locked", "--package=quorate-model", "--features=planted-bugs"];
    if args == ["--planted"] {
        return forward(&[&["test", "--test=planted"], &build[..]].concat(), &[]);
    }
    forward(&[&["run"], &build[..], &["--"]].concat(), args)
}

/// The scenarios, or another command of the fault tests if one is named.
fn faults(args: &[String]) -> Result<(), String> {
    tools::IPROUTE2.want();
    let mut command = Command::new(programs::program("quorate-faults")?);
    command.current_dir(process::root());
    let args = match args {
        [first, commit, rest @ ..] if first == "beside" => {
            command.env("QUORATE_EARLIER", soak::build_at("quorate-faults", commit)?);
            rest
        }
        _ => args,
    };
    let own = ["run", "current", "pair", "prove", "gaps", "list", "help", "--help"];
    if args.first().is_none_or(|first| !own.contains(&first.as_str())) {
        command.arg("run");
    }
    process::run(command.args(args))
}

/// Lints the code that is compiled only with MPI, and has mpirun start three copies of its test.
fn mpi(args: &[String]) -> Result<(), String> {
    if let Err(reason) = tools::OPENMPI.require() {
        return skipped::note(&reason);
    }
    let what = ["--features=quorate-cluster/mpi", "--test=mpi"];
    let mut lint = process::cargo(&["clippy", "--workspace", "--locked"]);
    process::run(lint.args(what).args(["--", "--deny", "warnings"]))?;
    let mut test = process::cargo(&["test", MPIRUN]);
    process::run(test.args(crates::as_tested()?).args(what).arg("--").args(args))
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

/// Builds the same program with the library of another commit, for half of the nodes.
fn kills_beside(commit: &str, args: &[String]) -> Result<(), String> {
    let other = soak::build_at("quorate-kills", commit)?;
    let run = ["run", "--release", "--package", "quorate-kills", "--", "run", "--only", "cluster"];
    forward(&[&run[..], &["--beside", &other]].concat(), args)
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
    let mut command =
        process::cargo(&["test", "--workspace", "--tests", "--release", "--no-fail-fast", "--"]);
    command.args(filter).env("PROPTEST_CASES", cases.to_string());
    process::run(&mut command)
}

/// The differential test of SQL, which reads its first seed and its duration from the environment.
fn sql(seed: Option<u32>, minutes: Option<u32>) -> Result<(), String> {
    let test = ["test", "--profile", "checked", "--package", "quorate-sql", "--test", "it"];
    let mut command = process::cargo(&[&test[..], &["--", "--nocapture", "random::"]].concat());
    if seed.is_none() || minutes.is_some() {
        command.env("QUORATE_SQL_MINUTES", minutes.unwrap_or(60).to_string());
    }
    // The nanoseconds of the clock are below 10^9, and a run adds a few million at most.
    let new_seed = || UNIX_EPOCH.elapsed().map_or(0, |since| since.subsec_nanos());
    process::run(command.env("QUORATE_SQL_SEED", seed.unwrap_or_else(new_seed).to_string()))
}

fn deny(advisories: bool) -> Result<(), String> {
    process::run(tools::deny()?.args(advisories.then_some("advisories")))
}

fn forward(fixed: &[&str], args: &[String]) -> Result<(), String> {
    process::run(process::cargo(fixed).args(args))
}
