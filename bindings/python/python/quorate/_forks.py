"""Resets the package's own state in a forked child.

The extension notices every fork by itself, and its objects then raise ``ForkedError``. State in
Python needs a reset. Python's hook does that at once; but a fork in C that keeps the interpreter's
lock runs no hook. So a module calls ``notice`` before it uses its state or adds to it.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import Generic, Self, TypeVar, overload

from . import _native

T = TypeVar("T")

_resets: list[Callable[[], None]] = []
#: The depth of the process to which the state belongs.
_depth = _native.forked()
#: A lock for each depth, because the parent may have held its own during the fork.
_locks: dict[int, threading.RLock] = {}


def on_fork(reset: Callable[[], None]) -> None:
    """Calls ``reset`` once in each forked child, at the latest in its first ``notice``."""
    notice()
    _resets.append(reset)


def notice() -> None:
    """Runs the resets if this process is a child that has not run them."""
    global _depth
    if (depth := _native.forked()) == _depth:
        return
    with _locks.setdefault(depth, threading.RLock()):
        if depth != _depth:
            for reset in _resets:
                reset()
            _depth = depth


class ProcessLocal(Generic[T]):
    """An attribute that each process makes anew, such as a lock that the parent may have held
    during the fork. It needs no hook. The parent's value is kept, so that nothing finalises it."""

    def __init__(self, make: Callable[[], T]) -> None:
        self._make = make

    def __set_name__(self, _: type, name: str) -> None:
        self._name = f"{name}_by_depth"

    @overload
    def __get__(self, instance: None, _: type) -> Self: ...

    @overload
    def __get__(self, instance: object, _: type) -> T: ...

    def __get__(self, instance: object, _: object = None) -> Self | T:
        if instance is None:
            return self
        values, depth = self._values(instance), _native.forked()
        return values[depth] if depth in values else values.setdefault(depth, self._make())

    def __set__(self, instance: object, value: T) -> None:
        self._values(instance)[_native.forked()] = value

    def _values(self, instance: object) -> dict[int, T]:
        values: dict[int, T] = vars(instance).setdefault(self._name, {})
        return values


os.register_at_fork(after_in_child=notice)
