"""A Node application with better-sqlite3 under ``quorate sqlite run``. npm installs that."""

import json
import sys
from pathlib import Path

import pytest
from quorate.testing import LocalCluster

from conftest import SECRET, SOURCES, dump_of_all
from kit import run

APPLICATION = """
const db = require("better-sqlite3")(process.argv[1] + "/app.db");
const mode = db.pragma("journal_mode = WAL");
db.exec("CREATE TABLE IF NOT EXISTS visit (folder)");
db.transaction(() => db.prepare("INSERT INTO visit VALUES (?)").run(process.argv[1])).immediate();
console.log(JSON.stringify([mode, db.prepare("SELECT count(*) FROM visit").pluck().get()]));
"""


@pytest.mark.parametrize("version", [12, 13])  # their addons are set up differently
def test_better_sqlite3_writes_at_each_node(
    nodes: LocalCluster, tmp_path: Path, version: int
) -> None:
    packages = SOURCES / f"better-sqlite3-{version}"
    if not (packages / "node_modules/better-sqlite3").exists():
        package = f"better-sqlite3@{version}"
        run("npm", "install", "--prefix", packages, package, timeout=1800, check=True)
    (secret := tmp_path / "secret").write_text(SECRET)
    for node, address in enumerate(nodes._addresses):
        folder = tmp_path / str(node)
        options = ["--node", address, "--secret-file", str(secret), "--folder", str(folder)]
        command = [sys.executable, "-m", "quorate", "sqlite", "run", *options]
        ended = run(*command, "--", "node", "-e", APPLICATION, folder, cwd=packages)
        assert ended.returncode == 0, ended.stderr
        assert json.loads(ended.stdout) == [[{"journal_mode": "wal"}], node + 1]
    assert sum(line.startswith("INSERT") for line in dump_of_all(nodes, "app.db")) == 3
