"""The methods of Pyro's name server, with the signatures and results of each version."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Any

from . import _patterns
from ._calls import Caller, Target
from ._directory import NAME_SERVER, Directory, Entry, Found, tags
from ._errors import NamingError
from ._liveness import Chooser
from ._pyro import Libraries

_COMMON = frozenset({"count", "list", "lookup", "ping", "register", "remove", "set_metadata"})
_METHODS = {4: _COMMON, 5: _COMMON | {"yplookup"}}


class NameService(Target):
    """The object ``Pyro.NameServer``."""

    id = NAME_SERVER
    max_request_bytes = 256 << 10

    def __init__(self, libraries: Libraries, directory: Directory) -> None:
        self._libraries, self._directory = libraries, directory

    def members(self, version: int) -> tuple[Collection[str], Collection[str]]:
        if not self._directory.is_connected:
            # A refused handshake sends a client from localhost on to the broadcast.
            self._directory.sync()
        return _METHODS[version], ()

    def call(self, caller: Caller, method: str, args: list[Any], kwargs: dict[str, Any]) -> Any:
        if method not in _METHODS[caller.codec.version]:
            raise AttributeError(f"the name server has no method {method!r}")
        kind = Pyro4Methods if caller.codec.version == 4 else Pyro5Methods
        return getattr(kind(self._libraries, self._directory, caller), method)(*args, **kwargs)


class Methods:
    """The methods that both versions share, for one call."""

    #: The metadata of ``Pyro.NameServer``, and the type in which metadata is returned.
    own_tag: str
    collection: Callable[[frozenset[str]], Collection[str]]

    def __init__(self, libraries: Libraries, directory: Directory, caller: Caller) -> None:
        self._libraries, self._directory, self._codec = libraries, directory, caller.codec
        self._chooser = Chooser(libraries, caller.location)
        own = Entry(f"PYRO:{NAME_SERVER}@{caller.location}", frozenset({self.own_tag}))
        self._own = Found([own], False, 0)

    def ping(self) -> None:
        self._directory.sync()

    def count(self) -> int:
        return len(self._find(None, None))

    def lookup(self, name: str, return_metadata: bool = False) -> Any:
        found = self._own if name == NAME_SERVER else self._directory.find(name)
        if found is None:
            raise NamingError(f"unknown name: {name}")
        entry = self._chooser.choose(found)
        uri = self._codec.uri(entry.uri)
        return (uri, self.collection(entry.metadata)) if return_metadata else uri

    def register(self, name: str, uri: Any, safe: bool = False, metadata: Any = None) -> None:
        if not isinstance(uri, str | self._libraries.module(4).core.URI):  # the latter by pickle
            raise TypeError(f"uri must be a string or a URI, not {type(uri).__name__}")
        self._libraries.uri(str(uri))
        self._directory.register(name, str(uri), tags(metadata), bool(safe))

    def set_metadata(self, name: str, metadata: Any) -> None:
        self._directory.set_metadata(name, tags(metadata))

    def remove(
        self, name: str | None = None, prefix: str | None = None, regex: str | None = None
    ) -> int:
        if name and name != NAME_SERVER:
            return int(self._directory.remove(name))
        names = self._names(prefix, None if prefix else regex) if prefix or regex else []
        removed = 0
        try:
            for one in names:
                removed += one != NAME_SERVER and self._directory.remove(one)
        except NamingError as error:
            raise NamingError(f"{removed} names were removed before this error: {error}") from error
        return removed

    def _names(self, prefix: str | None, regex: str | None) -> list[str]:
        if not isinstance(prefix or regex or "", str):
            raise TypeError("prefix and regex must be strings")
        names = [NAME_SERVER, *self._directory.names()]
        if regex:
            return _patterns.matching(regex, names)
        return [name for name in names if name.startswith(prefix or "")]

    def _find(self, prefix: str | None, regex: str | None) -> dict[str, Found]:
        names = self._names(prefix, regex)
        own = {NAME_SERVER: self._own} if NAME_SERVER in names else {}
        return self._directory.find_all(names) | own

    def _listing(
        self,
        prefix: str | None,
        regex: str | None,
        all_of: Any,
        any_of: Any,
        return_metadata: bool,
    ) -> dict[str, Any]:
        if sum(map(bool, (prefix, regex, all_of, any_of))) > 1:
            raise ValueError("pass only one filter at a time")
        needed, wanted = tags(all_of or None), tags(any_of or None)
        listing = {}
        for name, found in self._find(prefix, regex).items():
            fitting = [
                entry
                for entry in found.entries
                if needed <= entry.metadata and (not wanted or wanted & entry.metadata)
            ]
            if fitting:
                uri, metadata, _ = self._chooser.choose(found._replace(entries=fitting))
                listing[name] = (uri, self.collection(metadata)) if return_metadata else uri
        return listing


class Pyro4Methods(Methods):
    own_tag = "class:Pyro4.naming.NameServer"
    collection = staticmethod(sorted)

    def list(
        self,
        prefix: str | None = None,
        regex: str | None = None,
        metadata_all: Any = None,
        metadata_any: Any = None,
        return_metadata: bool = False,
    ) -> dict[str, Any]:
        if [prefix, regex, metadata_all, metadata_any].count(None) < 3:  # empty ones count here
            raise ValueError("pass only one filter at a time")
        return self._listing(prefix, regex, metadata_all, metadata_any, return_metadata)


class Pyro5Methods(Methods):
    own_tag = "class:Pyro5.nameserver.NameServer"
    collection = set

    def list(
        self, prefix: str | None = None, regex: str | None = None, return_metadata: bool = False
    ) -> dict[str, Any]:
        return self._listing(prefix, regex, None, None, return_metadata)

    def yplookup(
        self, meta_all: Any = None, meta_any: Any = None, return_metadata: bool = True
    ) -> dict[str, Any]:
        if not meta_all and not meta_any:
            return {}
        return self._listing(None, None, meta_all, meta_any, return_metadata)
