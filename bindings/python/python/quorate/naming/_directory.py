"""Names in the tree.

``ROOT/names/NAME`` holds a registration as JSON. A name that shared objects offer holds no data and
has one ephemeral child for each offer. An offer sets the name's znode as it creates its child, so
the znode's version orders offers and registrations. Each operation begins with ``sync``, so it sees
every change that any name server has acknowledged. Only ZooKeeper's standard operations are needed;
a listing uses ``subtree`` where the server has it.
"""

from __future__ import annotations

import json
import time
import uuid
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple, TypeVar
from urllib.parse import quote, unquote

from .. import zookeeper as zk
from .._database import Database
from .._errors import ClosedError, Error, ParameterError
from ._errors import NamingError

T = TypeVar("T")

#: The name and the object id of a name server. Each server answers it with its own URI.
NAME_SERVER = "Pyro.NameServer"
MAX_NAME_BYTES = 1024
MAX_ENTRY_BYTES = 16 << 10
MAX_NAMES = 100_000

#: One read of all names costs about as much as single reads of this share of them.
_SUBTREE_SHARE = 0.125

_RACES = (zk.NoNodeError, zk.NodeExistsError, zk.BadVersionError, zk.NotEmptyError)
_INTERRUPTIONS = (zk.WriteInDoubtError, zk.SessionExpiredError, zk.ConnectionLoss, OSError)


class Entry(NamedTuple):
    """A registration or an offer."""

    uri: str
    metadata: frozenset[str]
    #: Tells a writer whose answer was lost that the write was done.
    token: str = ""

    def encode(self) -> bytes:
        fields = {"uri": self.uri, "metadata": sorted(self.metadata), "token": self.token}
        data = _utf8(json.dumps(fields, ensure_ascii=False))
        if len(data) > MAX_ENTRY_BYTES:
            raise NamingError(f"nothing was changed: the metadata exceeds {MAX_ENTRY_BYTES} bytes")
        return data


class Found(NamedTuple):
    """A name's znode: one registration, any number of offers, or nothing."""

    entries: list[Entry]
    is_offered: bool
    version: int


def _utf8(text: str) -> bytes:
    try:
        return text.encode()
    except UnicodeEncodeError:  # one such text would make every listing fail in some serializers
        raise NamingError("nothing was changed: a string contains a lone surrogate") from None


def _decode(data: bytes | None) -> list[Entry]:
    """No entry for data that another program has written."""
    with suppress(ValueError, RecursionError):
        match json.loads(data or b"null"):
            case {"uri": str(uri), "metadata": list(tags)} as fields:
                return [Entry(uri, frozenset(map(str, tags)), fields.get("token", ""))]
    return []


def tags(metadata: Any) -> frozenset[str]:
    """Checks a client's metadata."""
    if isinstance(metadata, str):
        raise TypeError("metadata must be a collection of strings, not a single string")
    found = frozenset(metadata or ())
    if not all(isinstance(tag, str) for tag in found):
        raise TypeError("metadata must be a collection of strings")
    return found


def escape(name: str) -> str:
    """A name as one part of a path, or as an object id."""
    if not isinstance(name, str):
        raise TypeError(f"the name must be a string, not {type(name).__name__}")
    if len(_utf8(name)) > MAX_NAME_BYTES:
        raise NamingError(f"nothing was changed: the name exceeds {MAX_NAME_BYTES} bytes")
    return {"": "%", ".": "%2E", "..": "%2E%2E"}.get(name) or quote(name, safe=":")


class Directory:
    """The names below ``root``, through one session after another."""

    def __init__(
        self,
        source: Database | str,
        root: str,
        options: Mapping[str, Any],
        max_names: int = MAX_NAMES,
    ) -> None:
        if not isinstance(source, Database | str):
            raise TypeError(f"expected a Database or ZooKeeper hosts, not {type(source).__name__}")
        if not root.startswith("/"):
            raise ParameterError(f"root must be an absolute path such as '/pyro', not {root!r}")
        self._max_names = max_names
        self._root = root.rstrip("/")
        self._names = f"{self._root}/names"
        self._patience = float(options.get("request_limit", 15))
        is_private = bool(options.get("auth_data"))
        self._acl = [zk.ACL(zk.Permissions.ALL, zk.Id("auth", ""))] if is_private else None
        self._is_closed = False
        #: Apache's servers lack ``subtree``: they refuse it, and end the connection.
        self._has_subtree, self._is_remote = True, isinstance(source, str)
        self._client = zk.Client(source, **options)
        try:
            self._run(lambda session: session.ensure_path(self._names, self._acl))
        except BaseException:
            self.close()
            raise

    def session(self) -> zk.Session:
        """The present session, or the next one. Raises ``ClosedError`` after the database's end."""
        session = self._client._present()
        if isinstance(failure := self._client.failure, ClosedError):
            raise ClosedError(*failure.args)
        return session

    @property
    def is_connected(self) -> bool:
        """False while the cluster seems to be out of reach."""
        return self._client.connected

    def close(self) -> None:
        """Ends the session, and its offer."""
        self._is_closed = True
        self._client.close()

    def _run(self, work: Callable[[zk.Session], T]) -> T:
        """Runs ``work`` on the newest state, and again after a race or an interruption."""
        deadline, is_in_doubt = time.monotonic() + self._patience, False
        while True:
            try:
                session = self.session()
                session.sync()
                return work(session)
            except _RACES as error:
                problem: Exception = error
            except _INTERRUPTIONS as error:
                problem = error
                is_in_doubt |= isinstance(error, zk.WriteInDoubtError)
                time.sleep(0.05)
            except zk.ZookeeperError as error:
                raise NamingError(f"the znode operation failed: {error}") from error
            if self._is_closed or time.monotonic() > deadline:
                state = "the change may have been made" if is_in_doubt else "nothing was changed"
                raise NamingError(
                    f"{state}: this server cannot reach its cluster ({problem}). Try again, or "
                    "use another server"
                ) from problem

    def sync(self) -> None:
        """Waits for the cluster."""
        self._run(lambda _: None)

    def _path(self, name: str) -> str:
        return f"{self._names}/{escape(name)}"

    def _read(self, session: zk.Session, path: str) -> Found | None:
        try:
            data, stat = session.get(path)
            children = session.get_children(path) if stat.numChildren else []
        except zk.NoNodeError:
            return None
        offers = []
        for child in children:
            with suppress(zk.NoNodeError):
                offers += _decode(session.get(f"{path}/{child}")[0])
        return Found(offers if children else _decode(data), bool(children), stat.version)

    def find(self, name: str) -> Found | None:
        """One name, or None if it has no entry."""
        path = self._path(name)
        found = self._run(lambda session: self._read(session, path))
        return found if found and found.entries else None

    def names(self) -> list[str]:
        """All names, with those whose offers have ended."""

        def children(session: zk.Session) -> list[str]:
            return session.get_children(self._names) if session.exists(self._names) else []

        parts = {"" if part == "%" else unquote(part): part for part in self._run(children)}
        return sorted(
            name
            for name, part in parts.items()
            if name != NAME_SERVER and len(name.encode()) <= MAX_NAME_BYTES and escape(name) == part
        )

    def find_all(self, names: Iterable[str]) -> dict[str, Found]:
        """Those of the names that have an entry."""
        paths = {name: self._path(name) for name in names}

        def read(session: zk.Session) -> dict[str, Found | None]:
            whole = self._read_whole(session, len(paths))
            if whole is None:
                return {name: self._read(session, path) for name, path in paths.items()}
            return {name: whole.get(path) for name, path in paths.items()}

        return {name: found for name, found in self._run(read).items() if found and found.entries}

    def _read_whole(self, session: zk.Session, wanted: int) -> dict[str, Found] | None:
        """All names by path, in one request. None if single reads are cheaper, or the only way."""
        parent = session.exists(self._names) if self._has_subtree and wanted > 1 else None
        if parent is None or wanted < parent.numChildren * _SUBTREE_SHARE:
            return None
        try:
            znodes = session.subtree(self._names).znodes
        except (zk.UnimplementedError, zk.ConnectionLoss):
            # A server that closes the connection without an answer must not be asked for ever.
            self._has_subtree = not self._is_remote
            return None
        except (zk.MarshallingError, zk.NoAuthError):  # above 64 MiB, or partly unreadable
            return None
        whole: dict[str, Found] = {}
        for path, (data, stat, _) in znodes.items():  # parents come first
            above = path.rpartition("/")[0]
            if above == self._names:
                is_offered = stat.numChildren > 0
                whole[path] = Found([] if is_offered else _decode(data), is_offered, stat.version)
            elif above in whole:
                whole[above].entries.extend(_decode(data))
        return whole

    def register(self, name: str, uri: str, metadata: frozenset[str], is_safe: bool) -> None:
        """Sets a name. With ``is_safe``, one of any number of concurrent registrations succeeds."""

        def change(old: Entry | None) -> Entry:
            if old and is_safe:
                raise NamingError(f"name already registered: {name}")
            return Entry(uri, metadata)

        self._write(name, change)

    def set_metadata(self, name: str, metadata: frozenset[str]) -> None:
        """Replaces the metadata and keeps the URI."""

        def change(old: Entry | None) -> Entry:
            if old is None:
                raise NamingError(f"unknown name: {name}")
            return Entry(old.uri, metadata)

        self._write(name, change)

    def _write(self, name: str, change: Callable[[Entry | None], Entry]) -> None:
        path, token = self._own_path(name), uuid.uuid4().hex

        def write(session: zk.Session) -> None:
            found = self._read(session, path)
            if found and found.is_offered:
                raise NamingError(f"name already registered: {name} (a shared object offers it)")
            old = found.entries[0] if found and found.entries else None
            if old and old.token == token:
                return
            data = change(old)._replace(token=token).encode()
            if found:
                session.set(path, data, found.version)
                return
            parent = session.exists(self._names)
            if parent and parent.numChildren >= self._max_names:
                raise NamingError(
                    f"nothing was changed: the limit of {self._max_names} names has been reached. "
                    "Remove names or raise max_names"
                )
            session.create(path, data, self._acl, makepath=True)

        self._run(write)

    def _own_path(self, name: str) -> str:
        if name == NAME_SERVER:
            raise NamingError(
                f"name already registered: {name} (reserved for the name server itself)"
            )
        return self._path(name)

    def remove(self, name: str, only: Entry | None = None) -> bool:
        """Removes a registration, or ``only`` this one. An offered name stays."""
        path, was_sent = self._path(name), False

        def remove(session: zk.Session) -> bool:
            nonlocal was_sent
            found = self._read(session, path)
            if found is None or found.is_offered or (only and found.entries != [only]):
                return was_sent
            try:
                session.delete(path, found.version)
            except zk.WriteInDoubtError:
                was_sent = True
                raise
            return bool(found.entries)

        return self._run(remove)

    def offer(self, name: str, entry: Entry) -> str:
        """Adds this session's offer, which replaces a registration. Returns the offer's path."""
        path, data = self._own_path(name), entry.encode()

        def place(session: zk.Session) -> str:
            child = f"{path}/{session.id % 2**64:016x}"
            if not session.exists(child):
                session.ensure_path(path, self._acl)
                with session.transaction() as both:
                    both.set_data(path, b"")
                    both.create(child, data, self._acl, ephemeral=True)
            return child

        return self._run(place)

    def withdraw(self, child: str) -> None:
        """Removes an offer, and the name's znode after the last one, if the cluster is in reach."""
        session, path = self._client.session, child.rpartition("/")[0]
        with suppress(Error):
            if session is not None and session.connected:
                session.delete(child)
                data, stat = session.get(path)
                if not data:
                    session.delete(path, stat.version)

    def import_once(self, read: Callable[[], Mapping[str, Entry]]) -> None:
        """Adds the missing names of an older store, unless an import was completed before."""
        marker = f"{self._root}/imported"
        if self._run(lambda session: session.exists(marker)):
            return
        for name, entry in read().items():
            if name != NAME_SERVER and not self.find(name):
                self.register(name, entry.uri, entry.metadata, is_safe=False)
        self._run(lambda session: session.ensure_path(marker, self._acl))
