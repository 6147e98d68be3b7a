"""Registrations: znodes that an application has registered.

An ``EphemeralNode`` restores its znode whenever it is lost or changed. A ``DataNode`` writes only
when it is called, and accepts the changes of other clients. A registry's registration that is
switched off deletes its znode once, and then no longer follows it. A forked child follows a
registration only after the child has used that registration.
"""

from __future__ import annotations

import copy
import json
import os
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .._errors import Error, ParameterError
from ..zookeeper import BadVersionError, NodeExistsError, NoNodeError, Session, ZnodeStat
from . import funcs
from ._connection import INTERRUPTIONS, Follower
from ._paths import parent
from ._threads import log
from .funcs import Data
from .shims import ZookeeperClient
from .watcher import Watcher

#: A server closes the connection after a request of 1 MiB, which each repair would then repeat.
DATA_BYTES_MAX = 1_000_000

#: The refusals that show a write of another client since the last read.
_RACES = (BadVersionError, NodeExistsError, NoNodeError)
_ATTEMPTS_MAX = 8

_Found = tuple[bytes | None, ZnodeStat] | None


def _own_part(value: bytes | None) -> Data:
    """The data of a znode without the keys that ``encode`` adds."""
    added = funcs.default_data()
    data = {key: it for key, it in (funcs.decode(value) or {}).items() if key not in added}
    if list(data) == ["string_value"] and isinstance(text := data["string_value"], str):
        return text
    return data or None


def _holds(value: bytes | None, data: Data) -> bool:
    """Whether a znode's value differs from ``data`` at most in the keys that ``encode`` adds."""
    stored, wanted = funcs.decode(value) or {}, funcs.decode(funcs.encode(data)) or {}
    for key in funcs.default_data():
        if data is None or isinstance(data, str) or key not in data:
            stored.pop(key, None)
            wanted.pop(key, None)
    # Unlike dicts, their texts tell True from 1.
    return json.dumps(stored, sort_keys=True) == json.dumps(wanted, sort_keys=True)


class RegistrationBase(Follower):
    """A znode that is written only by calls of this object.

    No method raises for a failed write. ``failure`` is the error of the last call, or None.
    """

    def __init__(
        self,
        zk: ZookeeperClient,
        path: str,
        data: Data = None,
        state: bool = False,
        ephemeral: bool = False,
    ) -> None:
        super().__init__(zk, path)
        self.failure: Error | None = None
        self._zk = zk
        self._ephemeral = ephemeral
        self._state = bool(state)
        self._reader: Watcher | None = None
        self._data: Data = None
        self._encoded_data: bytes | None = None
        self._encode(data)
        #: The process that has made or last changed this object.
        self._pid = os.getpid()
        #: Set by a registry. Runs, under the lock, when this object no longer follows its znode.
        self._on_end: Callable[[RegistrationBase], None] | None = None

    def get(self) -> dict[str, Any]:
        """The znode as ``Watcher.get`` shows it, without children."""
        return self._watcher.get()

    def data(self) -> dict[str, Any] | None:
        """The data that the znode has now."""
        data: dict[str, Any] | None = self.get()["data"]
        return data

    def state(self) -> bool:
        """Whether the znode is meant to exist."""
        return self._state

    def start(self) -> None:
        """Creates the znode."""
        self.set_state(True)

    def stop(self) -> None:
        """Deletes the znode."""
        self.set_state(False)

    def set_state(self, state: bool) -> None:
        """Creates or deletes the znode."""
        self._change(bool(state), False, None)

    def set_data(self, data: Data) -> None:
        """Sets the data. Data that the znode has already is not written again."""
        self._change(None, True, data)

    def update(self, data: Data = None, state: bool | None = None) -> None:
        """Sets the state unless it is None, and the data unless it is empty."""
        self._change(None if state is None else bool(state), bool(data), data)

    @property
    def _watcher(self) -> Watcher:
        """Made on demand, because it doubles the reads. It shows a change only after this object
        has acted on it, so that ``state`` agrees with ``get``."""
        self._zk.notice_fork()
        if self._reader is None:
            self._reader = Watcher(
                self._zk, self._path, watch_children=False, on_read=lambda _: self.catch_up()
            )
        return self._reader

    @property
    def _has_ended(self) -> bool:
        return not self._state

    @property
    def _decoded_data(self) -> dict[str, Any] | None:
        return funcs.decode(self._encoded_data)

    def _encode(self, data: Data) -> None:
        encoded = funcs.encode(data)
        if len(encoded) > DATA_BYTES_MAX:
            raise ParameterError(
                f"nothing was changed: the data for {self._path!r} has {len(encoded)} bytes, and "
                f"the limit is {DATA_BYTES_MAX}"
            )
        # The copy shows a later change that the program makes within its own dict.
        self._data = data if data is None or isinstance(data, str) else copy.deepcopy(dict(data))
        self._encoded_data = encoded

    def _change(self, state: bool | None, has_data: bool, data: Data, force: bool = False) -> None:
        self._zk.notice_fork()
        with self._lock:
            before = self._state, self._data, self._encoded_data
            if has_data:
                self._encode(data)
            self._state = self._state if state is None else state
            self.failure = None
            try:
                if self._state:
                    self._race(self._zk.session(), lambda it: self._store(it, has_data, force))
                elif state is not None:
                    with suppress(NoNodeError):
                        self._delete(self._zk.session(), -1)
            except Error as error:
                self.failure = error
                self._state, self._data, self._encoded_data = before
                if not isinstance(error, INTERRUPTIONS):
                    log.error("the registry could not write %r: %s", self._path, error)

    def _catch_up(self, session: Session) -> None:
        """Leaves the znode as it is."""

    def _end(self, session: Session) -> None:
        self._zk.unfollow(self)
        session._remove_watcher(self.location, self.wake, False)
        if self._on_end is not None:
            self._on_end(self)

    def _store(self, session: Session, has_data: bool, force: bool) -> None:
        session.sync()  # a read that lags could show the wanted data after it was replaced
        found = self._read(session)
        if found is None:
            self._create(session)
        elif not self._ephemeral and self._zk.has_owned(found[1]):
            self._replace(session, found[1])
        elif force or (has_data and not _holds(found[0], self._data)):
            self._overwrite(session, -1)

    def _race(self, session: Session, attempt: Callable[[Session], None]) -> None:
        """Repeats a read with its write while other clients come between them."""
        for _ in range(_ATTEMPTS_MAX - 1):
            with suppress(*_RACES):
                return attempt(session)
            session.sync()
        attempt(session)

    def _create(self, session: Session) -> None:
        """Only the znode and its parent get the ACL, so that other users can share the rest."""
        acl, folder = self._zk.default_acl, parent(self.location)
        try:
            session.create(self.location, self._encoded_data, acl, self._ephemeral)
        except NoNodeError:
            session.ensure_path(parent(folder))
            session.ensure_path(folder, None if folder == self._zk.chroot else acl)
            session.create(self.location, self._encoded_data, acl, self._ephemeral)
        self._zk.note_write(self.location)

    def _replace(self, session: Session, stat: ZnodeStat) -> None:
        """Changes the owner in one write, so that no reader misses the znode."""
        with session.transaction() as multi:
            multi.delete(self.location, stat.version)
            multi.create(self.location, self._encoded_data, self._zk.default_acl, self._ephemeral)
        self._zk.note_write(self.location)

    def _delete(self, session: Session, version: int) -> None:
        session.delete(self.location, version)
        self._zk.note_write(self.location)

    def _overwrite(self, session: Session, version: int) -> None:
        session.set(self.location, self._encoded_data, version)
        self._zk.note_write(self.location)


class EphemeralNode(RegistrationBase):
    """An ephemeral znode that is restored after each loss, deletion or change by another client.

    While another session owns the path, this object writes only when the application changes it,
    and takes the path when it becomes free. So two processes never fight over one path.

    An object that the application has created directly keeps its path free of persistent znodes
    from ``stop`` until ``retire``, as nd_service_registry's does.
    """

    def __init__(
        self, zk: ZookeeperClient, path: str, data: Data = None, state: bool = True
    ) -> None:
        super().__init__(zk, path, data, state, ephemeral=True)
        #: True from a change by the program until it is written.
        self._is_asked = True
        self._settled_in: int | None = None
        #: The moment at which the rate limit has forgotten all repairs.
        self._rested_at = 0.0
        zk.follow(self)
        self.failure = self.catch_up()

    def _change(self, state: bool | None, has_data: bool, data: Data, force: bool = False) -> None:
        self._zk.notice_fork()
        with self._lock:
            if self._pid != os.getpid():
                self._pid, self._is_asked = os.getpid(), False
                self._encode(self._data)
            if has_data and not _holds(self._encoded_data, data):
                self._encode(data)
                self._is_asked = self._is_asked or self._state
            if state is not None and state != self._state:
                self._state, self._is_asked = state, True
            if not self._has_ended:
                self._zk.follow(self)
        self.failure = self.catch_up()

    @property
    def _has_ended(self) -> bool:
        return self._on_end is not None and not (self._state or self._is_asked)

    def _catch_up(self, session: Session) -> None:
        if self._pid != os.getpid():
            return self._zk.unfollow(self)
        if not self._has_ended:
            self._race(session, self._mend)
        self._is_asked, self._settled_in = False, session.id
        if self._has_ended:
            self._end(session)

    def _mend(self, session: Session) -> None:
        write = self._next_write(session, self._read(session))
        if write is None:
            return
        is_repair = not self._is_asked and self._settled_in == session.id
        if is_repair and (delay := self._delay_of_repair()) > 0:
            self._zk.repairs.submit(self.catch_up, delay)
            return
        write()
        if is_repair:
            log.info("the registry has repaired %r", self._path)

    def _next_write(self, session: Session, found: _Found) -> Callable[[], None] | None:
        if found is None:
            return (lambda: self._create(session)) if self._state else None
        value, stat = found
        is_own = stat.ephemeralOwner == session.id
        # A former session of this process, or a persistent znode that would outlive the process.
        is_usurped = not is_own and (
            self._zk.has_owned(stat) or (stat.ephemeralOwner == 0 and stat.numChildren == 0)
        )
        if not (is_own or is_usurped or self._is_asked):
            return None
        if not self._state:
            return lambda: self._delete(session, stat.version)
        if is_usurped:
            return lambda: self._replace(session, stat)
        if value != self._encoded_data:
            return lambda: self._overwrite(session, stat.version)
        return None

    def _delay_of_repair(self) -> float:
        """Zero if the rate limit allows a repair now, which is then counted."""
        interval, burst = self._zk.repair_interval_seconds, self._zk.repair_burst
        if not interval or not burst:
            return 0
        now = time.monotonic()
        debt = max(0, self._rested_at - now)
        if debt > interval * (burst - 1):
            return debt - interval * (burst - 1)
        self._rested_at = now + debt + interval
        return 0


class DataNode(RegistrationBase):
    """A persistent znode. Changes and deletions by other clients are kept.

    If the cluster comes back without its znode tree, the znode is recreated with its last known
    data.
    """

    def __init__(
        self, zk: ZookeeperClient, path: str, data: Data = None, state: bool = True
    ) -> None:
        super().__init__(zk, path, data, state)
        #: The session that last saw the znode, and the birth of its topmost ancestor then.
        self._sighting: tuple[int, tuple[int, int] | None] | None = None
        self._change(self._state, False, None, force=True)

    def _change(self, state: bool | None, has_data: bool, data: Data, force: bool = False) -> None:
        self._zk.notice_fork()
        with self._lock:
            self._pid = os.getpid()
            super()._change(state, has_data, data, force)
            if self._state:
                self._zk.follow(self)
            else:
                self._zk.unfollow(self)
        self.catch_up()

    def _catch_up(self, session: Session) -> None:
        if self._pid != os.getpid():
            return self._zk.unfollow(self)
        found = self._read(session) if self._state else None
        if found is None and self._state and self._is_tree_new(session):
            with suppress(NodeExistsError):
                self._create(session)
            session.sync()
            found = self._read(session)
        if found is not None:
            self._sighting = (session.id, self._birth_of_top(session))
            self._data, self._encoded_data = _own_part(found[0]), found[0]
        else:
            self._state, self._sighting = False, None
            self._encode(None)
            self._end(session)

    def _is_tree_new(self, session: Session) -> bool:
        """Tells a lost tree from a deletion that a client made while this process was away."""
        if self._sighting is None or self._sighting[0] == session.id:
            return False
        return self._birth_of_top(session) != self._sighting[1]

    def _birth_of_top(self, session: Session) -> tuple[int, int] | None:
        stat = session.exists("/" + self.location.split("/")[1])
        return None if stat is None else (stat.czxid, stat.ctime)
