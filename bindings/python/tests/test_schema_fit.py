"""The parts of a deployment that the random sequences do not make: the command, schema files,
and records that do not fit."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from dataclasses import make_dataclass
from datetime import timedelta
from decimal import Decimal
from pathlib import Path

import pytest
import quorate
from kit import free_addresses, until
from quorate.testing import LocalCluster
from served_cluster import ServedCluster

FIRST = "class User { string name; nullable string bio; string price; unique tree<name> by_name; };"
SECRET = "the secret of all nodes"
STRICT = "class User { string name; string bio; string price; tree<name> by_name; };"


def declared(classes: str) -> str:
    return f"declare database shop; {classes}"


@pytest.fixture
def served(tmp_path: Path) -> Iterator[ServedCluster]:
    with ServedCluster(tmp_path, 3, FIRST) as cluster:
        with cluster.visit() as guest:
            guest.sql("INSERT INTO User VALUES ('ada', NULL, ''), ('bob', 'b', '')")
        yield cluster


def test_older_files_do_not_undo_a_strict_change(served: ServedCluster) -> None:
    ran = served.apply(STRICT)
    assert ran.returncode == 0 and "User.bio stays nullable, because 1 record" in ran.stderr
    assert "User.by_name is no longer unique" in ran.stderr
    with served.visit() as guest:
        guest.sql("UPDATE User SET bio = 'a', name = 'ada'")
    assert "User.bio becomes required" in served.apply(STRICT).stderr
    for node in range(3):
        served.restart(node, FIRST)
    with served.visit(declared(FIRST)) as old:
        old.sql("INSERT INTO User VALUES ('ada', 'c', '')")
        with pytest.raises(quorate.ConstraintError):
            old.sql("UPDATE User SET bio = NULL")
    assert "already has this schema" in served.apply(STRICT).stdout


def test_a_dry_run_checks_the_records(served: ServedCluster) -> None:
    for old, new, cause in [
        ("string name", "decimal name", "does not fit"),
        ("by_name;", "by_name; unique hash<price> by_price;", "have the key"),
    ]:
        ran = served.apply(FIRST.replace(old, new), "--dry-run")
        assert ran.returncode == 1 and cause in ran.stderr
    ran = served.apply(FIRST.replace("string price", "decimal price"), "--dry-run")
    assert ran.returncode == 0 and "2 records have an empty text in User.price" in ran.stderr


def test_an_application_keeps_what_it_declares_nullable(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with LocalCluster(1, declared(FIRST)) as cluster:
        cluster[0].apply_schema(declared(STRICT.replace("tree<", "int4 n = 1; tree<")))
        cluster[0].sql("INSERT INTO User VALUES ('ada', NULL, '', 2)")
    assert "User.bio stays nullable" in caplog.text and "by_name stays unique" in caplog.text


def test_a_strict_change_is_replayed_from_the_log(tmp_path: Path) -> None:
    new = declared("class User { string name; string bio; nullable decimal price; };")
    with quorate.open("shop", declared(""), folder=tmp_path / "data") as db:
        db.apply_schema(declared(FIRST))
        db.sql("INSERT INTO User VALUES ('ada', 'a', ''), ('bob', 'b', '1.5')")
        db.apply_schema(new)
        shutil.copytree(tmp_path / "data", tmp_path / "crashed")
    with quorate.open("shop", new, folder=tmp_path / "crashed") as db:
        assert [*db.sql("SELECT price FROM User ORDER BY name")] == [(None,), (Decimal("1.5"),)]


@pytest.mark.parametrize("is_node", [False, True])
def test_opening_refuses_to_drop_a_field_by_its_former_name(tmp_path: Path, is_node: bool) -> None:
    cluster = quorate.Cluster(0, free_addresses(1), secret=SECRET) if is_node else None

    def start(fields: str) -> quorate.Database:
        schema = declared(f"class A {{ int4 id; {fields} }};")
        return quorate.open("shop", schema, folder=tmp_path, cluster=cluster)

    with start("string title was name;") as db:
        db.sql("INSERT INTO A VALUES (1, 'kept')")
    for tidied in ["title", "head was title"]:
        with pytest.raises(quorate.OpenError, match="`drop` would erase its values"):
            start(f'string {tidied} = ""; drop field name;')
    with start("string head was title was name;") as db:
        assert db.sql("SELECT head FROM A").scalar() == "kept"
    with start('string head = ""; drop field head was title was name;') as db:
        assert db.sql("SELECT head FROM A").scalar() == ""


def test_a_node_that_drops_the_field_of_keep_warns(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    cluster = quorate.Cluster(0, free_addresses(1), secret=SECRET)
    for fields in ["int8 rank; keep 9 by<rank>;", "drop field rank;"]:
        schema = declared(f"class Cart {{ int8 id; {fields} }};")
        quorate.open("shop", schema, folder=tmp_path, cluster=cluster).close()
    until(lambda: "the `keep` rule by Cart.rank deletes" in caplog.text)


def test_a_running_worker_does_not_move_to_another_field_of_the_dropped_name(
    share_dir: None, caplog: pytest.LogCaptureFixture
) -> None:
    first, reused, dropped = (
        declared(f'class User {{ {fields} string email = "new"; }};')
        for fields in ["", "string login was email;", "drop field login;"]
    )
    with quorate.open("shop", declared(""), shared=True) as owner:
        owner.apply_schema(first)
        owner.sql("INSERT INTO User VALUES ('old')")
        with quorate.attach("shop", first) as old:
            owner.apply_schema(reused)
            assert old.sql("SELECT email FROM User").scalar() == "old"
            owner.apply_schema(dropped)
            with pytest.raises(quorate.Error, match="no such column"):
                old.sql("UPDATE User SET email = 'overwritten'")
    assert "means the dropped User.email can start again" in caplog.text


def test_a_late_was_warns_of_the_field_that_it_hides(caplog: pytest.LogCaptureFixture) -> None:
    with quorate.open("shop", declared("")) as db:
        for field in ["note", "remark", "remark was note"]:
            db.apply_schema(declared(f'class Order {{ string {field} = ""; }};'))
    assert "the present Order.remark gets another name" in caplog.text


def test_opening_warns_of_empty_texts(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with quorate.open("shop", declared(FIRST), folder=tmp_path) as db:
        db.sql("INSERT INTO User VALUES ('ada', '', '')")
    new = FIRST.replace("string bio", "uuid bio").replace("string price", "decimal price")
    with quorate.open("shop", declared(new), folder=tmp_path) as db:
        assert [*db.sql("SELECT bio, price FROM User")] == [(None, 0)]
        until(lambda: "1 record has an empty text in User.price" in caplog.text)


def test_a_drop_is_safe_from_keep_and_from_the_old_schema(share_dir: None) -> None:
    rules = "int8 id; int8 rank; datetime seen; expires<seen> after 1 d;"
    old = declared(f"class Cart {{ {rules} keep 1 by<rank>; }};")
    new = declared("class Cart { int8 id; drop field rank; drop field seen; };")
    with quorate.open("shop", declared(""), shared=True) as owner:
        owner.apply_schema(old)
        with quorate.attach("shop", new) as worker:
            assert "keep" in owner.apply_schema(old, dry_run=True)
            owner.apply_schema(declared(f"class Cart {{ {rules} }};"))
            worker.run(lambda tx: tx.Cart.insert(id=1))
        assert [*owner.sql("SELECT * FROM Cart")] == [(1, None, None)]


def test_an_int_that_becomes_a_timedelta_warns(caplog: pytest.LogCaptureFixture) -> None:
    def version(**fields: type) -> quorate.Dictionary:
        return quorate.schema("shop", make_dataclass("Job", [*fields.items()]))

    with quorate.open("shop", declared("")) as db:
        for _ in range(2):
            db.apply_schema(version(limit=int, pause=timedelta))
        assert not caplog.text
        db.apply_schema(version(limit=timedelta, pause=timedelta))
    assert "Job.limit are not converted" in caplog.text and "Job.pause" not in caplog.text
