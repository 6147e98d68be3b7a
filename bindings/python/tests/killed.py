"""The program of test_forks.py: it keeps an item on disk, gets a worker, and waits to be killed."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

import quorate
from conftest import SCHEMA
from quorate import exdb


def numbers(place: str, folder: str, address: str) -> list[int]:
    """Opens the data, adds a line, and gives the numbers of all that are there."""
    if place == "exdb":
        exdb.init_runtime(is_disk=True)
        faces = exdb.open_database("kept", exdb.load_dictionary(SCHEMA), True, disk_path=folder)
        con = faces.connect()
        con.startTransaction()
        con.new("Line").text = str(len(list(con.cursor("Line"))))
        lines = [int(line.text) for line in con.cursor("Line")]
        con.commit()
        KEPT.append((faces, con))
        return lines
    cluster = quorate.Cluster(0, [address]) if place == "node" else None
    db = quorate.open("kept", SCHEMA, durable=folder, cluster=cluster)
    with db.transaction() as tx:
        tx.Line.insert(text=str(len(tx.Line)))
        lines = [int(line.text) for line in tx.Line]
    KEPT.append(db)
    return lines


#: Objects that stay open until the process ends.
KEPT: list[object] = []


def start(worker: str) -> int:
    """A process that outlives this one; its id."""
    if worker == "pool":
        KEPT.append(pool := ProcessPoolExecutor(1, get_context("fork")))
        return pool.submit(os.getpid).result()
    if worker == "program":
        sleeps = ["sleep", "60"]
        KEPT.append(child := subprocess.Popen(sleeps, close_fds=False, stdout=subprocess.DEVNULL))
        return child.pid
    forked = os.fork()
    if forked == 0:
        time.sleep(60)
        os._exit(0)
    return forked


if __name__ == "__main__":
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    place, worker, folder, address = sys.argv[1:]
    print(*numbers(place, folder, address), flush=True)
    if worker != "none":
        print(start(worker), flush=True)
        time.sleep(60)
