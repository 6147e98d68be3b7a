"""The release's guests and commands on today's nodes, whose SQL indexes have key suffixes.

QUORATE_RELEASED_PYTHON names a Python with the release's package. SQLite is the judge.
"""

import json
import os
import random
import sqlite3
import tempfile
from contextlib import closing
from pathlib import Path

import pytest
import quorate

from kit import Child, run, until
from served_cluster import SECRET, ServedCluster

RELEASED = os.environ["QUORATE_RELEASED_PYTHON"]
TABLE = "CREATE TABLE job (id INTEGER PRIMARY KEY, state TEXT, rank INTEGER)"
INDEXES = {
    "by_state": "CREATE INDEX by_state ON job (state)",
    "by_rank": "CREATE INDEX by_rank ON job (rank DESC, state)",
}

#: Runs each line as a statement, and prints its rows. It says which package it has imported.
GUEST = f"""
import json, sys, warnings, quorate
warnings.simplefilter("ignore")
db = quorate.visit(sys.argv[1], secret={SECRET!r}, freshness="linearizable", timeout=60)
print(quorate.__file__, flush=True)
for line in sys.stdin:
    print(json.dumps([list(row) for row in db.sql(line)]), flush=True)
"""


@pytest.fixture
def cluster(tmp_path):
    with ServedCluster(tmp_path, 3) as cluster:
        with cluster.visit() as db:
            until(lambda: db.sql(TABLE) or True, despite=quorate.NoQuorumError)
        yield cluster


def environment(cluster):
    """Without today's package, which the tests' own environment names."""
    return {name: it for name, it in cluster.environment(0).items() if name != "PYTHONPATH"}


def released_guest(cluster, node):
    guest = Child(RELEASED, "-c", GUEST, cluster.addresses[node], env=environment(cluster))
    assert guest.hear().startswith(os.path.dirname(os.path.dirname(RELEASED)))
    return guest


def released_command(cluster, *words):
    ran = run(RELEASED, "-m", "quorate", *words, cwd=cluster.folder, env=environment(cluster))
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


def has_suffix(db):
    """A backup begins with the schema's text."""
    db.sql("SELECT count(*) FROM job")  # it waits for the newest schema
    with tempfile.TemporaryDirectory() as folder:
        db.backup(file := Path(folder, "backup"))
        return b"then id" in file.read_bytes()


def statement(rng):
    key, other, rank = rng.randrange(300), rng.randrange(300), rng.randrange(4)
    state = rng.choice(["NULL", "''", "'new'", "'waiting for a worker'"])
    return rng.choice(
        [
            f"INSERT OR REPLACE INTO job VALUES ({key}, {state}, {rank})",
            f"INSERT OR IGNORE INTO job VALUES ({key}, {state}, {rank}), ({other}, {state}, 0)",
            f"UPDATE job SET state = {state} WHERE rank = {rank} AND id < {key}",
            f"UPDATE OR IGNORE job SET id = {other} WHERE id = (SELECT max(id) FROM job)",
            f"DELETE FROM job WHERE state = {state} AND id % 7 = {rank}",
            f"SELECT * FROM job WHERE state = {state} ORDER BY id LIMIT 5",
            f"SELECT * FROM job WHERE rank >= {rank} ORDER BY rank DESC, state, id",
        ]
    )


@pytest.mark.parametrize("seed", range(3))
def test_guests_of_both_releases_write_while_either_changes_the_indexes(cluster, seed):
    rng, indexes = random.Random(seed), set()
    with closing(sqlite3.connect(":memory:")) as model, cluster.visit() as db:
        model.execute(TABLE)
        for node in range(3):
            with released_guest(cluster, node) as guest:
                for step in range(300):
                    text, is_released = statement(rng), rng.random() < 0.5
                    if step % 50 == 10:
                        name = rng.choice([*INDEXES])
                        text = f"DROP INDEX {name}" if name in indexes else INDEXES[name]
                        indexes ^= {name}
                    expected = [list(row) for row in model.execute(text)]
                    if is_released:
                        assert json.loads(guest.ask(text)) == expected, text
                    else:
                        assert [list(row) for row in db.sql(text)] == expected, text
                    if step % 50 == 30 and indexes:
                        db.sql(f"ALTER INDEX {min(indexes)} REBUILD")
                        assert has_suffix(db)


def test_the_schema_changes_of_a_released_guest_keep_the_suffixes(cluster):
    with cluster.visit() as db, released_guest(cluster, 1) as guest:
        db.sql(INDEXES["by_state"])
        guest.ask("SELECT * FROM job")
        for change in [
            "CREATE TABLE other (n INTEGER)",
            "ALTER TABLE job ADD COLUMN note TEXT",
            "ALTER TABLE job RENAME COLUMN state TO stage",
            "ALTER TABLE job DROP COLUMN rank",
        ]:
            assert (guest.ask(change), has_suffix(db)) == ("[]", True), change


def test_a_released_command_queries_and_makes_a_backup_that_its_release_restores(cluster):
    rows = [(key * 7919 % 20_011, "ab"[key % 2]) for key in range(20_000)]
    with cluster.visit() as db:
        db.sql(INDEXES["by_state"])
        db.run(lambda tx: tx.job.insert_many(["id", "state"], rows))
        assert has_suffix(db)
    node = ["--node", cluster.addresses[0]]
    count = "SELECT count(*) FROM job WHERE state = 'a'"
    assert "10000" in released_command(cluster, "query", count, *node)
    released_command(cluster, "backup", "nightly", *node)
    restore = f"import quorate; print(quorate.restore('shop', 'nightly').sql({count!r}).scalar())"
    ran = run(RELEASED, "-c", restore, cwd=cluster.folder, env=environment(cluster))
    assert ran.stdout == "10000\n", ran.stderr
