"""One text of each recipe for threads, greenlets and asyncio.

A call that may wait for others is a coroutine, and awaits nothing but a ``Pause``. Between two
pauses it makes blocking requests. ``finish`` runs it in the caller's thread. ``quorate.aio`` runs
each step in any free thread, and awaits the pauses in its event loop. So a coroutine holds no
thread's lock across a pause. One that is abandoned is closed, and cleans up without a pause.
"""

from __future__ import annotations

import threading
from collections.abc import Coroutine, Generator
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any, TypeVar, cast

from .._native import Bell

T = TypeVar("T")
Steps = Coroutine[Any, Any, T]

#: The task of asyncio for which this thread works.
task = ContextVar[object]("task", default=None)


def caller() -> object:
    """The thread, greenlet or task that uses a recipe."""
    return task.get() or threading.current_thread()


@dataclass(slots=True)
class Pause:
    """Lasts until the bell rings, for at most ``seconds``, which may be infinite."""

    bell: Bell
    seconds: float

    def __await__(self) -> Generator[Pause, None, None]:
        yield self


def finish(steps: Steps[T]) -> T:
    try:
        while True:
            pause = steps.send(None)
            pause.bell.wait(pause.seconds)
    except StopIteration as end:
        return cast(T, end.value)
    finally:
        steps.close()
