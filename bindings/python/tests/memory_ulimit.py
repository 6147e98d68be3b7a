"""The steps of ``memory_runs.py`` in processes to which the operating system refuses memory."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

import quorate
from kit import LIMIT, until
from memory_bounds import MIB, Breach, mib
from memory_model import Table, range_as_json
from memory_process import Process
from memory_writer import Refused, Shape, Writer


class CappedWork(Writer):
    """Fills the database until ``ulimit -d`` stops it, and empties it again."""

    def run(self) -> None:
        for follower in self.site.holders[1:]:
            follower.do("hold", self.dice.choice([0, 2, 8]) * MIB)
        table = self.dice.choice([*self.tables.values()])
        shape = self.dice.choice([(0, 0), self.draw_shape(), self.draw_shape(), (1000, 0)])
        held = self.fill_and_empty(table, shape)
        if held and 0 < (again := self.fill_and_empty(table, shape)) < held / 2:
            raise Breach(f"bound 6: it held {mib(held)}, but after an emptying only {mib(again)}")

    def fill_and_empty(self, table: Table, shape: Shape) -> int:
        """The ``used_bytes`` at the limit, or 0 if a node's limit had to be lifted."""
        self.site.lead(0)
        self.process = self.site.holders[0]
        self.tell(f"step fill: {table.name} with {shape}")
        with suppress(Refused):
            while True:
                self.put(table, self.new_batch(table, shape))
        held, stuck = self.used_bytes, self.stuck_followers()
        self.tell(f"    refused at {mib(held)}; out of memory: {[it.name for it in stuck]}")
        if len(stuck) > 1:
            raise Breach("bound 6: the leader has admitted what neither follower can hold")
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
