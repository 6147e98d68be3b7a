"""Three nodes of ``quorate serve`` with the tables of the manual's page on drivers."""

import json
import re
from contextlib import closing
from pathlib import Path
from typing import Any

import quorate
from quorate import sqlite

from kit import LIMIT, run_python, until, when
from served_cluster import SECRET, ServedCluster

PAGE = Path(__file__).parents[2] / "docs/guides/sqlite-drivers.md"


def block_of_page(language: str) -> str:
    [block] = re.findall(rf"^```{language}\n(.*?)^```$", PAGE.read_text(), re.M | re.S)
    return str(block)


class Cluster(ServedCluster):
    def __init__(self, folder: Path) -> None:
        super().__init__(folder, 3)
        self.nodes = ",".join(self.addresses)
        self.uri = f"file:app?vfs=quorate&mode=rw&node={self.nodes}&secret_file={folder}/secret"

    def create_tables(self) -> None:
        self.visit().close()
        shell = ["-m", "quorate", "shell", "--node", self.nodes, "--file", "app"]
        ended = run_python(*shell, input=block_of_page("sql"), env=self.environment(0))
        assert ended.returncode == 0, ended.stderr

    def leader(self) -> int:
        def status() -> Any:
            return json.loads(self.command("status", "--json", "--node", self.nodes).stdout)

        return int(when(status, lambda said: said["leader"] is not None)["leader"])

    def rows_of_each_node(self, query: str, name: str = "app") -> list[list[Any]]:
        return [self.rows(node, query, name) for node in range(3)]

    def rows(self, node: int, query: str, name: str = "app") -> list[Any]:
        """Reads the copy that this node sends, and checks the file."""

        def visit() -> quorate.Database:
            return quorate.visit([self.addresses[node]], secret=SECRET, timeout=LIMIT)

        with until(visit, despite=quorate.OpenError) as guest:
            with closing(sqlite.connect(guest, name, fresh=True, timeout=LIMIT)) as file:
                assert file.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
                return file.execute(query).fetchall()
