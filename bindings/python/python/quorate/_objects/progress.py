"""Tells whether the database may have changed, also where its index can go back.

A process that follows another one's database gets other data if that one starts again, perhaps
under the same index. Its subscribers then get a ``LaggedError``.
"""

from __future__ import annotations

import itertools
import os

from .. import _native
from .._errors import LaggedError


class Progress:
    """Stands in for the database's ``index``, with a number that never names two states."""

    def __init__(self, native: _native.Database) -> None:
        self._native = native
        self._offsets = itertools.count(0, 1 << 64)
        self._begin()

    def _begin(self) -> None:
        # No change matches: `first` stays as it is.
        self._gaps = self._native.subscribe("ZkShared", kinds=["update"], fields=["first"])
        self._bell = _native.ReadyQueue()
        self._offset, self._process = next(self._offsets), os.getpid()

    @property
    def index(self) -> int:
        if self._process != os.getpid():  # a subscription does not follow a fork
            self._begin()
        try:
            self._gaps.poll(self._bell, 0)
        except LaggedError:
            self._offset = next(self._offsets)
        return self._offset + self._native.index
