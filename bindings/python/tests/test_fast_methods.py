"""The methods of a cursor run without a frame, and programs still take them for functions."""

from __future__ import annotations

import copy
import inspect
import pickle
import sys
import weakref
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import Any, get_type_hints
from unittest import mock

import pytest
from quorate import dbapi

NAMES = ["execute", "fetchone", "fetchall"]


@pytest.fixture
def cursor() -> Iterator[dbapi.Cursor]:
    with closing(dbapi.connect(autocommit=True)) as connection:
        yield connection.cursor()


def test_a_positional_call_has_no_frame(cursor: dbapi.Cursor) -> None:
    cursor.execute("SELECT ?", (1,)).fetchall()
    called: list[str] = []
    execute = cursor.execute
    sys.setprofile(lambda frame, *_: called.append(frame.f_code.co_name))
    try:
        rows = [execute("SELECT ?", (2,)).fetchone(), cursor.execute("SELECT ?", [3]).fetchall()]
    finally:
        sys.setprofile(None)
    assert rows == [(2,), [(3,)]]
    assert not set(called) & set(NAMES)


def test_every_form_of_a_call_works(cursor: Any) -> None:
    method = vars(dbapi.Cursor)["execute"]
    right: list[Callable[[], Any]] = [
        lambda: cursor.execute("SELECT 7"),
        lambda: cursor.execute("SELECT 7", None),
        lambda: cursor.execute("SELECT ?", parameters=[7]),
        lambda: cursor.execute(parameters={"n": 7}, operation="SELECT :n"),
        lambda: cursor.execute(*["SELECT ?", (7,)]),
        lambda: cursor.execute(type("Text", (str,), {})("SELECT 7")),
        lambda: dbapi.Cursor.execute(self=cursor, operation="SELECT 7"),
        lambda: method(cursor, "SELECT 7"),
        lambda: method(self=cursor, operation="SELECT 7"),
        lambda: method.__get__(cursor)("SELECT 7"),
    ]
    for call in right:
        assert call() is cursor
        assert (cursor.fetchone(), cursor.fetchone(), cursor.fetchall()) == ((7,), None, [])
    wrong: list[Callable[[], object]] = [
        lambda: cursor.execute(),
        lambda: cursor.execute(7),
        lambda: cursor.execute("SELECT 7", (), 3),
        lambda: cursor.execute("SELECT 7", other=3),
        lambda: cursor.fetchone(1),
        lambda: cursor.fetchall(1),
        lambda: method(),
        lambda: method(object(), "SELECT 7"),
    ]
    for call in wrong:
        with pytest.raises(TypeError):
            call()
    with pytest.raises(dbapi.ProgrammingError, match="no such table"):
        cursor.execute("SELECT * FROM missing")


@pytest.mark.parametrize("name", NAMES)
def test_tools_see_a_function(cursor: dbapi.Cursor, name: str) -> None:
    function, bound = getattr(dbapi.Cursor, name), getattr(cursor, name)
    assert inspect.isfunction(function) and inspect.isfunction(vars(dbapi.Cursor)[name])
    assert pickle.loads(pickle.dumps(function)) is copy.deepcopy(function) is function
    assert inspect.ismethod(getattr(cursor, name)) and bound.__self__ is cursor
    assert bound == getattr(cursor, name) == copy.copy(bound) == weakref.WeakMethod(bound)()
    assert bound.__func__ is function
    assert inspect.getsource(function).lstrip().startswith(f"def {name}(")
    with mock.patch.object(function, "mark", 7, create=True):
        assert bound.mark == 7
    assert (bound.__name__, bound.__doc__) == (name, function.__doc__)
    assert ["self", *inspect.signature(bound).parameters] == [
        *inspect.signature(function).parameters
    ]
    assert "return" in get_type_hints(bound)
    with pytest.raises(TypeError):
        getattr(mock.create_autospec(dbapi.Cursor, instance=True), name)(1, 2, 3)


def test_a_subclass_and_an_attribute_come_first(cursor: dbapi.Cursor) -> None:
    class Doubling(dbapi.Cursor):
        def execute(self, operation: str, parameters: Any = None) -> dbapi.Cursor:
            return super().execute(f"{operation} * 2", parameters)

    assert Doubling(cursor.connection).execute("SELECT 4").fetchall() == [(8,)]
    for _ in range(100):  # Python specialises a call that it has often seen
        cursor.execute("SELECT 1")
        with mock.patch.object(cursor, "execute", return_value=mock.sentinel.own):
            assert cursor.execute("SELECT 1") is mock.sentinel.own
