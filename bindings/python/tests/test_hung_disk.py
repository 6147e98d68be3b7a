"""A node whose syncs do not return: it goes on committing, and every status names its disk."""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path

import pytest
import quorate
from kit import Child, free_addresses, in_parallel, run, when
from quorate.status import Status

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


def names_the_disk(status: Status) -> bool:
    texts = [problem["text"] for problem in status["problems"]]
    words = "node 2 cannot write to disk: a write or fsync is overdue"
    is_named = any(words in text for text in texts)
    return is_named and status["can_lose"] == 0


@pytest.mark.skipif(sys.platform != "linux" or not shutil.which("cc"), reason="needs LD_PRELOAD")
def test_a_node_commits_while_its_disk_hangs_and_counts_as_lost(tmp_path: Path) -> None:
    library, gate, addresses = tmp_path / "gate.so", tmp_path / "closed", free_addresses(3)
    run("cc", "-shared", "-fPIC", "-xc", "-", "-o", library, input=GATE, check=True)

    def open_node(node: int) -> quorate.Database:
        cluster = quorate.Cluster(node, addresses, secret=SECRET)
        return quorate.open("notes", SCHEMA, cluster=cluster, durable=tmp_path / str(node))

    variables = {**os.environ, "LD_PRELOAD": str(library), "CLOSED_GATE": str(gate)}
    with Child.python("-c", THIRD_NODE, tmp_path / "2", *addresses, env=variables) as third:
        first, second = in_parallel(open_node, [0, 1])
        assert third.ask() == "committed"
        gate.touch()
        assert third.ask() == "committed"
        when(first.status, names_the_disk)
        assert third.ask() == "committed"
        gate.unlink()
        when(first.status, lambda status: status["can_lose"] == 1 and not status["problems"])
    in_parallel(quorate.Database.close, [first, second])
