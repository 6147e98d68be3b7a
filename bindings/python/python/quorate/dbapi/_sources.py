"""The databases that ``connect`` opens. Connections to one folder or cluster share one database:
a folder can be open only once, and each guest is a whole copy of the data."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Hashable
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from .. import _database, _forks, _native
from .._database import Database
from .._errors import ForkedError, OpenError, WrongKeyError
from .._green import Patchable

#: A database, and the function that gives it back.
Loan = tuple[Database, Callable[[], None]]


@dataclass
class _Shared:
    database: Database
    folder_key: object = field(repr=False)
    users: int = 0


_shared: dict[Hashable, _Shared] = {}
#: The collector may end a forgotten connection in a thread that holds this.
_lock = Patchable(lambda: threading.RLock())


def _forget() -> None:
    global _lock
    _lock = Patchable(lambda: threading.RLock())
    _shared.clear()


_forks.on_fork(_forget)


def empty(**options: Any) -> Database:
    """A new database in memory without any class."""
    return _database.open("memory", "declare database memory;", **options)


def of_memory(options: dict[str, Any]) -> Loan:
    return _borrow(object(), partial(empty, **options))


def of_cluster(address: str, options: dict[str, Any]) -> Loan:
    key = ("guest", address, repr(sorted(options.items())))
    return _borrow(key, partial(_database.visit, address, **options))


def of_owner(name: str, options: dict[str, Any]) -> Loan:
    key = ("worker", name, repr(sorted(options.items())))
    return _borrow(key, partial(_database.attach, name, **options))


def of_folder(folder: str | os.PathLike[str], options: dict[str, Any]) -> Loan:
    """The options count only for the connection that opens the folder, but all need its key."""
    path = Path(folder).resolve()
    file = options.get("key_file")
    key = options.get("key") if file is None else Path(file)
    return _borrow(path, partial(_open_folder, path, options), key)


def _open_folder(path: Path, options: dict[str, Any]) -> Database:
    """Takes the schema that the folder keeps, so that opening it changes no table."""
    kept = path / "log" / "schema"
    try:
        text = kept.read_bytes()
        is_sealed = text.startswith(b"// Encrypted.\n")
        schema = _native.kept_schema(path, options) if is_sealed else text.decode()
    except FileNotFoundError:
        names = {entry.name for entry in path.glob("*")} - {"lost+found"}
        if names and "log" not in names:
            raise OpenError(
                f"cannot open {str(path)!r}: the directory is not empty and contains no database. "
                "Choose a new or empty directory"
            ) from None
        schema = "declare database main;"  # the library names a node's folder or a damaged one
    except (OSError, UnicodeError) as error:
        raise OpenError(f"cannot open the data directory {str(path)!r}: {error}") from error
    if schema is None:
        raise OpenError(
            f"{str(kept)!r} is damaged. Open the data directory with quorate.open() and pass its "
            "schema"
        )
    return _database.open(path.name or "main", schema, durable=path, **options)


def _borrow(key: Hashable, opens: Callable[[], Database], folder_key: object = None) -> Loan:
    _forks.notice()
    with _lock():
        while True:
            shared = _shared.get(key) or _shared.setdefault(key, _Shared(opens(), folder_key))
            if not _native.is_same_key(shared.folder_key, folder_key):
                raise WrongKeyError(
                    "another connection has opened the data directory with a different key. Pass "
                    "the same key to all connections, or none if the directory is not encrypted"
                )
            shared.users += 1
            if _shared.get(key) is shared:  # else the collector has just ended its last user
                return shared.database, partial(_give_back, key, shared)


def _give_back(key: Hashable, shared: _Shared) -> None:
    _forks.notice()
    with _lock(), suppress(ForkedError):
        shared.users -= 1
        if shared.users == 0 and _shared.get(key) is shared:
            del _shared[key]
            shared.database.close()
