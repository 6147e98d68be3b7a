"""eXtremeDB's Python interface: applications written for it run with a changed import.

::

    from quorate import exdb

    exdb.init_runtime(False, "mvcc", False, False, cluster=True)
    nodes = [exdb.ClusterNodeParams("127.0.0.1:2010"), exdb.ClusterNodeParams("127.0.0.1:2011")]
    params = exdb.ClusterParams(nwtype="TCP", nodeId=0, nodes=nodes, notifyCallback=print)
    dictionary = exdb.load_dictionary(schema)
    db = exdb.open_database("demo", dictionary, clusterParams=params)

Then ``listen()`` runs in a thread of its own, and other connections work until ``stop()``.

Names, order and defaults of arguments are those of eXtremeDB. An argument that cannot be honoured
raises an error that names it and the alternative. Errors are those of ``quorate``; their ``code``
is eXtremeDB's number.
"""

from __future__ import annotations

import contextlib
import logging
import os
import sys
import threading
from collections import namedtuple
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from functools import cache, partial
from itertools import chain, islice
from pathlib import Path
from typing import TYPE_CHECKING, Any, Never, NoReturn

from . import _forks, _moments, _native
from ._database import Callbacks, Cluster, open_native
from ._errors import (
    BackupError,
    BusyError,
    ClosedError,
    ClusterError,
    ConflictError,
    Error,
    ForkedError,
    GoneError,
    NoQuorumError,
    OpenError,
    ParameterError,
    StoppedError,
    ThreadError,
    UnknownNameError,
    UsageError,
    WrongKeyError,
)
from ._exdb import attachments, backups, opening, runtime, statistics
from ._exdb.areas import Area, Results
from ._exdb.backups import Backup, BackupInfo
from ._exdb.cluster import (
    SIZES,
    ClusterNodeParams,
    ClusterWindow,
    NodeInfo,
    copied,
    is_local,
    network_options,
    notifier,
    size_options,
    voter,
)
from ._exdb.constants import (
    COMPARISONS,
    DEBUG_OUTPUT,
    EARLY_DATA_SEND,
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
    operation_of,
)
from ._exdb.dictionary import Class, Index, index_of, read_schema, refuse_files
from ._exdb.ranges import whole
from ._exdb.scan import Scan
from ._exdb.statements import Lent, SqlTransaction, with_naive_times
from ._exdb.waits import WriteLock, await_answer, changes
from ._feeds import filter_of
from ._native import BaseConnection, BaseCursor, BaseObject, Slot
from ._statements import Description, Fetched, Parameters, Statements

__all__ = [
    "Backup", "BackupInfo", "BusyError", "Class", "ClosedError", "ClusterNodeParams",
    "ClusterParams", "ClusterWindow", "ConflictError", "Connection", "Cursor", "DEBUG_OUTPUT",
    "Database", "Dictionary", "EARLY_DATA_SEND", "Error", "GoneError", "Index", "MCO_EQ",
    "MCO_EXCLUSIVE", "MCO_GE", "MCO_GT", "MCO_LE", "MCO_LT", "MCO_READ_ONLY", "MCO_READ_WRITE",
    "MCO_UPDATE", "NoQuorumError", "NodeInfo", "Object", "Operation", "ParameterError",
    "StoppedError", "Transaction", "UnknownNameError", "UsageError", "WrongKeyError",
    "connect", "init_runtime", "load_dictionary", "open_database",
    "MCO_CLUSTER_MODE_DEBUG_OUTPUT", "MCO_CLUSTER_MODE_EARLY_DATA_SEND",
    "MCO_SSL_VERIFY_CLIENT_ONCE", "MCO_SSL_VERIFY_FAIL_IF_NO_PEER_CERT", "MCO_SSL_VERIFY_NONE",
    "MCO_SSL_VERIFY_PEER",
]  # fmt: skip

#: Types of values that fields take and give as they are.
_PLAIN = frozenset({bool, int, float, str, bytes, type(None)})

_EQUALS = Operation.Equals  # looking up an enum member is slow

#: eXtremeDB's default.
_PAGE_SIZE = 256

#: How long a connection waits to learn whether its owner is still there, seconds.
_SILENCE = 1.0

_log = logging.getLogger("quorate")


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
    """Chooses the features that the application will use; call it first. With ``is_shm`` other
    processes of this machine can ``connect`` to this process's databases, and this process to
    theirs. They read the data in shared memory.

    With ``tmgr="mursiw"`` transactions that may write run one at a time, so they never conflict.
    This works only for standalone databases. With ``"mvcc"`` they run concurrently, and ``commit``
    may raise a ``ConflictError``. Readers never wait.

    ``is_debug``, ``DiskCompression``, ``UsePosixLibraries``, ``UseAsyncIO`` and ``options`` as
    pairs of a number and a value have no effect: they tune eXtremeDB's own runtime."""
    del DiskCompression, UsePosixLibraries, UseAsyncIO
    is_disk, is_shm = (is_disk if disk is None else disk), (is_shm if shm is None else shm)
    runtime.choose(is_disk, tmgr, is_shm, cluster, ha, options)


class Dictionary:
    """The schema of a database: ``classes`` by name; ``indexes`` by name and by ``Class.index``."""

    def __init__(self, native: _native.Dictionary, persistent: bool) -> None:
        self._native = native
        self._persistent = persistent
        self.name = native.name
        self.classes: dict[str, Class] = {}
        self.indexes: dict[str, Index] = {}
        self._events: dict[str, tuple[str, bool, str]] = {}
        for described in native.describe():
            marks = described.get("nocase", {}), described.get("elements", {})
            indexes = {
                name: Index(
                    name, kind, unique, tuple(fields), *(tuple(it.get(name, ())) for it in marks)
                )
                for name, kind, unique, fields in described["indexes"]
            }
            fields = {sys.intern(name): kind for name, kind, _ in described["fields"]}
            name = described["name"]
            self.classes[name] = Class(name, fields, indexes)
            for index in indexes.values():
                self.indexes.setdefault(index.name, index)
                self.indexes[f"{name}.{index.name}"] = index
            for event, is_field, kind in described["events"]:
                self._events[event] = (name, is_field, kind)

    def _find_index(self, index: Any) -> tuple[Class, Index]:
        """An index by itself or by its name, and its class."""
        found = index if isinstance(index, Index) else self.indexes.get(index)
        for cls in self.classes.values():
            if found is not None and cls.indexes.get(found.name) is found:
                return cls, found
        raise UnknownNameError(
            f"there is no index {index!r}. The indexes are {', '.join(self.indexes)}"
        )

    def __repr__(self) -> str:
        return f"<exdb.Dictionary {self.name}: {', '.join(self.classes)}>"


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
    """The settings that make a database a node of a cluster. ``notifyCallback(code, node)`` is
    called with 0 when a node is connected and 1 when it is not any more;
    ``quorumCallback(ids of neighbours)`` may forbid this node to take part by returning False.
    None makes no objection.

    The arguments are attributes, which are read when the database is opened. A size or time outside
    the supported range is then clamped, with a warning in the log."""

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
        quorumCallback: Callable[[list[int]], bool | None] | None = None,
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
        self._translate()  # refuses a mistake at the line that makes it

    def _translate(self) -> tuple[Cluster, list[str]]:
        """The library's parameters, and a note for each value that was adjusted."""
        notes: list[str] = []
        nwtype = str(self.nwtype).upper()
        if self.MPICluster and nwtype != "MPI":
            raise ParameterError(f"MPICluster requires nwtype='MPI', not {self.nwtype!r}")
        if whole("mode_mask", self.mode_mask) & ~(EARLY_DATA_SEND | DEBUG_OUTPUT):
            raise ParameterError(
                f"invalid mode_mask {self.mode_mask:#x}. The supported flags are "
                "MCO_CLUSTER_MODE_EARLY_DATA_SEND and MCO_CLUSTER_MODE_DEBUG_OUTPUT"
            )
        options = network_options(self.nwparams or {}, notes)
        options |= size_options({name: getattr(self, name) for name in SIZES}, self.window, notes)
        options |= {"nw_type": nwtype, "debug_output": bool(self.mode_mask & DEBUG_OUTPUT)}
        if self.quorumCallback is not None:
            options["quorum_callback"] = voter(self.quorumCallback)
        if self.notifyCallback is not None:
            options["notify_callback"] = notifier(self.notifyCallback)
        nodes = [(node.addr, node.qrank) for node in self.nodes]
        if options.get("tls", {}).get("verify_mode") == 0:
            # Loopback needs no TLS at all, so it needs no permission for a weak one.
            addresses = [addr for addr, _ in nodes] + [options.get("listen")]
            options.setdefault("insecure", all(is_local(addr) for addr in addresses if addr))
        return Cluster(self.nodeId, nodes, **options), notes

    def __repr__(self) -> str:
        return f"<exdb.ClusterParams {self._translate()[0]!r}>"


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
    cipher_key: str | bytes | os.PathLike[str] | None = None,
) -> Database:
    """Opens a database, and waits for a quorum of its cluster.

    With ``is_disk`` it is kept in the data directory ``disk_path``, by default ``<dbname>.quorate``
    in the current directory, and every commit is on disk. All data is in memory too, so there is no
    cache and there are no pages. The arguments for their sizes, for the numbers of classes and
    indexes, and for preparing backups have no effect. ``db_segment_size`` and
    ``disk_max_database_size`` limit the same data, so the greater one applies. A ``dbname`` that
    would point outside the current directory is refused without a ``disk_path``. ``cipher_key``
    encrypts the data directory and its backups.
    """
    del cache_segment_size, disk_page_size, file_extension_quantum, max_indexes, max_classes
    del backup_map_size, backup_min_pages, backup_max_passes, backup_map_filename
    cluster, notes = clusterParams._translate() if clusterParams else (None, [])
    for note in notes:
        _log.warning("%s", note)
    chosen = opening.check(dbname, is_disk, cluster, db_log_type, iot_agent_id)
    size = opening.segment_size(db_segment_size, disk_max_database_size if is_disk else None)
    folder = (disk_path or opening.folder_of(dbname)) if is_disk else None
    options: dict[str, Any]
    # One connection is the listener's in eXtremeDB, and needs none here.
    options = {"segment_size_bytes": size, "max_connections": db_max_connections + 1}
    if cluster is None:
        options["transaction_limit_ms"] = 0  # programs load all their data in one transaction
    if cipher_key is not None:
        if not is_disk:
            raise ParameterError(
                "cipher_key encrypts only data on disk. Pass is_disk=True, or omit cipher_key"
            )
        options["key"] = cipher_key
    if chosen.is_shm:
        options["shared"] = dbname
    try:
        opens = partial(_native.Database.open, dbname, dictionary._native)
        # Objects read by name, and fetched rows have the order of the program's own schema.
        native = open_native(opens, cluster, folder, dict(options, fields_by_name=True))
    except (OpenError, ParameterError) as error:
        opening.explain(error, dbname, is_shm=chosen.is_shm)
        raise
    database = Database(dbname, dictionary, *native, db_max_connections)
    database._page_size = mem_page_size or _PAGE_SIZE
    database._folder = None if folder is None else Path(folder).absolute()
    database._connections = _native.SlotTable(db_max_connections, chosen.has_write_lock)
    database._options = options if cluster is None and folder is None else None
    try:
        database._take(*native)
    except BaseException:
        database.close()
        raise
    with runtime.lock:
        runtime.opened[dbname] = database
    return database


def connect(dbname: str, port: int | None = None, **options: Never) -> Connection:
    """A connection to a database that this process has open, or with ``init_runtime(is_shm=True)``
    that another process on this machine has open. Other machines are refused: there is no server,
    so a ``port`` or any other option raises ``ParameterError``."""
    opening.refuse_server(port, options)
    _forks.notice()
    with runtime.lock:
        database: Database | None = runtime.opened.get(dbname)
        chosen = runtime.chosen
    if database is None and chosen is not None and chosen.is_shm:
        database = _Attached(dbname)
    if database is None:
        raise ClosedError(f"{dbname!r} is not open in this process; open it with open_database")
    return database.connect()


class Database:
    """An open database. Threads may share it."""

    def __init__(
        self,
        name: str,
        dictionary: Dictionary,
        native: _native.Database,
        callbacks: Callbacks,
        max_connections: int,
    ) -> None:
        self.name = name
        self.dictionary = dictionary
        self._native = native
        self._callbacks = callbacks
        self._connections = _native.SlotTable(max_connections, False)
        self._write_lock = WriteLock()
        self._lock = threading.Lock()
        self._page_size = _PAGE_SIZE
        #: The database's folder, if it is durable.
        self._folder: Path | None = None
        #: The options it was opened with, if it is in memory and has no cluster.
        self._options: dict[str, Any] | None = None

    def connect(self) -> Connection:
        """A new connection, for one thread."""
        return Connection(self)

    def close(self) -> None:
        """Closes the database; refused while connections are open."""
        with self._alone(0, "{} connections are open; close them first"):
            self._native.close()
        with runtime.lock:
            if runtime.opened.get(self.name) is self:
                del runtime.opened[self.name]

    def GetRunTimeInfo(self) -> dict[str, Any]:
        """The release of the package, and the arguments of ``init_runtime``."""
        chosen = runtime.chosen
        return {"version": _native.VERSION} | ({} if chosen is None else vars(chosen))

    def _reopen(
        self, connection: Connection, file: str, options: dict[str, Any], key: object
    ) -> None:
        """Opens the database anew with a backup, or empty again if that fails."""
        with self._alone(1, "other connections are open; close them before a backup is restored"):
            connection._events.clear()
            self._native.close()
            try:
                opens = partial(_native.Database.restore, self.name, [file])
                opened = open_native(opens, None, None, dict(options, key=key))
            except BaseException:
                opens = partial(_native.Database.open, self.name, self.dictionary._native)
                self._take(*open_native(opens, None, None, dict(options)))
                raise
            self._take(*opened)

    def _take(self, native: _native.Database, callbacks: Callbacks) -> None:
        """Uses a native database that was just opened. If it is shared, others may connect now."""
        self._native, self._callbacks = native, callbacks
        self._connections.offer(native, self.dictionary._native.text)
        native.admit_workers()

    @contextlib.contextmanager
    def _alone(self, own: int, refusal: str) -> Generator[None]:
        """Keeps new connections out; refused if more than ``own`` are open."""
        with self._lock:
            if (count := self._connections.shut(own)) > own:
                raise BusyError(refusal.format(count))
            try:
                yield
            finally:
                if self._native.is_open:
                    self._connections.reopen()

    def _new_slot(self) -> Slot:
        with self._lock:
            if not self._native.is_open:
                raise ClosedError(f"{self.name!r} is closed; open it again")
            return self._connections.take()

    def __repr__(self) -> str:
        return f"<exdb.Database {self.name!r}, {len(self._connections)} connections>"


class _Attached(Database):
    """A database of another process, for one connection."""

    def __init__(self, name: str) -> None:
        self._attachment, self._slot, schema = attachments.join(name, self)
        dictionary = Dictionary(_native.Dictionary(schema), False)
        super().__init__(name, dictionary, self._attachment.native, Callbacks({}), 1)
        self._write_lock, self._is_open = self._attachment.write_lock, True

    def connect(self) -> Connection:
        if not self._is_open:
            raise ClosedError(f"{self.name!r} is closed in this process. Call exdb.connect() again")
        return _AttachedConnection(self)

    def close(self) -> None:
        with contextlib.suppress(ForkedError):  # the slot is the parent's
            if self._connections.shut(0):
                raise BusyError("1 connection is open; close it first")
            self._is_open = False
            self._slot.leave()
            await_answer(self._slot, "echo", _SILENCE)  # so the next connection finds it free
            self._attachment.leave(self)


class Object(BaseObject):
    """A record, with a field for each attribute. Assigned values are written by its transaction.

    The object shows the record as the connection's current transaction sees it.
    """

    __slots__ = ()

    def __init__(self, connection: Connection, kind: Class, row: Any = None) -> None:
        super().__init__(connection, kind, row)

    def __getattr__(self, name: str) -> Any:
        # Reads every field of a subclass; otherwise a name that has no descriptor yet.
        return self.__field__(name)

    if TYPE_CHECKING:

        def __setattr__(self, name: str, value: Any) -> None: ...

    else:  # if the base had it, Python would refuse `object.__setattr__` to subclasses
        __setattr__ = BaseObject.__assign__


class _Shared:
    """Stands for a transaction that has run SQL, whether SQL or objects have it by now."""

    is_void = False


class Connection(BaseConnection):
    """A connection to a database, for one thread. As a context manager it is closed at the end."""

    def __init__(self, database: Database) -> None:
        self.database = database
        self._is_open = True
        self._may_write = False
        self._shared: _Shared | None = None
        self._statements: Statements | None = None
        #: The error that its commit will raise, if that is known already.
        self._conflict: ConflictError | None = None
        self._inserting: list[Object] = []
        self._events: dict[str, _native.Events] = {}
        #: The events that a thread waits for now.
        self._awaited: set[str] = set()
        self._slot = database._new_slot()
        self._has_write_lock = self._slot.has_write_lock

    def startTransaction(self, type: int = MCO_READ_WRITE, priority: int = 0) -> None:
        """Begins a transaction. There are no priorities: readers never wait. Writers are checked
        for conflicts at commit, or run one at a time (see ``init_runtime``). All types but
        ``MCO_READ_ONLY`` may write."""
        del priority
        may_write = type != MCO_READ_ONLY
        is_free = self._is_open and not (may_write and self._has_write_lock)
        if is_free and self._begin(self.database._native, may_write):
            self._may_write = may_write
            return
        self._check()
        if self._tx is not None or self._shared is not None:
            if self._sql is None or not self._sql.is_idle:
                raise UsageError("a transaction is open; commit it or roll it back first")
            self.rollback()  # the program never began it
        self._may_write = may_write
        try:
            self._take_write_lock(may_write)
            self._tx = self.database._native.begin(may_write)
        except BaseException:
            self._release_write_lock()
            raise

    def commit(self) -> None:
        """Inserts the new objects and commits. The transaction ends even if that fails. After a
        ``ConflictError`` nothing was written: begin again."""
        shared = self._shared
        try:
            if shared is None or not self._end_sql("COMMIT"):
                self._commit(self._conflict)
        except BaseException as error:
            if shared is not None:
                shared.is_void = isinstance(error, ConflictError)
            if self._tx is not None:
                self.rollback()
            raise
        finally:
            self._shared = None
            if self._has_write_lock:
                self._release_write_lock()

    def rollback(self) -> None:
        """Ends the transaction and discards its writes."""
        if self._shared is not None:
            self._shared.is_void, self._shared = True, None
            if self._end_sql("ROLLBACK"):
                return
        self._conflict = None
        self._discard()
        if self._has_write_lock:
            self._release_write_lock()

    def new(self, className: str | Class) -> Object:
        """A new record. Its insert is deferred so that fields can be assigned first: until the next
        read from the database, or the commit."""
        return self._new(className)

    def remove(self, obj: Object) -> None:
        """Deletes a record."""
        self._insert_new()
        row = self._row_to_delete(obj)
        self._waiting.delete(self._transaction(), row)

    def deleteAll(self, cls: str | Class) -> None:
        """Deletes all records of a class."""
        self._insert_new()
        self._waiting.delete_all(self._transaction(), self._class(cls).name)

    def cursor(
        self,
        cls: str | Class | None = None,
        index: str | Index | None = None,
        *,
        idx: str | Index | None = None,
    ) -> Cursor:
        """A cursor over a class in the order of an index, by default its first one."""
        return self._cursor(Cursor, cls, idx if index is None else index)

    def flush(self) -> None:
        """Inserts the new records now, so that indexes have them. If a record cannot be inserted,
        it and the later ones stay pending: correct its fields, or roll back. The same holds for a
        unique key that was assigned while another record had it, and still has it."""
        if self._waiting:
            self._waiting.write(self._transaction())
        self._insert_new()

    def listen(self) -> None:
        """Runs this node's event loop, and returns when the cluster stops."""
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
        declared = self.database.dictionary._events
        if id not in declared:
            raise UnknownNameError(f"there is no event {id!r}. The events are {sorted(declared)}")
        cls, is_field, kind = declared[id]
        if id in self._awaited:
            raise ThreadError(
                "another thread is already waiting for this event. Use a separate connection in "
                "each thread"
            )
        try:
            self._awaited.add(id)
            watch, events = None, self._events.get(id)
            if events is None:
                watch = self._slot.ask("watch")  # a release while it subscribes counts too
                events = self._events[id] = self.database._native.subscribe(filter_of(cls))
            for change in changes(events, self._slot, watch):
                if kind in change.changed if is_field else kind == change.kind:
                    return Object(self, self._class(cls), change.after or change.before)
        finally:
            self._awaited.discard(id)
        if self._slot.has_ended and self._is_open:
            self._check()
        return None

    def releaseAllEvents(self) -> None:
        """Releases all ``waitEvent`` calls that are waiting on this database, on any connection."""
        self._check()
        await_answer(self._slot, "release")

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
        ``label`` it is also kept as ``FILE.LABEL``. It is encrypted with ``cipher``, by default
        with the database's ``cipher_key``."""
        del compression_level
        self._check()
        file = _one_of("createBackup", path, filename)
        save = partial(self.database._native.backup, key=cipher or None)
        return backups.create(save, file, label, type)

    def restoreBackup(
        self,
        path: str | os.PathLike[str] | None = None,
        label: str | None = None,
        cipher: object = None,
        *,
        filename: str | os.PathLike[str] | None = None,
    ) -> None:
        """Loads a backup into this database, which must be in memory, empty, and without other
        connections. A ``label`` selects the backup that was made with that label, and ``cipher``
        is the key of an encrypted one."""
        self._check()
        file = os.path.realpath(_one_of("restoreBackup", path, filename))
        file = backups.labelled(file, label) if label else file
        database = self.database
        options = database._options
        if options is None:
            raise backups.refused(
                file, "an open database can be restored only if it is standalone and in memory"
            )
        if self._tx is not None or self._sql is not None:
            raise backups.refused(file, "a transaction is open")
        if any(database._native.statistics()["records"].values()):
            raise backups.refused(file, "the database is not empty")
        try:
            _, schema, _ = _native.backup_head(file, cipher or None)
        except FileNotFoundError:
            raise backups.refused(file, "there is no backup with this name") from None
        if _native.Dictionary(schema).describe() != database.dictionary._native.describe():
            raise backups.refused(file, "the backup has a different schema")
        if cipher and not backups.is_encrypted(file):
            raise ParameterError("the backup is not encrypted. Omit cipher")
        database._reopen(self, file, options, cipher or None)

    def listBackup(
        self, filename: str | os.PathLike[str], *, cipher: object = None
    ) -> list[BackupInfo]:
        """The backup in this file and the labelled backups beside it, the oldest first. An
        encrypted one shows ``DbName`` and ``TransNo`` only with its ``cipher``."""
        return backups.listed(filename, cipher or None)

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
        """The kind of an index and its number of entries, one for each record or element. Pass only
        the index, by its name or as ``Class.index``, or after its class. The result also has
        eXtremeDB's keys if only the index is passed, or in a transaction."""
        dictionary = self.database.dictionary
        is_alone = index is None
        if index is None:
            owner, found = dictionary._find_index(_one_of("getIndexStats", cls, idx))
        else:
            owner = self._class(cls)
            found = index_of(owner, index)
        records = self._records(owner, found)
        told = {"kind": found.kind, "unique": found.unique, "entries": records}
        if is_alone or self._tx is not None:
            code = [*dictionary.classes].index(owner.name) + 1
            told |= statistics.of_index(owner, code, found, records)
        return told

    def close(self) -> None:
        """Closes the connection. An open transaction is rolled back."""
        if not self._is_open:
            return
        if self._tx is not None or self._sql is not None:
            self.rollback()
        self._statements = None
        self._is_open = False
        self._events.clear()
        self._slot.leave()

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        is_idle = self._tx is None and self._sql is None
        state = "closed" if not self._is_open else "idle" if is_idle else "in a transaction"
        return f"<exdb.Connection to {self.database.name!r}, {state}>"

    def _stored_fields(self, made: Object, cls: str, fields: dict[str, Any]) -> dict[str, Any]:
        """The values of a new object as its fields store them."""
        self._inserting.append(made)
        try:
            return {
                name: value if type(value) in _PLAIN else self._stored_in(cls, name, value)
                for name, value in fields.items()
            }
        finally:
            self._inserting.pop()

    def _stored_in(self, cls: str, name: str, value: Any) -> Any:
        return self._stored(value, (self.database.name, cls, name))

    def _given_by(self, cls: str, name: str, value: Any) -> Any:
        return _moments.given(value, (self.database.name, cls, name))

    def _stored(self, value: Any, field: _moments.Field | None = None) -> Any:
        """The value as a field or a key stores it. An object becomes its record, which is inserted
        first."""
        if isinstance(value, datetime):
            return _moments.stored(value, field)
        if isinstance(value, list | tuple):
            return tuple(self._stored(item, field) for item in value)
        if isinstance(value, dict):
            return {name: self._stored(item, field) for name, item in value.items()}
        if not isinstance(value, Object):
            return value
        if value in self._inserting:
            raise UsageError(
                "new records refer to each other in a cycle. Call flush() before you assign the "
                "last reference"
            )
        return self._row(value)

    def _compare(self, cls: Class, past: tuple[Any, set[str]], row: Any, field: str | None) -> None:
        """Runs before a field, or with None all, of an earlier transaction's object is written.

        If the program has not read a field again, it may overwrite a value that was committed
        since. That is a conflict, which the commit raises."""
        shown, known = past
        for name in cls.fields if field is None else (field,):
            if name not in known and self._is_overtaken(_shown(shown, name), row, name):
                self._conflict = ConflictError(
                    f"nothing was written: {cls.name}.{name} was changed since this object read "
                    "it. Retry the transaction"
                )
            known.add(name)

    def _is_overtaken(self, shown: str, row: Any, name: str) -> bool:
        """True if the field has another value by now, but not through this transaction's SQL."""
        if shown == _shown(row, name):
            return False
        if self._shared is None:
            return True
        # If this state of the record is newer than the snapshot, the commit conflicts anyway.
        # The lock is for the database's one spare connection.
        with self.database._lock, self.database._native.begin_unconfirmed() as committed:
            record = committed.get(row)
        return record is None or shown != _shown(record, name)

    def _take_write_lock(self, may_write: bool) -> None:
        if may_write and self._has_write_lock:
            self.database._write_lock.take(self._slot)
            self._check()

    def _release_write_lock(self) -> None:
        self.database._write_lock.give_up(self._slot)

    def _records(self, cls: Class, index: Index | None = None) -> int:
        self._check()
        if index is not None and index.elements:
            with self.database._lock, self.database._native.begin(False) as tx:
                return sum(1 for _ in tx.table(cls.name).index(index.name))
        records: int = self.database._native.statistics()["records"][cls.name]
        return records

    def _check(self) -> None:
        if not self._is_open:
            raise ClosedError("the connection is closed. Open a new one")

    def _without_transaction(self) -> _native.Transaction:
        """Answers for ``_transaction`` while ``_tx`` is None."""
        self._check()
        if self._sql is None:
            raise UsageError("no transaction is open; call startTransaction first")
        self._tx = self._sql.statements.session.hand_over()
        self._may_write, self._sql = self._sql.may_write, None
        return self._tx

    def _enter_sql(self, sql: str) -> Statements | Lent:
        """Turns the open transaction into an SQL transaction, or begins one."""
        self._check()
        database = self.database
        if self._statements is None or self._statements.database is not database._native:
            self._statements = Statements(database._native, None)
        statements, tx = self._statements, self._tx
        if tx is not None and self._has_used_objects:
            self.flush()
            self._shared = self._shared or _Shared()
            return Lent(statements, tx)
        kind = statements.session.kind(sql)  # a wrong statement begins nothing
        if self._sql is None:
            if tx is not None:
                # The transaction has neither read nor written, so replacing it has no effect.
                self._tx = None
                tx.rollback()
            self._take_write_lock(tx is None)  # else it has the write lock already, if it needs one
            self._sql = SqlTransaction(statements, tx is None or self._may_write, tx is None)
            self._shared = _Shared()
        if kind == "schema" and not self._sql.may_write:
            raise UsageError("the transaction is MCO_READ_ONLY, so it cannot change the schema")
        return statements

    def _repeat(self, sql: str, each: Iterator[Parameters]) -> Fetched:
        """Runs a write for each set of parameters. The code that yields them may use objects or
        commit, so the statement follows the transaction to where it is then."""
        left: list[Parameters] = []

        def until_moved(first: list[Parameters]) -> Iterator[Parameters]:
            own, tx = self._sql, self._tx
            for values in chain(first, each):
                if self._sql is not own or (tx is not None and self._tx is not tx):
                    left.append(values)
                    return
                if tx is not None:
                    self.flush()
                yield values

        fetched = self._enter_sql(sql).execute_many(sql, until_moved([]))
        while left:
            more = self._enter_sql(sql).execute_many(sql, until_moved([left.pop()]))
            assert self._statements is not None
            fetched._reset(self._statements.session, fetched.rowcount + more.rowcount)
        return fetched

    def _end_sql(self, statement: str) -> bool:
        """Ends an SQL transaction with COMMIT or ROLLBACK; False if none is open."""
        transaction, self._sql = self._sql, None
        if transaction is None:
            return False
        try:
            transaction.statements.end(statement)
        finally:
            self._release_write_lock()
        return True

    def _choice(self, name: str | Class, idx: str | Index | None) -> tuple[Class, Any, bool]:
        """The class, its index or None, and whether they are of this database's dictionary."""
        cls = self._class(name)
        whole = (index for index in cls.indexes.values() if not index.elements)
        index = next(whole, None) if idx is None else index_of(cls, idx)
        return cls, index, cls is self.database.dictionary.classes.get(cls.name)

    def _class(self, name: str | Class | Index | None) -> Class:
        if isinstance(name, Class):
            return name
        classes = self.database.dictionary.classes
        if not isinstance(name, str) or name not in classes:
            raise UnknownNameError(
                f"there is no class {name!r}. The classes are {', '.join(classes)}"
            )
        return classes[name]


class _AttachedConnection(Connection):
    """A connection to a database of another process. It ends with its slot at that owner."""

    def __init__(self, database: _Attached) -> None:
        super().__init__(database)
        self._counted, self._slot = self._slot, database._slot
        self._has_write_lock = self._slot.has_write_lock
        self._check_always()

    def commit(self) -> None:
        try:
            with self._asking():
                super().commit()
        except ClosedError:
            if self._tx is not None or self._sql is not None:
                self.rollback()
            raise

    def rollback(self) -> None:
        with contextlib.suppress(ForkedError):  # the parent goes on with the transaction
            super().rollback()

    def listen(self) -> None:
        self._check()
        raise UsageError("only the process that opened the database can call listen()")

    def stop(self) -> None:
        with self._asking():
            super().stop()

    def createBackup(self, *args: Any, **named: Any) -> int:
        with self._asking():
            return super().createBackup(*args, **named)

    def close(self) -> None:
        if self._is_open:
            super().close()
            self._counted.leave()
            self.database.close()

    def __del__(self) -> None:
        if self._tx is not None:
            with contextlib.suppress(Error):
                self._tx.rollback()

    def _check(self) -> None:
        super()._check()
        if self._slot.has_ended:
            raise ClosedError(
                f"the process that owns {self.database.name!r} ended the connection, and "
                "uncommitted changes were discarded. Call exdb.connect() again"
            )

    @contextlib.contextmanager
    def _asking(self) -> Generator[None]:
        """Gives a failure its own class if the owner has ended, or its node is stopped."""
        self._check()
        try:
            yield
        except (BackupError, ClusterError, OSError) as error:
            await_answer(self._slot, "echo", _SILENCE)
            self._check()
            # Other workers wait for the next owner then, but this connection cannot.
            if isinstance(error, NoQuorumError) and error._cause == "stopped":
                raise StoppedError("not committed: the node is stopped") from None
            raise


class Cursor(BaseCursor):
    """A position in the order of an index. Each move returns its record, or None at an end."""

    #: The default number of rows for ``fetchmany``.
    arraysize = 100

    @property
    def rowcount(self) -> int:
        """How many rows the last SQL statement wrote or found; -1 without one."""
        return -1 if self._fetched is None else self._fetched.rowcount

    @property
    def description(self) -> Description | None:
        """The name and declared type of each column of the last SQL statement, as PEP 249 has them;
        None if it returns no rows."""
        return None if self._fetched is None else self._fetched.description

    def find(self, cls: str | Class, idx: str | Index, value: Any) -> Object | None:
        """Moves to the first record with this key."""
        return self._find(cls, idx, value)

    def search(self, cls: str | Class, idx: str | Index, op: int, value: Any) -> Object | None:
        """Moves to the first record with a key ``==``, ``>`` or ``>=`` ``value``, or to the last
        record with a key ``<`` or ``<=`` ``value``. ``op`` is one of ``Operation`` or its number,
        or ``MCO_EQ``, ``MCO_GT``, ``MCO_GE``, ``MCO_LT``, ``MCO_LE``. A hash index finds equal keys
        only.

        A ``patricia`` index also has ``ExactMatch``, ``PrefixMatch``, ``BestMatch`` and
        ``NextMatch``. An ``rtree`` has ``Equals``, ``Overlaps``, ``Contains`` and
        ``Neighbourhood``, after which the cursor walks only the records that were found."""
        operation = op.operation if type(op) is Comparison else COMPARISONS.get(op)
        try:
            if operation is _EQUALS:
                return self._find(cls, idx, value)
            if operation is not None:
                return self._object(self._search(cls, idx, operation, value))
        except UsageError:  # asking for the kind first would slow down all other searches
            index = self._connection._choice(cls, idx)[1]
            if index is None or index.kind != "spatial":
                raise
        return self._search_derived(cls, idx, operation or op, value)

    def first(self) -> Object | None:
        """Moves to the first record."""
        return self._object(self._at().first())

    def last(self) -> Object | None:
        """Moves to the last record."""
        return self._object(self._at().last())

    def next(self) -> Object | None:
        """Moves to the next record."""
        return self._next()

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
        BaseCursor.reset(self)

    def getAutoId(self) -> int:
        """The autoid of the current record. A new record keeps this number at the commit."""
        row = self._at().current()
        if row is None:
            raise GoneError("the cursor is not positioned on a record")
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
        return None if found is None else _row_of(found)

    def fetchmany(self, size: int | None = None) -> list[tuple[Any, ...]]:
        """The next ``size`` rows or records, by default ``arraysize``."""
        size = self.arraysize if size is None else size
        if self._fetched is not None:
            return self._rows(size)
        return [_row_of(found) for found in islice(self, size)]

    def fetchall(self) -> list[tuple[Any, ...]]:
        """All rows or records that are left."""
        if self._fetched is not None:
            return self._rows(None)
        return [_row_of(found) for found in self]

    def execute(self, sql: str, args: Parameters = ()) -> Cursor:
        """Runs an SQL statement in the open transaction, or in one that it begins and that
        ``commit`` ends. SQL and objects see each other's writes."""
        self._fetched = Fetched()  # after an error there are no rows, neither old ones nor records
        self._fetched = self._connection._enter_sql(sql).execute(sql, self._stored(args))
        return self

    def execute_many(self, sql: str, args: Iterable[Parameters] = ()) -> Cursor:
        """As ``execute``, once for each set of parameters."""
        self._fetched = Fetched()
        stored = map(self._stored, args)
        if type(args) in (list, tuple):
            self._fetched = self._connection._enter_sql(sql).execute_many(sql, stored)
        else:
            self._fetched = self._connection._repeat(sql, stored)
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
        yield from self._objects(self._at().moment())

    def __enter__(self) -> Cursor:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _search(self, cls: str | Class, idx: str | Index, operation: Operation, value: Any) -> Any:
        """Moves to the row that the operation finds, and gives it or None."""
        self._choose(cls, idx)
        native, index = self._at(), self._index
        if type(value) not in _PLAIN:
            value = self._connection._stored(value)
        assert index is not None
        if index.kind == "hash":
            raise UsageError(
                f"index {index.name} is a hash index, which supports only equality searches"
            )
        if operation in (Operation.GreaterOrEquals, Operation.GreaterThan):
            return native.seek(value, after=operation is Operation.GreaterThan)
        native.seek(value, after=operation is Operation.LessOrEquals)
        return native.prev()

    def _search_derived(
        self, cls: str | Class, idx: str | Index, op: int, value: Any
    ) -> Object | None:
        """The searches that only a ``patricia`` or an ``rtree`` has."""
        owner, index, _ = self._connection._choice(cls, idx)
        operation = operation_of(op, "tree" if index is None else index.kind)
        assert index is not None
        if operation is not Operation.NextMatch or self._index is not index:
            self._choose(cls, idx)
        if operation is Operation.NextMatch:
            return self._next_match()
        if index.kind == "spatial":
            area = Area(self._table(), owner, index, operation, value)
            self._follow(Results(area, self._connection._transaction()))
            return self._next()
        self._follow(Scan(()))  # unless it finds a record
        return self._match(operation, self._connection._stored(value))

    def _rows(self, count: int | None) -> list[Any]:
        """The next rows of its statement; with None all that are left."""
        assert self._fetched is not None
        return [
            row if _PLAIN.issuperset(map(type, row)) else with_naive_times(row)
            for row in self._fetched.take(count)
        ]

    def _stored(self, args: Any) -> Any:
        if type(args) is tuple and _PLAIN.issuperset(map(type, args)):
            return args
        return self._connection._stored(dict(args) if isinstance(args, Mapping) else args)


def _row_of(obj: Object) -> tuple[Any, ...]:
    """The values of an object in the order of its fields."""
    fields = tuple(obj.__dir__())
    row: tuple[Any, ...] = _row_type(fields)(*(getattr(obj, name) for name in fields))
    return row


@cache
def _row_type(fields: tuple[str, ...]) -> Any:
    return namedtuple("Row", fields, rename=True)  # a field's name may be a Python keyword


def _one_of(method: str, given: Any, named: Any) -> Any:
    """An argument that has two names."""
    if given is None and named is None:
        raise TypeError(f"{method}() is missing a required argument")
    return named if given is None else given


def _shown(row: Any, name: str) -> str:
    """The value of a field as text, to compare it: a NaN is equal to nothing, not even itself."""
    try:
        return repr(row[name])
    except Error as error:
        return str(error)


# Programs know these classes by this module's name: in messages, in `help` and in pickles.
_kinds = Backup, BackupInfo, Class, Index, Operation, Transaction
for _kind in (*_kinds, ClusterNodeParams, ClusterWindow, NodeInfo):
    _kind.__module__ = __name__

if not TYPE_CHECKING:  # else a type checker would accept any name

    def __getattr__(name: str) -> NoReturn:
        instead = f": {MISSING[name]}" if name in MISSING else ""
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}{instead}")
