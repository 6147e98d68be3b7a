"""Nodes of ``quorate serve``, each of which stands for a machine with workers of its own."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import quorate
from kit import LIMIT, Served, free_addresses, run_python, until

SECRET = "the secret of all nodes"


class ServedCluster(ExitStack[None]):
    def __init__(self, folder: Path, count: int, schema: str | None = None) -> None:
        super().__init__()
        self.folder = folder
        self.addresses = free_addresses(count)
        self.processes: dict[int, Served] = {}
        (folder / "secret").write_text(SECRET)
        for node in range(count):
            self.start(node, schema)

    def environment(self, node: int) -> dict[str, str]:
        return {
            **os.environ,
            "QUORATE_SHARE_DIR": str(self.folder / f"share{node}"),
            "QUORATE_SECRET_FILE": str(self.folder / "secret"),
        }

    def words(self, node: int, schema: str | None) -> list[str]:
        words = f"serve --name shop --share shop --folder data{node} --node-id {node}".split()
        if schema is not None:
            (self.folder / f"{node}.ddl").write_text(f"declare database shop; {schema}")
            words += ["--schema", f"{node}.ddl"]
        return [*words, "--secret-file", "secret", "--nodes", ",".join(self.addresses)]

    def start(self, node: int, schema: str | None = None) -> None:
        log = self.folder / f"{node}.log"
        log.unlink(missing_ok=True)  # tests read what the present process has logged
        command = [sys.executable, "-m", "quorate", *self.words(node, schema)]
        served = Served(*command, log=log, cwd=self.folder, env=self.environment(node))
        self.processes[node] = self.enter_context(served)

    def stop(self, node: int) -> None:
        self.processes[node].end()

    def restart(self, node: int, schema: str | None) -> None:
        """Returns once the node serves again."""
        self.stop(node)
        self.start(node, schema)
        self.processes[node].wait_until(lambda: "the node serves" in self.log(node), f"node {node}")
        assert self.processes[node].poll() is None, self.log(node)

    def log(self, node: int) -> str:
        return (self.folder / f"{node}.log").read_text()

    def visit(self, schema: Any = None, **options: Any) -> quorate.Database:
        def visit() -> quorate.Database:
            return quorate.visit(self.addresses, schema, secret=SECRET, **options)

        options = {"timeout": LIMIT, "freshness": "linearizable", **options}
        return until(visit, despite=quorate.OpenError)

    def command(self, *words: Any, cwd: Path | None = None) -> subprocess.CompletedProcess[str]:
        return run_python("-m", "quorate", *words, cwd=cwd or self.folder, env=self.environment(0))

    def apply(self, schema: str, *more: str) -> subprocess.CompletedProcess[str]:
        (self.folder / "new.ddl").write_text(f"declare database shop; {schema}")
        return self.command("schema", "apply", "new.ddl", "--node", self.addresses[0], *more)
