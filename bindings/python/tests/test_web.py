"""The web service of the samples, as its users start it."""

from __future__ import annotations

import json
import sqlite3
from contextlib import ExitStack, closing
from pathlib import Path
from urllib.error import HTTPError

import pytest
import quorate
from app_servers import Server, ask, needs_servers
from kit import LIMIT, Child, free_addresses, until

SAMPLES = Path(__file__).parents[1] / "samples"


@needs_servers
def test_the_votes_outlive_their_owner(share_dir: Path, tmp_path: Path) -> None:
    def have(votes: int) -> bool:
        return all(json.loads(ask(one, "/votes")) == {"tea": votes} for one in addresses)

    addresses = free_addresses(2)
    with ExitStack() as stack:
        for kind, address in zip(["preload", "uwsgi", "celery"], [*addresses, ""], strict=True):
            stack.enter_context(Server(kind, SAMPLES / "web.py", address, 1, tmp_path))
        with Child.python(SAMPLES / "web.py", cwd=tmp_path):
            until(lambda: [ask(one, "/votes") for one in addresses], despite=OSError)
            for address in addresses:
                ask(address, "/votes/tea", "POST")
            ask(addresses[0], "/later/tea", "POST")
            until(lambda: have(3))
        assert have(3)
        with pytest.raises(HTTPError, match="503") as refused:
            ask(addresses[0], "/votes/tea", "POST")
        refused.value.close()
        with Child.python(SAMPLES / "web.py", cwd=tmp_path):
            until(lambda: ask(addresses[0], "/votes/tea", "POST"), despite=HTTPError)
            until(lambda: have(4))


@needs_servers
def test_the_queue_exists_before_any_worker_starts(share_dir: Path, tmp_path: Path) -> None:
    """Of two processes that create it at once, one fails."""
    with (
        Child.python(SAMPLES / "web.py", cwd=tmp_path),
        quorate.attach("votes", wait=LIMIT),
        closing(sqlite3.connect(tmp_path / "tasks.sqlite")) as broker,
    ):
        assert broker.execute("SELECT name FROM kombu_queue").fetchall() == [("celery",)]
