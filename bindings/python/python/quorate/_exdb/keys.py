"""Assignments that wait for a unique key. eXtremeDB checks keys at the checkpoint or the commit, so
its programs let two objects exchange theirs, one assignment after the other."""

from __future__ import annotations

import contextlib
from typing import Any

from .. import _native
from .._errors import UniqueViolation

#: With more waiting records than this, only a checkpoint or the commit tries them again. Trying
#: all of them after each assignment would take quadratic time.
_RETRIED_MAX = 64


class WaitingKeys(dict[Any, tuple[Any, dict[str, Any]]]):
    """By the handle of a record: its row, and the values that another record's key keeps out."""

    def assign(self, tx: _native.Transaction, row: Any, name: str, value: Any) -> None:
        """Writes a field now, or when its key is free."""
        try:
            tx.update(row, **{name: value})
        except UniqueViolation:
            self.setdefault(tx.handle(row), (row, {}))[1][name] = value
        else:
            if not self:
                return
            self.values_of(tx, row).pop(name, None)
        self._retry(tx)

    def values_of(self, tx: _native.Transaction, row: Any) -> dict[str, Any]:
        """The waiting values of a record."""
        return self.get(tx.handle(row), (row, {}))[1]

    def delete(self, tx: _native.Transaction, row: Any) -> None:
        """Deletes a record, which may free a key."""
        tx.delete(row)
        if self:
            self.pop(tx.handle(row), None)
            self._retry(tx)

    def delete_all(self, tx: _native.Transaction, name: str) -> None:
        """Deletes all records of a class."""
        if self:
            for handle in [it for it in map(tx.handle, tx.table(name)) if it in self]:
                del self[handle]
        tx._delete_all(name)
        self._retry(tx)

    def write(self, tx: _native.Transaction) -> None:
        """Writes all waiting values, or raises ``UniqueViolation`` and keeps them."""
        if self:
            tx.update_together(list(self.values()))
            self.clear()

    def _retry(self, tx: _native.Transaction) -> None:
        if len(self) <= _RETRIED_MAX:
            with contextlib.suppress(UniqueViolation):  # the checkpoint or the commit raises it
                self.write(tx)
