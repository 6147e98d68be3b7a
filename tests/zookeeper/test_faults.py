"""Three processes on disk keep every promise under kills, pauses, cuts, full disks and jumps."""

import os
import shutil
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from random import Random

import pytest

import isolation
from kit import until
from operations import seeds
from servers import Ensemble, Kind, Server
from wire import Client
from workloads import SHORT_SESSION, Workloads

ROUNDS = range(int(os.environ.get("ZK_ROUNDS", 1)))
KIND: Kind = "zookeeper" if os.environ.get("ZK_SERVER") == "zookeeper" else "quorate"
DAY = 86_400

Make = Callable[..., Ensemble]


@contextmanager
def judged(ensemble: Ensemble, seed: int, with_shell: bool = False) -> Iterator[Workloads]:
    with closing(Workloads(ensemble, seed)) as clients, ensemble:
        ensemble.start()
        clients.start(with_shell)
        clients.wait_for_progress()
        yield clients
        clients.judge()


def others(ensemble: Ensemble, victim: Server) -> list[Server]:
    return [server for server in ensemble.servers if server is not victim]


def victims(ensemble: Ensemble, random: Random) -> Iterator[Server]:
    """The leader, then a follower."""
    yield ensemble.leader()
    yield random.choice(others(ensemble, ensemble.leader()))


def leader_and_follower(ensemble: Ensemble, random: Random) -> tuple[Server, Server]:
    """Two different servers, even if there is an election meanwhile."""
    leader = ensemble.leader()
    return leader, random.choice(others(ensemble, leader))


def go_on_without(clients: Workloads, victim: Server, seconds: float) -> None:
    time.sleep(seconds)
    rest = others(clients.ensemble, victim)
    clients.wait_for_progress(*(f"register {server.myid}" for server in rest))


def recover(clients: Workloads) -> None:
    clients.ensemble.start()
    clients.wait_for_progress()


def kills(make: Make, seed: int) -> None:
    ensemble, random = make(), Random(seed)
    with judged(ensemble, seed, with_shell=True) as clients:
        for _ in ROUNDS:
            for victim in victims(ensemble, random):
                clients.rush()
                victim.kill()
                go_on_without(clients, victim, random.uniform(0, SHORT_SESSION))
                recover(clients)
            clients.rush()
            ensemble.kill()
            recover(clients)


def pauses(make: Make, seed: int) -> None:
    ensemble, random = make(), Random(seed)
    with judged(ensemble, seed) as clients:
        for _ in ROUNDS:
            for victim in victims(ensemble, random):
                clients.rush()
                victim.pause()
                go_on_without(clients, victim, random.uniform(1, 2) * SHORT_SESSION)
                victim.resume()
                recover(clients)


def partitions(make: Make, seed: int) -> None:
    ensemble = make(hosts=isolation.HOSTS, properties={"quorate.insecure": "true"})
    random = Random(seed)
    with isolation.network(ensemble.servers), judged(ensemble, seed) as clients:
        for _ in ROUNDS:
            for victim in victims(ensemble, random):
                outward = [(victim, server) for server in others(ensemble, victim)]
                inward = [(server, victim) for _, server in outward]
                clients.rush()
                with isolation.cut(random.choice([outward + inward, outward, inward])):
                    go_on_without(clients, victim, random.uniform(1, 2) * SHORT_SESSION)
                recover(clients)
            # The third server still reaches both ends of the cut.
            leader, follower = leader_and_follower(ensemble, random)
            with isolation.cut([(leader, follower), (follower, leader)]):
                time.sleep(SHORT_SESSION)
            recover(clients)


def has_met_full_disk(server: Server, log_offset: int) -> bool:
    """Fills the disk, and uses up the room that the server's log has reserved."""
    with suppress(OSError), (server.data / "ballast").open("ab") as ballast:
        os.posix_fallocate(ballast.fileno(), ballast.tell(), shutil.disk_usage(server.data).free)
    with suppress(OSError), Client(server.address, patience=1) as client:
        client.call("setData", "/fenced", os.urandom(500_000), -1)
    return b"No space left" in server.log.read_bytes()[log_offset:]


@contextmanager
def full_disk(server: Server) -> Iterator[None]:
    until(partial(has_met_full_disk, server, server.log.stat().st_size), "a full disk")
    yield
    server.kill()
    (server.data / "ballast").unlink()


def full_disks(make: Make, seed: int) -> None:
    ensemble, random = make(), Random(seed)
    isolation.mount_small_disks([server.data for server in ensemble.servers])
    with judged(ensemble, seed) as clients:
        for _ in ROUNDS:
            first, second = leader_and_follower(ensemble, random)
            with full_disk(first):
                go_on_without(clients, first, 0)
                with full_disk(second):
                    time.sleep(1)
                    # A write that was acknowledged from memory would now be lost.
                    ensemble.kill()
            first.start()
            second.start()
            first.wait_until_serving()
            recover(clients)


def set_clock(server: Server, offset: int) -> None:
    draft = server.folder / "clock.new"
    draft.write_text(f"{offset:+}\n")
    draft.replace(server.folder / "clock")


def stamps_ahead(ensemble: Ensemble, offset: int) -> bool:
    """Moves all clocks, as one alone moves no time, and tells whether new Stats show the jump."""
    leader = ensemble.leader()
    for server in ensemble.servers:
        set_clock(server, offset)
    with suppress(OSError), Client(leader.address) as client:
        return client.ok("setData", "/fenced", b"", -1).mtime / 1000 > time.time() + offset - 600
    return False


def clock_jumps(make: Make, seed: int) -> None:
    library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)
    if library is None:
        pytest.skip("clock jumps need the package libfaketime")
    ensemble, random = make(), Random(seed)
    for server in ensemble.servers:
        set_clock(server, 0)
        server.environment = {
            "LD_PRELOAD": str(library),
            "FAKETIME_TIMESTAMP_FILE": str(server.folder / "clock"),
            "FAKETIME_CACHE_DURATION": "1",
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
        }
    with judged(ensemble, seed) as clients:
        for turn in ROUNDS:
            until(partial(stamps_ahead, ensemble, (turn + 1) * DAY), "the jump")
            clients.wait_for_progress()
            for server in ensemble.servers:
                set_clock(server, -random.randrange(3600, DAY))
            time.sleep(SHORT_SESSION)
            clients.wait_for_progress()
            # The next leader's clock is behind the times in the tree.
            ensemble.leader().kill()
            recover(clients)


@pytest.mark.parametrize("seed", seeds(1))
@pytest.mark.parametrize("scenario", [kills, pauses, partitions, full_disks, clock_jumps])
def test_promises_hold(ensemble: Make, scenario: Callable[[Make, int], None], seed: int) -> None:
    # A scenario may move its thread into other namespaces.
    with ThreadPoolExecutor(1) as thread:
        thread.submit(scenario, partial(ensemble, KIND, 3), seed).result()
