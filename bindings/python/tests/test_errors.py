"""Error messages use a Python program's terms: its functions, fields and files."""

from __future__ import annotations

import errno
import re
import time
from collections.abc import Callable
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import quorate
from conftest import SCHEMA
from kit import free_addresses
from quorate import _native, exdb

#: Names and features that only the Rust library has.
FOREIGN = re.compile(
    r"::|\w+Params\b|CallOptions|spawn_listener|resynchronise|connections? (is|are)\b"
)


def said(kind: type[quorate.Error], call: Callable[..., Any], *args: Any, **named: Any) -> str:
    with pytest.raises(kind) as raised:
        call(*args, **named)
    message = str(raised.value)
    assert not FOREIGN.search(message), message
    return message


def test_advice_names_functions_that_are_there() -> None:
    def slow(tx: quorate.Transaction) -> None:
        time.sleep(0.01)

    with quorate.open("advice", SCHEMA, max_connections=2, procedures=[slow]) as db:
        events = db.subscribe()
        with db.transaction() as tx:
            tx.Line.insert_many(["text"], [["x"]] * 70_000)
        assert "Read the records that you need again" in said(quorate.LaggedError, events.next, 5)
        assert "run_limit" in said(quorate.ProcedureError, db.call, "slow", run_limit=0.001)
        assert "`procedures`" in said(quorate.ProcedureError, db.call, "nothing")
        said(quorate.NotFreshError, db.transaction, freshness=10**6)
        said(quorate.ClusterError, db.stop)
        said(quorate.ClusterError, db.detach)
        one = db.transaction()
        assert "1 transaction is still open" in said(quorate.BusyError, db.close)
        two = db.transaction()
        assert "max_connections" in said(quorate.BusyError, db.transaction)
        assert "2 transactions are still open" in said(quorate.BusyError, db.close)
        one.rollback()
        two.rollback()


def test_an_open_that_waited_in_vain_names_no_function_of_rust() -> None:
    cluster = quorate.Cluster(0, free_addresses(2), connect_timeout_ms=300)
    assert "node 1" in said(quorate.OpenError, quorate.open, "early", SCHEMA, cluster=cluster)


def test_tls_of_another_type_is_named() -> None:
    with pytest.raises(TypeError, match="tls must be a dict"):
        quorate.open("plain", SCHEMA, cluster=quorate.Cluster(0, free_addresses(1), tls=True))  # type: ignore[arg-type]


def test_a_full_segment_names_its_parameter() -> None:
    with quorate.open("full", SCHEMA, segment_size_bytes=1 << 20) as db:
        tx = db.transaction()
        tx.Line.insert(text="x" * (1 << 20))
        text = said(quorate.SegmentFullError, tx.commit)
        assert "greater segment_size_bytes" in text


def test_a_size_is_the_limit_only_where_it_is_given() -> None:
    with quorate.open("any", SCHEMA) as db:
        assert db.statistics()["allowed_bytes"] >= 83 << 20
    with quorate.open("given", SCHEMA, segment_size_bytes=128 << 20) as db:
        assert db.statistics()["allowed_bytes"] >> 20 == 83


WRONG: list[tuple[str, Any, type[Exception]]] = [
    ("name", "\udc80", UnicodeEncodeError),  # as names of files may have it
    ("tags", ["a", "b\ud800"], UnicodeEncodeError),
    ("place", (48.2, 16.4), TypeError),
    ("place", {"lat": {}}, ValueError),
    ("place", {"height": 1.5}, quorate.UnknownNameError),
    ("parent", quorate.Handle(1, 1, 1), ValueError),
    ("amount", 2**70, ValueError),
    ("amount", {}, ValueError),
    ("weight", 1e300, ValueError),
    ("colour", "Grey", ValueError),
    ("day", datetime(2026, 1, 2), ValueError),
    ("hour", object(), ValueError),
]


@pytest.mark.parametrize(("field", "value", "kind"), WRONG, ids=lambda value: repr(value)[:30])
def test_a_value_that_does_not_fit_names_its_field(
    db: quorate.Database, field: str, value: Any, kind: type[Exception]
) -> None:
    with db.transaction() as tx:
        row = tx.Item.insert(name="a")
        for call in (
            lambda: tx.Item.insert(**{field: value}),
            lambda: tx.Item.insert_many([field], [[value]]),
            lambda: tx.update(row, **{field: value}),
            lambda: setattr(row, field, value),
        ):
            assert said(quorate.Error, call).startswith(f"Item.{field}: ")
            with pytest.raises(kind):
                call()
        if field in ("name", "amount"):
            index = tx.Item.index(f"by_{field}")
            assert f"Item.{field}: " in said(quorate.FieldError, index.all, value)
            assert f"Item.{field}: " in said(quorate.FieldError, index.get_many, [value])
        assert len(tx.Item) == 1


def test_a_node_without_a_listener_says_so() -> None:
    exdb.init_runtime(cluster=True)
    nodes = [exdb.ClusterNodeParams(address) for address in free_addresses(1)]
    params = exdb.ClusterParams(nodeId=0, nwtype="TCP", nodes=nodes)
    db = exdb.open_database("silent", exdb.load_dictionary(SCHEMA), clusterParams=params)
    with db.connect() as con:
        con.startTransaction()
        con.new("Item").name = "a"
        assert "`listen()`" in said(quorate.NotListeningError, con.commit)
        assert "`listen()`" in said(quorate.NotListeningError, con.stop)
        add = partial(_native.add_node, db._native)
        assert "`listen()`" in said(quorate.NotListeningError, add, "127.0.0.1:1", 1)
    db.close()


def test_parameters_are_named_as_they_were_given(tmp_path: Path) -> None:
    def opening(**options: Any) -> str:
        return said(quorate.ParameterError, quorate.open, "wrong", SCHEMA, **options)

    def node(*args: Any, **options: Any) -> str:
        return opening(cluster=quorate.Cluster(*args, **options))

    assert "durable" in opening(durable="")
    assert "1.5" in opening(durable=(tmp_path, 1.5))
    assert "durable" in opening(durable=(tmp_path, 1, 2))
    assert "node_id" in node(7, ["127.0.0.1:1"])
    assert "tls" in node(0, ["10.0.0.1:1"])
    assert "commit_limit_ms" in node(0, ["127.0.0.1:1"], commit_limit_ms=0)
    assert "cert" in node(0, ["127.0.0.1:1"], tls={"ca_file_pem": "a"})
    assert "list" in said(quorate.ParameterError, quorate.Cluster, 0, "127.0.0.1:1")
    assert not [*tmp_path.iterdir()]


def test_errors_of_files_are_those_of_python(db: quorate.Database, tmp_path: Path) -> None:
    there = tmp_path / "there"
    there.touch()
    with pytest.raises(FileExistsError) as raised:
        db.backup(there)
    assert (raised.value.errno, raised.value.filename) == (errno.EEXIST, str(there))
    for call, path in (
        (db.backup, tmp_path / "no" / "backup"),
        (lambda path: quorate.restore("copy", path), tmp_path / "nothing"),
    ):
        with pytest.raises(FileNotFoundError) as missing:
            call(path)
        assert missing.value.filename == str(path)
    assert [*tmp_path.iterdir()] == [there]


def test_a_folder_that_cannot_be_used_is_refused_with_the_reason(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    for name, why, number in (
        ("file", "not a directory", errno.ENOTDIR),
        ("x" * 300, "longer than", errno.ENAMETOOLONG),
    ):
        with pytest.raises(quorate.OpenError) as raised:
            quorate.open("refused", SCHEMA, durable=tmp_path / name)
        message, cause = str(raised.value), raised.value.__cause__
        assert why in message and "No data was changed" in message and "process" not in message
        assert isinstance(cause, OSError)
        assert (cause.errno, cause.filename) == (number, str(tmp_path / name))
    with quorate.open("open", SCHEMA, durable=tmp_path / "open"):
        with pytest.raises(quorate.OpenError, match="has it open") as in_use:
            quorate.open("open", SCHEMA, durable=tmp_path / "open")
        assert isinstance(in_use.value.__cause__, BlockingIOError)


def test_a_schema_may_be_in_a_file(tmp_path: Path) -> None:
    (tmp_path / "shop.ddl").write_text(SCHEMA)
    with quorate.open("file", tmp_path / "shop.ddl") as db, db.transaction() as tx:
        assert not len(tx.Item)
        tx.rollback()


@pytest.mark.parametrize(
    "name", ["../escaped", "/tmp/x", "a/b", ".hidden", "..", "a\nb", "\x1b[2J"]
)
def test_a_name_is_no_path(name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")
    exdb.init_runtime(is_disk=True)
    schema = exdb.load_dictionary(SCHEMA)
    assert "disk_path" in said(
        quorate.ParameterError, exdb.open_database, name, schema, is_disk=True
    )
    assert [*tmp_path.rglob("*")] == [tmp_path / "here"]
    exdb.open_database(name, schema).close()
    exdb.open_database(name, schema, is_disk=True, disk_path=tmp_path / "kept").close()
    exdb.open_database("Müller & Co. 2.0", schema, is_disk=True).close()
    assert (tmp_path / "here" / "Müller & Co. 2.0.quorate").is_dir()
