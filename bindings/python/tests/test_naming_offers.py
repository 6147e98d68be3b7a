"""The members, results and limits of an offer, as Pyro's clients see them."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from typing import Any

import pytest
import quorate
from pyros import PYRO4, PYRO5, Pyro, both
from quorate import naming
from quorate._objects import classes


def gate(pyro: Pyro, released: threading.Event) -> Any:
    class Base:
        def reset(self) -> None: ...

    @quorate.shared
    class Gate(Base):
        def __init__(self) -> None:
            self.names, self._state = ["a"], "shut"

        @pyro.api.expose  # type: ignore[untyped-decorator]
        @pyro.api.oneway  # type: ignore[untyped-decorator]
        def add(self, name: str) -> None:
            assert released.wait(60) and name
            self.names.append(name)

        def __len__(self) -> int:
            return len(self.names)

        @property
        def state(self) -> str:
            return self._state

        @state.setter
        def state(self, state: str) -> None:
            self._state = state

    return Gate


@both
@pytest.mark.parametrize("has_class", [True, False])
def test_an_offer_honours_expose_and_oneway(
    tree_db: quorate.Database,
    pyro: Pyro,
    has_class: bool,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
) -> None:
    released = threading.Event()
    shared = tree_db.share("gate", gate(pyro, released))
    if not has_class:
        with monkeypatch.context() as patch:
            patch.setattr(classes, "_by_name", {})
            patch.setattr(tree_db._objects.link.runner, "classes", {})
            shared = tree_db.shared("gate")
    with naming.offer(tree_db, shared, host="127.0.0.1") as offer, pyro.proxy(offer.uri) as remote:
        assert remote.add("b") is None and shared.names == ["a"], "the client has not waited"
        released.set()
        remote.add("")
        assert (remote._pyroMethods, remote._pyroAttrs) == ({"add"}, set())
        for method, *args in [("reset",), ("__getattr__", "names"), ("__setattr__", "state", 1)]:
            with pytest.raises(AttributeError, match="has no public"):
                remote._pyroInvoke(method, args, {})
    assert shared.names == ["a", "b"] and "a oneway call of gate failed" in caplog.text


@both
def test_an_exposed_class_offers_its_own_methods_and_properties(
    tree_db: quorate.Database, pyro: Pyro, monkeypatch: pytest.MonkeyPatch
) -> None:
    shared = tree_db.share("gate", pyro.api.expose(gate(pyro, threading.Event())))
    with naming.offer(tree_db, shared, host="127.0.0.1") as offer, pyro.proxy(offer.uri) as remote:
        remote._pyroBind()
        remote.state = "open"
        assert (remote.state, remote._pyroInvoke("__len__", [], {})) == ("open", 1)
        assert (remote._pyroMethods, remote._pyroAttrs) == ({"add", "__len__"}, {"state"})
    monkeypatch.setattr(PYRO4.config, "REQUIRE_EXPOSE", False)
    with naming.offer(tree_db, shared, host="127.0.0.1") as offer, pyro.proxy(offer.uri) as remote:
        assert remote.reset() is None


@quorate.shared
class Shelf:
    def __init__(self) -> None:
        self.boxes: dict[str, Any] = {"a": {"tags": ["x"]}}

    def put(self, box: Any) -> None:
        self.boxes["b"] = box

    def first(self) -> Any:
        return self.boxes["a"]

    @quorate.reads
    def each(self) -> Iterator[Any]:
        yield from self.boxes.values()

    @quorate.reads
    def values(self) -> Any:
        return self.boxes.values()


@pytest.mark.parametrize("serializer", ["marshal", "serpent", "json"])
def test_results_have_plain_containers(tree_db: quorate.Database, serializer: str) -> None:
    with naming.offer(tree_db, tree_db.share("shelf", Shelf), host="127.0.0.1") as offer:
        with PYRO5.proxy(offer.uri, serializer) as remote:
            remote._pyroBind()
            assert remote.each() == remote.values() == [remote.first()] == [{"tags": ["x"]}]


@both
@pytest.mark.parametrize("compresses", [False, True])
def test_a_request_above_the_limit_is_told_the_limit(
    tree_db: quorate.Database, pyro: Pyro, compresses: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pyro.config, "COMPRESSION", compresses)
    with naming.offer(tree_db, tree_db.share("shelf", Shelf), host="127.0.0.1") as offer:
        with pyro.proxy(offer.uri, "json") as remote:
            with pytest.raises(pyro.errors.MessageTooLargeError, match="limit of 1048576 bytes"):
                remote.put("x" * (12 << 20))
            assert list(remote.boxes) == ["a"]
