"""Shared objects for Pyro's clients."""

from __future__ import annotations

from collections.abc import (
    Callable,
    Collection,
    ItemsView,
    Iterable,
    Iterator,
    KeysView,
    Mapping,
    ValuesView,
)
from contextlib import ExitStack, closing
from typing import Any

from .._database import Database
from .._errors import ParameterError
from .._objects import detached, interface
from ._calls import Caller, Protocol, Target
from ._directory import Directory, Entry, escape, tags
from ._port import MAX_CONNECTIONS, Port
from ._pyro import Libraries
from ._running import Running, key_bytes

#: The silence after which a node's offers end. Shorter than a session's default, because clients
#: of a paused node wait, and an offer that ends by mistake returns by itself.
_TIMEOUT_SECONDS = 4.0


class _SharedTarget(Target):
    max_request_bytes = 1 << 20

    def __init__(
        self,
        shared: Any,
        name: str,
        exceptions: Iterable[type[Exception]],
        sync: Callable[[], None] | None,
        needs_expose: bool,
    ) -> None:
        self._shared, self._sync, self._needs_expose = shared, sync, needs_expose
        self.id, self.exceptions = escape(name), tuple(exceptions)

    def members(self, version: int) -> tuple[Collection[str], Collection[str]]:
        found = interface(self._shared)  # not kept, because a newer class can add members
        if found.marks.exposed is None or not self._needs_expose:
            return _public(found.methods), _public(found.attributes)
        exposed = set(found.marks.exposed)
        return exposed & (found.methods | found.specials), exposed & found.attributes

    def oneway(self) -> Collection[str]:
        return set(interface(self._shared).marks.oneway).intersection(self.members(5)[0])

    def call(self, caller: Caller, method: str, args: list[Any], kwargs: dict[str, Any]) -> Any:
        if self._sync:
            self._sync()
        methods, attributes = self.members(caller.codec.version)
        match method, args:
            case "__getattr__", [str(name)] if name in attributes:
                return _plain(getattr(self._shared, name))
            case "__setattr__", [str(name), value] if name in attributes:
                return setattr(self._shared, name, value)
            case (("__getattr__" | "__setattr__"), _):
                raise AttributeError(f"{self.id} has no public attribute {args[:1]!r}")
        if method not in methods:
            raise AttributeError(f"{self.id} has no public method {method!r}")
        return _plain(getattr(self._shared, method)(*args, **kwargs))


def _plain(result: Any) -> Any:
    """A copy with plain containers in place of read-only ones, as serializers need."""
    is_lazy = isinstance(result, Iterator | ItemsView | KeysView | ValuesView)
    return detached(list(result) if is_lazy else result)


def _public(names: Iterable[str]) -> set[str]:
    return {name for name in names if not name.startswith("_")}


class Offer(Running):
    """This node's offer of a shared object, from ``offer``. Closing it withdraws the offer."""

    def __init__(self, parts: ExitStack, directory: Directory, name: str, entry: Entry) -> None:
        #: The name after ``PYRONAME:``.
        self.name = name
        #: The direct URI of the object on this node.
        self.uri = entry.uri
        self._directory, self._entry = directory, entry
        self._path = directory.offer(name, entry)
        parts.callback(lambda: directory.withdraw(self._path))
        super().__init__(parts.pop_all(), self._renew)

    def _renew(self) -> None:
        session = self._directory.session()
        if session.connected:
            stat = session.exists(self._path)
            if stat is None or stat.ephemeralOwner != session.id:
                self._path = self._directory.offer(self.name, self._entry)

    def __repr__(self) -> str:
        return f"<quorate.naming.Offer {self.uri}>"


def offer(
    db: Database,
    shared: Any,
    name: str | None = None,
    *,
    host: str | None = None,
    port: int = 0,
    nathost: str | None = None,
    natport: int | None = None,
    metadata: Iterable[str] = (),
    exceptions: Iterable[type[Exception]] = (),
    linearizable: bool = True,
    key: str | bytes | None = None,
    root: str = "/pyro",
    session: Mapping[str, Any] | None = None,
    max_connections: int = MAX_CONNECTIONS,
) -> Offer:
    """Lets Pyro4 and Pyro5 clients use a shared object as ``PYRONAME:name``, and returns
    immediately.

    Call it on every node that should serve the object. The name is the object's own by default,
    and replaces a registration. Clients can call the public methods, and read and assign the public
    attributes; if the class uses Pyro's ``expose``, they reach only the exposed methods and
    properties. ``host`` must be an address at which they reach this node; the default is localhost.

    A call sees every change that any node has acknowledged, as with one Pyro server. Without
    ``linearizable``, reads answer from this node's memory, also without a quorum.

    ``exceptions`` are classes that the clients have registered with Pyro. Another exception arrives
    as its nearest built-in base class. The other parameters are those of ``serve``.
    """
    libraries, hmac_key = Libraries(), key_bytes(key)
    if not isinstance(db, Database):
        raise TypeError(f"db must be the shared object's Database, not {type(db).__name__}")
    host = libraries.setting("HOST", "localhost") if host is None else host
    if host in ("", "0.0.0.0", "::") and not (nathost or libraries.setting("NATHOST", None)):
        raise ParameterError(
            f"clients cannot connect to the host {host!r}. Pass this machine's address as host or "
            "nathost"
        )
    own_name = interface(shared).name
    name = own_name if name is None else name
    options = {"timeout": _TIMEOUT_SECONDS, **(session or {})}
    with ExitStack() as parts:
        directory = parts.enter_context(closing(Directory(db, root, options)))
        sync = directory.sync if linearizable else None
        needs_expose = libraries.setting("REQUIRE_EXPOSE", True)  # Pyro4 can ignore the marks
        target = _SharedTarget(shared, name, exceptions, sync, needs_expose)
        served = Port(
            Protocol(libraries, target, hmac_key),
            host,
            port,
            nathost=nathost,
            natport=natport,
            max_connections=max_connections,
        )
        parts.callback(served.close)
        uri = f"PYRO:{target.id}@{served.location}"
        libraries.uri(uri)
        return Offer(parts, directory, name, Entry(uri, tags(metadata)))
