"""The servers that benchmarks start on loopback: three nodes of ``quorate serve``, and Redis."""

from __future__ import annotations

import argparse
import contextlib
import os
import resource
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Self

import quorate

sys.path.append(str(Path(__file__).parents[1] / "tests"))

from kit import Child, Served, free_addresses, free_port, until


@contextlib.contextmanager
def redis_server(*more: str) -> Iterator[int]:
    """Gives its port. ``more`` are further options."""
    port = free_port()
    # Debian's redis-tools has the server under another name.
    program = shutil.which("redis-server") or shutil.which("redis-check-rdb")
    if program is None:
        raise FileNotFoundError("redis-server")
    with tempfile.TemporaryDirectory() as folder:
        options = ["--port", str(port), "--save", "", "--bind", "127.0.0.1", "--dir", folder, *more]
        with Child("redis-server", *options, executable=program, stdout=subprocess.DEVNULL):
            until(lambda: socket.create_connection(("127.0.0.1", port)), despite=OSError).close()
            yield port


#: The command ``quorate``; the package's own unless ``prepare`` is given another.
COMMAND = [sys.executable, "-m", "quorate"]


def prepare(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """Reads the arguments, with ``--command``, and allows as many descriptors as it can."""
    parser.add_argument("--command", type=os.path.abspath, help="the program quorate")
    given = parser.parse_args()
    if given.command:
        COMMAND[:] = [given.command]
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    return given


class ServedNodes(contextlib.ExitStack[None]):
    """Three nodes with default settings. Workers attach to node 0 as ``node0``, and so on.

    ``route`` gives the address by which the other nodes reach a node that listens at an address.
    """

    def __init__(self, schema: str, *flags: str, route: Callable[[str], str] = str) -> None:
        super().__init__()
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.addresses = free_addresses(3)
        self.secret = os.urandom(16).hex()
        self.secret_file = self.folder / "secret"
        self.secret_file.touch(0o600)
        self.secret_file.write_text(self.secret)
        (self.folder / "schema").write_text(schema)
        os.environ["QUORATE_SHARE_DIR"] = str(self.folder / "share")
        self._flags = ["--nodes", ",".join(map(route, self.addresses)), *flags]
        self.processes: dict[int, Served] = {}

    def __enter__(self) -> Self:
        try:
            for node in range(3):
                self.start(node)
            for node in range(3):
                self.await_node(node)
        except BaseException:
            self.close()
            raise
        return self

    def start(self, node: int) -> None:
        words = ["serve", "--folder", f"data{node}", "--schema", "schema", "--share", f"node{node}"]
        words += ["--node-id", str(node), "--listen", self.addresses[node]]
        words += ["--secret-file", "secret", *self._flags]
        served = Served(*COMMAND, *words, log=self.folder / f"node{node}.log", cwd=self.folder)
        self.processes[node] = self.enter_context(served)

    def await_node(self, node: int) -> None:
        """Waits until its workers get fresh data."""

        def is_fresh() -> bool:
            with quorate.attach(f"node{node}") as worker:
                worker.transaction(write=False, freshness="linearizable").rollback()
            return True

        self.processes[node].wait_until(is_fresh, f"node {node}", despite=quorate.Error)

    def restart(self, node: int, by: signal.Signals = signal.SIGTERM, pause: float = 0) -> None:
        self.processes[node].end(by)
        time.sleep(pause)
        self.start(node)
        self.await_node(node)

    def leader(self) -> int:
        with quorate.attach("node0") as worker:
            status = until(worker.status, "the status")
        assert status["leader"] is not None
        return status["leader"]
