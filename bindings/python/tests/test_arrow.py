"""Records as columns of data frames."""

from __future__ import annotations

from datetime import date, datetime, time, timezone
from pathlib import Path

import polars
import pyarrow
import pytest
import quorate
from conftest import FULL, local_zone
from kit import run_python


def test_every_type_has_its_column(db: quorate.Database) -> None:
    with db.transaction() as tx:
        parent = tx.Item.insert(name="plain")
        tx.Item.insert(**FULL, parent=parent)
    with db.transaction(write=False) as tx:
        frame = polars.DataFrame(tx.Item)
    assert dict(frame.schema) == {
        "name": polars.String,
        "amount": polars.UInt32,
        "balance": polars.Int64,
        "weight": polars.Float32,
        "sold": polars.Boolean,
        "colour": polars.Categorical,
        "place": polars.Struct({"lat": polars.Float64, "lon": polars.Float64}),
        "tags": polars.List(polars.String),
        "data": polars.Binary,
        "day": polars.Date,
        "hour": polars.Time,
        "stamp": polars.Datetime("ns", "UTC"),
        "parent": polars.Struct({"id": polars.UInt64, "creation": polars.UInt64}),
    }
    plain, tea = frame.to_dicts()
    assert tea == {**FULL, "tags": ["a", "", "c"], "parent": tea["parent"]}
    assert tea["parent"]["id"] > 0
    assert (plain["weight"], plain["place"], plain["parent"]) == (None, None, None)
    assert (plain["colour"], plain["tags"], plain["data"]) == ("Red", [], b"")


def test_a_frame_is_inserted_as_it_is(db: quorate.Database) -> None:
    with db.transaction() as tx:
        parent = tx.Item.insert(name="plain")
        tx.Item.insert(**FULL, parent=parent)
    with db.transaction() as tx:
        frame = polars.DataFrame(tx.Item)
        parents = tx.get(tx.Item["tëa"].parent)
        renamed = frame.with_columns(polars.col("name") + "2")
        assert tx.Item.insert_many(renamed) == 2
        first, second = tx.Item["tëa"], tx.Item["tëa2"]
        assert {**dict(second), "name": "tëa"} == dict(first)
        assert tx.get(second.parent).name == parents.name == "plain"
        assert dict(tx.Item["plain2"]) == {**dict(tx.Item["plain"]), "name": "plain2"}
        with pytest.raises(quorate.UniqueViolation):
            tx.Item.insert_many(tx.Item)


def test_columns_need_not_be_as_wide_as_fields(db: quorate.Database) -> None:
    count = 3 * 512 + 1
    names = [f"n{i}" for i in range(count)]
    frame = polars.DataFrame(
        {
            "name": polars.Series(names, dtype=polars.Categorical),
            "amount": polars.Series([i % 100 for i in range(count)], dtype=polars.Int8),
            "weight": polars.Series([i or None for i in range(count)], dtype=polars.Int64),
            "colour": ["Green"] * count,
            "tags": [["a"] * (i % 3) for i in range(count)],
            "day": [datetime(2026, 12, 23)] * count,
            "stamp": polars.Series(
                [datetime(2026, 12, 23, 1)] * count, dtype=polars.Datetime("ms", "UTC")
            ),
            "hour": [time(1, 2, 3)] * count,
        }
    )
    with db.transaction() as tx:
        assert tx.Item.insert_many(frame[100:]) == count - 100
        assert tx.Item.insert_many(frame.head(100)) == 100
        assert len(tx.Item) == count
        for i in (0, 1, 599, count - 1):
            row = tx.Item[f"n{i}"]
            assert (row.amount, row.weight, row.tags) == (i % 100, i or None, ("a",) * (i % 3))
            assert (row.colour, row.day, row.hour) == ("Green", date(2026, 12, 23), time(1, 2, 3))
            assert row.stamp == datetime(2026, 12, 23, 1, tzinfo=timezone.utc)


def test_a_frame_that_does_not_fit_is_refused_with_the_field(db: quorate.Database) -> None:
    def refused(**columns: object) -> str:
        with db.transaction() as tx:
            with pytest.raises(quorate.Error) as raised:
                tx.Item.insert_many(polars.DataFrame({"name": ["a"], **columns}))
            assert not len(tx.Item)
        return str(raised.value)

    assert "Item.colour" in refused(colour=["Pink"]) and "amuont" in refused(amuont=[1])
    assert "Item.amount" in refused(amount=[-1]) and "column amount" in refused(amount=[None])
    assert "Item.stamp" in refused(stamp=[datetime(2026, 1, 1)])
    assert "Item.day" in refused(day=[datetime(2026, 1, 1, 2)])
    assert "Item.place" in refused(place=[{"lat": 1.0, "long": 2.0}])
    assert "Item.amount" in refused(amount=[[1]]) and "Item.amount" in refused(amount=["1"])
    with db.transaction() as tx:
        for wrong in (["name"], "name", 7):
            with pytest.raises(TypeError):
                tx.Item.insert_many(wrong)  # type: ignore[call-overload]
        with pytest.raises(TypeError):
            tx.Item.insert_many("name", [("a",)])


def test_a_frame_has_the_transactions_view(db: quorate.Database) -> None:
    with db.transaction() as tx:
        tx.Item.insert_many(["name", "amount"], [(f"n{i:02}", i) for i in range(10)])
        tx.Line.insert(text="a class without an index")
        assert polars.DataFrame(tx.Line)["text"].to_list() == ["a class without an index"]
        found = polars.DataFrame(tx.Item["n03":"n06"])
        assert found["amount"].to_list() == [3, 4, 5]
        assert polars.DataFrame(tx.Item["n05"::-1])["amount"].to_list() == [5, 4, 3, 2, 1, 0]
        assert polars.DataFrame(tx.Item.by_amount.all(7))["name"].to_list() == ["n07"]
        rows = iter(tx.Item)
        assert next(rows).amount == 0
        assert polars.DataFrame(rows)["amount"].sum() == sum(range(1, 10)), "the remaining rows"
        assert polars.DataFrame(rows).is_empty()


def test_many_records_come_in_batches(db: quorate.Database) -> None:
    count = 2 * 65_536 + 1
    with db.transaction() as tx:
        tx.Item.insert_many(["name", "amount"], ((str(i), i) for i in range(count)))
    with db.transaction(write=False) as tx:
        frame = polars.DataFrame(tx.Item.by_amount)
    assert frame["amount"].to_list() == list(range(count))
    assert frame["name"][-1] == str(count - 1)


def test_a_frame_says_in_which_time_zone_its_moments_are(db: quorate.Database) -> None:
    frame = polars.DataFrame({"name": ["tea"], "stamp": [datetime(2026, 12, 23, 1, 2, 3)]})
    with db.transaction() as tx:
        with local_zone("JST-9"), pytest.raises(quorate.FieldError, match="no time zone"):
            tx.Item.insert_many(frame.columns, frame.rows())
        with local_zone("UTC0"), pytest.raises(quorate.FieldError, match="column has no time"):
            tx.Item.insert_many(frame)
        frame = frame.with_columns(polars.col("stamp").dt.replace_time_zone("Europe/Vienna"))
        tx.Item.insert_many(frame.columns, frame.rows())
        assert tx.Item["tea"].stamp == datetime(2026, 12, 23, 0, 2, 3, tzinfo=timezone.utc)


def test_airports_are_loaded_watched_and_counted() -> None:
    root = Path(__file__).parents[3]
    sample = root / "bindings/python/samples/airports.py"
    data = root / "demo/data/airports.csv"
    told = run_python(sample, data, "AT", check=True).stdout
    assert "28298 airports" in told and "update: Airport(icao='LOSM'" in told and "12579" in told


NESTED = """declare database nested; enum Colour { Red, Green }; struct Part { Colour colour; };
class A { nullable string text; nullable Colour colour; nullable Part part; nullable datetime at;
    nullable vector<Colour> many; nullable Colour two[2]; list; };"""


def stored(column: str, values: object) -> list[object]:
    with quorate.open("nested", NESTED) as db, db.transaction() as tx:
        tx.A.insert_many(pyarrow.table({column: values}))
        return polars.DataFrame(tx.A)[column].to_list()


def test_only_the_values_of_valid_rows_are_judged() -> None:
    words = pyarrow.array(["Red", "Pink", "Green", "Pink"])
    coded, second = words.dictionary_encode(), pyarrow.array([False, True])
    assert stored("text", pyarrow.nulls(2, "string").dictionary_encode()) == [None, None]
    assert stored("at", pyarrow.nulls(1, pyarrow.timestamp("s"))) == [None]
    assert stored("colour", coded.take([0, 2, 0, None])) == ["Red", "Green", "Red", None]
    for items in (words, coded):
        assert stored("colour", items[2:3]) == ["Green"]
        parts = pyarrow.StructArray.from_arrays([items[:2]], ["colour"], mask=second)
        assert stored("part", parts) == [{"colour": "Red"}, None]
        parts = pyarrow.StructArray.from_arrays([items], ["colour"])
        assert stored("part", parts[2:3]) == [{"colour": "Green"}]
        lists = pyarrow.ListArray.from_arrays([0, 1, 4], items, mask=second)
        assert stored("many", lists) == [["Red"], None]
        assert stored("many", pyarrow.ListArray.from_arrays(range(5), items)[2:3]) == [["Green"]]
        pairs = pyarrow.FixedSizeListArray.from_arrays(items.take([1, 1, 0, 2, 1, 3]), 2)
        assert stored("two", pairs[1:2]) == [["Red", "Green"]]
        pairs = pyarrow.FixedSizeListArray.from_arrays(items.take([0, 2, 1, 3]), 2, mask=second)
        assert stored("two", pairs) == [["Red", "Green"], None]
        with pytest.raises(quorate.FieldError, match="Pink"):
            stored("colour", items)
    with pytest.raises(quorate.FieldError, match="damaged"):
        stored("colour", pyarrow.DictionaryArray.from_arrays([0, 9], words, safe=False))
    texts = pyarrow.array([b"a", b"\xff"]).view(pyarrow.string())
    assert stored("text", texts[:1]) == ["a"]
    with pytest.raises(quorate.FieldError, match="not valid UTF-8"):
        stored("text", texts)


def test_two_columns_of_one_name_are_refused(db: quorate.Database) -> None:
    table = pyarrow.table([["a"], ["b"]], names=["text", "text"])
    for frame in (table, table.to_pandas()):
        with db.transaction() as tx:
            with pytest.raises(quorate.UsageError, match='two columns named "text"'):
                tx.Line.insert_many(frame)
            assert not len(tx.Line)
    with pytest.raises(quorate.FieldError, match="two fields"):
        stored("part", pyarrow.StructArray.from_arrays([["Red"], ["Green"]], ["colour"] * 2))
