"""SQL statements in transactions that begin by themselves, as PEP 249 has them. ``dbapi`` and
``exdb`` both run theirs here."""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from . import _native
from ._errors import ConflictError, SqlError
from ._parameters import warn

#: Values for ``?`` in order, or for ``:name`` by name.
Parameters = Sequence[Any] | Mapping[str, Any]

#: PEP 249's seven facts of a column, of which the name and the declared type are known.
Description = tuple[tuple[str, str | None, None, None, None, None, None], ...]

ONLY_WRITES = "nothing was run: executemany() accepts only INSERT, UPDATE and DELETE"

#: How often a batch that commits by itself is run, and how many of these runs are serializable.
_ATTEMPTS = 100
_SERIALIZABLE_ATTEMPTS = 10


class Fetched(_native.SqlCursor):
    """The result of a cursor's last statement, and how far it has been read."""

    @property
    def description(self) -> Description | None:
        return self._description()

    @property
    def rowcount(self) -> int:
        return self._rowcount()

    def take(self, count: int | None) -> list[Any]:
        """The next rows; with None all that are left."""
        return self._take(count) if self._description() else []

    def _sql_raise(self, error: BaseException) -> None:
        raise error


class Statements:
    """One session of SQL. ``begin`` is the statement that begins its transactions; with None each
    statement commits by itself."""

    def __init__(
        self, database: _native.Database, begin: str | None, streams: bool = False
    ) -> None:
        self.database = database
        self.session = _native.SqlSession(database, streams)
        self.session.choose(begin)
        self.end = self.session.end

    def execute(self, statement: str, parameters: Parameters | None) -> Fetched:
        fetched = Fetched()
        fetched._execute(self.session, statement, parameters)
        return fetched

    def execute_many(self, statement: str, each: Iterable[Parameters]) -> Fetched:
        fetched = Fetched()
        fetched._reset(self.session, self.repeat(statement, each, False))
        return fetched

    def repeat(self, statement: str, each: Iterable[Parameters], is_serializable: bool) -> int:
        """Outside of a transaction all rows commit together, and run again after a conflict."""
        if self.session.kind(statement) != "write":
            raise SqlError(ONLY_WRITES)
        if self.session.prepare_write():
            return self.session.repeat(statement, each)
        kept: list[Parameters] = []
        if type(each) in (list, tuple):
            kept.extend(each)
        else:
            each = _keeping(each, kept)
        may_weaken = not is_serializable and not self.session.queries_its_table(statement)
        attempt = 0
        while True:
            attempt += 1
            is_weak = may_weaken and attempt > _SERIALIZABLE_ATTEMPTS
            try:
                changes = self._commit_all(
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
            return changes

    def _commit_all(self, isolation: str, statement: str, each: Iterable[Parameters]) -> int:
        self.execute(f"BEGIN {isolation}", None)
        try:
            changes = self.session.repeat(statement, each)
        except BaseException:
            self.end("ROLLBACK")
            raise
        self.end("COMMIT")
        return changes


def _keeping(each: Iterable[Parameters], kept: list[Parameters]) -> Iterator[Parameters]:
    """Copies the parameters as they pass, since a generator may fill one list again and again."""
    for values in each:
        if isinstance(values, list):
            values = tuple(values)
        elif not isinstance(values, tuple) and isinstance(values, Mapping):
            values = dict(values)
        kept.append(values)
        yield values
