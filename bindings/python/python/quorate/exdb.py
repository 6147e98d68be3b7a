"""eXtremeDB's Python interface: programs written for it run with a changed import.

::

    from quorate import exdb

    exdb.init_runtime(False, "mvcc", False, False, cluster=True)
    nodes = [exdb.ClusterNodeParams("127.0.0.1:2010"), exdb.ClusterNodeParams("127.0.0.1:2011")]
    params = exdb.ClusterParams(nwtype="TCP", nodeId=0, nodes=nodes, notifyCallback=print)
    dictionary = exdb.load_dictionary(schema)
    db = exdb.open_database("demo", dictionary, clusterParams=params)

Then ``listen()`` runs in a thread of its own, and other connections work until ``stop()``.

Names, order and defaults of arguments are those of eXtremeDB. An argument that cannot be honoured
is refused by its name, and the error names the alternative. Errors are those of ``quorate``; their
``code`` is eXtremeDB's number.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any, NoReturn

from . import _forks, _native
from ._database import Callbacks
from ._errors import (
    BusyError,
    ClosedError,
    ConflictError,
    Error,
    GoneError,
    NoQuorumError,
    ParameterError,
    StoppedError,
    UnknownNameError,
    UsageError,
)
from ._exdb import backups, opening, restoring, runtime, statements, statistics, transactions
from ._exdb.backups import Backup, BackupInfo
from ._exdb.cluster import DEBUG_OUTPUT, EARLY_DATA_SEND, cluster_of, copied, translate
from ._exdb.connection import ConnectionBase, one_of
from ._exdb.constants import (
    MCO_CLUSTER_MODE_DEBUG_OUTPUT,
    MCO_CLUSTER_MODE_EARLY_DATA_SEND,
    MCO_EQ,
    MCO_EXCLUSIVE,
    MCO_GE,
    MCO_GT,
    MCO_LE,
    MCO_LT,
    MCO_READ_ONLY,
    MCO_READ_WRITE,
    MCO_SSL_VERIFY_CLIENT_ONCE,
    MCO_SSL_VERIFY_FAIL_IF_NO_PEER_CERT,
    MCO_SSL_VERIFY_NONE,
    MCO_SSL_VERIFY_PEER,
    MCO_UPDATE,
    MISSING,
    Comparison,
    Operation,
    Transaction,
)
from ._exdb.cursor import EQUALS, CursorBase, operation_of
from ._exdb.database import DatabaseBase
from ._exdb.dictionary import Class, DictionaryBase, Index, read_schema, refuse_files
from ._exdb.nodes import ClusterNodeParams, ClusterWindow, NodeInfo
from ._exdb.objects import PLAIN, ObjectBase, row_of
from ._exdb.turns import Elsewhere
from ._sharing import Shared
from ._statements import Fetched, Parameters

__all__ = [
    "Backup", "BackupInfo", "BusyError", "Class", "ClosedError", "ClusterNodeParams",
    "ClusterParams", "ClusterWindow", "ConflictError", "Connection", "Cursor", "DEBUG_OUTPUT",
    "Database", "Dictionary", "EARLY_DATA_SEND", "Error", "GoneError", "Index", "MCO_EQ",
    "MCO_EXCLUSIVE", "MCO_GE", "MCO_GT", "MCO_LE", "MCO_LT", "MCO_READ_ONLY", "MCO_READ_WRITE",
    "MCO_UPDATE", "NoQuorumError", "NodeInfo", "Object", "Operation", "ParameterError",
    "StoppedError", "Transaction", "UnknownNameError", "UsageError", "connect", "init_runtime",
    "load_dictionary", "open_database",
    "MCO_CLUSTER_MODE_DEBUG_OUTPUT", "MCO_CLUSTER_MODE_EARLY_DATA_SEND",
    "MCO_SSL_VERIFY_CLIENT_ONCE", "MCO_SSL_VERIFY_FAIL_IF_NO_PEER_CERT", "MCO_SSL_VERIFY_NONE",
    "MCO_SSL_VERIFY_PEER",
]  # fmt: skip


def init_runtime(
    is_disk: bool = False,
    tmgr: str = "mvcc",
    is_shm: bool = False,
    is_debug: bool = False,
    cluster: bool = False,
    ha: bool = False,
    options: Mapping[str, Any] | Sequence[Any] | None = None,
    DiskCompression: bool = False,
    UsePosixLibraries: bool = False,
    UseAsyncIO: bool = False,
    *,
    disk: bool | None = None,
    shm: bool | None = None,
    debug: bool | None = None,
) -> None:
    """Chooses the features that the program will use; call it first. With ``is_shm`` other
    processes of this machine can ``connect`` to this process's databases, and this process to
    theirs.

    With ``tmgr="mursiw"`` transactions that may write take turns, so none ever conflicts with
    another one; that is for databases alone. With ``"mvcc"`` they run side by side, and ``commit``
    may raise a ``ConflictError``. Readers never wait.

    ``is_debug``, ``DiskCompression``, ``UsePosixLibraries``, ``UseAsyncIO`` and ``options`` as
    pairs of a number and a value make no difference: they tune eXtremeDB's own runtime."""
    del DiskCompression, UsePosixLibraries, UseAsyncIO
    is_disk, is_shm = (is_disk if disk is None else disk), (is_shm if shm is None else shm)
    runtime.choose(is_disk, tmgr, is_shm, cluster, ha, options)


class Dictionary(DictionaryBase):
    """The schema of a database: ``classes`` by name; ``indexes`` by name and by ``Class.index``."""

    def __init__(self, native: _native.Dictionary, persistent: bool) -> None:
        super().__init__(native)
        self._persistent = persistent


def load_dictionary(
    schema: str | os.PathLike[str],
    persistent: bool = False,
    debug: bool = False,
    genhpp: bool = False,
    gencs: bool = False,
    genjava: bool = False,
    outDir: str = ".",
    csNamespace: str = "eXtremeDB",
    javaPackage: str = "eXtremeDB",
    cmode1: bool = False,
    genXmlMethods: bool = False,
    genSql: bool = False,
    largeDatabase: bool = False,
    wcharSize: int = 2,
    use_prefix: bool = False,
    include_dir: str = ".",
    compact: bool = False,
    transient: bool = False,
    suppress_api: bool = False,
    *,
    nosort: bool = False,
    dumpxml: bool = False,
) -> Dictionary:
    """Reads schema text or a ``Path``, and the files that it includes from ``include_dir``. The
    other arguments are eXtremeDB's and have no effect, because here the schema does not decide the
    layout or the location of data. Arguments that would write files are refused."""
    del debug, outDir, csNamespace, javaPackage, cmode1, genXmlMethods, genSql, largeDatabase
    del wcharSize, use_prefix, compact, transient, suppress_api, nosort
    refuse_files(dumpxml=dumpxml, genhpp=genhpp, gencs=gencs, genjava=genjava)
    return Dictionary(read_schema(schema, include_dir), bool(persistent))


class ClusterParams:
    """This node's place in a cluster. ``notifyCallback(code, node)`` is called with 0 when a node
    is connected and 1 when it is not any more; ``quorumCallback(ids of neighbours)`` may forbid
    this node to take part.

    The arguments are attributes, which count when the database is opened. A size or time beyond
    the library's range is then moved into it, with a warning in the log."""

    def __init__(
        self,
        nodeId: int,
        nwtype: str,
        nodes: Sequence[ClusterNodeParams] = (),
        nwparams: Mapping[str, Any] | None = None,
        MPICluster: bool = False,
        window: ClusterWindow | None = None,
        conn_pool_factor: int = 50,
        sync_msg_objects: int = 100,
        sync_msg_size: int = 0,
        notifyCallback: Callable[[int, NodeInfo], object] | None = None,
        quorumCallback: Callable[[list[int]], bool] | None = None,
        clusterSendBuf: int = 0,
        clusterRecvBuf: int = 0,
        mode_mask: int = 0,
    ) -> None:
        self.nodeId, self.nwtype, self.nodes = nodeId, nwtype, list(nodes)
        self.nwparams = copied(nwparams or {})
        self.MPICluster, self.window, self.mode_mask = MPICluster, window, mode_mask
        self.conn_pool_factor = conn_pool_factor
        self.sync_msg_objects, self.sync_msg_size = sync_msg_objects, sync_msg_size
        self.notifyCallback, self.quorumCallback = notifyCallback, quorumCallback
        self.clusterSendBuf, self.clusterRecvBuf = clusterSendBuf, clusterRecvBuf
        translate(self)  # refuses a mistake at the line that makes it

    def __repr__(self) -> str:
        return f"<exdb.ClusterParams {translate(self)[0]!r}>"


def open_database(
    dbname: str,
    dictionary: Dictionary,
    is_disk: bool = False,
    db_segment_size: int = 128 * 1024 * 1024,
    cache_segment_size: int = 16 * 1024 * 1024,
    mem_page_size: int = 256,
    disk_page_size: int = 4096,
    db_log_type: str = "REDO_LOG",
    disk_max_database_size: int = 0,
    file_extension_quantum: int = 4096 * 1024,
    db_max_connections: int = 10,
    clusterParams: ClusterParams | None = None,
    iot_agent_id: int = 0,
    max_indexes: int = 0,
    max_classes: int = 0,
    backup_map_size: int = 0,
    backup_min_pages: int = 0,
    backup_max_passes: int = 10,
    backup_map_filename: str | None = None,
    *,
    disk_path: str | os.PathLike[str] | None = None,
) -> Database:
    """Opens a database, and waits for a quorum of its cluster.

    With ``is_disk`` it is kept in the folder ``disk_path``, by default ``<dbname>.quorate`` here,
    and every commit is on disk. All data is in memory too, so there is no cache and there are no
    pages: the sizes of those make no difference, nor do the numbers of classes and indexes and how
    backups are prepared. ``db_segment_size`` and ``disk_max_database_size`` limit the same data, so
    the greater one counts. A ``dbname`` that would lead to another place than here is refused
    without a ``disk_path``.
    """
    del cache_segment_size, disk_page_size, file_extension_quantum, max_indexes, max_classes
    del backup_map_size, backup_min_pages, backup_max_passes, backup_map_filename
    cluster = cluster_of(clusterParams) if clusterParams else None
    chosen = opening.check(dbname, is_disk, cluster, db_log_type, iot_agent_id)
    size = opening.segment_size(db_segment_size, disk_max_database_size if is_disk else None)
    folder = (disk_path or opening.folder_of(dbname)) if is_disk else None
    plan = opening.Plan(chosen, cluster, folder, size, mem_page_size, db_max_connections)
    return plan.open(Database, dbname, dictionary)


def connect(dbname: str, port: int | None = None, **options: Any) -> Connection:
    """A connection to a database that this process has open, or with ``init_runtime(is_shm=True)``
    another one of this machine. Other machines are refused: there is no server."""
    opening.refuse_server(port, options)
    _forks.notice()
    with runtime.lock:
        database, chosen = runtime.opened.get(dbname), runtime.chosen
    if database is None and chosen is not None and chosen.is_shm:
        database = _Attached(dbname)
    if database is None:
        raise ClosedError(f"{dbname!r} is not open in this process; open it with open_database")
    return database.connect()


class Database(DatabaseBase):
    """An open database. Threads may share it."""

    def connect(self) -> Connection:
        """A new connection, for one thread."""
        connection = Connection(self)
        self._admit(connection)
        return connection

    def close(self) -> None:
        """Closes the database; refused while connections are open."""
        self._close()


class _Attached(Database):
    """A database of another process, for one connection."""

    def __init__(self, name: str) -> None:
        shared: Any = Shared(name)
        super().__init__(name, Dictionary(shared.dictionary, False), shared, Callbacks({}), 1)
        self._together = Elsewhere(shared)

    def _leave(self, connection: ConnectionBase) -> None:
        super()._leave(connection)
        self._native.close()


class Object(ObjectBase):
    """A record, with a field for each attribute. Assigned values are written by its transaction.

    The object shows the record as the connection's current transaction sees it.
    """

    __slots__ = ()

    def __getattr__(self, name: str) -> Any:
        if name == "__known__":
            raise AttributeError(name)  # created without __init__, as by `copy`
        known = self.__known__
        row, connection = known.row, known.connection
        # Fast path: most objects are read in the transaction that found them.
        is_found_here = known.past is None and known.transaction is connection._tx
        if row is None or not is_found_here or connection._waiting:
            return known.read(name)
        try:
            value = row[name]
        except UsageError:
            if known.kind.fields.get(name) != "autoid":
                raise
            return known.read(name)
        return value if type(value) in PLAIN else known.given(name, value)

    def __setattr__(self, name: str, value: Any) -> None:
        known = self.__known__
        if name not in known.kind.fields:
            raise UnknownNameError(f"class {known.kind.name} has no field {name}")
        if known.fields is not None:
            known.fields[name] = value
        else:
            if type(value) not in PLAIN:
                value = known.connection._stored(value, known.field(name))
            tx = known.connection._writable(known, (name,))
            known.connection._waiting.assign(tx, known.row, name, value)


class Connection(ConnectionBase):
    """One thread's way to work with a database. As a context manager it is closed at the end."""

    def __init__(self, database: Database) -> None:
        super().__init__()
        self.database = database

    def startTransaction(self, type: int = MCO_READ_WRITE, priority: int = 0) -> None:
        """Begins a transaction. There are no priorities: readers never wait. Writers meet at their
        commits, or take turns (see ``init_runtime``). All types but ``MCO_READ_ONLY`` may write."""
        del priority
        transactions.begin(self, type != MCO_READ_ONLY)

    def commit(self) -> None:
        """Commits. After a ``ConflictError`` nothing was written: begin again."""
        transactions.commit(self)

    def rollback(self) -> None:
        """Ends the transaction and discards its writes."""
        transactions.rollback(self)

    def new(self, className: str | Class) -> Object:
        """A new record. Its insert is deferred so that fields can be assigned first: until the next
        read from the database, or the commit."""
        self._transaction()
        made = Object(self, self._class(className))
        self._new.append(made)
        return made

    def remove(self, obj: Object) -> None:
        """Deletes a record."""
        self._insert_new()
        known = obj.__known__
        self._waiting.delete(self._writable(known, known.kind.fields), known.row)

    def deleteAll(self, cls: str | Class) -> None:
        """Deletes all records of a class."""
        self._insert_new()
        tx = self._transaction()
        for row in list(tx.table(self._class(cls).name)):
            self._waiting.delete(tx, row)

    def cursor(
        self,
        cls: str | Class | None = None,
        index: str | Index | None = None,
        *,
        idx: str | Index | None = None,
    ) -> Cursor:
        """A cursor over a class in the order of an index, by default its first one."""
        return Cursor(self, cls, idx if index is None else index)

    def flush(self) -> None:
        """Inserts the new records now, so that indexes have them. If a record cannot be inserted,
        it and the later ones stay pending: correct its fields, or roll back. The same holds for a
        unique key that was assigned while another record had it, and still has it."""
        if self._waiting:
            self._waiting.write(self._transaction())
        self._insert_new()

    def listen(self) -> None:
        """Runs this node's part of the cluster; returns when the cluster stops."""
        self._check()
        self.database._native.listen()

    def stop(self) -> None:
        """Stops the cluster: returns when all nodes called this."""
        self._check()
        if self._tx is not None or self._sql is not None:
            self.rollback()
        self.database._native.stop()

    def waitEvent(self, id: str) -> Object | None:
        """Waits for an event of the schema and returns its record, or None after
        ``releaseAllEvents``. From the first call on no event is lost between two calls."""
        self._check()
        found = self._wait(id)
        return None if found is None else Object(self, *found)

    def releaseAllEvents(self) -> None:
        """Ends every ``waitEvent`` that waits now for the database, on whichever connection."""
        self._check()
        self.database._together.release_waits()

    def createBackup(
        self,
        path: str | os.PathLike[str] | None = None,
        label: str | None = None,
        type: int = Backup.MCO_BACKUP_TYPE_AUTO,
        compression_level: int = 0,
        cipher: object = None,
        *,
        filename: str | os.PathLike[str] | None = None,
    ) -> int:
        """Writes a backup while the database stays in use, and returns its log index. Every
        ``type`` gives a full, uncompressed backup, which replaces the backup in the file. With a
        ``label`` it is also kept as ``FILE.LABEL``."""
        del compression_level
        self._check()
        file = one_of("createBackup", path, filename)
        return backups.create(self.database._native.backup, file, label, type, cipher)

    def restoreBackup(
        self,
        path: str | os.PathLike[str] | None = None,
        label: str | None = None,
        cipher: object = None,
        *,
        filename: str | os.PathLike[str] | None = None,
    ) -> None:
        """Loads a backup into this database, which must be in memory, empty, and without other
        connections. A ``label`` selects the backup that was made with that label."""
        self._check()
        file = os.path.realpath(one_of("restoreBackup", path, filename))
        if cipher:
            raise ParameterError("cipher: backups are not encrypted; decrypt the file before")
        restoring.restore(self, backups.labelled(file, label) if label else file)

    def getStats(self) -> dict[str, Any]:
        """The database's counters and sizes, under the keys of ``quorate.Database.statistics`` and
        under eXtremeDB's keys."""
        self._check()
        database = self.database
        counted = database._native.statistics()
        return statistics.of_database(counted, database._page_size, database._folder)

    def getClassStats(self, cls: str | Class) -> dict[str, Any]:
        """The number of ``records`` of a class. In a transaction, where eXtremeDB requires this
        call to be made, the result also has eXtremeDB's keys."""
        records = self._records(self._class(cls))
        return {"records": records} | (statistics.of_class(records) if self._tx else {})

    def getIndexStats(
        self,
        cls: str | Class | Index | None = None,
        index: str | Index | None = None,
        *,
        idx: str | Index | None = None,
    ) -> dict[str, Any]:
        """The kind of an index and its number of entries, one for each record. Pass the index
        alone, by its name or as ``Class.index``, or after its class. The result also has
        eXtremeDB's keys if the index is passed alone, or in a transaction."""
        return self._index_stats(cls, index, idx)

    def close(self) -> None:
        """Closes the connection. An open transaction is rolled back."""
        if not self._is_open:
            return
        if self._tx is not None or self._sql is not None:
            self.rollback()
        self._statements = None
        self._releases += 1  # another thread may wait with it
        self._is_open = False
        self.database._leave(self)

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Cursor(CursorBase):
    """A position in the order of an index. Each move returns its record, or None at an end."""

    def find(self, cls: str | Class, idx: str | Index, value: Any) -> Object | None:
        """Moves to the first record with this key."""
        return self._object(self._search(cls, idx, EQUALS, value))

    def search(self, cls: str | Class, idx: str | Index, op: int, value: Any) -> Object | None:
        """Moves to the first record with a key ``==``, ``>`` or ``>=`` ``value``, or to the last
        record with a key ``<`` or ``<=`` ``value``. ``op`` is one of ``Operation`` or its number,
        or ``MCO_EQ``, ``MCO_GT``, ``MCO_GE``, ``MCO_LT``, ``MCO_LE``. An index by hash finds equal
        keys only."""
        operation = op.operation if type(op) is Comparison else operation_of(op)
        return self._object(self._search(cls, idx, operation, value))

    def first(self) -> Object | None:
        """Moves to the first record."""
        return self._object(self._at().first())

    def last(self) -> Object | None:
        """Moves to the last record."""
        return self._object(self._at().last())

    def next(self) -> Object | None:
        """Moves to the next record."""
        return self._object(self._at().next())

    def prev(self) -> Object | None:
        """Moves to the previous record."""
        return self._object(self._at().prev())

    def skip(self, count: int = 1) -> Object | None:
        """Moves ``count`` records forwards, or backwards if ``count`` is negative."""
        found = self.current()
        for _ in range(abs(count)):
            found = self.next() if count > 0 else self.prev()
        return found

    def current(self) -> Object | None:
        """The current record."""
        return self._object(self._at().current())

    def reset(self) -> None:
        """Moves before the first record."""
        self._native = self._fetched = None

    def getAutoId(self) -> int:
        """The autoid of the current record. A new record keeps this number at the commit."""
        row = self._at().current()
        if row is None:
            raise GoneError("the cursor is at no record")
        assert self._class is not None
        for name, kind in self._class.fields.items():
            if kind == "autoid":
                try:
                    return int(row[name])
                except UsageError:  # the record is new
                    autoid = self._connection._transaction().autoid(row)
                    assert autoid is not None
                    return autoid
        raise UsageError(f"class {self._class.name} has no autoid")

    def checkpoint(self) -> None:
        """Inserts new records and checks the unique keys now, as ``Connection.flush``."""
        self._connection.flush()

    def fetchone(self) -> tuple[Any, ...] | None:
        """The next row of the last statement, or else the values of the next record. The values are
        also available by column name."""
        if self._fetched is not None:
            return next(iter(self._rows(1)), None)
        found = self.next()
        return None if found is None else row_of(found)

    def fetchmany(self, size: int | None = None) -> list[tuple[Any, ...]]:
        """The next ``size`` rows or records, by default ``arraysize``."""
        size = self.arraysize if size is None else size
        if self._fetched is not None:
            return self._rows(size)
        return [row_of(found) for found in islice(self, size)]

    def fetchall(self) -> list[tuple[Any, ...]]:
        """All rows or records that are left."""
        if self._fetched is not None:
            return self._rows(None)
        return [row_of(found) for found in self]

    def execute(self, sql: str, args: Parameters = ()) -> Cursor:
        """Runs an SQL statement in the open transaction, or in one that it begins and that
        ``commit`` ends. A transaction uses either SQL or objects."""
        self._fetched = Fetched()  # after an error there are no rows, neither old ones nor records
        self._fetched = statements.execute(self._connection, sql, args)
        return self

    def execute_many(self, sql: str, args: Iterable[Parameters] = ()) -> Cursor:
        """As ``execute``, once for each set of parameters."""
        self._fetched = Fetched()
        self._fetched = statements.execute_many(self._connection, sql, args)
        return self

    executemany = execute_many

    def close(self) -> None:
        """Does nothing: a cursor holds nothing that others wait for."""

    def __iter__(self) -> Iterator[Any]:
        """Yields the rows of the last statement; or else each remaining record once, except for
        records that the loop inserts."""
        if self._fetched is not None:
            yield from iter(self.fetchone, None)
            return
        began = self._at().moment()
        while (found := self._object(self._at().next(began))) is not None:
            yield found

    def __enter__(self) -> Cursor:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _object(self, row: Any) -> Object | None:
        if row is None:
            return None
        assert self._class is not None
        return Object(self._connection, self._class, row)


# Programs know these classes by this module's name: in messages, in `help` and in pickles.
_kinds = Backup, BackupInfo, Class, Index, Operation, Transaction
for _kind in (*_kinds, ClusterNodeParams, ClusterWindow, NodeInfo):
    _kind.__module__ = __name__

if not TYPE_CHECKING:  # else a type checker would accept any name

    def __getattr__(name: str) -> NoReturn:
        instead = f": {MISSING[name]}" if name in MISSING else ""
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}{instead}")
