"""The web service of the samples, under Gunicorn, as its users start it."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from urllib.error import URLError
from urllib.request import Request, urlopen

from quorate.testing import free_addresses

SAMPLES = Path(__file__).parents[1] / "samples"


def ask(address: str, path: str, method: str = "GET") -> object:
    with urlopen(Request(f"http://{address}{path}", method=method), timeout=30) as answer:
        return json.load(answer)


def await_votes(address: str, votes: int) -> None:
    """Waits until ten answers in a row have this many votes: workers take turns."""
    deadline, agreed = time.monotonic() + 60, 0
    while agreed < 10:
        try:
            seen = ask(address, "/votes")
        except (URLError, ConnectionError):
            seen = "nobody answers"
        agreed = agreed + 1 if seen == {"tea": votes} or (votes, seen) == (0, {}) else 0
        assert time.monotonic() < deadline, seen
        time.sleep(0.02)


def workers(master: int) -> list[int]:
    return [int(pid) for pid in Path(f"/proc/{master}/task/{master}/children").read_text().split()]


def test_a_worker_that_is_killed_costs_no_vote() -> None:
    address, *nodes = free_addresses(4)
    gunicorn = subprocess.Popen(
        [
            *(sys.executable, "-m", "gunicorn", "web:app", "--bind", address, "--workers", "3"),
            *("--worker-class", "uvicorn_worker.UvicornWorker", "--chdir", SAMPLES),
        ],
        env={**os.environ, "NODES": ",".join(nodes)},
    )
    try:
        await_votes(address, 0)
        for _ in range(20):
            ask(address, "/votes/tea", "POST")
        await_votes(address, 20)
        before = workers(gunicorn.pid)
        os.kill(before[0], signal.SIGKILL)
        for _ in range(20):
            ask(address, "/votes/tea", "POST")
        while len(workers(gunicorn.pid)) < 3 or before[0] in workers(gunicorn.pid):
            time.sleep(0.05)
        await_votes(address, 40)
        gunicorn.terminate()
        assert gunicorn.wait(timeout=60) == 0
    finally:
        gunicorn.kill()
        gunicorn.wait()
