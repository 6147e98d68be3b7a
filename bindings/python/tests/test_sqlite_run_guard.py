"""The companion of ``quorate sqlite run`` warns of what passes the hook, and causes no outage."""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest
import quorate
from kit import LIMIT, run
from quorate import sqlite
from under_run import COMMAND, EMPTY, HEAD, TABLE, begun, output, plain, python, rows, shell, under

pytestmark = pytest.mark.usefixtures("run_place")

ALLOW = "--allow-delete"
#: Like a program in Go, it makes its system calls past the hook.
UNHOOKED = "env -u LD_PRELOAD"
#: Longer than the pause between two surveys of the folder.
SURVEYED = 1.5


@pytest.fixture
def db(empty_owner: quorate.Database) -> quorate.Database:
    """Has a.db and eu/b.db. The plain file ``sample`` lies outside of the folder."""
    for name in "a.db", "eu%2Fb.db":
        with closing(sqlite.connect(empty_owner, name)) as app:
            app.executescript(TABLE)
    plain("sample", TABLE)
    return empty_owner


BYPASSES = {
    "cat data/a.db > copy": "read the placeholder {}/a.db",
    "cp data/eu/b.db copy": "read the placeholder {}/eu/b.db",
    "rm data/a.db": "deleted the placeholder {}/a.db",
    "mv data/a.db data/c.db": "deleted the placeholder {}/a.db",
    "mv data/eu elsewhere": "deleted the placeholder {}/eu/b.db",
    "rm -r data": "deleted the placeholder {}/eu/b.db",
}


@pytest.mark.parametrize("line", BYPASSES)
def test_what_passes_the_hook_gets_a_warning(db: quorate.Database, line: str) -> None:
    ended = shell(f"{UNHOOKED} {line}; exit 42", "--strict")
    assert ended.returncode == 42
    assert BYPASSES[line].format(Path("data").absolute()) in ended.stderr
    assert list(sqlite.files(db)) == ["a.db", "eu%2Fb.db"]


def test_the_warning_comes_while_the_program_runs_and_for_a_new_database(
    db: quorate.Database,
) -> None:
    copy = f"{UNHOOKED} cp data/new.db copy"
    program = f"make('data/new.db'), os.system('{copy}'), input()"
    Path("data").mkdir()
    with begun(program, flags="--strict", stderr=subprocess.PIPE) as app:
        assert app.stderr
        export = app.stderr.readline().split("run: quorate ")[1]
        app.tell()
        assert app.wait(LIMIT) == 0
    output(run(*COMMAND, *shlex.split(export)))
    assert rows("new.db.sqlite") == [7]


def test_what_the_hook_does_gets_no_such_warning(db: quorate.Database) -> None:
    program = f"""import shutil, time
early = open("data/c.db", "w+b", buffering=0)
make("data/c.db")
assert os.read(early.fileno(), 1) == b"S"
time.sleep({SURVEYED})
shutil.copy2("data/a.db", "copy"), os.utime("data/a.db"), open("data/a.db", "ab").close()
os.rename("data/c.db", "data/a.db"), os.rename("data/eu", "data/us")
os.remove("data/a.db"), make("data/a.db")
time.sleep({SURVEYED})"""
    ended = python(program, flags=ALLOW)
    assert ended.returncode == 0 and "placeholder" not in ended.stderr, ended.stderr


def test_a_deletion_by_another_command_gets_no_such_warning(db: quorate.Database) -> None:
    with begun("print(); input()", stderr=subprocess.PIPE) as other:
        other.hear()
        output(shell("mv data/eu/b.db data/a.db; sleep 1; rm data/a.db", ALLOW))
        other.tell()
        assert other.stderr and "moved or deleted" not in other.stderr.read()


UPLOADS = {
    "write": "open(TO, 'wb').write(DATA)",
    "sendfile": "shutil.copyfile('sample', TO)",
    "cp": "os.system(f'cp sample {TO}')",
    "a stream of C": "os.system(f'head -c 8192 sample > {TO}')",
    "a rename from outside": "shutil.copyfile('sample', 'new'), os.rename('new', TO)",
    "a temporary file": """with tempfile.NamedTemporaryFile(dir='data', delete=False) as file:
    file.write(DATA), file.seek(0), os.rename(file.name, TO)""",
    "a short first piece": """with open(TO, 'w+b', buffering=0) as file:
    file.write(DATA[:3]), file.write(DATA[3:]), file.seek(0)""",
    "a copy that can be read back": """with open(TO, 'w+b') as file:
    os.sendfile(file.fileno(), os.open('sample', os.O_RDONLY), 0, len(DATA))""",
    "byte by byte, with a pause": """with open(TO, 'wb', buffering=0) as file:
    for at in range(len(DATA)): file.write(DATA[at:at + 1]), at == 511 and time.sleep(1)""",
}


@pytest.mark.parametrize("way", UPLOADS)
def test_an_upload_stops_nothing(db: quorate.Database, way: str) -> None:
    start = "import shutil, tempfile, time\nTO, DATA = 'data/eu/up', open('sample', 'rb').read()\n"
    first = python(f"{start}{UPLOADS[way]}\ntime.sleep(0.7)", flags="--strict")
    later = shell("true", "--strict")
    for ended in first, later:
        assert ended.returncode == 0 and "error" not in ended.stderr, ended.stderr
        assert "eu/up is a plain SQLite database that a program stored" in ended.stderr
    assert Path("data/eu/up").read_bytes() == Path("sample").read_bytes()


def test_an_upload_stops_nothing_without_its_list(db: quorate.Database) -> None:
    """At first the list cannot be opened, and later it is deleted."""
    script = """mkdir data/.quorate-uploads; cp sample data/up; sleep 0.7
    rmdir data/.quorate-uploads; sleep 0.7; rm data/.quorate-uploads; sleep 0.7"""
    output(shell(script, "--strict")), output(shell("true"))


def test_a_copy_in_wal_mode_that_a_sqlite_writes_is_a_plain_database(db: quorate.Database) -> None:
    plain("sample", "PRAGMA journal_mode = WAL")
    code = "(app := sqlite3.connect('data/up')).executescript('UPDATE t SET n = 8')"
    writes = shlex.join([sys.executable, "-c", f"{HEAD}import time; {code}; time.sleep(600)"])
    ended = shell(f"cp sample data/up; sleep 0.5; {UNHOOKED} {writes}", "--strict")
    assert ended.returncode == -signal.SIGTERM


def test_closing_a_file_breaks_no_lease(db: quorate.Database) -> None:
    program = """import fcntl
with open("leased", "wb", buffering=0) as file:
    file.write(bytes(512)), fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_WRLCK)"""
    output(python(program))


def test_an_upload_is_known_after_a_restore_until_a_sqlite_writes_it(db: quorate.Database) -> None:
    output(shell("cp sample data/up"))
    shutil.copytree("data", "restored")
    assert "import" in python("read('restored/up')", "restored").stderr
    assert run(*under("true", folder="restored")).returncode == 0
    plain("restored/up", "INSERT INTO t VALUES (8)")
    assert run(*under("true", folder="restored")).returncode == 125


def test_a_plain_database_is_no_upload_although_the_hook_created_its_file(
    db: quorate.Database,
) -> None:
    """It has the same bytes as an upload, too."""
    writes = shlex.join([sys.executable, "-c", f"{HEAD}make('data/plain.db')"])
    script = f"cp sample data/up; touch data/plain.db; {UNHOOKED} {writes}; sleep 600"
    assert shell(script, "--strict").returncode == -signal.SIGTERM
    refused = shell("true")
    assert refused.returncode == 125 and "data/up" not in refused.stderr


REBUILDS = """
for round in range(12):
    new = sqlite3.connect("data/new", timeout=20)
    new.execute("CREATE TABLE t AS SELECT randomblob(4000000)").connection.close()
    os.replace("data/new", "data/a.db")
"""


def test_kept_copies_that_fill_the_memory_are_named(share_dir: Path) -> None:
    with quorate.open("d", EMPTY, shared=True, segment_size_bytes=48 << 20):
        output(python(REBUILDS, flags=f"{ALLOW} --keep-no-copies"))
        assert not run(*COMMAND, "sqlite", "list", "--attach", "d").stderr
        ended = python(REBUILDS, flags=ALLOW)
        assert "disk is full" in ended.stderr and "--keep-no-copies" in ended.stderr
        remove = ended.stderr.split("as in: quorate ")[1].splitlines()[0]
        assert "removed the deleted" in output(run(*COMMAND, *shlex.split(remove)))


DAEMON = """import fcntl, mmap, shutil, socket, time
def has_companion():
    with socket.socket(socket.AF_UNIX) as probe:
        return not probe.connect_ex("\\0" + os.environ["QUORATE_SQLITE_SOCKET"])
if os.fork(): os._exit(0)
while has_companion(): time.sleep(0.1)
file = os.open("data/a.db", os.O_RDWR | os.O_CREAT)
fcntl.flock(file, fcntl.LOCK_EX)
print(os.system("flock -n data/a.db true") != 0, read("data/a.db"), flush=True)
for way in (
    lambda: os.read(file, 1),
    lambda: os.pread(file, 50, 20),
    lambda: mmap.mmap(file, 0, prot=mmap.PROT_READ),
    lambda: shutil.copyfile("data/a.db", "copy"),
):
    try: print(way(), flush=True)
    except OSError: pass
print(os.system("cp data/a.db copy") != 0)
"""


def test_a_daemon_opens_and_locks_its_database_but_reads_no_placeholder(
    db: quorate.Database,
) -> None:
    ended = python(DAEMON)
    assert ended.stdout == "True 7\nTrue\n" and "cannot be read" in ended.stderr, ended.stderr
    ended = python(DAEMON, flags="--strict")
    assert ended.stdout == "" and "Input/output error" in ended.stderr


@pytest.mark.parametrize("to", ["data/old", "outside"])
def test_a_renamed_directory_leaves_its_databases_behind(db: quorate.Database, to: str) -> None:
    program = f"""open("data/eu/page", "w").close()
os.rename("data/eu", "{to}"), os.makedirs("data/eu", exist_ok=True)
print(*os.listdir("{to}"), read("data/eu/b.db"))"""
    refused = python(program, flags="--strict")
    assert refused.returncode == 1 and "was not renamed" in refused.stderr
    ended = python(program)
    assert output(ended) == "page 7\n" and "stay at their old paths" in ended.stderr


def test_a_copy_of_a_placeholder_moves_with_its_directory(db: quorate.Database) -> None:
    output(shell("mkdir data/old"))
    shutil.copyfile("data/a.db", "data/old/copy")
    assert output(shell("mv data/old data/older; ls data/older", "--strict")) == "copy\n"


def test_a_placeholder_without_a_database_is_not_read(db: quorate.Database) -> None:
    program = f"""os.system("{UNHOOKED} mv data/a.db data/c.db")
try: print(open("data/c.db").read())
except OSError: print("refused")"""
    assert output(python(program)) == "refused\n"


@pytest.mark.skipif(os.getuid() != 0, reason="only root can make a namespace of processes")
def test_the_first_process_of_a_container_has_no_child(db: quorate.Database) -> None:
    program = """assert os.getpid() == 1 and os.path.getsize("data/a.db") == 8192
try: os.waitpid(-1, os.WNOHANG)
except ChildProcessError: print("none")"""
    container = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]
    assert output(run(*container, *under(sys.executable, "-c", HEAD + program))) == "none\n"
