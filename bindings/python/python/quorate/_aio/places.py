"""Limits how many calls of ``run`` in one event loop wait in the leader's lines at hot records.

A caller in line keeps a commit under way, and the winner needs one too. The lines also have a
limit, beyond which callers would run again and again. So only a call with a *place* may wait in
line. A call without one runs all the same, and waits here for a place after its second conflict.
A burst of any size then costs each call about four runs.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict

#: Far fewer than the commits that a guest may have under way, and enough to keep a line busy.
_PLACES = 64

#: The places double if none is given back for so many seconds. Their holders may be slow, or may
#: await a call that waits here.
_STANDSTILL = 1.0


class Places:
    """Only the thread of its event loop uses it."""

    def __init__(self) -> None:
        self._holders: set[object] = set()
        self._waiting: OrderedDict[object, asyncio.Future[None]] = OrderedDict()
        self._limit = _PLACES
        self._has_moved = False
        self._timer: asyncio.TimerHandle | None = None

    def take(self, call: object) -> bool:
        """True if the call has a place, or gets one now."""
        if len(self._holders) < self._limit:
            self._holders.add(call)
        return call in self._holders

    async def wait(self, call: object) -> None:
        """Gives the call a place, after those that came before it."""
        turn = self._waiting[call] = asyncio.get_running_loop().create_future()
        if self._timer is None:
            self._watch()
        await turn

    def leave(self, call: object) -> None:
        """At the end of each call, whatever its outcome."""
        self._waiting.pop(call, None)
        if call in self._holders:
            self._holders.remove(call)
            self._has_moved = True
            self._limit = max(_PLACES, self._limit - 1)
        self._admit()

    def _admit(self) -> None:
        while self._waiting and len(self._holders) < self._limit:
            call, turn = self._waiting.popitem(last=False)
            self._holders.add(call)
            # A cancelled task is about to leave, and those of a closed loop are being collected.
            if not turn.done() and not turn.get_loop().is_closed():
                turn.set_result(None)
        if not self._waiting and self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _watch(self) -> None:
        self._has_moved = False
        self._timer = asyncio.get_running_loop().call_later(_STANDSTILL, self._look)

    def _look(self) -> None:
        if not self._has_moved:
            self._limit *= 2
        self._watch()
        self._admit()
