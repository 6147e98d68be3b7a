"""SQLite files whose pages a database stores and replicates, for Python's own ``sqlite3``.

>>> import quorate
>>> with quorate.open("demo", "declare database demo;") as db:
...     app = connect(db, "app")
...     _ = app.executescript("CREATE TABLE item (name); INSERT INTO item VALUES ('tea')")
...     app.execute("SELECT name FROM item").fetchall(), files(db)
...     app.close()
([('tea',)], {'app': 8192})
"""

from __future__ import annotations

import os
import sqlite3
import sys
import weakref
from collections.abc import Callable
from contextlib import closing
from typing import TYPE_CHECKING, Any, TypedDict, TypeVar, Unpack, overload
from urllib.parse import parse_qs, quote, unquote

from . import _forks, _logs, _native
from ._database import Database
from ._errors import ClosedError

if TYPE_CHECKING:
    from . import aio

__all__ = ["connect", "files", "register", "remove"]

_C = TypeVar("_C", bound=sqlite3.Connection)

#: Each database has a VFS of its own, so that ``ATTACH 'other'`` stays within it.
_vfs_names: weakref.WeakKeyDictionary[Database, str] = weakref.WeakKeyDictionary()


class _Options(TypedDict, total=False):
    fresh: bool
    read_only: bool
    timeout: float
    detect_types: int
    isolation_level: str | None
    check_same_thread: bool
    cached_statements: int
    uri: bool
    autocommit: bool | int


@overload
def connect(
    db: Database | aio.Database, name: str, **options: Unpack[_Options]
) -> sqlite3.Connection: ...
@overload
def connect(
    db: Database | aio.Database,
    name: str,
    *,
    factory: Callable[..., _C],
    **options: Unpack[_Options],
) -> _C: ...
def connect(
    db: Database | aio.Database,
    name: str,
    *,
    factory: Callable[..., sqlite3.Connection] = sqlite3.Connection,
    **options: Unpack[_Options],
) -> sqlite3.Connection:
    """Opens a file of the database, which its first write creates.

    The ``options`` are those of ``sqlite3.connect``; with ``uri=True`` the name may be a URI such
    as ``file:app?freshness=local&max_age=5``. With ``read_only`` the file must exist. If it cannot
    be opened, ``sqlite3.OperationalError`` gives the reason.

    On a node or worker, each transaction sees every acknowledged commit, or fails. Without a quorum
    it reads the local copy with a warning, unless the URI has ``freshness=strict``.
    With ``fresh`` each is linearizable, also on a guest, and fails without a quorum.

    The connection keeps the database alive. After ``db.close()`` and in a forked child it fails.
    """
    database = _blocking(db)
    name, query = _split(name, options.pop("uri", False))
    fresh, read_only = options.pop("fresh", False), options.pop("read_only", False)
    given: dict[str, Any] = {**options, "factory": factory, "uri": True}
    parts = [query, "fresh=1" if fresh else "", "mode=ro" if read_only else ""]
    uri = "&".join([f"file:{quote(name)}?vfs={_vfs_of(database)}", *filter(None, parts)])
    _native.sqlite_take_error()
    try:
        connection: sqlite3.Connection = sqlite3.connect(uri, **given)
    except sqlite3.OperationalError as error:
        if reason := _native.sqlite_take_error():
            error.args = (f"{error}: {reason}",)
        raise
    # A connection takes neither attributes nor weak references, but it owns its functions. Without
    # this reference the node would lose its procedures, callbacks and ports.
    connection.create_function("quorate_database", 0, lambda: database.name)
    return connection


def register(db: Database | aio.Database | None = None) -> None:
    """Makes the URI ``file:NAME?vfs=quorate`` open a file of ``db``, for applications that call
    ``sqlite3.connect`` themselves, such as Django and SQLAlchemy.

    The database is kept alive until another is registered. Without ``db``, a URI names its database
    with ``node=HOST:PORT`` or ``attach=NAME``.
    """
    if db is None:
        _forks.notice()
        _logs.forward()
        _register("quorate", None)
    else:
        database = _blocking(db)
        _register("quorate", lambda: _use(database))


def files(db: Database | aio.Database) -> dict[str, int]:
    """The database's files in order of their names, with their sizes in bytes."""
    return dict(_native.sqlite_files(_blocking(db)._native))


def remove(db: Database | aio.Database, name: str, *, timeout: float = 5.0) -> None:
    """Deletes a file on all nodes. Connections that have read it fail from then on.

    It raises ``sqlite3.OperationalError`` if there is no such file, or if a writer still has it
    after ``timeout`` seconds.
    """
    _native.sqlite_remove(_blocking(db)._native, name, timeout)


def _blocking(db: object) -> Database:
    database = getattr(db, "blocking", db)
    if not isinstance(database, Database):
        raise TypeError(
            f"db must be a database from quorate.open(), visit() or attach(), not {db!r}"
        )
    return database


def _split(name: str, may_be_uri: bool) -> tuple[str, str]:
    """The file's name, and the parameters of a URI."""
    name, query = os.fsdecode(name), ""
    if may_be_uri and name.startswith("file:"):
        path, _, query = name.removeprefix("file:").partition("#")[0].partition("?")
        name = unquote(path)
        if parse_qs(query, keep_blank_values=True).keys() & {"vfs", "node", "attach"}:
            raise sqlite3.OperationalError(
                "the db argument already selects the database. Remove vfs=, node= and attach= "
                "from the URI"
            )
    # SQLite would open "" and ":memory:" without the VFS, and nothing would be replicated.
    _native.sqlite_check_name(name)
    return name, query


def _vfs_of(database: Database) -> str:
    if database not in _vfs_names:  # two threads may register one each, and both work
        name, weak = f"quorate-{os.urandom(8).hex()}", weakref.ref(database)
        _register(name, lambda: _use(weak()))
        _vfs_names[database] = name
    return _vfs_names[database]


def _use(database: Database | None) -> _native.Database:
    if database is None:
        raise ClosedError("the database is closed; open it again")
    return database._native


def _register(name: str, source: Callable[[], _native.Database] | None) -> None:
    reasons = []
    for reach in (_by_symbols, _as_extension):
        try:
            _native.sqlite_register(reach(), name, source)
            # The symbols may be those of another copy of SQLite in this process.
            sqlite3.connect(f"file::memory:?vfs={name}", uri=True).close()
        except (ImportError, OSError, sqlite3.Error) as error:
            reasons.append(str(error))
        else:
            return
    raise sqlite3.NotSupportedError(
        "cannot register Quorate's VFS with this Python's SQLite, either through its symbols "
        f"({reasons[0]}) or as an extension ({reasons[1]}). Use a sqlite3 module that links a "
        "shared libsqlite3 or has enable_load_extension"
    )


def _by_symbols() -> Callable[[str], int | None]:
    import ctypes  # a Python may be built without it

    # A module's handle also finds the libraries that it needs. A built-in module has no file.
    library = ctypes.CDLL(getattr(sys.modules.get("_sqlite3"), "__file__", None))
    return lambda name: ctypes.cast(getattr(library, name, 0), ctypes.c_void_p).value


def _as_extension() -> None:
    with closing(sqlite3.connect(":memory:")) as connection:
        if not hasattr(connection, "enable_load_extension"):
            raise sqlite3.NotSupportedError("loading extensions is not supported")
        connection.enable_load_extension(True)
        connection.load_extension(_native.__file__)
