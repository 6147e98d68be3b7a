"""Under ``quorate sqlite run``, whatever is no database behaves as without the command.

The kernel is the model: ``random_calls.py`` runs with the same seed plainly and under the command.
Both runs must print the same trace and leave the same ordinary files.
"""

from __future__ import annotations

import os
import stat
import subprocess
import sys
from collections.abc import Iterator
from itertools import zip_longest
from pathlib import Path

import pytest
from kit import LIMIT
from quorate.testing import LocalCluster
from random_calls import INHERITED_READER, INHERITED_WRITER, PLACEHOLDER, is_database, show
from random_calls_noise import DATABASE
from under_run import EMPTY, under

pytestmark = pytest.mark.usefixtures("run_place", "empty_owner")

PROGRAM = [sys.executable, str(Path(__file__).with_name("random_calls.py"))]
SEEDS = range(int(os.environ.get("QUORATE_SEEDS", "12")))
#: Their number is coprime to that of the flags, so that twelve seeds have every combination.
DESCRIPTOR_LIMITS = [1024, 4096, 256]


@pytest.fixture
def all_flags() -> Iterator[list[str]]:
    with LocalCluster(1, EMPTY) as nodes:
        node = f"--node {nodes._addresses[0]}"
        yield ["", node, "--strict", f"{node} --strict"]


@pytest.mark.parametrize("seed", SEEDS)
def test_random_system_calls_give_the_same_results(seed: int, all_flags: list[str]) -> None:
    flags, limit = all_flags[seed % 4], DESCRIPTOR_LIMITS[seed % 3]
    program = [*PROGRAM, str(seed)]
    expected = trace_of(program, Path("plain"), limit)
    assert "exit status 0" in expected, Path("plain/errors").read_text()
    assert not [line for line in expected if "status 1" in line], Path("plain/errors").read_text()
    found = trace_of(under(*program, flags=flags), Path("under"), limit)
    if difference := first_difference(expected, found):
        errors = Path("under/errors").read_text()
        pytest.fail(f"seed {seed} with flags {flags!r}:\n{difference}\n{errors}", pytrace=False)
    assert Path("under", DATABASE).read_bytes() == PLACEHOLDER, "the database was not replicated"


def trace_of(command: list[str], place: Path, limit: int) -> list[str]:
    """What the program prints in a new directory, then its exit status and the files it leaves."""
    for name in "data", "out":
        (place / name).mkdir(parents=True)
    # The shell gives the pipe the same numbers in each run.
    pipe = f"{INHERITED_READER}<&0 {INHERITED_WRITER}>&1"
    script = f'ulimit -Sn {limit}; exec "$@" {pipe} </dev/null >>trace 2>>errors'
    reader, writer = os.pipe()
    with open(reader, "rb") as stdin, open(writer, "wb") as stdout:
        shell = ["sh", "-ec", script, "sh", *command]
        child = subprocess.Popen(shell, cwd=place, stdin=stdin, stdout=stdout)
    try:
        status = child.wait(5 * LIMIT)
    finally:
        child.kill()
    return [*(place / "trace").read_text().splitlines(), f"exit status {status}", *files_in(place)]


def files_in(place: Path) -> Iterator[str]:
    for path in sorted([*place.glob("data/**/*"), *place.glob("out/**/*")]):
        name, status = str(path.relative_to(place)), path.lstat()
        if not is_database(name):
            contents = path.read_bytes() if stat.S_ISREG(status.st_mode) else None
            yield f"left {name}: {show((status, contents))}"


def first_difference(expected: list[str], found: list[str]) -> str | None:
    for index, (plain, other) in enumerate(zip_longest(expected, found)):
        if plain != other:
            before = [f"        {line}" for line in expected[max(index - 10, 0) : index]]
            return "\n".join([*before, f"plain:  {plain}", f"under:  {other}"])
    return None
