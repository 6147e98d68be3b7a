"""A listing of all names reads the tree once."""

from __future__ import annotations

from contextlib import closing
from typing import Any

import pytest
import quorate
from pyros import SCHEMA, URI
from quorate import zookeeper as zk
from quorate.naming._directory import Directory, Entry


@pytest.mark.parametrize("refusal", [zk.UnimplementedError, zk.MarshallingError, zk.ConnectionLoss])
def test_one_read_finds_the_same_as_single_reads(
    monkeypatch: pytest.MonkeyPatch, refusal: type[Exception]
) -> None:
    def refuse(*_: Any) -> None:
        raise refusal("planted")

    with (
        quorate.open("site", SCHEMA, coordination=True) as db,
        closing(Directory(db.serve_zookeeper("127.0.0.1:0").address, "/pyro", {})) as directory,
    ):
        for number in range(20):
            directory.register(f"a/{number}", URI, frozenset([str(number)]), is_safe=True)
        directory.offer("offered", Entry(URI, frozenset()))
        with monkeypatch.context() as patch:
            patch.setattr(zk.Session, "get", None)
            at_once = directory.find_all(directory.names())
        assert len(at_once) == 21 and at_once["offered"].is_offered
        monkeypatch.setattr(zk.Session, "subtree", refuse)
        assert directory.find_all(directory.names()) == at_once
