"""Attributes that are decoded when a method first uses them.

An instance holds a ``Pending`` in place of each. Until the last one is gone, its class is a
subclass that replaces them on the way out.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Any

#: These reach all attributes at once.
_WHOLE = frozenset({"__dict__", "__getstate__", "__reduce__", "__reduce_ex__"})

_set_class = vars(object)["__class__"].__set__


class Pending:
    __slots__ = ("_load", "factory", "name")

    def __init__(self, name: str, load: Callable[[], dict[str, Any]]) -> None:
        """``load`` gives the attributes of the part, and the same ones each time."""
        self.name, self._load = name, load
        #: For a ``defaultdict`` that is stored without its own.
        self.factory: Any = None

    def value(self) -> Any:
        item = self._load()[self.name]
        if self.factory and isinstance(item, defaultdict) and item.default_factory is None:
            item.default_factory = self.factory
        return item


def resolved(state: dict[str, Any]) -> dict[str, Any]:
    return {name: it.value() if type(it) is Pending else it for name, it in state.items()}


def own_dict(instance: object) -> dict[str, Any]:
    """As ``vars``, but it decodes nothing."""
    return object.__getattribute__(instance, "__dict__") if type(instance).__dictoffset__ else {}


def attributes(instance: object, slots: dict[str, Any]) -> dict[str, Any]:
    state = dict(own_dict(instance))
    for name, slot in slots.items():
        with suppress(AttributeError):
            state[name] = slot.__get__(instance)
    return state


def lazy_class(kind: Any, slots: dict[str, Any]) -> type:
    def resolve(instance: object, names: Collection[str] | None) -> None:
        left = {n: it for n, it in attributes(instance, slots).items() if type(it) is Pending}
        for name in [name for name in left if names is None or name in names]:
            if name in slots:
                slots[name].__set__(instance, left.pop(name).value())
            else:
                own_dict(instance).update({name: left.pop(name).value()})
        if not left:
            _set_class(instance, kind)

    def read(instance: object, name: str) -> Any:
        if name in _WHOLE:
            resolve(instance, None)
        item = object.__getattribute__(instance, name)
        if type(item) is Pending:
            resolve(instance, [item.name])
            return item.value()
        return kind if name == "__class__" else item

    body = {name: getattr(kind, name) for name in ("__module__", "__qualname__", "__doc__")}
    body |= {"__getattribute__": read, "__slots__": ()}
    made: type = type(kind)(kind.__name__, (kind,), body)
    return made
