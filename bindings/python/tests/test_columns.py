"""The ways by columns give what the ways by rows give."""

from __future__ import annotations

import pickle
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Any
from uuid import UUID

import numpy
import pandas
import pyarrow
import pytest
import quorate
from conftest import FULL
from kit import run_python
from quorate import _foreign, _results

polars = pytest.importorskip("polars")

KEY = UUID(int=0xAB << 64 | 10)
MOMENT = datetime(1969, 1, 2, 3, 4, 5, 6, UTC)
SAMPLES = {
    "int1": -128, "int2": -300, "int4": -70_000, "int8": -(2**63), "uint1": 255, "uint8": 2**64 - 1,
    "float": 1.5, "double": -2.5, "boolean": True, "string": "tëa", "blob": b"\xff",
    "date": date(1, 1, 1), "time": time(23, 59, 58, 7), "datetime": MOMENT,
}  # fmt: skip
FIELDS = {f"a_{kind}": value for kind, value in SAMPLES.items()}
MEMBERS = "".join(f"nullable {kind} a_{kind};" for kind in SAMPLES)
SCHEMA = f"declare database d; class T {{ int8 id; {MEMBERS} tree<id> by_id; }};"


def test_nulls_keep_their_places_out_and_in() -> None:
    rows = [
        {"id": n}
        | {k: v if n < 300 or n % at else None for at, (k, v) in enumerate(FIELDS.items(), 2)}
        for n in range(1200)
    ]
    with quorate.open("d", SCHEMA) as db, db.transaction() as tx:
        tx.T.insert_many([*rows[0]], [[*row.values()] for row in rows])
        table = pyarrow.table(tx.T)
        table.validate(full=True)
        assert table.to_pylist() == rows
        tx.rollback()
    with quorate.open("d", SCHEMA) as db, db.transaction() as tx:
        assert tx.T.insert_many(table.slice(3)) == len(rows) - 3
        assert [dict(row) for row in tx.T] == rows[3:]


def test_chosen_columns_outlive_their_transaction() -> None:
    with quorate.open("d", SCHEMA) as db, db.transaction() as tx:
        tx.T.insert_many(["id", "a_string"], [(1, "a"), (2, None)])
        both, last = tx.T.arrow("a_string", "id"), tx.T[2:].arrow("id")
        with pytest.raises(quorate.UnknownNameError, match="no field .di."):
            tx.T.arrow("di")
        with pytest.raises(quorate.UsageError, match="twice"):
            tx.T.arrow("id", "id")
    for _ in range(2):
        assert polars.DataFrame(both).rows() == [("a", 1), (None, 2)]
    assert pyarrow.table(last).to_pydict() == {"id": [2]}


def test_frames_of_a_result_have_the_types_of_its_rows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_results, "_ROWS_FOR_ARROW", 1)
    values = [*SAMPLES.values(), None, (1, 2), {"a": 1}]
    pairs = [pair for it in values for pair in [(it, it), (it, None), (None, it)]]
    pairs += [(1, 2.5), (2.5, 1), (1, "a"), ("a", 1), (1, 2**63), (True, 2), (2, True)]
    names, rows = tuple(map(str, range(len(pairs)))), [*zip(*pairs, strict=True)]
    result = quorate.Result(names, (None,) * len(names), rows, None, None)
    pandas.testing.assert_frame_equal(
        result.to_pandas(), pandas.DataFrame(rows, columns=[*names]), check_exact=True
    )
    expected = polars.DataFrame(dict(zip(names, map(list, pairs), strict=True)), strict=False)
    assert result.to_polars().schema == expected.schema and result.to_polars().equals(expected)


@pytest.mark.parametrize("end", ["", "WHERE id > 0", "WHERE id >= 0 ORDER BY id DESC"])
def test_a_large_result_gives_the_frames_of_its_rows(end: str) -> None:
    rows = [
        [n, *(v if n < 300 or n % at else None for at, v in enumerate(FIELDS.values(), 2))]
        for n in range(2500)
    ]
    with quorate.open("d", SCHEMA) as db:
        db.run(lambda tx: tx.T.insert_many(["id", *FIELDS], rows))
        db.sql("CREATE TABLE whole (id INT, at DATETIME, x REAL)")
        db.sql("INSERT INTO whole SELECT id, datetime(id, 'unixepoch'), id / 2.0 FROM T")
        for query in f"SELECT * FROM T {end}", f"SELECT *, NULL AS none FROM whole {end}":
            held, listed = db.sql(query), pickle.loads(pickle.dumps(db.sql(query)))
            assert not isinstance(held._rows, list) and isinstance(listed._rows, list)
            expected = pandas.DataFrame(listed._rows, columns=[*listed.columns])
            pandas.testing.assert_frame_equal(held.to_pandas(), expected, check_exact=True)
            assert held.to_polars().schema == listed.to_polars().schema
            assert held.to_polars().equals(listed.to_polars())
            assert pyarrow.table(held).equals(pyarrow.table(listed))
            assert (repr(held), held.scalar()) == (repr(listed), listed.scalar())
            assert not isinstance(held._rows, list) and held.rows == listed.rows
        assert sorted(map(list, db.sql("SELECT * FROM T"))) == rows


def test_a_result_is_a_stream(db: quorate.Database) -> None:
    with db.transaction() as tx:
        tx.Item.insert(**FULL, parent=tx.Item.insert(name="plain"))
    with db.transaction(write=False) as tx:
        expected = pyarrow.table(tx.Item).to_pylist()
    assert pyarrow.table(db.sql("SELECT * FROM Item ORDER BY name")).to_pylist() == expected
    plain = "SELECT name, amount, weight, sold, colour, data, day, hour, stamp FROM Item"
    assert pyarrow.table(db.sql(f"{plain} WHERE 0")).schema == pyarrow.table(db.sql(plain)).schema
    assert pyarrow.table(db.sql("VALUES (1), (2.5)"))[0].to_pylist() == [1, 2.5]
    for mixed in "(1), ('a')", "(9007199254740993), (0.5)":
        result = db.sql(f"VALUES {mixed}")
        with pytest.raises(quorate.FieldError, match="column1.*CAST"):
            pyarrow.table(result)
        assert len(pandas.DataFrame(result)) == len(polars.DataFrame(result)) == 2


def bills(db: quorate.Database, *totals: str | None) -> list[Decimal | None]:
    db.sql("CREATE TABLE bill (total DECIMAL_TEXT, id UUID_TEXT)")
    rows = [(total, total and str(KEY)) for total in totals]
    db.run(lambda tx: tx.bill.insert_many(["total", "id"], rows))
    return [None if total is None else Decimal(total) for total in totals]


@pytest.mark.parametrize("copies", [1, 20_000])  # held rows, and several batches of a table
def test_decimals_are_exact_in_frames_and_uuids_are_text(db: quorate.Database, copies: int) -> None:
    totals = bills(db, *[None, "1.25", "-0.5", "9" * 31] * copies, "1e-7")
    ids = [None if total is None else str(KEY) for total in totals]
    schema = pyarrow.schema({"total": pyarrow.decimal128(38, 7), "id": pyarrow.large_string()})
    with db.transaction(write=False) as tx:
        tables = [pyarrow.table(tx.bill), pyarrow.table(db.sql("SELECT * FROM bill"))]
        frames = [polars.DataFrame(tx.bill), db.sql("SELECT * FROM bill").to_polars()]
    for table in tables:
        assert table.schema == schema and table.to_pydict() == {"total": totals, "id": ids}
    for frame in frames:
        assert frame.dtypes == [polars.Decimal(38, 7), polars.String]
        assert frame.to_dict(as_series=False) == {"total": totals, "id": ids}
    assert db.sql("SELECT * FROM bill").to_pandas().total.tolist() == totals
    doubled = pyarrow.table(db.sql("SELECT total * 2 FROM bill WHERE total < 0 LIMIT 1"))
    assert doubled.schema.types == [pyarrow.decimal128(38, 1)] and doubled[0].to_pylist() == [-1]
    empty = pyarrow.table(db.sql("SELECT * FROM bill WHERE 0"))
    assert empty.schema.types == [pyarrow.decimal128(38, 0), pyarrow.large_string()]


def test_decimals_that_a_frame_cannot_hold_are_text_with_a_warning(db: quorate.Database) -> None:
    texts = ["-" + "9" * 38, "0." + "0" * 37 + "1", "1" + "0" * 38]
    totals = bills(db, *texts)
    wide = db.sql("SELECT total FROM bill LIMIT 2")
    assert pyarrow.table(wide).schema.types == [pyarrow.decimal256(76, 38)]
    assert pyarrow.table(wide)[0].to_pylist() == totals[:2]
    with pytest.warns(RuntimeWarning, match='"total" is text.* 77 digits'):
        assert pyarrow.table(db.sql("SELECT total FROM bill"))[0].to_pylist() == texts
    with pytest.warns(RuntimeWarning, match='"total" is text.* 76 digits'):
        assert wide.to_polars()["total"].to_list() == texts[:2]
    with db.transaction(write=False) as tx, pytest.warns(RuntimeWarning, match="77 digits"):
        assert polars.DataFrame(tx.bill)["total"].to_list() == texts


def test_frames_fill_decimal_and_uuid_fields(db: quorate.Database) -> None:
    bills(db)
    for kind, total, stored in [
        (pyarrow.decimal32(5, 2), Decimal("-9.50"), "-9.50"),
        (pyarrow.decimal64(12, 3), Decimal("0.001"), "0.001"),
        (pyarrow.decimal128(38, -2), Decimal("1200"), "1200"),
        (pyarrow.decimal256(76, 1), Decimal("9" * 75), "9" * 75 + ".0"),
        (pyarrow.int64(), -7, "-7"),
    ]:
        columns = {
            "total": pyarrow.array([total, None], kind),
            "id": pyarrow.array([KEY.bytes, None], pyarrow.uuid()),
        }
        with db.transaction() as tx:
            tx.bill.insert_many(pyarrow.table(columns))
            assert [(str(it.total), it.id) for it in tx.bill] == [(stored, KEY), ("None", None)]
            tx.rollback()
    with db.transaction() as tx:
        tx.bill.insert_many(polars.DataFrame({"total": [Decimal("1.50")], "id": [str(KEY)]}))
        assert [(str(it.total), it.id) for it in tx.bill] == [("1.50", KEY)]
        with pytest.raises(quorate.FieldError, match="total"):
            tx.bill.insert_many(pyarrow.table({"total": [0.1]}))


def test_frames_need_no_pyarrow() -> None:
    program = """
import sys
sys.modules["pyarrow"] = None
import pandas, quorate
with quorate.open("a", "declare database a; class A { int8 n; string s; };") as db:
    frame = pandas.DataFrame({"n": range(3000), "s": "a"})
    with db.transaction() as tx:
        tx.A.insert_many(frame)
    result = db.sql("SELECT n, s FROM A ORDER BY n")
    print(result.to_pandas().equals(frame), result.to_polars().rows() == result.rows)
"""
    done = run_python("-c", program)
    assert done.stdout == "True True\n", done.stderr


@pytest.mark.filterwarnings("ignore:a datetime without a time zone")
def test_pandas_columns_are_stored_or_refused_as_rows_are(monkeypatch: pytest.MonkeyPatch) -> None:
    def outcome(*given: Any) -> str:
        with db.transaction() as tx:
            try:
                told: object = tx.T.insert_many(*given)
            except quorate.Error as error:
                told = error
            stored = repr((told, [dict(row) for row in tx.T]))
            tx.rollback()
        return stored

    monkeypatch.setattr(_foreign, "_PIECE_ROWS", 2)
    days = pandas.Series(numpy.array(["1969-01-02", "NaT", "2500-01-01"], "datetime64[s]"))
    fine = pandas.Series(numpy.array([-1, 1999, 0], "datetime64[ns]"))
    columns: list[Any] = [[1, -1, 300], [0.5, numpy.nan, 1e300], [True, False], ["a", None, "bc"]]
    columns += [[date.min, date.max, None], [1, "a"], [2**64 - 1], numpy.array([0.1], "float32")]
    columns += [pandas.array([1, None]), pandas.Categorical(["a", None]), days, fine]
    columns += [it.dt.tz_localize("UTC").dt.tz_convert("Asia/Tokyo") for it in (days, fine)]
    columns += [pandas.concat(map(pandas.Series, [["a"], ["b", None]]), ignore_index=True)]
    with quorate.open("d", SCHEMA) as db:
        assert outcome(pandas.DataFrame(index=range(3))) == outcome([], [()] * 3)
        for field in [*FIELDS, "unknown"]:
            for column in columns:
                frame = pandas.DataFrame({"id": range(len(column)), field: column})
                assert outcome(frame) == outcome([*frame], frame.itertuples(False, None)), frame
