"""The exceptions of PEP 249, and which of them each error of ``quorate`` becomes."""

from __future__ import annotations

from collections.abc import Callable
from functools import wraps
from typing import NoReturn, ParamSpec, TypeVar

from .. import _errors

P = ParamSpec("P")
T = TypeVar("T")


class Warning(Exception):
    """Required by PEP 249, but never raised."""


class Error(_errors.Error):
    """The base class of this module's errors. ``__cause__`` is the underlying ``quorate`` error."""


class InterfaceError(Error):
    """The connection, cursor or database is closed, or belongs to another thread or process."""


class DatabaseError(Error):
    """The database refused the statement or the commit."""


class DataError(DatabaseError):
    """A value does not fit its column, or an expression cannot be evaluated."""


class OperationalError(DatabaseError):
    """The statement is valid, but the database could not open, commit or answer now."""


class IntegrityError(DatabaseError):
    """A unique key, ``NOT NULL`` or a reference would be violated."""


class InternalError(DatabaseError):
    """A defect of the library."""


class ProgrammingError(DatabaseError):
    """The statement or its parameters are wrong."""


class NotSupportedError(DatabaseError):
    """Quorate does not offer this."""


class ConflictError(OperationalError, _errors.ConflictError):
    """Another transaction committed first. Nothing was written; run the transaction again."""


class NoQuorumError(OperationalError, _errors.NoQuorumError):
    """Too few nodes are connected. Nothing was written."""


class InDoubtError(OperationalError, _errors.InDoubtError):
    """The outcome of the commit is not known yet: check ``Database.outcome``."""


class UniqueViolation(IntegrityError, _errors.UniqueViolation):
    """Another record has this key."""


class ForkedError(InterfaceError, _errors.ForkedError):
    """The connection belongs to the process that forked this one."""


#: The first entry that fits counts.
_BECOMES: list[tuple[tuple[type[_errors.Error], ...], type[Error]]] = [
    ((_errors.ConflictError,), ConflictError),
    ((_errors.NoQuorumError,), NoQuorumError),
    ((_errors.InDoubtError,), InDoubtError),
    ((_errors.UniqueViolation,), UniqueViolation),
    ((_errors.ForkedError,), ForkedError),
    ((_errors.ConstraintError, _errors.GoneError), IntegrityError),
    ((_errors.FieldError,), DataError),
    ((_errors.SqlRefusedError,), NotSupportedError),
    ((_errors.UsageError, _errors.ParameterError, _errors.SchemaError), ProgrammingError),
    ((_errors.ClosedError, _errors.ThreadError), InterfaceError),
]


def translate(error: BaseException) -> NoReturn:
    """Raises an error of ``quorate`` as this module's, with the attributes of the original."""
    if isinstance(error, Error) or not isinstance(error, _errors.Error):
        raise error
    other = InternalError if type(error) is _errors.Error else OperationalError
    kind = next((new for old, new in _BECOMES if isinstance(error, old)), other)
    made = kind(str(error))
    vars(made).update(vars(error), retryable=error.retryable, code=error.code)
    raise made from error


def translated(call: Callable[P, T]) -> Callable[P, T]:
    """Lets a function raise this module's exceptions."""

    @wraps(call)
    def translating(*args: P.args, **named: P.kwargs) -> T:
        try:
            return call(*args, **named)
        except _errors.Error as error:
            translate(error)

    return translating
