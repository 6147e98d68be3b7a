"""The random steps of ``memory_runs.py``, and the bound that applies during and after each."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace

import memory_bounds as bounds
import quorate
from kit import LIMIT
from memory_bounds import Breach, mib
from memory_model import COMMIT_BYTES, CREATE_EXTRA, Batch, Digest, Table
from memory_process import Process
from memory_sites import figures, patiently
from memory_writer import Refused, Shape, Writer


class Work(Writer):
    """Steps under the limit ``memory``."""

    def run(self) -> None:
        steps = [self.drift, self.drift, self.queue, self.thin_out, self.reload, self.crowd]
        steps += [self.forget_readers, self.forget_readers, self.back_up, self.change_schema]
        steps += [self.restart, self.reach_limit, self.give_back]
        # Only a database with an orderly past must be small after it has replayed its log.
        first = [self.give_back] if self.dice.random() < 0.3 else []
        chosen = first + self.dice.sample(steps, 5)
        if len(self.site.processes) == 1 and not self.site.is_durable and self.dice.random() < 0.4:
            chosen = [*chosen[: self.dice.randrange(4)], self.forget_readers_of_whole_loads]
        for step in chosen:
            self.step(step)
        self.check_data(self.site.processes)

    def step(self, step: Callable[[], None]) -> None:
        self.process = self.dice.choice(self.site.processes)
        self.tell(f"step {step.__name__} at {self.process.name}")
        patiently(self.process, "catch_up")
        step()
        self.check_peaks()
        self.tell(f"    peak {', '.join(mib(it.peak_bytes()) for it in self.site.holders)}")
        self.come_to_rest()
        for holder in self.site.holders:
            self.site.check_account(holder)
            self.tell(f"    {holder.name} takes {mib(holder.resident_bytes())}; {figures(holder)}")

    def come_to_rest(self) -> None:
        """Old versions may go in small steps with later commits, so this makes some."""
        self.has_readers = self.has_job = False
        for holder, limit in zip(self.site.holders, self.site.limits, strict=True):
            self.site.await_bound(holder, bounds.at_rest(limit), self.touch)
            holder.forget_peak()
        if not self.site.has_checkpoints:
            self.copied_bytes = self.used_bytes

    def touch(self) -> None:
        table, key = self.tables["Sorted"], [-1, 0, 1]
        with suppress(Refused):
            self.commit(table.record_bytes, "insert", table.name, key, 0, 0, 0)
            self.commit(None, "delete", table.name, key)

    # Steps that only commit.

    def drift(self) -> None:
        """All records of a class grow or shrink a little at a time, in any order."""
        table = self.any_table()
        self.empty(table)
        largest, factor = self.dice.randint(600, 6000), self.dice.uniform(1.1, 1.3)
        sizes = [int(largest / factor**turn) for turn in range(self.dice.randint(8, 14))]
        way = self.dice.choice(["grow", "grow", "shrink", "mixed"])
        sizes = sorted(sizes, reverse=way == "shrink")
        self.make_room(0.25)
        self.tell(f"    {table.name}: {way}, {sizes[0]} to {sizes[-1]} bytes")
        for _ in range((int(0.95 * self.room) - self.used_bytes) // COMMIT_BYTES):
            self.put(table, self.new_batch(table, (sizes[0], 0), largest))
        for size in sizes[1:]:
            for batch in self.shuffled(table):
                drawn = self.dice.choice(sizes) if way == "mixed" else size
                self.put(table, replace(batch, size=drawn, stamp=next(self.stamps)))

    def queue(self) -> None:
        """The oldest records make way for new ones, whose size drifts."""
        self.make_room(0.4)
        table, share = self.any_table(), self.dice.uniform(0.5, 0.95)
        first, last = self.dice.randint(100, 5000), self.dice.randint(100, 5000)
        count = 3 * self.room // COMMIT_BYTES
        self.tell(f"    {table.name}: {first} to {last} bytes, {share:.0%} full")
        for turn in range(count):
            while self.used_bytes > share * self.room and table.batches:
                self.delete(table, next(iter(table.batches.values())))
            self.put(table, self.new_batch(table, (first + (last - first) * turn // count, 0)))

    def thin_out(self) -> None:
        """A few records stay here and there, as in a cache, and others of a new size arrive."""
        table, one_in = self.any_table(), self.dice.choice([2, 3, 10])
        self.load(table, 0.9)
        self.tell(f"    one in {one_in} stays")
        for batch in self.shuffled(table):
            self.delete(table, batch, one_in)
        self.load(table, 0.9)

    def reload(self) -> None:
        self.make_room(0.3)
        table = self.any_table()
        for _ in range(self.dice.randint(2, 3)):
            self.begin_anew(table, self.draw_shape())
            self.load(table, self.dice.uniform(0.6, 0.95))

    def crowd(self) -> None:
        """Updates and inserts in a nearly full database, which checkpoints must not displace."""
        self.make_room(0.2)
        table = self.any_table()  # large records are written fast enough to outrun a checkpoint
        self.load(table, self.dice.uniform(0.88, 0.98), (self.dice.randint(1000, 6000), 0))
        for turn, batch in enumerate(self.shuffled(table) * 4):
            self.put(table, replace(batch, stamp=next(self.stamps)))
            if turn % 8 == 0:
                self.touch()

    def reach_limit(self) -> None:
        smallest = self.site.limits.index(min(self.site.limits))
        self.site.lead(smallest)
        table, shape = self.any_table(), self.draw_shape()
        self.tell(f"    {table.name} is filled with {shape}")
        with suppress(Refused):
            while self.site.leader() is self.site.holders[smallest]:
                self.put(table, self.new_batch(table, shape))
        table = max(self.tables.values(), key=lambda it: it.used_bytes)
        self.delete_by_scan(table)
        self.delete(table, self.shuffled(table)[0])
        self.empty(table)
        for process in self.site.processes:
            self.commit_again(process)

    # Steps with something beside the commits.

    def forget_readers(self) -> None:
        """Replaces the data again and again, and leaves a reader behind each time."""
        tables = self.dice.sample([*self.tables.values()], self.dice.randint(1, 2))
        reader = self.dice.choice(self.site.processes)
        shape, share = (int(2 ** self.dice.uniform(5, 12)), 0), self.dice.uniform(0.3, 0.95)
        empties = self.dice.random() < 0.7
        self.make_room(0.1)
        self.load_all(tables, share, shape)
        way = "emptyings" if empties else "updates"
        self.tell(f"    at {reader.name}, across {way} of {len(tables)} classes with {shape}")
        self.has_readers, self.has_shrunk = True, False
        seen: list[Digest] = []
        with suppress(Refused):
            for _ in range(min(30, int(3 * max(self.site.limits) / (share * self.room)) + 1)):
                patiently(reader, "forget_reader")
                seen.append(tables[0].digest)
                for table in tables:
                    if empties:
                        self.begin_anew(table, shape)
                    else:
                        for batch in self.shuffled(table):
                            self.put(table, replace(batch, stamp=next(self.stamps)))
                self.load_all(tables, share, shape)
        self.end_readers(reader, tables[0], seen)

    def forget_readers_of_whole_loads(self) -> None:
        """Each reload of many small records is one transaction. The allocator may keep what that
        needs, so this is the last step of a run."""
        for table in self.tables.values():
            self.empty(table)
        table, size = self.any_table(), self.dice.randint(0, 30)
        count = min(int(0.95 * self.room) // (table.record_bytes + size), 250_000)
        keys = range(self.next_key, self.next_key + count)
        self.next_key += count
        used_bytes = table.bytes_of(Batch(keys, size, 0, 0))
        self.site.slack_bytes += bounds.large_transaction_bytes(used_bytes)
        self.tell(f"    {table.name}: {count} records of {size} bytes")
        self.empty_and_put(table, Batch(keys, size, 0, next(self.stamps)))
        self.has_readers = True
        seen: list[Digest] = []
        with suppress(Refused):
            for _ in range(30):
                self.process.do("forget_reader")
                seen.append(table.digest)
                self.empty_and_put(table, Batch(keys, size, 0, next(self.stamps)))
        self.end_readers(self.process, table, seen)

    def end_readers(self, reader: Process, table: Table, seen: list[Digest]) -> None:
        """``seen`` has what the class held when each of them began."""
        for number in (0, len(seen) - 1):
            self.check_reader(reader, number, table, seen[number])
        for holder in self.site.holders:
            self.site.check_account(holder)
        self.check_peaks()
        self.tell(f"    {len(seen)} readers end")
        reader.do("end_readers")
        # An owner hears a little later that the readers of a worker have ended.
        self.commit_again(self.process, LIMIT if reader in self.site.workers else 0)

    def check_reader(self, reader: Process, number: int, table: Table, digest: Digest) -> None:
        try:
            if (found := reader.do("digest", table.name, number)) != digest:
                raise Breach(f"reader {number} finds {found} in {table.name}, not {digest}")
        except quorate.ExpiredError as error:
            if self.site.processes == [reader] and not self.has_shrunk:
                raise Breach(f"bound 2: a standalone database aborted a reader: {error}") from None

    def back_up(self) -> None:
        self.load(self.any_table(), self.dice.uniform(0.6, 0.98))
        path = self.site.folder / "backup"
        with self.job("call", "backup", str(path)):
            for _ in range(self.room // COMMIT_BYTES):
                self.rewrite_any()
        path.unlink()

    def change_schema(self) -> None:
        self.load(self.any_table(), 0.6)
        for _ in range(2):
            table = self.any_table()
            self.make_room(0.6)
            changes = [self.add_field, self.drop_index if table.added_indexes else self.add_index]
            self.dice.choice(changes)(table, self.dice.choice([0, 100]))

    def add_field(self, table: Table, commits: int = 0) -> None:
        table.added_fields += 1
        self.alter(f"ALTER TABLE {table.name} ADD COLUMN f{next(self.stamps)} INTEGER", commits)

    def add_index(self, table: Table, commits: int = 0) -> None:
        table.added_indexes.append(name := f"i{next(self.stamps)}")
        fields = ["v", "v DESC", "k DESC"][(len(table.added_indexes) - 1) % 3]
        self.alter(f"CREATE INDEX {name} ON {table.name} ({fields})", commits)

    def drop_index(self, table: Table, commits: int = 0) -> None:
        self.alter(f"DROP INDEX {table.added_indexes[-1]}", commits)
        table.added_indexes.pop()
        self.note_freeing(shrinks=True)

    def alter(self, statement: str, commits: int = 0) -> None:
        self.tell(f"    {statement}, beside {commits} commits")
        with self.job("sql", statement):
            for _ in range(commits):
                self.rewrite_any()
        for process in self.site.processes:
            patiently(process, "catch_up")

    @contextmanager
    def job(self, *request: str) -> Iterator[None]:
        """A holder does this in the background of the block."""
        self.has_job, holder = True, self.dice.choice(self.site.holders)
        patiently(holder, "catch_up")
        holder.do("start", *request)
        yield
        holder.do("finish")
        self.check_peaks()

    def restart(self) -> None:
        place = self.dice.randrange(self.site.count)
        is_killed = self.dice.random() < 0.5
        loses_disk = not self.site.is_durable or self.dice.random() < 0.3
        how = f"{'killed' if is_killed else 'closed'}{', without its data' * loses_disk}"
        self.tell(f"    process-{place} restarts: {how}")
        guess = self.guesser()[place]
        self.has_job = True  # a backup, a state transfer, or conversions in the log
        self.copied_bytes = max(self.copied_bytes, self.used_bytes)
        self.site.restart(place, is_killed, loses_disk)
        self.process = self.site.holders[place]
        if loses_disk or not self.was_scattered:
            self.site.await_given_back(self.process, guess())
        self.check_data(self.site.processes)

    def give_back(self) -> None:
        """Loads one class after the other, so that whole pages are freed when one is replaced."""
        if self.is_scattered:
            for table in self.tables.values():
                self.empty(table)
            self.alter(CREATE_EXTRA)
            self.judge_return(lambda: self.alter("DROP TABLE Extra"))
            self.is_scattered = False
        self.alter(CREATE_EXTRA)
        kept, self.tables["Extra"] = self.any_table(), Table("Extra")
        for _ in range(self.dice.choice([0, 0, 2]) - len(kept.added_indexes)):
            self.add_index(kept)
        self.load(kept, self.dice.choice([0.1, 0.45, 0.8]))
        self.load(self.tables["Extra"], 0.85)
        large = max(self.tables.values(), key=lambda it: it.used_bytes)
        way = self.dice.choice(["conversion", "restart", "drop"])
        if way == "conversion":
            self.judge_return(lambda: self.add_field(large))
        elif way == "restart":
            self.restart()
        self.judge_return(lambda: self.alter(f"DROP TABLE {self.tables.pop('Extra').name}"))

    def judge_return(self, change: Callable[[], None]) -> None:
        guesses = self.guesser()
        change()
        for holder, guess in zip(self.site.holders, guesses, strict=True):
            self.site.await_given_back(holder, guess())

    def guesser(self) -> list[Callable[[], float]]:
        """For each holder, a function that gives its ``memory_bytes`` at most after a change."""
        before = self.used_bytes

        def of(holder: Process) -> Callable[[], float]:
            known = holder.do("call", "statistics")["memory_bytes"]
            at_most = bounds.allocated_at_most
            return lambda: min(
                at_most(self.used_bytes), at_most(known + max(self.used_bytes - before, 0))
            )

        return [of(holder) for holder in self.site.holders]

    # Parts of steps.

    def any_table(self) -> Table:
        return self.dice.choice([*self.tables.values()])

    def shuffled(self, table: Table) -> list[Batch]:
        return self.dice.sample([*table.batches.values()], len(table.batches))

    def load(self, table: Table, share: float, shape: Shape | None = None) -> None:
        """Inserts until the database is that full."""
        if shape is None:
            shape = self.draw_shape()
            self.tell(f"    {table.name} is loaded with {shape} until {share:.0%} full")
        while self.used_bytes + COMMIT_BYTES <= share * self.room:
            self.put(table, self.new_batch(table, shape))

    def load_all(self, tables: list[Table], share: float, shape: Shape) -> None:
        for number, table in enumerate(tables, 1):
            self.load(table, share * number / len(tables), shape)

    def begin_anew(self, table: Table, shape: Shape) -> None:
        """Empties a class, sometimes in one transaction with its first new records."""
        if self.dice.random() < 0.5:
            self.empty(table)
        else:
            self.empty_and_put(table, self.new_batch(table, shape))

    def make_room(self, share: float) -> None:
        """Deletes the oldest records until the database is only that full."""
        for table in self.tables.values():
            while self.used_bytes > share * self.room and table.batches:
                self.delete(table, next(iter(table.batches.values())))

    def rewrite_any(self) -> None:
        tables = [*self.tables.values()]
        table = self.dice.choices(tables, [len(it.batches) for it in tables])[0]
        batch = self.dice.choice([*table.batches.values()])
        self.put(table, replace(batch, stamp=next(self.stamps)))
