"""Runs the benchmarks of the manual, stores their output, and rewrites the performance pages.

`cargo xtask bench all` installs the peers and starts this. It needs root and an idle machine.
"""

import argparse
import json
import os
import platform
import re
import shutil
import sqlite3
import subprocess
import sys
import sysconfig
import time
from pathlib import Path

import page
from results import MACHINE, RESULTS, ROOT

#: A step's name, and the arguments of `cargo xtask` that make the same measurement.
STEPS = {
    "engine": "bench engine --rounds 7 --workloads W1,W1-hash,W1-many,W2,W3,W4,W5,W6,W7"
    " --only quorate,quorate-one,quorate-clustered,quorate-classes"
    ",lmdb,sqlite,redb,rocksdb,surrealmx",
    "durable": "bench engine durable",
    "workers": "bench engine workers",
    "c": "c bench",
    "memory": "bench cluster --workload write --clients 1,8,64 --rounds 5 --turn-ms 500",
    "workloads": "bench cluster --only quorate,redis-wait1,etcd --clients 64 --turn-ms 400"
    " --workload txn10,rmw,read-linearizable,read-local",
    "disk": "bench disk cluster",
    **{
        f"apart-{ms}": f"bench cluster apart {ms} --only quorate,bare-loop,redis-wait1,etcd"
        " --workload write --clients 1,64 --turn-ms 500"
        for ms in (1, 10)
    },
    "scale": "bench cluster scale --clients 64 --turn-ms 500",
    "leader": "bench leader",
    "fresh": "bench fresh",
    "mixed": "bench cluster apart 1 --only quorate,quorate-current,etcd --workload mixed"
    " --clients 64 --rounds 5 --turn-ms 500",
    **{
        step: f"bench cluster{apart} --only quorate,quorate-current --workload write"
        " --clients 1,64 --rounds 7 --turn-ms 400"
        for step, apart in (("leases", ""), ("leases-apart", " apart 1"))
    },
    "pair": "bench cluster --only quorate,quorate-pair,quorate-pair-no-arbiter --workload write"
    " --clients 1,64 --rounds 5 --turn-ms 400",
    "pair-faults": "faults pair --cycles 60 --labs 1",
    "pair-gray": "faults pair gray --cycles 21 --labs 1",
    "arbiter": "bench arbiter",
    "calls": "bench calls",
    "contention": "bench contention",
    "python": "python bench",
    "python-updates": "python bench updates",
    "python-sql": "python bench sql",
    "writes": "python bench writes",
    "python-commits": "python bench commits",
    "everyday": "python bench everyday",
    "queues": "python bench queues",
    "claims": "python bench claims",
    "oltp": "python bench oltp",
    "tpch": "python bench tpch",
    "frames": "python bench frames",
    "sql": "bench sql 1000000 5",
    "sql-small": "bench sql 10000",
    "sqlite": "bench sqlite",
    "reading": "bench reading --records 20000",
    "reading-large": "bench reading --records 1000000",
    "large": "bench large",
    "expiry": "bench data expiry",
    "encryption": "bench data encryption",
    "indexes": "bench data indexes",
    "recipes": "python bench recipes",
    "objects": "python bench objects",
    "zookeeper": "bench zookeeper --seconds 1 --warm 20 --kills 3",
    "failover": "bench failover --repeats 3",
    "rejoin": "bench rejoin --beside",
    "recovery": "bench disk recovery",
    "stalls": "bench stalls --records 1000000 --only steady,new-class,new-field,new-index,"
    "drop-index,drop-field,drop-class,large-at-leader,hung-follower-disk,hung-leader-disk",
    "serve": "bench serve --megabytes 500",
    "routine": "bench routine",
    "scrape": "bench scrape 4",
    "clients": "python bench clients",
}

BENCH = "target/shipped/bench"
ENGINE = ROOT / "benches/engine"
HELPERS = ["tests/serve", "tests/zookeeper", "bindings/python/tests"]
PEERS = ["redis-tools", "zookeeper", "mariadb-server-core", "librocksdb-dev"]
WITHOUT_SERVERS = {
    "python",
    "python-updates",
    "python-sql",
    "writes",
    "everyday",
    "queues",
    "claims",
    "oltp",
    "tpch",
    "frames",
    "sqlite",
}
STEP_LIMIT_S = 1200


def output(*command: str | Path, folder: Path = ROOT) -> str:
    return subprocess.check_output(command, text=True, cwd=folder).strip()


def needs(step: str) -> set[str]:
    """The programs that a step starts, and its libraries `c` and `python`."""
    match STEPS[step].split():
        case ["bench", "engine", *_]:
            return {"engine"}
        case ["c", "bench"]:
            return {"c", "quorate", "bench"}
        case ["bench", "sqlite"]:
            return {"c", "quorate"}
        case ["bench", "zookeeper", *_]:
            return {"quorate", "bench"}
        case ["bench", "arbiter" | "routine" | "serve", *_]:
            return {"quorate"}
        case ["faults", *_] | ["bench", "failover", *_]:
            return {"quorate-faults"}
        case ["bench", "cluster", "apart", *_]:
            return {"bench", "quorate-faults"}
        case ["bench", "stalls", *_]:
            return {"quorate-soak"}
        case ["python", "bench", "commits"]:
            return {"python", "bench"}
        case ["python", "bench", "clients"]:
            return {"python", "quorate"}
        case ["python", *_]:
            return {"python"}
        case _:
            return {"bench"}


def build(wanted: set[str]) -> None:
    """Builds everything first, so that all steps measure the same sources.

    One command builds all of the main workspace, so no crate is compiled twice. The engine's
    comparison is built meanwhile, because a link keeps only one core busy.
    """
    cargo, commands = ["cargo", "build", "--locked"], {}
    if "engine" in wanted:
        peers = ["--no-default-features", "--features=lmdb,redb,rocksdb,sqlite,surrealmx"]
        commands[ENGINE] = [*cargo, "--release", *peers]
    libraries = wanted & {"c", "python"}
    programs = wanted - libraries - {"engine"}
    if libraries or programs:
        # The packages that are not built are named for their features, which must not vary.
        packages = [f"-pquorate-{it}" for it in ("benches", "cli", "faults", "soak", *libraries)]
        targets = [f"--bin={it}" for it in programs] + ["--lib"] * bool(libraries)
        commands[ROOT] = [*cargo, "--profile=shipped", *packages, *targets]
    environment = os.environ | {
        "CARGO_PROFILE_RELEASE_DEBUG": "false",
        "MALLOC_CONF": "thp:always,metadata_thp:always",  # huge pages for rustc
        "PYO3_BUILD_EXTENSION_MODULE": "1",
        "PYO3_PYTHON": sys.executable,
    }
    builds = [subprocess.Popen(it, cwd=folder, env=environment) for folder, it in commands.items()]
    if any([process.wait() for process in builds]):
        sys.exit("nothing was measured: the build failed")
    if "python" in wanted:
        package = Path(sysconfig.get_path("purelib"), "quorate")
        shutil.rmtree(package, ignore_errors=True)
        shutil.copytree(ROOT / "bindings/python/python/quorate", package)
        shutil.copy(ROOT / "target/shipped/lib_native.so", package / "_native.abi3.so")


def printed(*command: str | Path, folder: Path = ROOT) -> str:
    paths = [*(str(ROOT / helper) for helper in HELPERS), os.environ.get("PYTHONPATH")]
    environment = os.environ | {
        "QUORATE_BIN": str(ROOT / "target/shipped/quorate"),
        "QUORATE_PROGRAMS_ARE_BUILT": "1",
        "PYTHONPATH": os.pathsep.join(filter(None, paths)),
    }
    done = subprocess.run(
        command, text=True, cwd=folder, env=environment, capture_output=True, timeout=STEP_LIMIT_S
    )
    # A missed target of `failover` is a result, and so is a peer's failed turn: the page names it.
    has_failed = done.returncode != 0 and "MISSED" not in done.stdout
    if has_failed or re.search("left out|SKIPPED|not measured|quorate.* clients: ", done.stdout):
        raise subprocess.SubprocessError(done.stdout + done.stderr)
    # These lines show the progress, and the table repeats them.
    return re.sub(r"(?m)^.*, threads \d+: .*\n", "", done.stdout)


def measure(step: str) -> str:
    """Starts the built programs as xtask would."""
    python, benches = sys.executable, ROOT / "bindings/python/benches"
    match STEPS[step].split():
        case ["bench", "engine", "workers"]:
            return printed(ENGINE / "target/release/quorate-bench-engine", "workers")
        case ["bench", "engine", *rest]:
            printed(ENGINE / "target/release/quorate-bench-engine", *rest, folder=ENGINE)
            return (ENGINE / f"target/results/{step}.json").read_text()
        case ["c", "bench"]:
            return printed("cargo", "xtask", "c", "bench")
        case ["bench", "sqlite"] if "QUORATE_PREFIX" in os.environ:
            return printed(python, "benches/sqlite/measure.py")
        case ["bench", "sqlite"]:
            return printed("cargo", "xtask", "bench", "sqlite")
        case ["bench", "zookeeper", *rest]:
            return printed(python, "benches/zookeeper/measure.py", "--bench", BENCH, *rest)
        case ["bench", "arbiter" | "routine" | "serve" as name, *rest]:
            return printed(python, f"benches/{name}.py", *rest)
        case ["faults", *rest]:
            return printed("target/shipped/quorate-faults", *rest)
        case ["bench", "failover", *rest]:
            return printed("target/shipped/quorate-faults", "gaps", *rest)
        case ["bench", "stalls", *rest]:
            return printed("target/shipped/quorate-soak", "stalls", *rest)
        case ["python", "bench"]:
            return printed(python, benches / "compare.py")
        case ["python", "bench", "commits"]:
            return printed(python, benches / "commits.py", BENCH)
        case ["python", "bench", "clients"]:
            return printed(python, benches / "clients.py", "--command", "target/shipped/quorate")
        case ["python", "bench", name]:
            return printed(python, benches / f"{name}.py")
        case words:
            return printed(BENCH, *words[1:])


def machine() -> dict[str, str]:
    def pages(file: str) -> str:
        choices = Path("/sys/kernel/mm/transparent_hugepage", file).read_text()
        return choices.partition("[")[2].partition("]")[0]

    cpu = Path("/proc/cpuinfo").read_text()
    model = [*re.findall(r"model name\s*: (.*)", cpu), platform.machine()][0]
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    system = platform.freedesktop_os_release()["PRETTY_NAME"]
    return {
        "processor": f"{os.cpu_count()} {'virtual ' * ('hypervisor' in cpu)}cores, {model}",
        "memory": f"{memory / 2**30:.0f} GiB",
        "transparent huge pages": f"{pages('enabled')}; in tmpfs: {pages('shmem_enabled')}",
        "file system": output("findmnt", "-no", "FSTYPE", "--target", ROOT),
        "system": f"{system}, Linux {platform.release().partition('-')[0]}",
        "Rust": output("rustc", "--version").split()[1],
    }


def versions(steps: list[str]) -> dict[str, str]:
    """Some steps can be repeated without the servers of the others."""
    found = {"Python": f"{platform.python_version()}, with SQLite {sqlite3.sqlite_version}"}
    served = set(steps) - {"encryption", "indexes"}
    if steps and not served:
        return found
    if served == {"expiry"}:
        found["peers"] = output("dpkg-query", "-Wf", "redis ${source:Upstream-Version}", PEERS[0])
    elif not steps or served - WITHOUT_SERVERS:
        form = "${source:Package} ${source:Upstream-Version}, "
        peers = output("dpkg-query", "-Wf", form, *PEERS)
        found["peers"] = f"{peers} etcd {output('etcd', '--version').split()[2]}"
    return found


def main() -> None:
    parser = argparse.ArgumentParser(prog="cargo xtask bench all", description=__doc__)
    parser.add_argument("steps", nargs="*", help=f"repeat only these: {', '.join(STEPS)}")
    parser.add_argument("--no-build", action="store_true", help="use the programs built last")
    options = parser.parse_args()
    if unknown := set(options.steps) - set(STEPS):
        parser.error(f"no such step: {', '.join(sorted(unknown))}")
    here, used, stored = machine(), versions(options.steps), json.loads(MACHINE.read_text())
    if options.steps and not here.items() <= stored.items():
        parser.error(f"the other results are from another machine, so run all steps; here:\n{here}")
    if not options.no_build:
        start = time.monotonic()
        build({it for step in options.steps or STEPS for it in needs(step)})
        print(f"build: {time.monotonic() - start:.0f} s", flush=True)
    if not options.steps:
        # A step that fails must not leave an older run's figures on the page.
        for old in RESULTS.glob("*.txt"):
            old.unlink()
        MACHINE.write_text(json.dumps(stored := here | used, indent=2) + "\n")
    commit = output("git", "rev-parse", "--short", "HEAD")
    run, failed = f"{time.strftime('%Y-%m-%d %H:%M UTC', time.gmtime())}, commit {commit}", []
    run += "".join(f"; {name} {it}" for name, it in used.items() if it != stored[name])
    for step in options.steps or STEPS:
        start = time.monotonic()
        os.sync()  # or the kernel writes the last step's files during this one
        try:
            text = f"cargo xtask {STEPS[step]}\n{run}\n\n{measure(step).strip()}\n"
            (RESULTS / f"{step}.txt").write_text(text)
        except (OSError, subprocess.SubprocessError) as error:
            failed.append(step)
            print(f"{step} failed: {error}")
        print(f"{step}: {time.monotonic() - start:.0f} s", flush=True)
    if failed:
        sys.exit(f"repeat the failed steps: cargo xtask bench all {' '.join(failed)}")
    page.write()


if __name__ == "__main__":
    main()
