"""The fields of a dataclass or pydantic model, and how the values of each are stored."""

from __future__ import annotations

import copy
import dataclasses
import json
import logging
import re
import types
from collections.abc import Callable, Mapping, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import lru_cache, partial
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import (
    Annotated,
    Any,
    Literal,
    NamedTuple,
    TypeVar,
    Union,
    cast,
    get_args,
    get_origin,
    get_type_hints,
    is_typeddict,
)
from uuid import UUID

from . import _extra_kinds
from ._errors import Error, FieldError, FieldTypeError, ParameterError, SchemaError
from ._native import Dictionary, Handle

T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Any])

_PLAIN = {
    bool: "boolean",
    int: "signed<8>",
    float: "double",
    str: "string",
    bytes: "binary",
    date: "date",
    time: "time",
    datetime: "datetime",
}
_ADDRESSES = {IPv4Address: "unsigned<4>", IPv6Address: "varbinary<16>"}
_UNIONS = (Union, types.UnionType)
#: The schema's types that are text with a meaning.
TEXT_TYPES = ("uuid", "decimal")
#: One word, or a type with arguments, however it goes on: a slip in it must not pass for prose.
_TYPE_LIKE = re.compile(r"\s*(((nullable|optional)\s+)?[\w`]+\s*$|(\w+\s+)?\w+(<|\s+<.*>\s*$))")


class _Default(Enum):
    DEFAULT = "DEFAULT"

    def __repr__(self) -> str:
        return "quorate.DEFAULT"


DEFAULT: Any = _Default.DEFAULT
"""The default of a field that the database fills in, such as an autoid."""


class Kind(NamedTuple):
    """A field's type."""

    #: The type in Python, without ``None``, ``Annotated``, ``NewType`` and ``Literal``.
    base: Any
    #: The type in a schema. It is None where that depends on the schema's other classes.
    text: str | None = None
    is_nullable: bool = False
    #: Convert one value that is not None, if it has another form in the database.
    store: Callable[[Any], Any] | None = None
    load: Callable[[Any], Any] | None = None
    #: The type of a list's items.
    item: Kind | None = None
    #: The program has given the type in the schema, or that of the items.
    is_spelled: bool = False

    @property
    def is_plain(self) -> bool:
        """True if a row shows the value as the database gives it."""
        return self.load is None and self.item is None and not is_class(self.base)


class Member(NamedTuple):
    """A field."""

    name: str
    kind: Kind
    #: ``dataclasses.MISSING`` if there is none that a schema could hold.
    default: Any


def cached(function: F) -> F:
    """Keeps a function's results for each class. It has a limit, since tests make many classes."""
    return cast(F, lru_cache(maxsize=4096)(function))


def is_model(cls: Any) -> bool:
    return isinstance(cls, type) and hasattr(cls, "model_construct")


def is_class(cls: Any) -> bool:
    return isinstance(cls, type) and (dataclasses.is_dataclass(cls) or is_model(cls))


@cached
def members(cls: Any) -> dict[str, Member]:
    """The fields of a class by their names."""
    name = getattr(cls, "__name__", repr(cls))
    if not is_class(cls):
        raise ParameterError(f"{name} must be a dataclass or a pydantic model")
    try:
        found = _of_model(cls) if is_model(cls) else _of_dataclass(cls)
    except NameError as error:
        raise ParameterError(
            f"cannot resolve the type annotations of {name}: {error}. Define those types at the "
            "top level of its module"
        ) from error
    return {
        field: Member(field, kind_of(hint, f"{name}.{field}"), default)
        for field, hint, default in found
    }


def _of_dataclass(cls: Any) -> list[tuple[str, Any, Any]]:
    hints = get_type_hints(cls, include_extras=True)
    return [(it.name, hints[it.name], _default(it)) for it in dataclasses.fields(cls)]


def _of_model(cls: Any) -> list[tuple[str, Any, Any]]:
    cls.model_rebuild()  # a class that it names may have come later
    annotated: Any = Annotated
    return [
        (name, annotated[it.annotation, None, *it.metadata], _default(it))
        for name, it in cls.model_fields.items()
    ]


def _default(field: Any) -> Any:
    """The default of a field of a dataclass or of pydantic."""
    if hasattr(field.default, "default_factory"):  # pydantic's `Field` in a dataclass
        return _default(field.default)
    is_undefined = type(field.default).__name__ == "PydanticUndefinedType"
    return dataclasses.MISSING if is_undefined or field.default is DEFAULT else field.default


def kind_of(hint: Any, place: str, text: str | None = None) -> Kind:
    """``text`` is the type in the schema, if the program has chosen one."""
    origin, args = get_origin(hint), get_args(hint)
    if origin is Annotated:
        return kind_of(args[0], place, text or next(map(str, filter(_is_text, args[1:])), None))
    if hasattr(hint, "__supertype__"):
        return kind_of(hint.__supertype__, place, text)
    if text is None and _extra_kinds.name_in_pydantic(hint) == "JsonValue":
        return Kind(dict, "string", True, _extra_kinds.of_json_value, json.loads)
    if type(hint).__name__ == "TypeAliasType":
        return kind_of(hint.__value__, place, text)
    if origin in _UNIONS and type(None) in args:
        union: Any = Union
        rest = union[tuple(arg for arg in args if arg is not type(None))]
        return kind_of(rest, place, text)._replace(is_nullable=True)
    if text is None:
        return _unwrapped(hint, place, None)
    try:
        kind = _unwrapped(hint, place, text)
    except ParameterError:
        kind = Kind(hint)
    return kind._replace(text=text, is_nullable=False, is_spelled=True)


def _is_text(note: object) -> bool:
    """True for a type in schema syntax. Other notes are prose, or other libraries'."""
    module = type(note).__module__
    is_foreign = module.startswith(("pydantic", "annotated_types", "fastapi"))
    if not isinstance(note, str):
        return "__str__" in vars(type(note)) and not is_foreign
    if _TYPE_LIKE.match(note):
        return True
    try:  # C's spellings have several words
        return bool(Dictionary(f"declare database d; class C {{ {note} f; }};"))
    except SchemaError:
        return False


def _unwrapped(hint: Any, place: str, text: str | None) -> Kind:
    origin, args = get_origin(hint), get_args(hint)
    is_text = text is None or text.startswith(("string", "char", *TEXT_TYPES))
    if origin in _UNIONS and {*args} == {*_ADDRESSES}:
        return Kind(hint, _ADDRESSES[IPv6Address], load=ip_address)
    if origin is Literal:
        return _choice(hint, place, text)
    if origin in (list, tuple, Sequence) and args:
        if text is None:
            return _sequence(hint, place, None)
        vector = re.fullmatch(r"\s*vector\s*<(.*)>\s*", text)
        return _sequence(hint, place, vector[1].strip()) if vector else Kind(hint)
    if (origin or hint) in (dict, Mapping) or is_typeddict(hint):
        if not is_text:
            return Kind(hint)
        if _is_json(hint):
            return Kind(dict, "string", store=_to_json, load=_from_json)
        raise ParameterError(
            f"{place} cannot be stored: JSON cannot represent {_shown(hint)}. Use str keys with "
            "str, int, float, bool, list or dict values, or use a list of dataclasses"
        )
    if hint is UUID:
        return Kind(UUID, "string", store=partial(_of_uuid, is_text), load=_to_uuid)
    if hint is Decimal:
        return Kind(Decimal, "string", store=_of_decimal if is_text else None, load=_to_decimal)
    if isinstance(hint, type) and hint in _PLAIN:
        return Kind(hint, _PLAIN[hint])
    if isinstance(hint, type) and hint in _ADDRESSES:
        return Kind(hint, _ADDRESSES[hint], load=ip_address)
    if isinstance(hint, type) and issubclass(hint, Enum):
        return _enum(hint, place, text)
    if is_class(hint):
        return Kind(hint)
    # Released programs that spell the type of such a field convert its values themselves.
    if text is None and (extra := _extra(hint, place)):
        return extra
    if getattr(origin or hint, "__module__", None) == "quorate":
        raise ParameterError(f"{place} cannot be a field. If it is an Index, remove its annotation")
    raise ParameterError(
        f"{place} cannot be stored: there is no field type for {_shown(hint)}. Use a number, str, "
        "bytes, a date, time or timedelta, UUID, Decimal, an Enum, a dataclass, or a list, set or "
        'dict of these. If its values are of such a type, name that: Annotated[X, "string"]'
    )


def _extra(hint: Any, place: str) -> Kind | None:
    origin, args = get_origin(hint), get_args(hint)
    if origin in (set, frozenset) and args:
        return Kind(origin, store=_extra_kinds.of_set, item=kind_of(args[0], place))
    if hint is timedelta:
        store, load = _extra_kinds.of_duration, _extra_kinds.to_duration
        return Kind(timedelta, _PLAIN[int], store=store, load=load)
    if base := _extra_kinds.constrained(hint):
        return kind_of(base, place)
    if text_of := _extra_kinds.text_of(hint):
        return Kind(hint, "string", store=text_of, load=hint)
    return None


def _shown(hint: Any) -> str:
    return hint.__name__ if type(hint) is type else str(hint).replace("typing.", "")


def _choice(hint: Any, place: str, text: str | None) -> Kind:
    choices = [choice for choice in get_args(hint) if choice is not None]
    if len({*map(type, choices)}) != 1:
        raise ParameterError(
            f"{place} cannot be stored: the values of {_shown(hint)} must all have the same type"
        )
    kind = kind_of(type(choices[0]), place, text)

    def store(value: Any) -> Any:
        if value not in choices:
            raise ValueError(f"{value!r} is not one of {', '.join(map(repr, choices))}")
        return kind.store(value) if kind.store else value

    return kind._replace(is_nullable=None in get_args(hint), store=store)


def _sequence(hint: Any, place: str, text: str | None) -> Kind:
    """All items are stored as the first one is. ``text`` is their type in the schema."""
    first, *others = (arg for arg in get_args(hint) if arg is not ...)
    item = kind_of(first, place, text)
    kind = Kind(list if get_origin(hint) is list else tuple, item=item, is_spelled=item.is_spelled)
    bases = [first, *others]
    if all(other == first for other in others) or kind.is_spelled:
        return kind
    if all(base in (int, float, bool) for base in bases):
        return kind._replace(store=partial(_of_numbers, first), load=partial(_to_numbers, bases))
    # Released programs have such fields. The database refuses each item that does not fit.
    logging.getLogger("quorate").warning(
        "%s stores and returns all items of %s as %s, and refuses those that do not fit. For a new "
        "field, use a dataclass",
        place,
        _shown(hint),
        _shown(first),
    )
    return kind


def _of_numbers(stored: type, numbers: Any) -> Any:
    for number in numbers:
        if isinstance(number, int) and stored(number) != number:
            raise ValueError(
                f"{number} would be rounded in a tuple that has floats. Use a dataclass"
            )
    return numbers


def _to_numbers(bases: list[Any], numbers: tuple[Any, ...]) -> tuple[Any, ...]:
    is_whole = [base is int and it % 1 == 0 for base, it in zip(bases, numbers, strict=False)]
    return tuple(
        int(it) if is_whole[at : at + 1] == [True] else it for at, it in enumerate(numbers)
    )


def is_numbered(cls: type[Enum]) -> bool:
    """True for an ``Enum`` that is an enum of the schema."""
    return all(re.fullmatch(r"-?(\d+|0x[\da-fA-F]+)", f"{member.value}") for member in cls)


def _enum(cls: type[Enum], place: str, text: str | None) -> Kind:
    if text is not None or is_numbered(cls):
        return Kind(cls, store=partial(_name_of, cls), load=lambda name: cls[name])
    if all(isinstance(member.value, str) for member in cls):
        return Kind(cls, "string", store=lambda it: cls(it).value, load=cls)
    raise ParameterError(
        f"{place} cannot be stored: the values of {cls.__name__} must be all int or all str"
    )


def _name_of(cls: type[Enum], value: Any) -> Any:
    if isinstance(value, cls) and value.name not in cls.__members__:
        raise ValueError(f"{value!r} is not a single member. Store combined flags in an int field")
    return value.name if isinstance(value, Enum) else value


def _is_json(hint: Any) -> bool:
    origin, args = get_origin(hint), get_args(hint)
    if origin in (dict, Mapping) and args:
        return args[0] in (str, Any) and _is_json(args[1])
    if origin in (list, *_UNIONS):
        return all(map(_is_json, args))
    plain = (Any, object, str, int, float, bool, type(None), list, dict, Mapping, Literal)
    is_any = _extra_kinds.name_in_pydantic(hint) == "JsonValue"
    return (origin or hint) in plain or is_typeddict(hint) or is_any


def _to_json(value: Any) -> str:
    if not isinstance(value, Mapping):
        raise TypeError(f"expected a dict, not {type(value).__name__}")
    text = json.dumps({**value}, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
    if json.loads(text) != {**value}:
        raise ValueError("JSON would change this dict. Use str keys, and lists instead of tuples")
    return text


def _from_json(text: str) -> Any:
    return json.loads(text or "{}")


def _of_uuid(is_text: bool, value: Any) -> Any:
    if isinstance(value, bytes) and not is_text:
        return value
    if not isinstance(value, UUID | str):
        raise TypeError(f"expected a UUID, not {type(value).__name__}")
    uuid = UUID(str(value))
    return str(uuid) if is_text else uuid.bytes


def _to_uuid(value: str | bytes | UUID) -> UUID:
    if isinstance(value, UUID):
        return value
    return UUID(bytes=value) if isinstance(value, bytes) else UUID(value)


def _of_decimal(value: Any) -> str:
    if not isinstance(value, Decimal | int | str):
        raise TypeError(f"expected a Decimal, not {type(value).__name__}")
    return str(Decimal(value))


def _to_decimal(value: Any) -> Decimal:
    return value if isinstance(value, Decimal) else Decimal(str(value))


def stored(kind: Kind, value: Any, place: str) -> Any:
    """A value in the form that the database takes."""
    if value is None or value is DEFAULT:
        return value
    if kind.store is not None:
        try:
            value = kind.store(value)
        except (TypeError, ValueError, ArithmeticError, RecursionError) as error:
            why = ("it is not a number") if isinstance(error, ArithmeticError) else error
            wrong = FieldTypeError if isinstance(error, TypeError) else FieldError
            raise wrong(f"nothing was written: invalid value for {place}: {why}") from None
    if kind.item is not None and isinstance(value, list | tuple):
        return [stored(kind.item, item, place) for item in value]
    if is_class(kind.base) and isinstance(value, kind.base):
        record = getattr(value, "_quorate_row", None)
        is_reference = record is not None and not isinstance(record, dict)
        return record if is_reference else values_of(kind.base, value)
    return value


def values_of(cls: type, record: Any) -> dict[str, Any]:
    """The fields of an object of this class, as the database takes them."""
    name, fields = cls.__name__, members(cls)
    if not isinstance(record, cls):
        raise FieldTypeError(
            f"nothing was written: expected an instance of {name}, not {type(record).__name__}"
        )
    others = {*members(record.__class__), *(getattr(record, "__pydantic_extra__", None) or ())}
    if lost := others - fields.keys():
        raise FieldError(
            f"nothing was written: {name} has no field {min(lost)}. Declare the field in {name}"
        )
    values = {}
    for field, kind, _ in fields.values():
        value = stored(kind, getattr(record, field), f"{name}.{field}")
        if value is not DEFAULT and not (value is None and kind.text == "autoid"):
            values[field] = value
    return values


def as_text(value: Any) -> Any:
    """The stored text of a value. A newer version may have made a field a uuid or decimal."""
    if type(value) is Decimal:
        return f"{value:f}"
    return str(value) if type(value) is UUID else value


def loaded(kind: Kind, value: Any, place: str, make: Callable[[Any, Any], Any]) -> Any:
    """A stored value as its type. ``make`` gives the object of a struct from class and values."""
    if value is None:
        return None
    if type(value) in (UUID, Decimal) and kind.text not in TEXT_TYPES:
        value = as_text(value)
    if kind.item is not None:
        value = kind.base(loaded(kind.item, item, place, make) for item in value)
    elif is_class(kind.base):
        return make(kind.base, value)
    try:
        return value if kind.load is None else kind.load(value)
    except (TypeError, ValueError, KeyError, ArithmeticError, AttributeError):
        raise FieldError(
            f"cannot read {place}: the stored value {value!r:.60} is not a valid "
            f"{_shown(kind.base)}. Correct it with SQL or through the untyped table"
        ) from None


def copy_of(cls: type[T], row: Any, *, may_lack: bool = False) -> T:
    """An object with the values of a row or struct, made without the class's ``__init__`` and
    validators. References stay handles. With ``may_lack``, an autoid to come is ``DEFAULT``."""
    values = {}
    for name, kind, _ in members(cls).values():
        try:
            value = row[name]
        except Error:
            if not may_lack:
                raise
            value = DEFAULT
        is_kept = kind.is_plain and kind.base is not str or value is DEFAULT
        values[name] = value if is_kept else loaded(kind, value, f"{cls.__name__}.{name}", _nested)
    record = object.__new__(cls)
    _fill(record, values)
    model: Any = record
    if is_model(cls):
        extra: dict[str, Any] | None = {} if model.model_config.get("extra") == "allow" else None
        _fill(model, {"__pydantic_extra__": extra, "__pydantic_private__": None})
        _fill(model, {"__pydantic_fields_set__": {*values}})
        if model.__pydantic_post_init__:
            # It sets the private attributes. What it does to fields is stored already.
            _fill(model, copy.deepcopy(values))
            model.model_post_init(None)
            _fill(model, values)
    return record


def _fill(record: object, values: dict[str, Any]) -> None:
    for name, value in values.items():
        object.__setattr__(record, name, value)


def _nested(cls: type, value: Any) -> Any:
    return value if isinstance(value, Handle) else copy_of(cls, value)
