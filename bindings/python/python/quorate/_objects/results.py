"""The values that callers get.

A part of the object refuses changes, since they could not be stored. A container that the method
has built is the caller's own, and the parts inside it refuse changes. A part is known by its
identity. An answer from another node has a mark around each part. The proxy copies the result of
an ordinary method after all this, as the caller's own.
"""

from __future__ import annotations

import copy
import dataclasses
import enum
import functools
import sys
from collections.abc import Callable, Collection, ItemsView, Iterable, Iterator, ValuesView
from contextlib import suppress
from types import AsyncGeneratorType, CoroutineType, GeneratorType, MappingProxyType
from typing import Any

from .frozen import DRAFTS, FROZEN, PLAIN, is_cache, items_of, rebuild, remade, stand_in, state_of
from .values import IMMUTABLE, UnknownValue, is_registered

_PART = "part"

#: A class with one of these keeps its state in a way of its own, or would notice a stand-in.
_HOOKS = {"__new__", "__del__", "__init_subclass__", "__slots__", "__getattr__", "__setattr__"}
_HOOKS |= {"__getstate__", "__setstate__", "__reduce__", "__reduce_ex__"}


def detached(value: Any) -> Any:
    """A copy that the caller may change. Iterators and the like stay as they are."""
    kind = type(value)
    if kind in IMMUTABLE:
        return value
    if kind in PLAIN:
        return remade(value, detached)
    try:
        return copy.deepcopy(value)
    except TypeError:
        return value


@functools.cache
def _is_simple(kind: type) -> bool:
    """True if an instance is no more than its ``__dict__``, so that a subclass can stand in."""
    return (
        type(kind).__module__ in ("builtins", "abc")
        and kind is not object
        and kind.__dictoffset__ != 0
        and not any(
            base.__module__.partition(".")[0] in sys.stdlib_module_names or _HOOKS & {*vars(base)}
            for base in kind.__mro__
            if base is not object and base.__module__ not in ("abc", "typing")
        )
    )


def read_only(value: Any, done: dict[int, Any] | None = None) -> Any:
    """A copy that refuses changes, as far as its types allow. ``done`` ends cycles."""
    kind = type(value)
    if kind in IMMUTABLE:
        return value
    if done is None:
        done = {}
    if kind in PLAIN:
        return remade(value, lambda item: read_only(item, done), FROZEN.get(PLAIN[kind]))
    is_dataclass = dataclasses.is_dataclass(kind)
    if not is_dataclass and not _is_simple(value.__class__):
        return detached(value)
    if id(value) not in done:
        made = done[id(value)] = rebuild(stand_in(value.__class__, is_frozen=True), {})
        for name, item in state_of(value).items():
            is_open = not is_dataclass and is_cache(name)
            object.__setattr__(made, name, detached(item) if is_open else read_only(item, done))
    return done[id(value)]


def parts_of(values: Iterable[Any], *, pickles: bool = False) -> dict[int, Any]:
    """By id: the containers and marked dataclasses in these values, and with ``pickles`` the other
    objects that ``read_only`` can protect."""
    found: dict[int, Any] = {}
    left = list(values)
    while left:
        value = left.pop()
        kind: type = type(value)
        if kind in IMMUTABLE or id(value) in found:
            continue
        if kind is tuple:
            left += value
        elif kind in PLAIN:
            found[id(value)] = value
            left += value._thaw.reached(value) if kind in DRAFTS else items_of(value)
        elif _has_fields(value) or (
            pickles and (dataclasses.is_dataclass(kind) or _is_simple(kind))
        ):
            found[id(value)] = value
            left += state_of(value).values()
    return found


def are_immutable(kinds: Iterable[type]) -> bool:
    return all(kind in IMMUTABLE or issubclass(kind, enum.Enum) for kind in kinds)


class Lender:
    """Hands out the results of one cached copy of an object."""

    def __init__(self, open_parts: dict[int, Any], tables: list[Any], kinds: set[type]) -> None:
        """``open_parts`` has the parts that are not frozen, by id. ``tables`` are the attributes
        among them that are dicts. ``kinds`` are the types of the values inside the frozen parts."""
        self._open_parts, self._tables = open_parts, tables
        #: False if a caller could change something inside a frozen part: an unpickled object, say.
        self.is_frozen = are_immutable(kinds)

    def lend(self, value: Any) -> Any:
        kind = type(value)
        if kind in IMMUTABLE:
            return value
        if id(value) in self._open_parts:
            return read_only(value)
        if kind is list and value:  # the usual result, in half the time
            return [item if type(item) in IMMUTABLE else self.lend(item) for item in value]
        if PLAIN.get(kind) is kind:
            is_part = not value and self._is_new_entry(value)
            return read_only(value) if is_part else remade(value, self.lend)
        if kind in PLAIN or (dataclasses.is_dataclass(kind) and kind is not value.__class__):
            return value if self.is_frozen else read_only(value)
        if _has_fields(value):
            return _with_fields(value, self.lend)
        return self._lend_other(value)

    def _is_new_entry(self, value: Any) -> bool:
        """True for a container that ``setdefault`` or a ``defaultdict`` has just added."""
        with suppress(RuntimeError):  # another thread adds one too
            if any(next(reversed(dict.values(one)), None) is value for one in self._tables):
                self._open_parts[id(value)] = value
        return id(value) in self._open_parts

    def _lend_other(self, value: Any) -> Any:
        """Views and iterators reach into the object after the method has returned."""
        kind, lend = type(value), self.lend
        is_built_in = kind.__module__ in ("builtins", "itertools", "collections", "_collections")
        is_lazy = is_built_in and issubclass(kind, Iterator | ItemsView | ValuesView)
        if is_lazy and self.is_frozen and not self._open_parts:
            return value
        if kind is MappingProxyType:
            return MappingProxyType({key: lend(item) for key, item in value.items()})
        if is_lazy and isinstance(value, ItemsView):
            return {key: lend(item) for key, item in value}.items()
        if is_lazy and isinstance(value, ValuesView):
            return dict(enumerate(map(lend, value))).values()
        if kind is CoroutineType:
            return self._awaited(value)
        if kind is AsyncGeneratorType:
            return (lend(item) async for item in value)
        if is_lazy and isinstance(value, Iterator):
            return self._yielded(value) if kind is GeneratorType else map(lend, value)
        return detached(value)

    def _yielded(self, generator: Any) -> Any:
        sent = None
        try:
            while True:
                item = generator.send(sent)
                sent = yield item if type(item) in IMMUTABLE else self.lend(item)
        except StopIteration as end:
            return self.lend(end.value)
        finally:
            generator.close()

    async def _awaited(self, coroutine: Any) -> Any:
        return self.lend(await coroutine)


def _has_fields(value: Any) -> bool:
    return is_registered(value.__class__) and dataclasses.is_dataclass(type(value))


def _with_fields(value: Any, change: Callable[[Any], Any]) -> Any:
    return rebuild(value.__class__, {name: change(it) for name, it in state_of(value).items()})


def _walked(value: Any, step: Callable[[Any], Any]) -> Any:
    """Leaves out the types that may travel as pickles, inside which no mark would be found."""
    if type(value) in (list, tuple, dict) or DRAFTS.get(type(value)) is dict:
        return remade(value, step)
    return _with_fields(value, step) if _has_fields(value) else value


def marked(result: Any, parts: Collection[int]) -> Any:
    """The result with a mark around each part of the object."""

    def mark(value: Any) -> Any:
        if type(value) in IMMUTABLE:
            return value
        return UnknownValue(_PART, value) if id(value) in parts else _walked(value, mark)

    try:
        return mark(result)
    except RecursionError:  # it contains itself, and encoding says so
        return result


def unmarked(value: Any) -> Any:
    """The inverse of ``marked``, with read-only parts."""
    if type(value) is UnknownValue:
        if value.tag == _PART:
            return read_only(value.content)
        return UnknownValue(value.tag, unmarked(value.content))
    return value if type(value) in IMMUTABLE else _walked(value, unmarked)
