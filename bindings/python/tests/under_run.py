"""Programs under ``quorate sqlite run``."""

from __future__ import annotations

import sqlite3
import sys
from contextlib import closing
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any

from kit import Child, run

EMPTY = "declare database d;"
COMMAND = [sys.executable, "-m", "quorate"]
TABLE = "CREATE TABLE t (n); INSERT INTO t VALUES (7)"
HEAD = f"""import os, sqlite3, subprocess, sys
def make(path): sqlite3.connect(path, uri=True).executescript({TABLE!r}).connection.close()
def read(path): return sqlite3.connect(path, uri=True).execute("SELECT n FROM t").fetchone()[0]
"""


def under(*program: str, folder: str = "data", flags: str = "") -> list[str]:
    place = [] if "--node" in flags else ["--attach", "d"]
    return [*COMMAND, "sqlite", "run", *place, *flags.split(), "--folder", folder, "--", *program]


def python(code: str, folder: str = "data", flags: str = "") -> CompletedProcess[str]:
    return run(*under(sys.executable, "-c", HEAD + code, folder=folder, flags=flags))


def begun(code: str, folder: str = "data", flags: str = "", **options: Any) -> Child:
    return Child(
        *under(sys.executable, "-u", "-c", HEAD + code, folder=folder, flags=flags), **options
    )


def shell(script: str, flags: str = "") -> CompletedProcess[str]:
    return run(*under("sh", "-ec", script, flags=flags))


def output(ended: CompletedProcess[str]) -> str:
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


def plain(path: str, script: str) -> None:
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript(script)


def rows(path: str | Path) -> list[Any]:
    """Of a plain file, which must be sound."""
    with closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as connection:
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        return [n for (n,) in connection.execute("SELECT n FROM t")]
