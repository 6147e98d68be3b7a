"""Prints the text of the schema ``module:attribute``, for ``quorate schema apply``.

With the further argument ``--fit`` it reads a database's schema from standard input, and prints the
form that fits it."""

from __future__ import annotations

import importlib
import os
import sys
from contextlib import suppress
from functools import partial, reduce

from . import _native, _schema
from ._errors import UsageError
from ._native import Dictionary


def main(name: str, data: str | None = None) -> None:
    module, _, attribute = name.partition(":")
    # What the application prints while it is imported must not end up in the schema.
    output = os.fdopen(os.dup(1), "w", encoding="utf-8")
    os.dup2(2, 1)
    sys.path.insert(0, os.getcwd())
    try:
        imported: object = importlib.import_module(module)
    except ModuleNotFoundError as error:
        if not f"{module}.".startswith(f"{error.name}."):
            raise
        sys.exit(f"there is no module {error.name} in {os.getcwd()} or on Python's path")
    try:
        found = reduce(getattr, attribute.split("."), imported)
    except AttributeError as error:
        sys.exit(str(error))
    if not isinstance(found, Dictionary | str | os.PathLike):
        sys.exit(f"{name} must be the result of quorate.schema(...), not {found!r:.80}")
    schema = _schema.read(found)
    if data is not None:
        # If no form fits, the command explains that for the one that it has already.
        with suppress(UsageError):
            schema = _schema.use(schema, partial(_fitting, data))
    with output:
        output.write(schema.text)


def _fitting(data: str, schema: Dictionary) -> Dictionary:
    _native.expect_applicable(data, schema)
    return schema


if __name__ == "__main__":
    main(sys.argv[1], sys.stdin.buffer.read().decode() if "--fit" in sys.argv[2:] else None)
