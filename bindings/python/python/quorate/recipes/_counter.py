"""A number in one znode, changed by compare-and-set."""

from __future__ import annotations

import random
import time
from contextlib import suppress
from typing import Any, Self

from .._errors import ParameterError
from ..zookeeper import (
    BadVersionError,
    NoNodeError,
    SessionBase,
    WriteInDoubtError,
    ZnodeStat,
)
from ._names import normal
from ._waits import look_after, repeat_in_doubt

#: The longest pause after a lost race grows by the first figure each time, up to the second.
_BACKOFF_SECONDS = 0.0005
_BACKOFF_SECONDS_MAX = 0.02

_CURATOR_BYTES = 4


class Counter:
    """A shared number of the type of ``default``, changed by ``+=``, ``-=`` or ``add``.

    The znode holds the number as text, or with ``support_curator`` in the four bytes of Curator's
    ``SharedCount``. No change is counted twice: if the answer to a change is lost and the znode
    does not prove that it failed, ``WriteInDoubtError`` is raised.

    The value stays when the session expires, and calls then raise ``SessionExpiredError``.
    """

    def __init__(
        self, session: SessionBase, path: str, default: Any = 0, support_curator: bool = False
    ) -> None:
        if support_curator and not isinstance(default, int):
            raise TypeError("default must be an int with support_curator")
        self.client = session
        self.path = normal(path)
        self.default = default
        self.default_type = type(default)
        self.support_curator = support_curator
        #: The values before and after this object's last change.
        self.pre_value: Any = None
        self.post_value: Any = None

    @property
    def value(self) -> Any:
        """The value as the session's node knows it. ``session.sync()`` brings that up to date."""
        try:
            return self._decode(self.client.get(self.path)[0])
        except NoNodeError:
            return self.default

    def add(self, amount: Any) -> Any:
        """Adds ``amount`` and returns the new value. Threads may share the object."""
        if not isinstance(amount, self.default_type):
            raise TypeError(
                f"the amount must be {self.default_type.__name__}, not {type(amount).__name__}"
            )
        pause = 0.0
        while True:
            data, stat = self._read()
            before = self._decode(data)
            after = before + amount
            if self._replace(stat, self._encode(after)):
                self.pre_value, self.post_value = before, after
                return after
            time.sleep(random.uniform(0, pause))
            pause = min(pause + _BACKOFF_SECONDS, _BACKOFF_SECONDS_MAX)

    def __add__(self, amount: Any) -> Self:
        self.add(amount)
        return self

    def __sub__(self, amount: Any) -> Self:
        self.add(-amount)
        return self

    def _read(self) -> tuple[bytes | None, ZnodeStat]:
        while True:
            with suppress(NoNodeError):
                return self.client.get(self.path)
            repeat_in_doubt(lambda: self.client.ensure_path(self.path))

    def _replace(self, old: ZnodeStat, data: bytes) -> bool:
        """False only if the write is known not to have happened."""
        session = self.client._present()
        try:
            session.set(self.path, data, old.version)
            return True
        except (BadVersionError, NoNodeError):
            return False
        except WriteInDoubtError as doubt:
            with suppress(NoNodeError):
                found, new = look_after(doubt, session, lambda: session.get(self.path))
                changes = (new.version - old.version) % 2**32
                # An equal value proves nothing: another client may have added the same amount.
                if new.czxid == old.czxid and (changes == 0 or (changes == 1 and found != data)):
                    return False
            raise

    def _decode(self, data: bytes | None) -> Any:
        if not data:
            return self.default
        if not self.support_curator:
            with suppress(ValueError):
                return self.default_type(data.decode("ascii"))
        elif len(data) == _CURATOR_BYTES:
            return int.from_bytes(data, signed=True)
        raise ParameterError(
            f"nothing was changed: {self.path!r} holds {data[:40]!r}, which is not a valid value "
            "for this counter. Use the same default and support_curator in all clients"
        )

    def _encode(self, value: Any) -> bytes:
        if not self.support_curator:
            return repr(value).encode("ascii")
        try:
            return int(value).to_bytes(_CURATOR_BYTES, signed=True)
        except OverflowError:
            raise ParameterError(
                f"nothing was changed: {value} does not fit in Curator's 32-bit counter"
            ) from None
