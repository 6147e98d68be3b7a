"""Queues with priorities, in kazoo's layout."""

from __future__ import annotations

import threading
from contextlib import suppress
from functools import partial

from .._errors import ParameterError
from .._forks import ProcessLocal
from ..zookeeper import (
    ConnectionLoss,
    NodeExistsError,
    NoNodeError,
    Session,
    SessionBase,
    SessionExpiredError,
    WriteInDoubtError,
)
from ._backlog import PRIORITY_MAX, Backlog
from ._claims import Claim, Claimant, Fence
from ._names import child, normal
from ._steps import finish
from ._waits import Gate, TimedOut, Wait, look_after, repeat_in_doubt


class EntryInDoubtError(WriteInDoubtError):
    """``Queue.get`` cannot tell whether it or another consumer has removed an entry."""

    #: The entry's value. Handling it risks a duplicate, and dropping it risks a loss.
    value: bytes


class _Entries:
    """The producer's side of both queues."""

    def __init__(self, session: SessionBase, path: str, below: str) -> None:
        self.client = session
        self.path = normal(path)
        if self.path == "/":
            raise ParameterError("the root cannot be a queue. Use a path below it")
        self._entries_path = self.path + below
        self._is_kept = False

    def put(self, value: bytes, priority: int = 100) -> None:
        """Adds an entry. Lower priorities, from 0 to 999, come first, and equal ones in order.

        The write is never repeated: after ``WriteInDoubtError`` the entry may be in the queue.
        """
        prefix = self._prefix([value], priority)
        try:
            if not self._is_kept:  # a lock may have created the path
                repeat_in_doubt(lambda: self.client._pin(self._entries_path))
                self._is_kept = True
            self.client.create(prefix, value, sequence=True)
        except NoNodeError:
            self._ensure_paths()
            self.client.create(prefix, value, sequence=True)

    def _prefix(self, values: list[bytes], priority: int) -> str:
        for value in values:
            if not isinstance(value, bytes):
                raise TypeError(f"the value of an entry must be bytes, not {type(value).__name__}")
        if not isinstance(priority, int):
            raise TypeError(f"priority must be an int, not {type(priority).__name__}")
        if not 0 <= priority <= PRIORITY_MAX:
            raise ParameterError(f"priority must be from 0 to {PRIORITY_MAX}, not {priority}")
        return child(self._entries_path, f"entry-{priority:03d}-")

    def _ensure_paths(self) -> None:
        """The folder stays: a new one would use the names of entries again, and a slow consumer
        could then remove another entry than the one that it has read."""
        repeat_in_doubt(lambda: self.client.ensure_path(self._entries_path))

    def __len__(self) -> int:
        """The number of entries, including the locked ones."""
        stat = self.client.exists(self._entries_path)
        return 0 if stat is None else stat.numChildren


class Queue(_Entries):
    """A queue that gives each entry to at most one consumer. Threads may share the object.

    Entries stay when a session expires, and its calls then raise ``SessionExpiredError``. An entry
    is lost if its consumer dies after ``get``; ``LockingQueue`` avoids that.
    """

    _getting = ProcessLocal(threading.Lock)

    def __init__(self, session: SessionBase, path: str) -> None:
        super().__init__(session, path, "")
        self._backlog = Backlog(session, self.path, self.path, None)

    def get(self) -> bytes | None:
        """Removes the first entry and returns its value, or None if the queue is empty.

        Raises ``EntryInDoubtError`` if the answer to the removal is lost and the entry is gone.
        """
        with self._getting:
            try:
                while (name := self._backlog.first_after_sync()) is not None:
                    value = self._remove(child(self.path, name))
                    self._backlog.note_gone(name)
                    if value is not None:
                        return value
            except BaseException:
                self._backlog.reset()
                raise
        return None

    def _remove(self, path: str) -> bytes | None:
        with suppress(NoNodeError):
            value = self.client.get(path)[0] or b""
            while not self._delete(path, value):
                pass
            return value
        return None

    def _delete(self, path: str, value: bytes) -> bool:
        """False if the write is known not to have happened."""
        session = self.client._present()
        try:
            session.delete(path)
            return True
        except WriteInDoubtError as doubt:
            with suppress(WriteInDoubtError):
                if look_after(doubt, session, lambda: session.exists(path)):
                    return False
            error = EntryInDoubtError(
                f"the removal of {path!r} is in doubt: the reply was lost, so another consumer "
                "may also receive the entry. The entry is in this exception's `value`"
            )
            error.path, error.value = path, value
            raise error from doubt


class _EntryLock(Claim):
    """The name of this znode is the entry's, so its value carries the mark."""

    def __init__(self, session: Session, folder: str, entries: str, name: str) -> None:
        super().__init__(session, folder, b"")
        self.data = self.prefix.encode()
        self.entry = child(entries, name)
        self.path = child(folder, name)
        self.value = b""

    def _write(self) -> Fence:
        with self.session.transaction() as multi:
            multi.check(self.entry, -1)
            multi.create(self.path, self.data, ephemeral=True)
        return Fence(self.path, self.session.get(self.path)[1].czxid)

    def find(self) -> Fence | None:
        with suppress(NoNodeError):
            mark, stat = self.session.get(self.path)
            if mark == self.data:
                return Fence(self.path, stat.czxid)
        return None


class LockingQueue(_Entries, Claimant[_EntryLock]):
    """A queue whose entries stay until a consumer has finished them: ``get`` locks an entry, and
    ``consume`` removes it. One object works on one entry, so each consumer needs its own.

    When a consumer's session expires, its entry goes to another consumer, so an entry may be
    handled more than once. ``consume`` then returns False, and ``get`` raises
    ``SessionExpiredError``.
    """

    _getting = ProcessLocal(Gate)

    def __init__(self, session: SessionBase, path: str) -> None:
        super().__init__(session, path, "/entries")
        self._taken_path = child(self.path, "taken")
        self._backlog = Backlog(session, self.path, self._entries_path, self._taken_path)

    @property
    def processing_element(self) -> tuple[str, bytes] | None:
        """The name and value of the locked entry."""
        claim = self._claim
        return None if claim is None else (claim.name, claim.value)

    @property
    def fence(self) -> Fence | None:
        """The lock of the entry, for ``tx.tree.check_fence(*fence)``."""
        claim = self._claim
        return None if claim is None else claim.fence

    def put_all(self, values: list[bytes], priority: int = 100) -> None:
        """As ``put`` for several entries, of which all or none are added."""
        if not isinstance(values, list):
            raise TypeError(f"values must be a list of bytes, not {type(values).__name__}")
        prefix = self._prefix(values, priority)
        try:
            self._create_all(prefix, values)
        except NoNodeError:
            self._ensure_paths()
            self._create_all(prefix, values)

    def _create_all(self, prefix: str, values: list[bytes]) -> None:
        with self.client.transaction() as multi:
            for value in values:
                multi.create(prefix, value, sequence=True)

    def _ensure_paths(self) -> None:
        repeat_in_doubt(lambda: self.client.ensure_path(self._taken_path))
        super()._ensure_paths()

    def get(self, timeout: float | None = None) -> bytes | None:
        """Waits for a free entry, locks it and returns its value. None after ``timeout`` seconds.

        While this object holds an entry, it returns that entry again.
        """
        return finish(self._get(timeout))

    async def _get(self, timeout: float | None) -> bytes | None:
        wait = Wait(self.client, self.path, timeout)
        with suppress(TimedOut):
            await wait.enter(self._getting)
            try:
                take = partial(self._take, wait=wait, may_wait=timeout != 0)
                return (await wait.across_sessions(take)).value
            finally:
                self._getting.release()
        return None

    async def _take(self, session: Session, wait: Wait, *, may_wait: bool) -> _EntryLock:
        held = self._held
        if held is not None and held.session is session:
            await held.lease.begin(wait)
            if await wait.ask(held.find):
                return held
        self._held = None
        return await self._lock_next(session, wait, may_wait=may_wait)

    async def _lock_next(self, session: Session, wait: Wait, *, may_wait: bool) -> _EntryLock:
        try:
            while True:
                name = await wait.ask(self._backlog.first_after_sync)
                while name is None:
                    await self._backlog.wait_for_change(wait)
                    name = await wait.ask(self._backlog.first)
                if held := await self._try_lock(session, name, wait):
                    return held
                if may_wait:
                    wait.seconds_left()  # lost races must not hold the call beyond its deadline
        except BaseException as error:
            if not isinstance(error, TimedOut):
                self._backlog.reset()
            raise

    async def _try_lock(self, session: Session, name: str, wait: Wait) -> _EntryLock | None:
        lock = _EntryLock(session, self._taken_path, self._entries_path, name)
        try:
            await lock.create(wait)
            lock.value = (await wait.ask(lambda: self.client.get(lock.entry)))[0] or b""
            await lock.lease.begin(wait)
            self._held = lock
        except NodeExistsError:
            self._backlog.note_taken(name)
        except NoNodeError as error:
            if error.path == lock.entry:
                self._backlog.note_gone(name)
            else:
                await wait.ask(self._ensure_paths)
        finally:
            if self._held is not lock:
                lock.remove()
        return self._held

    def holds_lock(self) -> bool:
        """Checks with the cluster whether this object still holds its entry. False if the check
        fails."""
        held = self._held
        if held is None or not held.session.connected:
            return False
        try:
            held.session.sync()
            return held.find() is not None
        except (ConnectionLoss, SessionExpiredError):
            return False

    def consume(self) -> bool:
        """Removes the locked entry. False if there is none, or its lock was lost."""
        held = self._held
        if held is None:
            return False
        try:
            is_consumed = held.find() is not None and self._delete(held)
        except SessionExpiredError:
            is_consumed = False
        self._held = None
        return is_consumed

    def _delete(self, held: _EntryLock) -> bool:
        while True:
            try:
                with held.session.transaction() as multi:
                    multi.delete(held.path)
                    multi.delete(held.entry)
                return True
            except NoNodeError as error:
                if error.path == held.entry:
                    held.remove()
                return False
            except WriteInDoubtError as doubt:
                # The session is alive, so its own write has removed a lock that is gone.
                if look_after(doubt, held.session, held.find) is None:
                    return True

    def release(self) -> bool:
        """Returns the locked entry to the queue. False if there is none, or its lock was lost."""
        held, self._held = self._held, None
        if held is None:
            return False
        try:
            if held.session.connected and held.find() is None:
                return False
        except (ConnectionLoss, SessionExpiredError):
            pass
        return held.remove()
