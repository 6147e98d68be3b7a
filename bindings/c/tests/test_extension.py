"""The library as an extension of SQLite: in its shell, in Perl, and in a program that is a node."""

import json
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from kit import until
from programs import HERE, PREFIX, QUORATE, build, free_address, run

LIBRARY = PREFIX / "lib/libquorate"
SETTINGS = """
folder = "data"
share = "shop"
secret_file = "operator"
writer_secret_file = "writer"
reader_secret_file = "reader"
"""
PERL = """
use DBI;
my $loader = DBI->connect("dbi:SQLite::memory:", "", "", {RaiseError => 1});
$loader->sqlite_enable_load_extension(1);
$loader->do("SELECT load_extension(?)", undef, $ARGV[0]) for 1, 2;
sub app { DBI->connect("dbi:SQLite:uri=$ARGV[1]", "", "", {PrintError => 0}) }
my $app = app() or print($loader->selectrow_array("SELECT quorate_error()")), exit;
$loader->disconnect;
$app->{RaiseError} = 1;
"""


@contextmanager
def served():
    # A socket's path must be short.
    with tempfile.TemporaryDirectory() as folder, pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        for name in ["QUORATE_SHARE_DIR", "HOME", "XDG_CONFIG_HOME"]:
            patch.setenv(name, folder)
        for role in ["operator", "writer", "reader", "stranger"]:
            Path(role).touch(0o600)
            Path(role).write_text(f"the secret of the {role}, which is long enough\n")
        address = free_address()
        Path("node.toml").write_text(f'listen = "{address}"{SETTINGS}')
        with subprocess.Popen([QUORATE, "serve", "node.toml"]) as process:
            try:
                until(lambda: "no SQLite file" in perl(uri(address) + "&mode=ro"))
                yield address
            finally:
                process.kill()


@pytest.fixture(scope="module")
def node():
    with served() as address:
        shell(uri(address), "CREATE TABLE item (name); INSERT INTO item VALUES ('tea')")
        yield address


def uri(node, role="operator", name="app"):
    return f"file:{name}?vfs=quorate&node={node}&secret_file={role}"


def shell(uri, sql, **variables):
    """With the manual's command line."""
    lines = [".log stderr", ".connection 1", f".load {LIBRARY}", ".connection 0", ".timeout 60000"]
    options = [word for line in lines for word in ("-cmd", line)]
    return run("sqlite3", "-bail", *options, uri, sql, **variables)


def perl(uri, program=""):
    return run("perl", "-e", PERL + program, LIBRARY, uri)


def test_the_command_prints_the_path_of_the_extension():
    assert Path(run(QUORATE, "sqlite", "extension").strip()).samefile(f"{LIBRARY}.so")


def test_perl_writes_and_a_worker_in_the_shell_reads(node):
    program = """
        $app->do("CREATE VIRTUAL TABLE note USING fts5(text)");
        $app->do("INSERT INTO note VALUES (?)", undef, $_) for "green tea", "coffee";
        $app->begin_work; $app->do("DELETE FROM note"); $app->rollback;
    """
    assert perl(uri(node, "writer", "notes"), program) == ""
    sql = "SELECT * FROM note('tea'); DELETE FROM note; PRAGMA integrity_check"
    assert shell("file:notes?vfs=quorate&attach=shop", sql) == "green tea\nok\n"
    assert not Path("notes").exists()


def test_a_node_that_is_down_is_passed_over(node):
    variables = {"QUORATE_NODE": f"{free_address()},{node}", "QUORATE_SECRET_FILE": "reader"}
    assert shell("file:app?vfs=quorate", "SELECT * FROM item", **variables) == "tea\n"


def test_a_reader_cannot_write(node):
    with pytest.raises(AssertionError, match="(?s)tea.*role.*readonly database"):
        shell(uri(node, "reader"), "SELECT * FROM item; DELETE FROM item")


def test_the_first_file_needs_an_operator():
    with served() as node:
        assert "Ask an operator to create" in perl(uri(node, "writer"))


def test_the_shell_ends_after_a_failed_open(node):
    with pytest.raises(AssertionError, match="(?s)ended with 1.*cannot be read.*unable to open"):
        shell(uri(node, "absent"), "CREATE TABLE lost (x)")


def test_a_failed_open_has_a_reason(node):
    down = free_address()
    for wrong, reason in {
        "file:app?vfs=quorate": "does not specify a Quorate database",
        "file:app?vfs=quorate&attach=nobody": "nobody",
        uri(down): down,
        uri("127.0.0.1:port"): "127.0.0.1:port",
        uri(node, "stranger"): "secret",
        uri(node, name="a/b"): "without a slash",
        uri(node, name="absent") + "&mode=rw": "no SQLite file",
        uri(node) + "&attach=shop": "not both",
        uri(node) + "&secret=x": "URIs appear in logs",
        uri(node) + "&ca=ca.pem": "all three",
        uri(node) + "&fresh=maybe": "1 or 0",
    }.items():
        assert reason in perl(wrong), wrong


def test_an_exit_without_closing_leaves_no_lock(node):
    program = '$app->{InactiveDestroy} = 1; $app->do("CREATE TABLE t (x)");'
    assert perl(uri(node, name="left"), program) == ""
    listed = json.loads(run(QUORATE, "sqlite", "list", "--attach", "shop", "--json"))
    assert {"name": "left", "bytes": 8192} in listed


def under(*program):
    options = ["--attach", "shop", "--folder", "folder"]
    return run(QUORATE, "sqlite", "run", *options, "--", *program, XDG_CACHE_HOME=str(Path.cwd()))


def test_the_command_runs_the_shell_and_perl_on_paths(node):
    Path("folder").mkdir()
    under("sqlite3", "folder/run.db", "CREATE TABLE t AS SELECT 'tea'")
    program = 'print DBI->connect("dbi:SQLite:folder/run.db")->selectrow_array("SELECT * FROM t")'
    assert under("perl", "-MDBI", "-e", program) == "tea"
    assert shell("file:run.db?vfs=quorate&attach=shop", "SELECT * FROM t") == "tea\n"


def test_a_sqlite_that_is_compiled_in_is_refused_until_it_loads_the_extension(node):
    link = ["cc", HERE / "services/unreached.c", "-l:libsqlite3.a", "-lm", "-o"]
    subprocess.run([*link, "static", "-static"], check=True)  # the linker warns of dlopen
    with pytest.raises(AssertionError, match="(?s)ended with 125.*is statically linked"):
        under("./static")
    run(*link, "own")
    with pytest.raises(AssertionError, match="was not read or written.*statically linked"):
        under("./own")
    assert Path("folder/own.db").read_bytes() == b""
    under("sh", "-c", './own "$QUORATE_SQLITE_EXTENSION"')
    assert shell("file:own.db?vfs=quorate&attach=shop", "SELECT count(*) FROM t") == "0\n"


@pytest.mark.parametrize("static", [[], ["static"]])
def test_a_node_in_c_gives_its_own_sqlite_the_files(tmp_path, static):
    sqlite = ["-l:libsqlite3.a", "-lm"] if static else ["-lsqlite3"]
    program = build(tmp_path, HERE / "services/files.c", *sqlite)
    run(program, free_address(), *static, cwd=tmp_path)
