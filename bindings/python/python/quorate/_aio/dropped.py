"""Warns of a write that is dropped with a cancelled task, if nobody else would learn of it.

The application learns of a cancellation if it handles it, as ``asyncio.timeout`` does, or if
something awaits the task. Neither holds when a loop ends: ``asyncio.run`` then cancels all tasks,
and awaits them only to discard their results.

A warning needs two findings, which come in either order. The loop finds that nobody awaits the
task, and the loop or a thread finds that its request has ended without storing anything.
"""

from __future__ import annotations

import asyncio
import logging
import sys
import threading
import traceback
from collections.abc import Callable
from functools import partial
from typing import TypeVar

from .._errors import AnswerLostError, InDoubtError, NotEverywhereError

T = TypeVar("T")

_log = logging.getLogger("quorate")

#: After these errors a request is not dropped.
MAY_BE_STORED = (InDoubtError, NotEverywhereError, AnswerLostError)

#: The libraries whose callbacks on a task wait for it, as in ``gather`` and task groups. The
#: application's own callbacks, such as ``tasks.discard``, only keep the books.
_WAITING_LIBRARIES = ("asyncio", "anyio")


class Request:
    """Work that may go on in a thread after its task is cancelled."""

    #: True once it has succeeded, or may have.
    is_done = False
    has_ended = False
    #: Set if nobody awaits its cancelled task. Whoever takes this lock gives the warning.
    _warning: threading.Lock | None = None

    def is_write(self) -> bool:
        """False if it is known to change nothing."""
        return True

    def finish_with(self, work: Callable[[], T]) -> T:
        """Runs its last step, which sets ``is_done`` if it succeeds."""
        try:
            return work()
        except MAY_BE_STORED:
            self.is_done = True
            raise
        finally:
            self.end()

    def end(self) -> None:
        """Nothing more is done for it."""
        self.has_ended = True
        _warn(self._claim_warning())

    def note_unawaited(self) -> bool:
        """True if the caller must warn of it. Otherwise ``end`` does, if that is needed."""
        self._warning = threading.Lock()
        return self._claim_warning()

    def _claim_warning(self) -> bool:
        if self._warning is None or self.is_done or not self.has_ended:
            return False
        return self._warning.acquire(blocking=False) and self.is_write()


class Commit(Request):
    """The commit of a transaction that the application's own code has made."""

    def wait(self, commit: Callable[[], T]) -> T:
        def succeed() -> T:
            committed = commit()
            self.is_done = True
            return committed

        return self.finish_with(succeed)


class Cancellations:
    """Those of one event loop. The ones of an iteration are judged together, for one warning."""

    def __init__(self) -> None:
        #: Each with its task, and with whether something awaited that task.
        self._unjudged: list[tuple[Request, asyncio.Task[object], bool]] = []

    def note(self, request: Request) -> None:
        """The current task has just been cancelled in this request."""
        if (task := asyncio.current_task()) is None:
            return
        if not self._unjudged:
            # By then a timeout has taken its cancellation back.
            task.get_loop().call_soon(self._judge)
        self._unjudged.append((request, task, _is_awaited(task)))

    def _judge(self) -> None:
        unjudged, self._unjudged = self._unjudged, []
        is_ending = _is_loop_ending()
        count = 0
        for request, task, is_awaited in unjudged:
            if not task.cancelling() or is_awaited and not is_ending:
                continue
            if task.done():
                count += task.cancelled() and request.note_unawaited()
            else:
                task.add_done_callback(partial(_judge_ended, request))
        _warn(count)


def _judge_ended(request: Request, task: asyncio.Task[object]) -> None:
    """A task that ends in another way has caught its cancellation."""
    _warn(task.cancelled() and request.note_unawaited())


def _is_loop_ending() -> bool:
    """``asyncio.run`` shows only on the stack. Other runners are known by what they do, unless a
    task's cleanup has started a new one."""
    callers = (frame.f_code for frame, _ in traceback.walk_stack(sys._getframe()))
    if any(code.co_name == "_cancel_all_tasks" for code in callers):
        return True
    return all(task.cancelling() for task in asyncio.all_tasks())


def _is_awaited(task: asyncio.Task[object]) -> bool:
    """asyncio has no public way to ask that. Whoever awaits a task gives it a callback."""
    for callback, _ in getattr(task, "_callbacks", None) or ():
        function = getattr(callback, "func", callback)  # of a partial
        library = (getattr(function, "__module__", None) or "").partition(".")[0]
        is_of_task = isinstance(getattr(function, "__self__", None), asyncio.Task)
        if is_of_task or library in _WAITING_LIBRARIES:
            return True
    return False


def _warn(count: int) -> None:
    if count:
        _log.warning(
            "%s dropped with nothing stored, because a task was cancelled while nothing awaited "
            "it. Await the tasks that write before the event loop ends",
            "1 transaction was" if count == 1 else f"{count} transactions were",
        )
