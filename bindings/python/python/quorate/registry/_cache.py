"""The cache file: one JSON object with the last result of ``get`` for each path.

A writer merges its entries into the file under a lock, and then replaces the file whole. So readers
need no lock, and a crash leaves the old or the new file. Nothing is ever unpickled.
"""

from __future__ import annotations

import atexit
import fcntl
import json
import os
import stat
import tempfile
import threading
import time
import weakref
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any

from .._forks import ProcessLocal
from ..zookeeper import ZnodeStat
from ._threads import Worker, log

FilePath = str | os.PathLike[str]

FILE_BYTES_MAX = 64 << 20
#: A writer that is paused must not stop the others, which then write without the lock.
LOCK_WAIT_SECONDS = 2.0
#: The beginnings of a pickled dict, in the binary protocols and in Python 2's default.
_PICKLE_STARTS = (b"\x80", b"(d")

_files: weakref.WeakSet[CacheFile] = weakref.WeakSet()


@atexit.register
def _flush_all() -> None:
    for file in list(_files):
        file.flush()


def load_dict(file: FilePath) -> dict[str, Any]:
    """The entries of a cache file. Raises ``OSError`` if it is missing or cannot be used."""
    place = _place_of(file)
    try:
        entries = json.loads(_read(place, FILE_BYTES_MAX + 1))
    except (ValueError, RecursionError) as error:
        raise OSError(f"the cache file {place!r} is damaged or too large: {error}") from None
    if not isinstance(entries, dict):
        raise OSError(f"the cache file {place!r} is damaged: it holds no JSON object")
    for entry in entries.values():
        figures = entry.get("stat") if isinstance(entry, dict) else None
        if isinstance(figures, list) and [*map(type, figures)] == [int] * len(ZnodeStat._fields):
            entry["stat"] = ZnodeStat(*figures)
    return entries


def save_dict(data: Mapping[str, Any], path: FilePath) -> bool:
    """Merges entries into a cache file, and replaces a damaged one. False after a failure."""
    place = _place_of(path)
    try:
        if os.path.exists(place) and not os.path.isfile(place):
            raise OSError("it is not a regular file")
        with _locked(place):
            try:
                known = load_dict(place)
            except OSError:
                known = {}
            if any(key not in known or known[key] != entry for key, entry in data.items()):
                _replace(place, json.dumps({**known, **data}, separators=(",", ":")).encode())
    except (OSError, TypeError, ValueError, RecursionError) as error:
        log.warning("could not update the cache file %r: %s", place, error)
        return False
    return True


class CacheFile:
    """Writes entries in a thread of its own. The entries that gather meanwhile share one write."""

    _writer = ProcessLocal(lambda: Worker("quorate-registry-cache"))
    _writing = ProcessLocal(threading.RLock)
    _unsaved = ProcessLocal(dict[str, Any])

    def __init__(self, path: FilePath) -> None:
        self._path = os.path.abspath(path)  # daemons change their directory
        self._loaded: tuple[object, dict[str, Any]] = (None, {})
        if _place_of(self._path) != self._path:
            log.warning(
                "the cache file %r is a pickle, which is not safe to read; %r is used instead",
                self._path,
                _place_of(self._path),
            )
        _files.add(self)

    def find(self, path: str) -> dict[str, Any] | None:
        """The entry of a znode, if the file has a sound one."""
        try:
            entry = self._entries().get(path)
        except FileNotFoundError:
            return None
        except OSError as error:
            log.warning("the cache file is ignored: %s", error)
            return None
        if entry is not None and not _is_sound(entry):
            log.warning("the cache file %r has a damaged entry for %r", self._path, path)
            return None
        return entry

    def keep(self, path: str, entry: Mapping[str, Any]) -> None:
        """Skips an empty or missing znode: the last servers are of more use than none."""
        if entry["stat"] and (entry["children"] or entry["data"]):
            self._unsaved[path] = entry
            self._writer.submit(self.flush)

    def flush(self) -> None:
        with self._writing:
            unsaved = self._unsaved
            if entries := {path: unsaved.pop(path) for path in list(unsaved)}:
                save_dict(entries, self._path)

    def _entries(self) -> dict[str, Any]:
        """Parses the file once for all the paths that a starting program asks for."""
        found = os.stat(_place_of(self._path))
        edition = found.st_ino, found.st_mtime_ns, found.st_size
        if self._loaded[0] != edition:
            self._loaded = edition, load_dict(self._path)
        return self._loaded[1]


def _is_sound(entry: Any) -> bool:
    return (
        isinstance(entry, dict)
        and isinstance(entry.get("stat"), ZnodeStat)
        and isinstance(entry.get("data", ()), dict | None)
        and isinstance(entry.get("children"), list)
        and all(isinstance(name, str) for name in entry["children"])
        and isinstance(entry.get("children_data", {}), dict)
    )


def _place_of(path: FilePath) -> str:
    """Leaves a pickle to nd_service_registry, whose programs would fail on JSON."""
    place = os.fspath(path)
    with suppress(OSError):
        if _read(place, 2).startswith(_PICKLE_STARTS):
            return place + ".json"
    return place


def _read(place: str, limit_bytes: int) -> bytes:
    """Refuses another user's file, which in a shared folder could name any servers."""
    with open(place, "rb", opener=lambda name, flags: os.open(name, flags | os.O_NONBLOCK)) as file:
        found = os.fstat(file.fileno())
        if not stat.S_ISREG(found.st_mode) or found.st_uid not in (os.geteuid(), 0):
            raise OSError(f"{place!r} is not a regular file owned by this user or root")
        return file.read(min(limit_bytes, found.st_size))


@contextmanager
def _locked(place: str) -> Iterator[None]:
    lock = os.open(f"{place}.lock", os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK, 0o600)
    try:
        deadline = time.monotonic() + LOCK_WAIT_SECONDS
        while time.monotonic() < deadline:
            with suppress(BlockingIOError):
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            time.sleep(0.005)
        try:
            yield
        finally:
            fcntl.flock(lock, fcntl.LOCK_UN)  # closing is not enough while a forked child lives
    finally:
        os.close(lock)


def _replace(place: str, content: bytes) -> None:
    if len(content) > FILE_BYTES_MAX:
        raise OSError(
            f"it would exceed {FILE_BYTES_MAX} bytes. Delete the file to discard all cached paths"
        )
    folder, name = os.path.split(os.path.abspath(place))
    descriptor, temporary = tempfile.mkstemp(prefix=f"{name}.", suffix=".new", dir=folder)
    try:
        with open(descriptor, "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(descriptor)
        os.replace(temporary, place)
    except BaseException:
        os.unlink(temporary)
        raise
