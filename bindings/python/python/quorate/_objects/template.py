"""Builds an instance from stored attributes, and gives the attributes to store after a method.

All attributes are stored, with these exceptions:

- A local attribute comes from running ``__init__`` in each process. It is one that the class
  declares, or a private one to which ``__init__`` gives a value without a stored form.
- A container of the class, and the value of a ``cached_property``, are stored only after a method
  has changed them. Until then they follow the class's code.
- ``caches`` decides about a private value without a stored form that a method has made.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, NoReturn

from .._errors import EncodingError, UsageError
from . import aliases, pending, stored, values
from .classes import SharedClass
from .frozen import DRAFTS
from .pending import Pending, own_dict
from .results import detached, parts_of
from .snapshots import Snapshot
from .tools import is_tool

_OWN = "Each call gets its own copy of the object, so access it through self"


class _Spent:
    """The class of an instance after its ``__init__``, in case a private attribute has kept it."""

    def __getattr__(self, *_: object) -> NoReturn:
        raise UsageError(f"a private attribute still refers to the `self` from __init__. {_OWN}")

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
            raise UsageError(f"{shared.name}.{alias[0]} is an alias of a public attribute. {_OWN}")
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
        self._borrowed = [n for n in shared.borrowed if not self.flaw(getattr(shared.kind, n))]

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
                        raise EncodingError(f"it needs {size} bytes, and only {room} are left")
                    own[name], room = bare, room - size
                    continue
                except EncodingError as error:
                    if not is_tool(item):
                        shared.warn(name, f"is not stored, and its changes are lost ({error})")
            self.local[name] = item

    def _bare(self, name: str, item: Any) -> Any:
        is_own = name in self._factories and item.__class__ is defaultdict
        if not is_own or item.default_factory is not self._factories[name]:
            return item
        if type(item) not in DRAFTS:
            return values.without_custom_factory(item)
        empty = values.without_custom_factory(defaultdict(item.default_factory))
        item.default_factory = empty.default_factory  # a copy would decode all its entries
        return item

    def decoded(self, state: dict[str, Any]) -> dict[str, Any]:
        """Attributes from ``to_store``, with none pending."""
        return {
            name: self._bare(name, item.value()) if type(item) is Pending else item
            for name, item in state.items()
        }

    def flaw(self, value: Any) -> EncodingError | None:
        try:
            values.encode(value, self.shared.pickles)
        except EncodingError as error:
            return error
        return None

    def _blank(self, kind: type, *, is_lazy: bool = False) -> Any:
        instance: Any = object.__new__(self.shared.lazy(kind) if is_lazy else kind)
        if self.shared.cached and kind is self.shared.kind and kind.__dictoffset__:
            object.__setattr__(instance, "__dict__", _Noting())
        return instance

    def attributes(self, instance: object) -> dict[str, Any]:
        """All attributes of the instance."""
        return pending.attributes(instance, self.shared.slots)

    def _own(self, instance: object) -> dict[str, Any]:
        """The attributes, without the cached properties that can be computed again."""
        state = self.attributes(instance)
        for name in self.shared.cached & state.keys():
            noting: Any = own_dict(instance)
            if type(noting) is not _Noting or noting.is_as_computed(name):
                del state[name]
        return state

    def complete(self, state: dict[str, Any], deleted: Iterable[str]) -> None:
        """Adds defaults for the attributes that are neither stored nor deleted."""
        if self.names.difference(state, deleted):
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
            item: Any = state.get(name)
            if type(item) is Pending:
                item.factory = factory
            elif item.__class__ is defaultdict and item.default_factory is None:
                item.default_factory = factory
        return borrowed | {name: item for name, item in state.items() if name not in shared.local}

    def instance(self, kind: type, working: dict[str, Any]) -> Any:
        is_lazy = Pending in map(type, working.values())
        if is_lazy and "__getattribute__" in self.shared.mentions:  # it would get past ours
            working, is_lazy = pending.resolved(working), False
        instance, slots = self._blank(kind, is_lazy=is_lazy), self.shared.slots
        attributes = self.local | working
        for name in slots.keys() & attributes.keys() if slots else ():
            slots[name].__set__(instance, attributes.pop(name))
        if kind.__dictoffset__:
            own_dict(instance).update(attributes)
        return instance

    def to_store(
        self, instance: object, before: dict[str, Any], deleted: list[str]
    ) -> tuple[dict[str, Any], list[str]]:
        """The attributes and the deleted names of the new record. ``before`` has the attributes
        that the instance was built from."""
        shared, state = self.shared, self._own(instance)
        for name, item in self.local.items():
            if name in state and state[name] is item:
                del state[name]
        for name in self._borrowed:
            original = getattr(shared.kind, name)
            if name not in before and self.is_equal(state.get(name, self), original):
                del state[name]
        if shared.local or not shared.kind.__dictoffset__:
            # Another version of the class may use the attributes that this one has no place for.
            state = {name: item for name, item in state.items() if name not in shared.local}
            state |= {name: item for name, item in before.items() if not shared.keeps(name)}
        for name in self._factories.keys() & state.keys() if self._factories else ():
            state[name] = self._bare(name, state[name])
        if deleted or not self.names <= state.keys():
            deleted = sorted({*deleted, *self.names} - state.keys())
        return state, deleted

    def is_equal(self, one: Any, other: Any) -> bool:
        pickles = self.shared.pickles
        with suppress(Exception):  # such as the `__eq__` of an array
            if DRAFTS.get(type(one), type(one)) is DRAFTS.get(type(other), type(other)):
                return bool(one == other) or (
                    values.encode(one, pickles) == values.encode(other, pickles)
                )
        return False


def _retire(instance: object, slots: dict[str, Any]) -> None:
    for slot in slots.values():
        with suppress(AttributeError):
            slot.__delete__(instance)
    if type(instance).__dictoffset__:
        vars(instance).clear()
    with suppress(TypeError):
        object.__setattr__(instance, "__class__", _Spent)
