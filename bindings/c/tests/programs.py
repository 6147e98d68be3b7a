"""Builds and runs programs with the installed copy that QUORATE_PREFIX names."""

from __future__ import annotations

import os
import random
import shlex
import socket
import subprocess
from pathlib import Path

HERE = Path(__file__).parent
ROOT = HERE.parents[2]
PREFIX = Path(os.environ["QUORATE_PREFIX"])
QUORATE = PREFIX / "bin/quorate"

WARNINGS = "-Wall -Wextra -Werror -pedantic -Wshadow -Wconversion".split()
SANITIZERS = ["-fsanitize=address,undefined", "-fno-sanitize-recover=all"]
_CXX = {"gcc": "g++", "clang": "clang++"}
_reservations: list[socket.socket] = []


def free_address() -> str:
    """One on loopback, below the ephemeral ports. Its UDP twin keeps parallel runs away."""
    for port in random.SystemRandom().sample(range(10_000, 20_000), 1000):
        with socket.socket(type=socket.SOCK_DGRAM) as reservation, socket.socket() as trial:
            try:
                reservation.bind(("127.0.0.1", port))
                trial.bind(("127.0.0.1", port))
            except OSError:
                continue
            _reservations.append(reservation.dup())
            return f"127.0.0.1:{port}"
    raise OSError("no free port")


def run(*command: object, cwd: Path | None = None, **variables: str) -> str:
    """The output of a command, which must succeed without a word on standard error."""
    environment = os.environ | {"PKG_CONFIG_PATH": str(PREFIX / "lib/pkgconfig")} | variables
    words = [str(word) for word in command]
    done = subprocess.run(
        words, cwd=cwd, env=environment, capture_output=True, errors="replace", timeout=300
    )
    assert done.returncode == 0 and not done.stderr, (
        f"{shlex.join(words)} ended with {done.returncode}\n{done.stdout[-4000:]}{done.stderr}"
    )
    return done.stdout


def generate(folder: Path, schema: Path, language: str, *options: str) -> None:
    run(QUORATE, "schema", "compile", schema, "--language", language, "--out", folder, *options)


def build(
    folder: Path,
    source: Path,
    *more: object,
    compiler: str = "gcc",
    package: str = "quorate",
    sanitize: bool = True,
) -> Path:
    """Compiles C99, or C++17 from a .cpp file, with the headers of `folder`."""
    program = folder / f"{source.stem}-{compiler}"
    start = [_CXX[compiler], "-std=c++17"] if source.suffix == ".cpp" else [compiler, "-std=c99"]
    flags = [*WARNINGS, *(SANITIZERS if sanitize else []), "-g1", "-pthread"]
    library = shlex.split(run("pkg-config", "--cflags", "--libs", package))
    run(*start, *flags, f"-I{folder}", f"-I{HERE}", source, *more, *library, "-o", program)
    return program
