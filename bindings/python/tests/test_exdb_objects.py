"""``exdb.Object`` as a Python class: subclasses, identity and lifetime."""

from __future__ import annotations

import gc
import weakref
from collections.abc import Iterator
from typing import Any

import pytest
from quorate import exdb

SCHEMA = """
declare database objects;
class Item { int4 key; string name; string label; unique tree<key> by_key; };
class Other { int4 mro; };
"""


@pytest.fixture
def con() -> Iterator[exdb.Connection]:
    exdb.init_runtime()
    db = exdb.open_database("objects", exdb.load_dictionary(SCHEMA))
    with db.connect() as connection:
        connection.startTransaction()
        yield connection
    db.close()


def test_a_subclass_has_its_own_arguments_state_and_hooks(con: exdb.Connection) -> None:
    class Labelled:
        label = "mixed in"

    class Logged(exdb.Object, Labelled):
        def __init__(self, log: list[str]) -> None:
            super().__init__(con, con.database.dictionary.classes["Item"])
            object.__setattr__(self, "log", log)

        def __getattr__(self, name: str) -> Any:
            self.log.append(name)
            return super().__getattr__(name)

    plain, item = con.new("Item"), Logged([])
    assert (type(plain), plain.name, plain.label) == (exdb.Object, "", "")
    item.name = "tea"
    assert (item.name, item.name, item.log) == ("tea", "tea", ["name", "name"])
    assert item.label == Logged.label == "mixed in"


def test_a_field_belongs_to_its_class_alone(con: exdb.Connection) -> None:
    item, other = con.new("Item"), con.new("Other")
    assert (item.key, other.mro) == (0, 0)
    with pytest.raises(exdb.UnknownNameError, match="key"):
        _ = other.key
    assert not hasattr(exdb.Object, "key") and exdb.Object.mro()[0] is exdb.Object


def test_objects_that_a_loop_keeps_stay_with_their_records(con: exdb.Connection) -> None:
    for key in range(20):
        con.new("Item").key = key
    kept = [item for item in con.cursor("Item") if item.key % 3 == 0]
    assert [item.key for item in kept] == [*range(0, 20, 3)]


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_a_forgotten_connection_with_new_objects_is_collected(con: exdb.Connection) -> None:
    other = con.database.connect()
    other.startTransaction()
    item, alive = other.new("Item"), weakref.ref(other)
    item.name = item
    del other, item
    gc.collect()
    assert alive() is None
