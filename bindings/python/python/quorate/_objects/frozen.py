"""Containers and dataclasses that refuse changes.

Reading methods run on one cached copy of an object. A change to that copy would show on one node
only, and vanish with the next commit. The containers extend the built-in ones, since ``json`` and
other code in C accepts nothing else. ``snapshots`` finds the changes of C code that gets past them.
"""

from __future__ import annotations

import dataclasses
import dis
import functools
import itertools
import operator
import re
import sys
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable
from typing import Any, NoReturn

from .._errors import UsageError

_PADDING = dis.opmap["CACHE"]
_ASSIGNS_BACK = [dis.opmap.get("BINARY_OP"), dis.opmap.get("SWAP")]

_CACHE = re.compile(r"(?<![a-z])(cache[sd]?|memo|memoi[sz]ed?|lru)(?![a-z])")


def refuse(*_: object, **__: object) -> NoReturn:
    raise UsageError(
        "nothing was changed: this is a read-only view of a shared object. Assign the whole "
        "attribute, or change it in a method without @quorate.reads. For a private copy, use "
        "copy.deepcopy()"
    )


def _augmented(operation: Callable[[Any, Any], Any]) -> Any:
    """An operator such as ``+=``. In ``shared.names += more`` or ``shared[key] += more`` it changes
    a copy, and the assignment stores or refuses that. In ``names += more`` nothing would."""

    def operate(container: Any, other: Any) -> Any:
        caller = sys._getframe(1)
        # Only these two forms swap the stack after the operator, to bring their target to the top.
        steps = filter(_PADDING.__ne__, caller.f_code.co_code[caller.f_lasti :: 2])
        if list(itertools.islice(steps, 2)) != _ASSIGNS_BACK:
            refuse()
        return operation(container.copy(), other)

    return operate


def is_cache(name: str) -> bool:
    """True for a name such as ``_cache`` or ``_cached_rows``, which says that it may be lost."""
    return _CACHE.search(name.lower()) is not None


class FrozenList(list[Any]):
    __slots__ = ()
    __setitem__ = __delitem__ = refuse
    __iadd__, __imul__ = _augmented(operator.iadd), _augmented(operator.imul)
    append = clear = extend = insert = pop = remove = reverse = sort = refuse

    def __reduce__(self) -> tuple[Any, ...]:
        return list, (list(self),)  # so that `copy` gives a list that can be changed


class FrozenDict(dict[Any, Any]):
    __slots__ = ()
    __setitem__ = __delitem__ = refuse
    __ior__ = _augmented(operator.ior)
    clear = pop = popitem = setdefault = update = refuse

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, (dict(self),)


class FrozenSet(set[Any]):
    __slots__ = ()
    __iand__, __ior__ = _augmented(operator.iand), _augmented(operator.ior)
    __isub__, __ixor__ = _augmented(operator.isub), _augmented(operator.ixor)
    add = clear = discard = pop = remove = update = refuse
    difference_update = intersection_update = symmetric_difference_update = refuse

    def __reduce__(self) -> tuple[Any, ...]:
        return set, (list(self),)

    def __repr__(self) -> str:
        return repr(set(self))


class _Thawing:
    """The types of ``collections`` build their copies as ``type(self)``, and then fill them."""

    __slots__ = ()

    def copy(self) -> Any:
        return remade(self, lambda item: item)

    __copy__ = copy

    def __reduce__(self) -> Any:
        return self.copy().__reduce__()

    def __repr__(self) -> str:
        return repr(self.copy())


class FrozenDeque(_Thawing, deque[Any]):
    __slots__ = ()
    __setitem__ = __delitem__ = refuse
    __iadd__, __imul__ = _augmented(operator.iadd), _augmented(operator.imul)
    append = appendleft = clear = extend = extendleft = insert = refuse
    pop = popleft = remove = reverse = rotate = refuse


class FrozenDefaultDict(_Thawing, defaultdict[Any, Any]):
    __slots__ = ()
    __setitem__ = __delitem__ = refuse
    __ior__ = _augmented(operator.ior)
    clear = pop = popitem = setdefault = update = refuse

    def __missing__(self, key: Any) -> Any:
        if self.default_factory is None:
            raise KeyError(key)
        return freeze(self.default_factory(), set())


class FrozenOrderedDict(_Thawing, OrderedDict[Any, Any]):
    __setitem__ = __delitem__ = refuse
    __ior__ = _augmented(operator.ior)
    clear = move_to_end = pop = popitem = setdefault = update = refuse

    def __init__(self, items: Any) -> None:
        for key, item in items.items():
            OrderedDict.__setitem__(self, key, item)

    def __or__(self, other: Any) -> Any:
        return self.copy() | other

    def __ror__(self, other: Any) -> Any:
        return other | self.copy()


class FrozenCounter(_Thawing, Counter[Any]):
    __setitem__ = __delitem__ = refuse
    __iadd__, __isub__ = _augmented(operator.iadd), _augmented(operator.isub)
    __iand__, __ior__ = _augmented(operator.iand), _augmented(operator.ior)
    clear = pop = popitem = setdefault = update = refuse

    def __init__(self, items: Any) -> None:
        dict.update(self, items)


#: The read-only type of each container that can be changed.
FROZEN: dict[type, type] = {
    list: FrozenList,
    dict: FrozenDict,
    set: FrozenSet,
    deque: FrozenDeque,
    defaultdict: FrozenDefaultDict,
    OrderedDict: FrozenOrderedDict,
    Counter: FrozenCounter,
}
#: The plain type of each container, read-only or not.
PLAIN: dict[type, type] = {
    tuple: tuple,
    **{plain: plain for plain in FROZEN},
    **{frozen: plain for plain, frozen in FROZEN.items()},
}
#: The plain type of each type in ``drafts``, which adds them here and to ``PLAIN``.
DRAFTS: dict[type, type] = {}


def remade(container: Any, change: Callable[[Any], Any], kind: type | None = None) -> Any:
    """A new container of the plain type, or of ``kind``, with ``change`` of each item. Keys and the
    members of a set stay as they are."""
    plain = PLAIN[type(container)]
    make: Any = kind or plain
    if plain is set:
        return make(container)
    if not isinstance(container, dict):
        items = [change(item) for item in container]
        return make(items, container.maxlen) if plain is deque else make(items)
    pairs = {key: change(item) for key, item in container.items()}
    is_default = isinstance(container, defaultdict)
    return make(container.default_factory, pairs) if is_default else make(pairs)  # type: ignore[attr-defined]


def items_of(container: Any) -> Iterable[Any]:
    """The items of a container, or the values of a mapping."""
    items: Iterable[Any] = container.values() if isinstance(container, dict) else container
    return items


@functools.cache
def stand_in(kind: type, *, is_frozen: bool) -> type:
    """A subclass that passes for the class in comparisons and copies, with a ``__dict__``."""

    def reduce(value: Any, _protocol: object) -> tuple[Any, ...]:
        if dataclasses.is_dataclass(kind):
            return rebuild, (kind, state_of(value))
        return rebuild, (kind, {}), state_of(value)  # the state may refer to the object

    body: dict[str, Any] = {"__class__": property(lambda _: kind), "__reduce_ex__": reduce}
    if is_frozen:
        assign = refuse if dataclasses.is_dataclass(kind) else _fill_cache
        body |= {"__setattr__": assign, "__delattr__": refuse}
    return type(kind.__name__, (kind,), body)


def _fill_cache(value: object, name: str, item: object) -> None:
    """A method that only reads may still keep its result in a private attribute."""
    if not name.startswith("_") or not (is_cache(name) or getattr(value, name, None) is None):
        refuse()
    object.__setattr__(value, name, item)


def _fields(kind: type) -> list[str]:
    fields = dataclasses.fields(kind) if dataclasses.is_dataclass(kind) else ()
    return [field.name for field in fields]


def state_of(value: Any) -> dict[str, Any]:
    fields = {name: getattr(value, name) for name in _fields(type(value))}
    return {**getattr(value, "__dict__", {}), **fields}


def rebuild(kind: type, state: dict[str, Any]) -> Any:
    """Leaves out ``__init__``: ``__post_init__`` has changed these fields once already."""
    if not kind.__dictoffset__ and len(state) > len(_fields(kind)):
        kind = stand_in(kind, is_frozen=False)
    value: Any = object.__new__(kind)
    for name, item in state.items():
        object.__setattr__(value, name, item)
    return value


def freeze(value: Any, others: set[type], made: list[Any] | None = None) -> Any:
    """A read-only view of the value. The types of the parts that stay go into ``others``, and the
    new containers into ``made``."""
    kind = type(value)
    frozen: Any
    if kind is list:
        frozen = FrozenList([freeze(item, others, made) for item in value])
    elif kind is dict:
        others.update(map(type, value))
        frozen = FrozenDict({key: freeze(item, others, made) for key, item in value.items()})
    elif kind is tuple:
        return tuple([freeze(item, others, made) for item in value])
    elif kind in FROZEN:
        others.update(map(type, () if kind is deque else value))
        frozen = remade(value, lambda item: freeze(item, others, made), FROZEN[kind])
    elif kind in DRAFTS:
        return freeze(value.copy(), others, made)
    elif dataclasses.is_dataclass(kind):
        state = {name: freeze(item, others, made) for name, item in state_of(value).items()}
        return rebuild(stand_in(value.__class__, is_frozen=True), state)
    else:
        others.add(kind)
        return value
    if made is not None:
        made.append(frozen)
    return frozen
