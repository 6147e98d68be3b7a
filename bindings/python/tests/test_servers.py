"""Three nodes, each with a real server of eight workers, under reloads, kills and freezes.

The checkers of ``tests/histories`` judge what the workers saw. Each node runs another server, so
two clusters cover six. ``QUORATE_SERVER_ROUNDS=20`` repeats the faults so often, and adds a cluster
for each server alone.
"""

from __future__ import annotations

import json
import os
import random
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from http.client import HTTPException
from pathlib import Path
from typing import Any

import pytest
from app_servers import COMMANDS, Server, ask, environment, needs_servers
from kit import Child, free_addresses, in_parallel, run, started, until, when

APP = Path(__file__).with_name("served.py")
TARGET = Path(__file__).parents[3] / os.environ.get("CARGO_TARGET_DIR", "target")
JUDGE = TARGET / "debug/examples/judge_history"
WORKERS = 8
ROUNDS = int(os.environ.get("QUORATE_SERVER_ROUNDS", 1))
CLUSTERS = [("gunicorn", "gevent-preload", "uwsgi"), ("preload", "gevent", "celery")]
CLUSTERS += [(kind, kind, kind) for kind in COMMANDS if ROUNDS > 1]


def lines(folder: Path, pattern: str) -> Iterator[Any]:
    """Leaves out a last line that is not whole."""
    for file in folder.glob(pattern):
        yield from map(json.loads, file.read_text().split("\n")[:-1])


class Machine:
    """An owner, a server, and the threads that keep it busy."""

    def __init__(self, stack: ExitStack, kind: str, folder: Path, place: list[str]) -> None:
        self._stack, self._kind, self._folder, self._place = stack, kind, folder, place
        [self._address] = free_addresses(1)
        folder.mkdir()
        self.start_owner()
        if kind == "celery":
            self._create_queue()
        self.server = stack.enter_context(Server(kind, APP, self._address, WORKERS, folder))
        self._is_over = threading.Event()
        stack.callback(self._is_over.set)
        loads = [self._send_tasks] if kind == "celery" else [self._send_requests] * WORKERS
        self._loads = [started(load) for load in loads]

    def start_owner(self) -> None:
        owner = Child.python(APP, *self._place, cwd=self._folder, env=environment(self._folder))
        self.owner = self._stack.enter_context(owner)

    def _send_requests(self) -> None:
        while not self._is_over.wait(0.3 - time.monotonic() % 0.3):  # at once, to reach all workers
            with suppress(OSError, HTTPException):
                ask(self._address, "/")

    def _celery(self) -> Any:
        from celery import Celery

        return Celery(broker=f"sqla+sqlite:///{self._folder / 'tasks.sqlite'}")

    def _create_queue(self) -> None:
        """The server and the sender would both create it, and one of them could fail."""
        with self._celery() as tasks, tasks.connection() as broker:
            broker.default_channel.queue_declare(tasks.conf.task_default_queue)

    def _send_tasks(self) -> None:
        with self._celery() as tasks:
            while not self._is_over.wait(0.1):
                tasks.send_task("work", ignore_result=True)

    def stop_server(self) -> None:
        self._is_over.set()
        self.server.kill()
        for load in self._loads:
            load.result()
        until(lambda: not self.workers(), "the owner to drop the dead workers")

    def workers(self) -> dict[int, int | None]:
        for load in filter(Future.done, self._loads):
            load.result()
        found = {one["pid"]: one["oldest_snapshot"] for one in json.loads(self.owner.ask())}
        found.pop(self.server.pid, None)
        return found

    def await_commit(self) -> None:
        since = time.monotonic_ns()

        def has_written() -> bool:
            time.sleep(0.1)
            later = (it for it in lines(self._folder, "*.history") if it["begin"] > since)
            done = (it["steps"] for it in later if it["outcome"] == "committed")
            return any("append" in step for steps in done for step in steps)

        until(has_written, f"a commit under {self._kind}")

    def await_workers(self, *gone: int) -> list[int]:
        return [*when(self.workers, lambda now: len(now) == WORKERS and not now.keys() & gone)]

    def freeze_a_reader(self) -> int | None:
        for pid in [pid for pid, snapshot in self.workers().items() if snapshot is not None]:
            os.kill(pid, signal.SIGSTOP)
            if self.workers().get(pid) is not None:
                return pid
            # Its transaction has ended meanwhile. An idle worker of Celery may hold the lock of
            # the pool's queue, and its death would block all the others.
            os.kill(pid, signal.SIGCONT)
        return None

    def trouble_workers(self) -> None:
        self.await_workers()
        frozen = until(self.freeze_a_reader)
        self.await_commit()
        os.kill(frozen, signal.SIGCONT)
        os.kill(killed := until(self.freeze_a_reader), signal.SIGKILL)
        before = self.await_workers(killed)
        self.server.send_signal(signal.SIGHUP)
        self.await_workers(*before)
        self.await_commit()


def kill_owners(machines: list[Machine]) -> None:
    """One after the other, so the leader is among them. No worker may die of it."""
    for machine in random.sample(machines, 3):
        before = machine.await_workers()
        until(lambda: any(machine.workers().values()), "an open transaction")  # noqa: B023
        machine.owner.kill()
        machine.owner.wait()
        machine.start_owner()
        machine.await_commit()
        assert {*machine.await_workers()} == {*before}


def judge(history: list[Any]) -> subprocess.CompletedProcess[str]:
    return run(JUDGE, input="\n".join(map(json.dumps, history)))


@needs_servers
@pytest.mark.filterwarnings("ignore::DeprecationWarning")  # of Celery's queue
@pytest.mark.parametrize("kinds", CLUSTERS, ids="+".join)
def test_no_death_breaks_a_promise(kinds: tuple[str, ...], tmp_path: Path) -> None:
    assert JUDGE.exists(), "run `cargo build -p quorate-histories --example judge_history`"
    addresses = free_addresses(3)
    with ExitStack() as stack:
        machines = [
            Machine(stack, kind, tmp_path / str(node), [str(node), *addresses])
            for node, kind in enumerate(kinds)
        ]
        for _ in range(ROUNDS):
            in_parallel(Machine.trouble_workers, machines)
            kill_owners(machines)
        in_parallel(Machine.stop_server, machines)
        for machine in machines:
            machine.owner.ask("read")
    assert list(lines(tmp_path, "*/*.errors")) == []
    history = [
        *{(it["process"], it["begin"]): it for it in lines(tmp_path, "*/*.history")}.values()
    ]
    verdict = judge(history)
    assert verdict.returncode == 0, verdict.stderr
    assert min(map(int, verdict.stdout.split())) >= 20, "too few dependencies to prove anything"

    # The checkers would have noticed lost commits. All are taken away, since a cut at another
    # place may split a transaction, which is another anomaly.
    last = max((it for it in history if it["outcome"] == "committed"), key=lambda it: it["end"])
    for step in last["steps"]:
        step["read-list"]["values"].clear()
    assert "in time" in judge(history).stderr


COUNTS_HOOKS = """
import os, quorate
calls = []
os.register_at_fork(after_in_child=lambda: calls.append(1))

def app(request, start_response):
    start_response("200 OK", [])
    return [b"%d" % len(calls)]
"""


@needs_servers
@pytest.mark.parametrize("flag", ["", "--py-call-osafterfork", "--set py-call-osafterfork=Off"])
def test_a_worker_of_uwsgi_runs_the_hooks_of_a_fork_once(
    flag: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(COMMANDS, "uwsgi", f"{COMMANDS['uwsgi']} {flag}")
    app = tmp_path / "hooks.py"
    app.write_text(COUNTS_HOOKS)
    [address] = free_addresses(1)
    with Server("uwsgi", app, address, 1, tmp_path):
        until(lambda: ask(address, "/"), despite=OSError)
        assert ask(address, "/") == b"1"
