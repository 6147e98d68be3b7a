"""Local copies of znodes that follow the znode tree, and their callbacks."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from ..zookeeper import NoAuthError, NoNodeError, Session, WatchedEvent, ZnodeStat
from . import funcs
from ._children import Children, Values
from ._connection import INTERRUPTIONS, Connection, Follower
from ._threads import Broadcast

Callback = Callable[[dict[str, Any]], object]

#: Each child's data costs a read and a watch. With more children than this, a watcher reads their
#: data only after the program has asked for some.
_EAGER_CHILDREN_MAX = 1000


class _View(NamedTuple):
    """A znode at one moment. It is immutable, so each reader gets a dict of its own."""

    value: bytes | None
    stat: ZnodeStat | None
    #: None while nothing is known about the znode.
    children: tuple[str, ...] | None
    #: None if the data of the children was not read.
    values: Values | None = None

    @staticmethod
    def of(shown: Mapping[str, Any]) -> _View:
        children, known = shown["children"], shown.get("children_data")
        if isinstance(children, Mapping):
            known = children
        values = {name: _stored(data) for name, data in (known or {}).items()}
        if isinstance(children, Children):
            values = dict(children._known())
        names = None if children is None else tuple(children)
        return _View(_stored(shown["data"]), shown["stat"], names, values)

    def show(self, path: str, load: Callable[[], Values] | None = None) -> dict[str, Any]:
        values = load if self.values is None else self.values
        children = None if self.children is None else Children(self.children, values)
        data = funcs.decode(self.value)
        return {"path": path, "stat": self.stat, "data": data, "children": children}


def _stored(data: object) -> bytes | None:
    return None if data is None else json.dumps(data).encode()


_UNKNOWN = _View(None, None, None)
_MISSING = _View(None, None, (), {})


class Watcher(Follower):
    """Follows the data of a znode, which need not exist, and the names and data of its children."""

    def __init__(
        self,
        zk: Connection,
        path: str,
        callback: Callback | None = None,
        watch_children: bool = True,
        *,
        on_read: Callback | None = None,
    ) -> None:
        super().__init__(zk, path)
        #: Runs before a change is shown. Unlike a callback, it never waits for the program.
        self._on_read = on_read
        self._watch_children = watch_children
        self._is_active = True
        self._view = _UNKNOWN
        self._views = Broadcast(_UNKNOWN, self._show, lambda: zk.callbacks, backlog=1)
        #: The children's values that have a watch in ``_values_session``.
        self._values: dict[str, bytes | None] = {}
        self._values_session: Session | None = None
        #: The names of the children that have changed since. Other threads add to it.
        self._changed: set[str] = set()
        self._wants_values = False
        self._wanted = self._seen = object()
        zk.follow(self)
        failure = self.catch_up()
        if failure is not None and not isinstance(failure, INTERRUPTIONS):
            self.retire()
            raise failure
        if callback:
            self.add_callback(callback)

    def get(self) -> dict[str, Any]:
        """The newest known ``path``, ``data``, ``stat`` and sorted ``children``."""
        self._refresh()
        return self._show(self._view)

    def add_callback(self, callback: Callback) -> None:
        """Calls ``callback`` with the result of ``get``, now and after each change."""
        self._refresh()
        self._views.subscribe(callback)

    def stop(self) -> None:
        """Pauses the callbacks. ``get`` still follows the znode."""
        self._is_active = False

    def start(self) -> None:
        """Resumes the callbacks."""
        with self._lock:
            self._is_active = True
            self._views.publish(self._view)

    def state(self) -> bool:
        """False between ``stop`` and ``start``."""
        return self._is_active

    def outdate(self) -> None:
        self._wanted = object()

    def note_write(self, location: str) -> None:
        folder, _, name = location.rpartition("/")
        if self._watch_children and (folder or "/") == self.location:
            self._changed.add(name)
        self.outdate()

    def _show(self, view: _View) -> dict[str, Any]:
        return view.show(self._path, self._load_values)

    def _load_values(self) -> Values:
        self._wants_values = True
        self.catch_up()
        return self._view.values or {}

    def _on_child(self, event: WatchedEvent) -> None:
        self._changed.add(event.path.rpartition("/")[2])
        self.wake()

    def _is_known(self) -> bool:
        return self._view is not _UNKNOWN

    def _assume(self, cached: Mapping[str, Any]) -> None:
        """Shows an entry of the cache file until the znode is read."""
        with self._lock:
            if not self._is_known():
                self._take(_View.of(cached))

    def _refresh(self) -> None:
        self._connection.notice_fork()
        if self._seen is not self._wanted:
            self.catch_up()

    def _catch_up(self, session: Session) -> None:
        wanted, view = self._wanted, None
        try:
            while view is None:
                with suppress(NoNodeError):  # deleted between the two reads
                    view = self._look(session)
            if self._on_read and view != self._view:
                self._on_read(self._show(view))
            self._take(view)
        finally:
            self._seen = wanted  # after a failure the worker tries again, not each `get`

    def _look(self, session: Session) -> _View:
        found = self._read(session)
        if found is None:
            return _MISSING
        value, stat = found
        if not self._watch_children:
            return _View(value, stat, (), {})
        names, later = session.get_children(self.location, self.wake, include_data=True)
        # If the value has changed between the reads, its watch has fired already.
        stat = later if later.mzxid == stat.mzxid else stat
        values = self._read_values(session, names)
        return _View(value, stat, tuple(sorted(names if values is None else values)), values)

    def _read_values(self, session: Session, names: list[str]) -> Values | None:
        """Reads only the children that are new or have changed. Leaves out the deleted ones."""
        if session is not self._values_session:
            self._values, self._values_session = {}, session
        while self._changed:
            self._values.pop(self._changed.pop(), None)
        if len(names) > _EAGER_CHILDREN_MAX and not self._wants_values:
            self._values = {}
            return None
        known = self._values = {name: self._values[name] for name in names if name in self._values}
        for name in names:
            if name not in known:
                try:
                    path = f"{self.location.rstrip('/')}/{name}"
                    known[name] = session.get(path, self._on_child)[0]
                except NoAuthError:
                    known[name] = None
                except NoNodeError:
                    pass  # the watch of the names has fired
        return dict(known)

    def _take(self, view: _View) -> None:
        self._view = view
        if self._is_active:
            self._views.publish(view)


class DummyWatcher:
    """The methods of a watcher on a fixed result of ``get``, without any connection."""

    def __init__(
        self, path: str, data: Mapping[str, Any], callback: Callback | None = None
    ) -> None:
        self._path = path
        self._view = _View.of(data)
        self._callbacks: list[Callback] = []
        if callback:
            self.add_callback(callback)

    def get(self) -> dict[str, Any]:
        """The fixed result."""
        return self._view.show(self._path)

    def add_callback(self, callback: Callback) -> None:
        """Calls a new callback once."""
        if callback not in self._callbacks:
            self._callbacks.append(callback)
            callback(self.get())

    def stop(self) -> None:
        """Has no effect, since the result never changes."""

    start = stop

    def state(self) -> bool:
        """Always True."""
        return True
