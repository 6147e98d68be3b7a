"""A program that gives SIGPIPE its default, as every C program has it, outlives its peers."""

from __future__ import annotations

import signal
import threading
from contextlib import ExitStack
from pathlib import Path

from kit import Child, run_python

PROLOGUE = """
import os, signal, socket, sys, threading
import quorate
signal.signal(signal.SIGPIPE, signal.SIG_DFL)
SCHEMA = "declare database d; class A { int8 n; list; };"
"""

#: Commits without pause, and answers each line of its input after a commit of its own.
NODE = """
me, folder = int(sys.argv[1]), sys.argv[2]
nodes = [f"unix:{folder}/{n}" for n in range(3)]
db = quorate.open("d", SCHEMA, cluster=quorate.Cluster(me, nodes))

def commit():
    while True:
        try:
            return db.run(lambda tx: tx.A.insert(n=me) and None)
        except quorate.Error:
            threading.Event().wait(0.01)

def work():
    while True:
        commit()

threading.Thread(target=work, daemon=True).start()
for _ in sys.stdin:
    commit()
    print("alive", flush=True)
os._exit(0)
"""

WORKER = """
import contextlib
from quorate import exdb
exdb.init_runtime(tmgr="mursiw", is_shm=True)
name, (ready, tell) = f"pipe{os.getpid()}", os.pipe()
if (owner := os.fork()) == 0:
    exdb.open_database(name, exdb.load_dictionary(SCHEMA))
    os.close(tell)
    signal.alarm(60)
    signal.pause()
os.close(tell)
os.read(ready, 1)
with exdb.connect(name) as con:
    con.startTransaction()
    os.kill(owner, signal.SIGKILL)
    os.wait()
    with contextlib.suppress(exdb.ClosedError):
        con.releaseAllEvents()  # asks the dead owner, unless its end was noticed already
    for use in (con.commit, con.releaseAllEvents):
        try:
            use()
        except exdb.ClosedError:
            print("refused")
"""

#: The client shuts its input down, so that the server's first reply meets a closed socket.
PYRO = """
import Pyro5.api
from quorate import naming
db = quorate.open("d", SCHEMA, coordination=True)
with naming.serve(db, unixsocket=sys.argv[1], broadcast=False) as server:
    with Pyro5.api.Proxy(server.uri) as deaf:
        deaf.count()
        deaf._pyroConnection.sock.shutdown(socket.SHUT_RD)
        with deaf._pyroConnection.sock.dup() as kept:
            try:
                deaf.count()
            except Pyro5.errors.CommunicationError:
                pass
            with Pyro5.api.Proxy(server.uri) as other:
                print(other.count())
"""


def output(program: str, *arguments: str) -> str:
    done = run_python("-c", PROLOGUE + program, *arguments, input="")
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_nodes_outlive_a_killed_node(tmp_path: Path) -> None:
    def start(me: int) -> Child:
        return ending.enter_context(Child.python("-c", PROLOGUE + NODE, me, tmp_path))

    def expect_commits() -> None:
        for node in nodes:
            assert node.ask() == "alive", [it.poll() for it in nodes]

    def kill_all() -> None:
        for node in nodes:
            node.kill()

    with ExitStack() as ending:
        watchdog = threading.Timer(200, kill_all)
        ending.callback(watchdog.cancel)
        nodes = [start(me) for me in range(3)]
        watchdog.start()
        expect_commits()
        for victim in (0, 1, 2, 0, 1, 2):
            # The pause puts the death between a node's poll and its write.
            for node in nodes:
                node.send_signal(signal.SIGSTOP)
            nodes[victim].kill()
            nodes[victim].wait()
            for node in nodes:
                node.send_signal(signal.SIGCONT)
            nodes[victim] = start(victim)
            expect_commits()


def test_a_process_outlives_the_one_that_shares_its_database() -> None:
    assert output(WORKER) == "refused\n" * 2


def test_a_name_server_outlives_its_client(tmp_path: Path) -> None:
    assert output(PYRO, str(tmp_path / "names")) == "1\n"
