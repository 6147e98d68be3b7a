"""Deploys random sequences of versions, and compares what each process reads with a model.

    python tests/deployments.py 2000        so many sequences, from a random seed on
    python tests/deployments.py --seed 17   one sequence, with its steps

The old and the new version run side by side, restart at random, and write throughout. They are the
workers and guests of a served node, the workers of a standalone database, the nodes of a cluster,
or take turns at one data directory.
"""

from __future__ import annotations

import argparse
import logging
import multiprocessing
import os
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random
from typing import Any

import pytest
import quorate
from deployment_model import Model, Process
from deployment_versions import APPLY_FIRST, Program, first_version, next_version
from kit import LIMIT, Child, free_addresses, in_parallel, started

#: The bugs of ``schema/src/planted.rs``.
PLANTED = [
    "DropBeforeDeclarations",
    "WasIgnoresLaterNames",
    "ReusedNameMeansNewest",
    "FormerNamesAreForgotten",
    "FitNeedsEqualTypes",
    "DroppedFieldsStayRequired",
]

SECRET = "the secret of all nodes"


class Site(ExitStack[None]):
    """A database, and the processes of its application."""

    #: The data keeps the new names, so a version may leave ``__was__`` out.
    knows_names = True
    count = 3

    def __init__(self, dice: Random, folder: Path, steps: list[str]) -> None:
        super().__init__()
        self.dice, self.folder, self.steps = dice, folder, steps
        self.processes: dict[int, Process] = {}
        self.keeps_past = not self.knows_names or dice.random() < 0.4
        self.old = self.new = first_version(dice, self.keeps_past)
        self.model = Model(dice, self.new.version)
        #: The fields and members that may be gone by now.
        self.lost: set[int] = set()

    def run(self) -> None:
        self.steps.append(self.new.schema.text)
        self.begin()
        for _ in range(self.dice.randint(4, 8)):
            self.work()
            is_applied = isinstance(self, Applied)
            self.old, self.new = self.new, next_version(self.dice, self.new.version, is_applied)
            self.steps.append(f"{self.new.version.changes}:\n{self.new.schema.text}")
            self.prepare_records()
            self.deploy()

    @contextmanager
    def closing(self) -> Iterator[None]:
        """The processes end before their owner."""
        try:
            yield
        finally:
            while self.processes:
                self.processes.popitem()[1].db.close()

    def begin(self) -> None:
        for place in range(self.count):
            self.restart(place, self.new)

    def deploy(self) -> None:
        raise NotImplementedError

    def open(self, place: int, program: Program) -> quorate.Database:
        raise NotImplementedError

    def restart(self, place: int, program: Program) -> None:
        self.steps.append(f"process {place} starts the {'new' if program is self.new else 'old'}")
        if place in self.processes:
            self.processes.pop(place).db.close()
        self.processes[place] = Process(self.open(place, program), program)

    def any_process(self) -> Process:
        return self.dice.choice([*self.processes.values()])

    def work(self) -> None:
        for process in self.processes.values():
            self.model.write(process)
        for process in self.processes.values():
            self.model.check(process, self.lost)

    def roll(self) -> None:
        """Restarts all as the new version, with some steps back."""
        while old := [at for at, it in self.processes.items() if it.program is self.old]:
            if self.dice.random() < 0.3:
                self.restart(self.dice.choice([*self.processes]), self.old)
            else:
                self.restart(self.dice.choice(old), self.new)
            self.work()

    def prepare_records(self) -> None:
        """Gives the records what the change needs, as its author would."""
        for number, declared in self.new.version.fields.items():
            before = self.old.version.fields.get(number)
            needs_keys = before and declared.index == "unique" != before.index
            needs_values = before and before.is_nullable > declared.is_nullable
            if needs_keys or needs_values and self.dice.random() < 0.7:
                for key in self.model.records:
                    self.model.update(self.any_process(), key, number, may_lack=False)


class Applied(Site):
    """Workers and guests, whose database is changed by ``apply``."""

    def begin(self) -> None:
        self.stop_owner = self.start_owner()
        with self.open(0, None) as db:
            db.apply_schema(self.new.schema)
        super().begin()

    def start_owner(self) -> Callable[[], object]:
        """Returns the function that stops it."""
        empty = "declare database app;"
        owner = quorate.open("app", empty, folder=self.folder / "data", shared=self.folder.name)
        self.callback(owner.close)
        return owner.close

    def open(self, place: int, program: Program | None) -> quorate.Database:
        schema = program.schema if program else None
        return quorate.attach(self.folder.name, schema, wait=LIMIT, timeout=LIMIT)

    def deploy(self) -> None:
        order = self.dice.choice(self.new.version.orders)
        self.steps.append(order)
        if order == APPLY_FIRST:
            self.apply()
            self.roll()
        else:
            self.roll()
            self.apply()
        self.model.check_constraints(self.any_process())
        if self.dice.random() < 0.1:
            self.steps.append("the owner restarts")
            while self.processes:
                self.processes.popitem()[1].db.close()
            self.stop_owner()
            self.stop_owner = self.start_owner()
            super().begin()

    def apply(self) -> None:
        self.steps.append("apply")
        with self.open(self.dice.randrange(self.count), None) as db, warnings() as told:
            rehearsed = db.apply_schema(self.new.schema, dry_run=True)
            writing = started(self.model.insert, self.any_process(), False)
            difference = db.apply_schema(self.new.schema)
            writing.result(LIMIT)
            self.steps += [difference, *told]
            assert difference == rehearsed
            assert not db.apply_schema(self.new.schema), "it must be all done the first time"
        self.model.change_to(self.new.version, is_applied=True)
        self.model.drop_to(self.new.version)
        self.work()
        if {"drop", "drop_member"} & {*self.new.version.changes}:
            assert any("cannot start again" in warning for warning in told)
            with pytest.raises(quorate.OpenError):
                self.open(0, self.old)
            return
        for place, process in self.processes.items():
            with self.open(place, self.old) as db:
                self.model.write(Process(db, self.old))
                self.model.check(Process(db, self.old), self.lost)
            self.model.check(process, self.lost)


class Served(Applied):
    address = ""

    def start_owner(self) -> Callable[[], object]:
        self.address = self.address or free_addresses(1)[0]
        (self.folder / "secret").write_text(SECRET)
        words = f"serve --name app --folder data --secret-file secret --listen {self.address}"
        words += f" --share {self.folder.name}"
        node = Child(sys.executable, "-m", "quorate", *words.split(), cwd=self.folder)
        self.enter_context(node)
        super().open(0, None).close()

        def stop() -> None:
            node.terminate()
            node.wait(LIMIT)

        return stop

    def open(self, place: int, program: Program | None) -> quorate.Database:
        if place == 0:
            return super().open(place, program)
        options: Any = dict(secret=SECRET, timeout=LIMIT, freshness="linearizable")
        return quorate.visit(self.address, program.schema if program else None, **options)


class Nodes(Site):
    """Three nodes that run the application. Each adds what it needs when it starts."""

    knows_names = False

    def begin(self) -> None:
        self.addresses = free_addresses(self.count)
        opened = in_parallel(self.open, range(self.count), [self.new] * self.count)
        self.processes = {place: Process(db, self.new) for place, db in enumerate(opened)}

    def open(self, place: int, program: Program) -> quorate.Database:
        times: Any = dict(heartbeat_ms=20, election_timeout_ms=200, commit_limit_ms=LIMIT * 1000)
        cluster = quorate.Cluster(place, self.addresses, secret=SECRET, **times)
        options: Any = dict(folder=self.folder / str(place), freshness="linearizable")
        return quorate.open(
            f"{self.folder.name}-{place}", program.schema, cluster=cluster, **options
        )

    def restart(self, place: int, program: Program) -> None:
        self.processes[place].db.detach()
        super().restart(place, program)
        if program is self.new:
            self.model.change_to(program.version, is_applied=False)

    def deploy(self) -> None:
        self.roll()
        self.lost |= self.old.version.members.names.keys() - self.new.version.members.names.keys()


class Standalone(Site):
    """One process at a time, which converts the records when it opens them. It has workers."""

    knows_names = False
    count = 1

    def open(self, place: int, program: Program) -> quorate.Database:
        options: Any = dict(folder=self.folder / "data", shared=self.folder.name)
        return quorate.open("app", program.schema, fields_by_name=True, **options)

    def deploy(self) -> None:
        self.restart(0, self.new)
        self.model.change_to(self.new.version, is_applied=False)
        self.model.drop_to(self.new.version)
        harmless = {"add", "rename", "reuse", "rename_other", "widen"}
        can_go_back = harmless.issuperset(self.new.version.changes)
        for program in (self.old, self.new) if can_go_back else (self.new,):
            self.work()
            for version in (self.old, self.new) if can_go_back else (self.new,):
                with quorate.attach(self.folder.name, version.schema) as worker:
                    self.model.check(Process(worker, version), self.lost)
            self.restart(0, program)


SITES: list[type[Site]] = [Nodes, *[Served] * 4, *[Applied] * 4, Standalone]


@contextmanager
def warnings() -> Iterator[list[str]]:
    told: list[str] = []
    handler = logging.Handler(logging.WARNING)
    handler.emit = lambda record: told.append(record.getMessage())  # type: ignore[method-assign]
    logging.getLogger("quorate").addHandler(handler)
    try:
        yield told
    finally:
        logging.getLogger("quorate").removeHandler(handler)


def deploy_sequence(seed: int) -> str | None:
    """The story of the sequence, if it has failed."""
    steps: list[str] = []
    kind = SITES[seed % len(SITES)]
    # The tests of disks are elsewhere, and an fsync in memory takes no time.
    parent = "/dev/shm" if os.path.isdir("/dev/shm") else None
    with tempfile.TemporaryDirectory(dir=parent) as folder, pytest.MonkeyPatch.context() as patch:
        patch.setenv("QUORATE_SHARE_DIR", f"{folder}/share")
        try:
            with kind(Random(seed), Path(folder), steps) as site, site.closing():
                site.run()
        except (Exception, pytest.fail.Exception):
            failed = f"seed {seed} ({kind.__name__}) failed; replay it with --seed {seed}"
            return "\n".join([*steps, traceback.format_exc(), failed])
    return None


def _quietly(seed: int) -> str | None:
    with open(os.devnull, "w") as nowhere:
        os.dup2(nowhere.fileno(), 2)  # a served node logs there
    return deploy_sequence(seed)


def deploy_sequences(seeds: range) -> Iterator[str]:
    """They mostly wait, so several run at once."""
    pool = ProcessPoolExecutor(6, multiprocessing.get_context("spawn"))
    try:
        yield from filter(None, pool.map(_quietly, seeds))
    finally:
        pool.shutdown(cancel_futures=True)


def find_planted() -> bool:
    """The package must have been built with its planted bugs."""

    def is_found(bug: str) -> bool:
        words = [sys.executable, __file__, "200", "--first=0", "--stop"]
        environment = {**os.environ, "QUORATE_SCHEMA_BUG": bug}
        ran = subprocess.run(words, env=environment, capture_output=True, text=True)
        last = ran.stdout.splitlines()[-2:]
        print(f"{bug or 'no bug'}:", *last, sep="\n    ")
        return bool(last) and last[-1].endswith("1 failed")

    return [is_found(bug) for bug in ["", *PLANTED]] == [False, *[True] * len(PLANTED)]


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("count", type=int, nargs="?", default=100)
    parser.add_argument("--first", type=int, default=time.time_ns() % 10**9, help="the first seed")
    parser.add_argument("--seed", type=int, help="run only this one, with the database's log")
    parser.add_argument("--stop", action="store_true", help="end at the first failure")
    parser.add_argument("--planted", action="store_true", help="find each planted bug")
    options = parser.parse_args()
    if options.planted:
        return find_planted()
    if options.seed is not None:
        story = deploy_sequence(options.seed)
        print(story or "it passed")
        return story is None
    failed = 0
    for story in deploy_sequences(range(options.first, options.first + options.count)):
        print(story, flush=True)
        failed += 1
        if options.stop:
            break
    print(f"{options.count} sequences from seed {options.first}, {failed} failed")
    return not failed


if __name__ == "__main__":
    sys.exit(not main())
