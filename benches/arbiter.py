"""What `quorate arbiter` takes for many pairs, with a secret and with TLS.

Each node has a connection and reads once a second. One pair in ten has a lone node, which swaps.
"""

import argparse
import os
import resource
import statistics
import tempfile
import time
from pathlib import Path

from arbiters import Arbiter, Caller
from nodes import Site
from serve import megabytes, proc, processor_s

SECRET = b"the secret of the nodes"


def record(pair: int, beat: int) -> str:
    alone = f"1@{pair:032x}" if beat else "nobody"
    ids = f"cluster={pair:032x} epoch=0.0 register={pair:032x}"
    return f"quorate-pair {ids} generation=3.17 alone={alone} beat={beat}"


def read_all(nodes: list[Caller]) -> None:
    for number, node in enumerate(nodes):
        assert node.read(number // 2)


def evict_executable() -> None:
    """As after a reboot. The kernel maps a file that was just written in large pieces, and counts
    them as resident whether they are used or not."""
    with open(os.environ["QUORATE_BIN"], "rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def measure(site: Site, way: str, pairs: int, seconds: int) -> None:
    evict_executable()
    arbiter = Arbiter(site)
    arbiter.start(*(["--tls", "certs"] if way == "TLS" else ["--secret-file", "secret"]))
    arbiter.wait_until_ready()
    idle = megabytes(proc(arbiter), "VmRSS")
    secret, certs = (b"", site.folder / "certs") if way == "TLS" else (SECRET, None)
    nodes: list[Caller] = []
    for pair in range(pairs):
        nodes += [Caller(arbiter.address, secret, certs) for _ in range(2)]
        assert nodes[-1].swap(pair, "", record(pair, 0)) == record(pair, 0)
        if pair % 100 == 99:  # on a slow machine the first would be closed as silent
            read_all(nodes)
    before, began, waits = processor_s(arbiter), time.monotonic(), []
    for beat in range(seconds):
        read_all(nodes)
        lone, asked_at = range(0, pairs, 10), time.monotonic()
        for pair in lone:
            nodes[2 * pair].ask(pair, record(pair, beat), record(pair, beat + 1))
        for pair in lone:
            assert nodes[2 * pair].answer() == record(pair, beat + 1)
        waits.append(time.monotonic() - asked_at)
        assert arbiter.get("/metrics")[0] == arbiter.get("/status.json")[0] == 200
        time.sleep(max(0, began + beat + 1 - time.monotonic()))
    share = (processor_s(arbiter) - before) / (time.monotonic() - began)
    peak, own = (megabytes(proc(arbiter), field) for field in ("VmHWM", "RssAnon"))
    wait_ms = statistics.median(waits) * 1000
    print(f"| {way} | {idle:.1f} | {peak:.1f} | {own:.1f} | {share:.1%} | {wait_ms:.0f} |")
    for node in nodes:
        node.close()
    arbiter.stop()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--pairs", type=int, default=1000)
    parser.add_argument("--quick", action="store_true", help="3 seconds each instead of 20")
    options = parser.parse_args()
    _, files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    columns = "MB idle | MB at the peak | MB not from files | of a core | ms for a second's swaps"
    print(f"| {options.pairs} pairs | {columns} |\n|{' --- |' * 6}")
    with tempfile.TemporaryDirectory() as folder:
        site = Site(Path(folder))
        (site.folder / "secret").write_bytes(SECRET)
        for words in ["ca"], ["node", "0"], ["arbiter"]:
            site.quorate("cert", words[0], "certs", *words[1:])
        for way in "secret", "TLS":
            measure(site, way, options.pairs, 3 if options.quick else 20)


if __name__ == "__main__":
    main()
