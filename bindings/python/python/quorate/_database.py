"""Opening databases, alone or as nodes of a cluster."""

from __future__ import annotations

import atexit
import copy
import logging
import os
import time
import weakref
from collections.abc import Callable, Iterable
from functools import partial
from types import GeneratorType, TracebackType
from typing import Any, ParamSpec, TypeVar, Unpack, cast, overload

from . import _forks, _logs, _native, _objects, _procedures, _schema, _workers
from ._errors import BusyError, ConflictError, ForkedError, ParameterError
from ._feeds import FeedOptions, filter_of, names
from ._freshness import UNNAMED, Freshness
from ._functions import finished, plain
from ._native import Canceller, Dictionary, Events, StatusServer, Transaction
from ._results import Result
from ._statements import Parameters
from .options import (
    AttachOptions,
    ClusterTuning,
    MemoryOptions,
    OpenOptions,
    ServerOptions,
    SessionOptions,
    TieBreaker,
    TlsOptions,
    TreeOptions,
)
from .status import GuestStatus, Health, Recovery, Statistics, Status, Worker
from .zookeeper import Server, Session

T = TypeVar("T")
P = ParamSpec("P")

# The library's threads call back into Python, and must stop before the interpreter ends.
atexit.register(_native.interpreter_ends)

#: Without any handler, so that Python prints warnings of programs that set up no logging.
_log = logging.getLogger("quorate")


class Cluster:
    """The settings that make a database a node of a cluster.

    ``secret`` is a shared secret that nodes and operators must know. With neither ``secret`` nor
    ``tls``, any user of the machine can connect. ``secret=True`` uses a secret that all
    applications of this user share. ``tls`` is a dict of files, or a directory created by
    ``quorate cert``. ``listen`` is the address to bind if the other nodes reach this node at a
    different address, as in a container. ``quorate.options.ClusterTuning`` has the other options,
    such as callbacks and timeouts.

    ``nodes`` lists every node's address, or pairs of address and rank (number of votes).
    ``node_id`` is this node's position in it. Every node must pass the same list:

    >>> Cluster(0, ["127.0.0.1:2010", "127.0.0.1:2011", "127.0.0.1:2012"], secret=True)
    <quorate.Cluster node 0 of 3>
    """

    def __init__(
        self,
        node_id: int,
        nodes: Iterable[str | tuple[str, int]],
        *,
        secret: str | bytes | bool | None = None,
        tls: TlsOptions | str | os.PathLike[str] | None = None,
        listen: str | None = None,
        **options: Unpack[ClusterTuning],
    ) -> None:
        if isinstance(nodes, str):
            raise ParameterError(f"nodes must be a list of every node's address, not {nodes!r}")
        ranked = [(node, 1) if isinstance(node, str) else node for node in nodes]
        self._options: dict[str, Any] = dict(
            node_id=node_id, nodes=ranked, secret=secret, tls=tls, listen=listen, **options
        )

    def _cancellable(self, canceller: Canceller) -> tuple[Canceller, Cluster]:
        """The canceller in effect, and a copy that uses ``canceller`` unless it has its own."""
        same = copy.copy(self)
        same._options = {**self._options, "canceller": self._options.get("canceller") or canceller}
        return same._options["canceller"], same

    def __repr__(self) -> str:
        nodes = len(self._options["nodes"])
        return f"<quorate.Cluster node {self._options['node_id']} of {nodes}>"


class Callbacks:
    """Holds a cluster's callbacks, so that the extension can call them without owning them.

    Callbacks often refer back to the database's owner. The library receives them before a database
    object exists through which Python's garbage collector could find them, so a node that owned
    them would never be collected. Procedures are registered later, and the collector does find
    them.
    """

    def __init__(self, options: dict[str, Any]) -> None:
        names = ("notify_callback", "quorum_callback")
        self.by_name = {name: options[name] for name in names if options.get(name) is not None}
        for name, callback in self.by_name.items():
            plain(callback, name)

    def weak(self) -> dict[str, Callable[..., Any]]:
        """Wrappers that call the callbacks as long as this object is alive."""
        own = weakref.ref(self)

        def call(name: str, *args: Any) -> Any:
            there = own()
            return True if there is None else finished(there.by_name[name](*args), name)

        return {name: partial(call, name) for name in self.by_name}


_sql = _native.DatabaseBase.sql


class Database(_native.DatabaseBase):
    """An open database. Threads may share it; each transaction belongs to one thread.

    As a context manager it is closed at the end of the block.
    """

    def __init__(
        self, native: _native.Database, callbacks: Callbacks, objects: _objects.Directory
    ) -> None:
        self._name = native.name
        self._objects = objects
        self._callbacks = callbacks

    @property
    def _native(self) -> _native.Database:
        return self._objects.own_link().native

    @property
    def name(self) -> str:
        """The database's name."""
        return self._name

    @property
    def index(self) -> int:
        """The newest log index that a transaction on this node sees."""
        return self._native.index

    def transaction(
        self,
        *,
        write: bool = True,
        serializable: bool = False,
        freshness: str | int | None = None,
    ) -> Transaction:
        """Begins a transaction on the newest state that this node has.

        ``with db.transaction() as tx:`` commits at the end of the block, or rolls back if an
        exception leaves it. ``serializable`` also protects the records that were only read.

        With ``freshness="current"`` it sees every commit that any node has acknowledged, and needs
        no message while this node holds a read lease. ``"linearizable"`` takes a round trip. It
        does not rely on clocks, and also sees what any earlier read has seen, even if that commit
        is not acknowledged yet. A log index waits for that commit, and
        ``"local"`` does not wait. The default is the database's ``freshness``. If the freshness or
        ``max_age`` cannot be met, the call raises ``NotFreshError``.

        >>> with open("demo", "declare database demo; class Note { string text; };") as db:
        ...     with db.transaction() as tx:
        ...         note = tx.Note.insert(text="hello")
        ...     with db.transaction(write=False) as tx:
        ...         len(tx.Note)
        1
        """
        try:  # asking for a fork beforehand would slow each short transaction down
            native = self._objects.link.native
            return native.begin(write, serializable, freshness)
        except ForkedError:
            pass
        return self._native.begin(write, serializable, freshness)

    def run(
        self, body: Callable[[Transaction], T], *, serializable: bool = False, attempts: int = 100
    ) -> T:
        """Runs ``body(tx)``, commits, and returns the body's result. Retries after a conflict.

        ``body`` may therefore run many times, and should have no side effects. Callers that keep
        conflicting on the same record are queued.

        >>> with open("demo", "declare database demo; class Note { string text; };") as db:
        ...     db.run(lambda tx: tx.Note.insert(text="hello"))
        Note(text='hello')
        """
        return self._run(body, serializable, attempts)

    def _run(
        self,
        body: Callable[[Transaction], T],
        serializable: bool,
        attempts: int,
        series: int = 0,
        losses: int = 0,
    ) -> T:
        """``series`` and ``losses`` are of earlier runs, whose place in a line is kept."""
        for attempt in range(attempts):
            try:
                with self.transaction(serializable=serializable) as tx:
                    if attempts > 1 or series:
                        series = tx._will_retry(series, losses + attempt)
                    result = body(tx)
                    if isinstance(result, GeneratorType):
                        plain(body, "the body")
                    return finished(result, "the body")
            except ConflictError:
                if attempt + 1 == attempts:
                    raise
            time.sleep(_native.retry_pause(losses + attempt + 1))
        raise ParameterError(f"attempts must be at least 1, not {attempts}")

    def sql(
        self,
        statement: str,
        parameters: Parameters | None = None,
        *,
        freshness: Freshness | int | None = None,
    ) -> Result:
        """Runs one SQL statement as a transaction of its own, and returns all its rows.

        ``parameters`` is a sequence for ``?``, or a mapping for ``:name``. A statement that writes
        is retried after a conflict. For several statements use ``tx.sql`` or ``quorate.dbapi``.
        ``freshness`` is as for ``transaction``.

        >>> with open("demo", "declare database demo; class Note { string text; list; };") as db:
        ...     db.sql("INSERT INTO Note VALUES (?), (?)", ("hello", "world")).changes
        ...     [row.text for row in db.sql("SELECT text FROM Note ORDER BY text DESC")]
        2
        ['world', 'hello']
        """
        # This stays a function of Python, so that programs can wrap it and mock it as one.
        if freshness is None:
            return _sql(self, statement, parameters)
        return _sql(self, statement, parameters, freshness=freshness)

    def __getstate__(self) -> dict[str, Any]:
        """For ``copy``, which refuses a class with a native base otherwise."""
        return vars(self)

    def call(
        self,
        procedure: str,
        *arguments: Any,
        limit: float | None = None,
        run_limit: float | None = None,
    ) -> Any:
        """Runs one of the ``procedures`` (see ``quorate.open``) on the cluster's leader, and
        returns its result once its writes are committed and visible on this node.

        Calls run one after the other on the newest state, so they never conflict with each other. A
        call's writes are committed once or not at all. The procedure itself runs again after a
        conflict with another transaction, so it should have no side effects. If it raises, nothing
        is written and ``ProcedureError`` reports the exception. Arguments and result must be
        representable as JSON.

        ``run_limit`` is how many seconds the procedure may take, one by default. It is not
        stopped then, but its writes are refused if it took longer. ``limit`` is how many seconds to
        wait for the other nodes.

        >>> def note(tx, text):
        ...     return tx.Note.insert(text=text.upper()).text
        >>> schema = "declare database demo; class Note { string text; };"
        >>> with open("demo", schema, procedures=[note]) as db:
        ...     db.call("note", "hello")
        'HELLO'
        """
        given = _procedures.encode(arguments)
        answer = self._native.call(procedure, given, limit=limit, run_limit=run_limit)
        return _procedures.decode(answer)

    @overload
    def subscribe(self, *classes: str, **options: Unpack[FeedOptions]) -> Events[Any]: ...
    @overload
    def subscribe(self, cls: type[T], /, **options: Unpack[FeedOptions]) -> Events[T | None]: ...
    @overload
    def subscribe(self, *classes: str | type, **options: Unpack[FeedOptions]) -> Events[Any]: ...
    def subscribe(
        self,
        *classes: str | type,
        kinds: str | Iterable[str] | None = None,
        fields: str | Iterable[str] | None = None,
        max_events: int | None = None,
        max_bytes: int | None = None,
    ) -> Events[Any]:
        """A blocking iterator over all future changes of these classes, or of all classes.

        ``kinds`` selects among "insert", "update" and "delete". ``fields`` omits the updates that
        change none of these fields. A dataclass or pydantic model gives typed rows. At most
        ``max_events`` changes of ``max_bytes`` wait for it, by default 65 536 and 16 MiB.

        >>> with open("demo", "declare database demo; class Note { string text; };") as db:
        ...     changes = db.subscribe("Note")
        ...     note = db.run(lambda tx: tx.Note.insert(text="hello"))
        ...     next(changes).after
        Note(text='hello')
        """
        return self._native.subscribe(
            filter_of(
                *classes, kinds=kinds, fields=fields, max_events=max_events, max_bytes=max_bytes
            )
        )

    def apply_schema(
        self, schema: str | Dictionary | os.PathLike[str], *, dry_run: bool = False
    ) -> str:
        """Changes the running database so that it has all that ``schema`` declares, as ``quorate
        schema apply`` does. Returns the difference, which is empty if there was none.

        It deletes only what a ``drop`` names, and first logs a warning for what the schema leaves
        out, and for what older processes lose. It raises ``UsageError`` if the records do not fit.
        ``dry_run`` checks the records too, and changes nothing.

        >>> with open("demo", "declare database d;") as db:
        ...     print(db.apply_schema("declare database d; class Note { string text; };"))
        + class Note
        """
        warn = partial(_log.warning, "%s")
        return _schema.use(
            _schema.read(schema), lambda it: _native.apply_schema(self._native, it, dry_run, warn)
        )

    def session(self, **options: Unpack[SessionOptions]) -> Session:
        """Opens a ZooKeeper session within the process. It needs ``coordination=True``.

        ``quorate.options.SessionOptions`` lists the options, such as ``timeout`` and ``auth_data``.

        >>> with open("demo", "declare database demo;", coordination=True) as db:
        ...     with db.session(timeout=30) as session, session.Lock("/locks/orders"):
        ...         session.create("/config", b"on")
        '/config'
        """
        return Session(_native.Session.open(self._native, options), self)

    def serve_zookeeper(
        self, address: str = "127.0.0.1:2181", **options: Unpack[ServerOptions]
    ) -> Server:
        """Serves ZooKeeper's clients until the server or the database is closed. It needs
        ``coordination=True`` and returns immediately.

        A non-loopback address needs ``tls``, a dict with ``key_store`` and ``trust_store``, or
        ``insecure=True``. ``quorate.options.ServerOptions`` has the other options.
        """
        return Server(_native.Server(self._native, address, options))

    def share(self, name: str, kind: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """The shared object of this name. If there is none, it is created as
        ``kind(*args, **kwargs)``, so every node may call this. It needs ``coordination=True``.

        ``kind`` is a class marked with ``@quorate.shared``. An object that exists keeps its
        attributes, and gains the attributes that are new in this version of the class.
        """
        return cast(T, self._objects.share(self, name, kind, args, kwargs))

    def shared(
        self, name: str, *, timeout: float = _objects.TIMEOUT, freshness: str = UNNAMED
    ) -> Any:
        """The shared object of this name, even if this application does not have its class.

        It waits ``timeout`` seconds for another node to create the object, then raises
        ``NoObjectError``. ``freshness`` applies to each read of the returned object: "local",
        "current" or "linearizable", as for ``transaction``. The default is the database's
        ``freshness``.
        """
        return self._objects.find(self, name, timeout, None if freshness is UNNAMED else freshness)

    def unshare(self, name: str) -> None:
        """Deletes a shared object on all nodes, or raises ``NoObjectError``."""
        self._objects.remove(name)

    def outcome(self, transaction_id: str) -> tuple[str, int | None]:
        """Returns the outcome of a transaction in doubt: "committed" with its log index, "not
        committed" (it never will be), or "unknown". The answer is "forgotten" once the
        transaction's own node has learned the outcome and committed something else since. Waits for
        other nodes."""
        return self._native.outcome(transaction_id)

    def status(self) -> Status | None:
        """The cluster's state as this node sees it; None without a cluster.

        ``can_lose`` is how many more nodes may fail, None if commits are not possible now.
        ``problems`` lists the current problems. Each of the ``members`` has its ``health``, its
        ``lag`` in transactions and its ``round_trip`` in seconds. ``quorate.status.Status`` has all
        keys.
        """
        return self._native.status()

    def health(self) -> Health:
        """Role, storage, memory, commits and ``problems`` of this node or standalone database."""
        return self._native.health()

    def guest_status(self) -> GuestStatus | None:
        """The node that a guest follows or the owner of a worker, the ``age`` of its data in
        seconds, and its ``problem``, which is None while all is well. None for other databases."""
        return self._native.guest_status()

    def workers(self) -> list[Worker]:
        """The processes that are attached to this database. Only its owner knows them."""
        return self._native.workers()

    def serve_status(
        self,
        address: str = "127.0.0.1:9464",
        *,
        insecure: bool = False,
        host_names: str | Iterable[str] = (),
    ) -> StatusServer:
        """Serves a status page, ``/metrics`` and ``/health`` over HTTP, until the server or the
        database is closed. It returns immediately. With port 0 the system chooses a port.

        There is no TLS and no password, so a non-loopback address needs ``insecure=True``.
        ``host_names`` are additional names that browsers and scrapers may use for this machine.
        """
        return _native.serve_status(self._native, address, insecure, names(host_names) or [])

    def statistics(self) -> Statistics:
        """The database's counters and sizes."""
        return self._native.statistics()

    def backup(
        self,
        path: str | os.PathLike[str],
        *,
        since: int | None = None,
        key: str | bytes | os.PathLike[str] | None = None,
    ) -> int:
        """Writes a backup to a new file while the database stays in use, and returns its log index.
        ``local`` classes are left out.

        With ``since``, the log index that an earlier backup returned, the file holds only the later
        commits. This needs a durable database without a cluster, and a log that still reaches back
        that far; otherwise it raises ``BackupError``.

        The file is encrypted with ``key``, by default with the key of the data directory, if it has
        one.
        """
        return self._native.backup(path, since, key)

    def add_node(self, address: str, rank: int = 1) -> int:
        """Adds a node and returns its id. Start the node with that id, and with its address at the
        end of the list of nodes: it receives the data, and then its votes.

        This call and those below are for clusters. They wait until the change is made, and the
        change survives a change of leader. ``UsageError`` means that the change is impossible,
        ``ClusterError`` that it failed this time.
        """
        return _native.add_node(self._native, address, rank)

    def remove_node(self, node: int, *, force: bool = False) -> None:
        """Removes a node permanently: it no longer counts towards a quorum. Raises ``ClusterError``
        if the working nodes would not form a quorum afterwards. With ``force`` the removal is
        logged anyway, and takes effect when enough nodes are back."""
        _native.remove_node(self._native, node, force)

    def set_rank(self, node: int, rank: int, *, force: bool = False) -> None:
        """Sets a node's number of votes. The quorum check and ``force`` are as for
        ``remove_node``."""
        _native.set_rank(self._native, node, rank, force)

    def set_address(self, node: int, address: str) -> None:
        """Announces a node's new address to all nodes. Start the node there afterwards."""
        _native.set_address(self._native, node, address)

    def transfer_leadership(self, to: int) -> None:
        """Makes another node the leader."""
        _native.transfer_leadership(self._native, to)

    def set_arbiter(self, arbiter: str | TieBreaker | None) -> None:
        """Sets or removes this node's ``arbiter``, until the database is closed. The pair switches
        once both nodes have the same arbiter, which ``status`` shows. The old arbiter need not be
        reachable. After ``ParameterError`` the node keeps its previous arbiter."""
        _native.set_arbiter(self._native, arbiter)

    def recover(self, *, force: bool = False) -> Recovery:
        """Rebuilds the cluster from this node only. Use it when the majority is permanently lost.

        Choose the survivor with the greatest ``index``. Later commits that only the other nodes had
        are lost; ``may_be_lost`` in the result describes them as far as they are known.

        Raises ``UsageError``, which says what would be lost, if another node that this one can
        reach has a quorum or more data, or if the arbiter does not respond. ``force`` recovers
        anyway.
        """
        return _native.recover(self._native, force)

    def reload(self) -> list[str]:
        """For a database from ``open_node``: reloads the certificates, secrets and ``arbiter`` from
        its settings file, and closes the connections that are no longer authorised. Returns the
        other changed keys, which take effect after a restart. After ``ParameterError`` nothing has
        changed."""
        return self._native.reload()

    def stop(self) -> None:
        """Stops the whole cluster once every live node has called this. Data stays readable."""
        self._native.stop()

    def detach(self) -> None:
        """Leaves the cluster cleanly; the other nodes continue. Raises ``NoQuorumError`` and stays
        a member if the other working nodes would not form a quorum. ``close`` does not check
        that."""
        self._native.detach()

    def close(self) -> None:
        """Closes the database; refused while transactions are open. If a node did not ``detach()``,
        the other nodes count it as lost. A worker closes only its own use of the database.
        Connections of ``quorate.sqlite`` are rolled back and ended first, even if the call is
        refused."""
        self._objects.close()

    def __enter__(self) -> Database:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        try:
            self.close()
        except ForkedError:
            pass  # the database belongs to the parent
        except BusyError:
            if error is None:  # otherwise report the block's own error
                raise

    def __repr__(self) -> str:
        return repr(self._objects.link.native)


def open(
    name: str,
    schema: str | Dictionary | os.PathLike[str],
    *,
    cluster: Cluster | None = None,
    durable: str | os.PathLike[str] | tuple[str | os.PathLike[str], int] | None = None,
    folder: str | os.PathLike[str] | None = None,
    procedures: Iterable[Callable[..., Any]] = (),
    coordination: bool | TreeOptions = False,
    shared: bool | str = False,
    **options: Unpack[OpenOptions],
) -> Database:
    """Opens an in-memory database, standalone or as a node of a ``cluster``. A node waits until the
    cluster is available.

    ``name`` identifies the database in messages; it is not a file name. ``schema`` is the schema's
    text, or a ``Path`` to a file that holds it. ``durable`` is the data directory. With a pair of
    directory and milliseconds, a power cut may lose the commits of that many milliseconds.
    ``procedures`` are functions that take a transaction and further arguments. Every node can
    ``call`` them by name while this node is the leader, so give every node the same ones.
    ``coordination`` adds the znode tree, for sessions, recipes and shared objects. ``shared`` lets
    other processes ``attach`` under ``name``, or under another name if it is a string.
    ``quorate.options.OpenOptions`` has the other options, such as ``memory`` and ``freshness``. The
    keys of a settings file are accepted too: ``folder`` and ``durability`` for ``durable``, and
    ``share``.

    >>> db = open("demo", "declare database demo; class Note { string text; list; };")
    >>> with db.transaction() as tx:
    ...     tx.Note.insert(text="hello")
    Note(text='hello')
    >>> with db.transaction(write=False) as tx:
    ...     [note.text for note in tx.Note]
    ['hello']
    >>> db.close()
    """
    dictionary = _schema.read(schema)
    _check_name(name, is_kept=any(it is not None for it in (durable, folder, cluster)))
    shared_as = _workers.shared_name(name, shared)
    given = {**options, "folder": folder, "shared": shared_as}
    procedures = list(procedures)  # an iterator would be empty in a second attempt

    def attempt(dictionary: Dictionary) -> Database:
        opens = partial(_native.Database.open, name, dictionary)
        return _open(opens, cluster, durable, procedures, coordination, given)

    return _schema.open_with(dictionary, attempt)


def restore(
    name: str,
    backup: str | os.PathLike[str],
    *increments: str | os.PathLike[str],
    cluster: Cluster | None = None,
    durable: str | os.PathLike[str] | tuple[str | os.PathLike[str], int] | None = None,
    folder: str | os.PathLike[str] | None = None,
    procedures: Iterable[Callable[..., Any]] = (),
    coordination: bool | TreeOptions = False,
    shared: bool | str = False,
    **options: Unpack[OpenOptions],
) -> Database:
    """Opens a database from files that ``Database.backup`` wrote: a full backup, then the
    increments made with ``since``, in order. The schema is the backup's; the other arguments are as
    for ``open``. ``key`` reads encrypted backups, and encrypts the new data directory.

    A ``durable`` directory must be empty; afterwards it is opened like any other. To start a
    ``cluster`` from a backup, one node restores it and the others open without data.
    """
    _check_name(name, is_kept=any(it is not None for it in (durable, folder, cluster)))
    opens = partial(_native.Database.restore, name, [backup, *increments])
    shared_as = _workers.shared_name(name, shared)
    given = {**options, "folder": folder, "shared": shared_as}
    return _open(opens, cluster, durable, procedures, coordination, given)


def open_node(
    file: str | os.PathLike[str],
    schema: str | Dictionary | os.PathLike[str] | None = None,
    *,
    procedures: Iterable[Callable[..., Any]] = (),
    coordination: bool | TreeOptions = False,
    canceller: Canceller | None = None,
    **options: Unpack[MemoryOptions],
) -> Database:
    """Opens the node that a settings file of ``quorate serve`` describes, with everything that the
    file configures: the status port, workers, joining, restoring and scheduled backups.

    It waits for its cluster without a time limit. Ctrl-C or the ``canceller`` ends the wait. The
    default ``schema`` is the one in the file. The other arguments are as for ``open``. An invalid
    file raises ``ParameterError`` with the line and the key.
    """
    dictionary = None if schema is None else _schema.read(schema)
    named = _procedures.by_name(procedures)
    params = {**options, "coordination": _tree(coordination)}
    _forks.notice()
    canceller = canceller or Canceller()

    def attempt(dictionary: Dictionary | None) -> Database:
        native, shared = _native.Database.open_node(
            file, dictionary, params, _logs.set_up_for_node, canceller
        )
        runner = _register(native, named)
        try:
            native.start()
        except BaseException:
            native.close()  # the traceback would keep the folder and the ports
            raise
        link = _objects.Link(native, runner, is_alone=False)
        objects = _objects.Directory(link, _workers.of_children(shared, options))
        return Database(native, Callbacks({}), objects)

    return attempt(None) if dictionary is None else _schema.open_with(dictionary, attempt)


def visit(
    address: str | Iterable[str],
    schema: str | Dictionary | os.PathLike[str] | None = None,
    *,
    classes: str | Iterable[str | type] | None = None,
    secret: str | bytes | bool | None = None,
    secret_file: str | os.PathLike[str] | None = None,
    tls: TlsOptions | None = None,
    read_only: bool = False,
    timeout: float = 10.0,
    addresses: str | Iterable[str] | None = None,
    canceller: Canceller | None = None,
    freshness: Freshness | None = None,
    max_age: float | None = None,
    **options: Unpack[MemoryOptions],
) -> Database:
    """Opens a copy of a running cluster's database, as a guest of the node at ``"host:port"``.
    Several addresses, in a list or separated by commas, are tried in order.

    It returns when the data has been copied, and from then on follows the cluster's commits.
    Transactions, SQL, data frames, subscriptions, backups and calls work as on a node, and so do
    sessions and shared objects if the nodes have ``coordination=True``; but a guest has no node id
    and no vote. An operation that its role does not allow raises ``DeniedError``.

    ``schema`` is checked as by ``attach``. ``classes`` are the only ones to copy, as names or as
    the application's classes. ``secret``, ``secret_file`` and ``tls`` are as for ``Cluster``, with
    a user's certificate. ``read_only`` refuses commits. ``timeout`` is how many seconds to wait for
    a node, for more of the data, and for a commit. ``addresses`` are the nodes to fail over to,
    instead of the cluster's list. Reads raise ``NotFreshError`` once the copy may be more than
    ``max_age`` seconds old. The rest are as for ``open``, such as ``freshness``.
    """
    program = None if schema is None else _schema.read(schema)
    if classes is not None and not isinstance(classes, str):
        classes = [it.__name__ if isinstance(it, type) else it for it in classes]
    own = dict(
        classes=names(cast(Any, classes)), addresses=names(addresses), secret=secret, tls=tls
    )
    given = dict(own, secret_file=secret_file, read_only=read_only, timeout=timeout, **options)
    given.update(freshness=freshness, max_age=max_age)
    _forks.notice()
    _logs.forward()
    first, *others = _addresses(address)
    native = _native.Database.visit(first, others, given, canceller or Canceller(), program)
    _schema.expect(native, program)
    return _guest(native)


def _addresses(given: str | Iterable[str]) -> list[str]:
    if not isinstance(given, str):
        found = [*given]
    elif given.startswith("unix:"):  # a path may have commas
        found = [given]
    else:
        found = [it.strip() for it in given.split(",") if it.strip()] or [given]
    if not found:
        raise ParameterError("visit() needs the address of at least one node")
    return found


def attach(
    name: str,
    schema: str | Dictionary | os.PathLike[str] | None = None,
    **options: Unpack[AttachOptions],
) -> Database:
    """Uses the database that another process of this user and machine, its owner, has opened with
    ``shared``. This process becomes a worker: it reads the owner's memory in place, and the owner
    commits for it. Without an owner it raises ``OpenError``, after ``wait`` seconds.

    With a ``schema``, in any form that ``open`` accepts, it raises ``OpenError`` unless the
    database has all of its classes, fields and indexes. The database may have more, and is not
    changed.

    If the owner exits, its last state stays readable, commits raise ``NoQuorumError``, and the
    worker attaches to the next owner automatically. In a forked child the database and its shared
    objects attach again at their first use. ``quorate.options.AttachOptions`` has the options.

    >>> name, schema = f"demo-{os.getpid()}", "declare database d; class Note { string text; };"
    >>> with open(name, schema, shared=True), attach(name) as db:
    ...     db.run(lambda tx: tx.Note.insert(text="hello"))
    Note(text='hello')
    """
    return attach_unless(bool, name, options, schema)


def attach_unless(
    is_cancelled: Callable[[], bool],
    name: str,
    options: AttachOptions,
    schema: str | Dictionary | os.PathLike[str] | None,
) -> Database:
    program = None if schema is None else _schema.read(schema)
    given: dict[str, Any] = {**options}
    way = _workers.Way(name, given, given.pop("wait", 0), program)
    native = way.attach(is_cancelled)
    _schema.expect(native, program)
    # A child attaches in the middle of a request, which must not wait for an owner.
    return _guest(native, way._replace(wait=0).attach)


def _guest(
    native: _native.Database, attach: Callable[[], _native.Database] | None = None
) -> Database:
    """A guest runs no procedures, and the extension attaches its tree at the first use."""
    link = _objects.Link(native, _objects.Runner(), is_alone=False)
    return Database(native, Callbacks({}), _objects.Directory(link, attach))


def _check_name(name: str, *, is_kept: bool) -> None:
    """Warns users who expect the name to be a file, and explains how to keep data. A name may be
    any text, and some have dots on purpose, so this is not an error."""
    if isinstance(name, os.PathLike):
        path = os.fspath(name)
        raise TypeError(
            "the first argument is the database's name, not a path. To store the data there, "
            f"pass durable={path!r}"
        )
    if not is_kept and isinstance(name, str) and ("." in name or "/" in name):
        _log.warning(
            "the database %r is in memory only, and its data is lost when it is closed. To keep "
            "the data on disk, pass durable=%r",
            name,
            name,
        )


#: Opens a database with these options.
_Opens = Callable[[dict[str, Any]], _native.Database]


def _open(
    opens: _Opens,
    cluster: Cluster | None,
    durable: Any,
    procedures: Iterable[Callable[..., Any]],
    coordination: bool | TreeOptions,
    options: dict[str, Any],
) -> Database:
    named = _procedures.by_name(procedures)
    given = {**options, "coordination": _tree(coordination)}
    native, callbacks = open_native(opens, cluster, durable, given)
    runner = _register(native, named)
    wait_ms = None if cluster is None else cluster._options.get("commit_limit_ms")
    link = _objects.Link(native, runner, is_alone=cluster is None, commit_limit_ms=wait_ms)
    try:
        if cluster is not None:
            native.start()
        native.admit_workers()  # last, since a worker may call a procedure at once
    except BaseException:
        native.close()  # the traceback would keep the name, the folder and the ports
        raise
    shared = options["shared"] or options.get("share")
    objects = _objects.Directory(link, _workers.of_children(shared, options))
    return Database(native, callbacks, objects)


def _tree(coordination: bool | TreeOptions) -> TreeOptions | None:
    return ({} if coordination else None) if isinstance(coordination, bool) else coordination


def _register(native: _native.Database, named: dict[str, Callable[..., Any]]) -> _objects.Runner:
    """Registers the program's procedures, and with a tree that of shared objects."""
    runner = _objects.Runner()
    built_in = {_objects.PROCEDURE: runner.serve} if native.has_tree else {}
    _procedures.register(native, named, built_in)
    return runner


def open_native(
    opens: _Opens, cluster: Cluster | None, durable: Any, options: dict[str, Any]
) -> tuple[_native.Database, Callbacks]:
    """As ``open``, but the caller runs a cluster's listener. The callbacks are called as long as
    the caller keeps them alive."""
    _forks.notice()
    _logs.forward()
    given = dict(options, durable=durable)
    callbacks = Callbacks({} if cluster is None else cluster._options)
    given["cluster"] = None if cluster is None else {**cluster._options, **callbacks.weak()}
    return opens(given), callbacks
