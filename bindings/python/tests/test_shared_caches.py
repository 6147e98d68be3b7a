"""Private values of shared objects: data is stored or refused, and caches keep running."""

from __future__ import annotations

import functools
import json
import logging
import queue
import re
import threading
import uuid
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import pytest
import quorate
from quorate._objects import stored, values
from quorate.registry._children import Children


@pytest.fixture
def db() -> Iterator[quorate.Database]:
    with quorate.open("site", "declare database site;", coordination=True) as opened:
        yield opened


class Host:
    """It has no stored form."""

    def __init__(self, name: object = None) -> None:
        self.name, self.load = name, 0


def scripted(db: quorate.Database, **attributes: Any) -> Any:
    """An object whose method ``do`` runs the given lines, and returns their ``result``."""

    @quorate.shared
    class Script:
        def __init__(self) -> None:
            vars(self).update(attributes)

        def do(self, code: str) -> Any:
            names = {"self": self, "Host": Host, "re": re, "Lock": threading.Lock, "uuid": uuid}
            exec(code, names)
            return names.get("result")

    return db.share("script", Script)


def record(db: quorate.Database) -> Any:
    return json.loads(db.run(lambda tx: tx.ZkShared["object/script"].data))


FILL = "if 'k' not in self._d: self._d['k'] = Host('k')"


@pytest.mark.parametrize(
    "code",
    [
        "self._items.append(Host()); result = len(self._items)",
        "if not self._set: self._set.add(Host())\nresult = 1",
        "self._deep[1][2] += 1; result = self._deep[1][2]",
        "self._deep[1][2] += 1; self.n += 1",
        "self._d['k'] = Host(); result = True",
        "self._d['k'] = re.ASCII; result = True",
        "self._none = re.ASCII; self.n += 1",
        f"self._d.pop('old', 0)\n{FILL}\nresult = True",
        f"result = 'k' in self._d\n{FILL}",
        f"{FILL}\nself._d['k'].load += 1; result = True",
        f"{FILL}; self.n += 1\nresult = True",
        f"{FILL}; self._next += 1\nresult = True",
        FILL,
        "self._d['k'] = {'balance': 5, 'lock': Lock()}; self.n += 5",
        "self._items.append(('a', re.compile('a')))",
        "self._none = Host()",
        "if self._none is None: self._none = []\nself._none.append(Host()); result = 1",
        "if not self._next: self._none, self._next = Host(), 1\nresult = 1",
    ],
)
def test_data_is_not_taken_for_a_cache(db: quorate.Database, code: str) -> None:
    deep: Any = defaultdict(lambda: defaultdict(lambda: 0))
    one = scripted(db, n=0, _next=0, _items=[], _set=set(), _d={"old": 1}, _deep=deep, _none=None)
    before = record(db)
    with pytest.raises(quorate.EncodingError, match="nothing was changed.*local="):
        one.do(code)
    assert record(db) == before


def test_a_value_that_another_method_reads_is_no_helper(db: quorate.Database) -> None:
    @quorate.shared
    class Lease:
        _owner: Any = None

        def take(self) -> bool:
            self._owner = Host()
            return True

        def owner(self) -> Any:
            return self._owner.name

    with pytest.raises(quorate.EncodingError, match="Lease._owner"):
        db.share("lease", Lease).take()


@pytest.mark.parametrize(
    "code",
    [
        f"{FILL}; self._misses += 1\nassert self._d['k'].name == 'k'",
        f"{FILL}\nself.token = uuid.uuid4()",
        "self._d.setdefault('k', Host())",
        "self._d['k'] = Lock()",
        "if self._none is None: self._none = Host()\nself._none.load += 1",
        "self._none = self._none or Host()",
        "if self._none is None: self._none = [Host()]",
        "if not self._empty: self._empty = Host()",
    ],
)
@pytest.mark.parametrize("result", ["None", "self._hits", "uuid.uuid4()"])
def test_a_cache_beside_data_ends_with_the_call(
    db: quorate.Database, caplog: pytest.LogCaptureFixture, code: str, result: str
) -> None:
    one = scripted(db, n=0, _hits=0, _misses=0, _d={"old": 1}, _none=None, _empty="")
    for _ in range(2):
        one.do(f"self._hits += 1; self.n += 1\n{code}\nresult = {result}")
    assert one.do("result = self.n, self._hits, self._d, self._none") == (2, 2, {"old": 1}, None)
    [warning] = caplog.messages
    assert "loses a value" in warning


def test_a_full_memo_takes_no_more_and_full_data_is_refused(
    db: quorate.Database, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stored, "BYTES_MAX", 2500)
    one = scripted(db, _pages={})
    for key in range(5):
        code = f"if {key} not in self._pages: self._pages[{key}] = 'x' * 1000"
        assert one.do(f"{code}\nresult = len(self._pages[{key}])") == 1000
    assert "_pages accepts no more entries" in caplog.text
    with pytest.raises(quorate.EncodingError, match=r"limit is 2500.*local=\['_pages'\]"):
        one.do("self._pages[9] = 'x' * 1000; result = True")
    assert one.do("result = list(self._pages)") == [0, 1]


@pytest.mark.parametrize("start", [None, {}])
@pytest.mark.parametrize("derived", ["sum(self.xs)", "{0: sum(self.xs)}"])
def test_a_derived_cache_is_never_stale(db: quorate.Database, start: Any, derived: str) -> None:
    one = scripted(db, xs=[1], _cache=start)
    code = f"if not self._cache: self._cache = {derived}\nresult = self._cache"
    assert one.do(code) in (1, {0: 1})
    one.xs = [5]
    assert one.do(code) in (5, {0: 5})


@pytest.mark.parametrize(
    ("start", "put", "kept"),
    [
        ({}, "self._cache['k'] = 1", {"k": 1}),
        (None, "self._cache = 1", 1),
        (None, "if self._cache is None: self._cache = {}\nself._cache['k'] = 1", {"k": 1}),
    ],
)
def test_data_under_the_name_of_a_cache_stays(
    db: quorate.Database, start: Any, put: str, kept: Any
) -> None:
    one = scripted(db, ttl=1, _cache=start)
    assert one.do(f"{put}\nresult = True")
    one.ttl = 5
    assert one.do("result = self._cache") == kept


def test_only_known_tools_are_local_without_a_warning(
    db: quorate.Database, caplog: pytest.LogCaptureFixture
) -> None:
    tools = [threading.RLock(), threading.Condition(), logging.getLogger(), re.compile("a"), re]
    tools += [len, functools.cache(abs), {"a": min}]
    holders = {"_store": Host(threading.Lock()), "_jobs": queue.Queue(), "_end": threading.Event()}
    one = scripted(db, **{f"_tool{n}": tool for n, tool in enumerate(tools)}, **holders)
    assert one.do("self._jobs.put(1); result = self._jobs.qsize()") == 1
    assert [text.split()[0] for text in caplog.messages] == [f"Script.{n}" for n in holders]


@pytest.mark.parametrize("pickles", [False, True])
def test_the_children_of_a_znode_are_stored_as_a_list(pickles: bool) -> None:
    assert values.encode([Children(["a:1"], {"a:1": b"{}"})], pickles) == b'[["a:1"]]'


@quorate.value
@dataclass
class Task:
    name: str
    steps: list[Task] = field(default_factory=list)

    def __post_init__(self) -> None:
        self._tries, self._pattern = 0, re.compile(self.name)
        for step in self.steps:
            vars(step)["_parent"] = self

    @functools.cached_property
    def title(self) -> str:
        return self.name.title()


def test_a_dataclass_keeps_attributes_that_are_no_fields(
    db: quorate.Database, caplog: pytest.LogCaptureFixture
) -> None:
    one = scripted(db, task=Task("a", [Task(str(number)) for number in range(30)]))
    for _ in range(2):
        one.do("self.task._tries += 1; self.task.title; self.task.name += 'b'")
    assert (one.task._tries, one.task.title, len(one.task.steps)) == (2, "Abb", 30)
    [warning] = caplog.messages
    assert "Task._parent is not a field" in warning
    # The first release writes back a field that it does not know.
    assert record(db)["task"]["v"][1]["\tattributes"] == {"_tries": 2}
