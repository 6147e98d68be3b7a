"""A value that is read from a shared object is the caller's own, or refuses changes."""

from __future__ import annotations

import asyncio
import copy
import heapq
import json
import pickle
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import Any

import pytest
import quorate
from quorate._objects import snapshots, values
from quorate._objects.frozen import freeze

NAMES = {"copy": copy, "heapq": heapq, "MappingProxyType": MappingProxyType}


@quorate.value
@dataclass
class Route:
    hops: list[int] = field(default_factory=list)


@quorate.shared
class Settings:
    LIMITS = {"db": [1]}

    def __init__(self) -> None:
        self.open = {"db": [3, 1, 2]}
        self._closed = {"db": [3, 1, 2]}
        self._groups = defaultdict[str, list[int]](list)
        self._route = Route([1])

    def __getitem__(self, code: str) -> Any:
        return eval(code, {**NAMES, "Route": Route, "self": self})

    def __setitem__(self, code: str, value: Any) -> None:
        exec(f"{code} = value")

    def get(self, code: str) -> Any:
        return self[code]

    def ask(self, code: str) -> Any:
        return self[code]

    @quorate.reads
    def look(self, code: str) -> Any:
        return self[code]

    def __iter__(self) -> Iterator[list[int]]:
        yield from self._closed.values()

    @property
    def closed(self) -> dict[str, list[int]]:
        return self._closed

    @quorate.reads
    async def later(self) -> Any:
        return self._closed


@pytest.fixture
def db() -> Iterator[quorate.Database]:
    with quorate.open("site", "declare database site;", coordination=True) as opened:
        yield opened


@pytest.fixture
def settings(db: quorate.Database, monkeypatch: pytest.MonkeyPatch) -> Settings:
    monkeypatch.setattr(snapshots, "_BURST_COUNT", 1000)
    return db.share("settings", Settings)


def refused() -> Any:
    return pytest.raises(quorate.UsageError, match="read-only view")


@pytest.mark.parametrize("way", ["__getitem__", "get"])
@pytest.mark.parametrize("attribute", ["self.open", "self._closed", "self.LIMITS"])
def test_parts_refuse_changes_and_new_containers_take_them(
    settings: Settings, way: str, attribute: str
) -> None:
    def read(code: str) -> Any:
        return getattr(settings, way)(code.replace("X", attribute))

    whole = read("X")
    before = copy.deepcopy(whole)
    assert isinstance(whole, dict) and isinstance(whole["db"], list)
    assert json.loads(json.dumps(whole)) == whole == pickle.loads(pickle.dumps(whole))
    with refused():
        whole["new"] = 1
    for code in ["X['db']", "(X['db'],)[0]"]:
        with refused():
            read(code).append(1)
    for code in ["list(X.values())", "(X['db'],)", "{0: X['db']}"]:
        with refused():
            read(code)[0].append(1)
    with refused():
        read("Route(X['db'])").hops.append(1)
    for code in ["sorted(X['db'])", "list(X.values())", "copy.deepcopy(X['db'])"]:
        own = read(code)
        own.append(1)
        assert type(own) is list
    read("{'own': [], 'part': X}")["own"].append(1)
    read("Route()").hops.append(1)
    assert read("X") == before


@pytest.mark.parametrize("way", ["ask", "look"])
@pytest.mark.parametrize("attribute", ["self.open", "self._closed", "self.LIMITS"])
def test_an_ordinary_method_gives_a_plain_copy(
    settings: Settings, way: str, attribute: str
) -> None:
    own = getattr(settings, way)(attribute)
    assert (type(own), type(own["db"])) == (dict, list)
    own["db"].append(9)
    getattr(settings, way)("self._route").hops.append(9)
    assert 9 not in settings[attribute]["db"] + settings["self._route"].hops


def test_properties_iterators_and_views_hand_out_no_part(settings: Settings) -> None:
    parts = [
        settings.closed["db"],
        settings.LIMITS["db"],
        next(iter(settings)),
        next(settings["iter(self._closed.values())"]),
        list(settings["self._closed.values()"])[0],
        dict(settings["self._closed.items()"])["db"],
        settings["MappingProxyType(self._closed)"]["db"],
        asyncio.run(settings.later())["db"],
        settings["self._route"].hops,
        settings["self._groups['new']"],
        settings["self._closed.setdefault('new', [])"],
        settings["self._groups['new']"],
    ]
    for part in parts:
        with refused():
            part.append(1)
    with refused():
        settings.get("self._route").hops = []
    settings.get("self._closed.pop('db')").append("it is no part any more")


@pytest.mark.parametrize(
    "change",
    ["heapq.heappop(X)", "heapq.heappush(X, 0)", "heapq.heapify(X)", "list.append(X, 0)"],
)
@pytest.mark.parametrize("padding", [0, 2000])
def test_a_function_in_c_changes_no_nodes_view(
    settings: Settings, caplog: pytest.LogCaptureFixture, change: str, padding: int
) -> None:
    settings.open = {"db": [3, 1, 2], "padding": [0] * padding}
    with pytest.raises(quorate.UsageError, match="reads method modified its object"):
        settings[change.replace("X", "self.open['db']")]
    assert settings.open["db"] == [3, 1, 2] and not caplog.messages
    for read in (lambda: settings.open["db"], lambda: settings["self.open['db']"]):
        caplog.clear()
        eval(change, {**NAMES, "X": read()})
        assert read() == [3, 1, 2] and "The change was discarded" in caplog.text


def test_an_augmented_assignment_is_stored_or_refused(settings: Settings) -> None:
    settings["self._closed['db']"] += [4]
    settings.open |= {"web": [1]}
    assert settings.closed == {"db": [3, 1, 2, 4]} and list(settings.open) == ["db", "web"]
    ports = settings.closed["db"]
    with refused():
        ports += [5]
    with refused():
        settings.open["db"] += [5]
    assert ports == [3, 1, 2, 4] and settings.open["db"] == [3, 1, 2]


def test_a_dict_can_be_the_globals_of_eval(settings: Settings) -> None:
    assert settings["eval('db[0]', self.open)"] == 3 and list(settings.open) == ["db"]


def test_a_loop_of_reads_compares_seldom(monkeypatch: pytest.MonkeyPatch) -> None:
    now, budget, comparisons = 1000.0, snapshots.Budget(0.001), 0
    monkeypatch.setattr("quorate._objects.snapshots.monotonic", lambda: now)
    for _ in range(10_000):
        now += 0.001
        if now >= budget.due:
            budget.spend()
            comparisons += 1
    assert 200 <= comparisons <= 220, "a fiftieth of 10 s, after a burst"


class Peer:
    def __init__(self) -> None:
        self.name, self.tags, self._hash = "a", ["x"], None
        self.me = self


def test_an_unpickled_object_refuses_changes(db: quorate.Database) -> None:
    @quorate.shared(pickle=True)
    class Peers:
        def __init__(self) -> None:
            self.peers = [Peer()]

        def __getitem__(self, place: int) -> Peer:
            return self.peers[place]

        def first(self) -> Peer:
            return self.peers[0]

    peers = db.share("peers", Peers)
    for peer in (peers.peers[0], peers[0]):
        assert isinstance(peer, Peer) and peer.me is peer
        with refused():
            peer.name = "b"
        with refused():
            peer.tags.append("y")
        peer._hash = 1  # type: ignore[assignment]
        copy.deepcopy([peer])[0].tags.append("y")
    peers.first().tags.append("a result is the caller's own")
    peers.peers = [peers[0]]
    assert (peers[0].name, peers[0].tags) == ("a", ["x"])


@pytest.mark.parametrize(
    ("value", "changes"),
    [
        (deque([[1]], 5), "v.append(1); v.popleft(); v.rotate(); v += [1]; v[0].append(1)"),
        (OrderedDict(a=[1]), "v.move_to_end('a'); v.popitem(); v['b'] = 1; v['a'].append(1)"),
        (Counter("aab"), "v['a'] += 1; v.subtract('a'); v.update('a'); v += v; del v['a']"),
        (defaultdict(list, a=[1]), "v['b'].append(1); v['b'] = 1; v.clear(); v['a'].append(1)"),
    ],
)
def test_frozen_collections_read_and_copy_as_the_plain_ones(value: Any, changes: str) -> None:
    frozen = freeze(value, set())
    for change in changes.split("; "):
        with refused():
            exec(change, {"v": frozen})
    assert frozen == value and repr(frozen) == repr(value) and isinstance(frozen, type(value))
    again = [values.decode(values.encode(frozen, pickles), pickles) for pickles in (False, True)]
    for made in (*again, frozen.copy(), copy.copy(frozen), copy.deepcopy(frozen)):
        assert type(made) is type(value) and repr(made) == repr(value)
    join = "v + v" if isinstance(value, deque | Counter) else "v | v"
    assert eval(join, {"v": frozen}) == eval(join, {"v": value})
