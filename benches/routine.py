"""Three nodes of `quorate serve` with gigabytes of data, through an operator's routine."""

import argparse
import os
import re
import shutil
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from threading import Event

from kit import Child, Word
from nodes import Node, Site
from serve import megabytes, proc
from servers import quorate_command

ROW_BYTES = 500
BATCH = 5_000
#: The measure of the others. After a new disk, the node has hardly any log of its own to replay.
PLAIN = "a plain restart"
TABLES = [
    "CREATE TABLE orders (id INTEGER PRIMARY KEY, customer INTEGER, details TEXT)",
    "CREATE INDEX by_customer ON orders (customer)",
    "CREATE TABLE beats (number INTEGER)",
    "INSERT INTO beats VALUES (0)",
]


@dataclass
class Return:
    seconds: float
    peak_mb: float
    longest_commit_s: float
    snapshots: int


def write_file(path: Path, rows: int) -> None:
    with path.open("w") as file:
        file.write("id,customer,details\n")
        for row in range(rows):
            file.write(f"{row},{row * 7919 % 50_000},row {os.urandom(240).hex()}\n")


def transfer(site: Site, *words: Word) -> None:
    began, peak_mb = time.monotonic(), 0.0
    with Child(quorate_command(), *words, env=site.environment) as command:
        while command.poll() is None:
            peak_mb = max(peak_mb, megabytes(Path(f"/proc/{command.pid}"), "VmHWM"))
            time.sleep(0.02)
    assert command.returncode == 0
    print(f"| `quorate {words[0]}` | {time.monotonic() - began:.1f} | {peak_mb:.0f} |", flush=True)


def longest_commit_s(site: Site, is_done: Event) -> float:
    longest = 0.0
    with Child(quorate_command(), "query", "--csv", env=site.environment) as shell:
        assert shell.ask("SELECT 1 AS up;") == "up" and shell.hear() == "1"
        while not is_done.wait(0.005):
            began = time.monotonic()
            assert shell.ask("UPDATE beats SET number = number + 1 RETURNING number;") == "number"
            shell.hear()
            longest = max(longest, time.monotonic() - began)
    return longest


def snapshots(site: Site, node: Node) -> int:
    status = site.attempt("status", "--json", "--node", node.address).stdout
    found = re.search(r'"images_installed": *(\d+)', status)
    assert found, status
    return int(found[1])


def await_beat(site: Site, node: Node, beat: int) -> None:
    """Waits until the node itself has the commit of this beat."""
    while True:
        assert node.process and node.process.poll() is None, node.logged()[-3000:]
        time.sleep(0.1)
        try:
            if node.get("/ready")[0] != 200:
                continue
        except OSError:
            continue
        query = f"SELECT count(*) FROM beats WHERE number >= {beat}"
        if site.attempt("query", "--node", node.address, "--csv", query).stdout.endswith("\n1\n"):
            return


def bring_back(site: Site, node: Node, meanwhile: Callable[[], object]) -> Return:
    node.kill()
    meanwhile()
    raised = site.quorate("query", "--csv", "UPDATE beats SET number = number + 1 RETURNING number")
    is_done = Event()
    with ThreadPoolExecutor() as pool:
        commits = pool.submit(longest_commit_s, site, is_done)
        began = time.monotonic()
        try:
            node.start()
            await_beat(site, node, int(raised.split()[1]))
        finally:
            is_done.set()
        seconds = time.monotonic() - began
    peak_mb = megabytes(proc(node), "VmHWM")
    return Return(seconds, peak_mb, commits.result(), snapshots(site, node))


def rewrite(site: Site, rows: int) -> None:
    update = "UPDATE orders SET details = hex(randomblob(242)) WHERE id BETWEEN {} AND {}"
    site.quorate("query", *(update.format(at, at + BATCH - 1) for at in range(0, rows, BATCH)))


def measure(site: Site, rows: int) -> None:
    away = site.cluster()[2]
    site.quorate("query", *TABLES)
    file = site.folder / "orders.csv"
    write_file(file, rows)
    size_bytes = file.stat().st_size
    print(f"| {size_bytes / 1e6:.0f} MB of CSV | seconds | MB of the command |\n|{' --- |' * 3}")
    transfer(site, "import", file)
    transfer(site, "export", "orders", file, "--force")
    assert file.stat().st_size == size_bytes
    file.unlink()
    absences: dict[str, Callable[[], object]] = {
        "a restart after the import": lambda: None,
        "its disk is replaced": lambda: shutil.rmtree(away.folder),
        PLAIN: lambda: None,
        "it missed 5 %": lambda: rewrite(site, rows // 20),
        "it missed 30 %": lambda: rewrite(site, rows * 3 // 10),
    }
    returns = {name: bring_back(site, away, meanwhile) for name, meanwhile in absences.items()}
    columns = "seconds | ÷ restart | memory ÷ restart | snapshots | longest commit, s"
    print(f"\n| a node returns | {columns} |\n|{' --- |' * 6}")
    plain = returns[PLAIN]
    for name, back in returns.items():
        times = f"{back.seconds:.1f} | {back.seconds / plain.seconds:.1f}"
        others = f"{back.peak_mb / plain.peak_mb:.1f} | {back.snapshots}"
        print(f"| {name} | {times} | {others} | {back.longest_commit_s:.2f} |", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=2000, help="the size of the data")
    rows = parser.parse_args().megabytes * 1_000_000 // ROW_BYTES
    with tempfile.TemporaryDirectory() as folder:
        site = Site(Path(folder))
        try:
            measure(site, rows)
        finally:
            for node in site.nodes:
                node.kill()


if __name__ == "__main__":
    main()
