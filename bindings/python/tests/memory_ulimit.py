"""The steps of ``memory_runs.py`` in processes to which the operating system refuses memory."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

import quorate
from kit import LIMIT, until
from memory_bounds import MIB, Breach, mib
from memory_model import Batch, Table, range_as_json
from memory_process import Process
from memory_writer import Refused, Shape, Writer


class CappedWork(Writer):
    """Fills the database until ``ulimit -d`` stops it, and empties it again."""

    def run(self) -> None:
        for follower in self.site.holders[1:]:
            follower.do("hold", self.dice.choice([0, 2, 8]) * MIB)
        table = self.dice.choice([*self.tables.values()])
        shape = self.dice.choice([(0, 0), self.draw_shape(), self.draw_shape(), (1000, 0)])
        if held := self.fill_and_empty(table, shape, 0):
            self.fill_and_empty(table, shape, held // 2)

    def fill_and_empty(self, table: Table, shape: Shape, least_bytes: int) -> int:
        """The ``used_bytes`` at the limit, or 0 if a node's limit had to be lifted."""
        self.site.lead(0)
        self.process = self.site.holders[0]
        stuck = self.fill(table, shape, least_bytes)
        held = self.used_bytes
        if not stuck:
            stuck = self.dice.choice([self.refill_range, self.refill_gaps])(table, shape)
        for follower in stuck:
            self.tell(f"step write at {follower.name}, which is out of memory")
            self.check_refuses(follower, table)
        for delete in self.dice.sample([self.delete_by_scan, self.delete_by_key], 2):
            self.tell(f"step {delete.__name__}")
            delete(table)
        self.tell("step empty")
        self.empty(table)
        stuck = self.stuck_followers()
        for holder in sorted(self.site.holders, key=lambda it: it in stuck):
            self.tell(f"step commit_again at {holder.name}")
            if holder in stuck:
                holder.do("limit_data", -1)
            self.commit_again(holder, LIMIT)
        self.check_data(self.site.holders)
        return 0 if stuck else held

    def fill(self, table: Table, shape: Shape, least_bytes: int) -> list[Process]:
        """Inserts until it is refused, and gives the followers that are out of memory then."""
        self.tell(f"step fill: {table.name} with {shape}, to {mib(least_bytes)} at least")

        def is_full() -> bool:
            with suppress(Refused):
                while True:
                    self.put(table, self.new_batch(table, shape))
            return self.used_bytes >= least_bytes

        # A checkpoint keeps deleted data until it ends, and nodes report their room a little later.
        may_wait = self.site.has_checkpoints or self.site.count > 1
        try:
            until(is_full, seconds=LIMIT if may_wait else 0)
        except TimeoutError:
            raise Breach(f"bound 6: it is refused at {mib(self.used_bytes)} already") from None
        stuck = self.stuck_followers()
        names = [it.name for it in stuck]
        self.tell(f"    refused at {mib(self.used_bytes)}; out of memory: {names}")
        if len(stuck) > 1:
            raise Breach("bound 6: the leader has admitted what neither follower can hold")
        return stuck

    def refill_range(self, table: Table, shape: Shape) -> list[Process]:
        """The memory of the oldest records serves new ones."""
        self.tell("step delete a range")
        held = self.used_bytes
        while self.used_bytes > 0.8 * held:
            self.delete_many(table, next(iter(table.batches.values())))
        return self.fill(table, shape, (held + self.used_bytes) // 2)

    def refill_gaps(self, table: Table, shape: Shape) -> list[Process]:
        """Gaps take records of the same size, if they can hold the nodes of an index too. Longer
        records need other memory, which the followers must have."""
        self.tell("step delete every second record")
        held = self.used_bytes
        for batch in [*table.batches.values()]:
            self.delete_many(table, batch, 2)
        if self.dice.random() < 0.3:
            return self.fill(table, (3 * sum(shape) + 100, 0), 0)
        return self.fill(table, shape, (held + self.used_bytes) // 2 if shape[0] >= 1000 else 0)

    def delete_many(self, table: Table, batch: Batch, spares_one_in: int = 0) -> None:
        """A long series of deletes outgrows their reserve while a checkpoint keeps the old data."""

        def deletes() -> bool:
            self.delete(table, batch, spares_one_in)
            return True

        until(deletes, "a delete", despite=Breach, seconds=LIMIT * self.site.has_checkpoints)

    def delete_by_key(self, table: Table) -> None:
        batches = [*table.batches.values()]
        batch = self.dice.choice(batches)
        self.commit(None, "delete", table.name, range_as_json(batch.keys[-1:]))
        if batch.keys[:-1]:
            table.put(replace(batch, keys=batch.keys[:-1]))
        else:
            table.remove(batch)

    def stuck_followers(self) -> list[Process]:
        """Waits until each has applied the leader's commits, or says that it lacks the memory."""
        index = self.process.do("call", "statistics")["index"]

        def state(node: Process) -> str | None:
            health = node.do("call", "health")
            if health["index"] >= index:
                return "current"
            return "stuck" if any(it["kind"] == "memory" for it in health["problems"]) else None

        def is_stuck(node: Process) -> bool:
            return until(lambda: state(node), f"{node.name} to catch up") == "stuck"

        return [it for it in self.site.holders if it is not self.process and is_stuck(it)]

    def check_refuses(self, follower: Process, table: Table) -> None:
        """The leader deletes a record that the follower still has, and then the follower does."""
        batch = next(iter(table.batches.values()))
        statement = f"DELETE FROM {table.name} WHERE k = {batch.keys[-1]}"
        self.delete_by_sql(statement)
        table.put(replace(batch, keys=batch.keys[:-1]))
        insert = ["commit", False, "insert", "Sorted", [-1, 0, 1], 0, 0, 0]
        for request in (insert, ["sql", statement]):
            try:
                follower.do(*request)  # it may have found the memory since
            except quorate.SegmentFullError:
                continue
            except quorate.Error as error:
                raise Breach(f"bound 6: SegmentFullError was due, not {error!r}") from None
            if request is insert:
                self.commit(None, "delete", "Sorted", [-1, 0, 1])
