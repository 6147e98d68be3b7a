"""Releases before 0.3 took two types of one name for one. Every call that takes a schema must work
on their data, and on today's."""

from __future__ import annotations

import asyncio
import runpy
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import quorate
from kit import free_addresses, run_python
from quorate import aio

MODELS = """
import dataclasses, enum, quorate

@dataclasses.dataclass
class Invoice:
    class Status(enum.Enum):
        OPEN, CLOSED, VOID = 1, 2, 3
    status: Status

@dataclasses.dataclass
class Ticket:
    class Status(enum.Enum):
        OPEN, CLOSED = 1, 2
    status: Status

@dataclasses.dataclass
class Note:
    text: str

schema = quorate.schema("shop", Invoice, Ticket)
larger = quorate.schema("shop", Invoice, Ticket, Note)
"""
MERGED = """declare database shop; enum Status { OPEN = 1, CLOSED = 2, VOID = 3 };
    class Invoice { Status status; list; }; class Ticket { Status status; list; };"""
WARNING = "no type Ticket_Status"


@pytest.fixture
def models(tmp_path: Path, share_dir: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    monkeypatch.chdir(tmp_path)
    Path("models.py").write_text(MODELS)
    return runpy.run_path("models.py")


def opener(way: str) -> tuple[Callable[[Any], quorate.Database], str]:
    """A function that opens the same data each time, and the address of its node."""
    [address] = free_addresses(1)
    Path("node.toml").write_text(
        f'folder = "data"\nlisten = "{address}"\ninsecure = true\nshare = "shop"\n'
    )
    options: Any = {"folder": "data", "shared": True}
    if way == "cluster":
        options["cluster"] = quorate.Cluster(0, [address], insecure=True)
    if way == "open_node":
        return lambda schema: quorate.open_node("node.toml", schema), address
    if way == "aio":
        return lambda schema: asyncio.run(aio.open_node("node.toml", schema)).blocking, address
    return lambda schema: quorate.open("shop", schema, **options), address


@pytest.mark.parametrize("is_merged", [True, False])
@pytest.mark.parametrize("way", ["standalone", "cluster", "open_node", "aio"])
def test_every_call_takes_the_form_that_the_data_has(
    models: dict[str, Any], way: str, is_merged: bool, caplog: pytest.LogCaptureFixture
) -> None:
    schema, ticket = models["schema"], models["Ticket"]
    opens, address = opener(way)

    def tickets(db: quorate.Database) -> list[Any]:
        with db.transaction(write=False) as tx:
            return [row.status for row in tx.table(ticket)]

    with opens(MERGED if is_merged else schema) as db:
        db.sql("INSERT INTO Ticket VALUES ('CLOSED')")
    with opens(schema) as db:
        users = [db, quorate.attach("shop", schema)]
        if way != "standalone":
            users.append(quorate.visit(address, schema))
        assert [tickets(it) for it in users] == [[ticket.Status.CLOSED]] * len(users)
        for user in users[1:]:
            user.close()
        assert db.apply_schema(schema) == ""
        assert caplog.text.count(WARNING) == is_merged * (len(users) + 1)
        ran = run_python("-m", "quorate", "schema", "apply", "models:larger", "--attach", "shop")
        assert (ran.returncode, WARNING in ran.stderr) == (0, is_merged), ran.stderr
        assert db.sql("SELECT count(*) FROM Note").scalar() == 0


def test_data_that_neither_form_fits_is_refused(models: dict[str, Any]) -> None:
    other = "declare database shop; class Ticket { double status; list; };"
    with quorate.open("shop", other, folder="data", shared=True) as db:
        db.sql("INSERT INTO Ticket VALUES (0.5)")
        with pytest.raises(quorate.UsageError, match="Ticket_Status"):
            db.apply_schema(models["schema"])
        ran = run_python("-m", "quorate", "schema", "apply", "models:schema", "--attach", "shop")
        assert ran.returncode == 1 and "Ticket_Status" in ran.stdout, ran
    with pytest.raises(quorate.OpenError, match="Ticket_Status"):
        quorate.open("shop", models["schema"], folder="data")
