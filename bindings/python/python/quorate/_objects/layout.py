"""Reads an object's attributes from its records, and decides which records hold them afterwards.

A small object is one record. In a large one, each large attribute is in one of the ``parts``.
"""

from __future__ import annotations

import copy
import functools
import secrets
from collections.abc import Callable
from types import NoneType
from typing import Any

from .._errors import UsageError
from .._native import Table
from . import aliases, stored, values
from .frozen import PLAIN
from .pages import Difference, Pages
from .parts import Part, Shelf
from .pending import Pending, resolved
from .stored import Reference, Writes
from .template import Template

#: An object is divided from this size on, and is one record again below half of it.
_OBJECT_BYTES = 8192
#: A smaller attribute stays in the object's own record.
_PART_BYTES = 512
#: A dict with fewer entries is a bundle.
_ENTRIES_MIN = 8


class Layout:
    """An object within one transaction."""

    def __init__(
        self, rows: Table, row: Any, class_name: str, shelf: Shelf, may_divide: Callable[[], bool]
    ) -> None:
        """``row`` is the object's record, or None for a new object."""
        self._rows, self._shelf, self._class_name = rows, shelf, class_name
        self._may_divide = may_divide
        self._data = b"" if row is None else row.data
        self.references: dict[str, Reference] = {}
        #: By id: the attributes of the parts that were used.
        self._used: dict[str, dict[str, Any]] = {}
        self._lent: dict[str, Part] = {}
        #: True if ``writes`` has refused a change of the values that all calls share.
        self.is_spoiled = False

    def attributes(self) -> tuple[dict[str, Any], list[str]]:
        """The attributes, of which those in parts are pending, and the deleted names."""
        if not self._data:
            return {}, []
        shelf = self._shelf
        state, deleted, self.references = stored.attributes(
            self._data, shelf.path, self._class_name, shelf.pickles
        )
        shelf.keep(self.references)
        for name in self.references:
            state[name] = Pending(name, functools.partial(self._use, name))
        return state, deleted

    def second_copy(self) -> tuple[dict[str, Any], list[str]]:
        """As ``attributes``, with values of its own and none pending."""
        other = copy.copy(self)
        other._used, other._lent = {}, {}
        state, deleted = other.attributes()
        return resolved(state), deleted

    def part(self, name: str) -> Part:
        return self._shelf.part(self._rows, name, self.references[name])

    def _use(self, name: str) -> dict[str, Any]:
        if (id_ := self.references[name].id) not in self._used:
            part = self._lent[name] = self.part(name)
            self._used[id_] = part.fresh()
        return self._used[id_]

    def _refuse_lost_changes(self) -> None:
        changed = None
        for name, part in self._lent.items():
            if isinstance(part.content, Pages) and not part.content.is_intact():
                changed, self.is_spoiled, part.is_spoiled = name, True, True
        if changed:
            raise UsageError(
                "nothing was changed: the method modified an entry that it got by bypassing the "
                f"dict's own methods, as in dict.get(self.{changed}, key). Use self.{changed}[key]"
            )

    def writes(self, state: dict[str, Any], deleted: list[str], template: Template) -> Writes:
        """The records that must change to hold these attributes."""
        shared, path = template.shared, self._shelf.path
        if not self.references:
            data = stored.encode(state, deleted, shared)
            if data == self._data:
                return {}
            if len(data) < _OBJECT_BYTES or not self._may_divide():
                return {path: data}
        self._refuse_lost_changes()
        writes: Writes = {}
        references = self._unused(state)
        rest = template.decoded({n: item for n, item in state.items() if n not in references})
        references |= self._place(rest, template, writes)
        references = {name: references[name] for name in state if name in references}
        small = {name: None if name in references else rest[name] for name in state}
        data = stored.encode(small, deleted, shared, references)
        size = len(data) + sum(one.size for one in set(references.values()))
        if (
            size > stored.BYTES_MAX
        ):  # the references do not count, so the size as one record decides
            stored.encode(template.decoded(state), deleted, shared)
        if size < _OBJECT_BYTES // 2:
            references, writes = {}, {}
            data = stored.encode(template.decoded(state), deleted, shared)
        staying = {one.id for one in references.values()}
        for id_ in {one.id for one in self.references.values()} - staying:
            key = f"{self._shelf.folder}/{id_}"
            writes |= dict.fromkeys([key, *(row.key for row in stored.below(self._rows, key))])
        return {} if data == self._data else {path: data, **writes}

    def _unused(self, state: dict[str, Any]) -> dict[str, Reference]:
        used = set(self._used)
        for name, reference in self.references.items():
            if type(item := state.get(name)) is not Pending or item.name != name:
                used.add(reference.id)
        return {name: one for name, one in self.references.items() if one.id not in used}

    def _place(
        self, state: dict[str, Any], template: Template, writes: Writes
    ) -> dict[str, Reference]:
        """Puts the large ones among these attributes into parts."""
        state = {n: it for n, it in state.items() if type(it) not in (NoneType, bool, int, float)}
        if not state:
            return {}
        dicts = {n: made for n, item in state.items() if (made := self._difference(n, item))}
        private = {name: item for name, item in state.items() if template.shared.hides(name)}
        public = {name: item for name, item in state.items() if name not in private}
        reached = {id(state[name]): one.entries() for name, one in dicts.items()}
        found = aliases.find(public, private, reached)
        tied = {place[0] for pair in found for place in pair}
        references = self._bundle({n: state[n] for n in state if n in tied}, found, writes)
        for name in state.keys() - tied:
            if name in dicts:
                references[name] = dicts[name].write(self._shelf.folder, writes)
            else:
                references |= self._bundle({name: state[name]}, [], writes)
        return references

    def _difference(self, name: str, item: Any) -> Difference | None:
        """None for a value that does not go into pages."""
        pickles, plain = self._shelf.pickles, PLAIN.get(type(item), object)
        # With pickles the other types of dict are one pickle, which keeps its inner references.
        if not (plain is dict if pickles else issubclass(plain, dict)) or len(item) < _ENTRIES_MIN:
            return None
        old = self.part(name).content if name in self.references else None
        if not isinstance(old, Pages) or old.is_sparse():
            if len(item) < _PART_BYTES and len(values.encode(item, pickles)) < _PART_BYTES:
                return None
            old = Pages(Reference(secrets.token_hex(8), "", 0), pickles)
        difference = Difference(old, item)
        return difference if difference.fits() else None

    def _bundle(
        self, state: dict[str, Any], found: list[list[aliases.Place]], writes: Writes
    ) -> dict[str, Reference]:
        data = values.encode([state, found], self._shelf.pickles) if state else b""
        if len(data) < _PART_BYTES:
            return {}
        reference = self.references.get(name := next(iter(state)))
        if reference is None or reference.version or self.part(name).content != data:
            reference = Reference(secrets.token_hex(8), "", len(data))
            writes[f"{self._shelf.folder}/{reference.id}"] = data
        return dict.fromkeys(state, reference)
