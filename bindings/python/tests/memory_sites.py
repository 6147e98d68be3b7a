"""The databases of ``memory_runs.py``: how their processes start, restart and are watched."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from random import Random
from typing import Any

import memory_bounds as bounds
import quorate
from kit import LIMIT, free_addresses, in_parallel, until
from memory_bounds import MIB, Bound, Breach, mib
from memory_process import Process

#: The errors after which nothing was written, and which a busy machine can cause.
PASSING = (quorate.ConflictError, quorate.NoQuorumError, quorate.NotFreshError)

#: The memory limit of a process that ``ulimit -d`` is to stop first.
FAR_LIMIT_BYTES = 1024 * MIB

#: ``checkpoint_bytes`` that no run reaches.
NEVER_BYTES = 1 << 40


class Site(ExitStack[None]):
    """A standalone database. The ``holders`` have a copy of the data each, the workers have not."""

    count = 1

    def __init__(self, dice: Random, folder: Path, tell: Callable[[str], None], kind: str) -> None:
        super().__init__()
        self.dice, self.folder, self.tell = dice, folder, tell
        self.is_shared, self.is_capped = "shared" in kind, "ulimit" in kind
        self.is_durable = "durable" in kind or (kind != "in memory" and dice.random() < 0.5)
        self.has_checkpoints = self.is_durable and (kind == "durable" or dice.random() < 0.5)
        self.checkpoint_bytes = dice.choice([4, 16]) * MIB if self.has_checkpoints else NEVER_BYTES
        self.limits = [dice.choice([32, 32, 40, 48, 64, 96]) * MIB for _ in range(self.count)]
        self.caps: list[int | None] = [None] * self.count
        if self.is_capped:
            self.limits, self.caps = [FAR_LIMIT_BYTES] * self.count, [*self.draw_caps()]
        self.slack_bytes = bounds.slack_bytes(is_node=self.count > 1)
        self.holders: list[Process] = []
        self.workers: list[Process] = []

    def __str__(self) -> str:
        told = [f"memory {', '.join(map(mib, self.limits))}"]
        if self.is_capped:
            told.append(f"ulimit -d leaves {', '.join(mib(it or 0) for it in self.caps)}")
        if self.has_checkpoints:
            told.append(f"a checkpoint every {mib(self.checkpoint_bytes)}")
        elif self.is_durable:
            told.append("durable without checkpoints")
        return "; ".join(told)

    @property
    def processes(self) -> list[Process]:
        return [*self.holders, *self.workers]

    def draw_caps(self) -> list[int]:
        return [self.dice.randint(56, 96) * MIB]

    def begin(self) -> None:
        self.holders = in_parallel(self.start, range(self.count))
        self.start_workers()
        for holder in self.holders:
            holder.do("sql", "SELECT count(*) FROM Sorted")
            holder.empty_bytes = holder.resident_bytes()

    def options(self, place: int) -> dict[str, Any]:
        options: dict[str, Any] = dict(memory=self.limits[place], shared=self.is_shared)
        options.update(history_bytes=bounds.HISTORY_BYTES, transaction_limit_ms=0)
        if self.is_durable:
            options.update(folder=str(self.folder / f"data-{place}"), durability="1s")
            options.update(checkpoint_bytes=self.checkpoint_bytes)
        return options

    def start(self, place: int, backup: str | None = None) -> Process:
        process = self.enter_context(Process(f"process-{place}", self.folder, self.caps[place]))
        process.do("open", self.options(place), backup)
        return process

    def start_workers(self) -> None:
        for place in range(2 * self.is_shared):
            worker = self.enter_context(Process(f"worker-{place}", self.folder))
            worker.do("attach", dict(wait=LIMIT, timeout=LIMIT, transaction_limit_ms=0))
            worker.do("sql", "SELECT count(*) FROM Sorted")
            worker.empty_bytes = worker.private_bytes()
            self.workers.append(worker)

    def stop(self, process: Process, is_killed: bool) -> None:
        if not is_killed:
            process.do("call", "close")
        process.kill()
        process.wait()

    def restart(self, place: int, is_killed: bool, loses_disk: bool) -> None:
        """Without its disk, the data comes from a backup."""
        backup = None
        if loses_disk:
            backup = str(self.folder / "backup")
            self.holders[place].do("call", "backup", backup)
        while self.workers:
            self.stop(self.workers.pop(), is_killed)
        self.replace(place, is_killed, loses_disk, backup)
        self.start_workers()
        (self.folder / "backup").unlink(missing_ok=True)

    def replace(self, place: int, is_killed: bool, loses_disk: bool, backup: str | None) -> None:
        old = self.holders[place]
        self.stop(old, is_killed)
        if loses_disk and self.is_durable:
            shutil.rmtree(self.folder / f"data-{place}")
        self.holders[place] = self.start(place, backup)
        self.holders[place].empty_bytes = old.empty_bytes

    def leader(self) -> Process:
        return self.holders[0]

    def lead(self, place: int) -> None:
        """Makes that holder the one that admits commits."""

    def allows(self, bound: Bound, taken_bytes: int) -> bool:
        return taken_bytes <= bound.size_bytes + self.slack_bytes

    def check(self, bound: Bound, holder: Process, taken_bytes: int) -> None:
        if not self.allows(bound, taken_bytes):
            allowed = f"{bound} and a slack of {mib(self.slack_bytes)}"
            raise Breach(f"{allowed}, but {holder.name} takes {mib(taken_bytes)}")

    def untrimmed(self, bound: Bound) -> Bound:
        return bound.with_unsynced_log() if self.is_durable else bound

    def check_peaks(self, bound_of: Callable[[int], Bound]) -> None:
        for holder, limit in zip(self.holders, self.limits, strict=True):
            try:
                self.check(self.untrimmed(bound_of(limit)), holder, holder.peak_bytes())
            except Breach as breach:
                raise Breach(f"{breach} at its peak; {figures(holder)}") from None
        for worker in self.workers:
            if (taken := worker.private_bytes()) > self.slack_bytes:
                raise Breach(f"{worker.name} holds no data, but takes {mib(taken)} of its own")

    def await_bound(self, holder: Process, bound: Bound, meanwhile: Callable[[], object]) -> None:
        bound = self.untrimmed(bound)

        def holds() -> bool:
            if not self.allows(bound, taken := holder.resident_bytes()):
                meanwhile()
            self.check(bound, holder, taken)
            return True

        eventually(holds, holder)

    def await_given_back(self, holder: Process, guess_bytes: float) -> None:
        """``guess_bytes`` is no less than ``memory_bytes``. Asking for that would free memory, so
        the database stays idle until it has come down to the guess."""

        def holds() -> bool:
            taken = holder.trimmed_bytes()
            sizes = holder.do("call", "statistics")
            # `memory_bytes` would also excuse an old copy that nobody has freed.
            at_most = bounds.allocated_at_most(sizes["used_bytes"])
            self.check(bounds.given_back(min(sizes["memory_bytes"], at_most)), holder, taken)
            return True

        guess = bounds.given_back(guess_bytes)
        try:
            until(lambda: self.allows(guess, holder.trimmed_bytes()), seconds=SETTLE_SECONDS)
        except TimeoutError:
            holds()
        eventually(holds, holder)

    def check_account(self, holder: Process) -> None:
        """The two figures are of different moments, so they need only agree once it is quiet."""

        def agrees() -> bool:
            taken = holder.trimmed_bytes()
            counted = holder.do("call", "statistics").get("resident_bytes", taken)
            if abs(taken - counted) > self.slack_bytes:
                both = f"{holder.name} takes {mib(taken)}, and counts {mib(counted)}"
                raise Breach(f"bound 7 allows a difference of {mib(self.slack_bytes)}, but {both}")
            return True

        eventually(agrees, holder)


class Nodes(Site):
    count = 3

    def draw_caps(self) -> list[int]:
        """Node 0 will lead. All are alike, or one or both of its followers are smaller."""
        small = self.dice.randint(72, 96) * MIB
        large = small + self.dice.randint(32, 48) * MIB
        return self.dice.choice([[small] * 3, [large, small, small], [large, large, small]])

    def begin(self) -> None:
        self.addresses = free_addresses(self.count)
        super().begin()

    def options(self, place: int) -> dict[str, Any]:
        cluster: dict[str, Any] = dict(node_id=place, nodes=self.addresses, secret=SECRET)
        cluster.update(election_timeout_ms=2000, commit_limit_ms=LIMIT * 1000)
        cluster.update(log_keep_bytes=bounds.LOG_KEEP_BYTES)
        return {**super().options(place), "cluster": cluster}

    def restart(self, place: int, is_killed: bool, loses_disk: bool) -> None:
        """Without its disk, the data comes by a state transfer."""
        self.replace(place, is_killed, loses_disk, None)
        until(self.is_whole, "all nodes to be ready")

    def is_whole(self) -> bool:
        return all(node.do("call", "status")["can_lose"] == 1 for node in self.holders)

    def leader(self) -> Process:
        def leaders() -> list[Process]:
            return [it for it in self.holders if it.do("call", "health")["role"] == "leader"]

        return until(leaders, "a leader")[0]

    def lead(self, place: int) -> None:
        def leads() -> bool:
            if (leader := self.leader()) is not self.holders[place]:
                leader.do("call", "transfer_leadership", place)
            return leader is self.holders[place]

        until(leads, f"node {place} to lead", despite=(quorate.ClusterError, quorate.UsageError))


def eventually(holds: Callable[[], bool], holder: Process) -> None:
    """Waits until ``holds`` raises no ``Breach`` any more."""
    try:
        until(holds, despite=Breach, seconds=SETTLE_SECONDS)
    except TimeoutError as late:
        raise Breach(f"{late.__cause__} after {SETTLE_SECONDS} s; {figures(holder)}") from None


def patiently(process: Process, method: str, *arguments: Any) -> Any:
    """As ``Process.do``, through elections and conflicts with a schema change."""
    what = f"{method} at {process.name}"
    return until(lambda: [process.do(method, *arguments)], what, despite=PASSING, seconds=LIMIT)[0]


def figures(holder: Process) -> str:
    with suppress(quorate.Error, Breach):
        sizes = holder.do("call", "statistics").items()
        return ", ".join(f"{name} {mib(size)}" for name, size in sizes if name.endswith("_bytes"))
    return "no statistics"


SECRET = "the secret of all nodes"

#: How long memory may take to come down. It takes a few seconds on an idle machine.
SETTLE_SECONDS = LIMIT
