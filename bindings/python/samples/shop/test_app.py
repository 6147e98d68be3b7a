"""Tests of the shop. The test owns a database in memory, and the application attaches to it."""

import time
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from uuid import UUID, uuid4

import pytest
import quorate
from quorate import aio

pytest.importorskip("fastapi")

from fastapi.testclient import TestClient

from . import jobs
from .app import app
from .models import schema


@pytest.fixture
def owner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[quorate.Database]:
    monkeypatch.setenv("QUORATE_SHARE_DIR", str(tmp_path / "share"))  # apart from a real shop
    with quorate.open("shop", schema, shared=True) as db:
        yield db


@pytest.fixture
def client(owner: quorate.Database) -> Iterator[TestClient]:
    with TestClient(app) as client:
        client.post("/sessions", json={"customer": "ada"})
        yield client


def test_a_repeated_order_is_placed_once(client: TestClient) -> None:
    order = {"id": str(uuid4()), "total": "9.50"}
    assert client.post("/orders", json=order).status_code == 201
    assert client.post("/orders", json=order).status_code == 409
    assert client.get(f"/orders/{order['id']}").json()["total"] == "9.50"


def test_an_old_session_expires(client: TestClient, owner: quorate.Database) -> None:
    owner.sql("UPDATE Session SET seen = datetime('now', '-1 hour')")
    while owner.sql("SELECT count(*) FROM Session").scalar():
        time.sleep(0.05)
    assert client.get(f"/orders/{uuid4()}").status_code == 401


@pytest.mark.parametrize(("failures", "state"), [(2, "billed"), (jobs.ATTEMPTS, "failed")])
def test_a_failed_bill_is_tried_again(
    client: TestClient, monkeypatch: pytest.MonkeyPatch, failures: int, state: str
) -> None:
    calls: list[UUID] = []

    async def bill(order: UUID) -> None:
        calls.append(order)
        if len(calls) <= failures:
            raise OSError("the provider is down")

    monkeypatch.setattr(jobs, "bill", bill)
    monkeypatch.setattr(jobs, "FIRST_RETRY", timedelta(milliseconds=1))
    monkeypatch.setattr(jobs, "IDLE_SECONDS", 0.01)
    id = client.post("/orders", json={"id": str(uuid4()), "total": "1"}).json()["id"]
    while (order := client.get(f"/orders/{id}").json())["state"] == "new":
        time.sleep(0.05)
    assert (order["state"], len(calls)) == (state, min(failures + 1, jobs.ATTEMPTS))


def test_without_a_database_the_answer_is_503(
    client: TestClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def run(*_: object) -> None:
        raise quorate.NoQuorumError("no quorum")

    monkeypatch.setattr(aio.Database, "run", run)
    answer = client.get(f"/orders/{uuid4()}")
    assert (answer.status_code, answer.json()) == (503, {"detail": "nothing was stored"})
