"""Registries in real processes that are killed, paused and forked."""

from __future__ import annotations

import json
import signal
from contextlib import suppress
from pathlib import Path

from kit import LIMIT, Child, Word, free_addresses, until
from quorate import zookeeper as zk
from quorate.registry import NoConnection
from registry_rig import SCHEMA, Rig, owner, stored

#: Registers its name, and publishes the names that its watcher shows.
SERVICE = """
import contextlib, sys
from quorate.registry import KazooServiceRegistry, NoConnection

address, name, cachefile = sys.argv[1:]
nd = KazooServiceRegistry(server=address, timeout=0.6, lazy=True, cachefile=cachefile)

def register(path, data=None):
    with contextlib.suppress(NoConnection):
        nd.set_node(path, data)

register(f"/web/{name}")
nd.get(f"/web/{name}")
nd.get("/web", lambda found: register(f"/views/{name}", {"sees": found["children"]}))
sys.stdin.read()
"""

SERVER = """
import sys, quorate

db = quorate.open("shop", sys.argv[1], coordination={"heartbeat": 0.05})
db.serve_zookeeper(sys.argv[2], min_session_timeout_ms=100)
sys.stdin.read()
"""

FORKS = """
import os, sys, threading, quorate
from quorate.registry import KazooServiceRegistry, NoConnection

nd = KazooServiceRegistry(server=sys.argv[2], timeout=60)
db = quorate.open("own", sys.argv[1], coordination=True)
local = KazooServiceRegistry(db, timeout=60)
local.set_data("/known", "before")
local.get("/known")
changed = threading.Event()
nd.get("/news", lambda found: found["stat"] and changed.set())
nd.set_node("/web/a")
nd.set_data("/config", "first")
assert nd.acquire_lock("/job")
before = nd.get("/web/a")["stat"]

if os.fork() == 0:
    sys.exit()
assert os.wait()[1] == 0

if os.fork() == 0:
    assert not nd.get_lock("/job").status() and not nd.acquire_lock("/job", wait=0)
    nd.release_lock("/job")
    nd.rebuild()
    nd.set_node("/web/child")
    assert local.get("/known")["data"]["string_value"] == "before"
    try:
        local.set_node("/a")
    except NoConnection as error:
        sys.exit("forked child" not in str(error))
    sys.exit(1)
assert os.wait()[1] == 0
assert nd._zk.exists("/web/a") == before and nd._zk.get_children("/web") == ["a"]
assert nd._zk.get_children("/job") and nd._zk.exists("/config").version == 0

if os.fork() == 0:
    nd.get("/news")
    nd.set_node("/web/a")
    print(os.getpid(), flush=True)
    print(changed.wait(60), flush=True)
    sys.stdin.read()
"""

#: The parent takes itself out of service, while its child only reads.
DRAINS = """
import os, sys
from quorate.registry import KazooServiceRegistry

nd = KazooServiceRegistry(server=sys.argv[1], timeout=60)
nd.set_node("/web/a")
nd.set_data("/config", "first")
(from_child, to_parent), (from_parent, to_child) = os.pipe(), os.pipe()
if os.fork() == 0:
    nd.get("/other")
    os.write(to_parent, b".")
    os.read(from_parent, 1)
    nd.rebuild()
    followed = [it.location for it in nd._zk.followers()]
    sys.exit(0 if followed == ["/other"] and not nd._zk.exists("/web/a") else str(followed))
os.read(from_child, 1)
nd.unset("/web/a")
os.write(to_child, b".")
sys.exit(os.wait()[1] != 0)
"""


def start(rig: Rig, program: str, *arguments: Word) -> Child:
    return rig.enter_context(Child.python("-Wignore", "-c", program, *arguments))


def all_agree(tree: zk.Session, names: str) -> None:
    """Waits until exactly these services are registered, and each one sees them all."""

    def is_agreed() -> bool:
        views = [stored(tree, f"/views/{name}", "sees") for name in names]
        return views == [list(names)] * len(names) and sorted(tree.get_children("/web")) == views[0]

    until(is_agreed)


def test_services_heal_after_pauses_and_kills(rig: Rig, tmp_path: Path) -> None:
    cachefile = tmp_path / "cache"
    services = {name: start(rig, SERVICE, rig.address, name, cachefile) for name in "abc"}
    all_agree(rig.tree, "abc")
    services["a"].send_signal(signal.SIGSTOP)
    services["b"].kill()
    all_agree(rig.tree, "c")
    services["a"].send_signal(signal.SIGCONT)
    all_agree(rig.tree, "ac")
    # The successor starts while the znode of its killed predecessor may still exist.
    successor = start(rig, SERVICE, rig.address, "c", cachefile)
    services["c"].kill()
    until(
        lambda: not rig.tree.exists("/web/b") and stored(rig.tree, "/web/c", "pid") == successor.pid
    )
    services["a"].communicate(timeout=LIMIT)
    assert services["a"].returncode == 0
    all_agree(rig.tree, "c")
    assert "/web" in json.loads(cachefile.read_text())


def test_a_standby_process_takes_over_a_path(rig: Rig, tmp_path: Path) -> None:
    twins = [start(rig, SERVICE, rig.address, "a", tmp_path / "cache") for _ in range(2)]
    all_agree(rig.tree, "a")
    for paused, other in (twins, reversed(twins)):
        paused.send_signal(signal.SIGSTOP)
        other.send_signal(signal.SIGCONT)
        until(lambda pid=other.pid: stored(rig.tree, "/web/a", "pid") == pid)  # type: ignore[misc]


def test_a_registry_heals_after_its_server_is_paused_and_killed(rig: Rig) -> None:
    address = free_addresses(1)[0]
    server = start(rig, SERVER, SCHEMA, address)
    nd = rig.registry(address, timeout=0.5, lazy=True)
    with suppress(NoConnection):
        nd.set_node("/web/a")

    def next_owner(former: int | None) -> int | None:
        with zk.connect(address, timeout=LIMIT, request_limit=LIMIT) as tree:
            until(lambda: owner(tree, "/web/a") not in (None, former))
            return owner(tree, "/web/a")

    first = next_owner(None)
    session = nd._zk._run and nd._zk._run.session
    server.send_signal(signal.SIGSTOP)
    until(lambda: session and session.state == "LOST")
    server.send_signal(signal.SIGCONT)
    second = next_owner(first)
    server.kill()
    server.wait()
    start(rig, SERVER, SCHEMA, address)
    next_owner(second)


def test_a_forked_child_has_its_own_session_and_stands_by_for_a_path_that_it_sets(rig: Rig) -> None:
    parent = start(rig, FORKS, SCHEMA, rig.address)
    assert parent.stdin and parent.stdout
    child = int(parent.stdout.readline())
    assert parent.wait(LIMIT) == 0
    until(lambda: stored(rig.tree, "/web/a", "pid") == child)
    assert rig.tree.get_children("/job") == []
    rig.tree.create("/news")
    assert parent.stdout.readline() == "True\n"
    parent.stdin.close()
    assert parent.stdout.read() == "" and rig.tree.exists("/web/a") is None


def test_a_forked_child_leaves_its_parents_registrations_alone(rig: Rig) -> None:
    assert start(rig, DRAINS, rig.address).wait(LIMIT) == 0
