"""Under ``quorate sqlite run``, a program copies, overwrites, deletes and renames its databases."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import tarfile
import time
from contextlib import closing
from pathlib import Path

import pytest
import quorate
from kit import run, started, until
from quorate import sqlite
from quorate.testing import LocalCluster
from under_run import COMMAND, EMPTY, TABLE, begun, output, plain, python, rows, shell

pytestmark = pytest.mark.usefixtures("run_place")

ALLOW = "--allow-delete"
UNTIL_ANNOUNCED = 0.5  # seconds; a background thread tells the leader of a first connection

#: Overwrites e.db with the file ``secret``, within a transaction of SQLite's.
WRITES_PAGES = """from ctypes import *
lib, db, file = CDLL("libsqlite3.so.0"), c_void_p(), POINTER(POINTER(c_void_p))()
assert lib.sqlite3_open(b"data/e.db", byref(db)) == 0
assert lib.sqlite3_exec(db, b"BEGIN EXCLUSIVE", None, None, None) == 0
FILE_POINTER, SYNC, COMMIT = 7, 21, 22
lib.sqlite3_file_control(db, b"main", FILE_POINTER, byref(file))
write = CFUNCTYPE(c_int, c_void_p, c_char_p, c_int, c_int64)(file[0][3])
data = open("secret", "rb").read()
assert write(file, data, len(data), 0) == 0
assert [lib.sqlite3_file_control(db, b"main", it, None) for it in (SYNC, COMMIT)] == [0, 0]"""


@pytest.fixture
def db(empty_owner: quorate.Database) -> quorate.Database:
    """Has a.db."""
    with closing(sqlite.connect(empty_owner, "a.db")) as app:
        app.executescript(f"PRAGMA journal_mode = WAL; {TABLE}")
    return empty_owner


def command(line: str) -> subprocess.CompletedProcess[str]:
    return run(*COMMAND, "sqlite", *shlex.split(line), "--attach", "d")


def test_each_way_to_copy_gives_the_rows(db: quorate.Database) -> None:
    os.mkdir("to")
    script = """
    cp data/a.db to/cp; cp -a data/a.db to/cp-a; cat data/a.db > to/cat; cat < data/a.db > to/input
    dd if=data/a.db of=to/dd; gzip -c data/a.db | gunzip > to/gzip
    tar -c --sparse data/a.db | tar -xO > to/tar
    ln -s data/a.db link; cp link to/link
    test "$(sha256sum < to/cp)" = "$(sha256sum data/a.db | cut -c-64)  -"
    stat -c %s data/a.db
    """
    assert output(shell(script)) == "8192\n"
    program = """import mmap, shutil, tarfile, zipfile
shutil.copy2("data/a.db", "to/shutil")
with open("data/a.db", "rb") as file:
    open("to/mmap", "wb").write(mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ))
with tarfile.open("t", "w") as archive: archive.add("data/a.db", "tarfile")
with zipfile.ZipFile("z", "w") as archive: archive.write("data/a.db", "zipfile")
shutil.unpack_archive("t", "to", "tar"), shutil.unpack_archive("z", "to", "zip")
"""
    output(python(program))
    assert [rows(path) for path in Path("to").iterdir()] == [[7]] * 12


def test_a_module_with_deep_binding_copies_the_rows(db: quorate.Database) -> None:
    """As PHP loads its modules. zlib opens the file, and reads one without compression as it is."""
    program = """import ctypes
zlib, room = ctypes.CDLL("./libz.so", os.RTLD_DEEPBIND), ctypes.create_string_buffer(9000)
zlib.gzopen.restype = ctypes.c_void_p
print(zlib.gzread(ctypes.c_void_p(zlib.gzopen(b"data/a.db", b"rb")), room, 9000))"""
    shutil.copy(next(Path("/usr").glob("lib*/**/libz.so.1")), "libz.so")  # one that is not loaded
    assert output(python(program)) == "8192\n"


def test_a_copy_has_what_was_written_since_a_stat(db: quorate.Database) -> None:
    program = """
GROW = "INSERT INTO t VALUES (zeroblob(9000))"
def grow(): sqlite3.connect("data/a.db").executescript(GROW)
def in_child():
    if os.fork() == 0: grow(), os._exit(0)
    os.wait()
for write in grow, in_child:
    before = os.stat("data/a.db")
    assert os.stat("data/a.db").st_mtime_ns == before.st_mtime_ns
    write()
    assert len(open("data/a.db", "rb").read()) > before.st_size
    assert os.stat("data/a.db").st_mtime_ns > before.st_mtime_ns
"""
    output(python(program))


def test_a_copy_never_lacks_the_commit_of_another_thread(db: quorate.Database) -> None:
    program = """import threading
def grow(): sqlite3.connect("data/a.db").executescript("INSERT INTO t VALUES (zeroblob(9000))")
read("data/a.db"), os.stat("data/a.db")
(other := threading.Thread(target=grow)).start(), other.join()
try: assert len(open("data/a.db", "rb").read()) > 8192
except BlockingIOError: assert len(open("data/a.db", "rb").read()) > 8192"""
    output(python(program))


def test_a_file_that_was_opened_earlier_gives_the_rows(db: quorate.Database) -> None:
    program = """import tempfile
for get in (
    lambda file: file.read(),
    lambda file: os.read(file.fileno(), 9000),
    lambda file: os.read(file.fileno(), 3) + os.read(file.fileno(), 9000),
    lambda file: os.pread(file.fileno(), 9000, 192) + os.read(file.fileno(), 192),
):
    file = tempfile.NamedTemporaryFile(dir="data", delete=False)
    make(file.name)
    data = get(file)
    print(len(data), b"SQLite format 3" in data)"""
    assert output(python(program)) == "8192 True\n" * 4


def test_a_lock_from_before_the_first_commit_holds_until_the_close(db: quorate.Database) -> None:
    program = """import fcntl
with open("data/new.db", "w+b") as file:
    fcntl.flock(file, fcntl.LOCK_EX), make(file.name)
    print(len(file.read()), os.system("flock -n data/new.db true") == 0)
print(os.system("flock -n data/new.db true") == 0)"""
    assert output(python(program)) == "8192 False\nTrue\n"


def test_the_mode_of_an_open_database_is_changed(db: quorate.Database) -> None:
    output(python("os.fchmod(os.open('data/a.db', os.O_RDONLY), 0o640)"))
    assert Path("data/a.db").stat().st_mode & 0o777 == 0o640


def test_an_encrypted_database_is_exported_and_restored(db: quorate.Database) -> None:
    """Random pages stand for those of SQLCipher. SQLite's own VFS interface writes them."""
    secret = os.urandom(3 * 4096)
    Path("secret").write_bytes(secret)
    output(python(WRITES_PAGES))
    output(command("export e.db copy"))
    assert Path("copy").read_bytes() == secret
    Path("older").write_bytes(older := secret[:16] + os.urandom(2 * 4096 - 16))
    Path("other").write_bytes(os.urandom(4096))
    for line in "import older e.db", "import --replace other e.db", "import --replace older a.db":
        assert "it is encrypted" in command(line).stderr
    assert "not checked" in command("import --replace older e.db").stderr
    output(command("export --force e.db copy"))
    assert Path("copy").read_bytes() == older
    output(command("restore e.db --replace")), output(command("export --force e.db copy"))
    assert Path("copy").read_bytes() == secret


def test_a_guest_archives_a_growing_database_at_its_first_try() -> None:
    with LocalCluster(1, EMPTY) as nodes, closing(sqlite.connect(nodes[0], "a.db")) as app:
        app.executescript(TABLE)
        archived = started(shell, "tar -cf t data/a.db", f"--node {nodes._addresses[0]}")
        while not archived.done():
            app.executescript("INSERT INTO t VALUES (zeroblob(5000))")
            time.sleep(0.01)
        output(archived.result())


def test_an_archive_of_a_growing_database_is_whole(db: quorate.Database) -> None:
    program = """import tarfile
with tarfile.open("t", "w") as archive:
    for number in range(30): archive.add("data/a.db", str(number))"""
    archived = started(python, program)
    with closing(sqlite.connect(db, "a.db", isolation_level=None)) as app:
        while not archived.done():
            app.execute("INSERT INTO t VALUES (zeroblob(2500))")
            time.sleep(0.002)
    output(archived.result())
    with tarfile.open("t") as archive:
        archive.extractall("to", filter="data")
    counts = [len(rows(f"to/{number}")) for number in range(30)]
    assert counts == sorted(counts) and counts[0] < counts[-1]


def test_copies_in_the_folder_stay_and_stop_nothing(db: quorate.Database) -> None:
    export = shlex.join([*COMMAND, "sqlite", "export", "--attach", "d", "a.db", "data/exported"])
    script = f"cp data/a.db data/copy; {export}; env -u LD_PRELOAD cp -p data/a.db data/empty"
    for line in script, "true":
        ended = shell(f"{line}; sleep 1.5", "--strict")
        assert ended.returncode == 0 and "error" not in ended.stderr, ended.stderr
    assert "data/empty has no data" in ended.stderr
    assert rows("data/copy") == rows("data/exported") == [7]
    output(shell("rm data/empty"))
    plain("data/copy", "INSERT INTO t VALUES (8)")
    assert shell("true").returncode == 125, "a copy that was written is a plain database"


def test_nothing_overwrites_a_database(db: quorate.Database) -> None:
    plain("other", "CREATE TABLE t (n)")
    script = """
    for way in "cp other" "cp -f other" "mv other" "tee" "truncate -s 0" "ln data/a.db x; false"; do
        sh -ec "$way data/a.db" < other > /dev/null && echo "$way"
    done
    dd if=other of=data/a.db conv=notrunc && echo dd
    cat other >> data/a.db && echo append
    touch data/a.db; : >> data/a.db; cp data/a.db copy
    """
    ended = shell(script, ALLOW)
    assert output(ended) == "" and "import --replace" in ended.stderr
    assert rows("copy") == [7] and not Path("x").exists()


def test_a_lock_on_the_file_excludes_other_processes(db: quorate.Database) -> None:
    program = """import fcntl
def is_free(lock):
    if not (child := os.fork()):
        try: lock(open("data/a.db", "r+b"))
        except OSError: os._exit(1)
        os._exit(0)
    return os.waitpid(child, 0)[1] == 0
NOW = fcntl.LOCK_EX | fcntl.LOCK_NB
for lock in (
    lambda file: fcntl.flock(file, NOW),
    lambda file: fcntl.lockf(file, NOW),
    lambda file: os.lockf(file.fileno(), os.F_TLOCK, 0),
):
    with open("data/a.db", "r+b") as file:
        lock(file), os.stat("data/a.db"), read("data/a.db")
        print(is_free(lock), len(file.read()))
    print(is_free(lock))"""
    assert output(python(program)) == "False 8192\nTrue\n" * 3


def test_by_default_a_database_is_not_moved_or_deleted(db: quorate.Database) -> None:
    program = """
import contextlib, shutil
with contextlib.suppress(PermissionError):
    shutil.move("data/a.db", "moved.db")  # after a refused rename, it copies and deletes
subprocess.run(["rm", "-r", "data"])
print(*os.listdir("data"), read("data/a.db"))
subprocess.run(["mv", "data", "old"]), os.rename(os.getcwd(), os.getcwd() + "-old")
"""
    ended = python(program, flags="--strict")
    assert (ended.stdout, list(sqlite.files(db))) == ("a.db 7\n", ["a.db"]), ended.stderr
    assert ended.stderr.count(f"pass {ALLOW}") == 3
    assert ended.stderr.count("it contains replicated databases") == 2


def test_a_deleted_database_is_restored(db: quorate.Database) -> None:
    program = """os.remove("data/a.db")
assert not os.path.exists("data/a.db")
sqlite3.connect("data/a.db").executescript("CREATE TABLE t (n); INSERT INTO t VALUES (8)")"""
    ended = python(program, flags=ALLOW)
    output(ended)
    undo = ended.stderr.split("quorate sqlite ")[1].splitlines()[0].replace("--attach d", "")
    assert "--replace" in command(undo).stderr
    output(command(f"{undo} --replace"))
    assert output(python("print(read('data/a.db'))")) == "7\n"
    output(command("restore a.db --replace"))
    assert output(python("print(read('data/a.db'))")) == "8\n"
    listed = command("list")
    assert listed.stdout.split() == ["8192", "a.db"] and list(sqlite.files(db)) == ["a.db"]
    output(command(f"remove {listed.stderr.split()[0]}"))
    assert "no deleted SQLite file" in command("restore a.db --replace").stderr


def test_an_archive_that_is_unpacked_over_a_database_is_reported(db: quorate.Database) -> None:
    ended = shell("tar -cf t data/a.db; tar -xf t; sleep 0.5", f"{ALLOW} --strict")
    assert ended.returncode == 0 and "a.db is a plain SQLite database" in ended.stderr


def test_a_deletion_needs_no_standard_error(db: quorate.Database) -> None:
    output(shell("rm data/a.db 2>&-", ALLOW))
    assert not sqlite.files(db)


def test_a_database_is_renamed_on_all_nodes(db: quorate.Database) -> None:
    program = """
app = sqlite3.connect("data/a.db")
app.executescript("UPDATE t SET n = 8; VACUUM INTO 'data/new'; UPDATE t SET n = 9")
app.close()
os.replace("data/new", "data/a.db"), os.mkdir("data/eu")
subprocess.run(["mv", "data/a.db", "data/eu/b.db"], check=True)
print(read("data/eu/b.db"), *os.listdir("data"))
"""
    assert output(python(program, flags=ALLOW)) == "8 eu\n"
    assert list(sqlite.files(db)) == ["eu%2Fb.db"]
    output(shell("mv data/eu/b.db out", ALLOW))
    assert rows("out") == [8] and not sqlite.files(db)
    output(command("restore a.db"))
    assert output(python("print(read('data/a.db'))")) == "9\n"


def test_a_database_that_is_open_on_any_node_stays() -> None:
    changes = """import errno
for line in sys.stdin:
    try: print(eval(line))
    except OSError as error: print(errno.errorcode[error.errno])"""
    holds = "app = sqlite3.connect('other/a.db'); print(app.execute('VACUUM')); input()"
    with LocalCluster(3, EMPTY) as nodes:
        flags = [f"{ALLOW} --node {address}" for address in nodes._addresses]
        with begun(changes, flags=flags[0]) as mover:
            mover.ask("make('data/a.db'), make('data/b.db'), make('data/c.db')")
            with begun(holds, "other", flags[1]) as holder:
                holder.hear()
                time.sleep(UNTIL_ANNOUNCED)
                assert mover.ask("os.remove('data/a.db')") == "EBUSY"
                assert mover.ask("os.rename('data/a.db', 'data/x')") == "EBUSY"
                assert mover.ask("os.rename('data/b.db', 'data/a.db')") == "EBUSY"
                assert mover.ask("os.remove('data/c.db')") == "None"
                until(lambda: not Path("other/c.db").exists())
            assert mover.ask("os.remove('data/a.db')") == "None", "the holder was killed"
            with closing(sqlite.connect(nodes[2], "b.db")) as app:
                app.execute("VACUUM")
                time.sleep(UNTIL_ANNOUNCED)
                assert mover.ask("os.remove('data/b.db')") == "EBUSY"
                assert app.execute("SELECT n FROM t").fetchall() == [(7,)]
            assert mover.ask("os.remove('data/b.db')") == "None"
