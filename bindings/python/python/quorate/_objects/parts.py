"""The parts of a large object, as one process has read them.

A part is a dict in ``pages``, or a bundle: one record with an attribute, or with all the attributes
that ``aliases`` tie together. No alias leads out of a part, so a method that has not used a part
cannot have changed it.
"""

from __future__ import annotations

from typing import Any, NamedTuple

from .._native import Table
from . import aliases, drafts, stored, values
from .frozen import FROZEN, freeze
from .pages import Pages
from .snapshots import Seal
from .stored import Reference

#: An estimate for comparing only the length of a dict.
_LENGTH_SECONDS = 1e-6


class Frozen(NamedTuple):
    """The public attributes of a part."""

    attributes: dict[str, Any]
    #: As for ``freeze``.
    kinds: set[type]
    seal: Seal
    #: An estimate for ``Part.is_intact``.
    seconds: float


class Part:
    """One version of a part. Threads share it without a lock."""

    def __init__(
        self, reference: Reference, name: str, content: Pages | bytes, pickles: bool
    ) -> None:
        self.reference, self.content = reference, content
        self._name, self._pickles = name, pickles
        #: True once the program has changed a frozen value. The part is then read again.
        self.is_spoiled = False

    def fresh(self, notice: drafts.Notice | None = None) -> dict[str, Any]:
        """The attributes, for the caller to change."""
        if isinstance(self.content, Pages):
            return {self._name: drafts.draft_of(self.content, notice)}
        state: dict[str, Any]
        state, found = values.decode(self.content, self._pickles)
        aliases.join(state, found)
        if notice:
            notice(state.values())
        return state

    def frozen(self) -> Frozen:
        # Of two threads' copies, both must get the one that `is_intact` compares.
        kept: Frozen = vars(self).get("_frozen") or vars(self).setdefault("_frozen", self._freeze())
        return kept

    def _freeze(self) -> Frozen:
        if isinstance(pages := self.content, Pages):
            item = drafts.filled(pages, FROZEN[type(pages.header.empty)])
            seal = Seal([item])
            seconds = seal.seconds() + max(pages.seconds, _LENGTH_SECONDS)
            return Frozen({self._name: item}, pages.kinds, seal, seconds)
        kinds: set[type] = set()
        made: list[Any] = []
        public = {n: freeze(it, kinds, made) for n, it in self.fresh().items() if n[:1] != "_"}
        seal = Seal(made)
        return Frozen(public, kinds, seal, seal.seconds())

    def is_intact(self, following: Part | None) -> bool:
        """False if a frozen container has been changed all the same. It leaves out those that
        are in the ``following`` version too."""
        if following is self:
            return True
        seals = [self.frozen().seal]
        if isinstance(pages := self.content, Pages):
            item = self.frozen().attributes[self._name]
            if "__builtins__" not in pages.entries:  # as in `Seal`
                dict.pop(item, "__builtins__", None)
            if len(item) != len(pages.entries):
                self.is_spoiled = True
            if pages.seconds:
                own = set(pages.pages.values())
                if following and isinstance(following.content, Pages):
                    own.difference_update(following.content.pages.values())
                seals += [page.seal for page in own if page.seal]
        if not all(map(Seal.is_intact, seals)):
            self.is_spoiled = True
        return not self.is_spoiled


class Shelf:
    """The version of each part of one object that was read last.

    A reference names one content for ever, so nothing here depends on the order of the log.
    """

    def __init__(self, path: str, pickles: bool) -> None:
        self.path, self.pickles, self.folder = path, pickles, stored.folder_of(path)
        self._parts: dict[str, Part] = {}
        self._registered = values.registered()

    def keep(self, references: dict[str, Reference]) -> None:
        """Drops all other parts. A new class of values changes what they all decode to."""
        if self._parts:
            is_valid = self._registered == values.registered()
            ids = {one.id for one in references.values() if is_valid}
            self._parts = {id_: part for id_, part in self._parts.copy().items() if id_ in ids}
        self._registered = values.registered()

    def part(self, rows: Table, name: str, reference: Reference) -> Part:
        known, key = self._parts.get(reference.id), f"{self.folder}/{reference.id}"
        if known and known.is_spoiled:
            known = None
        if known and known.reference == reference:
            return known
        content = known.content if known else None
        if not reference.version:
            content = stored.part(rows, key)
        else:
            if not isinstance(content, Pages):
                content = Pages(Reference(reference.id, "", 0), self.pickles)
            try:
                content = content.read(rows, key, reference)
            except (LookupError, TypeError, ValueError) as error:
                raise stored.damaged(key) from error
        part = self._parts[reference.id] = Part(reference, name, content, self.pickles)
        return part
