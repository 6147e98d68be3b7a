"""Finds changes that nothing could refuse beforehand, by comparing with an earlier copy.

``heapq`` changes a list without calling its methods, and a method can reach its class. The copies
are shallow, so a comparison runs in C and stops at each item's identity.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from contextlib import suppress
from time import monotonic
from typing import Any

from .frozen import PLAIN, FrozenDict, FrozenList
from .results import parts_of

#: The share of the time that a loop of reads spends on comparisons.
_SHARE = 0.02
#: Before that share counts, comparisons may take this many seconds, or happen this often.
_BURST_SECONDS, _BURST_COUNT = 0.002, 16

#: Above this many frozen items, only lists are compared. Python has no function like those of
#: ``heapq`` for other containers, and comparing them takes ten times as long.
_ITEMS_MAX = 1000


class Snapshot:
    """Some containers, and their items at one moment."""

    def __init__(self, parts: Iterable[Any]) -> None:
        """An object stands for its ``__dict__``."""
        self._live = [one if type(one) in PLAIN else getattr(one, "__dict__", {}) for one in parts]
        self._copies = [one.copy() for one in self._live]

    def is_intact(self) -> bool:
        try:
            return self._live == self._copies
        except Exception:  # from the `__eq__` of a new item, or from a change under way
            return False

    def restore(self) -> None:
        """Only for containers that accept changes."""
        for live, copy in zip(self._live, self._copies, strict=True):
            live.clear()
            (live.update if isinstance(live, dict | set) else live.extend)(copy)

    def seconds(self) -> float:
        """An estimate for ``is_intact``. A measurement would count the machine's stalls too."""
        return sum(
            50e-9 + len(one) * (2e-9 if type(one) is list else 30e-9) for one in self._copies
        )


class Seal(Snapshot):
    """A snapshot of frozen containers. ``others`` counts the items that are sealed beside it."""

    def __init__(self, made: list[Any], others: int = 0) -> None:
        is_large = others + sum(map(len, made)) > _ITEMS_MAX
        super().__init__([one for one in made if type(one) is FrozenList] if is_large else made)

    def is_intact(self) -> bool:
        if super().is_intact():
            return True
        for one in self._live:
            if type(one) is FrozenDict:  # `eval` leaves this in the dict that it gets as globals
                dict.pop(one, "__builtins__", None)
        return super().is_intact()


class Budget:
    """Lets occasional reads each have a comparison, and keeps a loop of reads fast."""

    __slots__ = ("_burst", "_pause", "due")

    def __init__(self, seconds: float) -> None:
        """``seconds`` is the cost of a comparison, or 0 if there is nothing to compare."""
        self._pause = (seconds + 1e-6) / _SHARE
        self._burst = max(_BURST_SECONDS / _SHARE, _BURST_COUNT * self._pause)
        #: The time of ``time.monotonic`` from which the next comparison may be made.
        self.due = -math.inf if seconds else math.inf

    def follow(self, earlier: Budget) -> None:
        """Takes over the debt, so that a loop of changes and reads is fast too."""
        if earlier.due < math.inf:
            self.due = max(self.due, earlier.due)

    def spend(self) -> None:
        self.due = max(self.due, monotonic() - self._burst) + self._pause


class ClassData:
    """The data attributes of a class and its bases, which live in one process."""

    def __init__(self, kinds: Sequence[type]) -> None:
        self._members = [(kind, vars(kind).copy()) for kind in kinds]
        self._contents: list[tuple[str, Snapshot]] = []
        #: By id: the containers in these attributes.
        self.parts: dict[int, Any] = {}
        for _, members in self._members:
            for name, member in members.items():
                if not name.startswith("__") and (parts := parts_of([member])):
                    self._contents.append((name, Snapshot(parts.values())))
                    self.parts |= parts

    def changed(self) -> set[str]:
        """The names of the attributes that were assigned, deleted or changed inside."""
        names = {name for name, content in self._contents if not content.is_intact()}
        for kind, before in self._members:
            with suppress(Exception):  # from the `__eq__` of a new value
                if vars(kind) == before:
                    continue
            now = vars(kind).copy()
            names |= {n for n in {*now, *before} if now.get(n, now) is not before.get(n, now)}
        return names

    def restore(self, name: str) -> None:
        for own, content in self._contents:
            if own == name:
                content.restore()
        for kind, before in self._members:
            if name in before:
                setattr(kind, name, before[name])
            elif name in vars(kind):
                delattr(kind, name)
