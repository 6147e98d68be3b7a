"""The cached copy of one state of an object, on which reads run.

Its public attributes are frozen. The private ones are not, because reading methods keep caches
there; such a change lasts until the object changes, and is logged once.
"""

from __future__ import annotations

from typing import Any

from .frozen import freeze, is_cache
from .loans import Loan
from .parts import Part
from .pending import Pending
from .results import Lender, are_immutable, parts_of
from .snapshots import Budget, Seal, Snapshot
from .template import Template

#: An estimate for comparing a private part, for each of its stored bytes.
_SECONDS_A_BYTE = 4e-9


class View:
    """Threads share it without a lock."""

    __slots__ = (
        "_frozen", "_large", "_loans", "_parts", "_private", "_template",
        "attributes", "budget", "instance", "lender",
    )  # fmt: skip

    def __init__(
        self,
        state: dict[str, Any],
        template: Template | None,
        large: dict[str, Part],
        earlier: View | None,
    ) -> None:
        """``template`` is None without the class. ``large`` has the pending attributes' parts."""
        self._template = template
        pickles = template is not None and template.shared.pickles
        # The parts stay alive here, so that no other value gets one of their ids.
        self._parts = dict(template.shared.class_data().parts) if template else {}
        self._large: dict[str, Part] = {}
        self._loans: dict[str, Loan] = {}
        tables: list[Any] = []
        kinds: set[type] = set()
        made: list[Any] = []
        for name, part in large.items():
            if name[:1] == "_":
                state[name] = self._borrow(name, Loan(part, self._parts, tables, pickles=pickles))
                if earlier and name in earlier._loans:
                    self._loans[name].follow(earlier._loans[name])
            elif pickles and not are_immutable(part.frozen().kinds):
                state[name] = part.fresh()[name]  # a change of an unpickled object must not last
            else:
                state[name], self._large[name] = part.frozen().attributes[name], part
                kinds |= part.frozen().kinds
        state = template.working(state) if template else state
        #: The public attributes.
        self.attributes = {
            name: item if name in self._large else freeze(item, kinds, made)
            for name, item in state.items()
            if name[:1] != "_"
        }
        private = {n: it for n, it in state.items() if n[:1] == "_"} if template else {}
        #: For reading methods, or None without the class.
        self.instance = template and template.instance(
            template.shared.view, private | self.attributes
        )
        self._frozen = Seal(made)
        self._private: dict[str, Snapshot] = {}
        for name, item in private.items():
            self._parts |= (parts := parts_of([item], pickles=pickles))
            if parts and template and not is_cache(name) and name not in template.shared.warned:
                self._private[name] = Snapshot(parts.values())
        tables += [it for n, it in private.items() if isinstance(it, dict) and not is_cache(n)]
        self.lender = Lender(self._parts, tables, kinds)
        if not self.lender.is_frozen:
            small = (item for name, item in self.attributes.items() if name not in self._large)
            self._parts |= parts_of(small, pickles=pickles)
        seconds = sum(one.seconds() for one in (self._frozen, *self._private.values()))
        if large:
            seconds += sum(part.frozen().seconds for part in self._large.values())
            seconds += sum(large[name].reference.size for name in self._loans) * _SECONDS_A_BYTE
        self.budget: Budget = Budget(seconds)
        if large and earlier:
            self.budget.follow(earlier.budget)

    def _borrow(self, name: str, loan: Loan) -> Pending:
        """The attributes of one part get one copy, so that their aliases hold."""
        same = (one for one in self._loans.values() if one.part.reference == loan.part.reference)
        self._loans[name] = next(same, loan)
        return Pending(name, self._loans[name].attributes)

    def is_intact(self, following: dict[str, Part] | None = None) -> bool:
        """False if a frozen container has been changed all the same. With the parts of the
        ``following`` view, it leaves out what that one will compare."""
        if following is None and self._template:
            shared = self._template.shared
            for name, loan in self._loans.items():
                if name not in shared.warned and not is_cache(name) and not loan.is_intact():
                    shared.warn_of_reading(name)
        # No short cut, since each changed part must learn that it is spoiled.
        if False in [part.is_intact((following or {}).get(n)) for n, part in self._large.items()]:
            return False
        for name, snapshot in list(self._private.items()):
            if self._template and not snapshot.is_intact():
                self._template.shared.warn_of_reading(name)
                self._private.pop(name, None)
        return self._frozen.is_intact()
