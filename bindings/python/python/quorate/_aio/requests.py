"""How the tasks of event loops begin, commit and run jobs on one database.

Whatever waits for a disk, an owner or other nodes is a ticket, which the task awaits on its loop's
descriptor. Threads remain for work that takes long, and for the tickets of cancelled tasks: their
outcome must reach the transaction even if the loop does not run again.
"""

from __future__ import annotations

import asyncio
import contextlib
import weakref
from functools import partial
from time import monotonic
from types import CoroutineType, TracebackType
from typing import Any, TypeVar, cast

from .. import _native
from .._database import Database
from .._errors import BusyError, ConflictError, Error, ForkedError, ThreadError
from .._loops import Loop, Threads, Unawaited, here
from .._native import Committed, Ticket, Transaction
from .deadlines import Deadline, Outage
from .dropped import MAY_BE_STORED, Cancellations, Commit, Request
from .jobs import Job, Run
from .places import Places

T = TypeVar("T")

#: How many threads of each pool one database has at most.
_THREADS = 32

#: How many jobs of one loop are under way. Further ones wait for them.
_JOBS = 1000

#: A task that never has to wait lets the others run after so many seconds, as threads do.
_TURN = 0.005

#: The seconds between two looks of a task that waits for a connection, for a standstill.
_LOOK = 2.0

#: How many seconds ``close`` waits for abandoned work where there is no ``timeout``.
_CLOSE_WAIT = 10.0

#: Jobs with a place are few, and must not queue for the room when their turn has come.
_NO_ROOM = contextlib.nullcontext()

_end_block = Transaction.__exit__


class Requests:
    """Any number of loops may use it, each in its own thread."""

    def __init__(self, blocking: Database) -> None:
        self.blocking = blocking
        #: For bodies and statements, which are mostly short.
        self.work = Threads(_THREADS, is_thrifty=True)
        #: For calls that wait in their thread.
        self.waits = Threads(_THREADS)
        #: A database alone runs its procedures one after the other anyway.
        self.procedures = Threads(1)
        self.turn_ends = 0.0
        self.outage = Outage()
        self._unawaited = Unawaited()
        self._rooms = weakref.WeakKeyDictionary[Loop, asyncio.Semaphore]()
        self._places = weakref.WeakKeyDictionary[Loop, Places]()
        self._cancellations = weakref.WeakKeyDictionary[Loop, Cancellations]()

    async def native(self) -> _native.Database:
        """A forked child's first call waits for the owner."""
        objects = self.blocking._objects
        if objects.link.depth != _native.forked():
            await here().call(self.waits, objects.own_link)
        return objects.link.native

    def close(self) -> None:
        """Blocks until the work of cancelled tasks is over, and closes the database."""
        # A commit ends by itself after `timeout`, and then its thread must still hear of that.
        end = monotonic() + (self.blocking._objects.link.native.timeout or _CLOSE_WAIT) + 1
        for work in self._unawaited.ends():
            work.wait(max(end - monotonic(), 0))
        self.blocking.close()
        for threads in (self.work, self.waits, self.procedures):
            threads.retire()

    async def give_turn(self) -> None:
        """Lets the other tasks run, if it is time."""
        if (now := monotonic()) > self.turn_ends:
            self.turn_ends = now + _TURN
            await asyncio.sleep(0)

    async def redeem_begin(self, ticket: Ticket[T]) -> T:
        """Awaits fresh data, and perhaps a connection. Cancelling leaves nothing behind."""
        try:
            await self.give_turn()  # after an error the task may try again at once
            return await here().redeem(ticket, _LOOK)
        finally:
            ticket.discard()  # a traceback would keep it

    async def commit(
        self, tx: Transaction, everywhere: bool = False, limit: float | None = None
    ) -> Committed:
        loop = here()
        try:
            ticket = _native.start_commit(tx, False, everywhere, limit)
            if ticket is None:
                return await self._commit_in_thread(tx, everywhere, limit)
            try:
                committed = await loop.redeem(ticket)
            except asyncio.CancelledError:
                self.note_cancelled(request := Commit())
                await self._unawaited.leave(self.waits, partial(request.wait, ticket.wait))
                raise
        except Error as error:
            await self._give_turn_after(error)
            raise
        await self.give_turn()
        return committed

    async def _give_turn_after(self, error: Error) -> None:
        """The task may try its commit again at once. A cancellation here hides the error."""
        try:
            await self.give_turn()
        except asyncio.CancelledError:
            self.note_cancelled(request := Request())
            request.is_done = isinstance(error, MAY_BE_STORED)
            request.end()
            raise

    async def _commit_in_thread(
        self, tx: Transaction, everywhere: bool, limit: float | None
    ) -> Committed:
        request = Commit()
        commit = partial(Transaction.commit, tx, everywhere=everywhere, limit=limit)
        try:
            return await self._unawaited.call(self.waits, partial(request.wait, commit))
        except asyncio.CancelledError:
            self.note_cancelled(request)
            raise

    def note_cancelled(self, request: Request) -> None:
        """The current task was cancelled in this request."""
        self._cancellations.setdefault(here(), Cancellations()).note(request)

    async def run(self, job: Run[T]) -> T:
        if (places := self._places.get(loop := here())) is None:
            places = self._places[loop] = Places()
        job.places = places
        try:
            await self.finish(job, self.waits)
            return await self._run_coroutine(job) if job.is_async else job.result
        finally:
            places.leave(job)

    async def _run_coroutine(self, job: Run[T]) -> T:
        try:
            while True:
                if wait := job.wait_for_place():
                    await wait
                try:
                    return await self._await_body(job)
                except ConflictError as conflict:
                    job.lose(conflict)
                await asyncio.sleep(job.pause())
        except asyncio.CancelledError:
            if not job.is_committing:
                self.note_cancelled(job)
                job.end()
            raise

    async def _await_body(self, job: Run[T]) -> T:
        """It takes no place in the room, since its body may await further jobs."""
        job.deadline.check()
        block = _BlockOfJob()
        block.requests, block.deadline, block.tx = self, job.deadline, None
        block.write, block.serializable, block.freshness = True, job.serializable, "local"
        async with block as tx:
            began = monotonic()
            result = job.call_body(tx)
            if isinstance(result, CoroutineType):
                result = await result
            job.deadline.start += monotonic() - began
            job.is_committing = True
            return cast(T, result)

    async def finish(self, job: Job[Any], threads: Threads) -> None:
        """Gives the job its result. ``threads`` run its blocking form."""
        loop = here()
        if (room := self._rooms.get(loop)) is None:
            room = self._rooms[loop] = asyncio.Semaphore(_JOBS)
        is_blocking = False
        try:
            await self.give_turn()
            # Before the room, so that the waits of all jobs run at the same time.
            if (confirmation := job.start_confirmation()) is not None:
                await self.redeem_begin(confirmation)
                job.deadline.waited = monotonic() - job.deadline.start
            while job.is_due and job.starts_left > 0:
                if wait := job.wait_for_place():
                    await wait  # outside of the room, which a burst would fill
                async with _NO_ROOM if job.has_place else room:
                    await self._try(job, loop)
            if is_blocking := job.is_due:
                await self._unawaited.call(threads, partial(job.finish_with, job.block))
        except asyncio.CancelledError:
            job.abandon()
            self.note_cancelled(job)
            if not is_blocking and job.may_outlive_task():
                await self._unawaited.leave(threads, partial(job.finish_with, job.outlive_task))
            elif not is_blocking:
                job.end()
            raise
        except Error as error:
            with contextlib.suppress(ForkedError):
                self.outage.note(job.native, error)
            raise

    async def _try(self, job: Job[Any], loop: Loop) -> None:
        job.starts_left -= 1
        if pause := job.pause():
            await asyncio.sleep(pause)
        job.deadline.check()
        if not job.start_on_loop():
            await loop.call(self.work, job.start_in_thread)
        if job.ticket is not None:
            try:
                job.succeed(await loop.redeem(job.ticket))
            except ConflictError as conflict:
                job.lose(conflict)


class Block:
    """The context manager of ``aio.Database.transaction``. A read passes through it in about a
    microsecond, so it has no ``__init__``, and repeats the first checks of the calls it makes."""

    __slots__ = ("requests", "write", "serializable", "freshness", "deadline", "tx")

    requests: Requests
    write: bool
    serializable: bool
    freshness: str | int | None
    #: Unless a job has given one, it is made once there has been a wait.
    deadline: Deadline | None
    tx: Transaction | None

    async def __aenter__(self) -> Transaction:
        if self.tx is not None:
            raise RuntimeError(
                "this context manager already has a transaction. Call transaction() for each block"
            )
        try:
            native = self.requests.blocking._objects.link.native
            begun = native.begin_or_start(self.write, self.serializable, self.freshness)
        except (BusyError, ForkedError):
            await self.requests.give_turn()  # other tasks may have old snapshots to end
            native = await self.requests.native()
            begun = native.begin_or_start(self.write, self.serializable, self.freshness)
        if not isinstance(begun, Transaction):
            self.deadline = self.deadline or Deadline(native, self.requests.outage)
            tx, waited = await self.requests.redeem_begin(begun)
            self.deadline.waited += waited
            begun = tx
        self.tx = begun
        return begun

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        tx = self.tx
        assert tx is not None
        if kind is not None or not self.write:
            if kind is asyncio.CancelledError and self.write:
                self._note_rollback(tx)
            try:
                _end_block(tx, kind)
            except ThreadError:
                # After a cancelled `await db.commit(tx)` the commit goes on, and ends it.
                if kind is None:
                    raise
            if kind is None and monotonic() > self.requests.turn_ends:
                await self.requests.give_turn()
        elif tx.is_open:
            try:
                await self.requests.commit(
                    tx, False, self.deadline.limit() if self.deadline else None
                )
            except asyncio.CancelledError as cancelled:
                note = "the commit is still in progress. Check `tx.committed` later for the outcome"
                cancelled.add_note(note)
                raise

    def _note_rollback(self, tx: Transaction) -> None:
        if Transaction._has_writes(tx):
            self.requests.note_cancelled(request := Request())
            request.end()


class _BlockOfJob(Block):
    """The block around the coroutine of ``run``."""

    __slots__ = ()

    def _note_rollback(self, tx: Transaction) -> None:
        """The job is noted instead, also if it has not written yet."""
