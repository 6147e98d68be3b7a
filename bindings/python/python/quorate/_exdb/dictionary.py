"""Schemas, as programs see them."""

from __future__ import annotations

import logging
import os
import re
from dataclasses import dataclass, field
from pathlib import Path

from .. import _native, _schema
from .._errors import ParameterError, SchemaError, UnknownNameError

_INCLUDE = re.compile(r'^[ \t]*#[ \t]*include[ \t]+["<]([^">\n]+)[">][^\n]*$', re.MULTILINE)

#: How deep files may include each other, and how many lines may do so.
_DEPTH_MAX, _LINES_MAX = 16, 1000


@dataclass(frozen=True)
class Index:
    """An index of a class: its ``fields``, whether it is ``unique``, and its ``kind`` (tree, hash,
    prefix or spatial). The fields in ``nocase`` ignore case, and those in ``elements`` index the
    elements of a vector."""

    name: str
    kind: str
    unique: bool
    fields: tuple[str, ...]
    nocase: tuple[str, ...] = field(default=(), repr=False)
    elements: tuple[str, ...] = field(default=(), repr=False)


@dataclass(frozen=True)
class Class:
    """A class: its ``fields`` with their types, and its ``indexes`` by name."""

    name: str
    fields: dict[str, str]
    indexes: dict[str, Index]


#: Arguments of ``load_dictionary`` that want files for other languages.
_WRITES = {
    "dumpxml": "the schema as XML",
    "genhpp": ("C++ classes"),
    "gencs": ("C# classes"),
    "genjava": ("Java classes"),
}


def index_of(cls: Class, index: str | Index) -> Index:
    """The class's index of this name. An ``Index`` may belong to another class and only share the
    name, because ``Dictionary.indexes`` holds one index per name."""
    name = index.name if isinstance(index, Index) else index
    found = cls.indexes.get(name)
    if found is None:
        raise UnknownNameError(
            f"class {cls.name} has no index {name!r}. Its indexes are {', '.join(cls.indexes)}"
        )
    return found


def refuse_files(**wanted: bool) -> None:
    """Refuses the arguments of ``load_dictionary`` that would write files."""
    for name, is_wanted in wanted.items():
        if is_wanted:
            raise ParameterError(
                f"{name} is not supported: Quorate does not write {_WRITES[name]}. Omit the "
                "argument"
            )


def read_schema(schema: str | os.PathLike[str], include_dir: str) -> _native.Dictionary:
    """Parses schema text or a file, with the files that it includes."""
    name = "schema"
    if isinstance(schema, os.PathLike):
        name, schema = os.fspath(schema), _schema.text_of(schema)
    # What the parser accepts without a preprocessor keeps its released meaning, but for defaults.
    direct: _native.Dictionary | SchemaError | ParameterError
    try:
        direct = _native.Dictionary(_with_includes(schema, include_dir))
    except (SchemaError, ParameterError) as refusal:
        direct = refusal
    is_accepted, top = not isinstance(direct, Exception), str(Path(include_dir).resolve())
    plain, messages, error_line = _native.preprocess(name, schema, is_accepted, top)
    if plain is None and isinstance(direct, Exception):
        raise _clearest(direct, schema, "\n".join(messages[:10]), error_line)
    for message in messages:
        logging.getLogger("quorate").warning("%s", message)
    if plain is not None:
        return _native.Dictionary(plain)
    assert isinstance(direct, _native.Dictionary)
    return direct


def _clearest(direct: Exception, schema: str, message: str, line: int | None) -> Exception:
    """The parser's error, which has a column and a hint, or the preprocessor's, of that type."""
    if line is None:
        return direct
    if not isinstance(direct, SchemaError):
        return ParameterError(message)
    if direct.line == line and "#" not in schema:
        direct.add_note(message)
        return direct
    error = SchemaError(message)
    error.line, error.column, error.hint = line, 1, None
    return error


def _with_includes(schema: str, folder: str | os.PathLike[str]) -> str:
    """The schema with the text of a file of this folder in place of each ``#include "file"``. A
    line stays as it is if there is no such file: it may be inside a comment."""
    lines = 0
    top = Path(folder).resolve()

    def replaced(text: str, depth: int) -> str:
        def included(line: re.Match[str]) -> str:
            nonlocal lines
            lines += 1
            if depth == _DEPTH_MAX or lines > _LINES_MAX:
                raise ParameterError(
                    f"{line[1]} is included too often. Check for a circular #include"
                )
            path = (top / line[1]).resolve()
            if not path.is_relative_to(top) or not path.is_file():
                return line[0]
            return replaced(_schema.text_of(path), depth + 1)

        return _INCLUDE.sub(included, text)

    return replaced(schema, 0)
