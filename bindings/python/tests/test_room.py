"""A database with few records takes little room on disk: programs have one for each tenant."""

from __future__ import annotations

from pathlib import Path

import pytest
import quorate
from conftest import SCHEMA
from quorate import exdb


def room(folder: Path) -> int:
    """The bytes that all files in a folder, and in the folders below it, take on the disk."""
    return sum(path.stat().st_blocks * 512 for path in folder.rglob("*") if path.is_file())


def test_a_small_database_takes_little_room(tmp_path: Path) -> None:
    with quorate.open("small", SCHEMA, durable=tmp_path) as db:
        with db.transaction() as tx:
            tx.Item.insert(name="a")
        assert room(tmp_path) < 400 << 10


def test_a_small_database_of_exdb_takes_little_room(tmp_path: Path) -> None:
    exdb.init_runtime(is_disk=True)
    schema = exdb.load_dictionary(SCHEMA)
    database = exdb.open_database("small", schema, is_disk=True, disk_path=tmp_path / "small")
    try:
        with database.connect() as con:
            con.startTransaction()
            con.new("Item").name = "a"
            con.commit()
        assert 0 < room(tmp_path) < 400 << 10
    finally:
        database.close()


@pytest.mark.parametrize(("interval", "has_checkpoint"), [(None, False), (50_000, True)])
def test_a_program_sets_the_interval_of_checkpoints(
    tmp_path: Path, interval: int | None, has_checkpoint: bool
) -> None:
    with (
        quorate.open("small", SCHEMA, durable=tmp_path, checkpoint_bytes=interval) as db,
        db.transaction() as tx,
    ):
        tx.Item.insert(name="a" * 60_000)
    assert any(tmp_path.glob("checkpoint-*/*.log")) == has_checkpoint


def test_an_interval_of_checkpoints_needs_a_folder_and_a_number(tmp_path: Path) -> None:
    with pytest.raises(quorate.ParameterError, match="Pass durable"):
        quorate.open("small", SCHEMA, checkpoint_bytes=1 << 20)
    with pytest.raises(quorate.ParameterError, match="invalid value -1 for checkpoint_bytes"):
        quorate.open("small", SCHEMA, durable=tmp_path, checkpoint_bytes=-1)
