"""How the values of pydantic's own types, durations and sets are stored. pydantic is not imported:
its types are told by their names."""

from __future__ import annotations

import json
from collections.abc import Callable, Set
from datetime import date, datetime, timedelta
from typing import Any

_MICROSECOND = timedelta(microseconds=1)

#: Types that only constrain the values of another.
_CONSTRAINED: dict[str, type] = {
    "EmailStr": str,
    "AwareDatetime": datetime,
    "PastDatetime": datetime,
    "FutureDatetime": datetime,
    "PastDate": date,
    "FutureDate": date,
}
_URLS = {"_BaseUrl", "_BaseMultiHostUrl", "Url", "MultiHostUrl"}


def name_in_pydantic(hint: Any) -> str | None:
    is_pydantic = str(getattr(hint, "__module__", "")).startswith("pydantic")
    return getattr(hint, "__name__", None) if is_pydantic else None


def constrained(hint: Any) -> type | None:
    """The type of the values of ``EmailStr`` and its like."""
    return _CONSTRAINED.get(name_in_pydantic(hint) or "")


def is_text(hint: type) -> bool:
    """True for pydantic's secrets and URLs, which are text or bytes in a class of their own."""
    names = {name_in_pydantic(base) for base in hint.__mro__}
    return not names.isdisjoint({"SecretStr", "SecretBytes", *_URLS})


def text_of(hint: Any) -> Callable[[Any], Any] | None:
    """How a value becomes text, if calling ``hint`` makes that value of it again."""
    names = {name_in_pydantic(base) for base in getattr(hint, "__mro__", ())}
    if "SecretStr" in names:
        return lambda secret: secret.get_secret_value() if isinstance(secret, hint) else secret
    return (lambda url: str(url if isinstance(url, hint) else hint(url))) if names & _URLS else None


def of_duration(value: Any) -> int:
    if not isinstance(value, timedelta):
        raise TypeError(f"expected a timedelta, not {type(value).__name__}")
    return value // _MICROSECOND


def to_duration(microseconds: int) -> timedelta:
    return microseconds * _MICROSECOND


def of_set(value: Any) -> list[Any]:
    """In order, so that equal sets are equal records."""
    if not isinstance(value, Set):
        raise TypeError(f"expected a set, not {type(value).__name__}")
    try:
        return sorted(value)
    except TypeError:
        return sorted(value, key=repr)


def of_json_value(value: Any) -> str:
    text = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
    if json.loads(text) != value:
        raise ValueError("JSON would change this value. Use str keys, and lists instead of tuples")
    return text
