"""Schemas, as programs see them."""

from __future__ import annotations

import os
from dataclasses import dataclass
from typing import Any

from .. import _native, _schema
from .._errors import ParameterError, UnknownNameError
from .includes import with_includes


@dataclass(frozen=True)
class Index:
    """An index of a class: its ``fields``, if it is ``unique``; its ``kind`` is tree or hash."""

    name: str
    kind: str
    unique: bool
    fields: tuple[str, ...]


@dataclass(frozen=True)
class Class:
    """A class: its ``fields`` with their types, and its ``indexes`` by name."""

    name: str
    fields: dict[str, str]
    indexes: dict[str, Index]


class DictionaryBase:
    """The classes, indexes and events of an ``exdb.Dictionary``."""

    def __init__(self, native: _native.Dictionary) -> None:
        self._native = native
        self.name = native.name
        self.classes: dict[str, Class] = {}
        self.indexes: dict[str, Index] = {}
        self._events: dict[str, tuple[str, bool, str]] = {}
        for described in native.describe():
            indexes = {
                name: Index(name, kind, unique, tuple(fields))
                for name, kind, unique, fields in described["indexes"]
            }
            fields = {name: kind for name, kind, _ in described["fields"]}
            name = described["name"]
            self.classes[name] = Class(name, fields, indexes)
            for index in indexes.values():
                self.indexes.setdefault(index.name, index)
                self.indexes[f"{name}.{index.name}"] = index
            for event, is_field, kind in described["events"]:
                self._events[event] = (name, is_field, kind)

    def _find_index(self, index: Any) -> tuple[Class, Index]:
        """An index by itself or by its name, and its class."""
        found = index if isinstance(index, Index) else self.indexes.get(index)
        for cls in self.classes.values():
            if found is not None and cls.indexes.get(found.name) is found:
                return cls, found
        raise UnknownNameError(f"there is no index {index!r}; there are {', '.join(self.indexes)}")

    def __repr__(self) -> str:
        return f"<exdb.Dictionary {self.name}: {', '.join(self.classes)}>"


#: Arguments of ``load_dictionary`` that want files for other languages.
_WRITES = {
    "dumpxml": "the schema as XML",
    "genhpp": "classes of C++",
    "gencs": "classes of C#",
    "genjava": "classes of Java",
}


def index_of(cls: Class, index: str | Index) -> Index:
    """The class's index of this name. An ``Index`` may belong to another class and only share the
    name, because ``Dictionary.indexes`` holds one index per name."""
    name = index.name if isinstance(index, Index) else index
    found = cls.indexes.get(name)
    if found is None:
        raise UnknownNameError(f"class {cls.name} has no index {name!r}: {', '.join(cls.indexes)}")
    return found


def refuse_files(**wanted: bool) -> None:
    """Refuses the arguments of ``load_dictionary`` that would write files."""
    for name, is_wanted in wanted.items():
        if is_wanted:
            raise ParameterError(f"{name}: {_WRITES[name]} are not written; leave it out")


def read_schema(schema: str | os.PathLike[str], include_dir: str) -> _native.Dictionary:
    """Parses schema text or a file, with the files that it includes."""
    if isinstance(schema, os.PathLike):
        schema = _schema.text_of(schema)
    return _native.Dictionary(with_includes(schema, include_dir))
