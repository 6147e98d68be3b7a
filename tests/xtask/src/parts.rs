//! The parts of `cargo xtask test`: three tables, in the order in which they run.
//!
//! A part is a name, a time budget and commands. To add a part, add a row. The budgets are for two
//! cores and no build cache.

use crate::tools::{self, Tool};

/// The time for the README's command, in minutes, from a fresh clone on two cores.
pub(crate) const SHORT_BUDGET_MINUTES: u64 = 15;

/// The time for `.ci/run`, in minutes. It must end within 70 on a slow machine too.
pub(crate) const TOTAL_BUDGET_MINUTES: u64 = 55;

pub(crate) struct Part {
    pub(crate) name: &'static str,
    pub(crate) what: &'static str,
    pub(crate) budget_minutes: u64,
    /// It depends on no clock, so it can do with idle time. Its budget is for a run by itself.
    pub(crate) only_computes: bool,
    /// Without these the part leaves tests out.
    pub(crate) system: &'static [Tool],
    pub(crate) install: fn() -> Result<(), String>,
    /// Arguments of cargo, one list per command; all are run.
    pub(crate) commands: &'static [&'static [&'static str]],
}

pub(crate) const USUAL: Part = Part {
    name: "",
    what: "",
    budget_minutes: 1,
    only_computes: false,
    system: &[],
    install: || Ok(()),
    commands: &[],
};

/// The README's command. These parts need no root, no tool and no download but crates.
pub(crate) const SHORT: &[Part] = &[
    Part {
        name: "tidy",
        what: "house rules, layering, licences",
        budget_minutes: 1,
        commands: &[&["test", "--package", "quorate-tidy", "--locked", "--quiet"]],
        ..USUAL
    },
    Part {
        name: "tests",
        what: "the fast tests of the product's crates",
        budget_minutes: 10,
        commands: &[&["xtask", "rust", "fast"]],
        ..USUAL
    },
    Part {
        name: "seeds",
        what: "some clusters on a simulated network, without disks and with them",
        budget_minutes: 1,
        commands: &[
            &["xtask", "rust", "sim", "--seeds", "10"],
            &["xtask", "rust", "sim", "--seeds", "10", "--disks"],
        ],
        ..USUAL
    },
];

/// The other parts of `.ci/run`.
pub(crate) const LONG: &[Part] = &[
    Part {
        name: "fmt",
        what: "formatting",
        budget_minutes: 1,
        install: tools::components,
        commands: &[&["fmt", "--all", "--check"]],
        ..USUAL
    },
    Part {
        name: "slow",
        what: "the product's slow tests, and those of samples, benchmarks and test programs",
        budget_minutes: 8,
        system: &[tools::MKFS, tools::CHROMIUM, tools::REDIS, tools::IPROUTE2],
        commands: &[&["xtask", "rust", "slow"]],
        ..USUAL
    },
    Part {
        name: "doctests",
        what: "examples in the documentation and the README",
        budget_minutes: 1,
        commands: &[&["xtask", "rust", "docs"]],
        ..USUAL
    },
    Part {
        name: "simulator",
        what: "clusters on a simulated network, from seeds, without disks and with them",
        budget_minutes: 5,
        only_computes: true,
        commands: &[
            &["xtask", "sim", "--seeds", "250"],
            &["xtask", "sim", "--seeds", "250", "--disks"],
            &["xtask", "sim", "--seeds", "50", "--pair"],
            &["xtask", "sim", "--seeds", "50", "--pair", "--disks"],
            &["xtask", "sim", "--seeds", "120", "--expiry"],
            &["xtask", "sim", "--seeds", "30", "--indexes"],
        ],
        ..USUAL
    },
    // It locks `target/debug`, so it comes when the other parts hardly need it any more.
    Part {
        name: "clippy",
        what: "lints, warnings denied",
        budget_minutes: 3,
        only_computes: true,
        install: tools::components,
        commands: &[&[
            "clippy",
            "--workspace",
            "--all-targets",
            "--locked",
            "--keep-going",
            "--",
            "--deny",
            "warnings",
        ]],
        ..USUAL
    },
    Part {
        name: "faults",
        what: "real processes under real faults, and nodes that lie, which must be found",
        budget_minutes: 7,
        system: &[tools::IPROUTE2],
        commands: &[
            &["xtask", "faults", "run", "--nodes=3"],
            &["xtask", "faults", "run", "--nodes=5", "partition", "recovery", "mix"],
            &["xtask", "faults", "current"],
            &["xtask", "faults", "pair"],
            &["xtask", "faults", "prove"],
            &["xtask", "faults", "--sqlite", "--nodes=3", "kill-leader", "stop", "partition"],
        ],
        ..USUAL
    },
    Part {
        name: "python",
        what: "the Python package: tests, types, style",
        budget_minutes: 11,
        system: &[tools::PYTHON_VENV, tools::PYTHON_DEV],
        commands: &[&["xtask", "python"]],
        ..USUAL
    },
    Part {
        name: "c",
        what: "programs in C and C++ on an installed library, under sanitizers",
        budget_minutes: 2,
        system: &[tools::PYTHON_VENV, tools::COMPILERS, tools::SQLITE_HOSTS],
        commands: &[&["xtask", "c", "test"]],
        ..USUAL
    },
    Part {
        name: "demo",
        what: "the main job, as the README says it",
        budget_minutes: 1,
        commands: &[&["run", "--release", "--locked", "--", "demo", "--seconds", "6"]],
        ..USUAL
    },
    Part {
        name: "serve",
        what: "the manual's procedures on quorate serve, Prometheus's rules, the files of deploy/",
        budget_minutes: 2,
        system: &[tools::PYTHON_VENV, tools::IPROUTE2, tools::SYSTEMD, tools::FAKETIME],
        commands: &[&["xtask", "serve"]],
        ..USUAL
    },
    Part {
        name: "deny",
        what: "licences, sources and banned crates of the dependency tree",
        budget_minutes: 1,
        commands: &[&["xtask", "deny"]],
        ..USUAL
    },
];

/// Parts that need builds or programs of their own. `.ci/run` has no time for them on a slow
/// machine, so they are a second job in the workflow.
pub(crate) const EXTRA: &[Part] = &[
    Part {
        name: "store",
        what: "unsafe code under loom, AddressSanitizer and valgrind",
        budget_minutes: 4,
        only_computes: true,
        system: &[tools::VALGRIND],
        commands: &[&["xtask", "store"]],
        ..USUAL
    },
    Part {
        name: "planted",
        what: "planted bugs, each found by the simulator within its budget of seeds",
        budget_minutes: 2,
        only_computes: true,
        commands: &[&["xtask", "sim", "--planted"]],
        ..USUAL
    },
    Part {
        name: "model",
        what: "every order of events of small clusters, and that planted bugs show there",
        budget_minutes: 3,
        only_computes: true,
        commands: &[
            &["xtask", "model"],
            &[
                "test",
                "--release",
                "--package=quorate-model",
                "--package=quorate-cli", // for its features, as in the first command
                "--features=quorate-model/planted-bugs",
                "--locked",
                "--test=planted",
            ],
        ],
        ..USUAL
    },
    Part {
        name: "doc",
        what: "rustdoc and the manual's site, warnings denied",
        budget_minutes: 2,
        only_computes: true,
        system: &[tools::PYTHON_VENV],
        commands: &[&["xtask", "site"]],
        ..USUAL
    },
    Part {
        name: "zookeeper",
        what: "kazoo's own suite, and ensembles beside ZooKeeper and under faults",
        budget_minutes: 3,
        system: &[
            tools::PYTHON_VENV,
            tools::PYTHON_DEV,
            tools::ZOOKEEPER,
            tools::IPROUTE2,
            tools::FAKETIME,
        ],
        commands: &[&["xtask", "zookeeper"]],
        ..USUAL
    },
    Part {
        name: "packages",
        what: "the contents of the crates and of the source distribution; the workflows",
        budget_minutes: 1,
        system: &[tools::PYTHON_VENV],
        commands: &[&["xtask", "dist", "--quick"]],
        ..USUAL
    },
    Part {
        name: "mpi",
        what: "three processes under mpirun, each a node",
        budget_minutes: 2,
        install: tools::components,
        system: &[tools::OPENMPI],
        commands: &[&["xtask", "mpi"]],
        ..USUAL
    },
    // Last, since the package would be compiled again after it.
    Part {
        name: "pythons",
        what: "some of these tests by the newest Python, with its global lock and without",
        budget_minutes: 3,
        system: &[tools::PYTHON_VENV],
        commands: &[&["xtask", "python", "newest", "--quick"]],
        ..USUAL
    },
];

/// Parts that run in idle time add nothing to the time of a whole run.
const fn minutes(parts: &[Part]) -> u64 {
    match parts {
        [] => 0,
        [first, rest @ ..] if first.only_computes => minutes(rest),
        [first, rest @ ..] => first.budget_minutes + minutes(rest),
    }
}

const _: () = assert!(minutes(SHORT) <= SHORT_BUDGET_MINUTES, "the README's command is too long");
const _: () = assert!(minutes(SHORT) + minutes(LONG) <= TOTAL_BUDGET_MINUTES, "CI is too long");

pub(crate) fn all() -> impl Iterator<Item = &'static Part> {
    SHORT.iter().chain(LONG).chain(EXTRA)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique_and_every_part_does_something() {
        let names: BTreeSet<&str> = all().map(|part| part.name).collect();
        assert_eq!(names.len(), all().count());
        assert!(all().all(|part| !part.commands.is_empty() && part.budget_minutes > 0));
    }

    #[test]
    fn the_short_parts_need_no_system_package() {
        assert!(SHORT.iter().all(|part| part.system.is_empty()));
    }
}
