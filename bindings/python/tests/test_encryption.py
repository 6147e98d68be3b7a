"""Keys reach folders and backups from each interface, and are never shown."""

import asyncio
import logging
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import quorate
import sqlalchemy
from quorate import aio, dbapi, exdb
from quorate.testing import LocalCluster

SCHEMA = "declare database d; class Note { string text; list; };"
KEY, OTHER = "a1" * 32, "b2" * 32
MARK = "confidential"


def add(db: quorate.Database) -> None:
    with db.transaction() as tx:
        tx.Note.insert(text=MARK)


def count(db: quorate.Database) -> int:
    with db, db.transaction(write=False) as tx:
        return len(list(tx.Note))


def is_hidden(folder: Path) -> bool:
    files = [file for file in folder.rglob("*") if file.is_file()]
    return bool(files) and all(MARK.encode() not in file.read_bytes() for file in files)


def test_a_folder_needs_its_key(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.DEBUG)
    folder, file = tmp_path / "data", tmp_path / "key"
    with quorate.open("d", SCHEMA, durable=folder, key=KEY) as db:
        add(db)
        shown = repr(db)
    assert is_hidden(folder)
    for wrong in (None, OTHER):
        with pytest.raises(quorate.WrongKeyError) as caught:
            quorate.open("d", SCHEMA, durable=folder, key=wrong)
        shown += repr(caught.value)
    file.write_text(f"{OTHER}\n")
    with pytest.raises(quorate.ParameterError, match="looks like a file name"):
        quorate.open("d", SCHEMA, durable=folder, key=str(file), former_key=KEY)
    assert count(quorate.open("d", SCHEMA, durable=folder, key=file, former_key=KEY)) == 1
    assert count(quorate.open("d", SCHEMA, durable=folder, key=OTHER.encode())) == 1
    assert all(key not in shown + caplog.text for key in (KEY, OTHER))


def test_a_useless_key_is_refused(tmp_path: Path) -> None:
    cases: list[dict[str, Any]] = [
        {"key": KEY, "durable": None},
        {"former_key": KEY},
        *({"key": key} for key in ("", [KEY], KEY * 100, f"{KEY}\ud800", tmp_path / "missing")),
    ]
    for options in cases:
        options.setdefault("durable", tmp_path)
        with pytest.raises(quorate.ParameterError, match="key") as caught:
            quorate.open("d", SCHEMA, **options)
        assert KEY not in str(caught.value)
    assert not list(tmp_path.iterdir())
    with quorate.open("d", SCHEMA, durable=tmp_path / "data") as db:
        db.backup(tmp_path / "plain")
    with pytest.raises(quorate.WrongKeyError, match="not encrypted"):
        quorate.restore("d", tmp_path / "plain", key=KEY)
    with pytest.raises(quorate.WrongKeyError, match="not encrypted"):
        quorate.open("d", SCHEMA, durable=tmp_path / "data", key=KEY)


def test_backups_have_the_folders_key_or_their_own(tmp_path: Path) -> None:
    full, more, new = tmp_path / "full", tmp_path / "more", tmp_path / "new"

    async def save() -> None:
        async with await aio.open("d", SCHEMA, durable=tmp_path / "data", key=KEY) as db:
            await asyncio.to_thread(add, db.blocking)
            index = await db.backup(full)
            await asyncio.to_thread(add, db.blocking)
            await db.backup(more, since=index, key=OTHER)

    asyncio.run(save())
    for wrong in (None, OTHER):
        with pytest.raises(quorate.WrongKeyError):
            quorate.restore("d", full, key=wrong)
    assert count(quorate.restore("d", full, key=KEY)) == 1
    quorate.restore("d", full, more, durable=new, key=OTHER, former_key=KEY).close()
    assert count(quorate.open("d", SCHEMA, durable=new, key=OTHER)) == 2
    assert is_hidden(tmp_path)


def test_a_node_comes_back_with_its_key(tmp_path: Path) -> None:
    with LocalCluster(1, SCHEMA, durable=tmp_path, key=KEY) as cluster:
        add(cluster[0])
        cluster.kill(0)
        cluster.start(0)
        with cluster[0].transaction(freshness="linearizable") as tx:
            assert [note.text for note in tx.Note] == [MARK]
    assert is_hidden(tmp_path)
    with pytest.raises(quorate.WrongKeyError):
        LocalCluster(1, SCHEMA, durable=tmp_path, key=OTHER)


def test_each_sql_connection_needs_the_key(tmp_path: Path) -> None:
    folder, file = tmp_path / "data", tmp_path / "key"

    def others_are_refused() -> None:
        for wrong in (None, OTHER):
            with pytest.raises(dbapi.OperationalError) as caught:
                dbapi.connect(folder=folder, key=wrong)
            assert isinstance(caught.value.__cause__, quorate.WrongKeyError)

    with closing(dbapi.connect(folder=folder, key=KEY, autocommit=True)) as con:
        con.execute(f"CREATE TABLE {MARK} (n INTEGER)")
        con.execute(f"INSERT INTO {MARK} VALUES (7)")
        dbapi.connect(folder=folder, key=KEY.encode()).close()
        others_are_refused()
    others_are_refused()
    file.write_text(OTHER)
    url = f"quorate:///{folder}?key_file={file}"
    engine = sqlalchemy.create_engine(url, connect_args={"former_key": KEY})
    with engine.connect() as connection:
        assert connection.exec_driver_sql(f"SELECT n FROM {MARK}").scalar() == 7
    engine.dispose()
    assert is_hidden(folder)


def test_exdb_takes_ciphers(tmp_path: Path) -> None:
    exdb.init_runtime(is_disk=True)
    schema, file = exdb.load_dictionary(SCHEMA), tmp_path / "backup"
    with pytest.raises(exdb.ParameterError, match="is_disk"):
        exdb.open_database("d", schema, cipher_key=KEY)
    db = exdb.open_database("d", schema, True, disk_path=tmp_path / "data", cipher_key=KEY)
    with closing(db), closing(db.connect()) as con:
        con.startTransaction()
        con.new("Note").text = MARK
        con.commit()
        con.createBackup(file, "first", cipher="")
        con.createBackup(file, cipher=OTHER)
        told = {(it.Label, it.Flags, it.DbName) for it in con.listBackup(file, cipher=KEY)}
        assert told == {("first", 2, "d"), ("", 2, "")}
    assert is_hidden(tmp_path)
    with closing(exdb.open_database("d", schema)) as db, closing(db.connect()) as con:
        con.createBackup(file, "plain", cipher="")
        with pytest.raises(exdb.ParameterError, match="not encrypted"):
            con.restoreBackup(file, cipher=KEY)
        with pytest.raises(exdb.WrongKeyError):
            con.restoreBackup(file, "first", OTHER)
        con.restoreBackup(file, "first", KEY)
        assert con.getStats()["records"] == {"Note": 1}
