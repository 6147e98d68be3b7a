"""The iterator of ``aio.Database.changes``."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterable
from types import TracebackType

from .. import _native
from .._database import _names
from .._errors import LaggedError
from .._loops import here
from .._native import Change, Events
from .requests import Requests

#: Other tasks get a turn after this many changes without a wait.
_AT_ONCE = 64


class Changes(AsyncGenerator[Change, None]):
    """An iterator that goes on after an error or a cancelled step, as a generator would not."""

    def __init__(
        self,
        requests: Requests,
        classes: tuple[str, ...],
        kinds: str | Iterable[str] | None,
        fields: str | Iterable[str] | None,
    ) -> None:
        self._requests = requests
        self._classes = classes
        self._kinds = _names(kinds)
        self._fields = _names(fields)
        self._events: Events | None = None
        #: The log index at the first step, if the owner was late to take the subscription.
        self._late_since: int | None = None
        self._is_over = False
        self._is_waited_for = False
        self._at_once = 0

    async def asend(self, value: None) -> Change:
        self._refuse_a_second_task()
        if self._is_over:
            raise StopAsyncIteration
        self._is_waited_for = True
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

    async def _subscribe(self) -> Events:
        """No other task runs before the subscription is in force, unless the owner is late. Then
        the changes of the meantime are reported as missed."""
        native = await self._requests.native()
        if self._late_since is None:
            index = native.index
            self._events = native.subscribe(
                *self._classes, kinds=self._kinds, fields=self._fields, promptly=True
            )
            if self._events is not None:
                return self._events
            self._late_since = index
        self._events = await here().call(self._requests.waits, self._subscribe_late, native)
        assert self._events is not None
        if native.may_have_changed(self._late_since):
            raise LaggedError(
                f"changes after index {self._late_since} may be missing: the owner was slow to "
                "accept the subscription. Read the records that you need again. Later changes "
                "are complete"
            )
        return self._events

    def _subscribe_late(self, native: _native.Database) -> Events | None:
        if not self._is_waited_for:  # the step was cancelled while this waited for a thread
            return None
        return native.subscribe(*self._classes, kinds=self._kinds, fields=self._fields)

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
    ) -> Change:
        """Ends the iteration, as ``aclose()`` does."""
        self._refuse_a_second_task()
        self._is_over, self._events = True, None
        error = typ if isinstance(typ, BaseException) else typ() if val is None else val
        assert isinstance(error, BaseException)
        raise error.with_traceback(tb)
