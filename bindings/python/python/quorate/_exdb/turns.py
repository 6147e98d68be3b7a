"""A connection's waits: for its turn to write, and for events. The connections of a database, in
all processes, meet through their seats (``_native.Seat``)."""

from __future__ import annotations

import threading
import weakref
from collections.abc import Iterator

from .._errors import UsageError
from .._native import Change, Events, ReadyQueue, Seat

#: A release travels apart from the changes, so it can overtake the commit before it. A released
#: wait allows that change this long to arrive, seconds.
_OVERTAKEN = 0.05


def await_answer(seat: Seat, request: str, silence: float | None = None) -> None:
    """Makes a request. Waits for the answer, the seat's end, or ``silence`` seconds."""
    ticket = seat.ask(request)
    if seat.is_answered(request, ticket):
        return
    bell = seat.bell()
    while not (seat.is_answered(request, ticket) or seat.has_ended) and bell.wait(silence):
        pass


class Turns:
    """With eXtremeDB's manager ``mursiw`` one transaction that may write is open at a time, so no
    commit conflicts. This knows which seat and thread of this process has the turn."""

    def __init__(self) -> None:
        self._holder: tuple[weakref.ref[Seat], int] | None = None

    def take(self, seat: Seat) -> None:
        """Waits for the turn, or for the seat's end."""
        holder, thread = self._holder, threading.get_ident()
        other = holder[0]() if holder is not None and holder[1] == thread else None
        if other is not None and not other.has_ended:
            raise UsageError(
                "this thread has a transaction open on another connection, for which "
                "this one would wait for ever; end that first"
            )
        try:
            await_answer(seat, "turn")
            if not seat.has_ended:
                self._holder = weakref.ref(seat), thread
        except BaseException:
            seat.ask("done")
            raise

    def give_up(self, seat: Seat) -> None:
        """Passes the turn on, if this seat has it."""
        holder = self._holder
        if holder is not None and holder[0]() is seat:
            self._holder = None
            seat.ask("done")


def changes(events: Events, seat: Seat, watch: int | None) -> Iterator[Change]:
    """Yields changes until waits are released or the seat ends. ``watch`` is the ticket, if the
    seat watches for a release already."""
    bell, queue = seat.bell(), ReadyQueue()
    if watch is None:
        if (change := events.poll(queue, 0)) is not None:
            yield change  # most often the last one, which spares the request
        watch = seat.ask("watch")
    while not (seat.is_answered("watch", watch) or seat.has_ended):
        if (change := events.poll(queue, 0)) is not None:
            yield change
        else:
            bell.wake_when_ready(queue, 0)
            queue.wait()
            bell.take()
    if not seat.has_ended and (change := events.next(_OVERTAKEN)) is not None:
        yield change
