"""Refuses functions whose body a plain call would not run: coroutine and generator functions."""

from __future__ import annotations

import inspect
import warnings
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import TypeVar

T = TypeVar("T")

_TESTS = inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction
_DEFERRED = GeneratorType, CoroutineType, AsyncGeneratorType


def is_deferred(function: object) -> bool:
    """True if a call only makes a coroutine or a generator."""
    return any(test(function) or test(type(function).__call__) for test in _TESTS)


def plain(function: T, role: str) -> T:
    """Returns a function that Quorate will call, or raises ``TypeError`` if it is deferred."""
    if is_deferred(function):
        raise _refusal(role)
    return function


def finished(result: T, role: str) -> T:
    """Returns a function's result, or raises for a coroutine that a lambda or a decorator hid."""
    if not isinstance(result, _DEFERRED):
        return result
    # A generator expression is a value, and not a body that is still to run.
    if isinstance(result, GeneratorType) and result.gi_code.co_name != "<genexpr>":
        warnings.warn(
            f"{role} returned a generator, which Quorate does not run. Wrap it in list()",
            RuntimeWarning,
            stacklevel=3,
        )
    if isinstance(result, CoroutineType):
        result.close()
    if isinstance(result, CoroutineType | AsyncGeneratorType):
        raise _refusal(role)
    return result


def _refusal(role: str) -> TypeError:
    return TypeError(
        f"{role} cannot be a coroutine or generator function, because Quorate would never await "
        "or iterate it. Pass a function without `async` or `yield`"
    )
