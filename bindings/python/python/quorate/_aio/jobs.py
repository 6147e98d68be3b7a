"""The calls that do some work and then commit it: ``run``, ``sql`` and ``call``.

A job is started, which gives a ticket, and is started again after a conflict. A statement or call
that cannot be done that way ends in its blocking form. Of a cancelled job only a call goes on,
and a start that has begun.
"""

from __future__ import annotations

import inspect
import threading
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from time import monotonic, thread_time
from types import CoroutineType, GeneratorType
from typing import Any, Generic, TypeVar

from .. import _native, _procedures
from .._errors import ConflictError, ParameterError
from .._functions import finished, plain
from .._native import Committed, Ticket, Transaction
from .._results import Result
from .._statements import Parameters
from .deadlines import Deadline
from .dropped import Request
from .places import Places

T = TypeVar("T")

#: So occasional conflicts of a statement are retried without a thread that waits.
_STARTS = 3

#: A statement that takes so many seconds of processor time is completed in its thread.
_LONG = 0.01

#: After so many conflicts a body runs again only with a place in line.
_LOSSES_WITHOUT_PLACE = 2


class Job(Request, ABC, Generic[T]):
    """One task uses it, and lends it to one thread at a time."""

    result: T
    #: True if its commits may wait in line at a hot record: see ``places``.
    has_place = False

    def __init__(self, native: _native.Database, deadline: Deadline) -> None:
        self.native = native
        self.deadline = deadline
        #: The request of the last start, until its outcome is taken.
        self.ticket: Ticket[Any] | None = None
        #: True while the job has neither a ticket nor a result, and has not failed.
        self.is_due = True
        self.starts_left = _STARTS
        self._lock = threading.Lock()
        self._is_abandoned = False

    def start_confirmation(self) -> Ticket[bool] | None:
        """A ticket for the freshness that all its starts need."""
        return None

    def wait_for_place(self) -> Awaitable[None] | None:
        """What to await before its next start."""
        return None

    def pause(self) -> float:
        """The seconds to wait before its next start."""
        return 0.0

    def start_on_loop(self) -> bool:
        """Runs it once, up to its ticket. False if that needs a thread."""
        return False

    def start_in_thread(self) -> None:
        """As ``start_on_loop``. If it cannot be done, no start is left."""
        with self._lock:
            if not self._is_abandoned:
                self.deadline.check()
                self._start_or_give_up()

    def _start_or_give_up(self) -> None:
        self.starts_left = 0

    @abstractmethod
    def succeed(self, outcome: Any) -> None:
        """Takes the outcome of the ticket."""

    def lose(self, conflict: ConflictError) -> None:
        """Takes the conflict that the ticket raised."""
        raise conflict

    def block(self) -> None:
        """Does what is due, in this thread."""
        if self.is_wanted():
            self.deadline.check()
            self._block()

    def _block(self) -> None:
        raise AssertionError("a job without a blocking form has a start left")

    def is_wanted(self) -> bool:
        """True if what has not been submitted should still be done."""
        return not self._is_abandoned

    def abandon(self) -> None:
        """Its task was cancelled."""
        self._is_abandoned = True

    def may_outlive_task(self) -> bool:
        """False if an abandoned job has left nothing to wait for, which spares a thread."""
        # In this order: a start sets the ticket before it releases the lock.
        return self._lock.locked() or self.ticket is not None or self.is_wanted()

    def outlive_task(self) -> None:
        """Waits in this thread for what an abandoned job has submitted."""
        with self._lock:  # a start may still be running
            ticket = self.ticket
        if ticket is not None:
            self.succeed(ticket.wait())
        if self.is_due:
            self.block()


class Run(Job[T]):
    """``Database.run``. A plain body may block, so it never runs on the loop."""

    places: Places

    def __init__(
        self,
        native: _native.Database,
        deadline: Deadline,
        body: Callable[[Transaction], Any],
        serializable: bool = False,
        attempts: int = 100,
    ) -> None:
        if attempts < 1:
            raise ParameterError(f"attempts must be at least 1, not {attempts}")
        super().__init__(native, deadline)
        #: One more than it takes, since its last conflict ends it.
        self.starts_left = attempts + 1
        self.serializable = serializable
        #: True once the body is known to give a coroutine. Nothing is due in a thread then.
        self.is_async = inspect.iscoroutinefunction(body)
        self.is_due = not self.is_async
        #: True from the end of such a coroutine until its commit has lost.
        self.is_committing = False
        self._body = body
        self._attempts = attempts
        self._losses = 0
        self._series = 0
        self._tx: Transaction | None = None

    def start_confirmation(self) -> Ticket[bool] | None:
        return _native.start_confirmation(self.native, None)

    def wait_for_place(self) -> Awaitable[None] | None:
        self.has_place = self.places.take(self)
        if self.has_place or self._losses < _LOSSES_WITHOUT_PLACE:
            return None
        self.has_place = True  # by the time of its next start
        return self.places.wait(self)

    def pause(self) -> float:
        return _native.retry_pause(self._losses)

    def call_body(self, tx: Transaction) -> Any:
        """The body's result, or its coroutine."""
        if self._attempts > 1 and self.has_place:
            self._series = tx._will_retry(self._series, self._losses)
        result = self._body(tx)
        if isinstance(result, GeneratorType):
            plain(self._body, "the body")
        return result if isinstance(result, CoroutineType) else finished(result, "the body")

    def _start_or_give_up(self) -> None:
        self.is_due = False
        try:
            self.ticket = self._run_body()
            self.is_done = self.ticket is None and not self.is_async
        except ConflictError as conflict:
            self.lose(conflict)
        finally:
            self._tx = None

    def _run_body(self) -> Ticket[Committed] | None:
        tx = self._tx = self.native.begin(True, self.serializable, "local")
        try:
            began = monotonic()
            self.result = result = self.call_body(tx)
            self.deadline.start += monotonic() - began
            limit = self.deadline.limit()
        except BaseException as error:
            Transaction.__exit__(tx, type(error))
            raise
        if isinstance(result, CoroutineType):  # a lambda or a decorator has hidden it
            result.close()
            self.is_async = True
            Transaction.__exit__(tx, Exception)
        return _native.start_commit(tx, True, False, limit) if tx.is_open else None

    def succeed(self, outcome: object) -> None:
        self.ticket = None
        self.is_done = True

    def lose(self, conflict: ConflictError) -> None:
        self.ticket = None
        self.is_committing = False
        self._losses += 1
        if self._losses >= self._attempts:
            raise conflict
        self.is_due = True

    def abandon(self) -> None:
        super().abandon()
        if (tx := self._tx) is not None:
            Transaction._interrupt(tx)


class Sql(Job[Result]):
    """``Database.sql``."""

    def __init__(
        self,
        native: _native.Database,
        deadline: Deadline,
        text: str,
        parameters: Parameters | None,
        freshness: str | int | None = None,
    ) -> None:
        super().__init__(native, deadline)
        self.statement = _native.Statement(native, text, parameters, freshness)
        self._freshness = freshness

    def start_confirmation(self) -> Ticket[bool] | None:
        return _native.start_confirmation(self.native, self._freshness)

    def start_on_loop(self) -> bool:
        return self._start(may_block=False)

    def _start_or_give_up(self) -> None:
        before = thread_time()
        if not self._start(may_block=True):
            self.starts_left = 0
        elif self.ticket is not None and thread_time() - before > _LONG:
            # Making its rows would take long too, and the loop would have to do that.
            ticket, self.ticket = self.ticket, None
            self.succeed(ticket.wait())

    def _start(self, may_block: bool) -> bool:
        self.is_due = False
        started = self.statement.start(may_block, self.deadline.limit())
        if isinstance(started, Ticket):
            self.ticket = started
        else:
            self.succeed(started)
        return started is not None

    def succeed(self, outcome: Any) -> None:
        self.ticket = None
        self.is_due = not isinstance(outcome, Result)
        if not self.is_due:
            self.is_done = True
            self.result = outcome

    def _block(self) -> None:
        self.succeed(self.statement.finish())

    def is_write(self) -> bool:
        return not self.statement.is_query()

    def abandon(self) -> None:
        super().abandon()
        self.statement.interrupt()


class Call(Job[Any]):
    """``Database.call``."""

    def __init__(
        self,
        native: _native.Database,
        deadline: Deadline,
        procedure: str,
        arguments: tuple[Any, ...],
        limit: float | None = None,
        run_limit: float | None = None,
    ) -> None:
        super().__init__(native, deadline)
        self._procedure = procedure
        self._arguments = _procedures.encode(arguments)
        self._limit = limit
        self._run_limit = run_limit

    def start_on_loop(self) -> bool:
        self.starts_left = 0
        self.ticket = _native.start_call(
            self.native, self._procedure, self._arguments, self._time_left(), self._run_limit
        )
        self.is_due = self.ticket is None
        return True

    def succeed(self, outcome: Any) -> None:
        self.ticket = None
        self.is_due = outcome is False
        if not self.is_due:
            self.is_done = True
            self.result = _procedures.decode(outcome)

    def is_wanted(self) -> bool:
        return super().is_wanted() or not self.deadline.is_passed()

    def _block(self) -> None:
        answer = self.native.call(
            self._procedure, self._arguments, limit=self._time_left(), run_limit=self._run_limit
        )
        self.succeed(answer)

    def _time_left(self) -> float | None:
        return self.deadline.limit() if self._limit is None else self._limit
