"""Shared objects in one process: alone, on disk, and on a local cluster."""

from __future__ import annotations

import asyncio
import copy
import enum
import errno
import functools
import gc
import threading
import time
import weakref
from collections.abc import Iterator
from dataclasses import dataclass, field
from fractions import Fraction
from pathlib import Path
from typing import Any

import pytest
import quorate
import quorate.aio
from kit import leader_of, together
from quorate._objects import interface
from quorate.testing import LocalCluster

SCHEMA = "declare database site; class Note { string text; list; };"


class Refused(PermissionError):
    def __init__(self, node: int, *, why: str) -> None:
        super().__init__(f"node {node}: {why}")
        self.node = node


@quorate.value
class Role(enum.Enum):
    EDGE = "edge"
    CORE = "core"


@quorate.value(name="site.Machine")  # the manual's examples run in this process too
@dataclass
class Machine:
    name: str
    role: Role = Role.EDGE
    tags: list[str] = field(default_factory=list)


@quorate.shared
class Site:
    """A site."""

    LIMIT = 3

    def __init__(self, name: str, site_id: int = 0) -> None:
        self.name, self.site_id = name, site_id
        self.disabled: set[int] = set()
        self.machines: dict[int, Any] = {}
        self.count = 0
        self._lock = threading.Lock()

    @quorate.reads
    def is_disabled(self, node: int) -> bool:
        """True after ``disable``."""
        with self._lock:
            return node in self.disabled

    @quorate.reads
    def everything(self) -> dict[int, Any]:
        return self.machines

    @quorate.reads
    def cheat(self, how: str) -> None:
        exec(how)

    def disable(self, node: int) -> int:
        self.disabled.add(node)
        if len(self.disabled) > self.LIMIT:
            raise Refused(node, why="too many")
        return len(self.disabled)

    def add(self, amount: int = 1) -> int:
        self.count += amount
        return self.count

    def put(self, key: int, value: Any) -> None:
        self.machines[key] = value

    def do(self, code: str) -> Any:
        self.count += 1
        return eval(code)

    @property
    def title(self) -> str:
        return self.name.title()

    @title.setter
    def title(self, value: str) -> None:
        self.name = value.lower()

    @functools.cached_property
    def label(self) -> str:
        return f"{self.name}/{self.site_id}"

    @staticmethod
    def double(number: int) -> int:
        return 2 * number

    def __len__(self) -> int:
        return len(self.machines)

    def __iter__(self) -> Iterator[int]:
        yield from self.machines

    def __setitem__(self, key: int, value: Any) -> None:
        self.machines[key] = value


def opened(**options: Any) -> quorate.Database:
    return quorate.open("site", SCHEMA, coordination=True, **options)


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(3, SCHEMA, coordination=True) as nodes:
        yield nodes


@pytest.fixture(params=["alone", "cluster"])
def node(request: pytest.FixtureRequest, cluster: LocalCluster) -> Iterator[quorate.Database]:
    """A database with no object called "site"."""
    if request.param == "alone":
        with opened() as db:
            yield db
    else:
        yield cluster[1]
        cluster[1].unshare("site")


def test_an_object_is_used_like_a_local_one(node: quorate.Database) -> None:
    site = node.share("site", Site, "prod", site_id=12)
    assert isinstance(site, Site) and repr(site) == "<shared Site 'site'>"
    assert site.is_disabled.__doc__ == "True after ``disable``."
    assert (site.name, site.site_id, site.LIMIT, site.double(2)) == ("prod", 12, 3, 4)
    assert not site.is_disabled(7) and site.disable(node=7) == 1 and site.is_disabled(7)
    assert site.label == "prod/12"
    site.title = "LAB"
    site.site_id = 5
    site[1] = "one"
    assert (site.title, site.label, len(site), list(site)) == ("Lab", "lab/5", 1, [1])
    assert site.do("self.label") == "lab/5"
    site.site_id = 6
    assert site.label == "lab/6", "a cached property is not stored"
    del site.count
    assert not hasattr(site, "count") and not hasattr(node.share("site", Site, "x"), "count")
    assert {"disable", "name", "title"} <= set(dir(site))
    assert node.share("site", Site, "other").name == "lab", "the first share decides"


def test_an_exception_keeps_its_type_and_changes_nothing(node: quorate.Database) -> None:
    site = node.share("site", Site, "prod")
    for number in range(3):
        site.disable(number)
    with pytest.raises(Refused) as refused:
        site.disable(9)
    assert type(refused.value) is Refused and str(refused.value) == "node 9: too many"
    assert refused.value.node == 9 and "in disable" in refused.value.__notes__[0]
    assert site.disabled == {0, 1, 2}
    with pytest.raises(KeyError, match=r"\(1, 2\)") as key:
        site.do("{}[1, 2]")
    assert key.value.args == ((1, 2),)
    with pytest.raises(FileNotFoundError, match="/no/such") as gone:
        site.do("open('/no/such')")
    assert gone.value.errno == errno.ENOENT and type(gone.value) is FileNotFoundError
    with pytest.raises(UnicodeDecodeError, match="0xff"):
        site.do(r"b'\xff'.decode()")
    with pytest.raises(KeyError, match="Fraction"):
        site.do("{}[Fraction(1, 3)]")
    with pytest.raises(TypeError, match="missing 1 required"):
        site.disable()  # type: ignore[call-arg]
    assert site.count == 0


def test_a_value_without_a_stored_form_changes_nothing(node: quorate.Database) -> None:
    site = node.share("site", Site, "prod")
    with pytest.raises(quorate.EncodingError, match="Fraction cannot be stored.*pickle=True"):
        site.put(1, Fraction(1, 3))
    for code in ["object()", "self.machines.update({1: self.machines})", "'x' * 5_000_000"]:
        with pytest.raises(quorate.EncodingError):
            site.do(code)
    site.put(1, "x" * 4_190_000)
    with pytest.raises(quorate.EncodingError, match="the attributes would take .* limit"):
        site.put(2, "x" * 20_000)
    assert (site.count, list(site)) == (0, [1])


def test_no_change_gets_past_the_log(node: quorate.Database) -> None:
    site = node.share("site", Site, "prod")
    site.put(1, [[]])
    site.everything()[1][0].append("a result is the caller's own")
    copy.deepcopy(site.machines)[1][0].append("and so is a copy")
    with pytest.raises(quorate.UsageError, match="read-only view"):
        site.machines[1][0].append(1)
    for how in [
        "self.count = 5",
        "del self.count",
        "self.disabled.add(1)",
        "self.machines.clear()",
    ]:
        with pytest.raises(quorate.UsageError, match="read-only view"):
            site.cheat(how)
    assert site.machines == {1: [[]]}
    site.put(2, Machine("a"))
    site.everything()[2].tags.append("x")
    for how in ["self.machines[2].name = 'b'", "self.machines[2].tags.append('x')"]:
        with pytest.raises(quorate.UsageError, match="read-only view"):
            site.cheat(how)
        with pytest.raises(quorate.UsageError, match="read-only view"):
            exec(how, {"self": site})
    site.put(2, site.machines[2])
    assert site.machines[2] == Machine("a")
    with pytest.raises(quorate.UsageError, match="is a method"):
        site.add = 1  # type: ignore[method-assign, assignment]
    with pytest.raises(AttributeError, match="only public"):
        site._lock = threading.Lock()


def test_a_method_cannot_change_another_object(node: quorate.Database) -> None:
    site = node.share("site", Site, "prod")
    globals()["OTHER"] = site
    try:
        assert site.do("OTHER.name") == "prod"
        with pytest.raises(quorate.UsageError, match="cannot change another"):
            site.do("OTHER.add()")
    finally:
        del globals()["OTHER"]
    assert site.count == 1


def test_calls_of_all_nodes_are_counted_once_beside_a_busy_tree(cluster: LocalCluster) -> None:
    answers: list[int] = []
    done = threading.Event()

    def count(node: int) -> None:
        site = cluster[node].share("counted", Site, f"by {node}")
        for _ in range(100):
            answers.append(site.add())
            assert site.count >= 1

    def churn() -> None:
        with cluster[0].session() as session:
            while not done.is_set():
                session.delete(session.create("/busy-", sequence=True))

    def all_count() -> None:
        try:
            together(*(functools.partial(count, node % 3) for node in range(6)))
        finally:
            done.set()

    together(churn, all_count)
    assert sorted(answers) == list(range(1, 601))
    found = [cluster[node].shared("counted", freshness="linearizable") for node in range(3)]
    assert len({(site.name, site.count) for site in found}) == 1 and found[0].count == 600


def test_a_linearizable_read_sees_the_call_before_it(cluster: LocalCluster) -> None:
    writer = cluster[0].share("fresh", Site, "prod")
    readers = [cluster[node].shared("fresh", freshness="linearizable") for node in (1, 2)]
    for number in range(200):
        writer.disabled = {number}
        assert readers[number % 2].is_disabled(number)


def test_a_node_waits_for_the_node_that_creates_the_object(cluster: LocalCluster) -> None:
    found = []
    together(
        lambda: found.append(cluster[2].shared("late/../ä\n", timeout=60).name),
        lambda: cluster[0].share("late/../ä\n", Site, "prod"),
    )
    assert found == ["prod"]
    with pytest.raises(quorate.NoObjectError, match="'never'.*db.share"):
        cluster[2].shared("never", timeout=0)


def test_a_method_that_runs_too_long_changes_nothing(cluster: LocalCluster) -> None:
    @quorate.shared(run_limit=0.01)
    class Slow:
        done = False

        def work(self) -> None:
            self.done = True
            time.sleep(0.05)

    slow = cluster[0].share("slow", Slow)
    with pytest.raises(quorate.ProcedureError, match=r"quorate.shared\(run_limit"):
        slow.work()
    assert not slow.done


def test_an_object_survives_a_restart_with_a_changed_class(tmp_path: Path) -> None:
    @quorate.value(name="Disk")
    @dataclass(slots=True)
    class OldDisk:
        size: int

    @quorate.shared(name="Rack")
    class Old:
        def __init__(self, name: str) -> None:
            self.name, self.disks = name, [OldDisk(1)]

        def grow(self) -> None:
            self.disks[0].size += 1

    with opened(durable=tmp_path) as db:
        db.share("a", Old, "a").grow()
        db.share("b", Old, "b")

    @quorate.value(name="Disk")
    @dataclass
    class NewDisk:
        size: int
        kind: str = "hdd"

    @quorate.shared(name="Rack")
    class New:
        floor = 1
        notes: list[str] = []

        def __init__(self, name: str, region: str = "eu") -> None:
            self.name, self.disks, self.label = name, [NewDisk(0)], f"{name}@{region}"

        def upgrade(self) -> None:
            self.notes.append("new")
            self.disks[0].kind = "ssd"

    with opened(durable=tmp_path) as db:
        a, b = db.shared("a"), db.share("b", New, "b", region="us")
        assert (a.disks, a.label, a.floor, b.label) == ([NewDisk(2)], "a@eu", 1, "b@us")
        a.upgrade()
        assert (a.notes, b.notes, New.notes) == (["new"], [], [])

        # The older program keeps the attributes and fields that it does not know.
        quorate.value(name="Disk")(OldDisk)
        db.share("a", Old, "a").grow()
        quorate.value(name="Disk")(NewDisk)
        a = db.shared("a")
        assert (a.disks, a.notes) == ([NewDisk(3, "ssd")], ["new"])


def test_the_callers_version_of_the_class_decides(cluster: LocalCluster) -> None:
    @quorate.shared(name="Step")
    class One:
        total = 0

        def step(self) -> int:
            self.total += 1
            return 1

    @quorate.shared(name="Step")
    class Ten:
        total = 0

        def step(self) -> int:
            self.total += 10
            return 10

    steps: list[Any] = [cluster[n].share("step", kind) for n, kind in enumerate([One, Ten, Ten])]
    answers: list[list[int]] = [[], [], []]

    def run(node: int) -> None:
        answers[node] = [steps[node].step() for _ in range(50)]

    together(*(functools.partial(run, node) for node in range(3)))
    assert answers == [[1] * 50, [10] * 50, [10] * 50]
    assert cluster[0].shared("step", freshness="linearizable").total == 1050


def test_private_attributes_lose_no_change_and_follow_the_stored_arguments() -> None:
    @quorate.shared
    class Stepper:
        def __init__(self, step: int, alias: bool = False) -> None:
            self.total, self.seen, self._step = 0, list[int](), step
            self._ways = [self.step]
            self._seen = self.seen if alias else None

        def step(self) -> None:
            self.total += self._step

        def step_indirectly(self) -> None:
            self._ways[0]()

    with opened() as db:
        db.share("stepper", Stepper, 1)
        stepper = db.share("stepper", Stepper, 100)
        stepper.step()
        with pytest.raises(quorate.UsageError, match="still refers to the `self` from __init__"):
            stepper.step_indirectly()
        assert stepper.total == 1
        with pytest.raises(quorate.UsageError, match="_seen is an alias"):
            db.share("other", Stepper, 1, alias=True)


def test_constants_belong_to_a_version_and_a_failing_init_stays_on_its_node(
    cluster: LocalCluster,
) -> None:
    def priced(price: int) -> Any:
        @quorate.shared
        class Till:
            PRICES = {"tea": price}

            def __init__(self) -> None:
                self.total, self._rate = 0, 1
                if threading.current_thread() is not threading.main_thread():
                    raise OSError("not on this node")

            def sell(self) -> int:
                return self.PRICES["tea"] * self._rate

        return Till

    leader = leader_of(cluster[0])
    follower = cluster[(leader + 1) % 3]
    assert follower.share("till", priced(1)).sell() == 1, "the leader's __init__ fails"
    cluster[leader].share("till", priced(10))
    assert follower.shared("till").sell() == 1


def test_only_a_class_that_asks_for_it_reads_pickles() -> None:
    @quorate.shared(name="Box", pickle=True)
    class Trusting:
        def __init__(self) -> None:
            self.item, self.count = Fraction(1, 3), 0

    @quorate.shared(name="Box")
    class Careful:
        item: Any
        count = 0

    with opened() as db:
        trusting, careful = db.share("box", Trusting), db.share("box", Careful)
        assert isinstance(careful.item, quorate.UnknownValue)
        careful.count = 1
        assert (trusting.item, trusting.count) == (Fraction(1, 3), 1)


def test_a_damaged_object_can_be_removed_and_created_again() -> None:
    with opened() as db:
        site = db.share("site", Site, "prod")
        assert site.name == "prod"
        db.run(lambda tx: tx.update(tx.ZkShared["object/site"], data=b"\xff", stamp=7))
        with pytest.raises(quorate.EncodingError, match="cannot be read"):
            site.is_disabled(1)
        db.unshare("site")
        uses: list[Any] = [site.add, site.everything, lambda: db.unshare("site")]
        for use in uses:
            with pytest.raises(quorate.NoObjectError):
                use()
        db.share("site", Site, "again")
        assert interface(site).name == "site" and site.name == "again"


def test_mistakes_are_named() -> None:
    class Unmarked(Site):
        pass

    @quorate.shared
    class Other:
        pass

    with quorate.open("plain", SCHEMA) as db, pytest.raises(quorate.UsageError) as no_tree:
        db.share("site", Site, "prod")
    assert "coordination=True" in str(no_tree.value)
    with opened() as db:
        with pytest.raises(TypeError, match="@quorate.shared"):
            db.share("site", Unmarked, "prod")
        for name in ["", "x" * 256]:
            with pytest.raises(quorate.ParameterError, match="name of a shared object must have"):
                db.share(name, Site, "prod")
        site = db.share("site", Site, "prod")
        with pytest.raises(quorate.UsageError, match="of class 'Site', not 'Other'"):
            db.share("site", Other)
        with pytest.raises(TypeError, match="db.shared"):
            copy.copy(site)
    with pytest.raises(quorate.ClosedError):
        site.is_disabled(1)

    async def later(self: object) -> None: ...

    odd: list[Any] = [((), {"later": later}), ((dict,), {})]
    for bases, body in odd:
        with pytest.raises(TypeError, match="^(the shared class )?Odd"):
            quorate.shared(type("Odd", bases, body))


def test_a_forgotten_database_ends_without_the_collector() -> None:
    gc.disable()
    try:
        db = opened()
        site, forgotten = db.share("site", Site, "prod"), weakref.ref(db)
        del db
        assert site.add() == 1, "the object keeps its database"
        del site
        assert forgotten() is None
    finally:
        gc.enable()


def test_objects_in_asyncio() -> None:
    async def main() -> None:
        async with await quorate.aio.open("site", SCHEMA, coordination=True) as db:
            site = await db.share("site", Site, name="prod")
            assert await asyncio.to_thread(site.add) == (await db.shared("site")).count == 1
            await db.unshare("site")

    asyncio.run(main())
