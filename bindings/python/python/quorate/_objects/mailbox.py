"""Calls for which neither the caller nor the leader has the class.

The caller leaves its request in a record. A node with the class replaces the request by the answer,
in the swap that changes the object, so the call takes effect once. The caller withdraws a request
by a swap too, so a call that timed out never takes effect.

Nodes with a class hear only of new records, so an ordinary change of an object does not wake them.
"""

from __future__ import annotations

import logging
import threading
import time
import uuid
import weakref

from .._errors import AnswerLostError, ClosedError, Error, ForkedError, NoClassError, StoppedError
from .._native import Bell
from . import stored
from .link import Link
from .runner import Call
from .stored import Swap

#: The keys of requests are ``call/SECONDS/RANDOM``, and lie in this range.
_CALLS = slice("call/", "call0")

#: Seconds until the next attempt after an error.
_PAUSE = 0.05

#: Seconds after which a read lease that does not show a commit has run out.
_LEASE_WAIT = 0.4

#: An answer is deleted this long after its request, in case the caller has died.
_ABANDONED_SECONDS = 2 * 3600

_log = logging.getLogger("quorate")


def ask(link: Link, call: Call, timeout: float) -> bytes:
    """The answer of a node that has the class."""
    path = f"call/{int(time.time())}/{uuid.uuid4().hex}"
    changes, bell = link.watch(["update", "delete"]), Bell()
    link.swap([Swap(path, 0, call.encode())])
    end = time.monotonic() + timeout
    while True:
        changes.ring_at_next(bell)
        with link.read() as tx:
            index, row = tx.snapshot, stored.table(tx).get(path)
        if row is None:
            lost = AnswerLostError(
                f"the call of {call.member!r} completed, but its result was deleted as abandoned "
                "because clocks differ or this process was paused. Read the object instead of "
                "calling again"
            )
            lost.index = index
            raise lost
        if row.stamp != row.first:
            _forget(link, path, row.stamp)
            return bytes(row.data)
        if time.monotonic() >= end and link.swap([Swap(path, row.stamp, None)]):
            raise NoClassError(
                f"nothing was changed: no node with the class {call.class_name!r} ran "
                f"{call.member!r} within {timeout} s. Import the class here, or start an "
                "application that has it and calls db.share(). If the class moved to another "
                "module, call db.share() once"
            )
        bell.wait(end - time.monotonic())


def _forget(link: Link, path: str, stamp: int) -> None:
    """The answer was seen here, perhaps before all current readers see the change. This later
    commit waits for them."""
    try:
        link.swap([Swap(path, stamp, None)])
    except Error as error:  # the call is done, and its caller must hear that
        _log.debug("could not delete a call's result, which will be removed later: %r", error)
        time.sleep(_LEASE_WAIT)


class Server:
    """Answers requests in a thread, which ends with the database."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._requests = link.watch(["insert"])
        #: Makes the thread look again.
        self.bell = Bell()
        #: Held while the thread uses the database, which cannot be closed then.
        self.lock = threading.Lock()
        weakref.finalize(self, self.bell.ring).atexit = False
        thread = threading.Thread(target=_serve, args=(weakref.ref(self), self.bell), daemon=True)
        thread.name = "quorate-objects"
        thread.start()

    def look(self) -> bool:
        """True if a request was answered."""
        self._requests.ring_at_next(self.bell)
        with self.lock:
            with self._link.read() as tx:
                paths = [row.key for row in stored.table(tx)[_CALLS]]
            answered = [self._answer(path) for path in paths]
        return any(answered)

    def _answer(self, path: str) -> bool:
        runner = self._link.runner
        with self._link.read() as tx:
            row = stored.table(tx).get(path)
            if row is None:
                return False
            is_open = row.stamp == row.first
            if not is_open and time.time() - int(path.split("/")[1]) > _ABANDONED_SECONDS:
                swaps = [Swap(path, row.stamp, None)]
            elif is_open:
                call, rows = Call.decode(row.data), stored.table(tx)
                target = rows.get(call.path)
                if target is None or not (shared := runner.willing(rows, target, call)):
                    return False
                changes, answer = runner.prepare(tx, call, shared)
                swaps = [*changes, Swap(path, row.stamp, answer)]
            else:
                return False
        self._link.swap(swaps)  # another look follows, in case the swap was lost
        return True


def _serve(server: weakref.ref[Server], bell: Bell) -> None:
    while (there := server()) is not None:
        pause = None
        try:
            if there.look():
                continue
        except (ClosedError, ForkedError, StoppedError):  # a fork copies greenlets
            return
        except Exception as error:  # no quorum, say; the caller has its own time limit
            _log.debug("a request for a shared object was not answered: %r", error)
            pause = _PAUSE
        del there
        bell.wait(pause)
