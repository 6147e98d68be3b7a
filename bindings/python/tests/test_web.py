"""The web service of the samples, as its users start it."""

from __future__ import annotations

import json
from contextlib import ExitStack
from pathlib import Path
from urllib.error import HTTPError

import pytest
from app_servers import Server, ask, needs_servers
from kit import Child, until
from quorate.testing import free_addresses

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
            until(lambda: ask(addresses[0], "/later/tea", "POST"), despite=HTTPError)
            until(lambda: have(3))
        assert have(3)
        with pytest.raises(HTTPError, match="503") as refused:
            ask(addresses[0], "/votes/tea", "POST")
        refused.value.close()
        with Child.python(SAMPLES / "web.py", cwd=tmp_path):
            until(lambda: ask(addresses[0], "/votes/tea", "POST"), despite=HTTPError)
            until(lambda: have(4))
