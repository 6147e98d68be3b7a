"""Rows that pass for objects of a program's class.

Such a row holds no values: each attribute reads or writes the record. With a copy of the values,
two rows of one record could undo each other's writes.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from functools import cached_property, partial
from typing import Any, NoReturn

from ._classes import Kind, cached, copy_of, is_model, loaded, members, stored
from ._errors import Error, TransactionOverError, UsageError
from ._native import Handle, Row, Transaction

#: What a row does not take over from its class, because it concerns the class's own objects.
_NOT_TAKEN = {
    *"__new__ __init__ __del__ __slots__ __weakref__ __dict__ __class__ __qualname__".split(),
    *"__getattr__ __getattribute__ __setattr__ __delattr__ __repr__ __copy__ __deepcopy__".split(),
    *"__getstate__ __setstate__ __reduce__ __reduce_ex__ __init_subclass__ __classcell__".split(),
    *"__pydantic_fields_set__ __pydantic_extra__ __pydantic_private__ __abstractmethods__".split(),
}


def _refuse(*_args: object, **_named: object) -> NoReturn:
    raise UsageError(
        "nothing was changed: a list, dict or struct that is read from a row is a copy. Assign "
        "the whole field, as in row.tags = [*row.tags, tag]"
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


def _read_only(value: Any) -> Any:
    if type(value) is list:
        items = list.__new__(_List)
        list.extend(items, map(_read_only, value))
        return items
    if type(value) is tuple:
        return tuple(map(_read_only, value))
    if type(value) is dict:
        pairs = dict.__new__(_Dict)
        dict.update(pairs, {key: _read_only(item) for key, item in value.items()})
        return pairs
    return value


class Live:
    """The base of the rows of all classes. A struct in a row is one too, and has a dict."""

    __slots__ = ("_quorate_row", "_quorate_tx")

    _quorate_row: Any
    _quorate_tx: Transaction

    def keys(self) -> list[str]:
        return [*members(self.__class__)]

    def __getitem__(self, name: str) -> Any:
        if name not in members(self.__class__):
            raise KeyError(name)
        return getattr(self, name)

    def __getattr__(self, name: str) -> Any:
        if name in members(self.__class__):  # the database lacks it, and its error says so
            return self._quorate_row[name]
        if name in getattr(self.__class__, "__private_attributes__", ()):
            return getattr(self.__copy__(), name)
        raise AttributeError(f"{self.__class__.__name__} has no attribute {name!r}", name=name)

    def __copy__(self) -> Any:
        return copy_of(self.__class__, self._quorate_row, may_lack=True)

    def __deepcopy__(self, memo: object = None) -> Any:
        return self.__copy__()

    def __reduce_ex__(self, protocol: object) -> tuple[Any, ...]:
        return _same, (copy_of(self.__class__, self._quorate_row),)

    def __repr__(self) -> str:
        try:
            return repr(copy_of(self.__class__, self._quorate_row))
        except Error:
            return repr(self._quorate_row)


def _same(record: Any) -> Any:
    return record


@cached
def row_maker(cls: Any) -> Callable[[Any, Transaction], Any]:
    """Makes a row of ``cls`` from a ``Row`` or a struct's dict."""
    own, new = _row_class(cls), object.__new__

    def make(row: Any, tx: Transaction) -> Live:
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
    for name, kind, _ in fields.values():
        space[name] = property(_getter(cls, name, kind), _setter(cls, name, kind))
    if is_model(cls):
        space["__pydantic_fields_set__"] = property(lambda _: {*fields})
        private = property(lambda _: cls.model_construct().__pydantic_private__)
        space["__pydantic_private__"] = private if cls.__private_attributes__ else None
        space["__pydantic_extra__"] = None
    space["__dict__"] = property(lambda row: _read_only({it: getattr(row, it) for it in fields}))
    space["__class__"] = property(lambda _: cls)
    space["__new__"] = lambda _, *values, **named: cls(*values, **named)  # for `type(self)(...)`
    return type(cls.__name__, (Live,), {**space, "__slots__": ()})


def _taken(cls: type, attribute: Any) -> Any:
    if isinstance(attribute, classmethod):
        return staticmethod(attribute.__get__(None, cls))
    return property(attribute.func) if isinstance(attribute, cached_property) else attribute


def _getter(cls: type, name: str, kind: Kind) -> Callable[[Live], Any]:
    if kind.text == "autoid":
        return partial(_autoid, name)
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
        if not row._quorate_tx.is_open:
            raise
    return row._quorate_tx.autoid(row._quorate_row)


def _nested(tx: Transaction, place: str, cls: type, value: Any) -> Any:
    if not isinstance(value, Handle):
        return row_maker(cls)(value, tx)
    if not tx.is_open:
        raise TransactionOverError(
            f"cannot read {place}: it refers to another record, and the transaction has ended. "
            "Read it inside the transaction"
        )
    row = tx.get(value)
    return None if row is None else row_maker(cls)(row, tx)


def _setter(cls: Any, name: str, kind: Kind) -> Callable[[Live, Any], None]:
    place, validator = f"{cls.__name__}.{name}", getattr(cls, "__pydantic_validator__", None)
    is_frozen = cls.model_config.get("frozen") if is_model(cls) else cls.__dataclass_params__.frozen

    def write(row: Live, value: Any) -> None:
        if not isinstance(row._quorate_row, Row):
            _refuse()
        if validator is None:
            return setattr(row._quorate_row, name, stored(kind, value, place))
        # A validator of the model may change other fields too.
        before, after = row.__copy__(), row.__copy__()
        validator.validate_assignment(after, name, value)
        changed = {
            field: stored(its_kind, getattr(after, field), f"{cls.__name__}.{field}")
            for field, its_kind, _ in members(cls).values()
            if field == name or getattr(after, field) != getattr(before, field)
        }
        row._quorate_tx.update(row._quorate_row, **changed)

    def assign(row: Live, value: Any) -> None:
        if is_frozen:
            raise dataclasses.FrozenInstanceError(
                f"nothing was changed: {cls.__name__} is frozen. Use the table's update() method"
            )
        try:
            write(row, value)
        except UsageError:
            # pydantic runs a model's validators again on a row that FastAPI returns.
            if getattr(row, name) != value:
                raise

    return assign
