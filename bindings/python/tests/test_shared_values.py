"""Properties of the encodings of shared objects' values and exceptions."""

from __future__ import annotations

import dataclasses
import enum
import json
import pickle
from base64 import b64encode
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from typing import Any

import pytest
import quorate
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from quorate._objects import exceptions, values
from quorate._objects.frozen import freeze
from quorate._objects.results import detached

patient = settings(deadline=None, database=None, suppress_health_check=list(HealthCheck))


@quorate.value
class Colour(enum.Flag):
    RED = 1
    BLUE = 2


@quorate.value
@dataclasses.dataclass(frozen=True, slots=True)
class Pair:
    left: Any
    right: Any = None


zones = st.sampled_from([None, UTC, timezone(timedelta(hours=5, minutes=30))])
leaves = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(),
    st.floats(),
    st.sampled_from(["$", "v", "\ud83d\ude00", "\n", 2**64, Colour.RED, Colour.RED | Colour.BLUE]),
    st.text(st.characters()),
    st.binary(),
    st.dates(),
    st.times(),
    st.datetimes(timezones=zones),
    st.timedeltas(),
    st.decimals(allow_nan=False),
    st.uuids(),
)
keys = st.recursive(
    leaves, lambda k: st.tuples(k, k) | st.frozensets(k) | st.builds(Pair, k), max_leaves=4
)
anything = st.recursive(
    keys,
    lambda inner: st.one_of(
        st.lists(inner),
        st.tuples(inner, inner),
        st.sets(keys),
        st.dictionaries(keys, inner),
        st.dictionaries(st.sampled_from(["$", "v", "a"]), inner),
        st.builds(Pair, inner, inner),
    ),
    max_leaves=12,
)


def shape(value: Any) -> Any:
    """Equal only for equal types and contents, also of NaN, -0.0 and the order of keys."""
    if isinstance(value, set | frozenset):
        parts = sorted(repr(shape(item)) for item in value)
    elif isinstance(value, dict):
        parts = [shape(pair) for pair in value.items()]
    elif isinstance(value, list | tuple):
        parts = [shape(item) for item in value]
    elif isinstance(value, Pair):
        parts = [shape(value.left), shape(value.right)]
    elif hasattr(value, "isoformat"):
        parts = [value.isoformat()]
    else:
        parts = [repr(value)]
    return type(value), parts


def refuse_constant(name: str) -> None:
    raise AssertionError(f"{name} is not JSON")


@patient
@given(anything)
def test_a_value_comes_back_with_its_types_as_one_line_of_json(value: Any) -> None:
    data = values.encode(value)
    assert shape(values.decode(data)) == shape(value)
    assert b"\n" not in data
    json.loads(data, parse_constant=refuse_constant)


@patient
@given(anything)
def test_a_frozen_value_is_stored_and_copied_as_the_plain_one(value: Any) -> None:
    frozen = freeze(value, set())
    assert shape(detached(frozen)) == shape(value)
    assert shape(values.decode(values.encode(frozen))) == shape(value)


@patient
@given(anything)
def test_a_program_without_the_classes_writes_their_values_back(value: Any) -> None:
    foreign = (
        values.encode(value).replace(b'["Pair",', b'["Twin",').replace(b'["Colour",', b'["Hue",')
    )
    again = values.encode(values.decode(foreign))
    again = again.replace(b'["Twin",', b'["Pair",').replace(b'["Hue",', b'["Colour",')
    assert shape(values.decode(again)) == shape(value)


@patient
@given(anything, st.integers(0), st.binary(max_size=3))
def test_damaged_data_is_a_value_or_an_encoding_error(value: Any, at: int, noise: bytes) -> None:
    data = values.encode(value)
    at %= len(data)
    try:
        values.decode(data[:at] + noise + data[at + 1 :])
    except quorate.EncodingError as error:
        assert "stored" in str(error)


@patient
@given(
    st.sampled_from([KeyError, OSError, StopIteration, quorate.GoneError]),
    st.lists(leaves, max_size=3),
)
def test_an_exception_comes_back_with_its_type_and_message(
    kind: type[Exception], args: list[Any]
) -> None:
    error = kind(*args)
    back = exceptions.unpack(values.decode(values.encode(exceptions.pack(error, False))))
    assert isinstance(back, type(error)) and type(back).__name__ == type(error).__name__
    assert str(back) == str(error)


def test_the_stored_format_stays() -> None:
    stored = (
        b'[{"$":"tuple","v":[{"$":"bytes","v":"/w=="},{"$":"int","v":"-0x10000000000000000"}]},'
        b'{"$":"dict","v":[[1,{"$":"set","v":[{"$":"decimal","v":"1.50"}]}]]},'
        b'{"$":"datetime","v":"2020-01-02T00:00:00+00:00"},{"$":"float","v":"inf"},'
        b'{"$":"dataclass","v":["Pair",{"left":{"$":"enum","v":["Colour",2]},"right":null}]}]'
    )
    moment = datetime(2020, 1, 2, tzinfo=UTC)
    value = [(b"\xff", -(2**64)), {1: {Decimal("1.50")}}, moment, float("inf"), Pair(Colour.BLUE)]
    assert values.encode(value) == stored and values.decode(stored) == value


def test_data_from_elsewhere_runs_no_code() -> None:
    class Trap:
        def __reduce__(self) -> Any:
            return pytest.fail, ("it was unpickled",)

    data = b'{"$":"pickle","v":"%s"}' % b64encode(pickle.dumps(Trap()))
    assert values.encode(values.decode(data)) == data
    for module, name in [("builtins", "exec"), ("builtins", "SystemExit"), ("this", "Error")]:
        error = exceptions.unpack([[[module, name]], "text", ["1/0"], {}, ""])
        assert type(error).__bases__ == (Exception,) and str(error) == "text"
    with pytest.raises(quorate.EncodingError):
        values.decode(b"[" * 1_000_000)
