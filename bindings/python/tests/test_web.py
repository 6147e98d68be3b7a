"""The web service of the samples, under Gunicorn, as its users start it."""

from __future__ import annotations

import json
import os
import signal
from pathlib import Path
from urllib.error import URLError
from urllib.request import Request, urlopen

from kit import Child, until, when
from quorate.testing import free_addresses

SAMPLES = Path(__file__).parents[1] / "samples"


def ask(address: str, path: str, method: str = "GET") -> object:
    with urlopen(Request(f"http://{address}{path}", method=method), timeout=30) as answer:
        return json.load(answer)


def await_votes(address: str, votes: int) -> None:
    """Waits until ten answers in a row have this many votes: workers take turns."""
    right = [{"tea": votes}] if votes else [{"tea": 0}, {}]
    until(
        lambda: all(ask(address, "/votes") in right for _ in range(10)),
        f"{votes} votes",
        despite=(URLError, ConnectionError),
    )


def workers(master: int) -> list[int]:
    return [int(pid) for pid in Path(f"/proc/{master}/task/{master}/children").read_text().split()]


def test_a_worker_that_is_killed_costs_no_vote() -> None:
    address, *nodes = free_addresses(4)
    command = ["-m", "gunicorn", "web:app", "--bind", address, "--workers", "3"]
    command += ["--worker-class", "uvicorn_worker.UvicornWorker", "--chdir", str(SAMPLES)]
    with Child.python(
        *command, env={**os.environ, "NODES": ",".join(nodes)}, stdout=None
    ) as gunicorn:
        await_votes(address, 0)
        for _ in range(20):
            ask(address, "/votes/tea", "POST")
        await_votes(address, 20)
        before = workers(gunicorn.pid)
        os.kill(before[0], signal.SIGKILL)
        for _ in range(20):
            ask(address, "/votes/tea", "POST")
        when(lambda: workers(gunicorn.pid), lambda now: len(now) >= 3 and before[0] not in now)
        await_votes(address, 40)
        gunicorn.terminate()
        assert gunicorn.wait(timeout=60) == 0
