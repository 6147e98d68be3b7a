"""Forked workers use nothing of their parent, and do not keep it from starting again."""

from __future__ import annotations

import itertools
import os
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
import quorate
from forked_master import Nothing
from kit import LIMIT, Child, free_addresses, run_python, started, until

PROGRAM = Path(__file__).with_name("killed.py")

#: From 3.13 on, Python itself can hang in a child without its hooks: its table of waiting threads
#: still points into the stacks of the parent's threads.
FORKS = ["python", "uwsgi", "c"] if sys.version_info < (3, 13) else ["python", "uwsgi"]


@pytest.mark.parametrize("worker", ["fork", "pool", "program"])
@pytest.mark.parametrize("place", ["alone", "node", "exdb"])
def test_a_killed_program_starts_again_though_its_worker_lives(
    place: str, worker: str, tmp_path: Path
) -> None:
    data, address = tmp_path / "data", free_addresses(1)[0]
    with Child.python(PROGRAM, place, worker, data, address) as killed:
        assert killed.hear() == "0"
        child = int(killed.hear())
    try:
        again = run_python(PROGRAM, place, "none", data, address)
        assert again.stdout == "0 1\n"
        held = [os.readlink(file) for file in Path(f"/proc/{child}/fd").iterdir()]  # it lives
        assert not [path for path in held if str(tmp_path) in path]
    finally:
        os.kill(child, signal.SIGKILL)


@pytest.mark.parametrize("fork", FORKS)
def test_a_child_can_use_nothing_of_its_parent_and_opens_its_own(fork: str) -> None:
    done = run_python(PROGRAM.with_name("forked.py"), fork)
    assert done.stdout == "done\ncount 1\n", done.stderr


@pytest.mark.usefixtures("share_dir")
@pytest.mark.parametrize("fork", FORKS)
def test_a_child_attaches_to_a_shared_database(fork: str) -> None:
    ended = run_python(Path(__file__).with_name("forked_worker.py"), fork)
    assert (ended.returncode, ended.stdout) == (0, "owner 21\nworker 21\n"), ended.stderr
    assert "Traceback" not in ended.stderr and "panicked" not in ended.stderr


@pytest.mark.usefixtures("share_dir")
@pytest.mark.parametrize("fork", FORKS[::2])
def test_a_client_has_a_session_of_its_own_in_a_child(fork: str) -> None:
    ended = run_python(Path(__file__).with_name("forked_client.py"), fork)
    assert (ended.returncode, ended.stdout) == (0, "done\n"), ended.stderr
    assert "Traceback" not in ended.stderr and "panicked" not in ended.stderr


@contextmanager
def master(*arguments: str | int) -> Iterator[Child]:
    """Its children that hang are killed with it."""
    with Child.python(PROGRAM.with_name("forked_master.py"), *arguments, process_group=0) as child:
        try:
            yield child
        finally:
            with suppress(ProcessLookupError):
                os.killpg(child.pid, signal.SIGKILL)


@pytest.mark.usefixtures("share_dir")
@pytest.mark.parametrize(("fork", "times"), [("uwsgi", 1000), ("python", 200)])
def test_no_child_hangs_though_the_threads_of_its_parent_are_busy(fork: str, times: int) -> None:
    def come_and_go() -> bool:
        with quorate.attach("master", wait=LIMIT) as db:
            db.share(str(next(names)), Nothing)
        return answer.done()

    names = itertools.count()
    with master("busy", fork, times) as parent:
        answer = started(parent.hear)
        until(come_and_go, "the children to end")
        assert answer.result() == "done"


@pytest.mark.usefixtures("share_dir")
@pytest.mark.parametrize("fork", ["python", "uwsgi"])
@pytest.mark.parametrize("when", ["in_callbacks", "beside_a_blocked_handler", "at_exit"])
def test_a_fork_does_not_hang_its_parent(when: str, fork: str) -> None:
    with master(when, fork) as parent:
        assert parent.wait(LIMIT) == 0


def test_a_fork_by_a_library_runs_no_hooks(tmp_path: Path) -> None:
    """Its child would start another program."""
    program = tmp_path / "library.py"
    program.write_text(
        "import ctypes, os, quorate\n"
        "os.register_at_fork(before=lambda: print('a hook'))\n"
        "if ctypes.CDLL(None).fork() == 0: os._exit(0)\n"
    )
    ended = run_python(program)
    assert (ended.returncode, ended.stdout) == (0, ""), ended.stderr
