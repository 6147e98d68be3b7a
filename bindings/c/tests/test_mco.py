"""mco.h, mcocluster.h and their generated code."""

import os
import signal
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor

import pytest

from programs import HERE, PREFIX, WARNINGS, build, free_address, generate, run

SAMPLES = HERE.parent / "samples/extremedb"
SHOP = HERE / "mco/shop.mco"


def program(folder, schema, name, *options, compiler="gcc"):
    generate(folder, schema, "extremedb", *options)
    sources = schema.with_name(name), folder / f"{schema.stem}.c"
    return build(folder, *sources, compiler=compiler, package="quorate-mco")


def three(path):
    addresses = [free_address() for _ in range(3)]
    variables = os.environ | {"QUORATE_OPTIONS": "secret=known-to-these-three-nodes max_guests=1"}

    def node(number):
        command = [path, str(number), *addresses]
        return subprocess.run(command, env=variables, capture_output=True, text=True, timeout=120)

    with ThreadPoolExecutor(3) as pool:
        return list(pool.map(node, range(3)))


@pytest.fixture(scope="module")
def alone(tmp_path_factory):
    return program(tmp_path_factory.mktemp("mco"), SHOP, "alone.c")


@pytest.mark.parametrize(
    "name", "fields drafts cursors amounts turns events retry release devices wrong_calls".split()
)
def test_alone(alone, name, tmp_path):
    with tempfile.TemporaryDirectory() as short:  # for the path of a socket
        run(alone, name, cwd=tmp_path, QUORATE_SHARE_DIR=short)


def test_any_bytes_and_cpp(tmp_path):
    run(program(tmp_path, SHOP, "alone.c", "--bytes", compiler="clang"), "bytes")
    headers = f"-I{PREFIX}/include/quorate-mco", "-include", "mcocluster.h"
    run("g++", "-fsyntax-only", *WARNINGS, *headers, "-xc++", tmp_path / "shop.c")


def test_an_older_program_finds_moved_fields(tmp_path):
    newer = tmp_path / "plant.mco"
    newer.write_text((SAMPLES / "plant.mco").read_text().replace("uint4 id;", "int1 x; uint8 id;"))
    generate(tmp_path, newer, "extremedb")
    opening = (tmp_path / "plant.c").read_text().partition("static const quorate_mco_class")[0]
    generate(tmp_path, SAMPLES / "plant.mco", "extremedb")
    source = tmp_path / "plant.c"
    _, *functions = source.read_text().partition("static const quorate_mco_class")
    source.write_text(opening + "".join(functions))
    older = build(tmp_path, SAMPLES / "alone.c", source, package="quorate-mco")
    assert run(older) == "boiler\npump\nvalve\n"


def test_the_sample_alone(tmp_path):
    assert run(program(tmp_path, SAMPLES / "plant.mco", "alone.c")) == "boiler\npump\nvalve\n"


def test_the_sample_of_a_cluster(tmp_path):
    for node in three(program(tmp_path, SAMPLES / "plant.mco", "cluster.c", compiler="clang")):
        assert (node.returncode, node.stderr) == (0, "")
        assert node.stdout.count(" came, ") >= 2 and node.stdout.endswith("\n60 readings\n")


def test_a_node_returns_and_another_is_killed(tmp_path):
    ends = [(node.returncode, node.stderr) for node in three(program(tmp_path, SHOP, "nodes.c"))]
    assert ends == [(-signal.SIGKILL, ""), (0, ""), (0, "")]
