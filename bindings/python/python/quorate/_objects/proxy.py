"""The object that ``Database.share`` and ``Database.shared`` return."""

from __future__ import annotations

import functools
import inspect
import operator
from collections.abc import Callable, Collection, Iterable
from time import monotonic
from typing import Any, NamedTuple

from .._errors import ForkedError, UsageError
from . import stored
from .classes import SPECIALS, Marks, SharedClass
from .frozen import PLAIN
from .replica import Replica
from .results import detached, read_only
from .values import IMMUTABLE

#: In a class with ``__getitem__``, these methods look as if they reached into a dict.
_OF_A_MAPPING = frozenset({"get", "items", "setdefault", "values"})


class SharedObject:
    """Stands for an object in the database. Each shared class has a subclass with its methods."""

    __slots__ = ("__weakref__", "_database", "_replica")
    _replica: Replica

    def __init__(self, replica: Replica, database: object) -> None:
        object.__setattr__(self, "_replica", replica)
        object.__setattr__(self, "_database", database)  # its collection would end the node

    @property  # type: ignore[misc]
    def __class__(self) -> type:  # pyright: ignore[reportIncompatibleMethodOverride]
        """So that ``isinstance(shared, Class)`` holds."""
        shared = self._replica.shared
        return shared.kind if shared else type(self)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(f"{name!r} is private, and only public attributes can be read")
        replica = self._replica
        view, shared = replica.current().view, replica.shared
        if name in view.attributes:
            value = view.attributes[name]
            return value if view.lender.is_frozen else read_only(value)
        if shared and name in shared.local:
            return getattr(view.instance, name)
        if shared and hasattr(shared.kind, name):
            return read_only(getattr(view.instance, name))
        # The program lacks the class, or another node has a newer one.
        record = replica.record()
        if name in record.methods:
            return functools.partial(_foreign(name), self)
        if name in record.properties:
            return replica.change("get", name, (), {}, is_own=False)
        raise AttributeError(
            f"the shared object {stored.name_of(replica.path)!r} has no attribute {name!r}"
        )

    def __setattr__(self, name: str, value: Any) -> None:
        self._replica.change("set", _assignable(self._replica, name), (value,), {})

    def __delattr__(self, name: str) -> None:
        self._replica.change("del", _assignable(self._replica, name), (), {})

    def __dir__(self) -> Iterable[str]:
        found = interface(self)
        return sorted(found.methods | found.attributes)

    def __reduce_ex__(self, _: object) -> Any:
        raise TypeError(
            "a shared object cannot be copied or pickled. Call db.shared(name) where you need it"
        )

    def __repr__(self) -> str:
        replica = self._replica
        return f"<shared {replica.class_name} {stored.name_of(replica.path)!r}>"


def _assignable(replica: Replica, name: str) -> str:
    if name.startswith("_") or not name.isprintable():
        raise AttributeError(
            f"{name!r} is not a public name, and only public attributes can be assigned"
        )
    if replica.shared and name in replica.shared.local:
        raise UsageError(f"nothing was changed: {name} is declared local, so it cannot be stored")
    if name in replica.record().methods:
        raise UsageError(
            f"nothing was changed: {name} is a method of the shared object and cannot be assigned"
        )
    return name


def _function(shared: SharedClass, name: str) -> Callable[..., Any]:
    """A reading method, as a function of the view."""
    own = inspect.getattr_static(shared.kind, name)
    if inspect.isfunction(own):
        return own

    def function(view: Any, /, *args: Any, **kwargs: Any) -> Any:
        """For a class method, or another descriptor."""
        before = shared.class_data()
        try:
            return getattr(view, name)(*args, **kwargs)
        finally:
            shared.refuse_changes(before)

    return function


def _gives_copies(name: str, methods: Collection[str]) -> bool:
    """True if the results of a method are the caller's own. The others give parts of the object,
    which refuse changes."""
    return name not in SPECIALS and not (name in _OF_A_MAPPING and "__getitem__" in methods)


def _reading(function: Callable[..., Any], *, copies: bool) -> Callable[..., Any]:
    def method(self: SharedObject, /, *args: Any, **kwargs: Any) -> Any:
        replica = self._replica
        try:  # as `Replica.read`, whose call would be a fifth of the time
            index = replica.position.index
        except ForkedError:
            index = None
        seen = replica.seen
        if seen[0] != index or monotonic() >= seen[2].due:
            result = replica.read(index, function, args, kwargs)
        elif type(result := function(seen[1], *args, **kwargs)) in IMMUTABLE:
            return result
        elif not (copies and type(result) in PLAIN):
            result = seen[3].lender.lend(result)
        return detached(result) if copies else result

    return method


def _writing(name: str, *, copies: bool) -> Callable[..., Any]:
    def method(self: SharedObject, /, *args: Any, **kwargs: Any) -> Any:
        result = self._replica.change("call", name, args, kwargs)
        return detached(result) if copies else result

    return method


def _foreign(name: str) -> Callable[..., Any]:
    def method(self: SharedObject, /, *args: Any, **kwargs: Any) -> Any:
        result = self._replica.change("call", name, args, kwargs, is_own=False)
        if _gives_copies(name, self._replica.record().methods):
            return detached(result)
        return iter(result) if name == "__iter__" else result

    return method


def proxy(replica: Replica, record: stored.Record, database: object) -> SharedObject:
    shared = replica.shared
    # Python looks for special methods in the class only.
    body: dict[str, Any] = {name: _foreign(name) for name in SPECIALS.intersection(record.methods)}
    if shared:
        for name in (methods := shared.reading | shared.writing):
            copies = _gives_copies(name, methods)
            if name in shared.reading:
                method = _reading(_function(shared, name), copies=copies)
            else:
                method = _writing(name, copies=copies)
            is_plain = inspect.isfunction(own := inspect.getattr_static(shared.kind, name))
            body[name] = functools.wraps(own, updated=())(method) if is_plain else method
        for name in shared.properties - shared.cached:
            body[name] = property(_reading(operator.attrgetter(name), copies=False))
        body["__doc__"] = shared.kind.__doc__
    made: SharedObject = type(replica.class_name, (SharedObject,), {**body, "__slots__": ()})(
        replica, database
    )
    return made


class Interface(NamedTuple):
    """The public names of a shared object."""

    name: str
    methods: frozenset[str]
    attributes: frozenset[str]
    #: Such as ``__len__``.
    specials: frozenset[str]
    marks: Marks


def interface(shared_object: Any) -> Interface:
    """Works without the object's class too."""
    if not issubclass(type(shared_object), SharedObject):
        raise TypeError(f"{shared_object!r:.80} did not come from db.share() or db.shared()")
    replica: Replica = shared_object._replica
    record, shared = replica.record(), replica.shared
    methods = {*record.methods, *(shared.reading | shared.writing if shared else ())}
    names = {
        *record.properties,
        *replica.current().view.attributes,
        *(shared.properties if shared else ()),
    }
    return Interface(
        stored.name_of(replica.path),
        frozenset(methods - SPECIALS),
        frozenset(names),
        frozenset(methods & SPECIALS),
        shared.marks() if shared else record.marks,
    )
