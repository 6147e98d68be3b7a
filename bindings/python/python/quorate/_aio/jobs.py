"""The calls that do some work and then commit it: ``run``, ``sql`` and ``call``.

A job is started, which gives a ticket, and is started again after a conflict. A job that cannot be
done that way, or keeps losing, ends in its blocking form: that takes turns with its rivals. The
blocking form also finishes the job of a cancelled task.
"""

from __future__ import annotations

import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from time import thread_time
from types import GeneratorType
from typing import Any, Generic, TypeVar

from .. import _native, _procedures
from .._database import Database
from .._errors import ConflictError
from .._functions import finished, plain
from .._native import Committed, Ticket, Transaction
from .._results import Result
from .._statements import Parameters

T = TypeVar("T")

#: So occasional conflicts are retried without a thread that waits.
_STARTS = 3

#: A statement that takes so many seconds of processor time is completed in its thread.
_LONG = 0.01


class Job(ABC, Generic[T]):
    """One task uses it, and lends it to one thread at a time."""

    result: T

    def __init__(self) -> None:
        #: The request of the last start, until its outcome is taken.
        self.ticket: Ticket[Any] | None = None
        #: True while the job has neither a ticket nor a result, and has not failed.
        self.is_due = True
        self.starts_left = _STARTS
        self._lock = threading.Lock()
        self._is_abandoned = False

    def start_on_loop(self) -> bool:
        """Runs it once, up to its ticket. False if that needs a thread."""
        return False

    def start_in_thread(self) -> None:
        """As ``start_on_loop``. If it cannot be done, no start is left."""
        with self._lock:
            if not self._is_abandoned:
                self._start_or_give_up()

    def _start_or_give_up(self) -> None:
        self.starts_left = 0

    @abstractmethod
    def succeed(self, outcome: Any) -> None:
        """Takes the outcome of the ticket."""

    def lose(self, conflict: ConflictError) -> None:
        """Takes the conflict that the ticket raised."""
        raise conflict

    @abstractmethod
    def block(self) -> T:
        """Does what is due, in this thread."""

    def abandon(self) -> None:
        """Its task was cancelled."""
        self._is_abandoned = True

    def outlive_task(self) -> None:
        """Finishes an abandoned job in this thread."""
        with self._lock:  # a start may still be running
            ticket = self.ticket
        if ticket is not None:
            try:
                self.succeed(ticket.wait())
            except ConflictError as conflict:
                self.lose(conflict)
        if self.is_due:
            self.block()


class Run(Job[T]):
    """``Database.run``. The body may block, so it never runs on the loop."""

    def __init__(
        self,
        database: Database,
        body: Callable[[Transaction], T],
        serializable: bool = False,
        attempts: int = 100,
    ) -> None:
        super().__init__()
        self.starts_left = min(_STARTS, attempts)
        self._database = database
        self._body = body
        self._serializable = serializable
        self._attempts_left = attempts
        self._losses = 0
        self._series = 0

    def _start_or_give_up(self) -> None:
        self.is_due = False
        self._attempts_left -= 1
        try:
            self.ticket = self._run_body()
        except ConflictError as conflict:
            self.lose(conflict)

    def _run_body(self) -> Ticket[Committed] | None:
        tx = self._database.transaction(serializable=self._serializable)
        try:
            if self._attempts_left > 0 or self._series:
                self._series = tx._will_retry(self._series, self._losses)
            result = self._body(tx)
            if isinstance(result, GeneratorType):
                plain(self._body, "the body")
            self.result = finished(result, "the body")
        except BaseException as error:
            Transaction.__exit__(tx, type(error))
            raise
        return _native.start_commit(tx, may_block=True) if tx.is_open else None

    def succeed(self, outcome: object) -> None:
        self.ticket = None

    def lose(self, conflict: ConflictError) -> None:
        self.ticket = None
        self._losses += 1
        if self._attempts_left == 0:
            raise conflict
        self.is_due = True

    def block(self) -> T:
        return self._database._run(
            self._body, self._serializable, self._attempts_left, self._series, self._losses
        )


class Sql(Job[Result]):
    """``Database.sql``."""

    def __init__(
        self,
        native: _native.Database,
        text: str,
        parameters: Parameters | None,
        freshness: str | int | None = None,
    ) -> None:
        super().__init__()
        self.text = text
        self.statement = _native.Statement(native, text, parameters, freshness)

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
        started = self.statement.start(may_block)
        if isinstance(started, Ticket):
            self.ticket = started
        else:
            self.succeed(started)
        return started is not None

    def succeed(self, outcome: Any) -> None:
        self.ticket = None
        self.is_due = not outcome
        if outcome:
            self.result = Result(*outcome)

    def block(self) -> Result:
        return Result(*self.statement.finish())

    def abandon(self) -> None:
        super().abandon()
        self.statement.interrupt()


class Call(Job[Any]):
    """``Database.call``."""

    def __init__(
        self,
        native: _native.Database,
        procedure: str,
        arguments: tuple[Any, ...],
        limit: float | None = None,
        run_limit: float | None = None,
    ) -> None:
        super().__init__()
        self._native = native
        self._procedure = procedure
        self._arguments = _procedures.encode(arguments)
        self._limit = limit
        self._run_limit = run_limit

    def start_on_loop(self) -> bool:
        self.starts_left = 0
        self.ticket = _native.start_call(
            self._native, self._procedure, self._arguments, self._limit, self._run_limit
        )
        self.is_due = self.ticket is None
        return True

    def succeed(self, outcome: Any) -> None:
        self.ticket = None
        self.is_due = outcome is False
        if not self.is_due:
            self.result = _procedures.decode(outcome)

    def block(self) -> Any:
        answer = self._native.call(
            self._procedure, self._arguments, limit=self._limit, run_limit=self._run_limit
        )
        return _procedures.decode(answer)
