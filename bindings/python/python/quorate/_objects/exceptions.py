"""Exceptions on their way from the node that ran a method to its caller."""

from __future__ import annotations

import builtins
import traceback
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from .._errors import EncodingError
from . import values

#: Each part is cut or left out beyond this, so that the whole fits into an answer.
_PART_BYTES = 32 * 1024

#: One script is the main module of one process, and imported by another.
SCRIPTS = {"__main__", "__mp_main__"}


def pack(error: Exception, pickles: bool) -> list[Any]:
    """The exception as a value."""

    def fits(value: Any) -> bool:
        try:
            return len(values.encode(value, pickles)) <= _PART_BYTES
        except EncodingError:
            return False

    kinds = [kind for kind in type(error).__mro__ if issubclass(kind, Exception)]
    names = [[kind.__module__, kind.__qualname__] for kind in kinds]
    message = str(error)[:_PART_BYTES]
    args = list(error.args)
    if isinstance(error, OSError) and error.filename is not None:
        args += [error.filename, None, error.filename2]
    attributes = {name: item for name, item in vars(error).items() if fits(item)}
    place = "".join(traceback.format_tb(error.__traceback__, -20)[1:])[-_PART_BYTES:]
    args = args if fits(args) else [message]
    return [names, message, args, attributes if fits(attributes) else {}, place]


def unpack(packed: list[Any]) -> Exception:
    """An exception of the same class with the same message. If this program lacks the class, it
    gets a class of that name under the nearest base that the program has."""
    names, message, args, attributes, place = packed
    known = [_find(module, name) for module, name in names]
    kind = next((kind for kind in known if kind is not None), Exception)
    error = None
    if known[0] is not None:
        with suppress(Exception):
            made = _make(kind, args, attributes)
            error = made if str(made) == message else None
    if error is None:
        module, name = names[0]
        body = {"__module__": module, "__qualname__": name, "__str__": lambda _: message}
        try:
            error = _make(type(name.rpartition(".")[2], (kind,), body), args, attributes)
        except Exception:  # the class demands arguments that could not be sent
            error = type(name.rpartition(".")[2], (Exception,), body)(message)
    if place:
        error.add_note(f"in the shared object's method:\n{place.rstrip()}")
    return error


def _make(kind: type[Exception], args: list[Any], attributes: dict[str, Any]) -> Exception:
    """Leaves out the program's ``__init__``, whose parameters often differ from ``args``."""
    built_in = next(base for base in kind.__mro__ if base.__module__ == "builtins")
    error: Exception = built_in.__new__(kind, *args)
    built_in.__init__(error, *args)  # type: ignore[misc]
    vars(error).update(attributes)
    return error


def _find(module: str, name: str) -> type[Exception] | None:
    """Searches the classes that exist: an import would run code that the sender chose."""
    if module == "builtins":
        found = getattr(builtins, name, None)
        return found if isinstance(found, type) and issubclass(found, Exception) else None
    named = [kind for kind in _subclasses(Exception) if kind.__qualname__ == name]
    same = [kind for kind in named if kind.__module__ == module]
    same = same or [kind for kind in named if {module, kind.__module__} & SCRIPTS]
    return same[-1] if same else None


def _subclasses(base: type[Exception]) -> Iterator[type[Exception]]:
    for kind in base.__subclasses__():
        # The stand-ins of `unpack` have the names of other classes.
        if getattr(vars(kind).get("__str__"), "__module__", None) != __name__:
            yield kind
            yield from _subclasses(kind)
