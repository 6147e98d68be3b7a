"""An embedded, replicated, in-memory database: objects shared by a whole cluster.

>>> import quorate
>>> schema = '''
... declare database airports;
... class Airport { string icao; string name; unsigned<4> flights; unique tree<icao> by_icao; };
... '''
>>> with quorate.open("airports", schema) as db:
...     with db.transaction() as tx:
...         vienna = tx.Airport.insert(icao="LOWW", name="Vienna")
...         vienna.flights += 1
...     with db.transaction(write=False) as tx:
...         tx.Airport["LOWW"].flights
1

With ``cluster=quorate.Cluster(node_id, ["10.0.0.1:2010", ...])`` the same application is a node of
a cluster. Applications written for eXtremeDB use ``quorate.exdb``.
"""

from __future__ import annotations

from . import dbapi, options, recipes, status, zookeeper
from ._classes import DEFAULT
from ._database import Cluster, Database, attach, open, open_node, restore, visit
from ._errors import (
    AnswerLostError,
    BackupError,
    BusyError,
    ClosedError,
    ClusterError,
    CommitError,
    ConflictError,
    ConstraintError,
    DeniedError,
    EncodingError,
    Error,
    ExpiredError,
    FieldError,
    ForkedError,
    GoneError,
    InDoubtError,
    LaggedError,
    NoClassError,
    NoObjectError,
    NoQuorumError,
    NotEverywhereError,
    NotFreshError,
    NotListeningError,
    OpenError,
    OverloadedError,
    ParameterError,
    ProcedureError,
    SchemaError,
    SegmentFullError,
    SqlError,
    SqlMemoryError,
    SqlRefusedError,
    StoppedError,
    ThreadError,
    TransactionOverError,
    UniqueViolation,
    UnknownNameError,
    UsageError,
    WrongKeyError,
)
from ._indexes import Index
from ._native import VERSION as __version__
from ._native import (
    Canceller,
    Change,
    Columns,
    CommitHandle,
    Committed,
    Cursor,
    Dictionary,
    Events,
    Handle,
    Row,
    StatusServer,
    Table,
    Transaction,
)
from ._objects import UnknownValue, reads, shared, value
from ._results import Result
from ._schema import fields, record, schema
from ._typed import TypedIndex, TypedTable

__all__ = [
    "AnswerLostError",
    "BackupError",
    "BusyError",
    "Canceller",
    "Change",
    "ClosedError",
    "Cluster",
    "ClusterError",
    "Columns",
    "CommitError",
    "CommitHandle",
    "Committed",
    "ConflictError",
    "ConstraintError",
    "Cursor",
    "DEFAULT",
    "Database",
    "DeniedError",
    "Dictionary",
    "EncodingError",
    "Error",
    "Events",
    "ExpiredError",
    "FieldError",
    "ForkedError",
    "GoneError",
    "Handle",
    "InDoubtError",
    "Index",
    "LaggedError",
    "NoClassError",
    "NoObjectError",
    "NoQuorumError",
    "NotEverywhereError",
    "NotFreshError",
    "NotListeningError",
    "OpenError",
    "OverloadedError",
    "ParameterError",
    "ProcedureError",
    "Result",
    "Row",
    "SchemaError",
    "SegmentFullError",
    "SqlError",
    "SqlMemoryError",
    "SqlRefusedError",
    "StatusServer",
    "StoppedError",
    "Table",
    "ThreadError",
    "Transaction",
    "TransactionOverError",
    "TypedIndex",
    "TypedTable",
    "UniqueViolation",
    "UnknownNameError",
    "UnknownValue",
    "UsageError",
    "WrongKeyError",
    "__version__",
    "attach",
    "dbapi",
    "fields",
    "open",
    "open_node",
    "options",
    "reads",
    "recipes",
    "record",
    "restore",
    "schema",
    "shared",
    "status",
    "value",
    "visit",
    "zookeeper",
]
