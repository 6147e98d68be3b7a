"""Sharing a database with other processes of the machine: eXtremeDB's ``is_shm``.

::

    the owner's process                            a guest's process
    Owner: a thread for each guest  <-- _Line -->  Shared, which stands in for _native.Database

A guest's calls run in the owner's process, on the objects of ``_native``. Rows are sent with their
fields; transactions, tables and cursors stay with the owner, and the guest has a number for each. A
request that only creates a table or a cursor gets no answer, and travels with the next call. When
either side ends a connection, its transaction is rolled back.

A connection is a Unix socket in a folder that only this user can enter (``_places``), and each end
checks the other's user id. ``_wire`` encodes the values. For a backup the guest opens the file
itself and passes the descriptor, because the owner may see another file under that name.

This module is the guest's side. ``_owner`` is the owner's side, and ``_line`` frames the messages.
"""

from __future__ import annotations

import errno
import itertools
import os
import threading
import weakref
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any

from . import _native
from ._errors import ClosedError, ForkedError, InDoubtError, UsageError
from ._line import _VERSION, _Line
from ._owner import Owner
from ._places import connected
from ._wire import Malformed, Names

__all__ = ["Owner", "Shared", "_Line", "sync_names"]

_shared: weakref.WeakSet[Shared] = weakref.WeakSet()


def _forget() -> None:
    """Closes the parent's connections in a forked child, which would otherwise keep them open."""
    for shared in _shared:
        shared.forget_line()


os.register_at_fork(after_in_child=_forget)


class Shared:
    """A connection to a database of another process. Stands in for ``_native.Database``."""

    def __init__(self, name: str) -> None:
        self.name = name
        #: How often a transaction wrote or ended. Either may change the values of its rows.
        self.writes = 0
        self._process = os.getpid()
        self._lock = threading.Lock()
        self._forgotten: deque[int] = deque()
        self._unsent: list[bytes] = []
        self._numbers = itertools.count(-1, -1)  # the owner counts up
        names: Names = {kind: lambda value: (value._number,) for kind in (Kept, Row)}
        # A reference cycle would keep this object and its transaction until the next collection.
        own = weakref.ref(self)
        self._line = _Line(connected(name), names, lambda *name: _found(own(), *name))
        _shared.add(self)
        match self._ask(b""):
            case (version, str(schema)) if version == _VERSION:
                self.dictionary = _native.Dictionary(schema)
            case _:
                self._line.close()
                raise ClosedError(
                    f"the process that has {name!r} open uses another release of quorate; use the "
                    "same one in both"
                )

    @property
    def is_open(self) -> bool:
        return self._line.is_open

    def begin(self, *, write: bool = True) -> Transaction:
        transaction = self.call(0, "begin", write=write)
        assert isinstance(transaction, Kept)
        return Transaction(self, transaction)

    def listen(self) -> None:
        raise UsageError("the process that opened the database listens for it")

    def backup(self, path: str | os.PathLike[str], since: int | None = None) -> int:
        return _native.fill_new_file(path, lambda file: self._call(0, "backup", (since,), {}, file))

    def close(self) -> None:
        with self._lock:  # another thread may still wait for an event
            self._line.close()

    def forget_line(self) -> None:
        """Closes a forked child's descriptor; the parent goes on."""
        self._line.close()

    def __getattr__(self, method: str) -> Callable[..., Any]:
        if method.startswith("_"):
            raise AttributeError(method)
        return lambda *args, **named: self.call(0, method, *args, **named)

    def __del__(self) -> None:
        if "_line" in self.__dict__:
            self._line.close()

    def forget(self, number: int) -> None:
        """Lets the owner drop an object. The next call carries the notice."""
        self._forgotten.append(number)

    def make(self, target: int, method: str, *args: Any) -> Kept:
        """Asks the owner to create and keep an object. The request goes with the next call; if it
        fails, using the object raises the error."""
        number = next(self._numbers)
        asked = self._line.encoded((number, Kept(self, target, False), method, args, {}, []))
        self._unsent.append(asked)
        return Kept(self, number)

    def call(self, target: int, method: str, /, *args: Any, **named: Any) -> Any:
        """Calls a method in the owner's process, and waits for the result."""
        return self._call(target, method, args, named)

    def _call(
        self,
        target: int,
        method: str,
        args: tuple[Any, ...],
        named: dict[str, Any],
        file: int | None = None,
    ) -> Any:
        if self._process != os.getpid():
            raise ForkedError("the connection is its parent's; make another one in this process")
        with self._lock:
            if not self._line.is_open:
                raise ClosedError(f"the connection to {self.name!r} is closed; make another one")
            # Other threads append meanwhile, which would break an iterator.
            forgotten = [self._forgotten[at] for at in range(len(self._forgotten))]
            asked = (None, Kept(self, target, False), method, args, named, forgotten)
            packed = self._line.packed(*self._unsent, self._line.encoded(asked))
            self._unsent.clear()
            for _ in forgotten:
                self._forgotten.popleft()
            return self._ask(packed, file)

    def _ask(self, packed: bytes, file: int | None = None) -> Any:
        try:
            if packed:  # the owner may have refused and closed, so send nothing
                self._line.send(packed, file)
            error, value = next(self._line.receive())
        except (EOFError, OSError) as ended:
            self._line.close()
            raise _LineEnded(
                f"the process that has {self.name!r} ended the connection; only committed "
                "transactions are written"
            ) from ended
        except Malformed as odd:
            self._line.close()
            raise _LineEnded(f"the process that has {self.name!r} sent no answer: {odd}") from odd
        except BaseException:
            self._line.close()  # the next call would get this answer
            raise
        if error is not None:
            raise error
        return value


def sync_names(folder: str | os.PathLike[str]) -> None:
    """Syncs a folder's entries to disk, if its file system supports that."""
    opened = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(opened)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.EROFS, errno.ENOTSUP):
            raise
    finally:
        os.close(opened)


class _LineEnded(ClosedError):
    """The connection ended during a call."""


def _found(shared: Shared | None, *name: Any) -> Any:
    """The proxy for an object that the owner names."""
    match name:
        case "row", number, fields, text:
            return Row(shared, number, fields, text)
        case "kept", number:
            return Kept(shared, number)
        case "change", *told:
            return Change(*told)
    raise Malformed(f"a message names {name}")


class Kept:
    """A proxy for an object in the owner's process."""

    #: For a table, the indexes that were used so far, by name.
    _indexes: dict[str, Kept] | None = None

    def __init__(self, shared: Any, number: int, is_forgotten: bool = True) -> None:
        self._shared, self._number, self._is_forgotten = shared, number, is_forgotten

    def __getattr__(self, method: str) -> Callable[..., Any]:
        if method.startswith("_"):
            raise AttributeError(method)
        return lambda *args, **named: self._shared.call(self._number, method, *args, **named)

    def index(self, name: str) -> Kept:
        if self._indexes is None:
            self._indexes = {}
        if name not in self._indexes:
            self._indexes[name] = self._shared.make(self._number, "index", name)
        return self._indexes[name]

    def cursor(self, *key: Any) -> Kept:
        made: Kept = self._shared.make(self._number, "cursor", *key)
        return made

    def __iter__(self) -> Iterator[Any]:
        rows = self._shared.make(self._number, "iter")
        while (row := rows.next()) is not None:
            yield row

    def __del__(self) -> None:
        if self._is_forgotten:
            self._shared.forget(self._number)


class Transaction:
    """A proxy for a transaction in the owner's process."""

    def __init__(self, shared: Shared, kept: Kept) -> None:
        self._shared, self._kept = shared, kept
        self._tables: dict[str, Kept] = {}

    def table(self, name: str) -> Kept:
        if name not in self._tables:
            self._tables[name] = self._shared.make(self._kept._number, "table", name)
        return self._tables[name]

    def get(self, row: Row) -> Any:
        return self._kept.get(row)

    def handle(self, row: Row) -> Any:
        return self._kept.handle(row)

    def autoid(self, row: Row) -> Any:
        return self._kept.autoid(row)

    def update(self, row: Row, /, **fields: Any) -> None:
        self._shared.writes += 1
        self._kept.update(row, **fields)

    def update_together(self, changes: list[tuple[Row, dict[str, Any]]]) -> None:
        self._shared.writes += 1
        self._kept.update_together(changes)

    def delete(self, row: Row) -> None:
        self._shared.writes += 1
        self._kept.delete(row)

    def commit(self) -> None:
        self._shared.writes += 1
        try:
            self._kept.commit()
        except _LineEnded as ended:
            doubt = InDoubtError(
                f"the process that has {self._shared.name!r} ended while this was committed: look "
                "for its writes"
            )
            doubt.transaction_id = ""  # only that process knew it
            raise doubt from ended
        except BaseException as interrupted:
            if not self._shared.is_open:
                interrupted.add_note("it may have committed: look for its writes")
            raise

    def rollback(self) -> None:
        self._shared.writes += 1
        if self._shared.is_open:
            self._kept.rollback()


class Row:
    """A proxy for a row in the owner's process, with a copy of its fields."""

    def __init__(self, shared: Any, number: int, fields: dict[str, Any], text: str) -> None:
        self._shared, self._number, self._text = shared, number, text
        self._fields, self._read_after = fields, shared.writes

    def _look_again(self) -> None:
        """Reads the fields again if this process has written since, perhaps to this record."""
        writes = self._shared.writes
        if self._read_after != writes and self._shared.is_open:
            self._fields, self._text = self._shared.call(self._number, "now")
            self._read_after = writes

    def __getitem__(self, name: str) -> Any:
        self._look_again()
        if name not in self._fields:
            self._fields[name] = self._shared.call(self._number, "field", name)
        return self._fields[name]

    def __repr__(self) -> str:
        self._look_again()
        return self._text

    def __del__(self) -> None:
        self._shared.forget(self._number)


class Change:
    """A change of a record, as an event reports it."""

    def __init__(self, kind: str, before: Any, after: Any, changed: tuple[str, ...]) -> None:
        self.kind, self.before, self.after, self.changed = kind, before, after, changed
