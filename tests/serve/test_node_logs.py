"""A stopped node's log gives the state at any committed log index, whole or as an increment."""

import random
import re
import signal

import pytest

from nodes import Node, Site
from test_serve import single
from test_slips import rows


def newest(site: Site, file: str) -> int:
    said = site.quorate("backup", "--force", file)
    return int(re.findall(r"up to transaction (\d+)", said)[0])


def stop(site: Site, node: Node) -> None:
    node.stop()
    del site.environment["QUORATE_NODE"]


@pytest.mark.parametrize("key", [(), ("--key-file", "key")], ids=["plain", "encrypted"])
def test_each_index_gives_the_rows_of_its_time(site: Site, key: tuple[str, ...]) -> None:
    site.quorate("key", "new", "key")
    node = single(site, *key)
    site.quorate("query", "CREATE TABLE t (x INTEGER PRIMARY KEY)", "INSERT INTO t VALUES (0)")
    since = newest(site, "full")
    chance, model, history = random.Random(1), {0}, {}
    for step in range(1, 9):
        if chance.random() < 0.4:
            limit = chance.choice(sorted(model))
            site.quorate("query", f"DELETE FROM t WHERE x > {limit}")
            model = {x for x in model if x <= limit}
        else:
            site.quorate("query", f"INSERT INTO t VALUES ({step})")
            model.add(step)
        history[newest(site, "now")] = sorted(map(str, model))
    stop(site, node)

    listed = site.quorate("backup", "inspect", node.folder, *key)
    assert f"{since}: inserted 1 in t" in listed
    site.quorate("backup", "save", node.folder, "rest", "--since", since, *key)
    for index, expected in history.items():
        site.quorate("backup", "save", node.folder, f"whole-{index}", "--to", index, *key)
        assert rows(site, "--db", f"whole-{index}", *key) == expected
        if not key:
            site.quorate(
                "backup", "restore", "full", "rest", "--into", f"at-{index}", "--to", index
            )
            assert rows(site, "--db", f"at-{index}") == expected


def test_commits_from_just_before_a_crash_are_listed_and_can_be_saved(site: Site) -> None:
    nodes = site.cluster()
    site.quorate("query", "CREATE TABLE t (x INTEGER)", "INSERT INTO t VALUES (1), (2)")
    for node in nodes:
        node.signal(signal.SIGSTOP)
    for node in nodes:
        node.kill()
    del site.environment["QUORATE_NODE"]

    holders = 0
    for node in nodes:
        listed = site.attempt("backup", "inspect", node.folder)
        assert ("(unconfirmed)" in listed.stdout) == ("are unconfirmed" in listed.stderr)
        for index in re.findall(r"(\d+): inserted 2 in t", listed.stdout):
            site.quorate("backup", "save", node.folder, f"saved-{holders}", "--to", index)
            assert rows(site, "--db", f"saved-{holders}") == ["1", "2"]
            holders += 1
    assert holders >= 2, "a majority has each acknowledged commit"


def test_what_the_log_cannot_give_is_refused(site: Site) -> None:
    node = single(site)
    site.quorate("query", "CREATE TABLE t (x INTEGER)", "INSERT INTO t VALUES (1)")
    since = newest(site, "full")
    site.quorate("query", "CREATE TABLE u (x INTEGER)")
    assert "Stop it first" in site.refusal("backup", "inspect", node.folder)
    assert "Stop it first" in site.refusal("backup", "save", node.folder, "out", "--to", since)
    stop(site, node)
    save = "backup", "save", node.folder, "out"
    assert "only up to log index" in site.refusal(*save, "--to", 1_000_000)
    assert "Pass --to INDEX instead" in site.refusal(*save, "--since", since)
    assert not (site.folder / "out").exists()


def test_an_increment_of_another_history_is_refused_at_any_index(site: Site) -> None:
    site.quorate("query", "--db", "source", "CREATE TABLE t (x INTEGER)")
    site.quorate("backup", "save", "source", "common")
    for first in 1, 2:
        node = single(site, "--restore", "common")
        site.quorate("query", f"INSERT INTO t VALUES ({first})")
        since = newest(site, f"full-{first}")
        site.quorate("query", "INSERT INTO t VALUES (3)", "INSERT INTO t VALUES (4)")
        stop(site, node)
    site.quorate("backup", "save", node.folder, "rest", "--since", since)
    restore = "rest", "--to", since + 1, "--into"
    assert "diverges" in site.refusal("backup", "restore", "full-1", *restore, "mixed")
    site.quorate("backup", "restore", "full-2", *restore, "right")
