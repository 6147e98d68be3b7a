"""A connection's waits: for the write lock, and for events. The connections of a database, in
all processes, meet through their slots (``_native.Slot``)."""

from __future__ import annotations

import threading
import weakref
from collections.abc import Iterator

from .._errors import UsageError
from .._native import Change, Events, ReadyQueue, Slot

#: A release travels apart from the changes, so it can overtake the commit before it. A released
#: wait allows that change this long to arrive, seconds.
_OVERTAKEN = 0.05


def await_answer(slot: Slot, request: str, silence: float | None = None) -> None:
    """Makes a request. Waits for the answer, the slot's end, or ``silence`` seconds."""
    ticket = slot.ask(request)
    if slot.is_answered(request, ticket):
        return
    bell = slot.bell()
    while not (slot.is_answered(request, ticket) or slot.has_ended) and bell.wait(silence):
        pass


class WriteLock:
    """With eXtremeDB's manager ``mursiw`` one transaction that may write is open at a time, so no
    commit conflicts. This knows which slot and thread of this process has the write lock."""

    def __init__(self) -> None:
        self._holder: tuple[weakref.ref[Slot], int] | None = None

    def take(self, slot: Slot) -> None:
        """Waits for the write lock, or for the slot's end."""
        holder, thread = self._holder, threading.get_ident()
        other = holder[0]() if holder is not None and holder[1] == thread else None
        if other is not None and not other.has_ended:
            raise UsageError(
                "this transaction would deadlock: the same thread has a transaction open on "
                "another connection. Commit or roll back that one first"
            )
        try:
            await_answer(slot, "lock")
            while rest := slot.rest:  # the commit of a killed holder may be under way
                slot.bell().wait(rest)
            if not slot.has_ended:
                self._holder = weakref.ref(slot), thread
        except BaseException:
            slot.ask("unlock")
            raise

    def give_up(self, slot: Slot) -> None:
        """Passes the write lock on, if this slot has it."""
        holder = self._holder
        if holder is not None and holder[0]() is slot:
            self._holder = None
            slot.ask("unlock")


def changes(events: Events, slot: Slot, watch: int | None) -> Iterator[Change]:
    """Yields changes until waits are released or the slot ends. ``watch`` is the ticket, if the
    slot watches for a release already."""
    bell, queue = slot.bell(), ReadyQueue()
    if watch is None:
        if (change := events.poll(queue, 0)) is not None:
            yield change  # most often the last one, which spares the request
        watch = slot.ask("watch")
    while not (slot.is_answered("watch", watch) or slot.has_ended):
        if (change := events.poll(queue, 0)) is not None:
            yield change
        else:
            bell.wake_when_ready(queue, 0)
            queue.wait()
            bell.take()
    if not slot.has_ended and (change := events.next(_OVERTAKEN)) is not None:
        yield change
