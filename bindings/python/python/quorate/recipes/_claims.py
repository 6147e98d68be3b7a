"""A znode that stands for one attempt of one recipe, and must never outlive that attempt.

A forgotten znode would block all other contenders for as long as the session lives. So a claim has
a random mark by which it finds its znode after a write in doubt, and a removal that cannot be done
now goes on in a thread until it is done or the session has ended.
"""

from __future__ import annotations

import logging
import threading
import time
import uuid
from contextlib import suppress
from enum import Enum, auto
from typing import Generic, NamedTuple, TypeVar

from .._errors import Error
from .._native import forked
from ..zookeeper import NoNodeError, Session, SessionExpiredError, State
from ._leases import Lease
from ._names import child, children
from ._steps import finish
from ._waits import INTERRUPTIONS, Wait

_log = logging.getLogger("quorate")

#: The pause between two searches for the znode of an interrupted call.
_SEARCH_SECONDS = 0.1


class Fence(NamedTuple):
    """The arguments of ``tx.tree.check_fence``: the holder's znode and its czxid."""

    path: str
    token: int


class _Stage(Enum):
    ABSENT = auto()
    #: Stays if Ctrl-C ends the call. The write then goes on, and may come after a later ``sync``.
    WRITING = auto()
    IN_DOUBT = auto()
    CREATED = auto()


class Claim:
    """A child of ``folder`` whose name is the mark, the ``suffix`` and perhaps a number.

    A missing ``folder`` is created. Unless ``folder_stays``, it ends after its last child.
    """

    #: Set by ``create``.
    fence: Fence

    def __init__(
        self,
        session: Session,
        folder: str,
        data: bytes,
        suffix: str = "",
        *,
        sequence: bool = False,
        ephemeral: bool = True,
        folder_stays: bool = True,
    ) -> None:
        self.session = session
        self.folder = folder
        self.data = data
        self.prefix = uuid.uuid4().hex + suffix
        self.is_ephemeral = ephemeral
        self._is_sequential = sequence
        self._folder_stays = folder_stays
        self._stage = _Stage.ABSENT
        self.is_given_up = False
        self.lease = Lease(session)
        self.depth = forked()

    @property
    def name(self) -> str:
        return self.fence.path.rpartition("/")[2]

    async def create(self, wait: Wait) -> None:
        """Creates exactly one znode. After any exception the caller must call ``remove``."""
        self.fence = await wait.ask(self._attempt)
        self._stage = _Stage.CREATED

    def _attempt(self) -> Fence:
        if self._stage is _Stage.IN_DOUBT:
            self.session.sync()
            if found := self.find():
                return found
        self._stage = _Stage.WRITING
        try:
            return self._write()
        except Error as error:
            self._stage = _Stage.IN_DOUBT if isinstance(error, INTERRUPTIONS) else _Stage.ABSENT
            raise

    def _write(self) -> Fence:
        while True:
            try:
                path, stat = self.session.create(
                    child(self.folder, self.prefix),
                    self.data,
                    ephemeral=self.is_ephemeral,
                    sequence=self._is_sequential,
                    makepath=self._folder_stays,
                    include_data=True,
                )
                return Fence(path, stat.czxid)
            except NoNodeError:
                if self._folder_stays:
                    raise
                # An empty folder may end at any moment, also just after it was found.
                self.session._ensure_folder(self.folder)

    def find(self) -> Fence | None:
        """The znode, as far as the session's reads show it."""
        for name in children(self.session, self.folder):
            path = child(self.folder, name)
            if name.startswith(self.prefix) and (stat := self.session.exists(path)):
                return Fence(path, stat.czxid)
        return None

    def forget(self) -> None:
        """Notes that the znode was deleted in another way."""
        self.lease.end()
        self._stage = _Stage.ABSENT

    def remove(self) -> bool:
        """Deletes the znode now or as soon as possible. False if it was gone already."""
        if self._stage is _Stage.ABSENT:
            return False
        try:
            self.lease.waiters.ring()  # the deletion may take long
            if self._stage is _Stage.CREATED and self.session.state != State.SUSPENDED:
                self.session.delete(self.fence.path)
                self.forget()
                return True
        except (NoNodeError, SessionExpiredError):
            self.forget()
            return False
        except INTERRUPTIONS:
            pass
        except Error:
            raise
        except BaseException:
            self._remove_later()
            raise
        self._remove_later()
        return True

    def give_up(self) -> None:
        """Makes a reported loss final, without blocking. The program will not release what it has
        lost, so a session that recovers would keep the znode."""
        was_given_up, self.is_given_up = self.is_given_up, True
        if self.session.state == State.LOST:
            self.forget()
        elif not was_given_up:
            self._remove_later()

    async def clear_from(self, session: Session, wait: Wait) -> None:
        """Deletes the znode of a claim that was given up, so that its successor never meets it."""
        if self.is_given_up and session is self.session:
            await wait.ask(self.delete_if_found)

    def _remove_later(self) -> None:
        may_come_late = self._stage is _Stage.WRITING
        self.forget()
        threading.Thread(
            target=self._sweep, args=[may_come_late], name="quorate-cleanup", daemon=True
        ).start()

    def _sweep(self, may_come_late: bool) -> None:
        wait = Wait(self.session, self.folder, None)
        # Searches are counted, not timed: a write cannot arrive while the session is suspended.
        searches = int(self.session.timeout / _SEARCH_SECONDS) if may_come_late else 0
        try:
            while not finish(wait.ask(self.delete_if_found)) and searches > 0:
                searches -= 1
                time.sleep(_SEARCH_SECONDS)
        except SessionExpiredError:
            pass
        except Exception as error:
            _log.error(
                "could not delete a znode under %r, so it remains until its session ends: %r",
                self.folder,
                error,
            )

    def delete_if_found(self) -> bool:
        self.session.sync()
        found = self.find()
        if found is not None:
            with suppress(NoNodeError):
                self.session.delete(found.path)
        return found is not None


C = TypeVar("C", bound=Claim)


class Claimant(Generic[C]):
    """A recipe that holds at most one claim. A forked child does not hold its parent's."""

    #: May be the parent's, whose fence a child can still use for work on the parent's behalf.
    _claim: C | None = None

    @property
    def _held(self) -> C | None:
        claim = self._claim
        return claim if claim is not None and claim.depth == forked() else None

    @_held.setter
    def _held(self, claim: C | None) -> None:
        self._claim = claim
