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
"""

from __future__ import annotations

import array
import contextlib
import errno
import fcntl
import itertools
import os
import socket
import stat
import struct
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import Any

from . import _native
from ._errors import (
    ClosedError,
    Error,
    FieldError,
    ForkedError,
    InDoubtError,
    UsageError,
)
from ._places import Place, connected, is_mine
from ._wire import Malformed, Names, Reader, encode

#: The version of the protocol. A process with another version is refused.
_VERSION = 2

#: The longest message, bytes. A value has at most 64 MiB.
_MESSAGE_MAX = 256 << 20

_LENGTH = struct.Struct("!I")

#: How many files come with a message, at most.
_FILES_MAX = 1


class _Line:
    """One end of a connection between two processes. ``names`` gives, by type, the name to send for
    an object that stays in its process; ``find`` resolves the other end's names."""

    def __init__(self, peer: socket.socket, names: Names, find: Callable[..., Any]) -> None:
        self._peer, self._names, self._find = peer, names, find
        self._process = os.getpid()
        self.is_open = True
        #: The descriptors of received files that are still open.
        self.files: list[int] = []

    def encoded(self, message: Any) -> bytes:
        """Encodes a message for ``packed``. A message that cannot be encoded sends nothing."""
        return encode(message, self._names)

    def packed(self, *messages: bytes) -> bytes:
        """Frames encoded messages for ``send``."""
        data = b"".join(messages)
        if len(data) > _MESSAGE_MAX:
            raise FieldError(f"{len(data)} bytes are too many for one call; nothing was done")
        return _LENGTH.pack(len(data)) + data

    def tell(self, message: Any) -> None:
        self.send(self.packed(self.encoded(message)))

    def send(self, packed: bytes, file: int | None = None) -> None:
        if file is not None:
            packed = packed[socket.send_fds(self._peer, [packed], [file]) :]
        self._peer.sendall(packed)

    def receive(self, *, takes_files: bool = False) -> Iterator[Any]:
        """Yields the messages of one frame. Each may name an object that an earlier one made."""
        data, end = bytearray(), _LENGTH.size
        while len(data) < end:
            piece = self._piece(max(end - len(data), 1 << 16), takes_files)
            if not piece:
                raise EOFError
            data += piece
            if len(data) >= _LENGTH.size:
                (length,) = _LENGTH.unpack_from(data)
                if not 0 < length <= _MESSAGE_MAX:
                    raise Malformed(f"a message of {length} bytes")
                end = _LENGTH.size + length
        reader = Reader(bytes(memoryview(data)[_LENGTH.size :]), self._find)
        while not reader.is_done:
            yield reader.read()

    def _piece(self, size: int, takes_files: bool) -> bytes:
        if not takes_files:
            return self._peer.recv(size)  # the kernel closes any attached files
        files = array.array("i")
        space = socket.CMSG_LEN(_FILES_MAX * files.itemsize)
        data, beside, _, _ = self._peer.recvmsg(size, space, socket.MSG_CMSG_CLOEXEC)
        for level, kind, told in beside:
            if (level, kind) == (socket.SOL_SOCKET, socket.SCM_RIGHTS):
                files.frombytes(told[: len(told) - len(told) % files.itemsize])
        self.files += files
        return data

    def close_files(self) -> None:
        """Closes the received files."""
        while self.files:
            os.close(self.files.pop())

    def close(self) -> None:
        """Closes the connection. A forked child closes only its own descriptor."""
        self.is_open = False
        self.close_files()
        if self._process == os.getpid():
            with contextlib.suppress(OSError):
                self._peer.shutdown(socket.SHUT_RDWR)
        self._peer.close()


_owners: weakref.WeakSet[Owner] = weakref.WeakSet()
_shared: weakref.WeakSet[Shared] = weakref.WeakSet()


def _forget() -> None:
    """Closes the parent's connections in a forked child, which would otherwise keep them open."""
    for owner in _owners:
        owner.forget()
    for shared in _shared:
        shared.forget_line()


os.register_at_fork(after_in_child=_forget)


class Owner:
    """Lets other processes use a database by its name, which it reserves meanwhile."""

    def __init__(self, name: str) -> None:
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
        file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
        try:
            index: int = self._call(0, "backup", (since,), {}, file)
            sync_names(os.path.dirname(path) or ".")
        except BaseException:
            os.unlink(path)  # it is incomplete, and would block the next backup
            raise
        finally:
            os.close(file)
        return index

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

    def update(self, row: Row, /, **fields: Any) -> None:
        self._shared.writes += 1
        self._kept.update(row, **fields)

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
