"""Prints the text of the schema ``module:attribute``, for ``quorate schema apply``."""

from __future__ import annotations

import importlib
import os
import sys
from functools import reduce

from . import _schema
from ._native import Dictionary


def main(name: str) -> None:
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
    with output:
        output.write(_schema.read(found).text)


if __name__ == "__main__":
    main(sys.argv[1])
