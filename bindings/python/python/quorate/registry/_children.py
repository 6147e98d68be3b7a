"""The ``children`` of a result of ``get``: a list of names that also gives each child's data."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from .._objects.values import LISTS
from . import funcs

#: The stored values of children, by their names.
Values = Mapping[str, bytes | None]


class Children(list[str]):
    """The sorted names of a znode's children. ``children[name]`` is that child's data.

    Each reader gets its own copy of the data, as a dict. It is None if the child has none, if its
    ACL hides it, or if it is not known while the cluster is unreachable.
    """

    def __init__(
        self, names: Iterable[str] = (), values: Values | Callable[[], Values] | None = None
    ) -> None:
        super().__init__(names)
        #: A function for a znode with so many children that their data is read on demand.
        self._values = values

    def __getitem__(self, index: Any) -> Any:
        if not isinstance(index, str):
            return super().__getitem__(index)
        values = self._loaded()
        if index not in values and index not in self:
            raise KeyError(index)
        return funcs.decode(values.get(index))

    def get(self, name: str, default: Any = None) -> Any:
        """The data of a child, or ``default`` if there is no such child."""
        try:
            return self[str(name)]
        except KeyError:
            return default

    def keys(self) -> list[str]:
        """The names. ``dict(children)`` maps them to their data."""
        return list(self)

    def values(self) -> list[Any]:
        """The data of each child."""
        return [self[name] for name in self]

    def items(self) -> list[tuple[str, Any]]:
        """The name and the data of each child."""
        return [(name, self[name]) for name in self]

    def __reduce__(self) -> tuple[Any, ...]:
        """A copy or a pickle has no connection."""
        return Children, (list(self), dict(self._known()))

    def _known(self) -> Values:
        return {} if self._values is None or callable(self._values) else self._values

    def _loaded(self) -> Values:
        if callable(values := self._values):
            self._values = values()
        return self._known()


LISTS.add(Children)


def with_children_data(shown: Mapping[str, Any]) -> Mapping[str, Any]:
    """A result of ``get`` for the cache file. JSON shows the children as a list, so their data gets
    a key of its own."""
    children: Children = shown["children"]
    return {**shown, "children_data": dict(children.items())} if children._known() else shown
