"""Values as they are stored and sent: JSON, with tags for the types that JSON lacks.

A tagged value is ``{"$": tag, "v": content}``. This is a stored format: tags may be added, and none
may change. Decoding imports nothing, and unpickles only if the reader's own class asks for it.
"""

from __future__ import annotations

import base64
import dataclasses
import enum
import functools
import json
import logging
import math
import pickle
import threading
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from types import NoneType
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

from .._errors import EncodingError
from .frozen import PLAIN, FrozenList, FrozenSet, is_cache, rebuild
from .tools import is_tool

#: Keeps cycles and hostile input far from the recursion limit.
DEPTH_MAX = 100

#: Holds the fields of a dataclass that only a newer program declares, to write them back.
_NEWER = "_quorate_newer_fields"

#: Among the stored fields of a dataclass: its other attributes. The first release takes them for a
#: field of a newer program, and writes them back.
_OTHERS = "\tattributes"

#: Subclasses of ``list`` that this package hands out. They are stored as plain lists.
LISTS: set[type] = {FrozenList}

_by_name: dict[str, type] = {}
_names: dict[type, str] = {}
_warned: set[tuple[type, str]] = set()


class _Thread(threading.local):
    is_in_trial = False


_this_thread = _Thread()


def register(kind: type, name: str) -> None:
    """Lets instances of a dataclass, or members of an enum, be values."""
    other = _by_name.get(name, kind)
    if other.__module__ != kind.__module__:
        logging.getLogger("quorate").warning(
            "stored values named %r are now read as %r instead of %r. If these are different "
            "types, rename one with @quorate.value(name=...)",
            name,
            kind,
            other,
        )
    _by_name[name] = kind
    _names[kind] = name


def registered() -> int:
    """A number that grows with each new class."""
    return len(_names)


def is_registered(kind: type) -> bool:
    return kind in _names


@dataclasses.dataclass(frozen=True)
class UnknownValue:
    """A value that this application cannot rebuild: a pickle, or a value of a class that it has not
    registered. It is written back unchanged. A dataclass's fields are readable as attributes."""

    tag: str
    content: Any

    def __getattr__(self, name: str) -> Any:
        if name != "tag" and self.tag == "dataclass" and name in self.content[1]:
            return self.content[1][name]
        raise AttributeError(name)

    def __hash__(self) -> int:
        return hash((self.tag, repr(self.content)))


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _datetime_text(value: datetime) -> Any:
    zone = value.tzinfo.key if isinstance(value.tzinfo, ZoneInfo) else None
    return [value.isoformat(), zone, value.fold] if zone else value.isoformat()


def _datetime_of(content: Any) -> datetime:
    if isinstance(content, str):
        return datetime.fromisoformat(content)
    text, zone, fold = content
    moment = datetime.fromisoformat(text)
    try:
        return moment.replace(tzinfo=ZoneInfo(zone), fold=fold)
    except LookupError:  # this machine lacks the zone, and the offset names the same moment
        return moment


#: By type: the tag, the function that gives the content, and its inverse.
_LEAVES: dict[type, tuple[str, Callable[[Any], Any], Callable[[Any], Any]]] = {
    bytes: ("bytes", _base64, base64.b64decode),
    int: ("int", hex, lambda text: int(text, 16)),
    float: ("float", repr, float),
    datetime: ("datetime", _datetime_text, _datetime_of),
    date: ("date", date.isoformat, date.fromisoformat),
    time: ("time", time.isoformat, time.fromisoformat),
    timedelta: (
        "timedelta",
        lambda v: [v.days, v.seconds, v.microseconds],
        lambda c: timedelta(*c),
    ),
    Decimal: ("decimal", str, Decimal),
    UUID: ("uuid", str, UUID),
}
_SEQUENCES: dict[type, str] = {tuple: "tuple", set: "set", FrozenSet: "set", frozenset: "frozenset"}

#: The ``default_factory`` of a stored ``defaultdict``, by its stored name.
_FACTORIES: dict[str | None, Any] = {None: None} | {
    kind.__name__: kind
    for kind in (bool, int, float, str, bytes, list, tuple, set, dict, Decimal)
    + (deque, Counter, OrderedDict)
}

#: Callers cannot change values of these types, so they need no copy.
IMMUTABLE = frozenset({NoneType, bool, str, *_LEAVES})


def _plain(value: Any, pickles: bool, room: int) -> Any:
    """The value in JSON's own types."""
    kind = type(value)
    if kind is str or kind is bool or value is None:
        return value
    # Python refuses very long integers in decimal, and other languages all above 64 bits.
    if (kind is int and value.bit_length() <= 64) or (kind is float and math.isfinite(value)):
        return value
    if room == 0:
        raise EncodingError(f"a value contains itself, or has more than {DEPTH_MAX} levels")
    room -= 1
    if kind is list or kind in LISTS:
        return [item if type(item) is str else _plain(item, pickles, room) for item in value]
    if kind is dict or PLAIN.get(kind) is dict:
        plain = {}
        for key, item in value.items():
            if type(key) is not str or key == "$":
                pairs = [[_plain(part, pickles, room) for part in pair] for pair in value.items()]
                return {"$": "dict", "v": pairs}
            plain[key] = item if type(item) is str else _plain(item, pickles, room)
        return plain
    if kind in _SEQUENCES:
        return {"$": _SEQUENCES[kind], "v": [_plain(item, pickles, room) for item in value]}
    if kind in _LEAVES:
        tag, content_of, _ = _LEAVES[kind]
        return {"$": tag, "v": content_of(value)}
    tag, content = _instance(value, pickles)
    # The two levels of the content belong to the format, not to the value.
    return {"$": tag, "v": _plain(content, pickles, room + 2)}


def _instance(value: Any, pickles: bool) -> tuple[str, Any]:
    kind = value.__class__  # also of a frozen dataclass
    if kind is UnknownValue:
        return value.tag, value.content
    if kind in _names and isinstance(value, enum.Enum):
        return "enum", [_names[kind], value.value]
    if kind in _names:
        fields = {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
        if others := _others(value, fields, pickles):
            fields[_OTHERS] = others
        return "dataclass", [_names[kind], {**fields, **getattr(value, _NEWER, {})}]
    if not pickles:
        if found := _collection(value):
            return found
        is_fit = dataclasses.is_dataclass(value) or issubclass(kind, enum.Enum)
        advice = ("Mark its class with @quorate.value") if is_fit else "Use plain types"
        if PLAIN.get(kind) is defaultdict:
            advice = "Use a built-in type as its default_factory"
        raise EncodingError(
            f"a value of type {kind.__qualname__} cannot be stored. {advice}, or declare the "
            "object's class with @quorate.shared(pickle=True)"
        )
    try:
        return "pickle", _base64(pickle.dumps(value, 5))
    except Exception as error:
        raise EncodingError(f"a {kind.__qualname__} cannot be pickled: {error}") from error


def _others(value: Any, fields: dict[str, Any], pickles: bool) -> dict[str, Any]:
    """The attributes of a dataclass that are no fields. The first release dropped them all, so one
    that cannot be stored is no error."""
    kind, others = value.__class__, {}
    for name, item in getattr(value, "__dict__", fields).items():
        if name in fields or name == _NEWER or name.startswith("__"):
            continue
        if isinstance(getattr(kind, name, None), functools.cached_property):
            continue
        if name[:1] == "_" and is_cache(name):
            flaw = "is a cache that would go stale"
        elif _this_thread.is_in_trial or _fits(item, pickles):
            others[name] = item
            continue
        else:
            flaw = "cannot be serialised"
        if (kind, name) not in _warned and not is_tool(item):
            _warned.add((kind, name))
            logging.getLogger("quorate").warning(
                "%s.%s is not a field and %s, so it is not stored. Make it a field or a property",
                *(kind.__qualname__, name, flaw),
            )
    return others


def _fits(value: Any, pickles: bool) -> bool:
    """Trials do not nest: references to a parent would make their number grow exponentially."""
    _this_thread.is_in_trial = True
    try:
        _plain(value, pickles, DEPTH_MAX)
    except (EncodingError, RecursionError):
        return False
    finally:
        _this_thread.is_in_trial = False
    return True


def _collection(value: Any) -> tuple[str, Any] | None:
    """A class with pickles stores these types as pickles, which the first release can read."""
    plain = PLAIN.get(type(value))
    if plain is deque:
        return "deque", [value.maxlen, *value]
    if plain is OrderedDict or plain is Counter:
        return plain.__name__.lower(), [dict(value)]
    if plain is defaultdict:
        for name, factory in _FACTORIES.items():
            if factory is value.default_factory:
                return "defaultdict", [name, dict(value)]
    return None


def without_custom_factory(value: defaultdict[Any, Any]) -> defaultdict[Any, Any]:
    is_known = any(factory is value.default_factory for factory in _FACTORIES.values())
    return value if is_known else defaultdict(None, value)


def _dataclass_of(content: Any) -> Any:
    name, stored = content
    kind = _by_name.get(name)
    if kind is None or not dataclasses.is_dataclass(kind):
        return UnknownValue("dataclass", [name, dict(stored)])
    # Another version of the class may have a field or a property in place of such an attribute.
    others = stored.pop(_OTHERS, {})
    state = {n: it for n, it in others.items() if not isinstance(getattr(kind, n, None), property)}
    for field in dataclasses.fields(kind):
        if field.name in stored:
            state[field.name] = stored.pop(field.name)
        elif field.name in state:
            continue
        elif field.default_factory is not dataclasses.MISSING:
            state[field.name] = field.default_factory()
        elif field.default is not dataclasses.MISSING:
            state[field.name] = field.default
        else:
            raise EncodingError(
                f"a stored {name} has no value for the field {field.name}. Add a default to the "
                "field"
            )
    return rebuild(kind, {**state, _NEWER: stored} if stored else state)


def _member_of(content: Any) -> Any:
    name, value = content
    kind = _by_name.get(name)
    if kind is not None and issubclass(kind, enum.Enum):
        try:
            return kind(value)
        except ValueError:
            pass  # a member of a newer program
    return UnknownValue("enum", content)


def _decoder(pickles: bool) -> json.JSONDecoder:
    makers: dict[str, Callable[[Any], Any]] = {tag: make for tag, _, make in _LEAVES.values()}
    makers |= {"tuple": tuple, "set": set, "frozenset": frozenset, "dict": dict}
    makers |= {"dataclass": _dataclass_of, "enum": _member_of}
    makers |= {
        "deque": lambda content: deque(content[1:], content[0]),
        "ordereddict": lambda content: OrderedDict(content[0]),
        "counter": lambda content: Counter(dict(content[0])),
        "defaultdict": lambda content: defaultdict(_FACTORIES[content[0]], content[1]),
    }
    if pickles:
        makers["pickle"] = lambda text: pickle.loads(base64.b64decode(text))

    def untag(plain: dict[str, Any]) -> Any:
        if "$" not in plain:
            return plain
        tag, content = plain["$"], plain["v"]
        return makers[tag](content) if tag in makers else UnknownValue(tag, content)

    return json.JSONDecoder(object_hook=untag)


_DECODERS = (_decoder(False).raw_decode, _decoder(True).raw_decode)
_ENCODER = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":")).encode


def encode(value: Any, pickles: bool = False) -> bytes:
    """Raises ``EncodingError`` for a value that has no stored form."""
    if value is None:  # the result of most writing methods
        return b"null"
    try:
        return _ENCODER(_plain(value, pickles, DEPTH_MAX)).encode("utf-8", "surrogatepass")
    except RecursionError:  # dataclasses that refer to each other
        raise EncodingError("a value contains itself, or has too many levels") from None


def decode(data: bytes, pickles: bool = False) -> Any:
    """Raises ``EncodingError`` for bytes that ``encode`` did not make."""
    try:
        text = data.decode("utf-8", "surrogatepass")
        value, end = _DECODERS[pickles](text)
    except EncodingError:
        raise
    except Exception as error:
        raise EncodingError(f"a stored value cannot be read: {error!r:.200}") from error
    if end != len(text):
        raise EncodingError("a stored value is followed by other data")
    return value
