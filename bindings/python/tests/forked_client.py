"""The program of test_forks.py whose children go on with clients and recipes of their parent. Its
argument names a way to fork."""

from __future__ import annotations

import sys
from typing import Any

import fork_ways  # noqa: F401 (it must come before quorate)
import quorate
from conftest import SCHEMA
from forked_worker import in_child
from kit import LIMIT, until
from pytest import raises
from quorate import zookeeper as zk


def check(client: zk.Client, root: str) -> None:
    held, free = client.Lock(f"{root}/held"), client.Lock(f"{root}/free")
    pool, party = client.Semaphore(f"{root}/pool", max_leases=2), client.Party(f"{root}/party")
    jobs, cache = client.LockingQueue(f"{root}/jobs"), client.TreeCache(f"{root}/config")
    states, values = list[zk.State](), list[Any]()
    cache.start()
    client.add_listener(states.append)
    client.DataWatch(f"{root}/config", lambda data, _: values.append(data))
    jobs.put_all([b"first", b"second"])
    party.join()
    assert held.acquire() and pool.acquire() and jobs.get() == b"first"
    parents_id = client.id

    def go_on() -> None:
        assert free.acquire(blocking=False), "the first call waits for the child's session"
        assert client.id not in (0, parents_id)
        assert not (held.is_acquired or held.release() or held.acquire(blocking=False))
        assert not (party.participating or party.leave() or jobs.consume())
        party.join()
        assert pool.acquire() and len(pool.lease_holders()) == len(party) == 2
        assert jobs.get() == b"second" and jobs.consume()
        client.set(f"{root}/config", b"new")
        until(lambda: values[-1] == b"new")
        until(lambda: (znode := cache.get_data(f"{root}/config")) and znode.data == b"new")
        assert states == [zk.State.CONNECTED]

    def close() -> None:
        client.close()
        raises(zk.SessionExpiredError, client.exists, "/")

    for work in go_on, close:
        in_child(work)
    assert client.id == parents_id and not states
    assert held.is_held() and pool.is_held() and jobs.holds_lock() and len(party) == 1
    assert free.acquire(blocking=False)


def main() -> None:
    shared = quorate.open("shop", SCHEMA, shared=True, coordination=True)
    address = shared.serve_zookeeper("127.0.0.1:0").address
    check(zk.Client(shared, timeout=LIMIT), "/local")
    check(zk.Client(address, timeout=40), "/remote")
    stays = zk.Client(quorate.open("private", SCHEMA, coordination=True))
    in_child(lambda: raises(quorate.ForkedError, stays.exists, "/"))
    print("done")


if __name__ == "__main__":
    sys.setswitchinterval(100)
    main()
