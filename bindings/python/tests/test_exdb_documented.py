"""Programs like those in eXtremeDB's documentation, written anew, and others that use the features
that it lists."""

from __future__ import annotations

import inspect
import os
import pickle
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import quorate
from kit import together, until
from quorate import exdb
from quorate._exdb import backups
from quorate._exdb.tls import tls_options

SCHEMA = """
#define uint4       unsigned<4>
#define int4        signed<4>
#define NAME_LENGTH 20

declare database documented;

class Record {
    int4 i4;
    string str;
    unique tree<i4> by_i4;
    tree<str> by_str;
    event <new> added;
};

class Person {
    char<NAME_LENGTH> name;
    uint4 salary;
    autoid[1000];
    tree<name> pk;
};

class Note { string text; list; };
"""


@pytest.fixture(params=["mursiw", "mvcc"])
def db(request: pytest.FixtureRequest) -> Iterator[exdb.Database]:
    exdb.init_runtime(False, request.param, False, True)
    database = exdb.open_database("documented", exdb.load_dictionary(SCHEMA))
    yield database
    database.close()


def fill(con: exdb.Connection, *numbers: int) -> None:
    for number in numbers:
        con.startTransaction(exdb.Transaction.MCO_READ_WRITE)
        record = con.new("Record")
        record.i4 = number
        record.str = f"String {number}"
        con.commit()


def test_the_quick_start() -> None:
    exdb.init_runtime()
    schema = "#define uint4 unsigned<4>\ndeclare database opendb; class myclass { uint4 i4; };"
    dictionary = exdb.load_dictionary(schema)
    db = exdb.open_database("myopendb", dictionary)
    con = db.connect()
    con.startTransaction()
    made = con.new("myclass")
    made.i4 = 10
    assert made.i4 == 10
    con.commit()
    con.close()
    assert db.GetRunTimeInfo()["version"] == quorate.__version__
    db.close()


def test_records_are_found_updated_and_removed(db: exdb.Database) -> None:
    con = db.connect()
    fill(con, 3, 1, 2)

    con.startTransaction(exdb.Transaction.MCO_READ_WRITE)
    cursor = con.cursor()
    record = cursor.find("Record", "by_i4", 2)
    assert record is not None
    record.str = "Updated string"
    cursor.close()
    con.commit()

    con.startTransaction(exdb.Transaction.MCO_READ_WRITE)
    found = con.cursor().find("Record", "by_i4", 3)
    assert found is not None
    con.remove(found)
    con.commit()

    con.startTransaction(exdb.Transaction.MCO_READ_ONLY)
    cursor = con.cursor("Record", "by_i4")
    assert [(rec.i4, rec.str) for rec in cursor] == [(1, "String 1"), (2, "Updated string")]
    cursor.close()
    con.rollback()
    con.close()


def test_operations_have_their_numbers(db: exdb.Database) -> None:
    with db.connect() as con:
        fill(con, 10, 20, 30)
        con.startTransaction()
        cursor = con.cursor()

        def found(op: int, value: int) -> int | None:
            record = cursor.search("Record", "by_i4", op, value)
            return None if record is None else record.i4

        expected = {1: 10, 2: 20, 3: 20, 4: 20, 5: 30}
        assert {number: found(number, 20) for number in expected} == expected
        names = ["LessThan", "LessOrEquals", "Equals", "GreaterOrEquals", "GreaterThan"]
        assert [found(exdb.Operation[name], 20) for name in names] == [*expected.values()]
        assert [found(exdb.Operation.Equals, 25), found(3, 25)] == [None, None]
        # The short names have other numbers, and mean the same.
        short = [exdb.MCO_LT, exdb.MCO_LE, exdb.MCO_EQ, exdb.MCO_GE, exdb.MCO_GT]
        assert short == [0, 1, 2, 3, 4]
        assert [found(op, 20) for op in short] == [*expected.values()]
        assert [found(pickle.loads(pickle.dumps(op)), 20) for op in short] == [*expected.values()]
        for op in (exdb.Operation.Overlaps, 9, 77, -1):
            with pytest.raises(exdb.ParameterError, match="Operation.LessThan"):
                found(op, 20)
        con.rollback()


def test_kinds_of_transactions(db: exdb.Database) -> None:
    kinds = exdb.Transaction
    with db.connect() as con:
        for kind in (kinds.MCO_UPDATE, kinds.MCO_READ_WRITE, kinds.MCO_EXCLUSIVE):
            con.startTransaction(kind, kinds.MCO_TRANS_HIGH)
            con.new("Note").text = f"{kind}"
            con.commit()
        con.startTransaction(kinds.MCO_READ_ONLY, kinds.MCO_TRANS_IDLE)
        assert [note.text for note in con.cursor("Note")] == ["1", "2", "3"]
        con.rollback()
    assert (exdb.MCO_UPDATE, exdb.MCO_EXCLUSIVE) == (1, 3)


def test_classes_and_indexes_are_names_or_objects(db: exdb.Database) -> None:
    cls, index = db.dictionary.classes["Record"], db.dictionary.indexes["by_i4"]
    with db.connect() as con:
        fill(con, 2, 1)
        con.startTransaction()
        for cursor in (
            con.cursor("Record", "by_i4"),
            con.cursor(cls, index),
            con.cursor(cls, idx=index),
        ):
            assert [record.i4 for record in cursor] == [1, 2]
        cursor = con.cursor()
        assert cursor.find(cls, index, 2) and cursor.search(cls, index, exdb.Operation.Equals, 2)
        con.new(cls).i4 = 3
        con.deleteAll(cls)
        assert con.cursor(cls, index).first() is None
        with pytest.raises(exdb.UnknownNameError, match="has no index 'pk'"):
            con.cursor(cls, db.dictionary.indexes["pk"])
        con.rollback()


def test_a_cursor_steps(db: exdb.Database) -> None:
    with db.connect() as con:
        fill(con, 3, 1, 4, 2)
        con.startTransaction()
        for name in ("Chris", "Anna", "Bob"):
            con.new("Note").text = name
        cursor = con.cursor("Record", "by_i4")
        first = cursor.first()
        assert first is not None and first.i4 == 1
        cursor.skip()
        here = cursor.current()
        assert here is not None and here.i4 == 2
        cursor = con.cursor("Note")  # which only has a list
        assert [note.text for note in cursor] == ["Chris", "Anna", "Bob"]
        steps = (
            cursor.last, cursor.next, cursor.prev, cursor.prev, cursor.current, cursor.first,
            cursor.next, cursor.prev, cursor.prev, cursor.next, cursor.skip, cursor.skip,
        )  # fmt: skip
        seen = [found and found.text[0] for found in (step() for step in steps)]
        assert seen == ["B", None, "B", "A", "A", "C", "A", "C", None, "C", "A", "B"]
        con.rollback()
        con.startTransaction()
        for name in ("Chris", "Anna"):
            con.new("Person").name = name
        con.commit()
        con.startTransaction()
        people = con.cursor("Person", "pk")
        people.first()
        assert people.getAutoId() == 2
        con.rollback()


def test_rows_are_fetched(db: exdb.Database) -> None:
    with db.connect() as con:
        fill(con, *range(1, 106))
        con.startTransaction()
        cursor = con.cursor("Record", "by_i4")
        row: Any = cursor.fetchone()
        assert row == (1, "String 1") and (row.i4, row.str) == row
        assert [number for number, _ in cursor.fetchmany(2)] == [2, 3]
        assert (cursor.arraysize, len(cursor.fetchmany())) == (100, 100)
        cursor.arraysize = 1
        assert cursor.fetchmany() == [(104, "String 104")]
        assert cursor.fetchall() == [(105, "String 105")]
        assert (cursor.fetchone(), cursor.fetchmany(), cursor.fetchall()) == (None, [], [])
        assert cursor.rowcount == -1
        refused: list[Callable[..., object]] = [cursor.execute, cursor.execute_many]
        for call in refused:
            with pytest.raises(exdb.UsageError, match="no such table"):
                call("DELETE FROM Missing", [])
        con.rollback()


def test_statistics_have_the_documented_keys(db: exdb.Database) -> None:
    with db.connect() as con:
        fill(con, 1, 2, 3)
        told = con.getStats()
        assert told["PageSize"] == 256 and 0 < told["FreePages"] < told["TotalPages"]
        assert told["records"]["Record"] == 3
        con.startTransaction(exdb.Transaction.MCO_READ_ONLY)
        told = con.getClassStats("Record")
        assert told == con.getClassStats(db.dictionary.classes["Record"])
        assert (told["ObjectsNum"], told["VersionsNum"], told["records"]) == (3, 3, 3)
        assert {"CorePages", "BlobPages", "CoreSpace"} <= told.keys()
        con.rollback()
        for index in ("by_i4", "Record.by_i4", db.dictionary.indexes["by_i4"]):
            told = con.getIndexStats(index)
            assert (told["Label"], told["KeysNum"], told["ClassCode"]) == ("Record.by_i4", 3, 1)
        with pytest.raises(exdb.UnknownNameError, match="no index 'by_i5'"):
            con.getIndexStats("by_i5")


def test_a_backup_is_made_every_night(db: exdb.Database, tmp_path: Path) -> None:
    file, other = tmp_path / "nightly.backup", tmp_path / "data.csv"
    with db.connect() as con:
        for night in (1, 2, 3):
            fill(con, night)
            label = "first/night" if night == 1 else None
            assert con.createBackup(file, label, exdb.Backup.MCO_BACKUP_TYPE_AUTO, 9) == night
        kept, newest = con.listBackup(file)
        assert (kept.Label, kept.TransNo, kept.BackupNo) == ("first/night", 1, 1)
        assert (newest.Label, newest.TransNo, newest.BackupNo) == ("", 3, 2)
        assert newest.DbName == "documented" and newest.Size == file.stat().st_size
        other.write_text("1,2")
        with pytest.raises(FileExistsError, match="not a backup"):
            con.createBackup(filename=other)
        assert other.read_text() == "1,2"
        with pytest.raises(exdb.UsageError, match="quorate snapshot restore .*first%2Fnight"):
            con.restoreBackup(file, "first/night")  # there is data
        con.startTransaction()
        con.deleteAll("Record")
        con.commit()
        for given, count in (((file, "first/night"), 1), ((file,), 3)):
            con.restoreBackup(*given)
            con.startTransaction()
            assert len(con.cursor("Record").fetchall()) == count
            con.deleteAll("Record")
            con.commit()
        with pytest.raises(exdb.UsageError, match="no backup with this name"):
            con.restoreBackup(file, "second night")
        damaged = tmp_path / "damaged"
        damaged.write_bytes(file.read_bytes()[:-50])
        with pytest.raises(exdb.Error):
            con.restoreBackup(damaged)
        head = bytearray(file.read_bytes())
        head[60] ^= 1
        damaged.write_bytes(head)
        for read in (con.listBackup, con.restoreBackup):
            with pytest.raises(exdb.ParameterError, match="damaged: the backup is damaged at"):
                read(damaged)
        fill(con, 7)  # it works on
        damaged.unlink()
    for backup, count in ((kept.File, 1), (newest.File, 3)):
        with quorate.restore("again", backup) as restored:
            assert restored.statistics()["records"]["Record"] == count
    assert sorted(path.name for path in tmp_path.iterdir()) == [
        "data.csv",
        "nightly.backup",
        "nightly.backup.first%2Fnight",
    ]
    assert {path.stat().st_mode & 0o77 for path in tmp_path.glob("nightly*")} == {0}


def test_an_unfinished_backup_is_not_listed_and_leaves_nothing(
    db: exdb.Database, tmp_path: Path
) -> None:
    file = tmp_path / "backup"
    with db.connect() as con:
        con.createBackup(file)

        def save(path: str) -> int:
            index = db._native.backup(path)
            assert [found.File for found in con.listBackup(file)] == [str(file)]
            return index

        backups.create(save, file, None, 0)
        with pytest.raises(OSError, match="too long"):
            con.createBackup(file, "x" * 300)
    assert [*tmp_path.iterdir()] == [file]


def test_a_label_needs_no_links(
    db: exdb.Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise PermissionError("not on this file system")

    synced: list[int] = []
    monkeypatch.setattr(os, "fsync", lambda file: synced.append(os.fstat(file).st_size))
    monkeypatch.setattr(os, "link", refuse)
    with db.connect() as con:
        fill(con, 1)
        con.createBackup(tmp_path / "backup", "kept")
    newest, kept = sorted(tmp_path.iterdir())
    assert synced[0] == kept.stat().st_size
    assert newest.read_bytes() == kept.read_bytes()
    assert kept.name == "backup.kept" and kept.stat().st_mode & 0o777 == 0o600


def test_a_label_replaces_only_a_backup(db: exdb.Database, tmp_path: Path) -> None:
    schema = tmp_path / "shop.schema"
    schema.write_text(SCHEMA)
    with db.connect() as con, pytest.raises(FileExistsError, match=r"shop\.schema"):
        con.createBackup(tmp_path / "shop", "schema")
    assert [*tmp_path.iterdir()] == [schema] and schema.read_text() == SCHEMA


def test_an_empty_file_is_not_listed_as_a_backup(db: exdb.Database, tmp_path: Path) -> None:
    (tmp_path / "shop.lock").touch()
    with db.connect() as con:
        con.createBackup(tmp_path / "shop")
        assert [backup.Label for backup in con.listBackup(tmp_path / "shop")] == [""]


def test_the_main_thread_releases_event_waits(db: exdb.Database) -> None:
    heard: list[list[int]] = [[], []]

    def handle(own: list[int]) -> None:
        con = db.connect()
        while (record := con.waitEvent("added")) is not None:
            own.append(record.i4)
        con.close()

    threads = [threading.Thread(target=handle, args=(own,)) for own in heard]
    for thread in threads:
        thread.start()
    con = db.connect()
    number = 0
    while not all(heard):
        fill(con, number := number + 1)
        time.sleep(0.001)
    with db.connect():
        pass  # closing one connection ends no other connection's wait
    fill(con, number + 1)
    until(lambda: all(number + 1 in own for own in heard))
    con.releaseAllEvents()
    for thread in threads:
        thread.join()
    con.close()


def test_writers_take_turns() -> None:
    exdb.init_runtime(tmgr="mursiw")
    db = exdb.open_database("turns", exdb.load_dictionary(SCHEMA))
    with db.connect() as con:
        fill(con, 1)
        con.startTransaction()
        con.new("Person").name = "Anna"
        con.commit()

    def raise_salary() -> None:
        with db.connect() as con:
            for _ in range(50):
                con.startTransaction(exdb.Transaction.MCO_READ_WRITE)
                found = con.cursor().find("Person", "pk", "Anna")
                assert found is not None
                found.salary += 1
                con.commit()  # no conflict is possible

    together(*[raise_salary] * 4)
    with db.connect() as con, db.connect() as other:
        con.startTransaction()
        found = con.cursor("Person", "pk").first()
        assert found is not None and found.salary == 200
        # Readers do not wait, and one thread cannot wait for itself.
        other.startTransaction(exdb.Transaction.MCO_READ_ONLY)
        other.rollback()
        with pytest.raises(exdb.UsageError, match="another connection"):
            other.startTransaction()
        con.commit()
        other.startTransaction()
        other.rollback()
    # A forgotten transaction blocks no other writer.
    forgotten = db.connect()
    forgotten.startTransaction()
    with pytest.warns(ResourceWarning, match="never committed"):
        del forgotten
    with db.connect() as con:
        con.startTransaction()
        con.commit()
    db.close()


def test_a_database_on_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    exdb.init_runtime(True, "mursiw", False, False, DiskCompression=True, options=(5, 1))
    schema = exdb.load_dictionary(SCHEMA, persistent=True, nosort=True, largeDatabase=True)

    def open_it() -> exdb.Database:
        return exdb.open_database(
            dbname="kept", dictionary=schema, is_disk=True, max_indexes=1000, max_classes=100,
            mem_page_size=512, disk_page_size=8 * 256, disk_max_database_size=1 << 30,
            iot_agent_id=0, backup_map_size=1 << 20,
        )  # fmt: skip

    db = open_it()
    with db.connect() as con:
        fill(con, 1)
    db.close()
    db = open_it()
    with db.connect() as con:
        told = con.getStats()
        assert told["PageSize"] == 512 and told["TotalPages"] * 512 >= (1 << 30) - 1024
        assert told["LogFileSize"] > 0 <= told["DataFileSize"] and told["UsedDatabaseSize"] > 0
        con.startTransaction()
        assert con.cursor("Record").fetchall() == [(1, "String 1")]
        con.rollback()
    db.close()


def test_a_schema_is_read_from_a_path(tmp_path: Path) -> None:
    (tmp_path / "all.mco").write_text('#include "part.mco"', "utf-8-sig")
    (tmp_path / "part.mco").write_text(SCHEMA, "utf-8-sig")
    assert "Record" in exdb.load_dictionary(tmp_path / "all.mco", include_dir=str(tmp_path)).classes


def test_schemas_include_files(tmp_path: Path) -> None:
    types, more = tmp_path / "types.mco", tmp_path / "more"
    more.mkdir()
    types.write_text('#include "more/ints.mco"\n#define SYMBOL char<LENGTH>\n')
    (more / "ints.mco").write_text("#define LENGTH 4")
    schema = '#include "types.mco"\ndeclare database d;\nclass A { SYMBOL s; list; };'
    fields = exdb.load_dictionary(schema, include_dir=str(tmp_path)).classes["A"].fields
    assert fields == {"s": "char<4>"}
    outside = schema.replace("types.mco", "../types.mco")
    for text, folder in ((schema, "."), (outside, str(more))):
        with pytest.raises(quorate.SchemaError, match="#include"):
            exdb.load_dictionary(text, include_dir=folder)
    types.write_text('#include "types.mco"\n' * 2)
    with pytest.raises(exdb.ParameterError, match="too often"):
        exdb.load_dictionary(schema, include_dir=str(tmp_path))


@pytest.mark.parametrize("more", ["", "#include <stdint.h>\nint f(void); // Gerät\n"])
def test_headers_have_the_values_of_c(
    more: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "app.h").write_text(f"{more}#define MODE 0644\n#define N 010", "latin-1")
    schema = '#include "app.h"\ndeclare database d;\nclass A { uint4 m = MODE; char<N> s; list; };'
    dictionary = exdb.load_dictionary(schema, include_dir=str(tmp_path))
    assert dictionary.classes["A"].fields["s"] == "char<10>"
    assert "schema:3: warning: 010 is octal" in caplog.text
    exdb.init_runtime()
    db = exdb.open_database("header", dictionary)
    with db.connect() as con:
        con.startTransaction(exdb.Transaction.MCO_READ_WRITE)
        assert con.new("A").m == 0o644
        con.rollback()
    db.close()
    with pytest.raises(quorate.Error, match="schema:3: error: unknown type `uint3`"):
        exdb.load_dictionary(schema.replace("uint4", "uint3"), include_dir=str(tmp_path))


def test_meaningless_options_are_refused_in_one_sentence(db: exdb.Database) -> None:
    schema = exdb.load_dictionary(SCHEMA)
    refused: list[tuple[Callable[[], object], str]] = [
        (lambda: exdb.init_runtime(tmgr="other"), "tmgr .* 'mursiw'"),
        (lambda: exdb.init_runtime(tmgr="mursiw", cluster=True), "tmgr='mursiw' .* 'mvcc'"),
        (lambda: exdb.load_dictionary(SCHEMA, dumpxml=True), "dumpxml"),
        (lambda: exdb.load_dictionary(SCHEMA, genjava=True), "genjava"),
        (lambda: exdb.open_database("iot", schema, iot_agent_id=7), "iot_agent_id.*clusterParams"),
        (lambda: exdb.connect("localhost", 5001), "port: there is no server"),
        (lambda: exdb.connect("any", nodes=["a:1"]), "nodes: there is no server"),  # type: ignore[arg-type]
    ]
    for call, why in refused:
        with pytest.raises(exdb.ParameterError, match=why):
            call()
    for name in ("SqlServer", "IoT", "Perfmon"):
        with pytest.raises(AttributeError, match=f"{name}.*use|{name}.*share"):
            getattr(exdb, name)
    with pytest.raises(AttributeError, match="no attribute 'Curser'"):
        getattr(exdb, "Curser")  # noqa: B009


def test_certificates_are_named_as_for_openssl(tmp_path: Path) -> None:
    def certificate(name: str) -> str:
        return f"-----BEGIN CERTIFICATE-----\n{name}\n-----END CERTIFICATE-----\n"

    chain = "Node 0\n" + certificate("node") + certificate("between") + certificate("top")
    file = tmp_path / "node.pem"
    file.write_text(chain)
    signers = certificate("between") + certificate("top")
    for own in (file, str(file), chain, chain.encode()):
        found = tls_options({"cert_file_pem": own, "pkey_file_pem": "node.key"})
        assert found["ca_file_pem"].decode() + "\n" == signers
    with pytest.raises(exdb.ParameterError, match="Set ca_file_pem"):
        tls_options({"cert_file_pem": certificate("node")})
    with pytest.raises(exdb.ParameterError, match="unknown key 'cipher'"):
        tls_options({"cipher": ""})
    assert tls_options(
        {"ca_file_pem": "ca.pem", "verify_depth": 0, "cipher_list": "HIGH:!aNULL"}
    ) == {
        "ca_file_pem": "ca.pem",
        "verify_depth": 2,
    }
    suites = "HIGH:TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384"
    assert tls_options({"cipher_list": suites}) == {"cipher_list": suites.removeprefix("HIGH:")}


def test_the_interface_is_one_module() -> None:
    """Pickles name the module, and tracebacks and profiles its file."""
    public = [getattr(exdb, name) for name in exdb.__all__ if not name.endswith("Error")]
    assert {one.__module__ for one in public if callable(one)} == {"quorate.exdb"}
    for function in (exdb.open_database, exdb.Connection.commit, exdb.Cursor.find):
        assert inspect.getfile(function).endswith("quorate/exdb.py")
