"""Feeds of changes: typed rows, their start, their limits, and changes of the schema."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from uuid import UUID, uuid4

import pytest
import quorate
from kit import LIMIT
from quorate import aio
from served_cluster import ServedCluster


@dataclass
class Task:
    id: UUID = field(default_factory=uuid4)
    meta: dict[str, int] = field(default_factory=dict)


SCHEMA = quorate.schema("shop", Task)


@pytest.fixture(params=["owner", "worker", "guest"])
def db(request: pytest.FixtureRequest, share_dir: Path, tmp_path: Path) -> Iterator[Any]:
    if request.param == "guest":
        with ServedCluster(tmp_path, 1) as cluster, cluster.visit() as guest:
            guest.apply_schema(SCHEMA)
            yield guest
        return
    with quorate.open("shop", SCHEMA, shared=True) as owner, quorate.attach("shop") as worker:
        yield owner if request.param == "owner" else worker


def take(changes: quorate.Events[Any]) -> Any:
    change = changes.next(LIMIT)
    assert change is not None
    return change


def test_a_feed_follows_renames_and_keeps_what_was_queued(db: quorate.Database) -> None:
    db.sql("CREATE TABLE job (id INTEGER PRIMARY KEY, state TEXT, note TEXT)")
    changes = db.subscribe("job", fields="state")
    db.sql("INSERT INTO job VALUES (1, 'ready', '')")
    db.sql("CREATE TABLE unrelated (x INTEGER)")
    db.sql("ALTER TABLE job RENAME COLUMN state TO status")
    db.sql("ALTER TABLE job RENAME TO work")
    db.sql("ALTER TABLE work ADD COLUMN more INTEGER")
    db.sql("UPDATE work SET note = 'unheard'")
    db.sql("ALTER TABLE work DROP COLUMN note")
    db.sql("UPDATE work SET status = 'done'")
    assert take(changes).after.state == "ready"
    change = take(changes)
    assert (change.class_name, change.changed, change.after.status) == ("work", ("status",), "done")


def test_only_the_feed_of_a_dropped_class_has_a_gap(db: quorate.Database) -> None:
    db.sql("CREATE TABLE job (id INTEGER)")
    jobs, tasks = db.subscribe("job"), db.subscribe(Task)
    db.sql("INSERT INTO job VALUES (1)")
    db.sql("DROP TABLE job")
    task = Task(meta={"a": 1})
    db.run(lambda tx: tx.table(Task).insert(task))
    assert take(jobs).after.id == 1
    with pytest.raises(quorate.LaggedError, match="schema change"):
        take(jobs)
    change = take(tasks)
    assert change.after == task and isinstance(change.after, Task) and change.before is None
    with pytest.raises(quorate.UsageError, match="read-only"):
        change.after.meta = {}


def test_an_awaited_feed_starts_when_it_is_created(db: quorate.Database) -> None:
    async def main() -> None:
        awaited = aio.Database(db)
        changes, early = awaited.changes(Task), awaited.changes("later")
        task = await awaited.run(lambda tx: tx.table(Task).insert(Task()))
        change = await anext(changes)
        assert change.after is not None and change.after.id == task.id
        with pytest.raises(quorate.UnknownNameError):
            await anext(early)

    asyncio.run(main())


def test_the_limits_of_a_feed_can_be_chosen() -> None:
    with quorate.open("shop", SCHEMA) as db:
        small, large = db.subscribe(Task, max_events=9), db.subscribe(Task, max_events=10)
        db.run(lambda tx: [tx.table(Task).insert(Task()) for _ in range(10)])
        assert take(large).kind == "insert"
        with pytest.raises(quorate.LaggedError):
            take(small)
        with pytest.raises(quorate.ParameterError, match="max_bytes"):
            db.subscribe(Task, max_bytes=0)
        with pytest.raises(TypeError, match="dataclasses"):
            db.subscribe(int)
