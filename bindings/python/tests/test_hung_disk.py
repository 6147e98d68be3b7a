"""A node whose syncs do not return: it goes on committing, and every status names its disk."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import quorate

SCHEMA = "declare database notes; class Note { int4 number; list; };"
SECRET = "a secret of three test nodes"

GATE = """
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
static int gated(long call, int file) {
    while (access(getenv("CLOSED_GATE"), F_OK) == 0) usleep(10000);
    return syscall(call, file);
}
int fsync(int file) { return gated(SYS_fsync, file); }
int fdatasync(int file) { return gated(SYS_fdatasync, file); }
"""

# Commits a hundred times for each line of its input.
THIRD_NODE = f"""
import sys, quorate
cluster = quorate.Cluster(2, sys.argv[2:], secret={SECRET!r}, commit_limit_ms=60_000)
db = quorate.open("notes", {SCHEMA!r}, cluster=cluster, durable=sys.argv[1])
for line in sys.stdin:
    for number in range(100):
        db.run(lambda tx: tx.Note.insert(number=number))
    print("committed", flush=True)
"""


def free_addresses() -> list[str]:
    servers = [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]
    addresses = [f"127.0.0.1:{server.getsockname()[1]}" for server in servers]
    for server in servers:
        server.close()
    return addresses


def wait_until(db: quorate.Database, holds: Callable[[dict[str, Any]], bool]) -> None:
    end = time.monotonic() + 60
    while not holds(status := db.status() or {}):
        assert time.monotonic() < end, status
        time.sleep(0.05)


def names_the_disk(status: dict[str, Any]) -> bool:
    texts = [problem["text"] for problem in status["problems"]]
    is_named = any("node 2 stores nothing: a write or sync is overdue" in text for text in texts)
    return is_named and status["can_lose"] == 0


@pytest.mark.skipif(sys.platform != "linux" or not shutil.which("cc"), reason="needs LD_PRELOAD")
def test_a_node_commits_while_its_disk_hangs_and_counts_as_lost(tmp_path: Path) -> None:
    library, gate, addresses = tmp_path / "gate.so", tmp_path / "closed", free_addresses()
    compile_gate = ["cc", "-shared", "-fPIC", "-xc", "-", "-o", str(library)]
    subprocess.run(compile_gate, input=GATE, text=True, check=True)

    def open_node(node: int) -> quorate.Database:
        cluster = quorate.Cluster(node, addresses, secret=SECRET)
        return quorate.open("notes", SCHEMA, cluster=cluster, durable=tmp_path / str(node))

    command = [sys.executable, "-c", THIRD_NODE, str(tmp_path / "2"), *addresses]
    variables = {**os.environ, "LD_PRELOAD": str(library), "CLOSED_GATE": str(gate)}
    pipe = subprocess.PIPE
    with subprocess.Popen(command, env=variables, stdin=pipe, stdout=pipe, text=True) as third:

        def commit_there() -> None:
            assert third.stdin and third.stdout
            print(file=third.stdin, flush=True)
            assert third.stdout.readline() == "committed\n"

        try:
            with ThreadPoolExecutor(2) as threads:
                first, second = threads.map(open_node, [0, 1])
            commit_there()
            gate.touch()
            commit_there()
            wait_until(first, names_the_disk)
            commit_there()
            gate.unlink()
            wait_until(first, lambda status: status["can_lose"] == 1 and not status["problems"])
        finally:
            third.kill()
    with ThreadPoolExecutor(2) as threads:
        list(threads.map(quorate.Database.close, [first, second]))
