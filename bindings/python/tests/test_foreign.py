"""Values of numpy, pandas and other libraries count as their plain Python values."""

from __future__ import annotations

from datetime import date, datetime, timezone
from decimal import Decimal
from fractions import Fraction
from typing import Any

import numpy
import pandas
import pytest
import quorate
from kit import run_python

SCHEMA = """
declare database frames;
struct Place { double lat; double lon; };
class Row {
    signed<8> id;
    nullable string name;
    nullable boolean yes;
    nullable signed<4> whole;
    nullable double real;
    nullable float small;
    nullable date day;
    nullable datetime at;
    binary data;
    vector<double> doubles;
    vector<signed<8>> wholes;
    vector<string> texts;
    vector<Place> places;
    unique tree<id> by_id;
    tree<real, id> by_real;
    tree<day> by_day;
    tree<name> by_name;
};
"""


class Whole:
    def __index__(self) -> int:
        return 5


class Scalar:
    """As torch has them: it has both methods, and one of them raises."""

    def __index__(self) -> int:
        raise TypeError("only integers")

    def __float__(self) -> float:
        return 1.5


UTC = timezone.utc
VALUES: list[tuple[str, Any, Any]] = [
    *(("whole", kind(5), 5) for kind in (numpy.int8, numpy.uint16, numpy.int64, numpy.uint64)),
    ("whole", Whole(), 5),
    ("whole", numpy.array(5), 5),
    ("whole", pandas.NA, None),
    *(("real", kind(1.5), 1.5) for kind in (numpy.float16, numpy.float32, numpy.float64)),
    ("real", numpy.longdouble(1.5), 1.5),
    ("real", numpy.int64(5), 5.0),
    ("real", Whole(), 5.0),
    ("real", Scalar(), 1.5),
    ("real", Decimal("1.5"), 1.5),
    ("real", Fraction(3, 2), 1.5),
    ("small", numpy.float64(0.5), 0.5),
    ("yes", numpy.bool_(True), True),
    ("yes", numpy.array([False])[0], False),
    ("yes", pandas.NA, None),
    ("name", numpy.str_("a"), "a"),
    ("name", float("nan"), None),
    ("day", numpy.datetime64("2026-01-02"), date(2026, 1, 2)),
    ("day", numpy.datetime64("2026-01-02", "ns"), date(2026, 1, 2)),
    ("day", pandas.Timestamp("2026-01-02"), date(2026, 1, 2)),
    ("day", numpy.datetime64("NaT"), None),
    ("day", pandas.NaT, None),
    ("at", pandas.NaT, None),
    ("at", numpy.datetime64("NaT", "ns"), None),
    ("at", pandas.Timestamp("2026-01-02", tz="UTC"), datetime(2026, 1, 2, tzinfo=UTC)),
    ("at", pandas.Timestamp("2026-01-02", tz="Asia/Tokyo"), datetime(2026, 1, 1, 15, tzinfo=UTC)),
    ("data", numpy.bytes_(b"a"), b"a"),
    ("data", memoryview(b"abcd")[::2], b"ac"),
    ("data", numpy.void(b"ab"), b"ab"),
    ("doubles", numpy.array([1.5, 2.5]), (1.5, 2.5)),
    ("doubles", numpy.array([1, 2]), (1.0, 2.0)),
    ("doubles", numpy.array([], dtype="float32"), ()),
    ("wholes", numpy.arange(3), (0, 1, 2)),
    ("wholes", pandas.Series([1, 2]), (1, 2)),
    ("texts", pandas.Series(["a", "b"]), ("a", "b")),
    ("places", [{"lat": numpy.float32(1.5), "lon": Whole()}], ({"lat": 1.5, "lon": 5.0},)),
]


@pytest.mark.parametrize(("field", "given", "read"), VALUES, ids=lambda value: repr(value)[:40])
def test_a_foreign_value_becomes_its_plain_value(field: str, given: Any, read: Any) -> None:
    with quorate.open("frames", SCHEMA) as db, db.transaction() as tx:
        row = tx.Row.insert(id=1, **{field: given})
        assert row[field] == read and type(row[field]) is type(read)
        setattr(row, field, given)
        tx.Row.insert_many(["id", field], [(2, given)])
        assert tx.Row[2][field] == read


@pytest.mark.parametrize(
    ("field", "given"),
    [
        ("whole", numpy.float64(1.5)),
        ("whole", numpy.datetime64("2026-01-02", "ns")),
        ("whole", numpy.timedelta64(5, "ns")),
        ("whole", numpy.array([5])),
        ("whole", float("nan")),  # the result of a failed sum
        ("real", numpy.complex64(1)),
        ("real", numpy.datetime64("2026-01-02", "ns")),
        ("day", numpy.datetime64("2026-01-02T03")),
        ("day", pandas.Timestamp("2026-01-02T03")),
        ("day", numpy.datetime64("12026-01-02")),
        ("at", numpy.timedelta64(5, "s")),
        ("yes", numpy.int64(1)),
    ],
    ids=repr,
)
def test_a_value_of_another_kind_is_refused(field: str, given: Any) -> None:
    with quorate.open("frames", SCHEMA) as db, db.transaction() as tx:
        with pytest.raises(quorate.FieldError):
            tx.Row.insert(id=1, **{field: given})
        tx.rollback()


def test_keys_and_ranges_are_values_too() -> None:
    with quorate.open("frames", SCHEMA) as db, db.transaction() as tx:
        for number in range(10):
            tx.Row.insert(id=number, real=number / 2, day=date(2026, 1, 1 + number))
        rows = tx.Row
        assert rows[numpy.int64(3)].real == 1.5 and numpy.uint8(9) in rows and Whole() in rows
        assert [row.id for row in rows[numpy.int32(2) : Whole()]] == [2, 3, 4]
        assert [row and row.id for row in rows.get_many(numpy.array([7, 70]))] == [7, None]
        assert [row.id for row in rows.by_real.all(numpy.float32(1.5))] == [3]
        assert [row.id for row in rows.by_real.all((numpy.float32(1.5), numpy.int64(3)))] == [3]
        assert next(iter(rows.by_day.all(numpy.datetime64("2026-01-05")))).id == 4
        assert next(iter(rows.by_day.all(pandas.Timestamp("2026-01-05")))).id == 4
        rows.insert(id=100, name="there")
        assert len([*rows.by_name.all(pandas.NA)]) == 10
        del rows[numpy.int64(3)]
        assert 3 not in rows


def test_a_data_frame_comes_back_as_it_went() -> None:
    frame = pandas.DataFrame(
        {
            "id": [1, 2],
            "name": ["a", None],
            "yes": pandas.array([True, None], dtype="boolean"),
            "whole": pandas.array([None, 5], dtype="Int32"),
            "real": [0.5, 1.5],
            "day": pandas.to_datetime(["2026-01-02", None]),
            "at": pandas.to_datetime([None, "2026-01-02T03:04:05"], utc=True),
        }
    )
    with quorate.open("frames", SCHEMA) as db, db.transaction() as tx:
        tx.Row.insert_many([*frame], frame.itertuples(index=False))
        one, two = tx.Row
        assert [one[name] for name in frame] == [1, "a", True, None, 0.5, date(2026, 1, 2), None]
        moment = datetime(2026, 1, 2, 3, 4, 5, tzinfo=UTC)
        assert [two[name] for name in frame] == [2, None, None, 5, 1.5, None, moment]


def test_neither_library_is_loaded_for_that() -> None:
    program = """
import sys, quorate, quorate.exdb, quorate.aio
with quorate.open("a", "declare database a; class A { signed<8> id; unique tree<id> by; };") as db:
    with db.transaction() as tx:
        tx.A.insert(id=type("Whole", (), {"__index__": lambda self: 5})())
        print(tx.A[5].id, {"numpy", "pandas"} & {*sys.modules})
"""
    done = run_python("-c", program)
    assert done.stdout == "5 set()\n", done.stderr


def test_a_pandas_frame_is_inserted_with_its_missing_values() -> None:
    frame = pandas.DataFrame(
        {
            "id": [1, 2, 3],
            "name": ["a", None, "c"],
            "yes": pandas.array([True, pandas.NA, False], dtype="boolean"),
            "whole": pandas.array([1, pandas.NA, 3], dtype="Int32"),
            "at": pandas.to_datetime(["2026-01-01T00:00Z", None, "2026-01-03T00:00Z"]),
        }
    )
    with quorate.open("pandas", SCHEMA) as db, db.transaction() as tx:
        assert tx.Row.insert_many(frame[frame["id"] > 1]) == 2
        assert tx.Row.insert_many(frame.columns, frame.head(1).itertuples(index=False)) == 1
        rows = [(row.name, row.yes, row.whole, row.at) for row in tx.Row]
    assert rows == [
        ("a", True, 1, datetime(2026, 1, 1, tzinfo=UTC)),
        (None, None, None, None),
        ("c", False, 3, datetime(2026, 1, 3, tzinfo=UTC)),
    ]
