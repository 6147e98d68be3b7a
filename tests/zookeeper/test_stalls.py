"""Quorate and ZooKeeper sit out the same stalls of servers and disks, and end the same sessions."""

import os
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from kit import until
from servers import Ensemble, Kind, Server
from wire import EPHEMERAL, OPEN, SEQUENTIAL, Client

# The default is longer than the 3 s for which a cluster keeps a silent link by itself.
STALL = float(os.environ.get("ZK_STALL", 4))
EPHEMERALS = int(os.environ.get("ZK_EPHEMERALS", 2500))
SHORT_MS = 3000
# With ticks of 500 ms, the limit is three times the stall.
SETTINGS = {"syncLimit": int(6 * STALL)}

# Preloaded into a server. Each sync adds a byte to the file $DISK/syncs, and then waits for as
# long as the file $DISK/hangs exists.
SLOW_DISK = b"""
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_by(long call, int fd) {
    char path[4096];
    snprintf(path, sizeof path, "%s/syncs", getenv("DISK"));
    int tally = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    if (tally < 0 || write(tally, ".", 1) != 1) abort();
    close(tally);
    snprintf(path, sizeof path, "%s/hangs", getenv("DISK"));
    while (access(path, F_OK) == 0) usleep(10000);
    return syscall(call, fd);
}

int fsync(int fd) { return sync_by(SYS_fsync, fd); }

int fdatasync(int fd) { return sync_by(SYS_fdatasync, fd); }
"""


@contextmanager
def paused(servers: Sequence[Server]) -> Iterator[None]:
    for server in servers:
        server.pause()
    try:
        yield
    finally:
        for server in servers:
            server.resume()


@contextmanager
def hanging_disks(servers: Sequence[Server]) -> Iterator[None]:
    for server in servers:
        (server.folder / "hangs").touch()
    try:
        yield
    finally:
        for server in servers:
            (server.folder / "hangs").unlink()


def followers(ensemble: Ensemble) -> list[Server]:
    leader = ensemble.leader()
    return [server for server in ensemble.servers if server is not leader]


def ping(clients: Sequence[Client], seconds: float) -> None:
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        for client in clients:
            client.ok("ping")
        time.sleep(0.2)


def exists(client: Client, path: str) -> bool:
    client.ok("sync", path)
    return client.call("exists", path, False).code == 0


def idle_sessions_write_nothing(ensemble: Ensemble) -> None:
    def syncs() -> list[int]:
        return [(server.folder / "syncs").stat().st_size for server in ensemble.servers]

    def is_quiet() -> bool:
        before = syncs()
        ping(clients, 1.5)
        return syncs() == before

    with ExitStack() as stack:
        clients = [stack.enter_context(Client(server.address)) for server in ensemble.servers]
        until(is_quiet, "disks without a sync", seconds=30)


def stalls_close_no_connection(ensemble: Ensemble) -> None:
    """Each server has an idle client and one that waits for a write. The servers that run have a
    client too whose session is shorter than the stall."""
    for name, stall, victims, seconds in [
        ("followers", paused, followers, STALL),
        ("leader", paused, lambda ensemble: [ensemble.leader()], STALL),
        ("follower", paused, lambda ensemble: followers(ensemble)[:1], STALL),
        # This one is also longer than the 5 s that a commit has by default.
        ("disks", hanging_disks, lambda ensemble: ensemble.servers, 1.5 * STALL),
    ]:
        stalled = victims(ensemble)
        with ExitStack() as stack:
            idle = [stack.enter_context(Client(it.address)) for it in ensemble.servers]
            writers = [stack.enter_context(Client(it.address)) for it in ensemble.servers]
            hosts = [it for it in ensemble.servers if stall is hanging_disks or it not in stalled]
            # ZooKeeper's leader may end short sessions when it wakes.
            if name == "leader" and ensemble.servers[0].kind == "zookeeper":
                hosts = []
            # Without a majority, Quorate gives up a client before its session can end elsewhere.
            if name == "followers" and ensemble.servers[0].kind == "quorate":
                hosts = []
            short = [stack.enter_context(Client(it.address, SHORT_MS)) for it in hosts]
            ping(short, 0.5)
            with stall(stalled):
                for writer in writers:
                    writer.send([("create", f"/{name}-", b"", OPEN, SEQUENTIAL)])
                ping(short, seconds)
            ping(short, 1)
            assert [writer.reply().code for writer in writers] == [0, 0, 0], name
            for client in [*short, *idle]:
                client.ok("sync", "/")
            children = idle[0].ok("getChildren", "/", False)
            assert sum(child.startswith(f"{name}-") for child in children) == 3, name


def a_dead_session_ends_among_hiccups(ensemble: Ensemble) -> None:
    """The leader never runs for a whole timeout."""

    def has_ended() -> bool:
        with paused([ensemble.leader()]):
            time.sleep(0.8)
        time.sleep(0.5)
        return not exists(observer, "/dead")

    with Client(ensemble.servers[0].address) as observer:
        with Client(ensemble.servers[1].address, SHORT_MS) as holder:
            holder.ok("create", "/dead", b"", OPEN, EPHEMERAL)
        until(has_ended, "the end of the dead session", seconds=40)


def a_large_session_ends_before_its_close_is_answered(ensemble: Ensemble) -> None:
    address = followers(ensemble)[0].address
    with Client(address) as large, Client(address) as other:
        other.ok("create", "/large", b"", OPEN, 0)
        creates = [("create", f"/large/{it}", b"", OPEN, EPHEMERAL) for it in range(EPHEMERALS)]
        for first in range(0, EPHEMERALS, 500):
            large.ok("multi", creates[first : first + 500])
        large.send([("closeSession",)])
        other.ok("setData", "/large", b"", -1)
        assert large.reply().code == 0
        stat = other.ok("exists", "/large", False)
        assert (stat.children, stat.cversion) == (0, 2 * EPHEMERALS)


def test_both_sit_out_stalls(ensemble: Callable[..., Ensemble], tmp_path: Path) -> None:
    def run(servers: Ensemble) -> None:
        for server in servers.servers:
            server.environment = {"LD_PRELOAD": str(library), "DISK": str(server.folder)}
        with servers:
            servers.start()
            idle_sessions_write_nothing(servers)
            stalls_close_no_connection(servers)
            a_dead_session_ends_among_hiccups(servers)
            a_large_session_ends_before_its_close_is_answered(servers)

    library = tmp_path / "slow_disk.so"
    compiler = ["cc", "-shared", "-fPIC", "-xc", "-", "-o", str(library)]
    subprocess.run(compiler, input=SLOW_DISK, check=True)
    kinds: list[Kind] = ["quorate", "zookeeper"]
    # Both mostly wait, so they run side by side.
    with ThreadPoolExecutor(2) as threads:
        runs = [threads.submit(run, ensemble(kind, 3, settings=SETTINGS)) for kind in kinds]
    for kind, each in zip(kinds, runs, strict=True):
        if error := each.exception():
            raise AssertionError(f"{kind} has failed") from error
