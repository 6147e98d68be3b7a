"""Two nodes that survive the death of either, with a file on a shared disk as their tie-breaker.

Start it twice, with a folder that both reach. Then kill either one, and start it again:

    python samples/shared_disk.py 0 127.0.0.1:2010,127.0.0.1:2011 /mnt/shared
    python samples/shared_disk.py 1 127.0.0.1:2010,127.0.0.1:2011 /mnt/shared

Between machines the file system must keep locks, and must not answer from a cache: mount NFS with
``noac,lookupcache=none``. Never restore the file from a backup.
"""

from __future__ import annotations

import fcntl
import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import quorate

SCHEMA = "declare database ticks; class Tick { unsigned<4> node; list; };"


class FileTieBreaker:
    """A register in one file. A node that hangs while it holds the lock holds up the other."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def read(self) -> bytes:
        with self._locked():
            return self._content()

    def compare_and_swap(self, expected: bytes, new: bytes) -> bool:
        with self._locked():
            if self._content() != expected:
                return False
            # After a crash the file has the old content or the new one, and never a mix.
            draft = Path(f"{self._path}.new")
            with draft.open("wb") as file:
                file.write(new)
                file.flush()
                os.fsync(file.fileno())
            draft.replace(self._path)
            return True

    def _content(self) -> bytes:
        try:
            return self._path.read_bytes()
        except FileNotFoundError:
            return b""

    @contextmanager
    def _locked(self) -> Iterator[None]:
        # The lock has a file of its own, because the register's is replaced.
        with open(f"{self._path}.lock", "ab") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield
            # Also after a read: a writer may have died before this step, and a power cut would
            # then take back what the reader has seen.
            folder = os.open(self._path.parent, os.O_RDONLY)
            try:
                os.fsync(folder)
            finally:
                os.close(folder)


def main(node: int, addresses: list[str], shared: Path) -> None:
    tie_breaker = FileTieBreaker(shared / "ticks.arbiter")
    cluster = quorate.Cluster(node, addresses, secret=True, arbiter=tie_breaker)
    with quorate.open("ticks", SCHEMA, cluster=cluster, folder=f"ticks-{node}") as db:
        while status := db.status():
            try:
                db.run(lambda tx: tx.Tick.insert(node=node))
            except quorate.CommitError as error:
                print(error, flush=True)
            else:
                problems = [problem["kind"] for problem in status["problems"]]
                print(f"committed; can lose {status['can_lose']}; problems: {problems}", flush=True)
            time.sleep(0.2)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2].split(","), Path(sys.argv[3]))
