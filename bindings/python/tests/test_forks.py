"""Forked workers use nothing of their parent, and do not keep it from starting again."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from quorate.testing import free_addresses

PROGRAM = Path(__file__).with_name("killed.py")


@pytest.mark.parametrize("worker", ["fork", "pool", "program"])
@pytest.mark.parametrize("place", ["alone", "node", "exdb"])
def test_a_killed_program_starts_again_though_its_worker_lives(
    place: str, worker: str, tmp_path: Path
) -> None:
    def command(worker: str) -> list[str]:
        return [sys.executable, str(PROGRAM), place, worker, str(tmp_path / "data"), address]

    address = free_addresses(1)[0]
    with subprocess.Popen(command(worker), stdout=subprocess.PIPE, text=True) as killed:
        assert killed.stdout
        assert killed.stdout.readline() == "0\n"
        child = int(killed.stdout.readline())
        killed.kill()
    try:
        again = subprocess.run(command("none"), stdout=subprocess.PIPE, text=True, timeout=60)
        assert again.stdout == "0 1\n"
        held = [os.readlink(file) for file in Path(f"/proc/{child}/fd").iterdir()]  # it lives
        assert not [path for path in held if str(tmp_path) in path]
    finally:
        os.kill(child, signal.SIGKILL)


@pytest.mark.parametrize("fork", ["python", "c"])
def test_a_child_can_use_nothing_of_its_parent_and_opens_its_own(fork: str) -> None:
    command = [sys.executable, str(PROGRAM.with_name("forked.py")), fork]
    done = subprocess.run(command, capture_output=True, text=True, timeout=200)
    assert done.stdout == "done\ncount 1\n", done.stderr
