"""The commits of ``memory_runs.py``. Each goes to the database and the model, and is judged."""

from __future__ import annotations

import itertools
from dataclasses import replace
from typing import Any

import memory_bounds as bounds
import quorate
from kit import until
from memory_bounds import Bound, Breach
from memory_model import COMMIT_BYTES, Batch, Table, range_as_json
from memory_process import Process
from memory_sites import Nodes, Site, figures, patiently

#: The size of the smallest body in a batch, and how much larger the others may be.
Shape = tuple[int, int]


class Refused(Exception):
    """A commit was refused, as the bounds allow."""


class Writer:
    """Commits to the database and to the model, and judges each refusal and the memory."""

    def __init__(self, site: Site) -> None:
        self.site, self.dice, self.tell = site, site.dice, site.tell
        self.tables = {name: Table(name) for name in ("Hashed", "Sorted")}
        self.process = site.holders[0]
        #: What the smallest holder admits.
        self.room = min(it.do("call", "statistics")["allowed_bytes"] for it in site.holders)
        self.next_key, self.stamps = 0, itertools.count()
        self.has_readers = self.has_job = self.has_shrunk = False
        #: The most ``used_bytes`` of which background work may still hold a copy.
        self.copied_bytes = 0
        #: Whether records may lie among freed ones, now or when the log is replayed.
        self.is_scattered = self.was_scattered = False

    @property
    def used_bytes(self) -> int:
        return sum(table.used_bytes for table in self.tables.values())

    def bound(self, limit_bytes: int) -> Bound:
        bound = (bounds.with_readers if self.has_readers else bounds.at_rest)(limit_bytes)
        for is_copying in (self.has_job, self.site.has_checkpoints):
            bound = bound.with_copy(self.copied_bytes) if is_copying else bound
        return bound

    def new_batch(self, table: Table, shape: Shape, later_size: int = 0) -> Batch:
        """It still fits into one commit when its bodies have grown to ``later_size``."""
        count = COMMIT_BYTES // (table.record_bytes + max(sum(shape), later_size))
        keys = range(self.next_key, self.next_key + count)
        self.next_key += count
        return Batch(keys, *shape, next(self.stamps))

    def put(self, table: Table, batch: Batch) -> None:
        old = table.batches.get(batch.keys.start)
        size = table.bytes_of(batch)
        self.commit(size, "update" if old else "insert", table.name, *batch.as_json())
        if old:
            self.note_freeing(shrinks=size < table.bytes_of(old))
        table.put(batch)
        self.check_peaks()

    def delete(self, table: Table, batch: Batch, spares_one_in: int = 0) -> None:
        step = spares_one_in
        parts = [batch.keys[first::step] for first in range(1, step)] if step else [batch.keys]
        self.commit(None, "delete", table.name, *map(range_as_json, parts))
        self.note_freeing(shrinks=True)
        if step:
            table.put(replace(batch, keys=batch.keys[::step]))
        else:
            table.remove(batch)
        self.check_peaks()

    def empty(self, table: Table) -> None:
        self.delete_by_sql(f"DELETE FROM {table.name}")
        table.clear()
        self.check_peaks()

    def empty_and_put(self, table: Table, batch: Batch) -> None:
        self.commit(table.bytes_of(batch), "reload", table.name, *batch.as_json())
        self.note_freeing(shrinks=True)
        table.clear()
        table.put(batch)
        self.check_peaks()

    def delete_by_scan(self, table: Table) -> None:
        """Deletes up to ten records, which the statement has to look for among all."""
        batch = self.dice.choice([*table.batches.values()])
        kept, gone = batch.keys[:-10], batch.keys[-10:]
        self.delete_by_sql(f"DELETE FROM {table.name} WHERE k + 0 BETWEEN {gone[0]} AND {gone[-1]}")
        if kept:
            table.put(replace(batch, keys=kept))
        else:
            table.remove(batch)

    def delete_by_sql(self, statement: str) -> None:
        try:
            patiently(self.process, "sql", statement)
        except quorate.Error as error:
            raise Breach(f"bound 6: {statement} failed: {error!r}") from None
        self.note_freeing(shrinks=True)

    def note_freeing(self, shrinks: bool) -> None:
        self.is_scattered = self.was_scattered = True
        self.has_shrunk |= shrinks

    def commit(self, size_bytes: int | None, *request: Any) -> None:
        """``size_bytes`` is None for a delete. A follower that fell behind would need a state
        transfer, so the commit waits for all nodes, unless one may be out of memory."""
        try:
            patiently(self.process, "commit", not self.site.is_capped, *request)
        except quorate.NotEverywhereError:
            pass
        except quorate.SegmentFullError as error:
            self.judge_refusal(size_bytes, error)
            raise Refused(error) from None
        except (quorate.InDoubtError, TimeoutError) as error:
            cause = error.__cause__ or error
            raise Breach(f"bound 6: a commit was neither made nor refused: {cause!r}") from None

    def judge_refusal(self, size_bytes: int | None, error: quorate.Error) -> None:
        if size_bytes is None:
            if self.has_readers and not isinstance(self.site, Nodes):
                return
            raise Breach(f"bound 6: a small delete was refused: {error}")
        if self.site.is_capped or self.has_readers and not isinstance(self.site, Nodes):
            return
        leader = self.site.leader()
        sizes = leader.do("call", "statistics")
        if sizes["used_bytes"] + size_bytes <= min(sizes["allowed_bytes"], self.room):
            name = "bound 2: a node must abort its readers" if self.has_readers else "bound 5"
            what = f"a commit of {size_bytes} bytes was refused; {figures(leader)}"
            raise Breach(f"{name}: {what}; {error}")

    def check_peaks(self) -> None:
        self.copied_bytes = max(self.copied_bytes, self.used_bytes)
        self.site.check_peaks(self.bound)

    def check_data(self, processes: list[Process]) -> None:
        for process, table in itertools.product(processes, self.tables.values()):
            if (found := patiently(process, "digest", table.name)) != table.digest:
                raise Breach(f"{table.name} is {found} at {process.name}, not {table.digest}")

    def commit_again(self, process: Process, seconds: float = 0) -> None:
        """Inserts and deletes a record there. It may be refused for so many seconds."""
        self.process, table = process, self.tables["Sorted"]
        batch = self.new_batch(table, (8, 0))
        batch = replace(batch, keys=batch.keys[:1])

        def inserts() -> bool:
            patiently(process, "catch_up")
            self.put(table, batch)
            return True

        try:
            until(inserts, despite=Refused, seconds=seconds)
        except TimeoutError as late:
            raise Breach(f"{process.name} does not commit again: {late.__cause__}") from None
        self.delete(table, batch)

    def draw_shape(self) -> Shape:
        size = int(2 ** self.dice.uniform(2, 12.5))
        return size, self.dice.choice([0, 0, size // 4, min(8 * size, 2000)])
