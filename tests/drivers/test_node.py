"""Node applications under ``quorate sqlite run``, and Node's own SQLite with the extension."""

import json
import shutil
import sqlite3
import sys
from contextlib import closing
from pathlib import Path

import pytest

from cluster import Cluster
from kit import Word, run
from languages import node

VISIT = """
const db = new Database(process.env.FOLDER + "/visits.db");
const mode = db.pragma("journal_mode = WAL");
db.exec("CREATE TABLE IF NOT EXISTS visit (folder)");
db.transaction(() => db.prepare("INSERT INTO visit VALUES (?)").run("here")).immediate();
console.log(JSON.stringify([mode, db.prepare("SELECT count(*) FROM visit").pluck().get()]));
"""

REQUIRE = 'const Database = require("better-sqlite3");'

APPLICATIONS = {
    "plain.cjs": REQUIRE + VISIT,
    "module.mjs": 'import Database from "better-sqlite3";' + VISIT,
    "worker.cjs": f"""
        const {{ Worker, isMainThread }} = require("node:worker_threads");
        if (isMainThread) new Worker(__filename); else {{ {REQUIRE} {VISIT} }}""",
}

BUILT_IN = """
const { DatabaseSync } = require("node:sqlite");
const loader = new DatabaseSync(":memory:", { allowExtension: true });
loader.loadExtension(process.env.QUORATE_EXTENSION);
loader.close();
const db = new DatabaseSync(process.argv[1], { timeout: 60000 });
db.exec("BEGIN IMMEDIATE; UPDATE counter SET n = n + 1; COMMIT");
"""

pytestmark = pytest.mark.skipif(not shutil.which("node"), reason="Node.js is not installed")


def output_under_run(cluster: Cluster, at: int, folder: Path, *command: Word) -> str:
    options: list[Word] = ["--strict", "--node", cluster.addresses[at], "--folder", folder]
    words = [sys.executable, "-m", "quorate", "sqlite", "run", *options, "--", *command]
    ended = run(*words, env=cluster.environment(at) | {"FOLDER": str(folder)})
    assert ended.returncode == 0, ended.stderr
    return ended.stdout


@pytest.mark.parametrize("version", [12, 13])  # their addons are set up differently
@pytest.mark.parametrize("name", APPLICATIONS)
def test_better_sqlite3_writes_at_each_node(
    name: str, version: int, cluster: Cluster, tmp_path: Path
) -> None:
    (source := tmp_path / name).write_text(APPLICATIONS[name])
    command = node(source, version)
    for at in range(3):
        output = output_under_run(cluster, at, tmp_path / str(at), *command)
        assert json.loads(output) == [[{"journal_mode": "wal"}], at + 1]
    assert cluster.rows_of_each_node("SELECT count(*) FROM visit", "visits.db") == [[(3,)]] * 3


UPLOADS = """
const fs = require("node:fs"), data = fs.readFileSync(process.argv[1]);
fs.copyFileSync(process.argv[1], process.env.FOLDER + "/copied");
const stream = fs.createWriteStream(process.env.FOLDER + "/streamed");
stream.write(data.subarray(0, 50)), stream.end(data.subarray(50));
setTimeout(() => console.log("alive"), 1000);
"""


def test_uploads_stop_nothing(cluster: Cluster, tmp_path: Path) -> None:
    """Node closes its files by a system call of its own."""
    with closing(sqlite3.connect(sample := tmp_path / "sample")) as connection:
        connection.execute("CREATE TABLE t (n)")
    for command in ["node", "--eval", UPLOADS, str(sample)], ["echo", "alive"]:
        assert output_under_run(cluster, 0, tmp_path / "data", *command) == "alive\n"


def test_node_starts_with_its_permission_model(cluster: Cluster, tmp_path: Path) -> None:
    command = ["node", "--permission", "--print", "process.permission.has('fs.write')"]
    assert output_under_run(cluster, 0, tmp_path / "data", *command) == "false\n"


def test_the_built_in_sqlite_loads_the_extension(cluster: Cluster, tmp_path: Path) -> None:
    ended = run("node", "--eval", BUILT_IN, cluster.uri, cwd=tmp_path)
    assert ended.returncode == 0, ended.stderr
    assert cluster.rows_of_each_node("SELECT n FROM counter") == [[(1,)]] * 3
