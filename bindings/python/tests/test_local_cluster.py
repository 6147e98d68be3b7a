"""``quorate.testing.LocalCluster``."""

from __future__ import annotations

import re

import pytest
from kit import until
from quorate.testing import LocalCluster

SCHEMA = "declare database site;"


def test_the_end_of_a_local_cluster_is_silent(caplog: pytest.LogCaptureFixture) -> None:
    def warnings() -> list[str]:
        return [text for text in caplog.messages if "commits are refused" in text]

    for _ in range(2):
        with LocalCluster(3, SCHEMA):
            pass
    # The log keeps its order, so this warning comes after any from the blocks above.
    with LocalCluster(2, SCHEMA) as nodes:
        nodes.kill(1)
        until(lambda: any("of 2" in text for text in warnings()))
    assert [re.findall(r"\d of \d votes", text) for text in warnings()] == [["1 of 2 votes"]]
