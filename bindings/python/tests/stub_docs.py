"""Copies the docstrings of the extension's public classes into ``_native.pyi``, where editors read
them. Run it after a build that changed a comment in Rust; test_public_face.py fails until then."""

from __future__ import annotations

import ast
import inspect
import textwrap
from pathlib import Path

import quorate
from quorate import _native

STUB = Path(quorate.__file__).with_name("_native.pyi")

#: ``Rows`` is not exported, but it is what iterating over a table gives.
PUBLIC = {"Rows"} | {
    name for name in quorate.__all__ if getattr(quorate, name) is getattr(_native, name, None)
}


def documented(stub: str) -> str:
    """The stub with the docstrings that the extension has now."""
    lines = stub.splitlines()
    # From the end, so that the numbers of the earlier lines stay valid.
    for node in reversed(ast.parse(stub).body):
        if isinstance(node, ast.ClassDef) and node.name in PUBLIC:
            kind = getattr(_native, node.name)
            for method in reversed(node.body):
                # Special methods have the interpreter's docstrings, and private ones need none.
                if isinstance(method, ast.FunctionDef) and not method.name.startswith("_"):
                    _set_docstring(lines, method, getattr(kind, method.name))
            _set_docstring(lines, node, kind)
    return "\n".join(lines) + "\n"


def _set_docstring(lines: list[str], node: ast.ClassDef | ast.FunctionDef, native: object) -> None:
    text = inspect.cleandoc(native.__doc__ or "")
    assert text, f"{native} has no comment in Rust"
    indent = " " * (node.col_offset + 4)
    space = " " if text.startswith('"') else ""
    quoted = [
        line
        for paragraph in f'"""{space}{text}'.split("\n\n")
        for line in ["", *_wrapped(paragraph, indent)]
    ][1:]
    quoted[-1] += f'\n{indent}"""' if "\n\n" in text else '"""'
    first = node.body[0]
    if ast.get_docstring(node) is not None:
        lines[first.lineno - 1 : first.end_lineno] = quoted
    elif isinstance(node, ast.ClassDef):
        lines[node.lineno : node.lineno] = quoted
    else:
        lines[first.lineno - 1 : first.lineno] = [lines[first.lineno - 1][:-4], *quoted]


def _wrapped(paragraph: str, indent: str) -> list[str]:
    if paragraph.lstrip().startswith(">>>"):
        return textwrap.indent(textwrap.dedent(paragraph), indent).splitlines()
    # The last line leaves room for the closing quotes.
    return textwrap.wrap(paragraph, 97, initial_indent=indent, subsequent_indent=indent)


if __name__ == "__main__":
    STUB.write_text(documented(STUB.read_text()))
