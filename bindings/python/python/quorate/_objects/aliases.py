"""Keeps two references to one container together, if one of them is in a private attribute.

An index beside a list has such references. JSON has none, so the container is stored twice, and an
alias names both places. A place is an attribute's name, followed by keys, indexes and field names.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from .frozen import PLAIN, state_of
from .values import IMMUTABLE, is_registered

Place = list[Any]


def find(
    public: dict[str, Any], private: dict[str, Any], reached: dict[int, Any] | None = None
) -> list[list[Place]]:
    """Pairs of a place in ``private``, and the first place with the same container. ``reached``
    has, by the id of a large dict, its only entries that can have an alias."""
    aliases: list[list[Place]] = []
    if all(type(item) in IMMUTABLE for item in private.values()):
        return aliases
    first: dict[int, tuple[Any, ...]] = {}
    for attributes in (public, private):
        left: list[tuple[tuple[Any, ...], Iterable[tuple[Any, Any]]]] = [((), attributes.items())]
        while left:
            above, entries = left.pop()
            for key, item in entries:
                if type(item) in IMMUTABLE:
                    continue
                if (inner := _entries(reached.get(id(item), item) if reached else item)) is None:
                    continue
                place = (*above, key)
                if type(item) is tuple or first.setdefault(id(item), place) is place:
                    left.append((place, inner))
                elif attributes is private:
                    aliases.append([list(place), list(first[id(item)])])
    return aliases


def _entries(value: Any) -> Iterable[tuple[Any, Any]] | None:
    kind = type(value)
    if kind in PLAIN:
        is_set = PLAIN[kind] is set
        return value.items() if isinstance(value, dict) else () if is_set else enumerate(value)
    if is_registered(value.__class__) and dataclasses.is_dataclass(kind):
        return state_of(value).items()
    return None


def join(state: dict[str, Any], aliases: list[list[Place]]) -> None:
    """Makes one container of each pair again."""
    for place, first in aliases:
        # The first release changes public attributes without regard to the aliases, and another
        # version of a dataclass may lack a field. Such a pair stays apart.
        with suppress(LookupError, AttributeError, TypeError, ValueError):
            original = _at(state, first)
            if first[0].startswith("_") or original == _at(state, place):
                _put(state, place, original)


def _at(value: Any, place: Place) -> Any:
    for step in place:
        if isinstance(value, dict) and step not in value:  # a `defaultdict` would add it
            raise KeyError(step)
        value = value[step] if type(value) in PLAIN else getattr(value, step)
    return value


def _put(holder: Any, place: Place, item: Any) -> Any:
    """Returns the holder, or its replacement if it is a tuple."""
    step, *rest = place
    if rest:
        item = _put(_at(holder, [step]), rest, item)
    if type(holder) is tuple:
        return (*holder[:step], item, *holder[step + 1 :])
    if type(holder) in PLAIN:
        holder[step] = item
    else:
        object.__setattr__(holder, step, item)
    return holder
