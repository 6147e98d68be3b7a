"""The owner's side of a shared database: it accepts guests and runs their calls.

``_sharing`` describes both sides.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import socket
import stat
import threading
import time
import weakref
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any

from . import _forks, _native
from ._errors import Error, FieldError, UsageError
from ._line import _VERSION, _Line
from ._places import Place, is_mine
from ._wire import Malformed, Names

_owners: weakref.WeakSet[Owner] = weakref.WeakSet()


def _forget() -> None:
    """Closes the parent's sockets in a forked child, which would otherwise keep them open."""
    for owner in _owners:
        owner.forget()


_forks.on_fork(_forget)


class Owner:
    """Lets other processes use a database by its name, which it reserves meanwhile."""

    def __init__(self, name: str) -> None:
        _forks.notice()
        self._name = name
        self._lines: set[_Line] = set()
        self._listener: threading.Thread | None = None
        self._is_open = True
        self._place = Place(name)
        self._socket = self._place.listener
        _owners.add(self)

    def start(
        self,
        dictionary: _native.Dictionary,
        database: _native.Database,
        connect: Callable[[], AbstractContextManager[Any]],
        together: Any,
    ) -> None:
        """Starts to accept guests. ``connect()`` is entered for each guest, and raises if there are
        too many. ``together`` is the state that all connections share (``_exdb.turns``)."""
        self._dictionary, self._database, self._connect = dictionary, database, connect
        self._together = together
        self._socket.listen()
        name = f"quorate-{self._name}"
        self._listener = threading.Thread(target=self._listen, name=name, daemon=True)
        self._listener.start()

    def take(self, database: _native.Database) -> None:
        """Gives future guests this database."""
        self._database = database

    def close(self) -> None:
        """Stops accepting guests, and releases the name."""
        _owners.discard(self)
        self._is_open = False
        with contextlib.suppress(OSError):  # it may not be listening yet
            self._socket.shutdown(socket.SHUT_RDWR)
        if self._listener is not None:
            self._listener.join()
        self._place.leave()

    def forget(self) -> None:
        """Closes a forked child's descriptors; the parent goes on."""
        self._place.forget()
        for line in self._lines:
            line.close()
        self._lines.clear()

    def _listen(self) -> None:
        while True:
            try:
                peer, _ = self._socket.accept()
            except OSError:
                if not self._is_open:
                    return
                time.sleep(0.1)  # perhaps too many open files, which will pass
                continue
            if not is_mine(peer):
                peer.close()
                continue
            guest = _Guest(self._database, self._together)
            line = guest.line = _Line(peer, guest.names(), guest.find)
            self._lines.add(line)
            try:
                threading.Thread(target=self._serve, args=(line, guest), daemon=True).start()
            except RuntimeError:  # too many threads
                self._lines.discard(line)
                line.close()

    def _serve(self, line: _Line, guest: _Guest) -> None:
        try:
            try:
                with self._connect():
                    line.tell((None, (_VERSION, self._dictionary.text)))
                    guest.serve(line)
            except Error as error:
                line.tell((error, None))
        except (EOFError, OSError, Malformed):
            pass  # the connection ended, or the peer is not a guest
        finally:
            guest.end()
            self._lines.discard(line)
            line.close()


#: The types of objects that stay in the owner's process.
_KEPT = (
    _native.Transaction,
    _native.Committed,
    _native.Table,
    _native.Cursor,
    _native.Rows,
    _native.Events,
)

#: The methods that guests may call on the database itself.
_OF_THE_DATABASE = {
    (_native.Database, method)
    for method in ("outcome", "statistics", "status", "stop", "subscribe")
}


class _Guest:
    """Serves one guest, and keeps its objects by number. Number 0 is the database."""

    line: _Line

    def __init__(self, database: _native.Database, together: Any) -> None:
        self._database, self._together = database, together
        self._objects: dict[int, Any] = {0: database}
        self._next = 1

    def serve(self, line: _Line) -> None:
        while True:
            for message in line.receive(takes_files=True):
                match message:
                    case (
                        int() | None as keep_as,
                        target,
                        str(method),
                        tuple(args),
                        dict(named),
                        list(forgotten),
                    ) if all(type(number) is int for number in forgotten):
                        self._answer(line, keep_as, (target, method, args, named))
                    case _:
                        raise Malformed("a message is no call")
                for number in forgotten:
                    self._objects.pop(number, None)
            line.close_files()

    def _answer(self, line: _Line, keep_as: int | None, asked: Any) -> None:
        value = failure = None
        try:
            value = self._do(*asked)
        except Exception as error:
            failure = error
        if keep_as is not None:
            self._objects[keep_as] = value if failure is None else _Failed(failure)
            return
        try:
            answer = line.packed(line.encoded((failure, value)))
        except Exception as error:
            return line.tell((UsageError(f"{asked[1]}: {failure or error}"), None))
        line.send(answer)

    def _do(self, target: Any, method: str, args: tuple[Any, ...], named: dict[str, Any]) -> Any:
        if isinstance(target, _Failed):
            raise target.error
        kind = type(target)
        if kind is _native.Row:
            return (_fields(target), repr(target)) if method == "now" else target[args[0]]
        if method == "iter" and kind in _KEPT:
            return iter(target)
        if method == "next" and kind is _native.Rows:
            return next(target, None)
        if target is self._database:
            match method:
                case "backup":
                    return self._backup(*args, **named)
                case "begin":
                    return self._together.begin(self._database.begin, *args, **named)
                case "release_waits" | "count_releases":
                    return getattr(self._together, method)()
        is_asked_for = kind in _KEPT or (kind, method) in _OF_THE_DATABASE
        if method.startswith("_") or not is_asked_for:
            raise UsageError(f"{method} is for the process that has the database")
        try:
            return getattr(target, method)(*args, **named)
        finally:
            if kind is _native.Transaction and method in ("commit", "rollback"):
                self._together.ended()

    def _backup(self, since: int | None = None) -> int:
        """Writes a backup into the file that the guest sent, which must be writable. A path would
        not do: it could name another file in this process."""
        if not self.line.files:
            raise UsageError("a backup wants a file")
        file = self.line.files[0]
        is_writable = fcntl.fcntl(file, fcntl.F_GETFL) & os.O_ACCMODE != os.O_RDONLY
        if not is_writable or not stat.S_ISREG(os.fstat(file).st_mode):
            raise UsageError("a backup wants a file that can be written to")
        return _native.backup_into(self._database, file, since)

    def find(self, number: Any) -> Any:
        """The object that the guest names by this number."""
        if number in self._objects:
            return self._objects[number]
        raise Malformed(f"a message names {number}, which is nothing")

    def names(self) -> Names:
        """The types that are sent by name. Rows and changes carry their values along."""
        return {
            _native.Row: lambda row: ("row", self._keep(row), _fields(row), repr(row)),
            _native.Change: lambda it: ("change", it.kind, it.before, it.after, it.changed),
            **{kind: lambda value: ("kept", self._keep(value)) for kind in _KEPT},
        }

    def _keep(self, value: Any) -> int:
        number = self._next
        self._next += 1
        self._objects[number] = value
        return number

    def end(self) -> None:
        for value in self._objects.values():
            if isinstance(value, _native.Transaction) and value.is_open:
                value.rollback()
                self._together.ended()
        self._objects.clear()


class _Failed:
    """Stands in for an object that could not be made; using it raises the error."""

    def __init__(self, error: Exception) -> None:
        self.error = error


def _fields(row: Any) -> dict[str, Any]:
    """The row's readable fields. An autoid is unknown before the commit, and some dates are outside
    Python's range. A guest that asks for such a field gets the error then."""
    with contextlib.suppress(UsageError, FieldError):
        return dict(iter(row))  # it may have a field `keys`, which `dict` would call
    fields = {}
    for name in dir(row):
        with contextlib.suppress(UsageError, FieldError):
            fields[name] = row[name]
    return fields
