"""Rows that pass for objects of a program's class.

Such a row holds no values: each attribute reads or writes the record. With a copy of the values,
two rows of one record could undo each other's writes.
"""

from __future__ import annotations

import dataclasses
import logging
from collections.abc import Callable
from functools import cached_property, partial
from typing import Any

from . import _validation
from ._classes import TEXT_TYPES, Kind, as_text, cached, copy_of, is_model, loaded, members, stored
from ._errors import Error, TransactionOverError, UsageError
from ._native import Handle, Row, Transaction

#: What a row does not take over from its class, because it concerns the class's own objects.
_NOT_TAKEN = {
    *"__new__ __init__ __del__ __slots__ __weakref__ __dict__ __class__ __qualname__".split(),
    *"__getattr__ __getattribute__ __setattr__ __delattr__ __repr__ __copy__ __deepcopy__".split(),
    *"__getstate__ __setstate__ __reduce__ __reduce_ex__ __init_subclass__ __classcell__".split(),
    *"__pydantic_fields_set__ __pydantic_extra__ __pydantic_private__ __abstractmethods__".split(),
}


def _refuse(*_args: object, **_named: object) -> Any:
    if _validation.rows_being_validated():
        return None  # a validator has tidied the values before they were stored
    raise UsageError(
        "nothing was changed: a list, set, dict or struct that is read from a row is a copy. "
        "Assign the whole field, as in row.tags = [*row.tags, tag]"
    )


class _List(list[Any]):
    """A change in place would never reach the database, so it is refused."""

    __slots__ = ()
    append = extend = insert = remove = pop = clear = sort = reverse = _refuse
    __setitem__ = __delitem__ = __imul__ = _refuse

    def __new__(cls, *items: Any) -> Any:
        """``dataclasses.asdict`` calls the class for a copy, which is an ordinary list."""
        return list(*items)

    def __iadd__(self, other: Any) -> Any:  # type: ignore[misc]
        return [*self, *other]

    def __reduce__(self) -> tuple[Any, ...]:
        return list, ([*self],)


class _Dict(dict[str, Any]):
    """As ``_List``."""

    __slots__ = ()
    __setitem__ = __delitem__ = update = setdefault = pop = popitem = clear = _refuse

    def __new__(cls, *items: Any) -> Any:
        return dict(*items)

    def __ior__(self, other: Any) -> Any:  # type: ignore[misc]
        return {**self, **dict(other)}

    def __reduce__(self) -> tuple[Any, ...]:
        return dict, ({**self},)


class _Set(set[Any]):
    """As ``_List``."""

    __slots__ = ()
    add = discard = remove = pop = clear = update = _refuse
    difference_update = intersection_update = symmetric_difference_update = _refuse
    __ior__, __iand__ = set.__or__, set.__and__  # type: ignore[assignment]
    __isub__, __ixor__ = set.__sub__, set.__xor__  # type: ignore[assignment]

    def __new__(cls, *items: Any) -> Any:
        return set(*items)

    def __reduce__(self) -> tuple[Any, ...]:
        return set, ([*self],)

    def __repr__(self) -> str:
        return repr({*self})


def _read_only(value: Any) -> Any:
    if type(value) is set:
        unique = set.__new__(_Set)
        set.update(unique, value)
        return unique
    if type(value) is list:
        items = list.__new__(_List)
        list.extend(items, map(_read_only, value))
        return items
    if type(value) is tuple:
        return tuple(map(_read_only, value))
    if type(value) is dict:
        return _closed({key: _read_only(item) for key, item in value.items()})
    return value


def _closed(values: dict[str, Any]) -> _Dict:
    pairs = dict.__new__(_Dict)
    dict.update(pairs, values)
    return pairs


class Live:
    """The base of the rows of all classes. A struct in a row is one too, and has a dict."""

    __slots__ = ("_quorate_row", "_quorate_tx")

    _quorate_row: Any
    #: None in a row of a feed.
    _quorate_tx: Transaction | None

    def keys(self) -> list[str]:
        return [*members(self.__class__)]

    def __getitem__(self, name: str) -> Any:
        if name not in members(self.__class__):
            raise KeyError(name)
        return getattr(self, name)

    #: Python would otherwise iterate by asking for the field 0. A model's method replaces this.
    __iter__ = None

    def __getattr__(self, name: str) -> Any:
        if name in members(self.__class__):  # the database lacks it, and its error says so
            return self._quorate_row[name]
        raise AttributeError(f"{self.__class__.__name__} has no attribute {name!r}", name=name)

    def __copy__(self) -> Any:
        return _with_private(self, _fresh(self))

    def __deepcopy__(self, memo: object = None) -> Any:
        return self.__copy__()

    def __reduce_ex__(self, protocol: object) -> tuple[Any, ...]:
        return _same, (_with_private(self, copy_of(self.__class__, self._quorate_row)),)

    def __repr__(self) -> str:
        try:
            return repr(copy_of(self.__class__, self._quorate_row))
        except Error:
            return repr(self._quorate_row)


def _fresh(row: Live) -> Any:
    return copy_of(row.__class__, row._quorate_row, may_lack=True)


def _private(row: Live) -> Any:
    return _validation.private_values(row.__class__, partial(_fresh, row))


def _with_private(row: Live, record: Any) -> Any:
    cls = row.__class__
    if getattr(cls, "__private_attributes__", None) and _validation.model_validators(cls):
        object.__setattr__(record, "__pydantic_private__", _private(row))
    return record


def _same(record: Any) -> Any:
    return record


@cached
def row_maker(cls: Any) -> Callable[[Any, Transaction | None], Any]:
    """Makes a row of ``cls`` from a ``Row`` or a struct's dict."""
    own, new = _row_class(cls), object.__new__

    def make(row: Any, tx: Transaction | None) -> Live:
        live = new(own)
        live._quorate_row, live._quorate_tx = row, tx
        return live

    return make


def _row_class(cls: Any) -> type[Live]:
    """It is no subclass, since making one would run the program's and pydantic's hooks; but it has
    the methods, and ``isinstance`` accepts its objects."""
    fields, space = members(cls), dict[str, Any]()
    for base in reversed(cls.__mro__[:-1]):
        for name, attribute in vars(base).items():
            if name not in _NOT_TAKEN and name not in fields:
                space[name] = _taken(cls, attribute)
    getters = {name: _getter(cls, name, kind) for name, kind, _ in fields.values()}
    for name, kind, _ in fields.values():
        space[name] = property(getters[name], _setter(cls, name, kind))
    if is_model(cls):
        space["__pydantic_fields_set__"] = property(lambda _: {*fields})
        space["__pydantic_private__"] = property(_private) if cls.__private_attributes__ else None
        space["__pydantic_extra__"] = None
        for name in cls.__private_attributes__:
            space[name] = property(partial(_get_private, name), partial(_set_private, name))
    space["__dict__"] = property(lambda row: _closed({it: get(row) for it, get in getters.items()}))
    space["__class__"] = property(lambda _: cls)
    space["__new__"] = lambda _, *values, **named: cls(*values, **named)  # for `type(self)(...)`
    made = type(cls.__name__, (Live,), {**space, "__slots__": ()})
    # orjson takes a class with this attribute to own its values, and frees them before their use.
    delattr(made, "__slots__")
    return made


def _taken(cls: type, attribute: Any) -> Any:
    if isinstance(attribute, classmethod):
        return staticmethod(attribute.__get__(None, cls))
    return property(attribute.func) if isinstance(attribute, cached_property) else attribute


def _is_being_validated(row: Live) -> bool:
    return any(it is row for it in _validation.rows_being_validated())


def _get_private(name: str, row: Live) -> Any:
    return getattr(row.__copy__(), name)


def _set_private(name: str, row: Live, _: Any) -> None:
    if not _is_being_validated(row):
        raise AttributeError(f"a row cannot keep {name}, which is no field. Set it on a copy")


def _getter(cls: type, name: str, kind: Kind) -> Callable[[Live], Any]:
    if kind.text == "autoid":
        return partial(_autoid, name)
    if kind.is_plain and kind.base is str and kind.text not in TEXT_TYPES:
        return lambda row: it if type(it := row._quorate_row[name]) is str else as_text(it)
    if kind.is_plain:
        return lambda row: row._quorate_row[name]
    place = f"{cls.__name__}.{name}"

    def get(row: Live) -> Any:
        make = partial(_nested, row._quorate_tx, place)
        return _read_only(loaded(kind, row._quorate_row[name], place, make))

    return get


def _autoid(name: str, row: Live) -> Any:
    try:
        return row._quorate_row[name]
    except Error:
        if (tx := row._quorate_tx) is None or not tx.is_open:
            raise
    return tx.autoid(row._quorate_row)


def _nested(tx: Transaction | None, place: str, cls: type, value: Any) -> Any:
    if not isinstance(value, Handle):
        return row_maker(cls)(value, tx)
    if tx is None or not tx.is_open:
        raise TransactionOverError(
            f"cannot read {place}: it refers to another record, and the row has no open "
            "transaction. Read it inside the transaction"
        )
    row = tx.get(value)
    return None if row is None else row_maker(cls)(row, tx)


@cached
def _warn_of_idle_assignment(place: str) -> None:
    logging.getLogger("quorate").warning(
        "%s was not written: it was assigned its old value outside of a transaction that writes. "
        "The record may have another value by now",
        place,
    )


def _setter(cls: Any, name: str, kind: Kind) -> Callable[[Live, Any], None]:
    place, validator = f"{cls.__name__}.{name}", getattr(cls, "__pydantic_validator__", None)
    is_frozen = cls.model_config.get("frozen") if is_model(cls) else cls.__dataclass_params__.frozen
    is_plain = kind.is_plain and kind.store is None
    check = validator and _validation.field_check(cls, name)
    has_model_validators = bool(_validation.model_validators(cls))

    def write(row: Live, value: Any) -> None:
        record, tx = row._quorate_row, row._quorate_tx
        if not isinstance(record, Row):
            _refuse()
            return None
        if validator is None or check or tx is None:  # a feed's row refuses by itself
            value = check(value) if check else value
            return setattr(record, name, value if is_plain else stored(kind, value, place))
        changes = _validation.changes(cls, partial(_fresh, row), name, value)
        for field, new in changes.items():
            changes[field] = stored(members(cls)[field].kind, new, f"{cls.__name__}.{field}")
        tx.update(record, **changes)

    def assign(row: Live, value: Any) -> None:
        if has_model_validators and _is_being_validated(row):
            return
        if is_frozen:
            raise dataclasses.FrozenInstanceError(
                f"nothing was changed: {cls.__name__} is frozen. Use the table's update() method"
            )
        try:
            write(row, value)
        except UsageError:
            # The validator of another model may assign what a row in it has already.
            if getattr(row, name) != value:
                raise
            _warn_of_idle_assignment(place)

    return assign
