"""Makes the records after a writing method, and decides which private values end with the call.

Those are tools and the contents of caches. Any other value without a stored form is refused.

A method has filled a cache if it does not matter whether the value was there before. So the method
runs once more, on the old state with the new value in it. It must leave that value as it is, give
the same answer, and change the same other attributes, apart from counters of hits and misses.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Callable
from typing import Any, NoReturn

from .._errors import EncodingError
from . import stored, values
from .frozen import FROZEN, PLAIN, freeze, is_cache, remade
from .layout import Layout
from .pending import Pending
from .results import parts_of
from .snapshots import Snapshot
from .stored import Writes
from .template import Template
from .tools import is_tool

NO_RESULT = b"=null"

_STATISTICS = re.compile(r"_(hit|miss|stats|loads|builds|calls|comput|cache)")


class _Assigned(BaseException):
    """Ends a trial run. The method's own ``except Exception`` must not catch it."""


@functools.cache
def _guarded(kind: Any, name: str) -> type:
    """A subclass whose attribute cannot be assigned. An equal value would not show that."""

    def read(instance: Any, target: str) -> Any:
        if target == name:
            object.__setattr__(instance, "_quorate_was_read", True)
        return kind.__getattribute__(instance, target)

    def assign(instance: Any, target: str, value: object) -> None:
        if target != name:
            kind.__setattr__(instance, target, value)
        # `self._parser = self._parser or Parser()` only writes back the helper that it has read.
        elif type(value) in values.IMMUTABLE or not (
            getattr(instance, "_quorate_was_read", False) and value is getattr(instance, name)
        ):
            raise _Assigned

    body = {"__getattribute__": read, "__setattr__": assign, "__module__": kind.__module__}
    made: type = type(kind)(kind.__name__, (kind,), {**body, "__slots__": ("_quorate_was_read",)})
    return made


@functools.cache
def _lookup_only(plain: type) -> type:
    """A read-only type of dict that allows the calls by which a cache finds an entry."""
    body = {"setdefault": lambda self, key, _=None: self[key], "move_to_end": lambda *_, **__: None}
    return type(plain.__name__, (FROZEN[plain],), body)


def _is_blank(value: Any) -> bool:
    """True for None, a marker and an empty container."""
    kind = type(value)
    return value is None or kind is object or ((kind in PLAIN or kind is str) and not value)


def _is_mapping(value: Any) -> bool:
    return type(value) in PLAIN and isinstance(value, dict)


def _only(mapping: Any, keeps: Callable[[Any], bool]) -> Any:
    kept = mapping.copy()
    for key in mapping:
        if not keeps(key):
            del kept[key]
    return kept


class Change:
    """One call of a writing method. ``run`` makes the call on an instance, and gives its answer."""

    def __init__(self, template: Template, old: Layout, run: Callable[[Any], bytes]) -> None:
        self._template, self._shared, self._old, self._run = template, template.shared, old, run

    def make(self, before: dict[str, Any], deleted: list[str]) -> tuple[Writes, bytes]:
        """The changed records and the answer. The arguments are the content of the old ones."""
        template, shared = self._template, self._shared
        template.complete(before, deleted)
        self._instance = template.instance(shared.kind, template.working(before))
        self._answer = self._run(self._instance)
        self._state, self._deleted = template.to_store(self._instance, before, deleted)
        state = self._state.copy()
        for name, item in self._state.items():
            is_new = name[:1] == "_" and item is not before.get(name)
            if is_new and _is_blank(before.get(name)) and is_cache(name) and self._is_derived(name):
                shared.warn(name, "is a cache that would go stale, so it is not stored")
                del state[name]
                state |= {name: self._was[name]} if name in self._was else {}
        try:
            return self._encode(state), self._answer
        except EncodingError:
            self._state = template.decoded(self._state)
            return self._encode_less(template.decoded(state)), self._answer

    def _encode(self, state: dict[str, Any]) -> Writes:
        return self._old.writes(state, self._deleted, self._template)

    def _encode_less(self, state: dict[str, Any]) -> Writes:
        shared, flaw_of = self._shared, self._template.flaw
        for name in [name for name in state if shared.hides(name)]:
            if flaw := flaw_of(state[name]):
                self._drop_unfit(state, name, flaw)
                shared.warn(name, f"loses a value at the end of each call ({flaw})")
        # The record may still be too large.
        try:
            return self._encode(state)
        except EncodingError as error:
            private = [name for name in state if shared.hides(name)]
            if not private or flaw_of({n: state[n] for n in state if n not in private}):
                raise
            return self._encode_smaller(state, private, error)

    def _encode_smaller(
        self, state: dict[str, Any], private: list[str], error: EncodingError
    ) -> Writes:
        shared, losses = self._shared, {}
        for name in private:
            if is_cache(name):
                del state[name]
                losses[name] = "was emptied"
            elif self._has_grown(name) and self._is_filled(name, is_frozen=True):
                # The old entries stay, since nothing shows that they can be computed again.
                state[name] = _only(state[name], self._was[name].__contains__)
                losses[name] = "accepts no more entries"
        try:
            writes = self._encode(state)
        except EncodingError:
            sizes = {n: len(values.encode(item, shared.pickles)) for n, item in state.items()}
            largest = max(sizes, key=sizes.__getitem__)
            if largest in private:
                self._refuse(largest, error)
            raise
        for name, loss in losses.items():
            shared.warn(name, f"{loss}, because the object would exceed {stored.BYTES_MAX} bytes")
        return writes

    def _drop_unfit(self, state: dict[str, Any], name: str, flaw: EncodingError) -> None:
        """Leaves out the part of an attribute that has no stored form, or raises."""
        item, flaw_of = state[name], self._template.flaw
        if _is_mapping(item):
            kept = _only(item, lambda key: not flaw_of((key, item[key])))
            if not flaw_of(kept):
                are_tools = all(is_tool(item[key]) for key in item if key not in kept)
                if is_cache(name) or are_tools or (self._has_grown(name) and self._is_filled(name)):
                    state[name] = kept
                    return
        if is_cache(name) or is_tool(item) or self._is_helper(name):
            del state[name]
        else:
            self._refuse(name, flaw, outcome="nothing was changed: ")

    def _refuse(self, name: str, flaw: EncodingError, *, outcome: str = "") -> NoReturn:
        """The error of a whole record states the outcome itself, and that of a value does not."""
        raise EncodingError(
            f"{outcome}{self._shared.name}.{name}: {flaw}. To keep it in each process instead,"
            f" declare it with @quorate.shared(local=[{name!r}])"
        ) from None

    def _decode_old(self) -> dict[str, Any]:
        was, deleted = self._old.second_copy()
        self._template.complete(was, deleted)
        return was

    @functools.cached_property
    def _was(self) -> dict[str, Any]:
        """The attributes before the call. The method has changed the first copy of them."""
        return self._decode_old()

    def _changed(self, state: dict[str, Any]) -> set[str]:
        was, is_equal = self._was, self._template.is_equal
        return {n for n in {*was, *state} if not is_equal(was.get(n, self), state.get(n, self))}

    def _has_grown(self, name: str) -> bool:
        """True for a dict with new entries, whose old ones are unchanged."""
        was, now = self._was.get(name), self._state[name]
        return (
            isinstance(was, dict)
            and _is_mapping(now)
            and len(now) > len(was)
            and all(key in now and self._template.is_equal(was[key], now[key]) for key in was)
        )

    def _is_derived(self, name: str) -> bool:
        """True for a storable value that the method has computed because it was missing."""
        item = self._state[name]
        if _is_blank(item) or not _is_blank(self._was.get(name)) or self._template.flaw(item):
            return False
        # A table that other methods read may be data that began as None.
        is_table = _is_mapping(item) and self._shared.shows(name)
        return not is_table and self._is_filled(name, is_frozen=True)

    def _is_helper(self, name: str) -> bool:
        """True for a value that the method has made for its own use."""
        item, local = self._state[name], self._template.local
        start = self._was.get(name, local.get(name))
        if not _is_blank(start):  # one local helper may replace another
            return name not in self._was and type(start) not in PLAIN
        if type(item) in PLAIN:
            return type(start) not in PLAIN and self._is_filled(name)
        # A private flag that says "ready" would outlast the helper.
        is_alone = self._changed(self._state) == {name} and self._answer != NO_RESULT
        return (is_alone and not self._shared.shows(name)) or self._is_filled(name)

    def _is_filled(self, name: str, *, is_frozen: bool = False) -> bool:
        """True if the method has used the attribute as a cache."""
        self._state = self._template.decoded(self._state)
        # Each attribute without a stored form has a trial of its own.
        doubtful = {name, *(n for n, item in self._state.items() if self._template.flaw(item))}
        changed = self._changed(self._state) - doubtful
        if self._answer == NO_RESULT and not changed:
            return False  # the method has no other purpose
        item = self._template.attributes(self._instance)[name]
        item = item.value() if type(item) is Pending else item  # it was changed through an alias
        # A helper may keep notes of its own, and the entries of a container may not.
        is_container = type(item) in PLAIN
        snapshot = Snapshot(parts_of([item], pickles=True).values() if is_container else ())
        if is_frozen:
            item = freeze(item, set())
        elif _is_mapping(item):
            item = remade(item, lambda entry: entry, _lookup_only(PLAIN[type(item)]))
        trial = self._again(_guarded(self._shared.kind, name), {name: item})
        if trial is None or not snapshot.is_intact():
            return False
        answer, state = trial
        for other in changed ^ (self._changed(state) - doubtful):
            if not self._shared.hides(other) or (is_container and not _STATISTICS.search(other)):
                return False
        if answer == self._answer:
            return True
        # An answer with a random number or the time differs in every run, and so shows nothing.
        control = self._again(self._shared.kind, {})
        return control is not None and control[0] != self._answer

    def _again(self, kind: type, filled: dict[str, Any]) -> tuple[bytes, dict[str, Any]] | None:
        """The answer and the attributes after a trial run on the old state. None if it fails."""
        template, before = self._template, self._decode_old()
        local = {n: it.copy() for n, it in template.local.items() if type(it) in FROZEN}
        instance = template.instance(kind, local | template.working(before) | filled)
        try:
            return self._run(instance), template.to_store(instance, before, [])[0]
        except (Exception, _Assigned):
            return None
