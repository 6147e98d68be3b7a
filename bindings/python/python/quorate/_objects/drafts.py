"""A method's own copy of a large dict, whose values are decoded when the method reaches them.

Until then an entry holds the frozen value that all readers share. So code in C that looks into the
dict directly sees the right data, in containers that refuse changes.
"""

from __future__ import annotations

import threading
from collections import Counter, OrderedDict, defaultdict
from collections.abc import Callable, Iterable
from itertools import compress
from operator import is_not
from typing import Any

from .frozen import DRAFTS, PLAIN, remade
from .pages import Pages
from .values import IMMUTABLE

#: Hears of values before they are handed out.
Notice = Callable[[Iterable[Any]], None]


class Thaw:
    """The state of a draft. Reading methods use one draft from many threads."""

    def __init__(self, pages: Pages, notice: Notice | None) -> None:
        self._pages, self._notice, self._lock = pages, notice, threading.RLock()
        self._thawed: dict[Any, Any] = {}
        self.is_complete = False

    def _is_frozen(self, draft: dict[Any, Any], key: Any) -> bool:
        item = dict.get(draft, key)
        return type(item) not in IMMUTABLE and item is self._pages.entries.get(key)

    def one(self, draft: dict[Any, Any], key: Any) -> None:
        if not self.is_complete and self._is_frozen(draft, key):
            self._put(draft, [(key, self._pages.fresh(key))])

    def all(self, draft: dict[Any, Any]) -> None:
        if not self.is_complete:
            self._put(draft, self._pages.all_fresh())
            self.is_complete = True

    def _put(self, draft: dict[Any, Any], entries: Iterable[tuple[Any, Any]]) -> None:
        with self._lock:
            fresh = {key: item for key, item in entries if self._is_frozen(draft, key)}
            if self._notice:
                self._notice(fresh.values())
            self._thawed |= fresh
            for key, item in fresh.items():  # `update` may resize the dict under an iterator
                dict.__setitem__(draft, key, item)

    def reached(self, draft: dict[Any, Any]) -> Iterable[Any]:
        """The values that were handed out or put in."""
        items = dict.values(draft)
        return compress(items, map(is_not, items, map(self._pages.entries.get, dict.keys(draft))))

    def is_intact(self, draft: dict[Any, Any]) -> bool:
        """False if an entry was added, replaced or deleted."""
        with self._lock:
            return dict.__eq__(draft, self._pages.entries | self._thawed)


def _draft_type(plain: Any) -> type:
    def after_one(method: Any) -> Any:
        def call(self: Any, key: Any, *args: Any, **kwargs: Any) -> Any:
            self._thaw.one(self, key)
            return method(self, key, *args, **kwargs)

        return call

    def after_all(method: Any) -> Any:
        def call(self: Any, *args: Any) -> Any:
            self._thaw.all(self)
            return method(self, *args)

        return call

    def copy(self: Any) -> Any:
        return remade(self, lambda item: item)

    def of_copy(name: str) -> Any:
        return lambda self, *args: getattr(copy(self), name)(*args)

    def popitem(self: Any, *args: Any, **kwargs: Any) -> Any:
        for end in reversed(self), iter(self) if plain is OrderedDict else iter(()):
            self._thaw.one(self, next(end, None))
        return plain.popitem(self, *args, **kwargs)

    body = {n: after_one(getattr(plain, n)) for n in ("__getitem__", "get", "pop", "setdefault")}
    body |= {n: after_all(getattr(plain, n)) for n in ("items", "values")}
    body |= {n: of_copy(n) for n in ("__or__", "__ror__", "__repr__")}
    body |= {"copy": copy, "__copy__": copy, "popitem": popitem, "__slots__": ("_thaw",)}
    body["__reduce_ex__"] = lambda self, _: (
        (dict, (), None, None, iter(self.items())) if plain is dict else copy(self).__reduce__()
    )
    # With an `__iter__` of its own, `dict(draft)` and `**draft` ask `__getitem__` for the values.
    body["__iter__"] = lambda self: plain.__iter__(self)
    body["__new__"] = lambda _, /, *args, **kwargs: plain(*args, **kwargs)
    body["__class__"] = property(lambda _: plain)
    made = type(plain.__name__, (plain,), body)
    PLAIN[made] = DRAFTS[made] = plain
    return made


_TYPES = {plain: _draft_type(plain) for plain in (dict, defaultdict, OrderedDict, Counter)}


def filled(pages: Pages, kind: type) -> Any:
    """The frozen entries in a dict of ``kind``, which is or extends the stored type."""
    empty = pages.header.empty
    made: Any = empty.__new__(kind)
    if type(empty) is defaultdict:
        made.default_factory = empty.default_factory
    if type(empty) is OrderedDict:
        for key, item in pages.entries.items():
            OrderedDict.__setitem__(made, key, item)
    else:
        dict.update(made, pages.entries)
    return made


def draft_of(pages: Pages, notice: Notice | None = None) -> Any:
    plain = type(pages.header.empty)
    if pages.is_flat:
        return pages.entries.copy() if plain is dict else filled(pages, plain)
    made = filled(pages, _TYPES[plain])
    made._thaw = Thaw(pages, notice)
    return made
