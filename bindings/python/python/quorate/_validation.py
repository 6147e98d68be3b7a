"""pydantic's validation of an assignment to a row.

A model's validators were written for new objects. On a stored row they may change what the
assignment has not touched, such as a password that is hashed already. So they run on copies, and
text and bytes are stored only if they follow from the assignment. Any other field gets the value of
one run, as a counter or a time stamp needs.
"""

from __future__ import annotations

import contextlib
import copy
import inspect
import logging
import sys
import warnings
from collections.abc import Callable
from enum import Enum
from types import CodeType, FrameType, UnionType
from typing import Any, Union, get_args, get_origin

from . import _extra_kinds, _times
from ._classes import Kind, cached, is_class, is_model, members

_log = logging.getLogger("quorate")

_set = object.__setattr__

#: The classes and fields that have had their warning.
_warned: set[tuple[type, str]] = set()

#: The model validators of all classes that have rows.
_all_validators: set[CodeType] = set()


def field_check(cls: Any, name: str) -> Callable[[Any], Any] | None:
    """Validates a value of one field by itself. None if that needs the other fields."""
    if not _are_fields_independent(cls):
        return None
    validate = cls.__pydantic_validator__.validate_assignment
    # Objects without values, one for each thread that assigns at the same time.
    shells: list[Any] = []

    def check(value: Any) -> Any:
        try:
            shell = shells.pop()
        except IndexError:
            shell = object.__new__(cls)
            _set(shell, "__pydantic_fields_set__", set())
            _set(
                shell,
                "__pydantic_extra__",
                {} if cls.model_config.get("extra") == "allow" else None,
            )
        validate(shell, name, value)
        value = shell.__dict__.pop(name)
        shells.append(shell)
        return value

    return check


@cached
def _are_fields_independent(cls: Any) -> bool:
    if not is_model(cls):
        return False
    whole = root = cls.__pydantic_core_schema__
    if root["type"] == "definitions":
        root = root["schema"]
    if root["type"] == "definition-ref":
        root = next(it for it in whole["definitions"] if it["ref"] == root["schema_ref"])
    is_plain = root["type"] == "model" and root["schema"]["type"] == "model-fields"
    return is_plain and not _takes_info(whole, set())


def _takes_info(schema: Any, seen: set[int]) -> bool:
    """True if a validator gets ``info``, whose ``data`` has the other fields."""
    if not isinstance(schema, dict | list | tuple) or id(schema) in seen:
        return False
    seen.add(id(schema))
    if isinstance(schema, dict) and schema.get("type") == "with-info":
        return True
    parts = schema.values() if isinstance(schema, dict) else schema
    return any(_takes_info(part, seen) for part in parts)


def changes(cls: Any, fresh: Callable[[], Any], name: str, value: Any) -> dict[str, Any]:
    """The new values after an assignment. ``fresh`` makes an object with the row's values."""
    before, after = fresh(), fresh()
    cls.__pydantic_validator__.validate_assignment(after, name, value)
    others = [it for it in members(cls) if it != name and _differ(before, after, it)]
    kinds = {it: members(cls)[it].kind for it in others}
    texts = [it for it in others if _is_text_or_bytes(kinds[it].base)]
    holders = [it for it in others if (cls, it) not in _warned and _may_hold_text(kinds[it])]
    untouched = _assigned(fresh(), name, getattr(fresh(), name)) if texts or holders else None
    for field in holders:
        if untouched is not None and _loses_content(before, untouched, field):
            _log_once(cls, field)
    doubtful = [it for it in texts if untouched is None or _differ(before, untouched, it)]
    again = _assigned(copy.deepcopy(after), name, value) if doubtful else None
    for field in doubtful:
        if again is None or not _differ(after, again, field):
            # It settles, so it is derived, and was out of date.
            follows = untouched is None or _differ(untouched, after, field)
        else:
            # It never settles. A salted hash of the assigned field must still follow that.
            follows = _is_read(after, name) and not _is_read(after, field)
        if not follows:
            others.remove(field)
            _warn_once(cls, field)
    return {field: getattr(after, field) for field in (name, *others)}


def _is_text_or_bytes(field_type: Any) -> bool:
    """An enum of strings is a choice, and no text."""
    if get_origin(field_type) in (Union, UnionType):
        return any(map(_is_text_or_bytes, get_args(field_type)))
    if not isinstance(field_type, type) or issubclass(field_type, Enum):
        return False
    return issubclass(field_type, str | bytes | bytearray) or _extra_kinds.is_text(field_type)


def _may_hold_text(kind: Kind) -> bool:
    """True for a struct, a dict, and a list or set of these or of text."""
    if kind.item is not None:
        return _is_text_or_bytes(kind.item.base) or _may_hold_text(kind.item)
    return kind.base is dict or is_class(kind.base)


def _loses_content(before: Any, after: Any, field: str) -> bool:
    """False if the value has only got more items, as a history does."""
    old, new = getattr(before, field), getattr(after, field)
    if isinstance(old, dict) and isinstance(new, dict):
        return any(new.get(key) != item for key, item in old.items())
    if isinstance(old, list | tuple | set | frozenset) and isinstance(new, type(old)):
        return any(item not in new for item in old)
    return bool(old != new)


def _assigned(record: Any, name: str, value: Any) -> Any:
    """The object after an assignment; None if that is refused."""
    try:
        record.__pydantic_validator__.validate_assignment(record, name, value)
    except ValueError:
        return None
    return record


def _is_read(record: Any, field: str) -> bool:
    """True if the validators need the field, which shows when it is missing."""
    record = copy.deepcopy(record)
    try:
        object.__delattr__(record, field)
        record.__pydantic_validator__.validate_python(record)
    except AttributeError:
        return True
    except Exception:  # they have stopped before it showed
        return False
    return False


def _warn_once(cls: type, field: str) -> None:
    if (cls, field) not in _warned:
        _warned.add((cls, field))
        warnings.warn(
            f"a model validator changes {cls.__name__}.{field} even if no field has changed, so an "
            "assignment to a row does not store that change. Move that step into a field "
            "validator, or into the code that assigns",
            RuntimeWarning,
            stacklevel=_times._level_of_program(),
        )


def _log_once(cls: type, field: str) -> None:
    _warned.add((cls, field))
    _log.warning(
        "a model validator replaces the content of %s.%s even if no field has changed, and each "
        "assignment to a row stores that. If it hashes, move that step into a field validator",
        *(cls.__name__, field),
    )


def _differ(first: Any, second: Any, field: str) -> bool:
    one, other = getattr(first, field), getattr(second, field)
    return bool(one != other and (one == one or other == other))  # NaN equals nothing


@cached
def model_validators(cls: Any) -> frozenset[CodeType]:
    decorators = getattr(cls, "__pydantic_decorators__", None)
    found = (it.func for it in decorators.model_validators.values()) if decorators else ()
    functions = (inspect.unwrap(getattr(it, "__func__", it)) for it in found)
    codes = frozenset(it.__code__ for it in functions if hasattr(it, "__code__"))
    _all_validators.update(codes)
    return codes


def rows_being_validated() -> list[Any]:
    """The rows on which pydantic is running model validators, as it does on those that FastAPI
    returns. pydantic tells a row nothing of that, so only the stack shows it."""
    rows: list[Any] = []
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        if rows and frame.f_globals.get("__name__", "").startswith("pydantic"):
            return rows
        if frame.f_code in _all_validators:
            names, more, _, values = inspect.getargvalues(frame)
            given = [*map(values.get, names), *values.get(more or "", ())]
            rows += [it for it in given if hasattr(type(it), "_quorate_row")]
        frame = frame.f_back
    return []  # the application has called the validator itself


def private_values(cls: Any, fresh: Callable[[], Any]) -> Any:
    """The private attributes of a model, as its validators set them."""
    record = fresh()
    if model_validators(cls):
        with contextlib.suppress(ValueError):
            cls.__pydantic_validator__.validate_python(record)
    return record.__pydantic_private__
