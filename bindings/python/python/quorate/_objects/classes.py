"""The decorators, and the description of a class that they make."""

from __future__ import annotations

import dataclasses
import dis
import enum
import functools
import hashlib
import inspect
import logging
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from types import CodeType, MemberDescriptorType
from typing import Any, NamedTuple, TypeVar, overload

from .._errors import ParameterError, UsageError
from .._functions import is_deferred
from . import values
from .exceptions import SCRIPTS
from .frozen import FROZEN, is_cache, refuse
from .pending import lazy_class
from .snapshots import ClassData

C = TypeVar("C", bound=type)
F = TypeVar("F", bound=Callable[..., Any])

#: Special methods that a shared object has if its class does. The first kind needs no mark.
_READING_SPECIALS = {"__len__", "__bool__", "__contains__", "__getitem__", "__iter__", "__str__"}
_WRITING_SPECIALS = {"__setitem__", "__delitem__", "__call__"}
SPECIALS = _READING_SPECIALS | _WRITING_SPECIALS

_PROPERTIES = (property, functools.cached_property)

#: The default of ``run_limit``, in seconds.
RUN_LIMIT = 5.0

_log = logging.getLogger("quorate")


class Origin(NamedTuple):
    """The place where a class is defined."""

    #: A script has the name under which it would be imported.
    module: str
    name: str
    is_script: bool

    def __str__(self) -> str:
        return f"{self.module}.{self.name}"


class Marks(NamedTuple):
    """The members with Pyro's decorators."""

    #: None if the class does not use ``expose``.
    exposed: list[str] | None
    oneway: list[str]


class SharedClass:
    """A class that is marked with ``@quorate.shared``."""

    def __init__(
        self, kind: type, name: str | None, pickles: bool, run_limit: float, local: Iterable[str]
    ) -> None:
        self.kind, self.pickles, self.run_limit = kind, pickles, run_limit
        self.name, self.is_named = name or kind.__name__, bool(name)
        self.origin = _origin(kind, name)
        bases = kind.__mro__[:-1]
        if any(base.__module__ == "builtins" for base in bases):
            raise TypeError(
                f"the shared class {self.name} cannot extend a built-in type. Keep the built-in "
                "value in an attribute instead"
            )
        members: dict[str, Any] = {}
        for base in reversed(bases):
            members.update(vars(base))
        self._members = members
        self.local = _local(bases, local)
        self.slots = {n: m for n, m in members.items() if type(m) is MemberDescriptorType}
        self.cached = {n for n, m in members.items() if isinstance(m, functools.cached_property)}
        public = {n: m for n, m in members.items() if not n.startswith("_") or n in SPECIALS}
        self.properties = {n for n, member in public.items() if isinstance(member, _PROPERTIES)}
        self._sort_data()
        self.reading: set[str] = set()
        self.writing: set[str] = set()
        for member_name, member in public.items():
            self._sort(member_name, member)
        self.code, details = _versions(bases, members, pickles, self.local)
        #: Equal on two nodes only if their classes have the same code. The first release's version
        #: was ``code``. Its leaders store no private attributes, so they must not know this one.
        self.version = f"{self.code}-{details}"
        #: The version and the origin, as a call names them.
        self.signature = f"{self.version}-{_digest(self.origin[:2])}"
        #: The attributes that the log has warned of.
        self.warned: set[str] = set()
        #: The class of the copy on which reading methods run.
        self.view = self._view()
        self._class_data = ClassData((self.view, *bases))
        self._lazy: dict[type, type] = {}

    def lazy(self, kind: type) -> type:
        """The subclass of ``kind`` or of ``view`` for an instance with pending attributes."""
        if kind not in self._lazy:
            self._lazy.setdefault(kind, lazy_class(kind, self.slots))
            self._note_class_data()
        return self._lazy[kind]

    def _note_class_data(self) -> None:
        self._class_data = ClassData((*self._lazy.values(), self.view, *self.kind.__mro__[:-1]))

    def _sort_data(self) -> None:
        """A change to a list of the class would stay in one process, so each object gets a copy."""
        self.containers: dict[str, Any] = {}
        #: These copies are stored only after a change.
        self.borrowed: list[str] = []
        for name, member in self._members.items():
            if name.isupper() or name.startswith("__") or not self.keeps(name):
                continue
            if type(member) in (list, dict, set) and not name.startswith("_"):
                self.containers[name] = member
            elif type(member) in FROZEN or dataclasses.is_dataclass(type(member)):
                self.borrowed.append(name)

    def _view(self) -> type:
        def assign(view: object, name: str, value: object) -> None:
            if name not in self.local:
                if not name.startswith("_"):
                    refuse()
                self.warn_of_reading(name)
            object.__setattr__(view, name, value)

        kind = self.kind
        body = {"__setattr__": assign, "__delattr__": refuse, "__module__": kind.__module__}
        view: type = type(kind)(kind.__name__, (kind,), body)
        view.__qualname__ = kind.__qualname__
        return view

    def _sort(self, name: str, member: Any) -> None:
        if isinstance(member, staticmethod | classmethod):
            self.reading.add(name)  # it cannot reach the attributes
        elif name in self.properties or not callable(member) or isinstance(member, type):
            return
        elif name in _READING_SPECIALS or getattr(member, "_quorate_reads", False):
            self.reading.add(name)
        elif is_deferred(member):
            raise TypeError(
                f"{self.name}.{name} is a coroutine or generator, so its body would run after the "
                "commit. Make it a plain method, or mark it with @quorate.reads"
            )
        else:
            self.writing.add(name)

    def keeps(self, name: str) -> bool:
        """True if an instance has a place for this stored attribute."""
        return name not in self.local and (name in self.slots or self.kind.__dictoffset__ != 0)

    def hides(self, name: str) -> bool:
        """True if the first release would drop this attribute from a record."""
        return name[:1] == "_" or name in self.cached

    @functools.cached_property
    def mentions(self) -> set[str]:
        """The names that the class defines or uses."""
        names = set(self._members)
        for base in self.kind.__mro__[:-1]:
            for function in _functions(base):
                names.update(_names_in(function.__code__))
        return names.union(self._members.get("__dataclass_fields__", ()))

    def shows(self, name: str) -> bool:
        """True if a public method or property reads this attribute and does not assign it."""
        for base in self.kind.__mro__[:-1]:
            for function in _functions(base):
                if function.__name__[:1] != "_" or function.__name__ in SPECIALS:
                    steps = dis.get_instructions(function)
                    assigns = any(s.opname == "STORE_ATTR" and s.argval == name for s in steps)
                    if not assigns and name in _names_in(function.__code__):
                        return True
        return False

    def marks(self) -> Marks:
        """Not kept, because ``expose`` may stand above ``@quorate.shared``."""

        def having(mark: str) -> list[str]:
            names = []
            for name, member in self._members.items():
                if isinstance(member, property):
                    member = member.fget or member.fset or member.fdel
                if getattr(getattr(member, "__func__", member), mark, None) is True:
                    names.append(name)
            return sorted(names)

        exposed = having("_pyroExposed")
        is_used = exposed or getattr(self.kind, "_pyroExposed", False)
        return Marks(exposed if is_used else None, having("_pyroOneway"))

    def warn(self, name: str, problem: str) -> None:
        """Logs once for each attribute."""
        if name not in self.warned:
            self.warned.add(name)
            _log.warning(
                "%s.%s %s. If that is intended, declare it with @quorate.shared(local=[%r])",
                *(self.name, name, problem, name),
            )

    def warn_of_reading(self, name: str) -> None:
        if name not in self.warned and not is_cache(name):
            self.warn(name, "was changed by a @quorate.reads method, so the change is not stored")

    def class_data(self) -> ClassData:
        """The class's own data as it is now. The program may change it between calls."""
        if self._class_data.changed():
            self._note_class_data()
        return self._class_data

    def refuse_changes(self, before: ClassData) -> None:
        """Undoes a method's changes of public attributes of the class, and raises."""
        refused = []
        for name in sorted(before.changed() - self.local):
            if name.startswith("__") or is_cache(name):
                continue
            if name.startswith("_"):
                self.warn(name, "is a class attribute, so changes to it are not stored")
            else:
                before.restore(name)
                refused.append(name)
        if refused:
            raise UsageError(
                f"nothing was changed: {self.name}.{refused[0]} is a class attribute, which is "
                "not shared between processes. Make it an instance attribute in __init__, or "
                f"declare it with @quorate.shared(local=[{refused[0]!r}])"
            )


def _origin(kind: type, name: str | None) -> Origin:
    module, is_script = kind.__module__, kind.__module__ in SCRIPTS
    if is_script:
        script = sys.modules.get(module)
        spec, path = getattr(script, "__spec__", None), getattr(script, "__file__", None)
        module = spec.name if spec else Path(path or "__main__").stem
    return Origin(module, name or kind.__qualname__, is_script)


def _local(bases: Iterable[type], declared: Iterable[str]) -> frozenset[str]:
    names = set(declared)
    for base in bases:
        mangled = [name for name in declared if name.startswith("__") and not name.endswith("__")]
        names.update(f"_{base.__name__.lstrip('_')}{name}" for name in mangled)
        if inherited := vars(base).get("__quorate_shared__"):
            names |= inherited.local
    return frozenset(names)


def _functions(base: type) -> Iterator[Any]:
    """The functions that a class defines itself, also inside descriptors and decorators."""
    for _, member in sorted(vars(base).items()):
        inner = [member.func if isinstance(member, functools.cached_property) else member]
        for one in (member.fget, member.fset, member.fdel) if type(member) is property else inner:
            if inspect.isroutine(one) and inspect.isfunction(function := inspect.unwrap(one)):
                yield function


def _names_in(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _names_in(constant)
        elif isinstance(constant, str):
            yield constant


def _enclosed(functions: list[Any]) -> list[Any]:
    """Adds the functions that these close over, as a decorator without ``wraps`` does."""
    found, seen = list(functions), set(functions)
    for function in found:
        for cell in function.__closure__ or ():
            with suppress(ValueError):  # the cell is still empty
                if inspect.isfunction(inner := cell.cell_contents) and inner not in seen:
                    seen.add(inner)
                    found.append(inner)
    return found


def _versions(
    bases: Iterable[type], members: dict[str, Any], pickles: bool, local: frozenset[str]
) -> tuple[str, str]:
    """The digest under which records keep the arguments of ``__init__``, which must not change, and
    a digest of the rest: overridden and special methods, and cached properties."""
    own = {
        name: member
        for name, member in members.items()
        if not name.startswith("__") or name == "__init__" or name in SPECIALS
    }
    functions = [function for base in bases for function in _functions(base)]
    return _digest((pickles, *sorted(own.items()))), _digest((local, _enclosed(functions)))


def _digest(described: Any) -> str:
    """Leaves out file names, line numbers and addresses, which differ between equal programs."""

    def text(part: Any) -> str:
        if isinstance(part, CodeType):
            return text((part.co_code, part.co_names, part.co_varnames, part.co_consts))
        if isinstance(part, property):
            return text((part.fget, part.fset, part.fdel))
        if isinstance(part, dict):
            return text(tuple(part.items()))
        if isinstance(part, tuple | list):
            return f"({','.join(map(text, part))})"
        if isinstance(part, frozenset | set):
            return text(tuple(sorted(map(text, part))))
        if inspect.isroutine(part) and inspect.isfunction(inner := inspect.unwrap(part)):
            named = tuple(sorted((inner.__kwdefaults__ or {}).items()))
            return text((inner.__code__, inner.__defaults__, named))
        return repr(part) if type(part) in values.IMMUTABLE else str(type(part).__name__)

    data = text(described).encode("utf-8", "surrogatepass")
    return hashlib.blake2b(data, digest_size=8).hexdigest()


_by_name: dict[str, tuple[SharedClass, ...]] = {}


def named(name: str) -> tuple[SharedClass, ...]:
    """This program's classes with that name: the newest of each origin, oldest first."""
    return _by_name.get(name, ())


def described(kind: object) -> SharedClass:
    found = vars(kind).get("__quorate_shared__") if isinstance(kind, type) else None
    if not isinstance(found, SharedClass):
        raise TypeError(f"{kind!r} is not a class that is marked with @quorate.shared")
    return found


@overload
def shared(kind: C, /) -> C: ...
@overload
def shared(
    *,
    name: str | None = ...,
    pickle: bool = ...,
    run_limit: float = ...,
    local: Iterable[str] = ...,
) -> Callable[[C], C]: ...
def shared(
    kind: type | None = None,
    /,
    *,
    name: str | None = None,
    pickle: bool = False,
    run_limit: float = RUN_LIMIT,
    local: Iterable[str] = (),
) -> Any:
    """Marks a class whose objects ``Database.share`` keeps in the database.

    ``name`` is the name by which nodes recognise the class, by default its own. With ``pickle``,
    values of any type are stored, and this application runs any code that a stored pickle refers
    to. A writing method that takes more than ``run_limit`` seconds on the leader changes nothing.
    ``local`` names the attributes that are not stored; each process gets them from ``__init__``.
    """
    if not 0 < run_limit <= 3600:
        raise ParameterError(f"run_limit must be above 0 and at most 3600 seconds, not {run_limit}")

    if name is not None and not name.isprintable():
        raise ParameterError(f"the name {name!r} has characters that cannot be printed")

    names = [local] if isinstance(local, str) else list(local)
    if not all(isinstance(one, str) and one.isidentifier() for one in names):
        raise ParameterError(
            f'local must be a list of attribute names such as ["_cache"], not {names!r}'
        )

    def mark(kind: type) -> type:
        if not isinstance(kind, type):
            raise TypeError(f"@quorate.shared must be applied to a class, not {kind!r}")
        made = SharedClass(kind, name, bool(pickle), run_limit, names)
        kind.__quorate_shared__ = made  # type: ignore[attr-defined]
        _by_name[made.name] = *(one for one in named(made.name) if one.origin != made.origin), made
        return kind

    return mark if kind is None else mark(kind)


def reads(method: F) -> F:
    """Marks a read-only method of a shared class. It runs locally, on this node's data."""
    marked: Any = method
    if not isinstance(marked, _PROPERTIES):  # these are reading anyway
        marked._quorate_reads = True
    return method


@overload
def value(kind: C, /) -> C: ...
@overload
def value(*, name: str) -> Callable[[C], C]: ...
def value(kind: type | None = None, /, *, name: str | None = None) -> Any:
    """Marks a dataclass or enum whose values shared objects may hold, accept and return.

    Stored values carry ``name``, by default the name of the class.
    """

    def mark(kind: type) -> type:
        is_class = isinstance(kind, type)
        if not is_class or not (dataclasses.is_dataclass(kind) or issubclass(kind, enum.Enum)):
            raise TypeError(
                "@quorate.value must be applied to an enum or placed above @dataclass, but got "
                f"{kind!r}"
            )
        values.register(kind, name or kind.__name__)
        return kind

    return mark if kind is None else mark(kind)
