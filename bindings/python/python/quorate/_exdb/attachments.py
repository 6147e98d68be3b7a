"""The databases of other processes that this one is attached to. All connections to a name share
one attachment, which the last of them closes."""

from __future__ import annotations

import contextlib
import sys
import threading
import weakref

from .. import _forks, _logs, _native
from .._errors import BusyError, ClosedError, ForkedError, OpenError
from .waits import WriteLock

#: The owner limits the connections, and can serve no more than these.
_CONNECTIONS_MAX = 4096

_by_name: weakref.WeakValueDictionary[str, Attachment] = weakref.WeakValueDictionary()
#: Guards ``_by_name`` and each attachment's users. It is never held during a wait.
_lock = threading.RLock()


def _forget() -> None:
    global _lock
    _lock = threading.RLock()
    _by_name.clear()


_forks.on_fork(_forget)


class Attachment:
    """The owner's memory, mapped into this process."""

    def __init__(self, name: str) -> None:
        self.name, self.native, self.write_lock = name, _attach(name), WriteLock()
        self.owner_slots = _native.OwnerSlots(self.native)
        self.users = weakref.WeakSet[object]()
        #: For an owner that is no program for eXtremeDB, and so gives no slots.
        self.own_slots = _native.SlotTable(sys.maxsize, False)

    def retire(self) -> None:
        """Makes later connections attach anew."""
        with _lock:
            if _by_name.get(self.name) is self:
                del _by_name[self.name]

    def leave(self, user: object) -> None:
        _forks.notice()
        with _lock:
            self.users.discard(user)
            if self.users:
                return
            self.retire()
        # An interrupted call may still use it. It then ends when it is collected.
        with contextlib.suppress(BusyError, ForkedError):
            self.native.close()


def join(name: str, user: object) -> tuple[Attachment, _native.Slot, str]:
    """The attachment, a slot for one connection, and the schema. ``user`` must ``leave``."""
    _forks.notice()
    made = None
    while True:
        with _lock:
            found = _by_name.get(name) if made is None else _by_name.setdefault(name, made)
            if found is not None:
                found.users.add(user)
        if found is None:
            made = Attachment(name)
            continue
        try:
            slot, schema = found.owner_slots.take(found.native)
        except BaseException as error:
            found.leave(user)
            if not isinstance(error, ClosedError) or error.__cause__ is None:
                raise
            found.retire()  # its owner is gone, and the name may have a new one
            if made is not None:
                raise
        else:
            return found, slot or found.own_slots.take(), schema


def _attach(name: str) -> _native.Database:
    _logs.forward()
    options = {"max_connections": _CONNECTIONS_MAX}
    try:
        # As in the owner, only a cluster limits the time of a transaction.
        native = _native.Database.attach(name, {**options, "transaction_limit_ms": 0})
        status = native.guest_status()
        if status is None or status["node_id"] is None:
            return native
        native.close()
        return _native.Database.attach(name, options)
    except OpenError as error:
        if getattr(error, "_cause", None) == "no owner":
            text = f"{name!r} is not open in this process, and no other process shares it: {error}"
        else:
            text = f"cannot connect to {name!r}: {error}"
        raise ClosedError(text) from None
