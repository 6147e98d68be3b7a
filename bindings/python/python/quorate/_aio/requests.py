"""How the tasks of event loops begin, commit and run jobs on one database.

Whatever waits for a disk, an owner or other nodes is a ticket, which the task awaits on its loop's
descriptor. Threads remain for work that takes long, and for the tickets of cancelled tasks: their
outcome must reach the transaction even if the loop does not run again.
"""

from __future__ import annotations

import asyncio
import weakref
from functools import partial
from time import monotonic
from types import TracebackType
from typing import TypeVar

from .. import _native
from .._database import Database
from .._errors import BusyError, CommitError, ConflictError, Error, ForkedError, ThreadError
from .._loops import Loop, Threads, here
from .._native import Committed, Ticket, Transaction
from .jobs import Job
from .turns import Turns

T = TypeVar("T")

#: How many threads of each pool one database has at most.
_THREADS = 32

#: How many jobs of one loop are under way. The time limit of further ones has not begun.
_JOBS = 1000

#: A task that never has to wait lets the others run after so many seconds, as threads do.
_TURN = 0.005

#: The seconds between two looks of a task that waits for a connection, for a standstill.
_LOOK = 2.0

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
        self._loops = weakref.WeakKeyDictionary[Loop, tuple[asyncio.Semaphore, Turns]]()

    async def native(self) -> _native.Database:
        """A forked child's first call waits for the owner."""
        objects = self.blocking._objects
        if objects.link.depth != _native.forked():
            await here().call(self.waits, objects.own_link)
        return objects.link.native

    async def give_turn(self) -> None:
        """Lets the other tasks run, if it is time."""
        if (now := monotonic()) > self.turn_ends:
            self.turn_ends = now + _TURN
            await asyncio.sleep(0)

    async def redeem_begin(self, ticket: Ticket[Transaction]) -> Transaction:
        """Awaits the freshness of a transaction, and a connection for it."""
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
                commit = partial(Transaction.commit, tx, everywhere=everywhere, limit=limit)
                return await loop.call(self.waits, commit)
            try:
                committed = await loop.redeem(ticket)
            except asyncio.CancelledError:
                await loop.leave(self.waits, ticket.wait)
                raise
        except Error:
            await self.give_turn()  # the task may try again at once
            raise
        await self.give_turn()
        return committed

    async def finish(self, job: Job[T], threads: Threads) -> T:
        """``threads`` run the job's blocking form."""
        loop = here()
        if (shared := self._loops.get(loop)) is None:
            shared = self._loops[loop] = asyncio.Semaphore(_JOBS), Turns()
        room, turns = shared
        place, is_blocking = None, False
        try:
            await self.give_turn()
            if turns.contests:
                place = turns.enter(job)
            while job.is_due and not is_blocking:
                if place and place.turn:
                    await place.turn  # outside of the room, which a long line would fill
                async with room:
                    while job.is_due and job.starts_left > 0:
                        await self._try(job, loop)
                        if job.is_due and (place := turns.retry(job, place)) and place.turn:
                            break
                    else:
                        is_blocking = job.is_due
            if is_blocking:
                job.result = await loop.call(threads, job.block)
            if place:
                place.succeed(is_blocking)
            return job.result
        except asyncio.CancelledError:
            job.abandon()
            if not is_blocking:
                await loop.leave(threads, job.outlive_task)
            raise
        except CommitError:
            if place:
                place.open_line()  # or each statement in it would fail only after the one before
            raise
        finally:
            if place:
                turns.leave(place)

    async def _try(self, job: Job[T], loop: Loop) -> None:
        job.starts_left -= 1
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

    __slots__ = ("requests", "write", "serializable", "freshness", "tx")

    requests: Requests
    write: bool
    serializable: bool
    freshness: str | int | None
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
            begun = await self.requests.redeem_begin(begun)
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
                await self.requests.commit(tx)
            except asyncio.CancelledError as cancelled:
                note = "the commit is still in progress. Check `tx.committed` later for the outcome"
                cancelled.add_note(note)
                raise
