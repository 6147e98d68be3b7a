"""The eXtremeDB interface."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import quorate
from conftest import SCHEMA
from kit import free_addresses, outputs_of_nodes
from quorate import BusyError, GoneError, UniqueViolation, exdb

SAMPLES = Path(__file__).parents[1] / "samples"


@pytest.fixture
def db() -> Iterator[exdb.Database]:
    exdb.init_runtime(False, "mvcc", False, False, cluster=True)
    database = exdb.open_database("faces", exdb.load_dictionary(SCHEMA))
    yield database
    database.close()


@pytest.mark.parametrize("kind", ["memory", "disk"])
def test_three_processes_share_their_objects(kind: str, tmp_path: Path) -> None:
    addresses, program = ",".join(free_addresses(3)), SAMPLES / "exdb_cluster.py"
    outputs = outputs_of_nodes(lambda node: [program, node, addresses, 20, kind], cwd=tmp_path)
    for node, said in enumerate(outputs):
        assert "value 60\n" in said
        others = {other for other in range(3) if f"notify 0 {other}\n" in said}
        assert others == {0, 1, 2} - {node}, said
    assert (tmp_path / "clusterdb_0.quorate").exists() == (kind == "disk")


def test_objects_are_inserted_once_their_fields_are_there(db: exdb.Database) -> None:
    with db.connect() as con:
        con.startTransaction()
        for number in range(5):
            made = con.new("Item")  # two without a name could not both be there
            made.name, made.amount = f"item{number}", number
        assert made.amount == 4
        con.commit()

        con.startTransaction()
        cursor = con.cursor("Item", "by_name")
        assert [item.name for item in cursor] == [f"item{number}" for number in range(5)]
        found = cursor.find("Item", "by_name", "item3")
        assert found is not None
        con.remove(found)
        assert cursor.find("Item", "by_name", "item3") is None
        con.rollback()

        con.startTransaction()
        con.new("Item").name = "item0"
        last = con.new("Item")
        last.name = "item9"
        with pytest.raises(UniqueViolation):
            con.flush()
        with pytest.raises(UniqueViolation):
            con.commit()  # the failed insert is still pending
        con.startTransaction()
        assert con.cursor().find("Item", "by_name", "item9") is None
        for text in "xy":
            con.new("Line").text = text
        assert [line.text for line in con.cursor("Line")] == ["x", "y"]
        con.rollback()
        con.startTransaction()
        con.deleteAll("Item")
        con.commit()
        assert con.getClassStats("Item") == {"records": 0}


@pytest.mark.parametrize("by_sql", [False, True])
def test_the_rows_of_an_emptied_class_are_gone(by_sql: bool) -> None:
    with quorate.open("d", "declare database d; class A { int4 n; list; };") as db:
        with db.transaction() as tx:
            for n in range(1100):
                tx.table("A").insert(n=n)
        with db.transaction() as tx:
            rows = [next(iter(tx.table("A"))), tx.table("A").insert(n=-1)]
            if by_sql:
                tx.sql("DELETE FROM A")
            else:
                tx._delete_all("A")
            assert tx.table("A").insert(n=7).n == 7
            for row in rows:
                with pytest.raises(GoneError):
                    _ = row.n
        assert [row[0] for row in db.sql("SELECT n FROM A")] == [7]


def test_search_finds_on_both_sides_of_a_key(db: exdb.Database) -> None:
    with db.connect() as con:
        con.startTransaction()
        for name, amount in [("a", 1), ("b", 3), ("c", 3), ("d", 5)]:
            item = con.new("Item")
            item.name, item.amount = name, amount
        cursor = con.cursor()

        def found(op: int, value: int) -> object:
            item = cursor.search("Item", "by_amount", op, value)
            return item and item.name

        assert [found(exdb.MCO_EQ, value) for value in (3, 4)] == ["b", None]
        assert [found(exdb.MCO_GE, value) for value in (3, 4, 6)] == ["b", "d", None]
        assert [found(exdb.MCO_GT, value) for value in (3, 5)] == ["d", None]
        assert [found(exdb.MCO_LT, value) for value in (3, 1)] == ["a", None]
        assert [found(exdb.MCO_LE, value) for value in (3, 0, 9)] == ["c", None, "d"]
        assert cursor.find("Item", "by_amount", 3)
        assert [item.name for item in cursor] == ["c", "d"]
        con.rollback()


def test_events_of_the_schema_are_waited_for(db: exdb.Database) -> None:
    heard: list[object] = []
    with db.connect() as con, db.connect() as other:

        def wait() -> None:
            heard.append(other.waitEvent("issued"))
            heard.append(other.waitEvent("issued"))

        thread = threading.Thread(target=wait)
        thread.start()
        while not heard:
            con.startTransaction()
            con.new("Ticket").text = "now"
            con.commit()
        other.releaseAllEvents()
        thread.join()
    assert isinstance(heard[0], exdb.Object) and heard[0].text == "now"


def test_a_database_is_found_by_its_name_and_not_closed_while_it_is_used(db: exdb.Database) -> None:
    con = exdb.connect("faces")
    with pytest.raises(BusyError, match="1 connection"):
        db.close()
    con.close()
    with pytest.raises(exdb.Error, match="not open"):
        exdb.connect("other")


def test_a_node_listens_elsewhere_than_others_reach_it() -> None:
    listed, own = free_addresses(2)
    exdb.init_runtime(cluster=True)
    nodes = [exdb.ClusterNodeParams(listed)]
    params = exdb.ClusterParams(0, "TCP", nodes, nwparams={"listen": own})
    database = exdb.open_database("elsewhere", exdb.load_dictionary(SCHEMA), clusterParams=params)
    try:
        host, port = own.split(":")
        socket.create_connection((host, int(port)), 10).close()
    finally:
        database.close()


def test_unsupported_arguments_are_refused_by_name(db: exdb.Database) -> None:
    refused: list[tuple[dict[str, Any], str]] = [
        ({"tmgr": "mursiw"}, "mvcc"),
        ({"ha": True}, "cluster=True"),
        ({"options": {"fast": 1}}, "fast"),
    ]
    for arguments, why in refused:
        with pytest.raises(exdb.Error, match=why):
            exdb.init_runtime(**{"cluster": True, **arguments})
    nodes = [exdb.ClusterNodeParams("127.0.0.1:1")]
    with pytest.raises(exdb.Error, match="connectTimeOut"):
        exdb.ClusterParams(0, "TCP", nodes, nwparams={"connectTimeOut": 1})
    with pytest.raises(exdb.Error, match="cipher"):
        exdb.ClusterParams(0, "TCP", nodes, nwparams={"ssl_params": {"cipher": ""}})
    with db.connect() as con:
        with pytest.raises(exdb.Error, match="startTransaction"):
            con.new("Item")
        with pytest.raises(exdb.Error, match="x does not exist"):
            con.restoreBackup("x")


def test_references_are_objects(db: exdb.Database) -> None:
    with db.connect() as con:
        con.startTransaction()
        child, parent = con.new("Item"), con.new("Item")
        child.name, parent.name = "child", "parent"
        child.parent = parent  # which is inserted first, then
        con.commit()
        con.startTransaction()
        found = con.cursor().find("Item", "by_name", "child")
        assert found is not None and found.parent is not None
        found.parent = found
        con.commit()

        con.startTransaction()
        one, other = con.new("Item"), con.new("Item")
        one.parent, other.parent = other, one
        with pytest.raises(exdb.Error, match="in a cycle"):
            con.flush()
        con.rollback()
        con.startTransaction()
        child = con.new("Item")
        child.name, child.parent = "orphan", one
        with pytest.raises(exdb.Error, match="rolled back"):
            con.commit()


def test_an_autoid_is_there_before_the_commit(db: exdb.Database) -> None:
    with db.connect() as con:
        con.startTransaction()
        asked, unasked = con.new("Ticket"), con.new("Ticket")
        early = asked.id
        asked.text = unasked.text = "now"
        cursor = con.cursor()
        assert cursor.find("Ticket", "by_id", early) is not None
        assert cursor.getAutoId() == early
        con.commit()
        assert (asked.id, unasked.id) == (early, early + 1)


def test_objects_exchange_their_unique_keys(db: exdb.Database) -> None:
    def find(name: str) -> Any:
        return con.cursor().find("Item", "by_name", name)

    with db.connect() as con:
        con.startTransaction()
        for number in range(100):
            item = con.new("Item")
            item.name, item.amount = f"key{number}", number
        con.commit()

        con.startTransaction()
        find("key0").name = "key1"
        assert find("key0").name == "key1", "objects show the value that waits"
        find("key1").name = "key0"
        assert (find("key0").amount, find("key1").amount) == (1, 0)
        for number, item in enumerate([find(f"key{number}") for number in range(100)]):
            item.name = f"key{(number + 1) % 100}"
        con.commit()

        con.startTransaction()
        assert (find("key0").amount, find("key3").amount) == (99, 2)
        find("key3").name = "key4"
        with pytest.raises(UniqueViolation):
            con.cursor().checkpoint()
        con.remove(find("key4"))
        assert find("key4").amount == 2
        find("key5").name = "key6"
        with pytest.raises(UniqueViolation):
            con.commit()

        con.startTransaction()
        assert (find("key4").amount, find("key5").name) == (3, "key5")
        con.commit()


def increment(con: exdb.Connection, name: str) -> None:
    """Adds 1 to an amount, as often as it takes."""
    while True:
        con.startTransaction()
        found = con.cursor().find("Item", "by_name", name)
        assert found is not None
        found.amount = found.amount + 1
        try:
            return con.commit()
        except exdb.ConflictError:
            pass
