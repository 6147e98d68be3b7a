"""The rest of quorate.h, and how the library behaves in its user's process."""

import itertools
import os
import re
import subprocess
import tempfile
from contextlib import ExitStack

import pytest

from kit import free_port, until
from programs import HERE, PREFIX, QUORATE, build, run

SOURCES = HERE / "services"
# Without a unique index, so that a doubled commit shows.
SCHEMA = "declare database test; class Item { signed<8> number; string name; };"
SECRET = "a secret that is long enough for this"

WRITER = """
import itertools, os, signal, sys, time, quorate
signal.alarm(300)
db = quorate.open_node("1.toml")
for number in itertools.count(int(sys.argv[1])):
    time.sleep(0.002)
    try:
        with db.transaction() as tx:
            tx.Item.insert(number=number, name="Python")
    except quorate.CommitError:
        continue
    os.write(1, b"%d\\n" % number)
"""
READER = """
import sys, quorate
for address in sys.argv[2:]:
    with quorate.visit(address, secret=sys.argv[1], addresses=[], timeout=60) as db:
        with db.transaction(write=False, freshness="linearizable") as tx:
            print(*(item.number for item in tx.Item))
"""
TREE_USER = """
import sys, quorate
with quorate.visit(sys.argv[1]) as db, db.session() as session:
    print(session.create("/made", b"", ephemeral=True))
"""


def address():
    return f"127.0.0.1:{free_port()}"


def cases(name):
    return [(name, case) for case in re.findall(r"CASE\((\w+)\)", (SOURCES / name).read_text())]


@pytest.fixture(autouse=True)
def private_folders(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "secret").touch(0o600)
    (tmp_path / "secret").write_text(SECRET)
    # A socket's path must be short.
    with tempfile.TemporaryDirectory() as folder:
        for name in ["QUORATE_SHARE_DIR", "HOME", "XDG_CONFIG_HOME"]:
            monkeypatch.setenv(name, folder)
        yield


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    folder = tmp_path_factory.mktemp("services")
    # ASan enlarges small stacks, and its locks do not survive a fork.
    return {
        name: build(folder, SOURCES / name, sanitize=name != "process.c")
        for name in ["features.c", "process.c", "writer.c"]
    }


@pytest.fixture
def start(tmp_path):
    """Starts a process, and gives it with a function that reads its output's lines."""
    with ExitStack() as stack:
        paths = (tmp_path / f"{number}.out" for number in itertools.count())

        def start(*command):
            path = next(paths)
            with path.open("w") as out:
                process = stack.enter_context(subprocess.Popen(map(str, command), stdout=out))
            stack.callback(process.kill)
            return process, lambda: path.read_text().split("\n")[:-1]

        yield start


@pytest.mark.parametrize(("name", "case"), cases("features.c") + cases("process.c"))
def test_case(programs, name, case):
    assert run(programs[name], case, address(), address()) == ""


def test_a_workers_feed_gives_equal_handles(tmp_path):
    run(build(tmp_path, SOURCES / "handles.cpp", sanitize=False))


def test_a_feed_tells_expiry(tmp_path):
    run(build(tmp_path, SOURCES / "expiry.cpp", sanitize=False))


def test_keys_reach_folders_and_backups(tmp_path):
    run(build(tmp_path, SOURCES / "keys.cpp", sanitize=False))


def test_unloading_leaves_the_threads_their_code():
    run("gcc", f"-I{PREFIX}/include", SOURCES / "plugin.c", "-ldl", "-o", "plugin")
    run("./plugin", PREFIX / "lib/libquorate.so")


def test_a_leader_in_c_serves_the_tree(programs, start):
    here = address()
    options = ["node", here, "node_id", 0, "coordination", "true"]
    until(start(programs["writer.c"], SCHEMA, 0, *options)[1])
    assert "/made" in run(os.environ["QUORATE_PYTHON"], "-c", TREE_USER, here)


def test_a_guest_reaches_a_node_over_tls(programs, start):
    for words in ["ca certs", "node certs 0", "operator certs"]:
        subprocess.run([QUORATE, "cert", *words.split()], check=True, timeout=60)

    def tls(name):
        own = ["cert_file_pem", f"certs/{name}.pem", "pkey_file_pem", f"certs/{name}.key"]
        return [*own, "ca_file_pem", "certs/ca.pem"]

    here, writer = address(), programs["writer.c"]
    until(start(writer, SCHEMA, 0, "node", here, "node_id", 0, *tls("node-0"))[1])
    until(start(writer, here, 0, *tls("operator"))[1])


def test_nodes_in_three_languages_keep_each_commit_once(programs, start, tmp_path):
    python, writer = os.environ["QUORATE_PYTHON"], programs["writer.c"]
    nodes, firsts = [address() for _ in range(3)], itertools.count(0, 10**6)
    (tmp_path / "test.mco").write_text(SCHEMA)
    for at in [1, 2]:
        (tmp_path / f"{at}.toml").write_text(
            f"folder = 'data{at}'\nnodes = {nodes}\nnode_id = {at}\n"
            "schema = 'test.mco'\nsecret_file = 'secret'\n"
        )
    options = ["node_id", 0, "folder", "data0", "secret", SECRET, "connect_timeout_ms", 120_000]
    options += [word for node in nodes for word in ["node", node]]
    starts = [
        lambda: start(writer, SCHEMA, next(firsts), *options),
        lambda: start(python, "-c", WRITER, next(firsts)),
        lambda: start(QUORATE, "serve", "2.toml"),
    ]
    processes, outputs = map(list, zip(*(one() for one in starts), strict=True))
    # A guest writes through the node that has no program.
    outputs[2] = start(writer, nodes[2], next(firsts), "secret", SECRET, "addresses", nodes[2])[1]
    every_output = list(outputs)

    def wait_for_commits(*live):
        goals = {at: len(outputs[at]()) + 20 for at in live}

        def are_reached():
            assert all(processes[at].poll() is None for at in live)
            return all(len(outputs[at]()) > goal for at, goal in goals.items())

        until(are_reached)

    wait_for_commits(0, 1, 2)
    for victim in range(3):
        processes[victim].kill()
        processes[victim].wait()
        wait_for_commits(*{0, 1, 2} - {victim})
        processes[victim], output = starts[victim]()
        if victim != 2:
            outputs[victim] = output
            every_output.append(output)
        wait_for_commits(0, 1, 2)

    acknowledged = {number for output in every_output for number in output()}
    copies = run(python, "-c", READER, SECRET, *nodes).splitlines()
    assert len(copies) == 3
    for stored in map(str.split, copies):
        assert len(stored) == len(set(stored)) and acknowledged <= set(stored)
