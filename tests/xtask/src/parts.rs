//! The parts of `cargo xtask test`: two tables, in the order in which they start.
//!
//! A part is a name, inputs and jobs. To add a part, add a row.

use crate::inputs::Inputs;
use crate::tools::{self, Tool};

pub(crate) struct Part {
    pub(crate) name: &'static str,
    pub(crate) what: &'static str,
    pub(crate) inputs: Inputs,
    /// It starts after [`PROGRAMS`].
    pub(crate) needs_programs: bool,
    /// Without these the part leaves tests out.
    pub(crate) system: &'static [Tool],
    /// Shell commands that print the versions of its other tools, if the machine can have its own.
    pub(crate) versions: &'static [&'static str],
    pub(crate) install: fn() -> Result<(), String>,
    /// All are run, in any order and maybe at the same time.
    pub(crate) jobs: &'static [Job],
}

/// Arguments of cargo, with the use that they make of the machine.
pub(crate) struct Job(pub(crate) Load, pub(crate) &'static str);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Load {
    /// It runs many tests at once, or judges times. Only jobs that compute run beside it.
    Alone,
    /// It mostly waits for the product's timers, so several such jobs run at once.
    Waits,
    /// It depends on no clock, and takes the time that the others leave idle.
    Computes,
}

use Load::{Alone, Computes, Waits};

pub(crate) const USUAL: Part = Part {
    name: "",
    what: "",
    inputs: Inputs::ALL,
    needs_programs: false,
    system: &[],
    versions: &[],
    install: || Ok(()),
    jobs: &[],
};

/// Not a check, but the build that several parts share. It runs whenever one of them does.
pub(crate) const PROGRAMS: Part = Part {
    name: "programs",
    what: "the command, the libraries for C and Python, and the fault tests, optimised",
    system: &[tools::PYTHON_VENV, tools::PYTHON_DEV],
    jobs: &[Job(Computes, "xtask programs")],
    ..USUAL
};

pub(crate) const SIMULATOR: Inputs = Inputs { built: &["quorate-simulation"], ..Inputs::NONE };

const RUST_SOURCES: Inputs = Inputs { tested: Inputs::EVERY_CRATE, ..Inputs::NONE };

const PYTHON: Inputs = Inputs {
    built: &["quorate-python", "quorate-histories"],
    files: &[
        "bindings/python",
        "coordination/examples",
        "sql/tests/it/everyday.sql",
        "tests/histories/examples",
        "tests/released",
    ],
    ..Inputs::NONE
};

const PYTHON_KIT: &str = "bindings/python/tests/kit.py";

/// The other suites in Python extend its settings and requirements.
const ZOOKEEPER_SUITE: &str = "tests/zookeeper";

/// The README's command. These parts need no root, no tool and no download but crates.
pub(crate) const SHORT: &[Part] = &[
    Part {
        name: "tidy",
        what: "house rules, layering, licences",
        jobs: &[Job(Alone, "test --package quorate-tidy --profile dev --locked --quiet")],
        ..USUAL
    },
    Part {
        name: "tests",
        what: "the fast tests of the product's crates",
        inputs: Inputs {
            tested: Inputs::FAST_CRATES,
            files: &["samples/monitoring"],
            pages: &[
                "docs/guides/sql.md",
                "docs/operating/failures.md",
                "docs/operating/monitoring.md",
                "docs/reference/parameters.md",
                "docs/reference/schema.md",
            ],
            ..Inputs::NONE
        },
        jobs: &[Job(Alone, "xtask rust fast")],
        ..USUAL
    },
    Part {
        name: "seeds",
        what: "some clusters on a simulated network, without disks and with them",
        inputs: SIMULATOR,
        jobs: &[
            Job(Alone, "xtask rust sim --seeds 10"),
            Job(Alone, "xtask rust sim --seeds 10 --disks"),
        ],
        ..USUAL
    },
];

/// The other parts of `.ci/run`.
pub(crate) const LONG: &[Part] = &[
    Part {
        name: "fmt",
        what: "formatting",
        inputs: Inputs { files: &["rustfmt.toml"], ..RUST_SOURCES },
        versions: &["cargo fmt --version"],
        install: tools::components,
        jobs: &[Job(Alone, "fmt --all --check")],
        ..USUAL
    },
    Part {
        name: "xtask",
        what: "this program, and that the parts name their inputs",
        jobs: &[Job(Alone, "test --package xtask --profile dev --locked --quiet")],
        ..USUAL
    },
    Part {
        name: "slow",
        what: "the product's slow tests, and those of samples, benchmarks and test programs",
        inputs: Inputs { tested: Inputs::SLOW_CRATES, pages: &["tests/README.md"], ..Inputs::NONE },
        system: &[tools::MKFS, tools::CHROMIUM, tools::REDIS, tools::IPROUTE2],
        jobs: &[Job(Alone, "xtask rust slow"), Job(Alone, "xtask rust high")],
        ..USUAL
    },
    Part {
        name: "doctests",
        what: "examples in the documentation and the README",
        inputs: Inputs { pages: &["README.md", "docs"], ..RUST_SOURCES },
        jobs: &[Job(Alone, "xtask rust docs")],
        ..USUAL
    },
    Part {
        name: "demo",
        what: "the README's demo",
        inputs: Inputs { built: &["quorate-demo"], ..Inputs::NONE },
        needs_programs: true,
        jobs: &[Job(Alone, "xtask demo")],
        ..USUAL
    },
    Part {
        name: "faults",
        what: "real processes under real faults, and nodes that lie, which must be found",
        inputs: Inputs { built: &["quorate-faults"], ..Inputs::NONE },
        needs_programs: true,
        system: &[tools::IPROUTE2],
        jobs: &[
            Job(Alone, "xtask faults run --nodes=3"),
            Job(Alone, "xtask faults run --nodes=5 partition recovery mix"),
            Job(Alone, "xtask faults current"),
            Job(Alone, "xtask faults pair"),
            Job(Alone, "xtask faults prove"),
            Job(Alone, "xtask faults --sqlite --nodes=3 kill-leader stop partition"),
        ],
        ..USUAL
    },
    Part {
        name: "python",
        what: "the Python package: tests, types, style",
        inputs: PYTHON,
        needs_programs: true,
        system: &[tools::PYTHON_VENV, tools::PYTHON_DEV],
        jobs: &[
            Job(Waits, "xtask python share 1/3"),
            Job(Waits, "xtask python share 2/3"),
            Job(Waits, "xtask python share 3/3"),
            Job(Computes, "xtask python style"),
        ],
        ..USUAL
    },
    Part {
        name: "zookeeper",
        what: "kazoo's own suite, and ensembles beside ZooKeeper and under faults",
        inputs: Inputs {
            built: &["quorate-cli"],
            files: &[ZOOKEEPER_SUITE, "benches/zookeeper", PYTHON_KIT],
            ..Inputs::NONE
        },
        needs_programs: true,
        system: &[
            tools::PYTHON_VENV,
            tools::PYTHON_DEV,
            tools::ZOOKEEPER,
            tools::IPROUTE2,
            tools::FAKETIME,
        ],
        versions: &["java -version"],
        jobs: &[Job(Waits, "xtask zookeeper")],
        ..USUAL
    },
    Part {
        name: "serve",
        what: "the manual's procedures on quorate serve, Prometheus's rules, the files of deploy/",
        inputs: Inputs {
            built: &["quorate-cli"],
            files: &[
                "tests/serve",
                ZOOKEEPER_SUITE,
                PYTHON_KIT,
                "deploy",
                ".dockerignore",
                "samples/monitoring",
                "benches/arbiter.py",
                "benches/routine.py",
                "benches/serve.py",
            ],
            pages: &["docs"],
            ..Inputs::NONE
        },
        needs_programs: true,
        system: &[tools::PYTHON_VENV, tools::IPROUTE2, tools::SYSTEMD, tools::FAKETIME],
        versions: &["promtool --version", "docker-compose --version"],
        jobs: &[Job(Waits, "xtask serve")],
        ..USUAL
    },
    Part {
        name: "c",
        what: "programs in C and C++ on an installed library, under sanitizers",
        inputs: Inputs {
            built: &["quorate-c", "quorate-cli", "quorate-python"],
            tested: &["quorate-c"],
            files: &[".clang-format", "benches", ZOOKEEPER_SUITE, PYTHON_KIT],
            pages: &["README.md", "docs/guides/c.md", "docs/guides/cpp.md"],
        },
        needs_programs: true,
        system: &[tools::PYTHON_VENV, tools::COMPILERS, tools::SQLITE_HOSTS],
        versions: &["cbindgen --version"],
        jobs: &[Job(Waits, "xtask c test")],
        ..USUAL
    },
    Part {
        name: "drivers",
        what: "the SQLite extension in Java, Node.js, Go and Ruby, with the manual's programs",
        inputs: Inputs {
            built: &["quorate-python"],
            files: &[
                "tests/drivers",
                "bindings/python/python",
                "bindings/python/tests/served_cluster.py",
                ZOOKEEPER_SUITE,
                PYTHON_KIT,
            ],
            pages: &["docs/guides/sqlite-drivers.md"],
            ..Inputs::NONE
        },
        needs_programs: true,
        system: &[tools::PYTHON_VENV, tools::DRIVER_BUILDS],
        versions: &["node --version"],
        jobs: &[Job(Waits, "xtask drivers")],
        ..USUAL
    },
    Part {
        name: "examples",
        what: "the programs in Python of the README, the tutorial and the manual",
        inputs: Inputs { pages: &["README.md", "docs"], ..PYTHON },
        needs_programs: true,
        system: &[tools::PYTHON_VENV, tools::PYTHON_DEV],
        jobs: &[Job(Waits, "xtask python examples")],
        ..USUAL
    },
    Part {
        name: "pythons",
        what: "some of Python's tests by the newest Python, with its global lock and without",
        inputs: PYTHON,
        needs_programs: true,
        system: &[tools::PYTHON_VENV],
        versions: &["python3.14 --version", "python3.14t --version"],
        jobs: &[Job(Waits, "xtask python newest --quick")],
        ..USUAL
    },
    Part {
        name: "mpi",
        what: "three processes under mpirun, each a node",
        inputs: Inputs { tested: &["quorate-cluster"], files: &["clippy.toml"], ..Inputs::NONE },
        install: tools::components,
        system: &[tools::OPENMPI],
        jobs: &[Job(Waits, "xtask mpi")],
        ..USUAL
    },
    Part {
        name: "simulator",
        what: "clusters on a simulated network, from seeds that change with the code",
        inputs: SIMULATOR,
        jobs: &[
            Job(Computes, "xtask sim --seeds 150"),
            Job(Computes, "xtask sim --seeds 150 --disks"),
            Job(Computes, "xtask sim --seeds 50 --pair"),
            Job(Computes, "xtask sim --seeds 50 --pair --disks"),
            Job(Computes, "xtask sim --seeds 100 --expiry"),
            Job(Computes, "xtask sim --seeds 30 --indexes"),
            Job(Computes, "xtask sim --seeds 100 --upgrades"),
            Job(Computes, "xtask sim --seeds 30 --upgrades --disks"),
            Job(Computes, "xtask sim --seeds 15 --upgrades --pair --leases"),
            Job(Computes, "xtask sim --seeds 15 --upgrades --pair --disks"),
        ],
        ..USUAL
    },
    Part {
        name: "planted",
        what: "planted bugs, each found by the simulator within its budget of seeds",
        inputs: SIMULATOR,
        jobs: &[Job(Computes, "xtask sim --planted")],
        ..USUAL
    },
    Part {
        name: "clippy",
        what: "lints, warnings denied",
        inputs: Inputs { files: &["clippy.toml"], ..RUST_SOURCES },
        versions: &["cargo clippy --version"],
        install: tools::components,
        jobs: &[Job(
            Computes,
            "clippy --workspace --all-targets --locked --keep-going -- --deny warnings",
        )],
        ..USUAL
    },
    Part {
        name: "macos",
        what: "that the product type-checks for macOS",
        inputs: Inputs {
            built: &["quorate-c", "quorate-cli", "quorate-python"],
            files: &["clippy.toml"],
            ..Inputs::NONE
        },
        jobs: &[Job(Computes, "xtask macos")],
        ..USUAL
    },
    Part {
        name: "store",
        what: "unsafe code under loom, AddressSanitizer and valgrind",
        inputs: Inputs { tested: &["quorate-store"], ..Inputs::NONE },
        system: &[tools::VALGRIND],
        jobs: &[
            Job(Computes, "xtask store valgrind"),
            Job(Computes, "xtask store asan"),
            Job(Computes, "xtask store loom"),
        ],
        ..USUAL
    },
    Part {
        name: "counts",
        what: "the instructions of single reads and writes, at most 5 % above the stored counts",
        inputs: Inputs {
            built: &["quorate", "quorate-bench-report", "quorate-kit"],
            files: &["benches/engine", "benches/results/instructions.json", "clippy.toml"],
            ..Inputs::NONE
        },
        system: &[tools::VALGRIND],
        versions: &["cargo clippy --version"],
        install: tools::components,
        jobs: &[
            Job(
                Computes,
                "clippy --manifest-path benches/engine/Cargo.toml --no-default-features \
                 --all-targets --locked -- --deny warnings",
            ),
            Job(Computes, "xtask bench engine instructions --check"),
        ],
        ..USUAL
    },
    Part {
        name: "statements",
        what: "the instructions of statements from Python, at most their ceilings",
        inputs: Inputs {
            built: &["quorate-python"],
            files: &[
                "bindings/python/benches/counts.py",
                "bindings/python/benches/sql.py",
                "bindings/python/benches/turns.py",
                "bindings/python/python",
            ],
            ..Inputs::NONE
        },
        needs_programs: true,
        system: &[tools::VALGRIND],
        jobs: &[Job(Computes, "xtask python counts")],
        ..USUAL
    },
    Part {
        name: "doc",
        what: "rustdoc and the manual's site, warnings denied",
        system: &[tools::PYTHON_VENV],
        jobs: &[Job(Computes, "xtask site")],
        ..USUAL
    },
    Part {
        name: "model",
        what: "every order of events of small clusters, and that planted bugs show there",
        inputs: Inputs { tested: &["quorate-model"], ..Inputs::NONE },
        jobs: &[Job(Computes, "xtask model"), Job(Computes, "xtask model --planted")],
        ..USUAL
    },
    Part {
        name: "packages",
        what: "the crates' and the source distribution's files, a rehearsed release, the workflows",
        system: &[tools::PYTHON_VENV],
        versions: &["actionlint --version"],
        jobs: &[Job(Computes, "xtask dist --quick")],
        ..USUAL
    },
    Part {
        name: "deny",
        what: "licences, sources and banned crates of the dependency tree",
        inputs: Inputs { files: &["deny.toml"], ..Inputs::NONE },
        versions: &["cargo deny --version"],
        jobs: &[Job(Computes, "xtask deny")],
        ..USUAL
    },
];

pub(crate) fn all() -> impl Iterator<Item = &'static Part> {
    SHORT.iter().chain(LONG)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique_and_every_part_does_something() {
        let names: BTreeSet<&str> = all().map(|part| part.name).collect();
        assert_eq!(names.len(), all().count());
        assert!(all().all(|part| !part.jobs.is_empty()));
    }

    #[test]
    fn the_short_parts_need_no_system_package() {
        assert!(SHORT.iter().all(|part| part.system.is_empty() && !part.needs_programs));
    }
}
