"""Builds an instance from stored attributes, and gives the attributes to store after a method.

All attributes are stored, with these exceptions:

- A local attribute comes from running ``__init__`` in each process. It is one that the class
  declares, or a private one to which ``__init__`` gives a value without a stored form.
- A container of the class, and the value of a ``cached_property``, are stored only after a method
  has changed them. Until then they follow the class's code.
- A lock, a function or a cache entry without a stored form, which a method has put into a private
  attribute, ends with the call. So does any value without a stored form if the method returns a
  result and changes nothing else: such a method has filled a cache. Other such values are refused.
"""

from __future__ import annotations

import io
import logging
import pickle
import re
from collections import defaultdict, deque
from collections.abc import Collection, Iterable
from contextlib import suppress
from types import ModuleType
from typing import Any, NoReturn

from .._errors import EncodingError, UsageError
from . import aliases, stored, values
from .classes import SharedClass
from .frozen import PLAIN, is_cache, items_of
from .results import detached, parts_of
from .snapshots import Snapshot

_OWN = "each call has its own copy of the object, so reach it through self"

#: These can be pickled, unlike other tools.
_TOOLS = (logging.Logger, logging.LoggerAdapter, re.Pattern, ModuleType, BaseException)


class _Spent:
    """The class of an instance after its ``__init__``, in case a private attribute has kept it."""

    def __getattr__(self, *_: object) -> NoReturn:
        raise UsageError(f"a private attribute has kept the self of __init__; {_OWN}")

    __setattr__ = __reduce_ex__ = __getattr__


class _Noting(dict[str, Any]):
    """An instance's ``__dict__``. A ``cached_property`` calls ``__setitem__``, and an assignment
    does not."""

    def __init__(self) -> None:
        self.computed: dict[str, tuple[Any, dict[int, Any], Snapshot]] = {}

    def __setitem__(self, name: str, value: Any) -> None:
        parts = parts_of([value])
        self.computed[name] = value, parts, Snapshot(parts.values())
        super().__setitem__(name, value)

    def is_as_computed(self, name: str) -> bool:
        value, parts, snapshot = self.computed.get(name, (self, {}, None))
        if snapshot is None or value is not self[name]:
            return False
        # An index of other attributes changes with them, and would go stale if it were stored.
        others = (item for other, item in self.items() if other not in self.computed)
        return snapshot.is_intact() or not parts.keys().isdisjoint(parts_of(others))


class _Probe(pickle.Pickler):
    """Fails on a value that holds a resource. A trial copy could close it in its ``__del__``."""

    def persistent_id(self, value: Any) -> str | None:
        return "code" if callable(value) else None  # a local class has no name to pickle


def _is_tool(value: Any) -> bool:
    """True for a value that serves one process and is nobody's data: a lock, logger or socket."""
    if type(value) in PLAIN:
        return False
    if callable(value) or isinstance(value, _TOOLS):
        return True
    try:
        _Probe(io.BytesIO()).dump(value)
    except Exception:
        return True
    return False


class Template:
    """The attributes that ``__init__`` gives an object in this process: its local ones, and
    defaults for the stored ones that an older class or release did not store."""

    def __init__(self, shared: SharedClass, arguments: bytes | None) -> None:
        self.shared = shared
        self.is_whole = arguments is not None
        instance = self._blank(shared.kind)
        if arguments is not None:
            args, kwargs = values.decode(arguments, shared.pickles)
            instance.__init__(*args, **kwargs)
        own = {**shared.containers, **self._own(instance)}
        _retire(instance, shared.slots)
        private = {n: own.pop(n) for n in list(own) if n[:1] == "_" or n in shared.local}
        # A change through either of these would miss the other one.
        containers = {id(item) for item in own.values() if type(item) in (list, dict, set)}
        if alias := [name for name, item in private.items() if id(item) in containers]:
            raise UsageError(f"{shared.name}.{alias[0]} is an alias of a public attribute; {_OWN}")
        #: No function has a stored form, so each process brings the one of its own ``__init__``.
        self._factories = {
            name: item.default_factory
            for name, item in private.items()
            if type(item) is defaultdict and name not in shared.local
        }
        self.local: dict[str, Any] = {}
        self._sort(private, own)
        self.names = set(own)
        public = {name: item for name, item in own.items() if name not in private}
        found = aliases.find(public, {name: own[name] for name in private if name in own})
        self._defaults = values.encode([own, found], shared.pickles)
        self._borrowed = [n for n in shared.borrowed if not self._flaw(getattr(shared.kind, n))]

    def _sort(self, private: dict[str, Any], own: dict[str, Any]) -> None:
        """Puts each private attribute into ``own`` or into ``local``."""
        shared = self.shared
        room = stored.BYTES_MAX - len(values.encode(own, shared.pickles))
        for name, item in private.items():
            if name not in shared.local:
                try:
                    bare = self._bare(name, item)
                    size = len(values.encode({name: bare}, shared.pickles))
                    if size >= room:
                        raise EncodingError(f"it takes {size} bytes, and {room} are left")
                    own[name], room = bare, room - size
                    continue
                except EncodingError as error:
                    if not _is_tool(item):
                        shared.warn(name, f"is not stored, and its changes are lost ({error})")
            self.local[name] = item

    def _bare(self, name: str, item: Any) -> Any:
        is_own = name in self._factories and type(item) is defaultdict
        is_own = is_own and item.default_factory is self._factories[name]
        return values.without_custom_factory(item) if is_own else item

    def _flaw(self, value: Any) -> EncodingError | None:
        try:
            values.encode(value, self.shared.pickles)
        except EncodingError as error:
            return error
        return None

    def _blank(self, kind: type) -> Any:
        instance: Any = object.__new__(kind)
        if self.shared.cached and kind is self.shared.kind and kind.__dictoffset__:
            object.__setattr__(instance, "__dict__", _Noting())
        return instance

    def attributes(self, instance: object) -> dict[str, Any]:
        """All attributes of the instance."""
        state = dict(vars(instance)) if type(instance).__dictoffset__ else {}
        for name, slot in self.shared.slots.items():
            with suppress(AttributeError):
                state[name] = slot.__get__(instance)
        return state

    def _own(self, instance: object) -> dict[str, Any]:
        """The attributes, without the cached properties that can be computed again."""
        state = self.attributes(instance)
        for name in self.shared.cached & state.keys():
            noting: Any = vars(instance)
            if type(noting) is not _Noting or noting.is_as_computed(name):
                del state[name]
        return state

    def complete(self, state: dict[str, Any], deleted: Iterable[str]) -> None:
        """Adds defaults for the attributes that are neither stored nor deleted."""
        if not self.names <= state.keys():
            defaults, found = values.decode(self._defaults, self.shared.pickles)
            aliases.join(defaults, found)
            for name, item in defaults.items():
                if name not in deleted:
                    state.setdefault(name, item)

    def working(self, state: dict[str, Any]) -> dict[str, Any]:
        """The attributes of an instance, apart from the local ones."""
        shared = self.shared
        if not (shared.local or self._borrowed or self._factories):
            return state
        borrowed = {n: detached(getattr(shared.kind, n)) for n in self._borrowed if n not in state}
        for name, factory in self._factories.items():
            if type(item := state.get(name)) is defaultdict and item.default_factory is None:
                item.default_factory = factory
        return borrowed | {name: item for name, item in state.items() if name not in shared.local}

    def instance(self, kind: type, working: dict[str, Any]) -> Any:
        instance, slots = self._blank(kind), self.shared.slots
        attributes = self.local | working
        for name in slots.keys() & attributes.keys() if slots else ():
            slots[name].__set__(instance, attributes.pop(name))
        if kind.__dictoffset__:
            vars(instance).update(attributes)
        return instance

    def encode(
        self, instance: object, before: dict[str, Any], deleted: list[str], old: bytes | None = None
    ) -> bytes:
        """The object's new record. ``before`` has the attributes that the instance was built from.
        ``old`` is the record itself, given after a method that has returned a result."""
        shared, state = self.shared, self._own(instance)
        for name, item in self.local.items():
            if name in state and state[name] is item:
                del state[name]
        for name in self._borrowed:
            original = getattr(shared.kind, name)
            if name not in before and self._is_equal(state.get(name, self), original):
                del state[name]
        if shared.local or not shared.kind.__dictoffset__:
            # Another version of the class may use the attributes that this one has no place for.
            state = {name: item for name, item in state.items() if name not in shared.local}
            state |= {name: item for name, item in before.items() if not shared.keeps(name)}
        for name in self._factories.keys() & state.keys() if self._factories else ():
            state[name] = self._bare(name, state[name])
        if deleted or not self.names <= state.keys():
            deleted = sorted({*deleted, *self.names} - state.keys())
        try:
            return stored.encode(state, deleted, shared)
        except EncodingError:
            flaws = {n: flaw for n in state if shared.hides(n) and (flaw := self._flaw(state[n]))}
            if not (flaws and old and self._only_caches(state, flaws.keys(), old)):
                return self._encode_less(state, flaws, deleted)
            for name, flaw in flaws.items():
                self._warn_of_loss(name, flaw)
            return old

    def _only_caches(self, state: dict[str, Any], but: Collection[str], old: bytes) -> bool:
        """True if a method has changed nothing but these attributes, and they may be caches."""
        was, deleted = stored.attributes(old, "", self.shared.name, self.shared.pickles)
        self.complete(was, deleted)
        for name in but:  # a cache begins empty, as None or as a marker
            start = was.get(name, self.local.get(name))
            if not (start is None or type(start) is object or type(start) in PLAIN):
                return False
        return all(
            name in but
            or (name in was and name in state and self._is_equal(was[name], state[name]))
            for name in {*was, *state}
        )

    def _warn_of_loss(self, name: str, flaw: EncodingError) -> None:
        self.shared.warn(name, f"loses a value at the end of each call ({flaw})")

    def _is_equal(self, one: Any, other: Any) -> bool:
        pickles = self.shared.pickles
        with suppress(Exception):  # such as the `__eq__` of an array
            if type(one) is type(other):
                return bool(one == other) or (
                    values.encode(one, pickles) == values.encode(other, pickles)
                )
        return False

    def _encode_less(
        self, state: dict[str, Any], flaws: dict[str, EncodingError], deleted: list[str]
    ) -> bytes:
        """Leaves out tools, and the caches that cannot be stored. Raises for everything else."""
        shared = self.shared
        for name, flaw in flaws.items():
            item = state.pop(name)
            if not self._is_dispensable(name, item, flaw):
                raise EncodingError(
                    f"{shared.name}.{name}: {flaw}; nothing was changed. To keep it in each process"
                    f" instead, declare it with @quorate.shared(local=[{name!r}])"
                ) from None
            self._warn_of_loss(name, flaw)
            if type(item) in PLAIN and isinstance(item, dict):
                kept = item.copy()
                for key in [key for key in item if self._flaw((key, item[key]))]:
                    del kept[key]
                if not self._flaw(kept):
                    state[name] = kept
        try:
            return stored.encode(state, deleted, shared)
        except EncodingError as error:
            caches = [name for name in state if shared.hides(name) and is_cache(name)]
            data = stored.encode({n: state[n] for n in state if n not in caches}, deleted, shared)
            for name in caches:
                shared.warn(name, f"was emptied, because {error}")
            return data

    def _is_dispensable(self, name: str, item: Any, error: EncodingError) -> bool:
        if is_cache(name):
            return True
        is_mapping = type(item) in PLAIN and isinstance(item, dict)
        if is_mapping or type(item) in (list, set, deque):
            entries = item.items() if is_mapping else items_of(item)
            flaws = [self._flaw(entry) for entry in entries]
            # A mapping can lose single entries. A list with data in it cannot.
            flaws = [flaw for flaw in flaws if flaw] if is_mapping else flaws
            return bool(flaws) and all(flaw and _is_tool(values.culprit(flaw)) for flaw in flaws)
        return _is_tool(values.culprit(error))


def _retire(instance: object, slots: dict[str, Any]) -> None:
    for slot in slots.values():
        with suppress(AttributeError):
            slot.__delete__(instance)
    if type(instance).__dictoffset__:
        vars(instance).clear()
    with suppress(TypeError):
        object.__setattr__(instance, "__class__", _Spent)
