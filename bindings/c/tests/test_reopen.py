"""What a process could write, it can open under the same limits."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from programs import HERE, build, free_address, generate, run

# The records of a full device of 8 MiB.
FULL = "61900"
CHECKPOINTS = "checkpoint_bytes=1MiB"
CANNOT_LOCK = 77


@pytest.fixture(scope="module")
def program(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("reopen")
    generate(folder, HERE / "mco/reopen.mco", "extremedb")
    sources = HERE / "mco/reopen.c", folder / "reopen.c"
    return build(folder, *sources, package="quorate-mco", sanitize=False)


def cycle(folder: Path, *command: object, options: str = "") -> None:
    """Fills the device, and opens it again in a new process."""
    steps = "open", "fill", "close"
    assert run(*command, *steps, cwd=folder, QUORATE_OPTIONS=options).split() == ["0", FULL]
    assert run(*command, "open", cwd=folder, QUORATE_OPTIONS=options).split() == [FULL]


def test_fill_empty_fill_and_reopen_within_64_mib(program: Path, tmp_path: Path) -> None:
    steps = "open fill empty fill close open close".split()
    assert run(program, "v", 64, *steps, cwd=tmp_path).split() == ["0", FULL, "0", FULL, FULL]


def test_a_node_restarts_after_it_was_emptied_and_filled(program: Path, tmp_path: Path) -> None:
    command = program, "v", 80, f"node={free_address()}", "open"
    run(*command, *"fill empty fill close".split(), cwd=tmp_path)
    assert run(*command, cwd=tmp_path).split() == [FULL]


# Under 92 and 156 MiB, one or two arenas of glibc would take the last addresses.
@pytest.mark.parametrize("limit", ["v 92", "v 128", "v 156", "d 24"])
def test_from_the_log(program: Path, tmp_path: Path, limit: str) -> None:
    cycle(tmp_path, program, *limit.split())


@pytest.mark.parametrize("limit", ["v 64", "d 32"])
def test_from_a_checkpoint(program: Path, tmp_path: Path, limit: str) -> None:
    cycle(tmp_path, program, *limit.split(), options=CHECKPOINTS)


def test_as_a_node(program: Path, tmp_path: Path) -> None:
    cycle(tmp_path, program, "v", 80, f"node={free_address()}")


def test_with_locked_memory(program: Path, tmp_path: Path) -> None:
    if subprocess.run([program, "lock", "40"], timeout=60).returncode == CANNOT_LOCK:
        pytest.skip("this user may not lock memory")
    cycle(tmp_path, program, "lock", 40)


@pytest.fixture
def cgroup() -> Iterator[Path]:
    """A new group of 20 MiB inside that of this process, whose limits still hold."""
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().split())
    kind, file = ("memory", "memory.limit_in_bytes") if "memory" in own else ("", "memory.max")
    group = Path(f"/sys/fs/cgroup/{kind}{own.get(kind, '')}/quorate-test-{os.getpid()}")
    try:
        group.mkdir()
    except OSError as error:
        pytest.skip(f"cannot create a cgroup: {error}")
    try:
        if not (group / file).exists():
            pytest.skip("a new cgroup cannot limit memory here")
        (group / file).write_text(str(20 << 20))
        yield group
    finally:
        group.rmdir()


def test_in_a_cgroup(program: Path, tmp_path: Path, cgroup: Path) -> None:
    enter = "sh", "-c", 'echo $$ > "$0" && exec "$@"', cgroup / "cgroup.procs"
    cycle(tmp_path, *enter, program, "none", 0)


@pytest.mark.parametrize("options", ["", CHECKPOINTS])
def test_long_keys_open_or_lack_memory(program: Path, tmp_path: Path, options: str) -> None:
    steps = "open", "names", "close"
    full = run(program, "v", 80, *steps, cwd=tmp_path, QUORATE_OPTIONS=options).split()[-1]
    for limit in ["v 30", "v 33", "v 36", "d 6", "d 9", "d 12"]:
        said = run(program, *limit.split(), "open", cwd=tmp_path)
        assert "memory" in said and "doctor" not in said and "malformed" not in said
    assert run(program, "v", 80, "open", cwd=tmp_path).split() == [full]
