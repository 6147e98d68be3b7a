"""The client that opens one session after another."""

from __future__ import annotations

from collections.abc import Iterator
from queue import Queue
from typing import Any

import pytest
import quorate
from kit import LIMIT, Relay, free_addresses, started, until
from quorate import zookeeper as zk
from quorate.recipes import TreeEvent
from recipes_kit import Site


@pytest.fixture(params=["database", "address"])
def client(request: pytest.FixtureRequest, site: Site) -> Iterator[zk.Client]:
    server = site.db if request.param == "database" else site.address
    with zk.Client(server, timeout=40, request_limit=LIMIT) as opened:
        yield opened


def lose(client: zk.Client) -> None:
    assert client.session is not None
    client.session.close()


def test_watches_and_listeners_go_on_in_the_next_session(site: Site, client: zk.Client) -> None:
    other, states, kinds = site.local(), list[str](), list[int]()
    values, names = list[Any](), list[Any]()
    client.create("/a", b"0")
    client.add_listener(states.append)
    watch = client.DataWatch("/a", lambda data, _: values.append(data))
    client.ChildrenWatch("/a", names.append)
    once = client.ChildrenWatch("/a", lambda _: None, allow_session_lost=False)
    cache = client.TreeCache("/a")
    cache.listen(lambda event: kinds.append(event.event_type))
    cache.start()
    for number in (1, 2):
        former, value = client.id, b"%d" % number
        lose(client)
        other.set("/a", value)
        other.create(f"/a/{number}")
        until(lambda: values[-1] == value and len(names[-1]) == number)  # noqa: B023
        until(lambda: cache.get_data(f"/a/{number}"))  # noqa: B023
        until(lambda: len(states) == 2 * number)  # noqa: B023
        assert client.id != former
    assert values == [b"0", b"1", b"2"] and states == ["LOST", "CONNECTED"] * 2
    assert TreeEvent.CONNECTION_LOST in kinds and TreeEvent.CONNECTION_RECONNECTED in kinds
    assert not once.is_active
    client.close()
    until(lambda: states[4:] == ["LOST"] and not watch.is_active)
    with pytest.raises(zk.SessionExpiredError):
        client.get("/a")


def test_a_listener_may_use_the_client_and_logins_go_on(site: Site, client: zk.Client) -> None:
    client.add_auth("digest", "ann:secret")
    client.create("/private", b"mine", [zk.ACL(zk.Permissions.ALL, zk.digest_id("ann", "secret"))])
    heard = Queue[Any]()
    client.add_listener(lambda state: heard.put((state, client.get("/private")[0])))
    lose(client)
    assert heard.get(timeout=LIMIT) == ("LOST", b"mine")


def test_a_holder_loses_its_lock_and_waiters_go_on(site: Site, client: zk.Client) -> None:
    other, held, party = site.local(), client.Lock("/held"), client.Party("/party")
    held.acquire()
    party.join()
    blockers: list[Any] = [other.Lock("/l"), other.Semaphore("/s")]
    assert all(it.acquire() for it in blockers)
    other.Barrier("/gate").create()
    plain = client.Queue("/plain")
    assert plain.get() is None
    waits = [client.Lock("/l").acquire, client.Semaphore("/s").acquire]
    waiters: list[Any] = [started(it) for it in waits]
    waiters += [started(client.Barrier("/gate").wait), started(client.LockingQueue("/q").get)]
    waiters.append(started(client.DoubleBarrier("/round", 2).enter))
    until(lambda: len(other.get_children("/l")) == 2 and other.exists("/round"))
    lose(client)
    client.sync()
    assert not held.is_acquired and held.wait_lost(0) and not held.is_held()
    assert not held.release() and held.acquire() and not party.participating
    party.join()
    assert len(party) == 1 and party.participating and not any(it.done() for it in waiters)
    assert all(it.release() for it in blockers) and other.Barrier("/gate").remove()
    other.LockingQueue("/q").put(b"job")
    other.Queue("/plain").put(b"entry")
    assert other.DoubleBarrier("/round", 2).enter(LIMIT) and plain.get() == b"entry"
    assert [it.result(LIMIT) for it in waiters] == [True, True, True, b"job", True]


def test_closing_ends_a_waiter(site: Site, client: zk.Client) -> None:
    with site.local().Lock("/l") as lock:
        waiter = started(client.Lock("/l").acquire)
        until(lambda: len(lock.contenders()) == 2)
        client.close()
        assert isinstance(waiter.exception(LIMIT), zk.SessionExpiredError)


def test_a_session_without_an_answer_is_given_up(
    site: Site, caplog: pytest.LogCaptureFixture
) -> None:
    with Relay(site.address) as relay, zk.Client(relay.address, timeout=1, lazy=True) as client:
        until(lambda: client.connected)
        first = client.session
        relay.is_cut = True
        until(lambda: first and first.state == "LOST")
        relay.is_cut = False
        until(lambda: client.connected)
        assert client.session is not first and "abandoned its session" in caplog.text


def test_only_a_lazy_client_starts_without_its_server(site: Site) -> None:
    address = free_addresses(1)[0]
    with pytest.raises(OSError):
        zk.Client(address, request_limit=0.05)
    with pytest.raises(quorate.ParameterError):
        zk.Client(site.db, tmieout=1)  # type: ignore[call-arg]
    with pytest.raises(TypeError):
        zk.Client(5)  # type: ignore[arg-type]
    with zk.Client(address, lazy=True, request_limit=0.5) as client:
        assert client.session is None and not client.Lock("/l").acquire(blocking=False)
        with pytest.raises(zk.ConnectionLoss, match="has no session"):
            client.exists("/")
        site.db.serve_zookeeper(address)
        until(lambda: client.connected)


def test_a_client_ends_with_its_database(site: Site) -> None:
    client = zk.Client(site.db)
    site.db.close()
    until(lambda: isinstance(client.failure, quorate.ClosedError))
    with pytest.raises(zk.SessionExpiredError):
        client.Lock("/l").acquire()
