"""The dialect of SQLAlchemy 2 for ``quorate://``. SQLAlchemy finds it by its entry point, and
nothing else imports it.

The language and the catalog are SQLite's, so this changes only connections, transactions and the
types that the driver converts itself.
"""

# SQLAlchemy's own dialect for SQLite has no annotations.
# mypy: allow-untyped-calls
# pyright: reportIncompatibleMethodOverride=false, reportIncompatibleVariableOverride=false

from __future__ import annotations

import re
import threading
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime, time, timezone
from decimal import Decimal
from functools import cache
from pathlib import Path
from typing import Any
from uuid import UUID
from weakref import WeakKeyDictionary

from sqlalchemy import exc, types
from sqlalchemy.dialects.sqlite import JSON
from sqlalchemy.dialects.sqlite.base import (
    SQLiteDialect,
    SQLiteExecutionContext,
    SQLiteTypeCompiler,
)
from sqlalchemy.engine import URL
from sqlalchemy.util import asbool, warn

from .. import dbapi as driver
from .._database import Database
from .._errors import Error
from .._parameters import Roundable
from ..sqlalchemy import DecimalText
from . import _sources

_Processor = Callable[[Any], Any]

#: The keys of a URL's query that name the files of TLS.
_TLS_FILES = ("cert_file_pem", "pkey_file_pem", "ca_file_pem")

#: The other keys, and how their text is read.
_OPTIONS: dict[str, _Processor] = {
    "attach": str,
    "key_file": Path,
    "former_key_file": Path,
    "wait": float,
    "classes": lambda text: text.split(","),
    "read_only": asbool,
    "timeout": float,
    "freshness": str,
    "max_age": float,
    "memory": str,
    "segment_size_bytes": int,
    "history_bytes": int,
    "max_connections": int,
    "transact_attempts": int,
    "transaction_limit_ms": int,
}

#: The clauses of keys that reflection loses, as the catalog writes them. Quoted text is skipped.
_UNREFLECTED = re.compile(r"""'[^']*'|"[^"]*"|(COLLATE CASEFOLD|USING \w+)""")

#: For each connection, the tables whose keys its open transaction has left to the database.
_GENERATED: WeakKeyDictionary[Any, set[str]] = WeakKeyDictionary()

#: The methods by which a type chooses the stored form of its values, and those that read it.
_WRITERS = ("bind_processor", "bind_expression", "literal_processor")
_READERS = ("result_processor", "column_expression")


class _DateTime(types.DateTime):
    """Without ``timezone=True`` a moment has no zone: it is stored as if it were in UTC, and comes
    back as it was."""

    def bind_processor(self, dialect: Any) -> _Processor:
        def stored(value: Any) -> Any:
            is_naive = isinstance(value, datetime) and value.utcoffset() is None
            return value.replace(tzinfo=timezone.utc) if is_naive and not self.timezone else value

        return stored

    def result_processor(self, dialect: Any, coltype: object) -> _Processor:
        zone = timezone.utc if self.timezone else None

        def given(value: Any) -> Any:
            if isinstance(value, str):  # an expression, such as max(column)
                value = datetime.fromisoformat(value)
            if not isinstance(value, datetime):
                return value
            return (value.astimezone(timezone.utc) if value.tzinfo else value).replace(tzinfo=zone)

        return given


class _Date(types.Date):
    def bind_processor(self, dialect: Any) -> _Processor:
        return lambda value: value.date() if isinstance(value, datetime) else value

    def result_processor(self, dialect: Any, coltype: object) -> _Processor:
        return lambda value: date.fromisoformat(value) if isinstance(value, str) else value


class _Time(types.Time):
    def result_processor(self, dialect: Any, coltype: object) -> _Processor:
        return lambda value: time.fromisoformat(value) if isinstance(value, str) else value


class _Json(JSON):
    """The driver has read a struct or a vector already."""

    def result_processor(self, dialect: Any, coltype: object) -> _Processor:
        read = super().result_processor(dialect, coltype)
        assert read is not None
        return lambda value: value if isinstance(value, dict | tuple) else read(value)


class _Numeric(types.Numeric[Any]):
    """SQLAlchemy would make a float of every value. The driver gets a ``Decimal`` itself, since
    only the driver knows whether its column is a double, text or a decimal."""

    def bind_processor(self, dialect: Any) -> _Processor:
        def stored(value: Any) -> Any:
            if value is None:
                return None
            near = float(value)
            if not isinstance(value, Decimal):
                return value if isinstance(value, int) and near != value else near
            if self.scale is None:
                return value
            places = max(self.scale, 0)
            is_kept = f"{Decimal(repr(near)):.{places}f}" == f"{value:.{places}f}"
            return Roundable(value) if is_kept else value

        return stored

    def result_processor(self, dialect: Any, coltype: object) -> _Processor:
        of_double = super().result_processor(dialect, coltype)
        kind = Decimal if self.asdecimal else float

        def given(value: Any) -> Any:
            if isinstance(value, Decimal) or (isinstance(value, str) and self.asdecimal):
                return kind(value)
            return of_double(value) if of_double else value

        return given


class _Uuid(types.Uuid[Any]):
    """SQLAlchemy writes 32 digits, which a ``uuid`` column takes too. That gives a ``UUID``."""

    def result_processor(self, dialect: Any, coltype: object) -> _Processor:
        read = super().result_processor(dialect, coltype) or (lambda value: value)
        return lambda value: read(str(value) if isinstance(value, UUID) else value)


def _overrides(kind: type, *methods: str) -> bool:
    return any(getattr(kind, name) is not getattr(types.Uuid, name) for name in methods)


@cache
def _with_own_processors(kind: type) -> type:
    """A program's subclass of ``Uuid``, made able to read a ``uuid`` column. Because of the cache,
    each class warns once."""
    if _overrides(kind, *_WRITERS):
        warn(
            f"{kind.__name__} may miss rows that release 0.3.0 wrote, because that ignored its "
            "processors and stored 32 digits without hyphens. Rewrite such rows, if there are any"
        )
    return type(kind.__name__, (_Uuid, kind), {})


class UuidText(_Uuid):
    """A reflected ``uuid`` column. A copy of its table gets the same type."""

    __visit_name__ = "UUID_TEXT"


class _TypeCompiler(SQLiteTypeCompiler):
    def visit_DECIMAL_TEXT(self, kind: Any, **_: Any) -> str:
        return str(kind.__visit_name__)

    visit_UUID_TEXT = visit_DECIMAL_TEXT


class _Context(SQLiteExecutionContext):
    def post_exec(self) -> None:
        """Notes an insert that generated its key, because a conflict does not name its record."""
        if not self.isinsert:
            return
        table: Any = getattr(self.invoked_statement, "table", None)
        key = getattr(table, "autoincrement_column", None)
        connection = _own(self.root_connection.connection)
        if key is None or table.schema not in (None, "main") or connection.autocommit:
            return
        # With several rows in one VALUES, SQLAlchemy numbers the parameters.
        given = self.compiled_parameters[0]
        if given.get(key.key) is None and given.get(f"{key.key}_m0") is None:
            _GENERATED.setdefault(connection, set()).add(table.name)


def _own(connection: Any) -> Any:
    """The driver's connection, which the pool may have wrapped."""
    return getattr(connection, "dbapi_connection", connection)


def _without_autoincrement(connection: driver.Connection, tables: set[str]) -> list[str]:
    """The schema decides, because a model or a reflected table may differ from the stored one."""
    # The conflict must reach the program even if the database was closed meanwhile.
    with suppress(Error):
        return [it for it in sorted(tables) if not connection.database._native.has_autoid(it)]
    return []


class Dialect(SQLiteDialect):
    """``quorate://`` is a new database in memory, ``quorate:///data`` one in a folder,
    ``quorate://:SECRET@host:port`` a guest of a cluster, and ``quorate://?attach=NAME`` a worker.
    """

    name = "quorate"
    driver = "quorate"
    supports_statement_cache = True
    returns_native_bytes = True
    type_compiler_cls = _TypeCompiler
    execution_ctx_cls = _Context
    colspecs = {
        **SQLiteDialect.colspecs,
        types.DateTime: _DateTime,
        types.Date: _Date,
        types.Time: _Time,
        types.JSON: _Json,
        types.Numeric: _Numeric,
        DecimalText: DecimalText,
        types.Uuid: _Uuid,
        types.Float: types.Float,  # a Numeric in SQLAlchemy 2.0
    }
    ischema_names = {
        **SQLiteDialect.ischema_names,
        "FLOAT4": types.FLOAT,
        "DECIMAL_TEXT": DecimalText,
        "UUID_TEXT": UuidText,
    }

    def __init__(self, dbapi: Any = None, **options: Any) -> None:
        # With a driver the base would ask it for the version of an old SQLite's workarounds.
        super().__init__(**options)
        self.dbapi = dbapi
        #: The database of ``quorate://``, which lives as long as the engine.
        self._memory: Database | None = None
        self._lock = threading.Lock()

    @classmethod
    def import_dbapi(cls) -> Any:
        return driver

    def type_descriptor(self, typeobj: Any) -> Any:
        """``colspecs`` alone would replace a program's subclass of ``Uuid``."""
        kind: type = type(typeobj)
        is_foreign = isinstance(typeobj, types.Uuid) and not isinstance(typeobj, _Uuid)
        if is_foreign and _overrides(kind, *_WRITERS, *_READERS):
            return typeobj.adapt(_with_own_processors(kind))
        return super().type_descriptor(typeobj)

    def create_connect_args(self, url: URL) -> tuple[list[Any], dict[str, Any]]:
        options: dict[str, Any] = {}
        for key, text in url.query.items():
            if key in _TLS_FILES:
                options.setdefault("tls", {})[key] = text
            elif key in _OPTIONS and isinstance(text, str):
                options[key.removesuffix("_file")] = _OPTIONS[key](text)
            else:
                known = ", ".join([*_OPTIONS, *_TLS_FILES])
                raise exc.ArgumentError(
                    f"unknown or repeated option {key!r} in the quorate URL. The valid options "
                    f"are {known}"
                )
        if url.password:
            options["secret"] = url.password
        if url.host:
            if url.port is None or url.database:
                raise exc.ArgumentError("a node's URL must be quorate://host:port, without a path")
            host = f"[{url.host}]" if ":" in url.host else url.host
            options["database"] = f"{host}:{url.port}"
        elif url.database and url.database != ":memory:":
            options["folder"] = url.database
        return [], options

    def connect(self, *args: Any, **options: Any) -> Any:
        if args or options.keys() & {"database", "folder", "attach"}:
            return driver.connect(*args, **options)
        with self._lock:
            self._memory = self._memory or _sources.empty(**options)
        return driver.connect(self._memory)

    def on_connect(self) -> _Processor:
        """As in SQLite, foreign keys are off until the program says otherwise. So a table that
        declares one is made with a warning; after ``PRAGMA foreign_keys = ON`` it is refused."""

        def prepare(connection: Any) -> None:
            connection.execute("PRAGMA foreign_keys = OFF")
            connection.rollback()

        return prepare

    def get_indexes(
        self, connection: Any, table_name: str, schema: str | None = None, **options: Any
    ) -> Any:
        """Warns of the keys that a copy of the reflected table would lack."""
        if schema in (None, "main"):
            query = "SELECT sql FROM sqlite_master WHERE tbl_name = ? COLLATE NOCASE"
            texts = connection.exec_driver_sql(query, (table_name,)).scalars()
            if lost := {it for text in texts for it in _UNREFLECTED.findall(text or "") if it}:
                warn(
                    f"the keys of {table_name} with {' or '.join(sorted(lost))} are reflected as "
                    "plain keys or omitted. To copy them, run their SQL from sqlite_master"
                )
        return super().get_indexes(connection, table_name, schema, **options)

    def do_commit(self, dbapi_connection: Any) -> None:
        connection = _own(dbapi_connection)
        generated = _GENERATED.pop(connection, None)
        try:
            dbapi_connection.commit()
        except driver.ConflictError as error:
            if generated and (tables := _without_autoincrement(connection, generated)):
                error.args = (
                    f"{error}. Overlapping inserts generate the same INTEGER PRIMARY KEY: to avoid "
                    f"that, create {' and '.join(tables)} with sqlite_autoincrement=True",
                )
            raise

    def do_rollback(self, dbapi_connection: Any) -> None:
        _GENERATED.pop(_own(dbapi_connection), None)
        super().do_rollback(dbapi_connection)

    def is_disconnect(self, e: Exception, connection: Any, cursor: Any) -> bool:
        return isinstance(e, driver.InterfaceError)

    def get_isolation_level_values(self, dbapi_connection: Any) -> list[Any]:
        return ["REPEATABLE READ", "SERIALIZABLE", "AUTOCOMMIT"]

    def get_isolation_level(self, dbapi_connection: Any) -> Any:
        return "SERIALIZABLE" if dbapi_connection.serializable else "REPEATABLE READ"

    def set_isolation_level(self, dbapi_connection: Any, level: str) -> None:
        dbapi_connection.autocommit = level == "AUTOCOMMIT"
        dbapi_connection.serializable = level == "SERIALIZABLE"

    def detect_autocommit_setting(self, dbapi_conn: Any) -> bool:
        return bool(dbapi_conn.autocommit)

    def do_ping(self, dbapi_connection: Any) -> bool:
        """Leaves no transaction open, so the isolation can still be set."""
        dbapi_connection.execute("SELECT 1")
        dbapi_connection.rollback()
        return True

    def _get_server_version_info(self, connection: Any) -> tuple[int, ...]:
        version = connection.exec_driver_sql("SELECT sqlite_version()").scalar()
        return tuple(int(part) for part in version.split("."))
