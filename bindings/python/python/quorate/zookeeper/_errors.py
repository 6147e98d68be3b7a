"""The exceptions of znodes and sessions, under kazoo's names where it has them."""

from __future__ import annotations

from .._errors import Error, LaggedError


class ZookeeperError(Error):
    """An operation on the znode tree failed. Except after ``WriteInDoubtError``, nothing was
    changed.

    ``code`` is the error code in ZooKeeper's protocol.
    """

    #: The znode that the operation named.
    path: str | None = None
    #: The position of the refused operation in ``Session.transaction``, from 0.
    index: int | None = None


class ConnectionLoss(ZookeeperError):
    """The cluster was not reached within the request limit. The operation can be repeated."""

    code = -4


class MarshallingError(ZookeeperError):
    """The reply is too large."""

    code = -5


class UnimplementedError(ZookeeperError):
    """The operation is unknown to the server, or switched off."""

    code = -6


class BadArgumentsError(ZookeeperError):
    """The path or another argument is not valid."""

    code = -8


class NoNodeError(ZookeeperError):
    """The znode or its parent does not exist."""

    code = -101


class NoAuthError(ZookeeperError):
    """The ACL does not permit the operation."""

    code = -102


class BadVersionError(ZookeeperError):
    """The znode has another version."""

    code = -103


class NoChildrenForEphemeralsError(ZookeeperError):
    """An ephemeral znode cannot have children."""

    code = -108


class NodeExistsError(ZookeeperError):
    """The znode exists already."""

    code = -110


class NotEmptyError(ZookeeperError):
    """The znode has children."""

    code = -111


class SessionExpiredError(ZookeeperError):
    """The session has expired or is closed. Open a new one."""

    code = -112


class InvalidACLError(ZookeeperError):
    """The ACL is empty, too long or has an invalid entry."""

    code = -114


class AuthFailedError(ZookeeperError):
    """The credentials were not accepted."""

    code = -115


class NoWatcherError(ZookeeperError):
    """The watch is closed."""

    code = -121


class AuthRequiredError(ZookeeperError):
    """The server requires ``auth_data`` or a certificate."""

    code = -124


class QuotaExceededError(ZookeeperError):
    """A quota, a limit of the session or the memory is used up."""

    code = -125


class WriteInDoubtError(ZookeeperError):
    """A write has no answer. After ``sync()``, reads show whether it was done."""


class FencedError(ZookeeperError):
    """The lock behind a fencing token is lost."""

    token: int


class LockTimeout(ZookeeperError):
    """A lock or lease was not acquired in time. The contender has withdrawn its request."""


class CancelledError(ZookeeperError):
    """``cancel`` has ended the wait for a lock or lease. The contender has withdrawn its
    request."""


class TooOldError(ZookeeperError):
    """The journal no longer has all changes after ``zxid``. Read the subtree again."""

    zxid: int


class WatchLaggedError(ZookeeperError, LaggedError):
    """A watch has ended because its queue was full. Watch again with ``since=error.zxid``."""

    zxid: int


#: For the native half.
BY_CODE = {kind.code: kind for kind in ZookeeperError.__subclasses__() if kind.code}
