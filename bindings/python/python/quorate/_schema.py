"""Schemas from text, dataclasses and pydantic models, and records to and from such classes."""

from __future__ import annotations

import contextlib
import dataclasses
import itertools
import logging
import os
import re
import weakref
from collections.abc import Callable, Iterable, Iterator
from datetime import date, time, timedelta
from enum import Enum
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from types import UnionType
from typing import (
    Annotated,  # noqa: F401 (for the examples)
    Any,
    TypeVar,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)

from . import _classes, _indexes, _native, _times
from ._classes import Kind, Member
from ._errors import Error, OpenError, ParameterError, SchemaError
from ._native import Dictionary, Handle, Row

T = TypeVar("T")

#: The classes from which a schema was made. Beside a schema in text, a class's types do not tell
#: how its values are stored: a ``Decimal`` may be a double there, and a dict a struct.
_DECLARED: weakref.WeakSet[type] = weakref.WeakSet()

#: The schemas that were made of classes. One with two types of one name has what releases before
#: 0.3 made of the same classes, and the names that this lacks.
_MERGED = weakref.WeakKeyDictionary[Dictionary, tuple[Dictionary | None, list[str]]]()

#: A schema gives the defaults of these types as numbers.
_TIMES: dict[str | None, Callable[[Any], int]] = {
    "date": _times.days_of_date,
    "time": _times.ns_of_time,
    "datetime": _times.ns_of_datetime,
}

_log = logging.getLogger("quorate")


def schema(name: str, *classes: type, drop: Iterable[str] = ()) -> Dictionary:
    """A database's schema, with one class for each of these dataclasses or pydantic models.

    ``int`` is ``signed<8>``; choose another type with ``Annotated[int, "unsigned<4>"]``.
    ``X | None`` may be None, ``list[X]`` is a vector, an ``Enum`` with whole numbers is an enum. A
    dataclass that is among ``classes`` is a reference to its record, another one is a struct.
    ``IPv4Address`` is ``unsigned<4>``; ``IPv6Address``, or a union of both, is ``varbinary<16>``.
    ``UUID``, ``Decimal``, ``StrEnum`` and ``dict`` are stored as text. With
    ``Annotated[Decimal, "decimal"]`` and ``Annotated[UUID, "uuid"]`` indexes and SQL know them too.

    An ``Index`` attribute declares an index. ``__indexes__`` declares any index, ``expires`` and
    ``keep`` as schema text does:

    >>> from dataclasses import dataclass
    >>> @dataclass
    ... class Airport:
    ...     icao: str
    ...     flights: Annotated[int, "unsigned<4>"] = 0
    ...     __indexes__ = ["unique tree<icao> by_icao"]
    >>> print(schema("airports", Airport).text)
    declare database airports;
    class Airport {
        string icao;
        unsigned<4> flights = 0;
        unique tree<icao> by_icao;
        list;
    };

    A dataclass lists former names in ``__was__``, the newest first, and dropped fields in
    ``__drop__``; an ``Enum`` does the same for its members. ``drop`` lists dropped classes. These
    declarations must stay in the application, because the stored data keeps the original names.

    >>> @dataclass
    ... class Airport:
    ...     title: str
    ...     __was__ = {"Airport": "Aerodrome", "title": ["label", "name"]}
    ...     __drop__ = ["note"]
    >>> print(schema("airports", Airport, drop=["Runway"]).text)
    declare database airports;
    class Airport was Aerodrome {
        string title was label was name;
        drop field note;
        list;
    };
    drop class Runway;
    """
    dropped = [f"drop class {it};" for it in drop]

    def write(types: _Types) -> Dictionary:
        text = [_declare(cls, cls.__name__, types) for cls in classes]
        return Dictionary("\n".join([f"declare database {name};", *types.texts(), *text, *dropped]))

    for cls in classes:
        _warn_of_lost_rules(cls)
        _warn_of_lost_unique(cls)
    made = write(types := _Types(classes, may_merge=False))
    _MERGED[made] = None, []
    if types.qualified:
        with contextlib.suppress(Error):
            _MERGED[made] = write(_Types(classes, may_merge=True)), types.qualified
    return made


class _Types:
    """The enums and structs of a schema, each under a name of its own. With ``may_merge`` the
    first type of a name stands for all, as in releases before 0.3."""

    def __init__(self, classes: tuple[type, ...], *, may_merge: bool) -> None:
        self.classes = classes
        #: The names of the types whose own name was taken.
        self.qualified: list[str] = []
        self._may_merge = may_merge
        self._names: dict[type, str] = {}
        self._texts: dict[str, str] = {}

    def texts(self) -> list[str]:
        return [*self._texts.values()]

    def name_of(self, cls: type) -> str:
        """Declares the type at its first use."""
        if cls not in self._names:
            self._names[cls] = self._declare(cls)
        return self._names[cls]

    def _declare(self, cls: type) -> str:
        own = cls.__name__
        if self._may_merge and own in self._texts:
            return own

        def takes(name: str) -> bool:
            text = _enum(cls, name) if issubclass(cls, Enum) else _declare(cls, name, self)
            return self._texts.setdefault(name, text) == text

        inner = cls.__qualname__.rpartition("<locals>.")[2].replace(".", "_")
        numbered = (f"{own}_{number}" for number in itertools.count(2))
        in_module = f"{cls.__module__.rpartition('.')[2].strip('_')}_{inner}"
        name = next(it for it in itertools.chain([own, inner, in_module], numbered) if takes(it))
        self.qualified += [name] * (name != own)
        return name


def use(dictionary: Dictionary, attempt: Callable[[Dictionary], T]) -> T:
    """Makes a call with the form of a schema that fits the database. Every call that takes a
    schema goes through here, since an earlier release may have merged two of its types.

    If the schema does not fit, ``attempt`` must change nothing, and raise an error whose ``_cause``
    is "schema"."""
    merged, names = _MERGED.get(dictionary, (None, []))
    try:
        return attempt(dictionary)
    except Error as error:
        if error._cause != "schema" or merged is None:
            raise
        refusal = error
    try:
        result = attempt(merged)
    except Error as error:
        if error._cause != "schema":
            raise
        raise refusal from None
    _log.warning(
        "the database has no type %s, because an earlier release took it for another type of its "
        "name, so some of its values cannot be stored. Rename the type, and move its values to a "
        "new field",
        ", ".join(names),
    )
    return result


def open_with(dictionary: Dictionary, opens: Callable[[Dictionary], T]) -> T:
    """``use`` for a call that converts the records, with the usual remedy if they do not fit."""
    try:
        return use(dictionary, opens)
    except OpenError as error:
        if error._cause == "schema" and dictionary in _MERGED:
            error.add_note(
                "If a new field has a default_factory, declare it as `X | None`, or give it a "
                "constant default"
            )
        raise


def _warn_of_lost_rules(cls: type) -> None:
    def rules(of: type) -> set[str]:
        found = (re.match(r"\s*(expires|keep)\b", it) for it in getattr(of, "__indexes__", ()))
        return {it[1] for it in found if it}

    for base in cls.__mro__[1:]:
        if lost := rules(base) - rules(cls):
            _log.warning(
                "%s lacks the rule `%s` of %s, because its own __indexes__ replaces the base's. To "
                "keep the rule, begin the list with *%s.__indexes__",
                *(cls.__name__, min(lost), base.__name__, base.__name__),
            )
            return


def _warn_of_lost_unique(cls: type) -> None:
    """SQLModel's ``Field(unique=True)`` declares no index here."""
    texts = [
        *getattr(cls, "__indexes__", ()),
        *(it.declaration() for it in _indexes.declared_in(cls)),
    ]
    for name, field in getattr(cls, "model_fields", {}).items():
        is_unique = any(getattr(it, "unique", None) is True for it in [field, *field.metadata])
        index = re.compile(rf"unique\b.*<\s*{name}\b[^,]*>")
        if is_unique and not any(map(index.search, texts)):
            _log.warning(
                "%s.%s is not unique, because Field(unique=True) declares no index. Add "
                'by_%s = quorate.Index("%s", unique=True)',
                *(cls.__name__, name, name, name),
            )


def read(given: str | Dictionary | os.PathLike[str]) -> Dictionary:
    """The ``Dictionary`` for a schema given as text or as the path to a file."""
    if isinstance(given, Dictionary):
        return given
    if isinstance(given, os.PathLike):
        return Dictionary._of_file(text_of(given), os.fspath(given))
    if not isinstance(given, str):
        raise TypeError(
            "schema must be schema text, a Path or the result of quorate.schema(...), not "
            f"{given!r}"
        )
    try:
        return Dictionary(given)
    except SchemaError as error:
        if not set("{;\n") & set(given):
            error.args = (f"{error}\nto read the schema from a file, pass Path({given!r})",)
        raise


def text_of(file: os.PathLike[str]) -> str:
    """The text of a schema's file."""
    try:
        return Path(file).read_text("utf-8-sig")  # some editors write a byte order mark
    except UnicodeDecodeError as error:
        raise ParameterError(f"{os.fspath(file)} is not valid UTF-8: {error}") from error


def expect(database: _native.Database, program: Dictionary | None) -> None:
    """Closes a worker's or guest's database unless the program's schema fits it."""

    def check(schema: Dictionary) -> None:
        if misfit := database.admit(schema):
            error = OpenError(
                f"the database was not opened: {misfit}. Run `quorate schema apply` first, or "
                "correct the application's schema"
            )
            error._cause = "schema"
            raise error

    try:
        if program is not None:
            use(program, check)
    except BaseException:
        database.close()
        raise


def fields(record: Any) -> dict[str, Any]:
    """The fields of an object of a dataclass or pydantic model, for ``insert(**fields(record))``
    and ``update``."""
    cls = record.__class__
    if cls in _DECLARED or _classes.is_model(cls):
        values = {it.name: _converted(record, it) for it in _classes.members(cls).values()}
    else:
        values = {field.name: getattr(record, field.name) for field in dataclasses.fields(record)}
    return {name: _stored(it) for name, it in values.items() if it is not _classes.DEFAULT}


def _converted(record: Any, member: Member) -> Any:
    """A program that spells a type in the schema's words gives its values as they are stored."""
    name, kind, _ = member
    value, inner = getattr(record, name), kind
    while inner.item is not None and inner.store is None:
        inner = inner.item
    if kind.text == "autoid" and value is None:
        return _classes.DEFAULT
    if kind.is_spelled or inner.store is None:
        return value
    return _classes.stored(kind, value, f"{record.__class__.__name__}.{name}")


def record(cls: type[T], row: Row) -> T:
    """An object of a dataclass or pydantic model with the values of a row. References stay
    handles."""
    if _classes.is_model(cls):
        return _classes.copy_of(cls, row)
    hints = get_type_hints(cls)

    def load(name: str) -> Any:
        kind = _classes.members(cls)[name].kind if cls in _DECLARED else None
        if kind is None or kind.is_spelled and kind.base is not str:
            return _loaded(hints[name], row[name])
        return _classes.loaded(kind, row[name], f"{cls.__name__}.{name}", _nested)

    return cls(**{name: load(name) for name in _names(cls)})


def _nested(cls: type, value: Any) -> Any:
    return value if isinstance(value, Handle) else record(cls, value)


def _names(cls: type) -> Iterator[str]:
    return (field.name for field in dataclasses.fields(cls) if field.init)


def _declare(cls: type, name: str, types: _Types) -> str:
    lines, is_class = [], cls in types.classes
    for member in _classes.members(cls).values():
        kind = _type(member.kind, types)
        is_nullable = member.kind.is_nullable and not kind.startswith(("ref<", "autoid"))
        prefix = "nullable " if is_nullable else ""
        lines.append(f"{prefix}{kind} {_named(cls, member.name)}{_default(cls, member)};")
        # `schema apply` could not tell it from an int otherwise.
        lines[-1] += " // timedelta" if member.kind.base is timedelta else ""
    lines += [f"drop field {dropped};" for dropped in getattr(cls, "__drop__", ())]
    if is_class:
        lines += [f"{index.rstrip(';')};" for index in getattr(cls, "__indexes__", ())]
        lines += [f"{index.declaration()};" for index in _indexes.declared_in(cls)]
        lines.append("list;")
    _DECLARED.add(cls)
    what = "class" if is_class else "struct"
    return "\n    ".join([f"{what} {_named(cls, cls.__name__, name)} {{", *lines]) + "\n};"


def _named(cls: type, name: str, in_schema: str | None = None) -> str:
    """A name followed by its former names, in schema syntax."""
    former = getattr(cls, "__was__", {}).get(name, ())
    return " was ".join([in_schema or name, *([former] if isinstance(former, str) else former)])


def _type(kind: Kind, types: _Types) -> str:
    """A type in schema syntax."""
    if kind.text is not None:
        return kind.text
    if kind.item is not None:
        return f"vector<{_type(kind.item, types)}>"
    return f"ref<{kind.base.__name__}>" if kind.base in types.classes else types.name_of(kind.base)


def _enum(cls: type[Enum], name: str) -> str:
    members = [f"{_named(cls, member.name)} = {member.value}" for member in cls]
    members += [f"drop member {dropped}" for dropped in getattr(cls, "__drop__", ())]
    return f"enum {_named(cls, cls.__name__, name)} {{ {', '.join(members)} }};"


def _default(cls: type, member: Member) -> str:
    name, kind, value = member
    is_empty = isinstance(value, list | tuple | set | frozenset | bytes) and not value
    if value is dataclasses.MISSING or value is None or is_empty:
        return ""
    if isinstance(value, Enum) and (kind.text is None or kind.load != kind.base):
        return f" = {value.name}"
    is_text = kind.text == "string" and not (kind.is_spelled and isinstance(value, str))
    if is_text or kind.text in _classes.TEXT_TYPES or kind.base is timedelta:
        value = _classes.stored(kind, value, f"{cls.__name__}.{name}")
    if kind.text in _TIMES and isinstance(value, date | time):
        value = _TIMES[kind.text](value)
    if isinstance(value, bool):
        return f" = {str(value).lower()}"
    if isinstance(value, int | float):
        return f" = {value!r}"
    if isinstance(value, str) and value.isprintable():
        escaped = value.replace("\\", "\\\\").replace('"', '\\"')
        return f' = "{escaped}"'
    raise ParameterError(
        f"the default {value!r} of {cls.__name__}.{name} cannot be written in a schema. Use a "
        "default_factory instead"
    )


def _stored(value: Any) -> Any:
    if isinstance(value, Enum):
        return value.name
    if _classes.is_class(value.__class__):
        return fields(value)
    if isinstance(value, list | tuple):
        return [_stored(item) for item in value]
    return value


def _loaded(hint: Any, value: Any) -> Any:
    args = get_args(hint)
    if value is None:
        return None
    if get_origin(hint) in (Union, UnionType):
        return _loaded(next(arg for arg in args if arg is not type(None)), value)
    if hint in (IPv4Address, IPv6Address):
        return ip_address(value)
    if isinstance(value, tuple):
        return get_origin(hint)(_loaded(args[0], item) for item in value)
    if isinstance(hint, type) and issubclass(hint, Enum):
        return hint[value]
    if isinstance(value, dict):
        hints = get_type_hints(hint)
        return hint(**{name: _loaded(hints[name], value[name]) for name in _names(hint)})
    return value
