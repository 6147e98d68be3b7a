"""Name servers and offers on several nodes, of which some fail."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from functools import partial
from typing import Any

import pytest
import quorate
from kit import held_port, together, until
from pyros import PYRO4, PYRO5, SCHEMA, URI, Pyro, both
from quorate import naming, zookeeper
from quorate.naming import _broadcast, _directory, _liveness, _offers
from quorate.testing import LocalCluster


class Closed(LookupError):
    pass


@quorate.shared
class Till:
    def __init__(self) -> None:
        self.total = 0
        self.items = {"tea": [1]}

    def add(self, amount: int, times: int = 1) -> int:
        if amount < 0:
            raise ValueError("negative", amount)
        if amount == 0:
            raise Closed("for today")
        self.total += amount * times
        return self.total

    @quorate.reads
    def read(self) -> int:
        return self.total

    def _secret(self) -> int:
        return 7


@pytest.fixture(autouse=True)
def patient(monkeypatch: pytest.MonkeyPatch) -> None:
    """A stalled test machine must end no offer and fail no probe."""
    monkeypatch.setattr(_offers, "_TIMEOUT_SECONDS", 120)
    monkeypatch.setattr(_liveness, "_CHOICE_SECONDS", 120)
    monkeypatch.setattr(_liveness, "_OFFER_PROBE_SECONDS", 60)


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(3, SCHEMA, coordination=True) as nodes:
        yield nodes


@pytest.fixture
def servers(cluster: LocalCluster) -> Iterator[list[naming.NameServer]]:
    with ExitStack() as stack:
        yield [stack.enter_context(naming.serve(cluster[n], "127.0.0.1", 0)) for n in range(3)]


def test_another_node_sees_a_change_at_once(servers: list[naming.NameServer]) -> None:
    with ExitStack() as stack:
        proxies = [stack.enter_context(PYRO5.proxy(server.uri, "json")) for server in servers]
        for turn in range(90):
            uri = f"PYRO:{turn}@127.0.0.1:1"
            proxies[turn % 3].register("moving", uri)
            assert str(proxies[(turn + 1 + turn % 2) % 3].lookup("moving")) == uri


def test_one_of_concurrent_safe_registrations_wins(servers: list[naming.NameServer]) -> None:
    names, wins = [f"safe.{number}" for number in range(40)], list[tuple[str, str]]()

    def register(server: naming.NameServer) -> None:
        with PYRO4.proxy(server.uri) as ns:
            for name in names:
                with suppress(PYRO4.errors.NamingError):
                    ns.register(name, server.uri, safe=True)
                    wins.append((name, server.uri))

    together(*(partial(register, server) for server in servers * 2))
    with PYRO5.proxy(servers[0].uri) as ns:
        assert sorted(wins) == sorted(ns.list(prefix="safe.").items())
    assert len(wins) == len(names)


def test_a_call_sees_the_change_made_through_another_node(cluster: LocalCluster) -> None:
    with ExitStack() as stack:
        proxies = []
        for node in range(3):
            till = cluster[node].share("fresh", Till)
            offer = stack.enter_context(naming.offer(cluster[node], till, host="127.0.0.1"))
            proxies.append(stack.enter_context(PYRO5.proxy(offer.uri, "json")))
        for turn in range(90):
            assert proxies[turn % 3].add(1) == proxies[(turn + 1 + turn % 2) % 3].read() == turn + 1


@both
@pytest.mark.parametrize("serializer", ["serpent", "json"])
def test_an_offer_has_the_public_members(
    tree_db: quorate.Database, pyro: Pyro, serializer: str
) -> None:
    till = tree_db.share("till", Till)
    with naming.offer(tree_db, till, "a till@home", host="127.0.0.1") as offer:
        with pyro.proxy(offer.uri, serializer) as remote:
            assert remote.add(2, times=3) == remote.read() == till.total == 6
            remote.total = 9
            assert (till.total, remote.total, remote.items) == (9, 9, {"tea": [1]})
            with pytest.raises(ValueError) as raised:
                remote.add(-1)
            assert raised.value.args == ("negative", -1)
            with pytest.raises(LookupError, match="Closed: for today"):
                remote.add(0)
            hidden = [("_secret",), ("__getattr__", "_replica"), ("__setattr__", "new", 1)]
            for method, *args in [*hidden, ("__delattr__", "total")]:
                with pytest.raises(AttributeError, match="has no public"):
                    remote._pyroInvoke(method, args, {})


def test_a_registered_exception_keeps_its_class(tree_db: quorate.Database) -> None:
    name = f"{__name__}.Closed"
    PYRO5.api.register_dict_to_class(name, lambda _, fields: Closed(*fields["args"]))
    try:
        with naming.offer(
            tree_db, tree_db.share("t", Till), host="127.0.0.1", exceptions=[Closed]
        ) as it:
            with PYRO5.proxy(it.uri) as remote, pytest.raises(Closed, match="^for today$"):
                remote.add(0)
    finally:
        PYRO5.api.unregister_dict_to_class(name)


def test_an_offer_owns_its_name_until_it_is_closed(tree_db: quorate.Database) -> None:
    till = tree_db.share("till", Till)
    with naming.serve(tree_db, "127.0.0.1", 0) as server, PYRO5.proxy(server.uri) as ns:
        ns.register("till", URI)
        with naming.offer(tree_db, till, host="127.0.0.1", metadata=["shop"]) as offer:
            assert ns.yplookup({"shop"}) == {"till": (offer.uri, {"shop"})}
            with pytest.raises(PYRO5.errors.NamingError, match="a shared object offers it"):
                ns.register("till", URI)
            assert ns.remove("till") == 0
            assert str(ns.lookup("till")) == offer.uri
        assert ns.count() == 1
        with tree_db.session() as session:
            assert session.get_children("/pyro/names") == []
    with pytest.raises(quorate.ParameterError, match="cannot connect to the host"):
        naming.offer(tree_db, till, host="0.0.0.0")


def test_an_offer_returns_after_its_session_or_znode_is_lost(tree_db: quorate.Database) -> None:
    with (
        naming.offer(tree_db, tree_db.share("till", Till), host="127.0.0.1") as offer,
        naming.serve(tree_db, "127.0.0.1", 0) as server,
        PYRO4.proxy(server.uri) as ns,
        tree_db.session() as session,
    ):
        offer._directory.session().close()
        assert str(until(lambda: ns.lookup("till"), despite=PYRO4.errors.NamingError)) == offer.uri
        session.delete(f"/pyro/names/till/{session.get_children('/pyro/names/till')[0]}")
        assert str(until(lambda: ns.lookup("till"), despite=PYRO4.errors.NamingError)) == offer.uri


def test_a_look_up_skips_a_dead_offer_before_its_session_expires(tree_db: quorate.Database) -> None:
    with (
        held_port(socket.SOCK_STREAM, "127.0.0.1") as closed,
        naming.offer(tree_db, tree_db.share("till", Till), host="127.0.0.2") as offer,
        naming.serve(tree_db, "127.0.0.1", 0) as server,
        PYRO5.proxy(server.uri) as ns,
        tree_db.session() as session,
    ):
        dead = _directory.Entry(f"PYRO:till@127.0.0.1:{closed}", frozenset())
        session.create("/pyro/names/till/dead", dead.encode(), ephemeral=True)
        assert {str(ns.lookup("till")) for _ in range(10)} == {offer.uri}


def test_a_proxy_by_name_moves_to_a_living_node_and_a_minority_refuses() -> None:
    with LocalCluster(3, SCHEMA, coordination=True) as cluster, ExitStack() as stack:
        offers = [
            stack.enter_context(
                naming.offer(cluster[n], cluster[n].share("till", Till), session={"timeout": 1})
            )
            for n in range(2)
        ]
        server = stack.enter_context(naming.serve(cluster[2], "127.0.0.1", 0))
        remote = stack.enter_context(PYRO5.proxy(f"PYRONAME:till@127.0.0.1:{server.port}"))
        until(lambda: remote.read() == 0, despite=PYRO5.errors.PyroError)
        assert remote.add(5) == 5
        used = int(offers[1].uri.endswith(f":{remote._pyroConnection.sock.getpeername()[1]}"))
        cluster.kill(used)
        assert until(lambda: remote.read(), despite=PYRO5.errors.PyroError) == 5
        session = stack.enter_context(cluster[2].session())
        until(lambda: len(session.get_children("/pyro/names/till")) == 1)

        def impatient() -> naming.NameServer:
            return naming.serve(cluster[2], "127.0.0.1", 0, session={"request_limit": 0.3})

        alone = stack.enter_context(until(impatient, despite=quorate.Error))
        cluster.kill(1 - used)
        with PYRO5.proxy(alone.uri) as ns:

            def is_refused() -> bool:
                try:
                    ns.lookup("till")
                except PYRO5.errors.PyroError as error:
                    return "cannot reach its cluster" in str(error)
                return False

            until(is_refused)
        cluster.kill(2)  # its sessions would wait for a quorum as they close


@both
def test_a_search_goes_from_localhost_to_the_servers_that_answer(
    tree_db: quorate.Database, pyro: Pyro, monkeypatch: pytest.MonkeyPatch
) -> None:
    def found() -> Any:
        with pyro.locate() as ns:
            return str(ns.lookup("Pyro.NameServer"))

    def cut_off(directory: _directory.Directory) -> None:
        raise naming.NamingError("no quorum")

    with held_port(socket.SOCK_DGRAM, "127.0.0.9") as bcport, ExitStack() as stack:
        local, other = (
            stack.enter_context(naming.serve(tree_db, host, 0, bchost=host, bcport=bcport))
            for host in ("127.0.0.1", "127.0.0.2")
        )
        pyro.search(monkeypatch, local.port, ["127.0.0.1", "127.0.0.2"], bcport)
        assert found() == local.uri
        # The local server loses its cluster: it refuses the handshake and answers searches late.
        directory = local._directory
        monkeypatch.setattr(directory, "sync", partial(cut_off, directory))
        monkeypatch.setattr(
            type(directory), "is_connected", property(lambda it: it is not directory)
        )
        monkeypatch.setattr(_broadcast, "LATE_SECONDS", 600)
        assert {until(found, despite=pyro.errors.NamingError) for _ in range(5)} == {other.uri}


def test_a_server_without_its_cluster_still_answers_a_search(
    tree_db: quorate.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(zookeeper.Session, "connected", False)
    monkeypatch.setattr(_broadcast, "LATE_SECONDS", 0.01)
    with naming.serve(tree_db, "127.0.0.1", 0, bchost="127.0.0.1", bcport=0) as server:
        assert server.broadcast_address
        with socket.socket(type=socket.SOCK_DGRAM) as sock:
            sock.settimeout(60)
            sock.connect(("127.0.0.1", int(server.broadcast_address.partition(":")[2])))
            sock.send(b"GET_NSURI")
            assert sock.recv(100).decode() == server.uri
