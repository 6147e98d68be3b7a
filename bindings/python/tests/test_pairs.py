"""Pairs with an arbiter: the setting, the program's tie-breaker, and the status."""

from __future__ import annotations

import asyncio
import threading
import weakref
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
import quorate
from kit import Child, free_addresses, run_python, until, when
from quorate import aio
from quorate.status import Arbiter
from quorate.testing import LocalCluster

SCHEMA = "declare database notes; class Note { string text; list; };"
SAMPLE = Path(__file__).parents[1] / "samples/shared_disk.py"


class Register:
    def __init__(self) -> None:
        self.content, self.lock = b"", threading.Lock()

    def read(self) -> bytes:
        return self.content

    def compare_and_swap(self, expected: bytes, new: bytes) -> bool:
        with self.lock:
            if is_expected := self.content == expected:
                self.content = new
            return is_expected


def arbiter_when(db: quorate.Database, holds: Callable[[Arbiter], object]) -> Arbiter:
    return when(lambda: db.health()["arbiter"], holds)


def wait_for_trouble(db: quorate.Database, words: str) -> None:
    arbiter_when(db, lambda it: words in (it["trouble"] or "") and not it["ready"])


def test_a_running_pair_gains_a_tie_breaker_survives_a_death_and_drops_it() -> None:
    register = Register()
    with LocalCluster(2, SCHEMA) as pair:
        assert pair[0].health()["arbiter"] is None
        for node in (0, 1):
            pair[node].set_arbiter(register)
        for node in (0, 1):
            arbiter_when(pair[node], lambda it: it["ready"])
        pair[0].run(lambda tx: tx.Note.insert(text="before"))
        pair.kill(0)
        status = when(pair[1].status, lambda it: it["arbiter"] and it["arbiter"]["alone"] == 1)
        pair[1].run(lambda tx: tx.Note.insert(text="alone"))
        assert status["arbiter"] and status["arbiter"]["addr"] is None
        since = status["arbiter"]["alone_since"]
        assert since and abs(datetime.now(UTC) - since) < timedelta(minutes=10)
        pair[1].set_arbiter(None)
        pair.start(0)
        until(lambda: all(pair[node].health()["arbiter"] is None for node in (0, 1)))
        with pair[0].transaction(write=False, freshness="linearizable") as tx:
            assert sorted(note.text for note in tx.Note) == ["alone", "before"]


def test_the_faults_of_a_tie_breaker_are_in_the_status_and_close_lets_go_of_it() -> None:
    def fail() -> bytes:
        raise OSError("the disk is away")

    faults: list[tuple[str, Any, str]] = [
        ("read", fail, "read() raised OSError: the disk is away"),
        ("read", lambda: "", "<class 'str'>, but must return bytes"),
        ("compare_and_swap", lambda *_: "yes", "but must return True or False"),
    ]
    with LocalCluster(2, SCHEMA) as pair:
        for method, faulty, words in faults:
            register = Register()
            setattr(register, method, faulty)
            pair[0].set_arbiter(register)
            wait_for_trouble(pair[0], words)
        pair[0].run(lambda tx: tx.Note.insert(text="the pair commits all the same"))
        kept = weakref.ref(register)
        del register
        pair.kill(0)
        until(lambda: pair[1].health() and kept() is None)


def test_a_wrong_arbiter_is_refused_in_the_words_of_python(tmp_path: Path) -> None:
    class Awaited(Register):
        async def read(self) -> bytes:  # type: ignore[override]
            return b""

    (own,), absent = free_addresses(1), f"unix:{tmp_path.parent}/absent"
    wrong: list[tuple[Any, str]] = [
        (7100, "or an object with the methods"),
        (Register, "or an object with the methods"),
        ("", "invalid arbiter address"),
        (own, "a node has this address"),
    ]
    for value, words in wrong:
        with pytest.raises(quorate.ParameterError, match=words):
            quorate.open("notes", SCHEMA, cluster=quorate.Cluster(0, [own], arbiter=value))
    with quorate.open("notes", SCHEMA, cluster=quorate.Cluster(0, [own], arbiter=absent)) as db:
        for value, words in wrong:
            with pytest.raises(quorate.ParameterError, match=words):
                asyncio.run(aio.Database(db).set_arbiter(value))
        with pytest.raises(TypeError, match="tie-breaker's read"):
            db.set_arbiter(Awaited())  # type: ignore[arg-type]
        assert arbiter_when(db, lambda it: it["trouble"])["addr"] == absent
    with quorate.open("notes", SCHEMA) as db, pytest.raises(quorate.UsageError):
        db.set_arbiter(absent)


def test_python_ends_while_a_tie_breaker_runs() -> None:
    program = f"""if True:
        import threading, time, quorate
        entered = threading.Event()
        class Endless:
            def read(self):
                entered.set()
                while True:
                    time.sleep(0.001)
            compare_and_swap = read
        cluster = quorate.Cluster(0, {free_addresses(1)}, arbiter=Endless())
        db = quorate.open("notes", {SCHEMA!r}, cluster=cluster)
        entered.wait()
        db.close()
    """
    ended = run_python("-c", program)
    assert ended.returncode == 0 and "Traceback" not in ended.stderr, ended


def test_the_sample_survives_a_kill_with_a_shared_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))  # for `secret=True`
    arguments = ",".join(free_addresses(2)), tmp_path

    def wait_for(node: Child, words: str) -> None:
        when(node.hear, lambda line: words in line)

    with (
        Child.python(SAMPLE, 0, *arguments, cwd=tmp_path) as first,
        Child.python(SAMPLE, 1, *arguments, cwd=tmp_path) as second,
    ):
        wait_for(second, "committed; can lose 1")
        first.kill()
        wait_for(second, "'alone'")
        assert b" alone=1@" in (tmp_path / "ticks.arbiter").read_bytes()
