"""Changing the schema of a running database: by the command, by the call, and by a node's file."""

from __future__ import annotations

import logging
import time
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import pytest
import quorate
from kit import free_addresses, until
from served_cluster import SECRET, ServedCluster

FIRST = 'class User { string name; string card = ""; tree<name> by_name; };'
RENAMED = 'class User { string title was name; string card = ""; tree<title> by_name; };'
DROPPED = "class User { string name; drop field card; tree<name> by_name; };"


def declared(classes: str) -> str:
    return f"declare database shop; {classes}"


def users(cluster: ServedCluster) -> list[dict[str, object]]:
    with cluster.visit() as guest:
        return guest.sql("SELECT * FROM User").dicts()


def with_a_user(folder: Path, count: int) -> Iterator[ServedCluster]:
    with ServedCluster(folder, count, FIRST) as cluster:
        with cluster.visit() as guest:
            guest.sql("INSERT INTO User VALUES ('ada', '1234')")
            until(
                lambda: (
                    cluster.command("status", "--check", "--node", cluster.addresses[0]).returncode
                    == 0
                )
            )
        yield cluster


@pytest.fixture
def one(tmp_path: Path) -> Iterator[ServedCluster]:
    yield from with_a_user(tmp_path, 1)


@pytest.fixture
def three(tmp_path: Path) -> Iterator[ServedCluster]:
    yield from with_a_user(tmp_path, 3)


def test_the_command_shows_the_difference_and_then_applies_it(one: ServedCluster) -> None:
    newer = FIRST.replace("tree<", "int4 logins = 7; tree<")
    dry = one.apply(newer, "--dry-run")
    assert dry.returncode == 0 and "+     signed<4> logins = 7;" in dry.stdout, dry
    assert "logins" not in users(one)[0]
    assert "The schema was changed" in one.apply(newer).stdout
    assert users(one) == [{"name": "ada", "card": "1234", "logins": 7}]
    older = one.apply("class User { string name; };")
    assert older.stdout == "The database already has this schema.\n"
    assert "the field User.card, the field User.logins, the index User.by_name" in older.stderr


def test_the_command_takes_classes_and_explains_its_refusals(one: ServedCluster) -> None:
    def apply(name: str, more: str = "") -> tuple[int, str]:
        (one.folder / "models.py").write_text(f"""import dataclasses, datetime, quorate
print("chatter")
@dataclasses.dataclass
class User:
    name: str
    {more}
schema = quorate.schema("shop", User)""")
        done = one.command("schema", "apply", name, "--attach", "shop")
        return done.returncode, done.stderr

    factory = "dataclasses.field(default_factory=datetime.date.today)"
    status, said = apply("models:schema", f"born: datetime.date = {factory}")
    assert status == 1 and "`X | None`" in said
    assert apply("models:schema", f"born: datetime.date | None = {factory}")[0] == 0
    assert users(one)[0]["born"] is None
    for slip, words in [
        ("model:schema", "no module model"),
        ("models:shema", "shema"),
        ("models:User", "must be the result of quorate.schema"),
        ("models.py", "models:schema"),
    ]:
        status, said = apply(slip)
        assert status == 2 and words in said and "Traceback" not in said, said


def test_older_files_neither_block_nor_undo_it(three: ServedCluster) -> None:
    both = "class User { string title was name; drop field card; int4 logins = 7; };"
    assert (done := three.apply(both)).returncode == 0, done
    for node in range(3):
        three.restart(node, FIRST)
    assert "User.card, which was dropped" in three.log(2)
    time.sleep(3)  # a node asks for its schema once a second
    assert users(three) == [{"title": "ada", "logins": 7}]


def test_old_and_new_clients_start_before_and_after_a_rename(one: ServedCluster) -> None:
    for _ in "before", "after":
        for schema, name in (FIRST, "name"), (RENAMED, "title"):
            with one.visit(declared(schema)) as guest:
                guest.sql(f"UPDATE User SET {name} = {name} || '!'")
        assert one.apply(RENAMED).returncode == 0
    assert users(one)[0]["title"] == "ada!!!!"


def test_a_drop_waits_for_the_last_file_that_declares_the_field(three: ServedCluster) -> None:
    for node in range(2):
        three.restart(node, DROPPED)
    time.sleep(3)
    assert users(three)[0]["card"] == "1234"
    three.restart(2, DROPPED)
    until(lambda: users(three) == [{"name": "ada"}])


def test_a_drop_from_before_the_upgrade_and_an_omission_only_warn(one: ServedCluster) -> None:
    one.restart(0, "class User { string name; };")
    assert "the database keeps the field User.card" in one.log(0)
    (verdicts,) = one.folder.glob("data0/**/drops.json")
    verdicts.unlink()  # as in the data directory of an older release
    for _ in range(2):
        one.restart(0, DROPPED)
        assert "`quorate schema apply " in one.log(0)
    time.sleep(3)
    assert users(one)[0]["card"] == "1234"
    assert one.apply(DROPPED).returncode == 0
    assert users(one) == [{"name": "ada"}]


def test_a_drop_that_was_carried_out_spares_a_new_table(one: ServedCluster) -> None:
    def tables() -> set[str]:
        with one.visit() as guest:
            return {*guest.statistics()["records"]}

    with one.visit() as guest:
        guest.sql("CREATE TABLE first (n INTEGER)")
        guest.sql("ALTER TABLE first RENAME TO second")
    one.restart(0, f"{FIRST} drop class second;")
    until(lambda: "second" not in tables())
    with one.visit() as guest:
        guest.sql("CREATE TABLE second (n INTEGER)")
    time.sleep(3)
    assert "second" in tables()


def test_the_znodes_cannot_be_dropped(tree_db: quorate.Database) -> None:
    with pytest.raises(quorate.UsageError, match="belongs to Quorate"):
        tree_db.apply_schema("declare database site; drop class ZkNode;")


def test_check_refuses_what_the_start_would(one: ServedCluster) -> None:
    with one.visit() as guest:
        guest.sql("INSERT INTO User VALUES ('ada', 'none')")
    for schema, words in [
        (FIRST.replace("tree<", "datetime created; tree<"), "give a default"),
        (FIRST.replace("tree<", "unique tree<"), "two records"),
        (FIRST.replace('string card = ""', 'decimal card = "0"'), "decimal"),
    ]:
        checked = one.command(*one.words(0, schema), "--check")
        assert checked.returncode != 0 and words in checked.stderr, checked
    good = one.command(*one.words(0, FIRST.replace("tree<", "int4 n = 0; tree<")), "--check")
    assert good.returncode == 0 and "1 change" in good.stdout, good


def test_a_column_of_text_becomes_a_decimal(three: ServedCluster) -> None:
    newer = FIRST.replace('string card = "";', 'decimal card = "0"; tree<card> by_card;')
    with three.visit() as guest:
        guest.sql("INSERT INTO User VALUES ('bob', 'none'), ('eve', '9.50')")
        with pytest.raises(quorate.UsageError, match="none"):
            guest.apply_schema(declared(newer))
        guest.sql("DELETE FROM User WHERE name = 'bob'")
        assert "decimal card" in guest.apply_schema(declared(newer))
        with guest.transaction() as tx:
            assert [user.card for user in tx.User.by_card] == [Decimal("9.50"), 1234]
    three.restart(0, FIRST)
    assert users(three)[0]["card"] == Decimal(1234)


def test_the_call_changes_a_standalone_database(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    newer = declared("class User { string name; int4 logins = 7; };")
    with quorate.open("shop", declared(FIRST), folder=tmp_path) as db:
        db.sql("INSERT INTO User VALUES ('ada', '1234')")
        with caplog.at_level(logging.WARNING):
            assert db.apply_schema(newer, dry_run=True) == db.apply_schema(newer) != ""
        assert db.apply_schema(newer) == "" and "User.card" in caplog.text
        with pytest.raises(quorate.UsageError, match="application's schema"):
            db.apply_schema(declared(DROPPED))
    with quorate.open("shop", declared(FIRST), folder=tmp_path) as db:
        assert db.sql("SELECT logins FROM User").scalar() == 7


def test_visit_tries_several_addresses(one: ServedCluster) -> None:
    addresses = [*free_addresses(1), *one.addresses]
    for given in addresses, ", ".join(addresses):
        with quorate.visit(given, secret=SECRET) as guest:
            assert guest.name == "shop"
    with pytest.raises(quorate.ParameterError, match="at least one"):
        quorate.visit([])
