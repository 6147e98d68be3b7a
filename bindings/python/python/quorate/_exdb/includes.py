"""``#include "file"`` in schemas: the text of the file stands in place of the line."""

from __future__ import annotations

import os
import re
from pathlib import Path

from .._errors import ParameterError
from .._schema import text_of

_LINE = re.compile(r'^[ \t]*#[ \t]*include[ \t]+["<]([^">\n]+)[">][^\n]*$', re.MULTILINE)

#: How deep files may include each other, and how many lines may do so.
_DEPTH_MAX, _LINES_MAX = 16, 1000


def with_includes(schema: str, folder: str | os.PathLike[str]) -> str:
    """The schema with the files of this folder that it includes. A line stays as it is if there is
    no such file: it may be inside a comment."""
    lines = 0
    top = Path(folder).resolve()

    def replaced(text: str, depth: int) -> str:
        def included(line: re.Match[str]) -> str:
            nonlocal lines
            lines += 1
            if depth == _DEPTH_MAX or lines > _LINES_MAX:
                raise ParameterError(f"{line[1]} is included too often; do its files include it?")
            path = (top / line[1]).resolve()
            if not path.is_relative_to(top) or not path.is_file():
                return line[0]
            return replaced(text_of(path), depth + 1)

        return _LINE.sub(included, text)

    return replaced(schema, 0)
