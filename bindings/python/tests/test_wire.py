"""Values between processes: all come over as they are, and other bytes are refused as such."""

from __future__ import annotations

from datetime import date, datetime, time, timedelta, timezone
from typing import Any
from zoneinfo import ZoneInfo

import numpy
import pandas
import pytest
import quorate
from conftest import local_zone
from hypothesis import given
from hypothesis import strategies as st
from quorate import Handle
from quorate._wire import Malformed, Reader, encode

zones = st.none() | st.integers(-1439, 1439).map(lambda m: timezone(timedelta(minutes=m)))
plain = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(),
    st.floats(allow_nan=False),
    st.text(st.characters()),  # halves of characters, too
    st.binary(),
    st.dates(),
    st.times(),
    st.datetimes(timezones=zones),
    st.builds(Handle, st.integers(0, 2**32 - 1), *[st.integers(0, 2**64 - 1)] * 2),
)
values = st.recursive(
    plain,
    lambda inner: (
        st.lists(inner)
        | st.lists(inner).map(tuple)
        | st.dictionaries(st.text() | st.integers(), inner)
    ),
    max_leaves=20,
)


class Named:
    """Stays where it is."""


def find(*name: Any) -> Any:
    return name


def over(value: Any) -> Any:
    reader = Reader(encode(value, {Named: lambda _: ("named", 7)}), find)
    read = reader.read()
    assert reader.is_done
    return read


def types(value: Any) -> Any:
    if isinstance(value, list | tuple):
        return type(value), [types(item) for item in value]
    if isinstance(value, dict):
        return [(types(key), types(item)) for key, item in value.items()]
    return type(value)


@given(values)
def test_values_come_over_as_they_are(value: Any) -> None:
    read = over(value)
    assert read == value and types(read) == types(value)


def test_moments_keep_their_place_in_time() -> None:
    vienna = datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Vienna"))
    assert over(vienna).timestamp() == vienna.timestamp()
    assert over(vienna).tzinfo is timezone.utc
    assert over(time(12, fold=1)).fold == 1
    with pytest.raises(quorate.FieldError, match="no day"):
        over(time(12, tzinfo=ZoneInfo("Europe/Vienna")))


def test_values_of_other_classes_arrive_as_plain_ones() -> None:
    class Day(date): ...

    class Moment(datetime): ...

    class Clock(time): ...

    class Text(str):
        def __str__(self) -> str:
            return "something else"

    given = [Day(2026, 1, 2), Moment(2026, 1, 2, 3), Clock(3, fold=1), Text("text")]
    read = over(given)
    assert read == [date(2026, 1, 2), datetime(2026, 1, 2, 3), time(3), "text"]
    assert types(read) == (list, [date, datetime, time, str]) and read[2].fold == 1
    assert over([memoryview(b"ab"), range(3), (n for n in "ab")]) == [b"ab", [0, 1, 2], ["a", "b"]]
    frame = [numpy.int64(5), numpy.array([1.5, 2.5]), numpy.bool_(True), pandas.NaT, pandas.NA]
    assert over(frame) == [5, [1.5, 2.5], True, None, None]
    moments = [numpy.datetime64("2026-01-02"), numpy.datetime64("2026-01-02T03", "ns")]
    with local_zone("UTC0"), pytest.warns(RuntimeWarning, match="time zone"):
        assert over(moments) == [date(2026, 1, 2), datetime(2026, 1, 2, 3, tzinfo=timezone.utc)]


def test_a_remote_object_is_sent_by_name() -> None:
    assert over([Named(), 1]) == [("named", 7), 1]
    with pytest.raises(quorate.FieldError, match="no field can hold"):
        over({"a": object()})


def test_errors_keep_their_class_and_attributes() -> None:
    error = quorate.UniqueViolation("taken")
    error.class_name, error.index = "Item", "by_name"
    error.add_note("noted")
    read = over(error)
    assert type(read) is quorate.UniqueViolation and read.args == ("taken",)
    assert vars(read) == vars(error)
    missing = over(FileNotFoundError(2, "No such file", "backup"))
    assert (type(missing), missing.filename) == (FileNotFoundError, "backup")

    class Own(quorate.ConflictError):
        """A program's own exception class."""

    assert type(over(Own("lost"))) is quorate.ConflictError
    namesake = type("OpenError", (KeyError,), {})
    assert type(over(namesake("a"))) is KeyError
    text = over(quorate._errors.FieldTextError("why", "a\udc80", 1))
    assert (str(text), text.object, text.start) == ("why", "a\udc80", 1)


def test_a_value_that_holds_itself_is_refused() -> None:
    circle: list[Any] = []
    circle.append(circle)
    with pytest.raises(quorate.FieldError, match="deeper"):
        over(circle)


sample = encode(
    [
        (None, 7, "insert", (1.5, b"x"), {"at": datetime(2026, 1, 2, 3, tzinfo=timezone.utc)}),
        [date(2026, 1, 2), time(3), 2**80, True, ValueError("x"), Handle(1, 2, 3), Named()],
    ],
    {Named: lambda _: ("named", 7)},
)


@given(
    st.binary(max_size=200)
    | st.lists(st.tuples(st.integers(0, len(sample) - 1), st.integers(0, 255)), max_size=4).map(
        lambda changes: bytes(dict(changes).get(place, byte) for place, byte in enumerate(sample))
    )
    | st.integers(0, len(sample) - 1).map(lambda end: sample[:end])
)
def test_other_bytes_are_malformed_and_nothing_else(data: bytes) -> None:
    reader = Reader(data, find)
    try:
        while not reader.is_done:
            reader.read()
    except Malformed:
        pass


@pytest.mark.parametrize(
    "data",
    [
        b"[\xff\xff\xff\xff",  # more items than there are bytes
        b"s\xff\xff\xff\xffx",
        b"[\x00\x00\x00\x01" * 100_000,  # deeper than any value
        encode(("SystemExit", (), {}), {}).join([b"!", b""]),
        encode(("ValueError", (), {"__class__": 1}), {}).join([b"!", b""]),
    ],
)
def test_messages_that_ask_for_too_much_are_refused(data: bytes) -> None:
    with pytest.raises(Malformed):
        Reader(data, find).read()
