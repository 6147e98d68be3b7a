"""Schemas from dataclasses."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import date
from enum import Enum
from pathlib import Path
from typing import Annotated, Optional

import pytest
import quorate
from quorate import exdb
from quorate.testing import LocalCluster


class Colour(Enum):
    Red = 1
    Blue = 5


@dataclass
class Place:
    lat: float
    lon: float = 16.5


@dataclass
class Item:
    name: str
    amount: Annotated[int, "unsigned<4>"] = 7
    note: str = 'say "hi" \\ bye'
    colour: Colour = Colour.Blue
    place: Optional[Place] = None
    tags: list[str] = field(default_factory=list)
    day: date | None = None
    parent: Item | None = None
    sold: bool = False

    __indexes__ = ["unique tree<name> by_name", "tree<amount> by_amount"]


def test_objects_come_back_as_they_went_in() -> None:
    items = [
        Item("tea"),
        Item("cup", 1, "", Colour.Red, Place(48.2), ["a", "b"], date(2026, 12, 19), None, True),
    ]
    with quorate.open("typed", quorate.schema("typed", Item)) as db:
        with db.transaction() as tx:
            for item in items:
                tx.Item.insert(**quorate.fields(item))
            plain = tx.Item.insert(name="defaults")
            assert quorate.record(Item, plain) == Item("defaults")
        with db.transaction(write=False) as tx:
            found = [quorate.record(Item, row) for row in tx.Item.by_amount]
    assert sorted(found, key=lambda item: item.name) == [items[1], Item("defaults"), items[0]]


def test_unsupported_declarations_are_refused_by_name() -> None:
    @dataclass
    class Odd:
        what: complex

    with pytest.raises(quorate.ParameterError, match=r"Odd\.what"):
        quorate.schema("odd", Odd)
    with pytest.raises(quorate.ParameterError, match="int must be a dataclass"):
        quorate.schema("odd", int)


def test_a_folder_opens_with_and_without_clustering(tmp_path: Path) -> None:
    def declared(index: str) -> quorate.Dictionary:
        @dataclass
        class Tick:
            at: int
            __indexes__ = [index]

        return quorate.schema("ticks", Tick)

    for count, word in enumerate(["clustered", "", "inclusive"], start=1):
        schema = declared(f"unique {word} tree<at> by_time")
        with quorate.open("ticks", schema, durable=tmp_path / "ticks") as db:
            with db.transaction() as tx:
                tx.Tick.insert(at=-count)
            with db.transaction(write=False) as tx:
                assert [row.at for row in tx.Tick.by_time] == list(range(-count, 0))
    with pytest.raises(quorate.SchemaError, match="a hash index has no order"):
        declared("clustered hash<at> by_time")


class Hue(Enum):
    Crimson = 1

    __was__ = {"Hue": "Colour", "Crimson": "Red"}
    __drop__ = ["Blue"]


@dataclass
class Article:
    title: str
    note: int = 0
    hue: Hue = Hue.Crimson

    __indexes__ = ["unique tree<title> by_title"]
    __was__ = {"Article": ["Ware", "Item"], "title": "name", "hue": "colour"}
    __drop__ = ["note", "amount", "place", "tags", "day", "parent", "sold"]


def test_a_newer_class_reads_older_records(tmp_path: Path) -> None:
    older, newer = quorate.schema("typed", Item), quorate.schema("typed", Article, drop=["Box"])
    items = [Item("cup"), Item("tea", colour=Colour.Red, note="hot")]
    with quorate.open("typed", older, durable=tmp_path) as db, db.transaction() as tx:
        for item in items:
            tx.Item.insert(**quorate.fields(item))
    for _ in range(2):
        with quorate.open("typed", newer, durable=tmp_path) as db:
            with db.transaction(write=False) as tx:
                found = [quorate.record(Article, row) for row in tx.Article.by_title]
    assert found == [Article("cup"), Article("tea")]  # the dropped colour is the first one now


def test_errors_in_a_file_name_the_file(tmp_path: Path) -> None:
    file = tmp_path / "shop.ddl"
    text = "declare database shop;\nclass Item { srting name; list; };\n"
    file.write_text(text)
    with pytest.raises(quorate.SchemaError) as raised:
        quorate.open("shop", file)
    assert f"{file}:2:14" in str(raised.value) and raised.value.line == 2
    with pytest.raises(quorate.SchemaError, match="schema:2:14"):
        quorate.open("shop", text)
    with pytest.raises(quorate.SchemaError, match=r"Path\('shop\.ddl'\)"):
        quorate.open("shop", "shop.ddl")
    with pytest.raises(TypeError, match="schema must be .* not 5"):
        quorate.open("shop", 5)  # type: ignore[arg-type]
    file.write_bytes(text.encode("utf-16"))
    with pytest.raises(quorate.ParameterError, match="UTF-8"):
        quorate.open("shop", file)
    with pytest.raises(FileNotFoundError, match="other"):
        quorate.open("shop", tmp_path / "other")
    file.write_text("\ufeff" + text.replace("srting", "string"))
    with LocalCluster(1, file) as cluster, cluster[0].transaction() as tx:
        tx.Item.insert(name="tea")


def test_errors_name_the_page_about_schemas() -> None:
    with pytest.raises(quorate.SchemaError, match=r"docs/reference/schema\.md"):
        quorate.open("shop", "declare database shop; class Item { srting name; };")


def test_a_field_in_front_refuses_an_older_program_unless_it_reads_by_name(tmp_path: Path) -> None:
    older = "declare database d; class Line { string text; list; };"
    newer = older.replace("string text;", "int4 number = 7; string text;")
    with quorate.open("d", newer, durable=tmp_path) as db, db.transaction() as tx:
        tx.Line.insert(text="a")

    def files() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}

    before = files()
    with pytest.raises(quorate.OpenError, match="Line.number before Line.text.*by_name=True"):
        quorate.open("d", older, durable=tmp_path)
    assert files() == before
    with quorate.open("d", older, durable=tmp_path, fields_by_name=True) as db:
        assert db.run(lambda tx: [line.text for line in tx.Line]) == ["a"]

    # exdb's rows have the order of the program's own schema, so it needs no switch.
    exdb.init_runtime(is_disk=True)
    opened = exdb.open_database("d", exdb.load_dictionary(older), True, disk_path=tmp_path)
    with opened.connect() as con:
        con.startTransaction()
        assert con.cursor("Line").fetchall() == [("a",)]
    opened.close()
