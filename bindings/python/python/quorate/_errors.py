"""The package's exceptions, all derived from ``Error``.

Each message gives the cause, the state of the data and the next step. The classes are for programs;
``code`` is eXtremeDB's number for the error, if it has one.
"""

from __future__ import annotations


class Error(Exception):
    """The base class of all errors of this package."""

    #: True if retrying the same transaction may succeed.
    retryable: bool = False
    #: eXtremeDB's number for the error, or 0.
    code: int = 0
    #: For this package's own decisions: a cause that has no class, such as "run limit".
    _cause: str | None = None
    #: The message with the names that ``quorate.exdb`` has for parameters.
    _in_exdb: str | None = None


class SchemaError(Error):
    """The schema text is wrong. ``line`` and ``column`` count from 1; ``hint`` may be None."""

    line: int
    column: int
    hint: str | None


class ParameterError(Error, ValueError):
    """A parameter is wrong; nothing was opened."""

    code = 902


class OpenError(Error):
    """The database was not opened; nothing is left behind. If its data directory cannot be used,
    ``__cause__`` is the ``OSError`` that says why."""

    code = 900


class WrongKeyError(OpenError):
    """The key is missing, or does not match the data directory or backup. No data was changed."""


class BackupError(Error):
    """No backup was made, and the database is untouched. Make a full one, without ``since``."""


class ClosedError(Error):
    """The database is closed."""


class BusyError(Error):
    """The database is busy: too many transactions are open, or some are open during ``close``."""

    code = 906


class ForkedError(Error):
    """The object belongs to the process that forked this one."""


class ThreadError(Error):
    """Another thread is using the object."""


class UsageError(Error):
    """The call is not valid in this state or with these arguments; nothing was done."""


class TransactionOverError(UsageError):
    """The transaction was committed or rolled back before."""


class UnknownNameError(UsageError, AttributeError):
    """The schema has no class, field or index of this name."""


class SqlError(UsageError):
    """An SQL statement or its parameters are wrong. The statement changed nothing."""

    #: The place of the mistake in the statement, in characters from 0, if it is known.
    offset: int | None = None


class SqlRefusedError(SqlError):
    """The statement is SQL that Quorate does not offer there. It changed nothing."""


class SqlMemoryError(Error):
    """The statement needs more memory than ``PRAGMA memory_limit`` allows. It changed nothing."""


class FieldError(Error, ValueError):
    """A value does not fit its field; nothing was written."""


class ConstraintError(FieldError):
    """An SQL statement would violate a constraint, such as NOT NULL."""


class FieldTypeError(FieldError, TypeError):
    """A value's type cannot be converted to its field's type; nothing was written."""


class FieldTextError(FieldError, UnicodeEncodeError):
    """A string contains a lone surrogate, as file names may; nothing was written."""

    def __init__(self, message: str, text: str = "", at: int = 0) -> None:
        super().__init__("utf-8", text, at, at + 1, "surrogates not allowed")
        self.args = (message, text, at)

    def __str__(self) -> str:
        return str(self.args[0])


class GoneError(Error, LookupError):
    """The record does not exist any more."""


class UniqueViolation(Error):
    """Another record has this key; nothing was written."""

    class_name: str
    index: str
    key: str


class LaggedError(Error):
    """Events were missed, because too many were queued or the node received a state snapshot. Later
    events are complete again."""


class CommitError(Error):
    """The transaction did not commit and left no trace, unless a subclass says otherwise."""


class ConflictError(CommitError):
    """Another transaction committed first. Run this one again, as ``Database.run`` does."""

    retryable = True
    code = 87


class DeniedError(CommitError):
    """The guest's role does not allow this. Nothing was changed."""


class SegmentFullError(CommitError):
    """The database is full: delete records, or open it with a greater ``segment_size_bytes``.

    In a worker it may also mean that the process cannot map its owner's data.
    """


class ExpiredError(CommitError):
    """The transaction was open for longer than its time limit."""


class InDoubtError(CommitError):
    """The outcome is not known yet: check ``Database.outcome(error.transaction_id)``."""

    transaction_id: str


class NotEverywhereError(CommitError):
    """The transaction committed, but some live nodes do not show it yet. Do not run it again."""

    index: int
    missing: list[int]


class ProcedureError(Error):
    """A procedure raised, took too long, or does not exist. Nothing was written."""


class NoObjectError(UsageError, LookupError):
    """There is no shared object of this name."""


class NoClassError(Error):
    """No node with the shared object's class answered in time. The call changed nothing."""


class EncodingError(Error, TypeError, ValueError):
    """A value of a shared object cannot be serialised, is too large, or cannot be read. The call
    changed nothing."""


class AnswerLostError(CommitError):
    """The call committed, but its result is lost. Do not call again: read the records that it
    wrote."""

    index: int


class ClusterError(Error):
    """The node cannot continue, or cannot carry out the request."""

    code = 900


class NoQuorumError(CommitError, ClusterError):
    """Too few nodes are connected. Nothing was written; retry when more nodes are back."""

    code = 905


class OverloadedError(NoQuorumError):
    """Too many commits are queued. Nothing was written; retry after a pause."""


class StoppedError(CommitError, ClusterError):
    """The node was stopped. Its data can still be read."""

    code = 903


class NotListeningError(CommitError, ClusterError):
    """The node is not taking part in its cluster, because no thread runs its event loop."""

    code = 901


class NotFreshError(ClusterError):
    """The node could not confirm in time that its data is as fresh as ``freshness`` or ``max_age``
    requires. Nothing was read or written."""
