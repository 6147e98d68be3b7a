"""Types of the extension module.

The docstrings of public classes are copies of the comments in Rust, for editors. Change them there,
build, and run ``python tests/stub_docs.py``.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime
from os import PathLike
from types import GenericAlias, TracebackType
from typing import (
    Any,
    Generic,
    Literal,
    Protocol,
    Self,
    TypeAlias,
    final,
    overload,
    type_check_only,
)

from typing_extensions import TypeVar, disjoint_base

from ._exdb.dictionary import Class, Index
from ._exdb.keys import WaitingKeys
from ._exdb.statements import SqlTransaction
from ._feeds import Filter
from ._freshness import Freshness
from ._indexes import IndexOf
from ._results import Result
from ._statements import Fetched, Parameters
from ._typed import TypedIndex, TypedTable
from .exdb import Connection, Object
from .exdb import Cursor as ExdbCursor
from .options import ServerOptions, SessionOptions
from .status import GuestStatus, Health, Recovery, Statistics, Status, Worker
from .zookeeper._znodes import Request, Tree

VERSION: str

#: The type of `before` and `after` in a feed.
_Row = TypeVar("_Row", covariant=True, default=Any)

def plain_json(value: object) -> bytes | None: ...
def forked() -> int: ...
def retry_pause(losses: int) -> float: ...
def interpreter_ends() -> None: ...
def relay_logs(relay: Callable[[str, int, str], object]) -> None: ...
def forward_logs(level: int) -> None: ...
def plain(value: object) -> Any: ...

@type_check_only
class _ArrowStream(Protocol):
    """A data frame, or any other object that exports its columns as an Arrow stream."""

    def __arrow_c_stream__(self, requested_schema: object = None) -> object: ...

@final
class Columns:
    """Copied columns, for any reader of Arrow: `polars.DataFrame(columns)`. They need no
    transaction, and can be read more than once."""
    def __arrow_c_stream__(self, requested_schema: object = None) -> object: ...

@final
class HeldRows:
    def __len__(self) -> int: ...
    def take(self, count: int) -> list[tuple[Any, ...]]: ...
    def column(self, at: int) -> list[Any]: ...

_Rows: TypeAlias = list[tuple[Any, ...]] | HeldRows

@disjoint_base
class ResultBase:
    """The rows and the facts of a statement. A program may assign each fact."""

    #: The names of the columns; none unless the statement is a query or has ``RETURNING``.
    columns: tuple[str, ...]
    #: The declared type of each column, such as ``DATE``; None for an expression.
    types: tuple[str | None, ...]
    #: How many records the statement inserted, updated or deleted.
    changes: int
    #: The integer key or autoid of the last record that the statement inserted.
    last_id: int | None
    _rows: _Rows
    _has_names: bool
    def __new__(cls, *args: Any, **named: Any) -> Self: ...
    def scalar(self) -> Any:
        """The first value of the first row; None without rows."""
    def __len__(self) -> int: ...
    def __iter__(self) -> Iterator[Any]: ...
    @overload
    def __getitem__(self, at: int, /) -> Any: ...
    @overload
    def __getitem__(self, at: slice, /) -> list[Any]: ...

@disjoint_base
class DatabaseBase:
    """The methods of a database that are too frequent for a frame of Python."""
    def __new__(cls, *args: Any, **named: Any) -> Self: ...
    def sql(
        self,
        statement: str,
        parameters: Parameters | None = None,
        *,
        freshness: Freshness | int | None = None,
    ) -> Result:
        """The native part of ``Database.sql``."""

def result_columns(rows: _Rows, names: Sequence[str], types: Sequence[str | None]) -> Columns: ...
def plain_column(rows: _Rows, at: int) -> Columns | None: ...
def marked_column(rows: _Rows, at: int, name: str, declared: str | None) -> Columns | None: ...
def number_column(rows: _Rows, at: int) -> bytearray | None: ...

@final
class Dictionary:
    """A database's schema, parsed from schema text."""
    def __new__(cls, text: str) -> Dictionary: ...
    @staticmethod
    def _of_file(text: str, path: str) -> Dictionary: ...
    @property
    def name(self) -> str:
        """The name in `declare database`."""
    @property
    def text(self) -> str:
        """The schema text it was made from."""
    def describe(self) -> list[dict[str, Any]]:
        """Every class: its name, fields and indexes. If parts of keys ignore case or index a
        vector's elements, `nocase` and `elements` list them for each such index."""

@final
class Canceller:
    """Lets another thread cancel an ``open`` that is waiting for the cluster:
    ``Cluster(canceller=...)``."""
    def __new__(cls) -> Canceller: ...
    def cancel(self) -> None:
        """Makes every unfinished or future ``open`` with this canceller raise an ``OpenError``."""

def add_node(database: Database, address: str, rank: int) -> int: ...
def remove_node(database: Database, node: int, force: bool) -> None: ...
def set_rank(database: Database, node: int, rank: int, force: bool) -> None: ...
def set_address(database: Database, node: int, address: str) -> None: ...
def transfer_leadership(database: Database, to: int) -> None: ...
def set_arbiter(database: Database, arbiter: object) -> None: ...
def recover(database: Database, force: bool) -> Recovery: ...
def preprocess(
    path: str, text: str, is_accepted: bool, include_dir: str
) -> tuple[str | None, list[str], int | None]: ...
def command(arguments: list[str], program: list[str]) -> int: ...
def backup_head(path: str | PathLike[str], key: object = None) -> tuple[str, str, int]: ...
def is_same_key(one: object, other: object) -> bool: ...
def kept_schema(folder: str | PathLike[str], options: dict[str, Any]) -> str | None: ...
def sqlite_register(
    find: Callable[[str], int | None] | None, name: str, source: Callable[[], Database] | None
) -> None: ...
def sqlite_check_name(name: str) -> None: ...
def sqlite_take_error() -> str | None: ...
def sqlite_files(database: Database) -> list[tuple[str, int]]: ...
def sqlite_remove(database: Database, name: str, timeout: float) -> None: ...
def serve_status(
    database: Database, address: str, insecure: bool, host_names: list[str]
) -> StatusServer: ...

@final
class StatusServer:
    """A server of ``/metrics``, ``/health`` and the status page. Its database keeps it running."""
    @property
    def address(self) -> str:
        """Where it listens, as ``host:port``."""
    @property
    def url(self) -> str:
        """The address of the status page."""
    def close(self) -> None:
        """Closes the port. In a forked child this does not affect the parent's server."""
    def __enter__(self) -> StatusServer: ...
    def __exit__(self, *_exception: object) -> None: ...

_Outcome = TypeVar("_Outcome", covariant=True)
_Record = TypeVar("_Record")
_Key = TypeVar("_Key")

@final
class Ticket(Generic[_Outcome]):
    def poll(self, queue: ReadyQueue, token: int) -> _Outcome | None: ...
    def wait(self) -> _Outcome: ...
    def discard(self) -> None: ...

def start_commit(
    transaction: Transaction, may_block: bool, everywhere: bool = False, limit: float | None = None
) -> Ticket[Committed] | None: ...
def start_call(
    database: Database,
    name: str,
    arguments: bytes,
    limit: float | None = None,
    run_limit: float | None = None,
) -> Ticket[bytes | Literal[False]] | None: ...
def start_confirmation(database: Database, freshness: str | int | None) -> Ticket[bool] | None: ...
def apply_schema(
    database: Database, schema: Dictionary, dry_run: bool, warn: Callable[[str], object]
) -> str: ...
def expect_applicable(data: str, schema: Dictionary) -> None: ...
def wait_for_connections() -> None: ...

@final
class Statement:
    def __new__(
        cls, database: Database, text: str, parameters: object, freshness: str | int | None
    ) -> Statement: ...
    def interrupt(self) -> None: ...
    def is_query(self) -> bool: ...
    def start(
        self, may_block: bool, limit: float | None
    ) -> Ticket[Result | Literal[False]] | Result | Literal[False] | None: ...
    def finish(self) -> Result: ...

@disjoint_base
class SqlCursor:
    #: The connection that has made the cursor.
    connection: Any
    def __new__(cls, *args: Any, **named: Any) -> Self: ...
    @staticmethod
    def _speed_up(subclass: type[SqlCursor]) -> None: ...
    def _run(self, operation: str, parameters: Parameters | None) -> None: ...
    def __iter__(self) -> Self: ...
    def __next__(self) -> Any: ...
    def _execute(self, session: SqlSession, statement: str, parameters: object) -> None: ...
    def _execute_in(
        self, session: SqlSession, transaction: Transaction, statement: str, parameters: object
    ) -> None: ...
    def _reset(self, session: SqlSession, changes: int | None) -> None: ...
    def _description(self) -> tuple[Any, ...] | None: ...
    def _rowcount(self) -> int: ...
    def _lastrowid(self) -> int | None: ...
    def _one(self) -> Any: ...
    def _take(self, count: int | None) -> list[Any]: ...
    def _close(self) -> None: ...

@final
class SqlSession:
    def __new__(cls, database: Database, streams: bool) -> SqlSession: ...
    def choose(
        self, begin: str | None, *, serializable: bool = False, explicit: bool = False
    ) -> None: ...
    def set_freshness(self, freshness: str) -> None: ...
    @property
    def in_transaction(self) -> bool: ...
    @property
    def may_have_written(self) -> bool: ...
    def kind(self, statement: str) -> str: ...
    def queries_its_table(self, statement: str) -> bool: ...
    def prepare_write(self) -> bool: ...
    def repeat(self, statement: str, each: object) -> int: ...
    def end(self, statement: str) -> None: ...
    def hand_over(self) -> Transaction: ...
    def close(self) -> None: ...

@final
class Database:
    @staticmethod
    def open_node(
        file: str | PathLike[str],
        dictionary: Dictionary | None,
        params: dict[str, Any],
        set_up_log: Callable[[str | None], None],
        canceller: Canceller,
    ) -> tuple[Database, str | None]: ...
    @property
    def has_tree(self) -> bool: ...
    def reload(self) -> list[str]: ...
    def admit(self, program: Dictionary) -> str | None: ...
    @staticmethod
    def attach(
        name: str, options: dict[str, Any], program: Dictionary | None = None
    ) -> Database: ...
    def workers(self) -> list[Worker]: ...
    def admit_workers(self) -> None: ...
    @staticmethod
    def visit(
        address: str,
        others: list[str],
        options: dict[str, Any],
        canceller: Canceller,
        program: Dictionary | None,
    ) -> Database: ...
    @staticmethod
    def open(name: str, dictionary: Dictionary, options: dict[str, Any]) -> Database: ...
    @staticmethod
    def restore(
        name: str, backups: list[str | PathLike[str]], options: dict[str, Any]
    ) -> Database: ...
    @property
    def name(self) -> str: ...
    @property
    def is_open(self) -> bool: ...
    @property
    def index(self) -> int: ...
    def begin(
        self,
        write: bool = True,
        serializable: bool = False,
        freshness: str | int | None = None,
    ) -> Transaction: ...
    def begin_or_start(
        self, write: bool, serializable: bool, freshness: str | int | None
    ) -> Transaction | Ticket[tuple[Transaction, float]]: ...
    def begin_unconfirmed(self, write: bool = False, serializable: bool = False) -> Transaction: ...
    def listen(self) -> None: ...
    def start(self) -> None: ...
    def stop(self) -> None: ...
    def detach(self) -> None: ...
    def close(self) -> None: ...
    def outcome(self, transaction_id: str) -> tuple[str, int | None]: ...
    def status(self, promptly: bool = False) -> Status | None: ...
    def health(self, promptly: bool = False) -> Health: ...
    def guest_status(self) -> GuestStatus | None: ...
    def statistics(self, promptly: bool = False) -> Statistics: ...
    def backup(
        self, path: str | PathLike[str], since: int | None = None, key: object = None
    ) -> int: ...
    def register(
        self, names: list[str], run: Callable[[str, Transaction, bytes], bytes]
    ) -> None: ...
    def call(
        self,
        name: str,
        arguments: bytes,
        *,
        limit: float | None = None,
        run_limit: float | None = None,
        max_bytes: int | None = None,
        withdraws: bool = False,
    ) -> bytes: ...
    @property
    def runs_procedures_in_place(self) -> bool: ...
    def is_leader_hindered(self) -> bool: ...
    @overload
    def subscribe(self, filter: Filter) -> Events[Any]: ...
    @overload
    def subscribe(self, filter: Filter, promptly: bool = False) -> Events[Any] | None: ...
    @property
    def timeout(self) -> float | None: ...
    def may_have_changed(self, index: int) -> bool: ...
    def has_autoid(self, table: str) -> bool: ...

@final
class Committed:
    """A transaction that committed."""
    @property
    def index(self) -> int:
        """The transaction's log index."""
    @property
    def transaction_id(self) -> str | None:
        """The id to pass to `Database.outcome`; None if the transaction wrote nothing
        replicated."""

@final
class CommitHandle:
    """A pending commit, from `Transaction.commit_async`. Waiting for it is optional."""
    @property
    def transaction_id(self) -> str | None:
        """The id to pass to `Database.outcome`; None if the transaction wrote nothing
        replicated."""
    def wait(self, timeout: float | None = None) -> Committed | None:
        """Waits until the commit is final and visible on this node; None if that takes longer
        than `timeout` seconds. Raises the same errors as `commit()`."""

@final
class Transaction:
    """A view of the database at one moment, and changes that are committed atomically.

    `Database.transaction` begins one. Each class of the schema is an attribute, a `Table`. As a
    context manager it commits at the end of the block, and rolls back if the block raises an
    exception. A commit that raises `ConflictError` wrote nothing; `Database.run` tries again.

    >>> import quorate
    >>> db = quorate.open("demo", "declare database demo; class Note { string text; };")
    >>> with db.transaction() as tx:
    ...     note = tx.Note.insert(text="hello")
    >>> tx.committed.index
    1
    >>> db.close()
    """
    @property
    def snapshot(self) -> int:
        """The log index of the snapshot that the transaction reads."""
    @property
    def is_open(self) -> bool:
        """True until it is committed or rolled back."""
    @property
    def called_at(self) -> datetime | None:
        """In a procedure, the time of the call: by the leader's clock, but never earlier than a
        completed call. None elsewhere."""
    @property
    def committed(self) -> Committed | None:
        """The result of `commit()`; None before the commit, and if it failed."""
    @property
    def tree(self) -> Tree:
        """The znodes, in a database that was opened with `coordination=True`."""
    def _will_retry(self, series: int, losses: int) -> int:
        """Internal: the caller runs it again after a conflict, so it may wait in line."""
    def _interrupt(self) -> None: ...
    def _has_writes(self) -> bool: ...
    def _ask_for_turn(self) -> int:
        """Internal: its commit only waits in line, and ends with a conflict when its turn
        begins."""
    @overload
    def table(self, name: str) -> Table:
        """The records of a class. For a dataclass, a pydantic model or an `Index` of one, type
        checkers know the rows and keys. Pass a string if the class has the same name as a
        method."""
    @overload
    def table(self, name: type[_Record]) -> TypedTable[_Record]:
        """The records of a class. For a dataclass, a pydantic model or an `Index` of one, type
        checkers know the rows and keys. Pass a string if the class has the same name as a
        method."""
    @overload
    def table(self, name: IndexOf[_Record, _Key]) -> TypedIndex[_Record, _Key]:
        """The records of a class. For a dataclass, a pydantic model or an `Index` of one, type
        checkers know the rows and keys. Pass a string if the class has the same name as a
        method."""
    def __getattr__(self, name: str) -> Table: ...
    def get(self, handle: Handle | Row | None) -> Any:
        """The record with this handle, or of a row from any transaction, as this transaction
        sees it. Returns None if the record is deleted, or if the argument is None, as a null
        reference is."""
    @staticmethod
    def handle(row: Row) -> Handle:
        """A record's permanent handle. A new record's handle becomes permanent once it is
        committed."""
    def autoid(self, row: Row) -> int | None:
        """The autoid of a record; None if its class has none. A record that this transaction
        inserted gets its number now, and keeps it at the commit. That may wait for one commit."""
    def update(self, row: Row, /, **fields: Any) -> None:
        """Changes several fields of a record in one step."""
    def update_together(self, changes: Iterable[tuple[Row, dict[str, Any]]]) -> None:
        """Changes several records in one step, given as pairs of a row and a dict of its new
        values. Unique keys are checked after the last change, so records can exchange them. All
        changes are made, or none."""
    def add(self, row: Row, field: str, delta: int) -> None:
        """Adds a number to an integer field that is in no index. Concurrent additions do not
        conflict."""
    def min(self, row: Row, field: str, bound: int) -> None:
        """Lowers an integer field to a number if it is greater, without reading it: as `add`."""
    def max(self, row: Row, field: str, bound: int) -> None:
        """Raises an integer field to a number if it is less, without reading it: as `add`."""
    def delete(self, row: Row) -> None:
        """Deletes a record. This row can still be read; its other rows raise `GoneError`."""
    def _delete_all(self, name: str) -> None:
        """Deletes all records of a class, without making their rows."""
    def sql(self, statement: str, parameters: Parameters | None = None) -> Result:
        """Runs a query, INSERT, UPDATE or DELETE in this transaction, and returns all its rows.
        SQL and objects see each other's writes. A statement that fails leaves the transaction
        open."""
    def commit(self, *, everywhere: bool = False, limit: float | None = None) -> Committed:
        """Commits, and waits until the commit is final and visible on this node.

        With `everywhere` it waits until all live nodes show it; `limit` is in seconds.
        """
    def commit_async(self, *, everywhere: bool = False, limit: float | None = None) -> CommitHandle:
        """Starts the commit and returns a handle to wait for it later, so one thread can have
        many commits pending. A transaction begun meanwhile does not see their writes. Wait for
        them before closing the database: `committed` and the rows learn the outcome only from
        that wait.

        Raises the errors that are known immediately.
        """
    def rollback(self) -> None:
        """Ends the transaction and discards its writes."""
    def __enter__(self) -> Transaction: ...
    def __exit__(
        self,
        exception: type[BaseException] | None,
        value: BaseException | None = None,
        traceback: TracebackType | None = None,
        /,
    ) -> Literal[False]: ...

# Rows are of a class made from the schema, so their type is `Any`.
@final
class Table:
    """The records of a class in a transaction, as `Row`s: `tx.Airport`. Keys are those of its
    first unique index; another index is an attribute, `tx.Airport.by_city`. An index on a
    vector's elements must always be named.

    `table[key]`, `key in table`, `del table[key]`; a slice of keys is a range, in the order of
    the index; a key of several parts is a tuple. Iterating gives all records.

    >>> import quorate
    >>> schema = "declare database d; class City { string name; unique tree<name> by_name; };"
    >>> with quorate.open("demo", schema) as db, db.transaction() as tx:
    ...     tx.City.insert_many(["name"], [["Vienna"], ["Graz"], ["Linz"]])
    ...     tx.City["Graz"], tx.City.get("Rome")
    ...     [city.name for city in tx.City["H":]]
    3
    (City(name='Graz'), None)
    ['Linz', 'Vienna']
    """
    def index(self, name: str) -> Table:
        """The same class with another index. Use this if the index has the same name as a
        method."""
    def __getattr__(self, name: str) -> Table: ...
    def __getitem__(self, key: Any, /) -> Any: ...
    def __contains__(self, key: Any, /) -> bool: ...
    def __delitem__(self, key: Any, /) -> None: ...
    def __len__(self) -> int: ...
    def __iter__(self) -> Rows: ...
    def __reversed__(self) -> Rows: ...
    def __arrow_c_stream__(self, requested_schema: object = None) -> object: ...
    def arrow(self, *fields: str) -> Columns:
        """These fields of all records, for data frames: `polars.DataFrame(table.arrow("a",
        "b"))`."""
    def get(self, key: Any, default: Any = None) -> Any:
        """The record with this key, or `default`."""
    def get_many(self, keys: Iterable[Any]) -> list[Any]:
        """The records with these keys, in order, with None for a missing key. With a few hundred
        keys this is somewhat faster than single lookups."""
    def all(self, key: Any) -> Rows:
        """Every record with a key that equals `key` or starts with it, in the order of the
        index."""
    def longest_prefix(self, key: Any, default: Any = None) -> Any:
        """The record with the longest key that `key` begins with, or `default`. The index is a
        `prefix` index, or a tree of text or bytes. Leading parts come first, in a tuple.

        >>> import quorate
        >>> from ipaddress import ip_address
        >>> route = "class Route { uint4 addr; uint1 bits; prefix<addr, bits> by_net; };"
        >>> with quorate.open("demo", "declare database d;" + route) as db:
        ...     with db.transaction() as tx:
        ...         row = tx.Route.insert(addr=ip_address("10.0.0.0"), bits=8)
        ...         tx.Route.longest_prefix(ip_address("10.1.2.3")).bits
        8
        """
    def prefixes_of(self, key: Any) -> Rows:
        """Every record with a key that `key` begins with, the longest first. See
        `longest_prefix`."""
    def overlapping(self, area: Iterable[float]) -> Rows:
        """The records of a spatial index that touch the box `(x0, y0, x1, y1)` or the point `(x,
        y)`, in no order. Edges count, and sides may be infinite."""
    def within(self, area: Iterable[float]) -> Rows:
        """As `overlapping`, for the records that lie wholly inside the area."""
    def containing(self, area: Iterable[float]) -> Rows:
        """As `overlapping`, for the records that cover the whole area."""
    def nearest(self, point: Iterable[float], limit: int | None = None) -> Neighbours:
        """The records of a spatial index as pairs of a row and its distance from `(x, y)` in the
        plane, the nearest first. It searches only as far as the loop goes.

        >>> import quorate
        >>> schema = "declare database d; class Well { int4 x; int4 y; spatial<x, y> at; };"
        >>> with quorate.open("demo", schema) as db, db.transaction() as tx:
        ...     count = tx.Well.insert_many(["x", "y"], [(9, 9), (3, 4)])
        ...     list(tx.Well.at.nearest((0, 0), limit=1))
        [(Well(x=3, y=4), 5.0)]
        """
    def tuples(self, *fields: str) -> Tuples:
        """The values of these fields, or of all, as a tuple for each record. This is the fastest
        loop. Ranges have it too: `table[1:9].tuples("name")`.

        >>> import quorate
        >>> schema = "declare database d; class Item { string name; int4 stock; };"
        >>> with quorate.open("demo", schema) as db, db.transaction() as tx:
        ...     tea = tx.Item.insert(name="tea", stock=3)
        ...     dict(tx.Item.tuples("name", "stock"))
        {'tea': 3}
        """
    def insert(self, **fields: Any) -> Any:
        """Inserts a record, and returns its row. Fields that are not named get their default.
        Raises `UniqueViolation` if another record has one of its unique keys.

        >>> import quorate
        >>> schema = "declare database d; class Item { string name; int4 stock; };"
        >>> with quorate.open("demo", schema) as db, db.transaction() as tx:
        ...     tx.Item.insert(name="tea")
        Item(name='tea', stock=0)
        """
    @overload
    def insert_many(self, fields: Iterable[str], rows: Iterable[Iterable[Any]]) -> int:
        """Inserts a record for each row of values of these fields, and returns the count. It is
        faster than single inserts. If a row has an error, the rows before it are inserted and
        none after it.

        `insert_many(frame)` uses the columns of a data frame, or of any other source of Arrow
        streams, for the fields of the same names. After an error some of its first rows may be
        inserted.

        >>> import quorate
        >>> schema = "declare database d; class Item { string name; int4 stock; };"
        >>> with quorate.open("demo", schema) as db, db.transaction() as tx:
        ...     tx.Item.insert_many(["name", "stock"], [("tea", 3), ("milk", 1)])
        2
        """
    @overload
    def insert_many(self, fields: _ArrowStream, rows: None = None) -> int:
        """Inserts a record for each row of values of these fields, and returns the count. It is
        faster than single inserts. If a row has an error, the rows before it are inserted and
        none after it.

        `insert_many(frame)` uses the columns of a data frame, or of any other source of Arrow
        streams, for the fields of the same names. After an error some of its first rows may be
        inserted.

        >>> import quorate
        >>> schema = "declare database d; class Item { string name; int4 stock; };"
        >>> with quorate.open("demo", schema) as db, db.transaction() as tx:
        ...     tx.Item.insert_many(["name", "stock"], [("tea", 3), ("milk", 1)])
        2
        """
    def min(self, key: Any = None, *, default: Any = None) -> Any:
        """The record with the least key, or `default` if there is none. With `key` only the
        records of `all(key)` are considered."""
    def max(self, key: Any = None, *, default: Any = None) -> Any:
        """As `min`, for the greatest key."""
    def cursor(self, key: Any = None) -> Cursor:
        """A cursor before the first record in the order of the index; with a key, only over the
        records of `all(key)`."""

@final
class Neighbours:
    def __iter__(self) -> Neighbours: ...
    def __next__(self) -> tuple[Any, float]: ...

@final
class Tuples:
    def __iter__(self) -> Tuples: ...
    def __next__(self) -> tuple[Any, ...]: ...

@final
class Rows:
    """An iterator that yields each record once, with its current values. The loop may write
    freely: records that it inserts, or deletes before reaching them, are left out. An index on a
    vector's elements yields a record once for each matching element."""

    def tuples(self, *fields: str) -> Tuples:
        """The values of these fields, or of all, as a tuple for each remaining record."""
    def __iter__(self) -> Rows: ...
    def __next__(self) -> Any: ...
    def __arrow_c_stream__(self, requested_schema: object = None) -> object: ...
    def arrow(self, *fields: str) -> Columns:
        """These fields of the remaining records, for data frames."""

@final
class Cursor:
    """A position in the order of an index. Each step sees the transaction's earlier writes."""
    def first(self) -> Any:
        """Moves to the first record, and returns it."""
    def last(self) -> Any:
        """Moves to the last record, and returns it."""
    def next(self, moment: int | None = None) -> Any:
        """Moves to the next record, and returns it; None at the end. With a `moment` it skips
        the records that the transaction inserted after that moment."""
    def moment(self) -> int:
        """The current moment, to pass to `next`."""
    def prev(self) -> Any:
        """Moves to the previous record, and returns it; None before the first."""
    def current(self) -> Any:
        """The current record, with its current values."""
    def seek(self, key: Any, *, after: bool = False, equal: bool = False) -> Any:
        """Moves to the first record with a key at or after `key`, and returns it. With `after`
        it also skips all keys that equal `key` or start with it. With `equal` it returns None
        unless the record's key equals `key` or starts with it."""
    def __iter__(self) -> Rows: ...

@final
class Row:
    """One record. Its fields are attributes, and assigning to one writes it in the row's
    transaction. `dict(row)` returns all fields. A row can still be read after its transaction
    has ended.

    >>> import quorate
    >>> schema = "declare database d; class Item { string name; int4 stock; };"
    >>> with quorate.open("demo", schema) as db, db.transaction() as tx:
    ...     tea = tx.Item.insert(name="tea")
    ...     tea.stock += 3
    >>> dict(tea)
    {'name': 'tea', 'stock': 3}
    """
    def __getattr__(self, name: str) -> Any: ...
    def __setattr__(self, name: str, value: Any, /) -> None: ...
    def __getitem__(self, name: str, /) -> Any: ...
    def __iter__(self) -> Iterator[tuple[str, Any]]: ...
    def __reduce__(self) -> tuple[Any, ...]: ...
    def keys(self) -> tuple[str, ...]:
        """The names of the fields, for `dict(row)` and `**row`. A field of this name hides it."""

@final
class Handle:
    """Identifies a record; the value of a `ref` field. It outlives transactions, and finds
    nothing once its record is deleted."""
    def __new__(cls, class_: int, id: int, creation: int) -> Handle: ...
    def __reduce__(self) -> tuple[type[Handle], tuple[int, int, int]]: ...

@final
class Events(Generic[_Row]):
    """One subscriber's changes, in commit order. As an iterator it waits for the next change,
    and ends when the database is closed."""
    def __class_getitem__(cls, key: Any) -> GenericAlias: ...
    def __iter__(self) -> Events[_Row]: ...
    def __next__(self) -> Change[_Row]: ...
    @property
    def is_ended(self) -> bool:
        """True if the database is closed, and every change was taken."""
    def next(self, timeout: float | None = None) -> Change[_Row] | None:
        """The next change; None if none arrives within `timeout` seconds, or the feed has ended."""
    def poll(self, bell: ReadyQueue, number: int) -> Change[_Row] | None:
        """The next change, if one is queued. Otherwise the queue `bell` gets the token `number`
        once a change arrives or the feed ends. This is for `quorate.aio`."""

@final
class Position:
    def __new__(
        cls, database: Database, gaps: Progress | None, freshness: str | None
    ) -> Position: ...
    @property
    def index(self) -> int: ...

@final
class Progress:
    def __new__(cls, events: Events) -> Progress: ...
    def ring_at_next(self, bell: Bell) -> None: ...

@final
class Unshared:
    def __new__(cls, descriptor: int) -> Unshared: ...
    def release(self) -> None: ...

@final
class Bell:
    def __new__(cls) -> Bell: ...
    def ring(self) -> None: ...
    def take(self) -> bool: ...
    def wait(self, timeout: float | None) -> bool: ...
    def wake_when_ready(self, queue: ReadyQueue, token: int) -> None: ...

@final
class SlotTable:
    def __new__(cls, limit: int, has_write_lock: bool) -> SlotTable: ...
    def take(self) -> Slot: ...
    def offer(self, database: Database, schema: str) -> None: ...
    def shut(self, taken: int) -> int: ...
    def reopen(self) -> None: ...
    def __len__(self) -> int: ...

@final
class OwnerSlots:
    def __new__(cls, database: Database) -> OwnerSlots: ...
    def take(self, database: Database) -> tuple[Slot | None, str]: ...

@final
class Slot:
    @property
    def rest(self) -> float: ...
    @property
    def has_write_lock(self) -> bool: ...
    @property
    def has_ended(self) -> bool: ...
    def ask(self, request: str) -> int: ...
    def is_answered(self, request: str, ticket: int) -> bool: ...
    def bell(self) -> Bell: ...
    def leave(self) -> None: ...

@final
class Bells:
    def __new__(cls) -> Bells: ...
    def add(self, bell: Bell) -> None: ...
    def ring(self) -> None: ...

@final
class ReadyQueue:
    def __new__(cls) -> ReadyQueue: ...
    def fileno(self) -> int: ...
    def drain(self) -> list[int]: ...
    def wait(self) -> list[int]: ...

@final
class Change(Generic[_Row]):
    """One transaction's change to one record."""
    def __class_getitem__(cls, key: Any) -> GenericAlias: ...
    @property
    def kind(self) -> str:
        """ "insert", "update" or "delete"."""
    @property
    def index(self) -> int:
        """The transaction's log index."""
    @property
    def class_name(self) -> str:
        """The class of the record."""
    @property
    def before(self) -> _Row:
        """The record before; none if it is new."""
    @property
    def after(self) -> _Row:
        """The record now; none if it is gone."""
    @property
    def changed(self) -> tuple[str, ...]:
        """The fields that are different."""
    @property
    def is_expiry(self) -> bool:
        """True for a delete that the database made, because the record had expired."""

def ask_tree(transaction: Transaction, request: Request) -> Any: ...
def digest(credentials: str) -> str: ...

@final
class Server:
    def __new__(cls, database: Database, address: str, options: ServerOptions) -> Server: ...
    @property
    def address(self) -> str: ...
    @property
    def admin_address(self) -> str | None: ...
    def close(self) -> None: ...

@final
class Session:
    @staticmethod
    def open(database: Database, options: SessionOptions) -> Session: ...
    @staticmethod
    def connect(hosts: str, options: SessionOptions) -> Session: ...
    def status(self) -> tuple[int, float, str]: ...
    def states(self) -> Watch: ...
    def ring_on_change(self, bell: Bell) -> None: ...
    def lease(self) -> Lease: ...
    def ask(self, request: Request) -> tuple[Any, Watch | None]: ...
    def multi(self, requests: list[Request]) -> list[Any]: ...
    def add_auth(self, scheme: str, credential: str) -> None: ...
    def close(self) -> bool: ...

@final
class Watch:
    def next(self, timeout: float | None) -> Any: ...
    def wake_when_ready(self, queue: ReadyQueue, token: int) -> None: ...
    def ring_when_ready(self, bell: Bell) -> None: ...
    def is_ready(self) -> bool: ...
    def cancel(self) -> None: ...

@final
class Lease:
    def left(self) -> float: ...
    def is_stale(self) -> bool: ...

@disjoint_base
class BaseObject:
    def __init__(self, connection: Connection, kind: Class, row: Any) -> None: ...
    def __field__(self, name: str) -> Any: ...
    def __assign__(self, name: str, value: Any, /) -> None: ...

@disjoint_base
class BaseConnection:
    _tx: Transaction | None
    _sql: SqlTransaction | None
    _has_used_objects: bool
    _waiting: WaitingKeys
    def __new__(cls, *_args: Any, **_named: Any) -> Self: ...
    def _new(self, kind: str | Class) -> Object: ...
    def _cursor(self, of: type[ExdbCursor], kind: object, index: object) -> ExdbCursor: ...
    def _check_always(self) -> None: ...
    def _transaction(self) -> Transaction: ...
    def _begin(self, database: Database, write: bool) -> bool: ...
    def _discard(self) -> None: ...
    def _commit(self, conflict: Exception | None) -> None: ...
    def _insert_new(self, last: Object | None = None) -> None: ...
    def _row(self, object: Object) -> Row: ...
    def _row_to_delete(self, object: Object) -> Row: ...

@disjoint_base
class BaseCursor:
    _connection: Connection
    _class: Class
    _index: Index | None
    _fetched: Fetched | None
    def __init__(
        self, connection: Connection, cls: str | Class | None, index: str | Index | None
    ) -> None: ...
    def _find(self, cls: str | Class, idx: str | Index, value: Any) -> Object | None: ...
    def _table(self) -> Table: ...
    def _follow(self, scan: object) -> None: ...
    def _match(self, operation: int, value: Any) -> Object | None: ...
    def _next_match(self) -> Object | None: ...
    def _next(self) -> Object | None: ...
    def reset(self) -> None: ...
    def _choose(self, cls: str | Class, index: str | Index | None) -> None: ...
    def _at(self) -> Any: ...
    def _object(self, row: Any) -> Object | None: ...
    def _objects(self, moment: int) -> Iterator[Object]: ...
