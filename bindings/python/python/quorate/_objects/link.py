"""The way from a node to the leader's procedure.

While the leader's interpreter is busy, a node runs the procedure itself, in an ordinary transaction
that needs no Python on the leader. It withdraws its call through the log first, so only one of the
two runs can take effect. The same holds if the leader has no Python, as under ``quorate serve``.

Such transactions wait in the leader's line if they keep conflicting. A caller that has just met a
conflict at an object asks for its turn first, and so spares the run that would lose.
"""

from __future__ import annotations

import functools
import math
import threading
import time
import weakref
from collections.abc import Iterator, Sequence
from contextlib import suppress

from .. import _native
from .._errors import ConflictError, Error, InDoubtError, ProcedureError, UsageError
from .._feeds import filter_of
from . import runner, stored
from .classes import RUN_LIMIT
from .stored import BYTES_MAX, Swap

#: How long a call tries again while other changes keep coming first, in seconds.
_PATIENCE = 30.0

#: The default of the cluster's ``commit_limit_ms``.
_COMMIT_LIMIT_MS = 5000

#: A swap may carry an object and an answer, both in Base64. Pages of tiny entries double its size.
_REQUEST_BYTES = 5 * BYTES_MAX

#: After a conflict, so many changes of the object ask for their turn before they run.
_ASKS_AFTER_CONFLICT = 8

#: The most objects whose conflicts are remembered.
_HOT_MAX = 1024


def attempts() -> Iterator[None]:
    """Yields for each attempt, with growing pauses between them."""
    yield
    end = time.monotonic() + _PATIENCE
    losses = 1
    while time.monotonic() < end:
        yield
        losses += 1
        time.sleep(_native.retry_pause(losses))
    raise ConflictError(
        "the shared object was not changed: this call kept conflicting with other changes for "
        f"{_PATIENCE:.0f} s. Try again"
    )


class _Change:
    """One request, through all its attempts."""

    __slots__ = ("is_fresh", "losses", "request", "run_limit", "runs_here", "series")

    def __init__(self, request: bytes, run_limit: float) -> None:
        self.request = request
        self.run_limit = run_limit
        #: The leader is not written in Python.
        self.runs_here = False
        #: This node has all that was committed before the request.
        self.is_fresh = False
        #: The number by which the leader knows the attempts as those of one caller.
        self.series = 0
        self.losses = 0


class Link:
    """Sends requests, and returns when their changes are committed and visible here."""

    def __init__(
        self,
        native: _native.Database,
        own: runner.Runner,
        *,
        is_alone: bool,
        commit_limit_ms: int | None = None,
    ) -> None:
        self.native, self.runner = native, own
        own.may_divide = functools.partial(_may_divide, weakref.ref(native))
        self._turn = threading.Lock() if is_alone else None
        self._commit_limit = (commit_limit_ms or _COMMIT_LIMIT_MS) / 1000
        #: Seconds to wait for an outcome. None is the cluster's limit for a commit.
        self._limit: float | None = None
        self._is_leader_busy = False
        #: By path: how many more changes ask for their turn. A race only miscounts.
        self._hot: dict[str, int] = {}
        self._leader_gives_turns = True
        self._gaps: _native.Progress | None = None
        self.depth = _native.forked()

    def for_child(self, native: _native.Database) -> Link:
        """Takes over no cache or template, since the parent may have held their locks."""
        link = Link(native, runner.Runner(), is_alone=False)
        link.runner.classes, link._limit = self.runner.classes.copy(), self._limit
        return link

    def position(self, freshness: str | None) -> _native.Position:
        """While its ``index`` stays, so do the objects. Read it before beginning a transaction."""
        if self._gaps is None and self.native.guest_status() is not None:
            made = self.watch(["update"], ["first"])  # only gaps count: `first` stays as it is
            self._gaps = self._gaps or made  # another thread may have been faster
        return _native.Position(self.native, self._gaps, freshness)

    def read(self, *, linearizable: bool = False) -> _native.Transaction:
        """A transaction that the database's default freshness and ``max_age`` do not hold up."""
        if linearizable:
            return self.native.begin(write=False, freshness="linearizable")
        return self.native.begin_unconfirmed()

    def watch(self, kinds: list[str], fields: list[str] | None = None) -> _native.Progress:
        """Hears of such changes in the records of all objects."""
        return _native.Progress(
            self.native.subscribe(filter_of("ZkShared", kinds=kinds, fields=fields))
        )

    def allow_for(self, run_limit: float) -> None:
        """Makes time for such a method. All requests get it, since they wait behind the method."""
        if run_limit > RUN_LIMIT:
            self._limit = max(self._limit or 0, run_limit + self._commit_limit)

    def send(self, request: bytes, run_limit: float = RUN_LIMIT) -> bytes:
        if runner.in_method.get():
            raise UsageError(
                "nothing was changed: a method of a shared object cannot change another shared "
                "object, because that would deadlock. Combine both into one object"
            )
        change = _Change(request, run_limit)
        try:
            return self._attempt(change)
        except ConflictError:
            return self._again(change)

    def _again(self, change: _Change) -> bytes:
        if self._leader_gives_turns and (path := runner.path_of(change.request)):
            if len(self._hot) >= _HOT_MAX:
                self._hot.clear()
            self._hot[path] = _ASKS_AFTER_CONFLICT
        for _ in attempts():
            change.losses += 1
            with suppress(ConflictError):
                return self._attempt(change)
        raise AssertionError("the attempts end with an error")

    def swap(self, swaps: Sequence[Swap]) -> bool:
        return self.send(runner.encode_swaps(swaps)) == runner.DONE

    def _attempt(self, change: _Change) -> bytes:
        if self._turn is not None:  # without a cluster, a procedure would cost a thread
            _ = self.native.index  # refuses a forked child, where the lock may be held for ever
            change.is_fresh = True
            with self._turn:
                return self._here(change, math.inf)
        if change.runs_here:
            return self._here(change, math.inf)
        if self._is_leader_busy:
            if self.native.is_leader_hindered():
                return self._in_turn(change, change.run_limit)
            self._is_leader_busy = False
        try:
            return self.native.call(
                runner.PROCEDURE,
                change.request,
                limit=self._limit,
                run_limit=change.run_limit,
                max_bytes=_REQUEST_BYTES,
                withdraws=True,
            )
        except ProcedureError as error:
            if error._cause == "run limit":
                raise _too_long(change.run_limit) from None
            if error._cause == "withdrawn":
                self._is_leader_busy = True
            elif error._cause == "unknown":
                change.runs_here = True
            else:
                raise
        return self._in_turn(change, math.inf if change.runs_here else change.run_limit)

    def _in_turn(self, change: _Change, run_limit: float) -> bytes:
        path = runner.path_of(change.request) if self._hot and not change.series else None
        if path and (asks := self._hot.get(path, 0)):
            if asks > 1:
                self._hot[path] = asks - 1
            else:
                self._hot.pop(path, None)
            self._await_turn(change, path)
        return self._here(change, run_limit)

    def _await_turn(self, change: _Change, path: str) -> None:
        """Submits an update that changes nothing. The leader refuses it when the turn begins."""
        try:
            with self._begin(change) as tx:
                if (row := stored.table(tx).get(path)) is None:
                    return
                change.series = tx._ask_for_turn()
                tx.update(row, stamp=row.stamp)
        except ConflictError:
            change.losses += 1
        except InDoubtError:
            pass  # whatever its outcome, the object is the same
        else:
            self._leader_gives_turns = False
            self._hot.clear()

    def _here(self, change: _Change, run_limit: float) -> bytes:
        with self._begin(change) as tx:
            change.series = tx._will_retry(change.series, change.losses)
            began = time.monotonic()
            answer = self.runner.serve(tx, change.request)
            if time.monotonic() - began > run_limit:
                raise _too_long(run_limit)
        if self._hot and tx.committed and tx.committed.transaction_id is None:
            # The leader does not hear of a run that wrote nothing, so others waited out its turn.
            self._hot.pop(runner.path_of(change.request) or "", None)
        return answer

    def _begin(self, change: _Change) -> _native.Transaction:
        if change.is_fresh:
            return self.native.begin_unconfirmed(write=True, serializable=True)
        tx = self.native.begin(serializable=True, freshness="linearizable")
        change.is_fresh = True
        return tx


def _may_divide(database: weakref.ref[_native.Database]) -> bool:
    """False while a node may be of version 0.1.0, whose programs would lose the use of the object.
    Without a status there is no other node, or this is no node, and cannot tell."""
    native, status = database(), None
    with suppress(Error):
        status = native.status() if native else None
    healths = [member["health"] for member in status["members"]] if status else []
    return all(health and not health["version"].startswith("0.1.") for health in healths)


def _too_long(run_limit: float) -> ProcedureError:
    return ProcedureError(
        f"nothing was changed: the method ran for more than {run_limit} s. Do less work in each "
        "call, or raise the limit with @quorate.shared(run_limit=seconds)"
    )
