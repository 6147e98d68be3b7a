"""The iterator of ``aio.Database.changes``."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from types import TracebackType
from typing import Any

from .. import _native
from .._errors import Error, LaggedError
from .._feeds import Filter
from .._loops import here
from .._native import Change, Events
from .requests import Requests

#: Other tasks get a turn after this many changes without a wait.
_AT_ONCE = 64


class Changes(AsyncGenerator[Change[Any], None]):
    """An iterator that goes on after an error or a cancelled step, as a generator would not."""

    def __init__(self, requests: Requests, wanted: Filter) -> None:
        self._requests = requests
        self._filter = wanted
        self._events: Events[Any] | None = None
        #: The log index at the start, if the owner was late to take the subscription.
        self._late_since: int | None = None
        self._is_over = False
        self._is_waited_for = False
        self._at_once = 0
        #: A feed that a forked child is the first to use starts there.
        self._unused_at: int | None = _native.forked()
        # The first step tries again, and raises.
        with contextlib.suppress(Error, TypeError):
            self._subscribe_promptly(requests.blocking._objects.link.native)

    async def asend(self, value: None) -> Change[Any]:
        self._refuse_a_second_task()
        if self._is_over:
            raise StopAsyncIteration
        if self._unused_at is not None and self._unused_at != _native.forked():
            self._events = self._late_since = None
        self._unused_at, self._is_waited_for = None, True
        try:
            events = self._events or await self._subscribe()
            self._at_once += 1
            if self._at_once % _AT_ONCE == 0:
                await asyncio.sleep(0)
            change = await here().next(events)
        finally:
            self._is_waited_for = False
        if change is None:
            self._is_over = True
            raise StopAsyncIteration
        return change

    def _subscribe_promptly(self, native: _native.Database) -> None:
        index = native.index
        self._events = native.subscribe(self._filter, promptly=True)
        if self._events is None:
            self._late_since = index

    async def _subscribe(self) -> Events[Any]:
        """If the owner was late, the changes of the meantime are reported as missed."""
        native = await self._requests.native()
        if self._late_since is None:
            self._subscribe_promptly(native)
        if self._late_since is None:
            assert self._events is not None
            return self._events
        self._events = await here().call(self._requests.waits, self._subscribe_late, native)
        assert self._events is not None
        if native.may_have_changed(self._late_since):
            raise LaggedError(
                f"changes after index {self._late_since} may be missing: the owner was slow to "
                "accept the subscription. Read the records that you need again. Later changes "
                "are complete"
            )
        return self._events

    def _subscribe_late(self, native: _native.Database) -> Events[Any] | None:
        if not self._is_waited_for:  # the step was cancelled while this waited for a thread
            return None
        return native.subscribe(self._filter)

    def _refuse_a_second_task(self) -> None:
        if self._is_waited_for:  # a generator raises that, too
            raise RuntimeError(
                "another task is already waiting for these changes. Call changes() once for each "
                "task"
            )

    async def athrow(
        self,
        typ: type[BaseException] | BaseException,
        val: BaseException | object = None,
        tb: TracebackType | None = None,
    ) -> Change[Any]:
        """Ends the iteration, as ``aclose()`` does."""
        self._refuse_a_second_task()
        self._is_over, self._events = True, None
        error = typ if isinstance(typ, BaseException) else typ() if val is None else val
        assert isinstance(error, BaseException)
        raise error.with_traceback(tb)
