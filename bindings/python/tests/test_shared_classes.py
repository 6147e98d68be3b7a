"""Ordinary classes as shared objects: private attributes, slots, class data, and namesakes."""

from __future__ import annotations

import functools
import json
import logging
import re  # noqa: F401  (for the lines that `Scripted` runs)
import sys
import threading
import time
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from types import ModuleType
from typing import Any

import pytest
import quorate
from kit import leader_of, together
from quorate._objects import classes, runner
from quorate.testing import LocalCluster

SCHEMA = "declare database site;"


@pytest.fixture
def db() -> Iterator[quorate.Database]:
    with quorate.open("site", SCHEMA, coordination=True) as opened:
        yield opened


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(3, SCHEMA, coordination=True) as nodes:
        yield nodes


class Scripted:
    """Runs a test's own lines as the body of a method."""

    def do(self, code: str) -> None:
        exec(code, globals(), {"self": self})

    def ask(self, code: str) -> Any:
        return eval(code, globals(), {"self": self})

    @quorate.reads
    def read(self, code: str) -> Any:
        return eval(code, globals(), {"self": self})


class Host:
    """It has no stored form."""


def record(db: quorate.Database, key: str) -> Any:
    return json.loads(db.run(lambda tx: tx.ZkShared[key].data))


def test_private_attributes_outlive_the_leader() -> None:
    @quorate.shared
    class Roles:
        def __init__(self) -> None:
            self._role, self.__seen, self._class = "new", set[str](), "its own"
            self._lock, self._log = threading.Lock(), logging.getLogger(__name__)

        @property
        def role(self) -> str:
            return self._role

        @role.setter
        def role(self, role: str) -> None:
            with self._lock:
                self._role = role
                self.__seen.add(role)

        @quorate.reads
        def seen(self) -> Any:
            return self.__seen, self._class, self._log.name

    with LocalCluster(3, SCHEMA, coordination=True) as nodes:
        leader = leader_of(nodes[0])
        nodes[leader].share("roles", Roles).role = "lab"
        roles = nodes[(leader + 1) % 3].shared("roles", timeout=60, freshness="linearizable")
        assert roles.role == "lab"
        roles = nodes[(leader + 1) % 3].shared("roles")
        nodes.kill(leader)
        assert (roles.role, roles.seen()) == ("lab", ({"lab"}, "its own", __name__))


@pytest.mark.parametrize("pickles", [False, True])
def test_the_types_of_collections_are_stored(db: quorate.Database, pickles: bool) -> None:
    @quorate.shared(pickle=pickles)
    class Tally(Scripted):
        def __init__(self) -> None:
            self._last, self._order = deque[int](maxlen=2), OrderedDict(a=1, b=2)
            self._votes = Counter[str]()
            self._deep: Any = defaultdict(lambda: defaultdict(int))
            self.groups = defaultdict[str, list[int]](list)

    tally = db.share("tally", Tally)
    for number in range(3):
        tally.do(f"self._last.append({number}); self._votes['a'] += 1; self._deep[1][2] += 1")
    tally.do("self._order.move_to_end('a'); self.groups['g'].append(1)")
    assert tally.read("list(self._last), list(self._order)") == ([1, 2], ["b", "a"])
    assert tally.read("self._votes.most_common(), self._deep[1][2]") == ([("a", 3)], 3)
    assert tally.groups["none"] == [] and tally.groups == {"g": [1]}
    kept = record(db, "object/tally")["\tprivate"]
    assert kept.keys() == {"_last", "_order", "_votes", "_deep"}


def test_a_private_index_and_its_entries_stay_one(db: quorate.Database) -> None:
    @quorate.shared
    class Jobs(Scripted):
        def __init__(self) -> None:
            self.rows = [{"id": 0}]
            self._by_id, self._heap = {0: self.rows[0]}, list[Any]()

    jobs = db.share("jobs", Jobs)
    jobs.do("job = {'id': 1}; self._heap.append((5, job)); self._by_id[1] = job")
    jobs.do("self._by_id[0]['done'] = self._by_id[1]['done'] = True")
    assert jobs.rows == [{"id": 0, "done": True}]
    assert jobs.read("self._heap") == [(5, {"id": 1, "done": True})]

    # The first release changes a public attribute, and writes the aliases back as they were.
    data = json.dumps({**record(db, "object/jobs"), "rows": [{"id": 7}]}).encode()
    db.run(lambda tx: tx.update(tx.ZkShared["object/jobs"], data=data, stamp=1))
    assert jobs.read("self._by_id[0], self.rows") == ({"id": 0, "done": True}, [{"id": 7}])


def test_slots_and_dataclasses_are_stored_and_keep_unknown_attributes(db: quorate.Database) -> None:
    @quorate.shared(name="Point")
    @dataclass(slots=True)
    class Slotted:
        x: int = 0
        _trail: list[int] = field(default_factory=list)

        def move(self) -> list[int]:
            self._trail.append(self.x)
            self.x += 1
            return list(self._trail)

    class Base:
        __slots__ = ("x",)

    @quorate.shared(name="Point")
    class Mixed(Base):
        def __init__(self) -> None:
            self.x, self.y = 0, 7

    point = db.share("point", Slotted, 5)
    assert point.move() == [5]
    mixed = db.share("point", Mixed)
    mixed.x = 9
    assert point.move() == [5, 9] and (mixed.x, mixed.y) == (10, 7)
    with pytest.raises(AttributeError):
        point.z = 1  # type: ignore[attr-defined]


def test_a_cached_property_is_stored_only_after_a_change(db: quorate.Database) -> None:
    @quorate.shared
    class Lazy(Scripted):
        def __init__(self) -> None:
            self.rows = [{"id": 1}]

        @functools.cached_property
        def _by_id(self) -> dict[int, Any]:
            return {row["id"]: row for row in self.rows}

        @functools.cached_property
        def notes(self) -> list[str]:
            return []

        @functools.cached_property
        def _helper(self) -> Host:
            return Host()

    lazy = db.share("lazy", Lazy)
    lazy.do("self._by_id[1]['n'] = 1; self.notes; self._helper.used = True")
    assert "\tprivate" not in record(db, "object/lazy")
    lazy.do("self.rows.append({'id': 2}); self.notes.append('kept')")
    assert lazy.ask("list(self._by_id)") == [1, 2] and lazy.notes == ["kept"]
    lazy.notes = ["assigned"]
    assert lazy.notes == ["assigned"]
    del lazy.notes
    assert lazy.notes == []


def test_local_attributes_stay_in_the_process(
    db: quorate.Database, caplog: pytest.LogCaptureFixture
) -> None:
    @quorate.shared(local=["_hits", "__seen"])
    class Base(Scripted):
        def __init__(self) -> None:
            self._hits, self.__seen, self._kept = list[int](), list[int](), 0
            self._lock, self._host = threading.Lock(), Host()

    @quorate.shared
    class Derived(Base):
        pass

    one = db.share("one", Derived)
    one.do("self._hits.append(1); self._Base__seen.append(1); self._kept = 1")
    assert record(db, "object/one")["\tprivate"] == {"_kept": 1}
    assert one.read("self._hits.append(2) or self._hits") == [1, 2]
    [warning] = caplog.messages
    assert "Derived._host is not stored" in warning and "local=['_host']" in warning
    with pytest.raises(quorate.ParameterError, match="list of attribute names"):
        quorate.shared(local=["_a, _b"])


def test_a_resource_stays_local_and_is_never_copied(
    db: quorate.Database, caplog: pytest.LogCaptureFixture
) -> None:
    closed = []

    class Connection:
        def __init__(self) -> None:
            self.lock = threading.Lock()

        def __del__(self) -> None:
            closed.append(self)

    @quorate.shared
    class Client(Scripted):
        def __init__(self) -> None:
            self._connection = connection

    connection = Connection()
    assert db.share("client", Client).ask("id(self._connection)") == id(connection)
    assert not closed and "Client._connection is not stored" in caplog.text


def test_a_cache_keeps_running(db: quorate.Database, caplog: pytest.LogCaptureFixture) -> None:
    @quorate.shared
    class Squares(Scripted):
        def __init__(self) -> None:
            self.factor, self._hits, self._parser = 1, 0, None
            self._known, self._cache, self._patterns = dict[int, int](), {"old": 1}, {"old": 1}

        @quorate.reads
        def square(self, number: int) -> int:
            self._hits += 1
            return self._known.setdefault(number, self.factor * number * number)

    squares = db.share("squares", Squares)
    assert [squares.square(3), squares.square(3)] == [9, 9]
    assert [text.split()[0] for text in caplog.messages] == ["Squares._hits", "Squares._known"]
    squares.do("self.factor = 2; self._known.clear()")
    assert squares.square(3) == 18
    squares.do("self._cache[1] = Host(); self._patterns[1] = re.compile('a'); self.factor = 3")
    assert squares.read("self._cache, self._patterns, self.factor") == ({"old": 1}, {"old": 1}, 3)
    assert squares.ask("setattr(self, '_parser', Host()) or 'parsed'") == "parsed"
    squares.do("self._cache[2] = 'x' * 5_000_000; self.factor = 4")
    assert squares.factor == 4 and "Squares._parser loses" in caplog.text


@pytest.mark.parametrize(
    "change",
    [
        "self._hosts.update(a=Host())",
        "self._items.append(re.compile('a'))",
        "setattr(self, '_items', range(3))",
        "setattr(self, '_role', Host()) or 'a result'",
        "[self._hosts.update(a=Host()), setattr(self, 'count', 1)]",
    ],
)
def test_private_data_without_a_stored_form_is_refused(db: quorate.Database, change: str) -> None:
    @quorate.shared
    class Hosts(Scripted):
        def __init__(self) -> None:
            self.count, self._hosts, self._items = 0, dict[str, Any](), [1]
            self._role = "new"

    hosts = db.share("hosts", Hosts)
    with pytest.raises(quorate.EncodingError, match=r"nothing was changed: Hosts\._.*local="):
        hosts.ask(change)
    assert hosts.read("self.count, self._hosts, self._items") == (0, {}, [1])


def test_a_change_of_class_data_is_stored_or_refused(db: quorate.Database) -> None:
    @quorate.shared(local=["calls"])
    class Plugins(Scripted):
        PORTS = {"web": [80]}
        made = calls = 0
        _names: list[str] = []
        _allowed = {"a"}

        @classmethod
        def count(cls) -> None:
            cls.made += 1

    plugins = db.share("plugins", Plugins)
    for change in ["self.PORTS['web'].append(1)", "type(self).made += 1", "type(self).new = 1"]:
        with pytest.raises(quorate.UsageError, match="is a class attribute"):
            plugins.do(f"self._names.append('lost'); {change}")
    with pytest.raises(quorate.UsageError, match="Plugins.made is a class attribute"):
        plugins.count()
    assert (plugins.PORTS, plugins.made, hasattr(Plugins, "new")) == ({"web": [80]}, 0, False)
    plugins.do("self._names.append('kept'); type(self).calls += 1")
    assert record(db, "object/plugins")["\tprivate"] == {"_names": ["kept"]}
    Plugins._allowed, Plugins.made = {"b"}, 5
    assert plugins.ask("self._allowed, self.made, self._names") == ({"b"}, 5, ["kept"])
    assert (Plugins._names, Plugins.calls) == ([], 1)


def as_released(db: quorate.Database, name: str, kind: type, arguments: str, **state: Any) -> None:
    """Stores an object as the first release did."""
    shared = classes.described(kind)
    about = {
        "class_name": shared.name,
        "methods": sorted(shared.reading | shared.writing),
        "properties": [],
        "arguments": {shared.code: arguments},
    }
    with db.transaction() as tx:
        for key, data in [("class", about), ("object", {**state, "_class": shared.name})]:
            tx.ZkShared.insert(
                key=f"{key}/{name}", first=1, stamp=1, data=json.dumps(data).encode()
            )


def test_an_object_of_the_first_release_opens_whole(db: quorate.Database) -> None:
    @quorate.shared
    class Stepper:
        def __init__(self, step: int) -> None:
            self.total, self._step, self._steps = 0, step, 0

        def step(self) -> list[int]:
            self.total += self._step
            self._steps += 1
            return [self.total, self._steps]

    for name in "ab":
        as_released(db, name, Stepper, "[[3],{}]", total=10)
    for stepper in db.shared("a"), db.share("b", Stepper, 100):
        assert [stepper.step(), stepper.step()] == [[13, 1], [16, 2]]

    # That release writes back only keys without `_`, and knows neither marks nor the new version.
    assert [key for key in record(db, "object/a") if key.startswith("_")] == ["_class"]
    shared = classes.described(Stepper)
    request = f"call\nobject/a\nStepper\n{shared.code}\ncall\nstep\n[[],{{}}]".encode()
    assert db.run(lambda tx: runner.Runner().serve(tx, request)) == b"=[19,3]"
    assert shared.signature != shared.code


def config(
    patch: pytest.MonkeyPatch, module: str, attribute: str, value: int = 0, mark: str = ""
) -> Any:
    """A class ``Config`` in a module of its own."""
    made = ModuleType(module)
    patch.setitem(sys.modules, module, made)
    source = f"""
import quorate
@quorate.shared{mark}
class Config:
    def __init__(self): self.{attribute} = 1
    def reset(self):
        self.{attribute} = {value}
        return __name__
"""
    exec(source, vars(made))
    return made.Config


def restart(patch: pytest.MonkeyPatch, db: quorate.Database) -> None:
    """Lets the program forget its classes."""
    patch.setattr(classes, "_by_name", {})
    vars(db._objects.link.runner).update(vars(runner.Runner()))


@pytest.mark.parametrize("attribute", ["credit", "retries"], ids=["same code", "other code"])
def test_each_object_runs_its_own_class(
    cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch, attribute: str
) -> None:
    monkeypatch.setattr(classes, "_by_name", {})
    kinds = {"billing": config(monkeypatch, "billing", "credit")}
    kinds["mail"] = config(monkeypatch, "mail", attribute)
    follower = (leader_of(cluster[0]) + 1) % 3
    for name, kind in kinds.items():
        assert cluster[follower].share(name + attribute, kind).reset() == name
        for node in range(3):
            found = cluster[node].shared(name + attribute, timeout=60)
            assert isinstance(found, kind) and found.reset() == name


@pytest.mark.parametrize(
    ("first", "module", "attribute"),
    [("billing", "mail", "credit"), ("billing", "__main__", "retries"), ("__main__", "mail", "n")],
)
def test_a_namesake_does_not_stand_in(
    db: quorate.Database, monkeypatch: pytest.MonkeyPatch, first: str, module: str, attribute: str
) -> None:
    db.share("billing", config(monkeypatch, first, "credit"))
    restart(monkeypatch, db)
    other = config(monkeypatch, module, attribute, 5)
    with pytest.raises(quorate.NoClassError, match="moved to another module"):
        db.shared("billing", timeout=0.01).reset()
    if attribute != "credit":
        with pytest.raises(quorate.UsageError, match=r"is of class \S+Config, not \S+Config"):
            db.share("billing", other)
    assert record(db, "object/billing") == {"credit": 1, "_class": "Config"}


@pytest.mark.parametrize(
    ("first", "then", "value", "mark"),
    [
        ("billing", "billing", 5, ""),
        ("billing", "__main__", 5, ""),
        ("__main__", "billing", 5, ""),
        ("billing", "app.billing", 5, ""),
        ("billing", "moved", 0, ""),
        ("billing", "moved", 5, "(name='Config')"),
    ],
)
def test_a_script_and_a_new_version_are_the_same_class(
    db: quorate.Database,
    monkeypatch: pytest.MonkeyPatch,
    first: str,
    then: str,
    value: int,
    mark: str,
) -> None:
    db.share("billing", config(monkeypatch, first, "credit"))
    restart(monkeypatch, db)
    config(monkeypatch, then, "credit", value, mark)
    config(monkeypatch, "mail", "retries")
    assert db.shared("billing").reset() == then and db.shared("billing").credit == value


def test_a_moved_class_is_known_after_one_share(
    db: quorate.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    db.share("billing", config(monkeypatch, "billing", "credit"))
    db.share("billing", config(monkeypatch, "moved", "credit", 5))
    restart(monkeypatch, db)
    config(monkeypatch, "moved", "credit", 6)
    assert db.shared("billing").reset() == "moved"


def test_an_object_without_a_recorded_origin_gets_its_class_or_an_error(
    db: quorate.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    restart(monkeypatch, db)
    as_released(db, "billing", config(monkeypatch, "billing", "credit"), "[[],{}]", credit=1)
    config(monkeypatch, "billing", "credit", 5)
    config(monkeypatch, "mail", "retries")
    assert db.shared("billing").reset() == "billing"
    restart(monkeypatch, db)
    for module in "billing", "shop":
        config(monkeypatch, module, "credit", 5)
    with pytest.raises(quorate.UsageError, match="billing.Config or shop.Config"):
        db.shared("billing")


def test_a_name_that_is_given_to_a_namesake_refuses_the_old_proxy(
    db: quorate.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = db.share("config", config(monkeypatch, "billing", "credit"))
    db.unshare("config")
    new = db.share("config", config(monkeypatch, "mail", "retries"))
    with pytest.raises(quorate.UsageError, match="of class mail.Config, not billing.Config"):
        old.reset()
    assert new.retries == 1


def test_a_method_and_the_calls_behind_it_get_the_run_limit() -> None:
    began = threading.Event()

    @quorate.shared(run_limit=120)
    class Report:
        built = 0

        def build(self) -> str:
            began.set()
            time.sleep(1.5)
            self.built += 1
            return "done"

    @quorate.shared
    class Quick:
        count = 0

    with LocalCluster(1, SCHEMA, coordination=True, commit_limit_ms=1000) as nodes:
        report, quick = nodes[0].share("report", Report), nodes[0].share("quick", Quick)

        def count() -> None:
            assert began.wait(60)
            quick.count = 1

        together(report.build, count)
        assert (report.built, quick.count) == (1, 1)
