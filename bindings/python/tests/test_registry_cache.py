"""The registry's cache file: merging, damage, and files that must be left alone."""

from __future__ import annotations

import fcntl
import json
import os
import pickle
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from kit import LIMIT, together
from quorate.registry import _cache, funcs
from quorate.zookeeper import ZnodeStat
from registry_rig import Rig

ENTRY = {"path": "/web", "data": None, "children": ["a"], "stat": ZnodeStat(*range(11))}
WHOLE = json.dumps({"/web": ENTRY}).encode()


def offline(cachefile: Path) -> Any:
    """The result for /web while the cluster is away."""
    with Rig(is_remote=False) as rig:
        nd = rig.registry(cachefile=cachefile)
        nd.stop()
        return nd.get("/web")


def test_writers_merge_and_readers_see_whole_files(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_cache, "LOCK_WAIT_SECONDS", LIMIT)
    file = tmp_path / "cache"

    def write(writer: int) -> None:
        for number in range(5):
            assert funcs.save_dict({f"/{writer}/{number}": ENTRY}, file)
            assert funcs.load_dict(file)[f"/{writer}/{number}"] == ENTRY

    together(*(partial(write, writer) for writer in range(4)))
    assert len(json.loads(file.read_text())) == 20 and file.stat().st_mode & 0o777 == 0o600
    assert sorted(os.listdir(tmp_path)) == ["cache", "cache.lock"]


def test_a_paused_writer_does_not_stop_the_others(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_cache, "LOCK_WAIT_SECONDS", 0.01)
    with open(tmp_path / "cache.lock", "w") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        assert funcs.save_dict({"/web": ENTRY}, tmp_path / "cache")
    assert offline(tmp_path / "cache") == ENTRY


def test_a_damaged_file_is_ignored_and_then_replaced(tmp_path: Path) -> None:
    file = tmp_path / "cache"
    changes: list[dict[str, Any]] = [{"stat": [1]}, {"children": "a"}, {"children": [1]}]
    entries = [{**ENTRY, **change} for change in [*changes, {"data": 1}]] + [{}, 1]
    contents = [b"", WHOLE[:-1], b"\xff\0", b"[]", b"[" * 100_000]
    for content in contents + [json.dumps({"/web": entry}).encode() for entry in entries]:
        file.write_bytes(content)
        assert offline(file) is False, content
        assert funcs.save_dict({"/web": ENTRY}, file)
        assert funcs.load_dict(file) == {"/web": ENTRY}


def test_a_file_from_an_editor_is_read(tmp_path: Path) -> None:
    text = json.dumps({"/web": ENTRY}, indent=2).replace("\n", "\r\n")
    for encoding in ("utf-8-sig", "utf-16"):
        (tmp_path / "cache").write_bytes(text.encode(encoding))
        assert offline(tmp_path / "cache") == ENTRY


def test_a_pickle_is_neither_loaded_nor_replaced(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    file, content = tmp_path / "cache", pickle.dumps({"/web": ENTRY})
    file.write_bytes(content)
    assert offline(file) is False and "is a pickle" in caplog.text
    assert funcs.save_dict({"/web": ENTRY}, file) and offline(file) == ENTRY
    assert file.read_bytes() == content


def test_a_place_that_cannot_hold_the_file_stops_nothing(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    for place in (tmp_path / "pipe", tmp_path, tmp_path / "no folder" / "cache"):
        assert not funcs.save_dict({"/web": ENTRY}, place) and offline(place) is False
    assert os.listdir(tmp_path) == ["pipe"] and (tmp_path / "pipe").is_fifo()


def test_a_file_of_another_user_is_not_believed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "cache"
    file.write_bytes(WHOLE)
    if os.geteuid() == 0:
        os.chown(file, 1, 1)
    else:
        monkeypatch.setattr(os, "geteuid", lambda: 0)
    assert offline(file) is False


def test_the_file_has_a_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_cache, "FILE_BYTES_MAX", len(WHOLE))
    assert funcs.save_dict({"/web": ENTRY}, tmp_path / "cache")
    assert not funcs.save_dict({"/more": ENTRY}, tmp_path / "cache")
    assert offline(tmp_path / "cache") == ENTRY
