"""Large shared objects, which are stored by attribute and by entry."""

from __future__ import annotations

import copy
import heapq
import json
import pickle
import random
import re
from collections import Counter, OrderedDict, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from types import SimpleNamespace
from typing import Any

import pytest
import quorate
from kit import in_parallel, until
from quorate._objects import layout, link, pages, runner, stored, values
from quorate.testing import LocalCluster

SCHEMA = "declare database site;"


@quorate.value(name="parts.Disk")
@dataclass
class Disk:
    files: list[int]


@dataclass
class Ring:
    other: Any = None


class Space:
    def __init__(self, n: Any) -> None:
        self.n = n

    def __repr__(self) -> str:
        return repr(self.n)


TOOLS = {"copy": copy, "heapq": heapq, "json": json, "pickle": pickle, "Disk": Disk, "Ring": Ring}
TOOLS |= {"Counter": Counter, "OrderedDict": OrderedDict, "defaultdict": defaultdict}
TOOLS |= {"Space": Space}


class Scripted:
    __slots__ = ()

    def do(self, code: str) -> Any:
        names = {**TOOLS, "self": self}
        exec(code, names)
        return names.get("r")

    @quorate.reads
    def read(self, code: str) -> Any:
        return eval(code, {**TOOLS, "self": self})


@quorate.shared
class Fleet(Scripted):
    def __init__(self, size: int = 1200) -> None:
        self.n = 0
        self.hosts = {f"h{i}": [i] for i in range(size)}
        self._jobs = defaultdict(lambda: [0], {f"h{i}": [i] for i in range(size)})
        self.flat = dict.fromkeys(range(size), 1)
        self.log = list(range(size))
        self._seen = set(range(size))


@pytest.fixture
def db() -> Iterator[quorate.Database]:
    with quorate.open("site", SCHEMA, coordination=True) as opened:
        yield opened


def records(db: quorate.Database) -> dict[str, bytes]:
    return db.run(lambda tx: {row.key: row.data for row in tx.ZkShared})


def another_process(db: quorate.Database) -> Any:
    """The object, with caches of its own."""
    own = link.Link(db._objects.link.native, runner.Runner(), is_alone=True)
    objects = type(db._objects)(own)
    objects._server = db._objects._server
    return objects.find(db, "fleet", 1, "local")


#: `D` is a dict of lists, `K` and `J` are keys, and `N` is a number.
STEPS = """
self.n += 1
D[K] = [N]
D[K] = [N]; D[J] = [[N], 'x' * 9 * N]
D[K].append(N)
D[K] += [Disk([N])]
D[K][-1].files.append(N)
D[K][0] = float(D[K][0])
D.get(K, []).append(N)
D.setdefault(K, []).append(N)
heapq.heappush(D[K], -N)
del D[K]
D[K] = D.pop(K)
D[J] = D.pop(K); D[J].append(N)
k, v = D.popitem(); v.append(N); D[k] = v
k, v = D.popitem(last=False); v.append(N); D[k] = v
D.move_to_end(K, last=N % 2)
D[K], D[J] = D[J], D[K]
D.update({f'h{i}': [N] for i in range(N)})
D |= {K: [N]}
dict(D)[K].append(N)
{**D}[K].append(N)
D.copy()[K].append(N)
copy.copy(D)[K].append(N)
copy.deepcopy(D)[K].append(N)
(D | {})[K].append(N)
({} | D)[K].append(N)
next(reversed(D.values())).append(N)
[v.append(N) for k, v in D.items() if k == K]
[D[k].reverse() for k in D]
[D.pop(k) for k in list(D)[N % 3 :: 2]]
dict.__setitem__(D, K, [N]) if K in D else None
r = json.dumps(D, default=repr)
r = list(pickle.loads(pickle.dumps(self.hosts)).items())
r = D[K], len(D), J in D, D == dict(D), isinstance(D, dict)
D[K].append(N); D[J] = []; self.log.clear(); raise ValueError
old = list(D.items()); D.clear(); D.update(old[::-1])
D.clear() if N < 9 else None
self.hosts = dict(self.hosts)
self.hosts = OrderedDict(self.hosts)
self.hosts = defaultdict(list, self.hosts)
self.spare = self.hosts; self.hosts = {f'h{i}': [i] for i in range(N)}
self.hosts, self.spare = self.spare, self.hosts
del self.spare
self._last = D[K]
self._last.append(N)
self._last = None
self._last = self.log
vars(self)['hosts'][K].append(N)
copy.copy(self).log.append(N)
self.flat[N] = True
self.flat[N] = 1.0
self.flat[float(N)] = self.flat.pop(N)
self.flat = {True if k == 1 else k: v for k, v in self.flat.items()}
self.flat[(N, b'$')] = self.flat['$'] = '",\\n'
self.flat = Counter(self.flat); self.flat.update([N])
self.flat[frozenset()] = N
del self.flat[frozenset()]
heapq.heappop(self.log)
self.log += range(N)
self._seen ^= {N}
""".strip().splitlines()

STATE = """repr({
    n: ([isinstance(v, kind) for kind in (OrderedDict, defaultdict, Counter)], [*v.items()])
    if isinstance(v, dict) else sorted(v) if isinstance(v, set) else v
    for n, v in sorted(vars(self).items())
})"""


@pytest.mark.parametrize("seed", range(4))
def test_random_changes_equal_those_of_a_plain_object(
    db: quorate.Database, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    monkeypatch.setattr(layout, "_OBJECT_BYTES", 3000 if seed % 4 == 3 else 300)
    monkeypatch.setattr(layout, "_PART_BYTES", 60)
    monkeypatch.setattr(pages, "_PAGE_BYTES", 80)
    rng, model = random.Random(seed), Fleet(30)
    users = [db.share("fleet", Fleet, 30), another_process(db), another_process(db)]
    users[1]._replica.link.runner.willing = lambda *_: None  # so it sends swaps
    for _ in range(300):
        code = rng.choice(STEPS)
        words = {"D": rng.choice(["self.hosts", "self._jobs"]), "N": str(rng.randrange(40))}
        words |= {key: f"'h{rng.randrange(30)}'" for key in "KJ"}
        for word, text in words.items():
            code = re.sub(rf"\b{word}\b", text, code)
        writer, reader = rng.choices(users, [6, 6, 1], k=2)
        changed = copy.deepcopy(model)
        try:
            expected = changed.do(code)
        except Exception as error:
            with pytest.raises(type(error)):
                writer.do(code)
        else:
            model = changed
            assert writer.do(code) == expected, code
        assert reader.read(STATE) == model.read(STATE), code
    assert another_process(db).read(STATE) == model.read(STATE)
    users[0].do("vars(self).clear()")
    assert list(records(db)) == ["class/fleet", "object/fleet"]


@pytest.mark.parametrize(
    ("code", "count"),
    [
        ("self.n += 1", 1),
        ("r = self.hosts['h7']", 0),
        ("self.hosts['h7'][0] = 1", 3),
        ("self._jobs['h7'][0] = 1", 3),
        ("self._jobs['new'].append(1)", 3),
        ("del self.flat[7]", 3),
    ],
)
def test_a_change_writes_and_decodes_little(
    db: quorate.Database, monkeypatch: pytest.MonkeyPatch, code: str, count: int
) -> None:
    fleet, other = db.share("fleet", Fleet), another_process(db)
    look = "self.hosts['h1'], self._jobs['h1'], self.log[1], 1 in self._seen"
    assert fleet.read(look) == other.read(look)
    before, decode, sizes = records(db), values.decode, []

    def counting(data: bytes, pickles: bool = False) -> Any:
        sizes.append(len(data))
        return decode(data, pickles)

    monkeypatch.setattr(values, "decode", counting)
    fleet.do(code)
    other.read(look)
    written = dict(records(db).items() - before.items())
    assert len(written) == count and sum(map(len, written.values())) < 2000 and sum(sizes) < 3000


def test_values_that_were_read_stay_as_they_are(
    db: quorate.Database, caplog: pytest.LogCaptureFixture
) -> None:
    fleet = db.share("fleet", Fleet)
    hosts = fleet.hosts
    fleet.do("self.hosts['h1'].append(2); del self.hosts['h2']")
    assert hosts == Fleet().hosts != fleet.hosts
    for code in "self.hosts['h1'].clear()", "self.flat.clear()", "heapq.heappop(self.log)":
        with pytest.raises(quorate.UsageError):
            fleet.read(code)
    heapq.heappop(fleet.hosts["h3"])
    fleet.do("self.hosts['h4'].append(self.hosts['h3'][0])")
    until(lambda: fleet.hosts["h3"] == [3])
    assert fleet.hosts["h4"] == [4, 3] and fleet.log[0] == 0 and "was discarded" in caplog.text
    assert fleet.read("eval('h5', self.hosts)") == [5]
    until(lambda: "__builtins__" not in fleet.hosts)


@pytest.mark.parametrize("code", ["self._jobs['h1'].clear()", "self._seen.clear()"])
def test_a_reading_method_changes_a_private_part_for_one_state_only(
    db: quorate.Database, caplog: pytest.LogCaptureFixture, code: str
) -> None:
    @quorate.shared
    class Lending(Fleet):
        def __getitem__(self, key: str) -> list[int]:
            return self._jobs[key]

    fleet = db.share("fleet", Lending)
    for key in "h1", "h2":
        with pytest.raises(quorate.UsageError):
            fleet[key].append(1)
        assert fleet.read("len(self._jobs.values())") == 1200 and not caplog.text
        fleet.n += 1
    fleet.read(code)
    until(lambda: fleet.n and "changed by a @quorate.reads method" in caplog.text)
    fleet.n += 1
    assert fleet.read("self._jobs['h1'], len(self._seen)") == ([1], 1200)


@pytest.mark.parametrize(
    ("item", "change"),
    [
        ("[i]", "heapq.heappush(IT, -1)"),
        ("{'a': Disk([i])}", "heapq.heappop(IT['a'].files)"),
        ("Space(n=i)", "IT.n += 1"),
        ("[Space(n={})]", "IT[0].n[1] = 2"),
    ],
)
@pytest.mark.parametrize("name", ["self.all", "self._all"])
def test_a_change_around_the_methods_of_a_dict_is_refused(
    db: quorate.Database, item: str, change: str, name: str
) -> None:
    @quorate.shared(pickle="Space" in item)
    class Plain(Scripted):
        pass

    one = db.share("fleet", Plain)
    one.do(f"{name} = {{i: {item} for i in range(1200)}}")
    before, entry = records(db), one.read(f"repr({name}[7])")
    with pytest.raises(quorate.UsageError, match="bypassing the dict's own methods"):
        one.do("self.n = 1; " + change.replace("IT", f"dict.get({name}, 7)"))
    assert records(db) == before and one.read(f"repr({name}[7])") == entry
    one.do(change.replace("IT", f"{name}[7]"))
    assert one.read(f"repr({name}[7])") != entry


def test_a_method_is_not_blamed_for_the_change_of_a_reader(db: quorate.Database) -> None:
    fleet = db.share("fleet", Fleet)
    heapq.heappop(fleet.hosts["h1"])
    assert fleet.do("r = dict.get(self.hosts, 'h1')[:]") == [1]


def test_slots_pickles_and_class_data(db: quorate.Database) -> None:
    @quorate.shared(pickle=True)
    class Slotted(Scripted):
        __slots__ = ("_rings", "things")

        def __init__(self) -> None:
            self._rings = {i: Ring() for i in range(99)}
            self.things = {i: SimpleNamespace(n=i) for i in range(99)}

    one = db.share("fleet", Slotted)
    one.read("setattr(self.things[90], 'n', 0)")
    one.do("self._rings[1].other = self._rings[1]; self.things[1].n = 7")
    assert one.read("self._rings[1].other is self._rings[1]")
    assert (one.things[1].n, one.things[90].n) == (7, 90)
    with pytest.raises(quorate.UsageError, match="is a class attribute"):
        one.do("type(self).count = 1")


def test_the_limit_counts_all_parts(db: quorate.Database, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stored, "BYTES_MAX", 70_000)
    fleet = db.share("fleet", Fleet)
    before = records(db)
    for value in "'x' * 30_000", "object()":
        with pytest.raises(quorate.EncodingError):
            fleet.do(f"self.n = 1; self.hosts['h1'] = {value}")
    assert records(db) == before
    fleet.do("self._cache = dict.fromkeys(range(500), 1)")
    fleet.do("self._cache[0] = 'x' * 30_000; self._jobs['new'].append(1)")
    assert fleet.read("hasattr(self, '_cache'), self._jobs['new']") == (False, [0, 1])


def test_a_missing_page_is_an_error_and_no_part_outlasts_its_object(db: quorate.Database) -> None:
    db.share("fleet", Fleet)
    page = next(key for key in records(db) if key.count("/") == 3)
    db.run(lambda tx: tx.delete(tx.ZkShared[page]))
    with pytest.raises(quorate.EncodingError, match="missing or damaged"):
        another_process(db).read("self.hosts")
    db.unshare("fleet")
    assert not records(db)
    db.share("fleet", Fleet)
    with db.transaction() as tx:  # as version 0.1.0 deletes it
        del tx.ZkShared["object/fleet"], tx.ZkShared["class/fleet"]
    assert db.share("fleet", Fleet, 1).hosts == {"h0": [0]} and len(records(db)) == 2


@pytest.mark.parametrize("health", [None, {"version": "0.1.0"}])
def test_an_object_stays_one_record_beside_an_older_node(db: quorate.Database, health: Any) -> None:
    member = {"health": health}
    node: Any = lambda: SimpleNamespace(status=lambda: {"members": [member]})  # noqa: E731
    db._objects.link.runner.may_divide = lambda: link._may_divide(node)
    fleet = db.share("fleet", Fleet)
    fleet.n += 1
    assert json.loads(records(db)["object/fleet"])["hosts"] == Fleet().hosts
    member["health"] = {"version": "0.2.0"}
    fleet.n += 1
    # Version 0.1.0 compares this with the name of its class before each read and change.
    assert "needs Quorate 0.2.0" in json.loads(records(db)["object/fleet"])["_class"]
    assert fleet.hosts == Fleet().hosts


def test_a_guest_follows_the_changes() -> None:
    with LocalCluster(1, SCHEMA, coordination=True) as cluster:
        fleet = cluster[0].share("fleet", Fleet)
        with quorate.visit(cluster._addresses[0], secret=True) as guest:
            seen = guest.shared("fleet")
            assert seen.hosts["h1"] == [1]
            fleet.do("self.hosts['h1'].clear()")
            until(lambda: seen.hosts["h1"] == [])
        with pytest.raises(quorate.ClosedError):
            _ = seen.n


@pytest.mark.parametrize("route", ["leader", "swap", "transaction"])
def test_all_nodes_change_one_dict(route: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with LocalCluster(3, SCHEMA, coordination=True) as cluster:
        until(cluster[0]._objects.link.runner.may_divide)
        cluster[0].share("fleet", Fleet)
        assert len(records(cluster[0])) > 2
        if route == "swap":
            monkeypatch.setattr(runner.Runner, "willing", lambda *_: None)
        elif route == "transaction":  # as under a leader without Python
            monkeypatch.setattr(runner, "PROCEDURE", "unknown")
        fleets = [cluster[node].shared("fleet", freshness="linearizable") for node in range(3)]
        code = "self.n += 1; self.hosts['h0'].append(self.n); self._jobs[self.n].append(1)"
        in_parallel(lambda fleet: [fleet.do(code) for _ in range(10)], fleets)
        for fleet in fleets:
            assert fleet.hosts["h0"] == [*range(31)]
            assert fleet.read("list(self._jobs)[1200:]") == [*range(1, 31)]
