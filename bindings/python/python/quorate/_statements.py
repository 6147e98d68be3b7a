"""SQL statements in transactions that begin by themselves, as PEP 249 has them. ``dbapi`` and
``exdb`` both run theirs here."""

from __future__ import annotations

import re
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any

from . import _native
from ._errors import ConflictError, SqlError, SqlRefusedError
from ._parameters import warn
from ._results import row_type

#: Values for ``?`` in order, or for ``:name`` by name.
Parameters = Sequence[Any] | Mapping[str, Any]

#: PEP 249's seven facts of a column, of which the name and the declared type are known.
Description = tuple[tuple[str, str | None, None, None, None, None, None], ...]

#: How often a batch that commits by itself is run, and how many of these runs are serializable.
_ATTEMPTS = 100
_SERIALIZABLE_ATTEMPTS = 10

_PLAIN_BEGIN = re.compile(
    r"\s*(BEGIN(\s+DEFERRED)?(\s+TRANSACTION)?|START\s+TRANSACTION)[\s;]*", re.I
)


class Fetched:
    """The result of a cursor's last statement, and how far it has been read."""

    def __init__(
        self,
        names: tuple[str, ...] = (),
        types: tuple[str | None, ...] = (),
        rows: Sequence[tuple[Any, ...]] = (),
        changes: int | None = None,
        last_id: int | _native.AwaitedRow | None = None,
    ) -> None:
        self.description: Description | None = (
            tuple(
                (*column, None, None, None, None, None) for column in zip(names, types, strict=True)
            )
            or None
        )
        self.rowcount = changes if changes is not None else len(rows) if names else -1
        self.last_id = last_id
        self._rows: Iterator[Any] = map(row_type(names), rows)

    def take(self, count: int | None) -> list[Any]:
        """The next rows; with None all that are left."""
        return list(islice(self._rows, None if count is None else max(count, 0)))

    def discard(self) -> None:
        """Frees the rows that are left."""
        self._rows = iter(())


class Statements:
    """One session of SQL. ``begin`` is the statement that begins its transactions; with None each
    statement commits by itself."""

    def __init__(self, database: _native.Database, begin: str | None) -> None:
        self.database, self.begin = database, begin
        self.session = _native.SqlSession(database)
        #: True while the open transaction began by itself and has only read.
        self._is_idle = False
        #: True while the open transaction has changed the schema and has written nothing else.
        self._has_only_defined = False
        #: True if the program has asked for the transaction, so that its rollback must undo a
        #: change of the schema too.
        self.is_explicit = False
        #: True if the program's own plain ``BEGIN`` is to be serializable.
        self.is_serializable = False

    @property
    def may_have_written(self) -> bool:
        """False if ending the open transaction, if there is one, loses nothing."""
        return self.session.in_transaction and not self._is_idle

    def execute(self, statement: str, parameters: Parameters | None) -> Fetched:
        kind = self.session.kind(statement)
        if kind == "transaction" and self.is_serializable and _PLAIN_BEGIN.fullmatch(statement):
            statement = "BEGIN SERIALIZABLE"
        self._prepare(kind)
        return Fetched(*self.session.execute(statement, parameters))

    def execute_many(self, statement: str, each: Iterable[Parameters]) -> Fetched:
        """Outside of a transaction all rows commit together, and run again after a conflict."""
        if self.session.kind(statement) != "write":
            raise SqlError("executemany is for INSERT, UPDATE and DELETE; nothing was run")
        self._prepare("write")
        if self.session.in_transaction:
            return self._repeat(statement, each)
        kept: list[Parameters] = []
        each = _keeping(each, kept)
        may_weaken = not self.is_serializable and not self.session.queries_its_table(statement)
        attempt = 0
        while True:
            attempt += 1
            is_weak = may_weaken and attempt > _SERIALIZABLE_ATTEMPTS
            try:
                fetched = self._commit_all(
                    "SNAPSHOT" if is_weak else "SERIALIZABLE", statement, each
                )
            except ConflictError:
                if attempt == _ATTEMPTS:
                    raise
                each = kept  # only a commit conflicts, so all parameters were read
                time.sleep(min(attempt - 1, 10) / 2000)
                continue
            if is_weak:
                warn(
                    "executemany committed under snapshot isolation and not as serializable, "
                    "because other transactions kept writing the rows that it read"
                )
            return fetched

    def _commit_all(self, isolation: str, statement: str, each: Iterable[Parameters]) -> Fetched:
        self.session.execute(f"BEGIN {isolation}", None)
        try:
            fetched = self._repeat(statement, each)
        except BaseException:
            self.end("ROLLBACK")
            raise
        self.end("COMMIT")
        return fetched

    def end(self, statement: str) -> None:
        """Ends the open transaction, if there is one, with COMMIT or ROLLBACK."""
        if self.session.in_transaction:
            # A transaction that has only read needs no commit, unless its reads are to be checked.
            is_moot = self._is_idle and self.begin == "BEGIN"
            self._is_idle = False
            self.session.execute("ROLLBACK" if is_moot else statement, None)

    def _repeat(self, statement: str, each: Iterable[Parameters]) -> Fetched:
        execute = self.session.execute
        return Fetched(changes=sum(execute(statement, values)[3] or 0 for values in each))

    def _prepare(self, kind: str) -> None:
        """Begins or ends the transaction as a statement of this sort needs it."""
        is_inside = self.session.in_transaction
        if kind == "schema":
            self._prepare_definition(is_inside)
            return
        if not is_inside or kind in ("write", "transaction"):
            self._has_only_defined = False
        if not is_inside and self.begin and kind in ("query", "write", "savepoint"):
            self.session.execute(self.begin, None)
            self._is_idle = kind == "query"
        elif kind != "query":
            self._is_idle = False

    def _prepare_definition(self, is_inside: bool) -> None:
        if is_inside and self._has_only_defined:
            return
        if is_inside and not self._is_idle:
            raise SqlRefusedError(
                "a change of the schema commits by itself, so it cannot be part of this "
                "transaction; nothing was run, commit or roll back first"
            )
        self.end("ROLLBACK")
        self._is_idle, self._has_only_defined = False, self.is_explicit
        if self.is_explicit:
            self.session.execute("BEGIN", None)


def _keeping(each: Iterable[Parameters], kept: list[Parameters]) -> Iterator[Parameters]:
    """Copies the parameters as they pass, since a generator may fill one list again and again."""
    for values in each:
        if isinstance(values, list):
            values = tuple(values)
        elif not isinstance(values, tuple) and isinstance(values, Mapping):
            values = dict(values)
        kept.append(values)
        yield values
