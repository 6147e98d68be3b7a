"""Records: values of every type, keys, ranges, and refused values."""

from __future__ import annotations

import itertools
from datetime import date, datetime, time, timezone
from typing import Any

import pytest
import quorate
from conftest import FULL, SCHEMA
from hypothesis import given
from hypothesis import strategies as st


def test_every_type_comes_back_as_it_went_in(db: quorate.Database) -> None:
    with db.transaction() as tx:
        tx.Item.insert(**FULL)
    with db.transaction(write=False) as tx:
        row = tx.Item["tëa"]
        assert dict(row) == {**FULL, "parent": None}
        assert (row.colour, row["colour"], dir(row)[:2]) == ("Blue", "Blue", ["amount", "balance"])
        assert row.stamp.tzinfo == timezone.utc


def test_an_omitted_field_gets_its_default(db: quorate.Database) -> None:
    with db.transaction() as tx:
        row = tx.Item.insert(name="plain")
        assert (row.amount, row.weight, row.sold, row.colour) == (0, None, False, "Red")
        assert (row.place, row.tags, row.data, row.parent) == (None, (), b"", None)


def test_an_assignment_is_written_and_seen_after_the_commit(db: quorate.Database) -> None:
    with db.transaction() as tx:
        row = tx.Item.insert(name="tea", amount=1)
        row.amount += 2
        tx.update(row, balance=5, sold=True)
        tx.add(row, "balance", -7)
        assert (row.amount, row.balance, row.sold) == (3, -2, True)
    assert row.amount == 3, "a row outlives its transaction"
    with pytest.raises(quorate.TransactionOverError):
        row.amount = 4
    with db.transaction() as tx:
        again = tx.get(quorate.Transaction.handle(row))
        assert again is not None and dict(again) == dict(row)
        tx.delete(again)
    with db.transaction() as tx:
        assert tx.get(quorate.Transaction.handle(row)) is None
        assert "tea" not in tx.Item


def test_an_exception_rolls_back(db: quorate.Database) -> None:
    with pytest.raises(ZeroDivisionError), db.transaction() as tx:
        tx.Item.insert(name="never")
        _ = 1 / 0
    with db.transaction(write=False) as tx:
        assert len(tx.Item) == 0 and tx.Item.get("never") is None
        with pytest.raises(KeyError, match="never"):
            tx.Item["never"]


def test_references_lead_to_records(db: quorate.Database) -> None:
    with db.transaction() as tx:
        tx.Item.insert(name="child", parent=tx.Item.insert(name="parent"))
    with db.transaction() as tx:
        parent = tx.get(tx.Item["child"].parent)
        assert parent is not None and parent.name == "parent"


def test_a_reference_to_nothing_is_none_in_lists_too() -> None:
    schema = "declare database d; class A { vector<ref<A>> many; ref<A> two[2]; list; };"
    with quorate.open("d", schema) as db:
        with db.transaction() as tx:
            one, other = tx.A.insert(), tx.A.insert()
            row = tx.A.insert(many=[one, None, other])
            assert row.two == (None, None)
            tx.delete(other)
            assert row.many[1:] == (None, None)
        with db.transaction() as tx:
            again = tx.get(row)
            assert again is not None
            assert [tx.get(item) is None for item in again.many] == [False, True, True]
            tx.update(again, many=again.many[::-1])
            assert again.many[:2] == (None, None) and again.many[2] == tx.handle(one)


def test_ranges_follow_their_index_both_ways(db: quorate.Database) -> None:
    with db.transaction() as tx:
        rows = [(f"n{i:03}", i % 10) for i in range(300)]
        assert tx.Item.insert_many(["name", "amount"], rows) == 300
    with db.transaction(write=False) as tx:
        names = [name for name, _ in rows]
        assert [row.name for row in tx.Item] == names
        assert [row.name for row in tx.Item["n010":"n200"]] == names[10:200]
        assert [row.name for row in tx.Item["n199":"n009":-1]] == names[199:9:-1]
        assert [row.name for row in tx.Item["n001"::-1]] == names[1::-1]
        assert [row.name for row in tx.Item[:"n002"]] == ["n000", "n001"]
        by_amount = tx.Item.by_amount
        assert [row.name for row in by_amount.all(3)] == names[3::10]
        assert [row.name for row in by_amount[(3, "n100") : 4]] == names[103::10]
        assert len(list(tx.Item.by_colour.all("Red"))) == 300
        assert [row and row.amount for row in tx.Item.get_many(["n005", "x", "n007"])] == [
            5,
            None,
            7,
        ]


def test_a_cursor_goes_both_ways_and_sees_writes(db: quorate.Database) -> None:
    with db.transaction() as tx:
        tx.Item.insert_many(["name"], [["a"], ["c"], ["e"]])
        cursor = tx.Item.cursor()
        assert [cursor.first().name, cursor.next().name] == ["a", "c"]
        tx.Item.insert(name="d")
        assert [cursor.next().name, cursor.next().name, cursor.next()] == ["d", "e", None]
        assert [cursor.last().name, cursor.prev().name] == ["e", "d"]
        assert cursor.seek("b").name == "c"
        tx.delete(tx.Item["c"])
        assert cursor.current() is None
        assert cursor.next().name == "d", "it goes on from where the record was"


def test_autoids_are_there_on_request_or_after_the_commit(db: quorate.Database) -> None:
    with db.transaction() as tx:
        first, second, third = (tx.Ticket.insert(text=text) for text in "abc")
        assert repr(first) == "Ticket(id=..., text='a')"
        with pytest.raises(quorate.UsageError, match="has no value until the commit"):
            _ = second.id
        assert (tx.autoid(second), second.id) == (2, 2)
        assert tx.autoid(tx.Item.insert(name="none")) is None
        with db.transaction() as other, pytest.raises(quorate.UsageError, match="another"):
            other.autoid(third)
        assert (repr(first), repr(third)) == ("Ticket(id=1, text='a')", "Ticket(id=..., text='c')")
        tx.Ticket[2].text = "found"
        assert second.text == "found"
    with db.transaction() as tx:
        assert [tx.Ticket[it.id].text for it in (first, second, third)] == ["a", "found", "c"]
        never = tx.Ticket.insert(text="never")
        tx.rollback()
    with pytest.raises(quorate.UsageError, match="has no value until the commit"):
        _ = never.id
    tx = db.transaction()
    pending = tx.Ticket.insert(text="pending")
    shown, handle = tx.autoid(pending), tx.commit_async()
    assert pending.id == shown
    handle.wait()


def test_records_exchange_unique_keys_together(db: quorate.Database) -> None:
    with db.transaction() as tx:
        old = tx.Item.insert(name="a", amount=1)
    with db.transaction() as tx:
        a, twin, b = tx.Item["a"], tx.Item["a"], tx.Item.insert(name="b", amount=2)
        with pytest.raises(quorate.UniqueViolation):
            tx.update_together([(a, {"name": "c"}), (b, {"name": "c"})])
        with pytest.raises(quorate.UsageError, match="another transaction"):
            tx.update_together([(old, {"name": "c"})])
        assert (a.name, b.name) == ("a", "b")
        tx.update_together([(a, {"name": "b"}), (b, {"name": "a"})])
        assert (a.name, twin.name, b.name) == ("b", "b", "a")
    with db.transaction() as tx:
        assert (tx.Item["a"].amount, tx.Item["b"].amount) == (2, 1)


def test_a_class_without_index_is_walked(db: quorate.Database) -> None:
    with db.transaction() as tx:
        for text in "xyz":
            tx.Line.insert(text=text)
        assert [line.text for line in tx.Line] == ["x", "y", "z"]
        with pytest.raises(quorate.UsageError, match="no index"):
            _ = tx.Line["x"]


def test_an_unfit_value_is_refused_with_the_reason(db: quorate.Database) -> None:
    with db.transaction() as tx:
        wrong: list[tuple[dict[str, Any], str]] = [
            ({"amount": 2**32}, "amount"),
            ({"amount": -1}, "amount"),
            ({"amount": 2**70}, "64 bits"),
            ({"amount": "1"}, "unsigned<4>"),
            ({"name": None}, "not nullable"),
            ({"colour": "Pink"}, "Red, Green, Blue"),
            ({"day": datetime(2026, 1, 1)}, "date"),
            ({"tags": [1]}, "string"),
            ({"data": object()}, "object"),
            ({"weight": 1e300}, "too large"),
            ({"weight": 10**400}, "too large"),
            ({"stamp": datetime.max.replace(tzinfo=timezone.utc)}, "out of range"),
            ({"hour": time(12, tzinfo=timezone.utc)}, "time"),
            ({"parent": tx.Ticket.insert(text="of another class")}, "ref<Item>"),
        ]
        for fields, why in wrong:
            with pytest.raises(quorate.FieldError, match=why):
                tx.Item.insert(**fields)
        with pytest.raises(quorate.UnknownNameError, match="did you mean amount"):
            tx.Item.insert(amout=1)
        with pytest.raises(AttributeError, match="Item"):
            _ = tx.Itm
        with pytest.raises(quorate.UnknownNameError, match="by_name"):
            _ = tx.Item.by_nam
        tx.Item.insert(name="tea")
        with pytest.raises(quorate.UniqueViolation) as violation:
            tx.Item.insert(name="tea")
        assert (violation.value.class_name, violation.value.index) == ("Item", "by_name")
        assert len(tx.Item) == 1, "nothing else was inserted"


class Forever(date):
    """A date that programs in other languages store, and Python cannot."""

    def toordinal(self) -> int:
        return 2**31 - 1


def test_a_date_beyond_those_of_python_says_which_field_has_it(db: quorate.Database) -> None:
    with db.transaction() as tx:
        row = tx.Item.insert(name="tea", day=Forever(2000, 1, 1))
        for read in (lambda: row.day, lambda: dict(row), lambda: row["day"]):
            with pytest.raises(quorate.FieldError, match="cannot read Item.day: the date"):
                read()
        assert row.name == "tea" and "day=..." in repr(row)


def test_a_class_may_be_called_like_anything() -> None:
    classes = "class commit { unsigned<4> table; unique tree<table> by_table; };"
    with quorate.open("names", f"declare database names; {classes}") as db:
        with db.transaction() as tx:
            row = tx.table("commit").insert(table=1)
            row.table = 2
            assert callable(tx.commit) and row.table == 2 and "_" not in dir(row)
            with pytest.raises(quorate.UnknownNameError, match="commit"):
                _ = tx.comit
        with db.transaction(write=False) as tx:
            assert tx.table("commit")[2].table == 2


def test_a_row_of_another_database_is_none_here(db: quorate.Database) -> None:
    classes = "".join(f"class C{i} {{ string name; list; }};" for i in range(9))
    with quorate.open("other", f"declare database other; {classes}") as other:
        with other.transaction() as tx:
            row = tx.C8.insert(name="x")
    with db.transaction() as tx:
        with pytest.raises(quorate.GoneError):
            tx.update(row, name="y")
        with pytest.raises(quorate.GoneError):
            tx.delete(row)


@pytest.mark.parametrize("shape", [tuple, list, iter])
def test_many_rows_come_in_any_shape(db: quorate.Database, shape: Any) -> None:
    with db.transaction() as tx:
        assert tx.Item.insert_many(["name", "amount"], (shape([n, 1]) for n in "abc")) == 3
        assert [row.name for row in tx.Item] == ["a", "b", "c"]
        for wrong in (["d"], ["d", 1, 2]):
            with pytest.raises(quorate.Error):
                tx.Item.insert_many(["name", "amount"], [shape(wrong)])


@pytest.mark.parametrize("count", [511, 512, 1024, 1300])
def test_texts_and_bytes_of_a_generator_stay_with_their_rows(
    db: quorate.Database, count: int
) -> None:
    rows = [(f"n{i:04}ë", i, bytes([i % 256]) * (i % 7)) for i in range(count)]
    with db.transaction() as tx:
        with pytest.raises(quorate.Error):
            tx.Item.insert_many(["name", "amount", "data"], iter([*rows, ("x", "no number", b"")]))
        assert sorted((row.name, row.amount, row.data) for row in tx.Item) == rows


@pytest.mark.parametrize("wrong", [("x", "no number"), ("n0000", 1), ("x",)])
def test_rows_before_one_that_is_wrong_are_inserted(db: quorate.Database, wrong: Any) -> None:
    rows = [(f"n{i:04}", i) for i in range(2000)]
    with db.transaction() as tx:
        with pytest.raises(quorate.Error):
            tx.Item.insert_many(["name", "amount"], [*rows[:1500], wrong, *rows[1500:]])
        assert [row.amount for row in tx.Item] == list(range(1500))


def test_a_table_can_be_copied_into_itself(db: quorate.Database) -> None:
    with db.transaction() as tx:
        tx.Item.insert_many(["name", "amount"], [(f"n{i:04}", i) for i in range(1500)])
        copies = ((f"o{row.name}", row.amount) for row in tx.Item)
        bounded = itertools.islice(copies, 5000)  # copies of copies would never end
        assert tx.Item.insert_many(["name", "amount"], bounded) == 1500
        assert len(tx.Item) == 3000


def test_a_schema_that_is_wrong_says_where() -> None:
    with pytest.raises(quorate.SchemaError) as wrong:
        quorate.Dictionary("declare database x;\nclass A { strin name; };")
    assert wrong.value.line == 2 and "strin" in str(wrong.value)


_shop = quorate.open("properties", SCHEMA)


@given(
    st.dictionaries(
        st.text(max_size=20),
        st.tuples(
            st.integers(0, 2**32 - 1), st.integers(-(2**63), 2**63 - 1), st.binary(max_size=50)
        ),
        max_size=20,
    )
)
def test_any_records_come_back_in_order(items: dict[str, tuple[int, int, bytes]]) -> None:
    tx = _shop.transaction()
    for name, (amount, balance, data) in items.items():
        tx.Item.insert(name=name, amount=amount, balance=balance, data=data)
    found = [(row.name, (row.amount, row.balance, row.data)) for row in tx.Item]
    tx.rollback()
    assert found == sorted(items.items(), key=lambda item: item[0].encode())
