"""The arguments of ``subscribe`` and ``changes``, as the extension takes them."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple, TypedDict, Unpack

from ._classes import is_class
from ._errors import ParameterError
from ._live import row_maker


class FeedOptions(TypedDict, total=False):
    kinds: str | Iterable[str] | None
    fields: str | Iterable[str] | None
    max_events: int | None
    max_bytes: int | None


class Filter(NamedTuple):
    #: Names, with the makers of their typed rows.
    classes: list[tuple[str, Callable[..., Any] | None]]
    kinds: list[str] | None
    fields: list[str] | None
    max_events: int | None
    max_bytes: int | None


def filter_of(*classes: str | type, **options: Unpack[FeedOptions]) -> Filter:
    return Filter(
        [*map(_named, classes)],
        names(options.get("kinds")),
        names(options.get("fields")),
        _limit("max_events", options.get("max_events")),
        _limit("max_bytes", options.get("max_bytes")),
    )


def names(given: str | Iterable[str] | None) -> list[str] | None:
    return [given] if isinstance(given, str) else None if given is None else list(given)


def _named(cls: str | type) -> tuple[str, Callable[..., Any] | None]:
    if isinstance(cls, str):
        return cls, None
    if not is_class(cls):
        raise TypeError(f"a feed takes dataclasses, pydantic models or names, not {cls!r}")
    return cls.__name__, row_maker(cls)


def _limit(name: str, given: object) -> int | None:
    if given is None or (isinstance(given, int) and 0 < given < 2**63):
        return given
    raise ParameterError(f"{name} must be a positive integer, not {given!r}")
