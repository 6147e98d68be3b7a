"""The cached copy of one state of an object, on which reads run.

Its public attributes are frozen. The private ones are not, because reading methods keep caches
there; such a change lasts until the object changes, and is logged once.
"""

from __future__ import annotations

from typing import Any

from .frozen import FrozenDict, FrozenList, freeze, is_cache
from .results import Lender, parts_of
from .snapshots import Budget, Snapshot
from .template import Template

#: Above this many items, only lists are compared. Python has no function like those of ``heapq``
#: for other containers, and comparing them takes ten times as long.
_ITEMS_MAX = 1000


class View:
    """Threads share it without a lock."""

    __slots__ = (
        "_containers", "_frozen", "_parts", "_private", "_template",
        "attributes", "budget", "instance", "lender",
    )  # fmt: skip

    def __init__(self, state: dict[str, Any], template: Template | None) -> None:
        """``template`` is None without the class."""
        self._template = template
        state = template.working(state) if template else state
        kinds: set[type] = set()
        made: list[Any] = []
        #: The public attributes.
        self.attributes = {n: freeze(it, kinds, made) for n, it in state.items() if n[:1] != "_"}
        private = {n: it for n, it in state.items() if n[:1] == "_"} if template else {}
        #: For reading methods, or None without the class.
        self.instance = template and template.instance(
            template.shared.view, private | self.attributes
        )
        if sum(map(len, made)) > _ITEMS_MAX:
            made = [one for one in made if type(one) is FrozenList]
        self._containers, self._frozen = made, Snapshot(made)
        # The parts stay alive here, so that no other value gets one of their ids.
        self._parts = dict(template.shared.class_data().parts) if template else {}
        self._private: dict[str, Snapshot] = {}
        pickles = template is not None and template.shared.pickles
        for name, item in private.items():
            self._parts |= (parts := parts_of([item], pickles=pickles))
            if parts and template and not is_cache(name) and name not in template.shared.warned:
                self._private[name] = Snapshot(parts.values())
        tables = [it for n, it in private.items() if isinstance(it, dict) and not is_cache(n)]
        self.lender = Lender(self._parts, tables, kinds)
        if not self.lender.is_frozen:
            self._parts |= parts_of(self.attributes.values(), pickles=pickles)
        self.budget = Budget(sum(one.seconds() for one in (self._frozen, *self._private.values())))

    def is_intact(self) -> bool:
        """False if a frozen container has been changed all the same."""
        for name, snapshot in list(self._private.items()):
            if self._template and not snapshot.is_intact():
                self._template.shared.warn_of_reading(name)
                self._private.pop(name, None)
        if self._frozen.is_intact():
            return True
        for one in self._containers:
            if type(one) is FrozenDict:  # `eval` leaves this in the dict that it gets as globals
                dict.pop(one, "__builtins__", None)
        return self._frozen.is_intact()
