"""The limits of a Pyro port, and the clients that it refuses."""

from __future__ import annotations

import marshal
import os
import socket
import struct
import zlib
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest
import quorate
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from kit import run_python, self_signed, until
from pyros import PYRO4, PYRO5, URI, Pyro, both
from quorate import naming
from quorate.naming import _calls, _marshal, _patterns


@pytest.fixture
def server(tree_db: quorate.Database) -> Iterator[naming.NameServer]:
    with naming.serve(tree_db, "127.0.0.1", 0, max_names=3) as started:
        yield started


def message(kind: int, body: bytes, size: int | None = None, flags: int = 0) -> bytes:
    """A message of Pyro5 in serpent."""
    fields = (b"PYRO", 502, kind, 1, flags, 0, size or len(body), 0, b"", 0, 0x4DC5)
    return struct.pack("!4sHBBHHII16sHH", *fields) + body


HELLO = message(1, b"{'handshake': 'hello', 'object': 'Pyro.NameServer'}")


def answers(port: int, data: bytes) -> bytes:
    """All that the server sends before it closes the connection."""
    received = b""
    with socket.create_connection(("127.0.0.1", port), 60) as sock, suppress(ConnectionError):
        sock.sendall(data)
        while piece := sock.recv(65536):
            received += piece
    return received


@pytest.mark.parametrize(
    "data",
    [
        b"GET / HTTP/1.1\r\n\r\n",
        b"PYRO\x00\x30" + b"\x00" * 18,
        message(1, b"", size=17 << 10),
        message(1, b"not Python"),
        message(4, b"('Pyro.NameServer', 'register', ['a', 'PYRO:a@b:1'], {})"),
        HELLO + message(4, b"", size=2**32 - 1),
        HELLO + message(4, zlib.compress(b" " * (8 << 20)), flags=2),
        HELLO + message(4, b"not zlib", flags=2),
        HELLO + message(9, b""),
    ],
    ids="http checksum greeting syntax no-handshake size bomb zlib kind".split(),
)
def test_a_bad_message_ends_only_its_connection(
    server: naming.NameServer, data: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_calls, "HANDSHAKE_SECONDS", 600)  # so that only a refusal closes it
    monkeypatch.setattr(_calls, "MESSAGE_SECONDS", 600)
    answers(server.port, data)
    with PYRO5.proxy(server.uri) as ns:
        assert ns.count() == 1


def test_a_silent_client_is_disconnected(
    server: naming.NameServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_calls, "HANDSHAKE_SECONDS", 0.05)
    assert answers(server.port, b"") == answers(server.port, HELLO[:50]) == b""


def test_one_address_holds_half_of_the_connections(
    tree_db: quorate.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_calls, "HANDSHAKE_SECONDS", 600)
    with naming.serve(tree_db, "127.0.0.1", 0, max_connections=4) as server, ExitStack() as held:

        def is_served(source: str) -> bool:
            sock = socket.create_connection(("127.0.0.1", server.port), 60, (source, 0))
            with suppress(ConnectionError):
                held.enter_context(sock).sendall(HELLO)
                return sock.recv(1) == b"P"
            return False

        served = [is_served(f"127.0.0.{last}") for last in (1, 1, 1, 2, 2, 3)]
        assert served == [True, True, False, True, True, False]
        held.close()
        until(lambda: is_served("127.0.0.1"))


def test_names_metadata_uris_and_batches_have_limits(
    server: naming.NameServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    with PYRO5.proxy(server.uri) as ns:
        wrongs = {
            "name exceeds": ("é" * 513, URI),
            "lone surrogate": ("\ud800", URI),
            "metadata exceeds": ("a", URI, False, ["m" * 20000]),
            "invalid uri": ("a", f"PYRO:{'a' * 2000}@b:1"),
        }
        for reason, wrong in wrongs.items():
            with pytest.raises(PYRO5.errors.PyroError, match=reason):
                ns.register(*wrong)
        for name in "abca":
            ns.register(name, URI)
        with pytest.raises(PYRO5.errors.NamingError, match="limit of 3 names"):
            ns.register("d", URI)
        monkeypatch.setattr(_calls, "MAX_BATCH_ITEMS", 10)
        batch = PYRO5.batch(ns)
        for _ in range(5):
            batch.list()
        with pytest.raises(PYRO5.errors.PyroError, match="too large"):
            list(batch())


def test_an_endless_regex_is_stopped(
    server: naming.NameServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    with PYRO4.proxy(server.uri) as ns:
        ns.register("a" * 100 + "!", URI)
        for wrong in ("(", "a" * 2000):
            with pytest.raises(PYRO4.errors.NamingError, match="invalid regex"):
                ns.list(regex=wrong)
        monkeypatch.setattr(_patterns, "PROCESSOR_SECONDS", 0.05)
        monkeypatch.setattr(_patterns, "_WAIT_SECONDS", 90)
        with pytest.raises(PYRO4.errors.NamingError, match="too much time"):
            ns.remove(regex="(a+)+$")
        assert ns.count() == 2


@both
def test_a_client_reaches_only_the_methods_and_sends_only_data(
    server: naming.NameServer, pyro: Pyro
) -> None:
    with pyro.proxy(server.uri) as ns:
        for method in ("_names", "__init__", "collection", "__getattr__"):
            with pytest.raises(AttributeError, match="has no method"):
                ns._pyroInvoke(method, ["_directory"], {})
        with pytest.raises(pyro.errors.SerializeError, match="Proxy' is not accepted"):
            ns.register("a", URI, metadata=pyro.proxy(server.uri))


class Trap:
    def __init__(self, path: Path) -> None:
        self.path = path

    def __reduce__(self) -> tuple[Any, ...]:
        return os.mkdir, (str(self.path),)


def test_pickle_is_read_only_if_it_is_configured(
    tree_db: quorate.Database,
    server: naming.NameServer,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with PYRO4.proxy(server.uri, "pickle") as ns:
        ns._pyroHandshake = Trap(tmp_path / "ran")
        with pytest.raises(PYRO4.errors.CommunicationError, match="SERIALIZERS_ACCEPTED"):
            ns.ping()
    with PYRO4.proxy(server.uri) as ns:
        ns.ping()
        ns._pyroSerializer = "pickle"
        with pytest.raises(PYRO4.errors.CommunicationError):
            ns.lookup(Trap(tmp_path / "ran"))
    assert not (tmp_path / "ran").exists()
    monkeypatch.setattr(PYRO4.config, "SERIALIZERS_ACCEPTED", {"pickle"})
    with (
        naming.serve(tree_db, "127.0.0.1", 0) as trusting,
        PYRO4.proxy(trusting.uri, "pickle") as ns,
    ):
        ns.register("a", PYRO4.api.URI(URI))
        assert ns.lookup("a") == PYRO4.api.URI(URI)
        batch = PYRO4.batch(ns)
        batch.lookup("b")
        with pytest.raises(PYRO4.errors.NamingError):
            list(batch())


def test_an_hmac_key_admits_only_its_holders(tree_db: quorate.Database) -> None:
    with naming.serve(tree_db, "127.0.0.1", 0, key="right") as server:
        with PYRO4.proxy(server.uri) as ns:
            ns._pyroHmacKey = "right"
            ns.register("a", URI)
            ns._pyroHmacKey = "wrong"
            with pytest.raises(PYRO4.errors.CommunicationError):
                ns.remove("a")
            for key in ("wrong", None):
                ns._pyroHmacKey = key
                with pytest.raises(PYRO4.errors.CommunicationError, match="(?i)hmac"):
                    ns.remove("a")
            with pytest.raises(PYRO5.errors.CommunicationError, match="Pyro5 cannot send"):
                PYRO5.proxy(server.uri).remove("a")
            ns._pyroHmacKey = "right"
            assert ns.count() == 2


def test_tls_can_demand_a_certificate(
    tree_db: quorate.Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    cert, key = str(tmp_path / "cert"), str(tmp_path / "key")
    more = "-addext subjectAltName=IP:127.0.0.1 -addext keyUsage=digitalSignature,keyCertSign"
    self_signed(cert, key, *more.split())
    items = {"": True, "_SERVERCERT": cert, "_SERVERKEY": key, "_CACERTS": cert}
    for name, value in {**items, "_REQUIRECLIENTCERT": True}.items():
        monkeypatch.setattr(PYRO5.config, f"SSL{name}", value)
    with naming.serve(tree_db, "127.0.0.1", 0) as server:
        # In processes of their own, because Pyro keeps its first TLS context for ever.
        program = f"import Pyro5.api; print(Pyro5.api.Proxy({server.uri!r}).count())"
        trusting = {**os.environ, "PYRO_SSL": "1", "PYRO_SSL_CACERTS": cert}
        known = {**trusting, "PYRO_SSL_CLIENTCERT": cert, "PYRO_SSL_CLIENTKEY": key}
        for environment, expected in ((known, "1\n"), (trusting, "")):
            done = run_python("-c", program, env=environment)
            assert done.stdout == expected, done.stderr
        assert b"hello" not in answers(server.port, HELLO)


_leaves = st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False)
_keys = _leaves | st.text() | st.binary()
_values = st.recursive(
    _keys | st.complex_numbers(allow_nan=False) | st.sets(_keys) | st.frozensets(_keys),
    lambda inner: st.lists(inner) | st.tuples(inner, inner) | st.dictionaries(_keys, inner),
    max_leaves=8,
)


@settings(
    max_examples=40,
    deadline=None,
    database=None,
    derandomize=True,
    suppress_health_check=list(HealthCheck),
)
@given(_values, st.integers(0), st.integers(0, 255))
def test_marshal_is_read_as_python_writes_it(value: Any, place: int, byte: int) -> None:
    data = bytearray(marshal.dumps([value, value]))
    assert _marshal.loads(bytes(data)) == [value, value]
    data[place % len(data)] = byte
    with suppress(ValueError, TypeError):
        _marshal.loads(bytes(data))


def test_marshal_cannot_stand_for_code_or_endless_data() -> None:
    doubled: Any = ()
    for _ in range(30):
        doubled = (doubled, doubled)
    endless: list[Any] = []
    endless.append(endless)
    wrongs = [marshal.dumps(one) for one in (doubled, endless, compile("1", "", "eval"))]
    for data in (*wrongs, b"(\xff\xff\xff\x7f", b"l\xff\xff\xff\x7f"):
        with pytest.raises(ValueError):
            _marshal.loads(data)
