"""The name server's methods, as the clients of Pyro4 and Pyro5 see them."""

from __future__ import annotations

import socket
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import quorate
from kit import held_port, until
from pyros import PYRO4, PYRO5, URI, Pyro, both
from quorate import naming, zookeeper
from quorate.naming import _liveness


@pytest.fixture
def server(tree_db: quorate.Database) -> Iterator[naming.NameServer]:
    with naming.serve(tree_db, "127.0.0.1", 0) as started:
        yield started


@both
@pytest.mark.parametrize("serializer", ["serpent", "json", "marshal"])
def test_each_serializer_carries_uris_metadata_and_errors(
    server: naming.NameServer, pyro: Pyro, serializer: str
) -> None:
    with pyro.proxy(server.uri, serializer) as ns:
        for text in (URI, "PYRO:a@[::1]:5", "PYRO:a@./u:/a/b", "PYRONAME:b", "PYROMETA:c"):
            ns.register("tëa", pyro.api.URI(text), metadata=["x", "ÿ"])
            uri, metadata = ns.lookup("tëa", return_metadata=True)
            assert (type(uri), str(uri), set(metadata)) == (pyro.api.URI, text, {"x", "ÿ"})
        with pytest.raises(pyro.errors.NamingError, match="name already registered: tëa"):
            ns.register("tëa", URI, safe=True)
        with pytest.raises(pyro.errors.NamingError, match="unknown name: jam"):
            ns.lookup("jam")
        with pytest.raises(pyro.errors.PyroError, match="invalid uri"):
            ns.register("jam", "no uri")
        for wrong in ((5, URI), ("jam", 5), ("jam", URI, False, "tag"), ("jam", URI, False, [5])):
            with pytest.raises(TypeError):
                ns.register(*wrong)
        assert ns.count() == 2


def test_both_versions_share_names_and_metadata_on_one_port(server: naming.NameServer) -> None:
    with PYRO4.proxy(server.uri) as old, PYRO5.proxy(server.uri) as new:
        old.register("a.1", URI, metadata={"red", "big"})
        new.register("a.2", URI, metadata={"red"})
        new.register("b.1", URI)
        old.set_metadata("b.1", {"small"})
        assert new.yplookup(meta_all={"red", "big"}) == {"a.1": (URI, {"red", "big"})}
        assert new.yplookup(meta_any={"big", "small"}, return_metadata=False).keys() == {
            "a.1",
            "b.1",
        }
        assert new.yplookup() == {}
        assert old.list(metadata_all={"red"}) == new.list(prefix="a.") == {"a.1": URI, "a.2": URI}
        assert old.list(metadata_any={"small"}, return_metadata=True) == {"b.1": (URI, ["small"])}
        with pytest.raises(ValueError):
            old.list(prefix="a", metadata_any=[])
        with pytest.raises(ValueError):
            new.list(prefix="a", regex="b")
        with pytest.raises(PYRO5.errors.NamingError, match="unknown name"):
            new.set_metadata("c", {"red"})
        assert [old.remove("c"), new.remove(regex=r".\.1"), old.remove(prefix="a")] == [0, 2, 1]
        assert old.list() == new.list() == {"Pyro.NameServer": server.uri}


def test_any_text_is_a_name_of_its_own(server: naming.NameServer) -> None:
    names = ["", ".", "..", "%", "%2E", "/", "a/b", "a%2Fb", "\0\n", "\ue000\U0001f375", "é" * 512]
    uris = {name: f"PYRO:{place}@127.0.0.1:1" for place, name in enumerate(names)}
    with PYRO5.proxy(server.uri) as ns:
        for name, uri in uris.items():
            ns.register(name, uri, safe=True)
        assert ns.list() == {**uris, "Pyro.NameServer": server.uri}


@both
def test_the_name_of_the_name_server_is_the_answering_server(
    tree_db: quorate.Database, server: naming.NameServer, pyro: Pyro
) -> None:
    with naming.serve(tree_db, "127.0.0.2", 0, nathost="outer.test", natport=7) as other:
        with pyro.proxy(f"PYRO:Pyro.NameServer@127.0.0.2:{other.port}") as ns:
            assert str(ns.lookup("Pyro.NameServer")) == "PYRO:Pyro.NameServer@outer.test:7"
            assert ns.remove("Pyro.NameServer") == ns.remove(prefix="Pyro") == 0
            with pytest.raises(pyro.errors.NamingError, match="already registered"):
                ns.register("Pyro.NameServer", URI)
    assert str(pyro.api.resolve(f"PYRONAME:Pyro.NameServer@127.0.0.1:{server.port}")) == server.uri


@both
def test_batches_compression_and_the_daemon_object_work(
    server: naming.NameServer, pyro: Pyro, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pyro.config, "COMPRESSION", True)
    with pyro.proxy(server.uri) as ns:
        batch = pyro.batch(ns)
        batch.register("a" * 500, URI)
        batch.count()
        batch.lookup("missing")
        batch.register("never", URI)
        results = batch()
        assert [next(results), next(results)] == [None, 2]
        with pytest.raises(pyro.errors.NamingError):
            next(results)
        batch = pyro.batch(ns)
        batch.register("oneway", URI)
        batch(oneway=True)
        assert ns.list().keys() == {"a" * 500, "oneway", "Pyro.NameServer"}
    with pyro.proxy(server.uri.replace("NameServer", "Daemon")) as daemon:
        assert daemon.registered() == ["Pyro.Daemon", "Pyro.NameServer"]
        assert "lookup" in daemon.get_metadata("Pyro.NameServer")["methods"]
    with pytest.raises(pyro.errors.CommunicationError, match="unknown object"):
        pyro.proxy(server.uri.replace("NameServer", "Other"))._pyroBind()


def test_pyro4_works_without_metadata(
    server: naming.NameServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(PYRO4.config, "METADATA", False)
    with PYRO4.proxy(server.uri) as ns:
        assert ns.count() == 1


def test_a_unix_socket_replaces_that_of_a_killed_server(
    tree_db: quorate.Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with socket.socket(socket.AF_UNIX) as dead:
        dead.bind("ns")
    with naming.serve(tree_db, unixsocket="ns"), PYRO5.locate("./u:ns") as ns:
        with pytest.raises(OSError, match="cannot listen on 'ns'"):
            naming.serve(tree_db, unixsocket="ns")
        assert ns.list() == {"Pyro.NameServer": "PYRO:Pyro.NameServer@./u:ns"}
    assert not Path("ns").exists()


def test_names_at_a_zookeeper_address_belong_to_their_user(tree_db: quorate.Database) -> None:
    session = {"auth_data": [("digest", "ann:password")]}
    with (
        tree_db.serve_zookeeper("127.0.0.1:0") as port,
        naming.serve(port.address, "127.0.0.1", 0, root="/a/b", session=session) as remote,
        naming.serve(tree_db, "127.0.0.1", 0, root="/a/b", session=session) as local,
        PYRO4.proxy(remote.uri) as one,
        PYRO5.proxy(local.uri) as other,
        tree_db.session() as stranger,
    ):
        one.register("tea", URI)
        assert str(other.lookup("tea")) == URI
        with pytest.raises(zookeeper.NoAuthError):
            stranger.set("/a/b/names/tea", b"")


def test_foreign_znodes_are_no_names(tree_db: quorate.Database, server: naming.NameServer) -> None:
    with tree_db.session() as session, PYRO5.proxy(server.uri) as ns:
        for part, data in {"a": b"\xff", "b": b"[]", "c": None, "%zz": b"", "é" * 600: b""}.items():
            session.create(f"/pyro/names/{part}", data)
        assert ns.count() == 1
        session.delete("/pyro", recursive=True)
        assert ns.count() == 1
        ns.register("a", URI, safe=True)
        assert ns.count() == 2


def test_a_write_whose_answer_is_lost_counts_once(
    server: naming.NameServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    for write in (zookeeper.Session.create, zookeeper.Session.delete):

        def lose(*args: Any, real: Any = write, **more: Any) -> None:
            real(*args, **more)
            raise zookeeper.WriteInDoubtError("the leader has died")

        monkeypatch.setattr(zookeeper.Session, write.__name__, lose)
    with PYRO5.proxy(server.uri) as ns:
        ns.register("tea", URI, safe=True)
        assert [ns.remove("tea"), ns.remove("tea")] == [1, 0]


def test_autoclean_removes_only_unreachable_registrations(
    tree_db: quorate.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(PYRO5.config, "NS_AUTOCLEAN", 0.02)
    monkeypatch.setattr(_liveness, "UNREACHABLE_SECONDS", 0.05)
    monkeypatch.setattr(_liveness, "_CLEANER_PROBE_SECONDS", 60)
    with (
        held_port(socket.SOCK_STREAM, "127.0.0.1") as closed,
        naming.serve(tree_db, "127.0.0.1", 0) as server,
        PYRO5.proxy(server.uri) as ns,
    ):
        ns.register("alive", server.uri)
        ns.register("elsewhere", f"PYRO:a@./u:{uuid.uuid4()}")
        ns.register("dead", f"PYRO:a@127.0.0.1:{closed}")
        until(lambda: "dead" not in ns.list())
        assert ns.list().keys() == {"alive", "elsewhere", "Pyro.NameServer"}


def test_a_name_server_ends_with_its_database(
    tree_db: quorate.Database, server: naming.NameServer
) -> None:
    with PYRO5.proxy(server.uri) as ns:
        ns.ping()
        sock = ns._pyroConnection.sock
        tree_db.close()
        assert sock.recv(1) == b""


def test_wrong_parameters_are_named(tree_db: quorate.Database, server: naming.NameServer) -> None:
    wrongs: list[dict[str, Any]] = [
        {"port": 70000},
        {"natport": 1},
        {"key": ""},
        {"root": "pyro"},
        {"max_names": 0},
        {"max_connections": 0},
    ]
    for wrong in wrongs:
        with pytest.raises(quorate.ParameterError, match=next(iter(wrong))):
            naming.serve(tree_db, **{"host": "127.0.0.1", "port": 0, **wrong})
    with pytest.raises(OSError, match=f"cannot listen on '127.0.0.1:{server.port}'"):
        naming.serve(tree_db, "127.0.0.1", server.port)
    with quorate.open("plain", "declare database d; class A { string a; };") as plain:
        with pytest.raises(quorate.Error, match="coordination"):
            naming.serve(plain, "127.0.0.1", 0)
