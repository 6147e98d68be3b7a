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
ALONE_CASES = "fields drafts cursors amounts turns events retry release devices wrong_calls".split()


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


@pytest.mark.parametrize("name", ALONE_CASES)
def test_alone(alone, name, tmp_path):
    with tempfile.TemporaryDirectory() as short:  # for the path of a socket
        run(alone, name, cwd=tmp_path, QUORATE_SHARE_DIR=short)


@pytest.fixture(scope="module")
def small(tmp_path_factory):
    """The programs with small devices, which share the compiled schema."""
    folder = tmp_path_factory.mktemp("small")
    generate(folder, SHOP, "extremedb")
    run("gcc", "-c", f"-I{PREFIX}/include/quorate-mco", "shop.c", cwd=folder)
    return {
        name: build(
            folder,
            HERE / f"mco/{name}.c",
            folder / "shop.o",
            package="quorate-mco",
            sanitize=name != "named_limits",  # the sanitizer has its own allocator and mlockall
        )
        for name in ["images", "detached", "named_limits"]
    }


def warnings_of(*command):
    with tempfile.TemporaryDirectory() as short:  # for the path of a socket
        variables = os.environ | {"QUORATE_SHARE_DIR": short}
        done = subprocess.run(
            command, cwd=short, env=variables, capture_output=True, text=True, timeout=120
        )
    assert done.returncode == 0, done.stderr
    return done.stderr.splitlines()


@pytest.mark.parametrize(
    "name", "snapshot refusals schemas encrypted extend shared endless".split()
)
def test_images_and_extensions(small, name):
    assert warnings_of(small["images"], name) == []


def test_addresses_and_memory_follow_the_size_of_a_device(small):
    assert warnings_of(small["named_limits"]) == []


@pytest.mark.parametrize(
    "limits", ["none short", "addresses data", "data addresses", "locked none", "none locked"]
)
def test_an_owner_and_a_worker_with_different_limits(small, limits):
    if "locked" in limits and os.geteuid() != 0:
        pytest.skip("mlockall needs root")
    assert warnings_of(small["named_limits"], *limits.split()) == []


def test_a_refused_option_is_printed_once(small):
    mask, unknown = warnings_of(small["images"], "options")
    assert "cannot set MCO_RT_OPTION_UNIX_SHM_MASK" in mask and "no runtime option" in unknown


@pytest.mark.parametrize("devices", ["memory", "disk", "named"])
def test_a_cluster_grows_and_detached_writes_are_put_aside(small, devices):
    (warning,) = warnings_of(small["detached"], devices, free_address(), free_address())
    assert "are not in the cluster" in warning and warning.endswith("detached.backup")


def test_cmake_follows_an_included_file(tmp_path):
    (tmp_path / "CMakeLists.txt").write_text(
        "cmake_minimum_required(VERSION 3.16)\nproject(d C)\nfind_package(quorate REQUIRED)\n"
        "add_library(d OBJECT)\nquorate_compile_schema(d d.mco LANGUAGE extremedb\n"
        "DEFINITIONS N=2 INCLUDE_DIRECTORIES inc)\n"
        "target_link_libraries(d quorate::mco)\n"
    )
    (tmp_path / "d.mco").write_text('declare database d;\n#include "the sizes.h"\nclass A { F; };')
    (tmp_path / "inc").mkdir()
    (tmp_path / "inc/the sizes.h").write_text("#define F char<N * 3> before")
    run("cmake", "-B", "out", f"-DCMAKE_PREFIX_PATH={PREFIX}", cwd=tmp_path)
    (tmp_path / "inc/the sizes.h").write_text("#define F char<2 * 3> after")
    run("cmake", "--build", "out", cwd=tmp_path)
    assert "A_after_get" in (tmp_path / "out/quorate-schemas/d/d.h").read_text()


def test_any_bytes_and_cpp(tmp_path):
    run(program(tmp_path, SHOP, "alone.c", "--bytes", compiler="clang"), "bytes")
    headers = f"-I{PREFIX}/include/quorate-mco", "-include", "mcocluster.h"
    run("g++", "-fsyntax-only", *WARNINGS, *headers, "-xc++", tmp_path / "shop.c")


def older_source(folder, schema, old, new):
    """The functions of `schema`, for a database that has `new` in place of `old`."""
    newer, source = folder / schema.name, folder / f"{schema.stem}.c"
    newer.write_text(schema.read_text().replace(old, new))
    generate(folder, newer, "extremedb")
    opening = source.read_text().partition("static const quorate_mco_")[0]
    generate(folder, schema, "extremedb")
    _, *functions = source.read_text().partition("static const quorate_mco_")
    source.write_text(opening + "".join(functions))
    return source


@pytest.fixture(scope="module")
def odd(tmp_path_factory):
    folder = tmp_path_factory.mktemp("odd")
    source = older_source(folder, HERE / "mco/odd.mco", "int4 x;", "int4 z = 7; int4 x;")
    return build(folder, HERE / "mco/odd.c", source, "-fshort-enums", package="quorate-mco")


@pytest.mark.parametrize("name", "moved_member short_enum oid_order refused_oid".split())
def test_an_odd_schema(odd, name):
    run(odd, name)


def test_objects_expire(tmp_path):
    run(program(tmp_path, HERE / "mco/ttl.mco", "ttl.c"))


def test_indexes_with_derived_keys(tmp_path):
    run(program(tmp_path, HERE / "mco/maps.mco", "maps.c", compiler="clang"))


def header(folder, declarations):
    (folder / "d.mco").write_text(f"declare database d;\n{declarations}")
    generate(folder, folder / "d.mco", "extremedb")
    return (folder / "d.h").read_text()


def test_several_fields_in_one_statement(tmp_path):
    schema = "enum E { p, q } class A { %s tree<a, b> i; };"
    short = "E a = q, b;\n#define N 2\nnullable char<4> c[N], /* , */ d = ',', e;"
    text = "nullable char<4>"
    long = f"E a = q; E b; {text} c[2]; {text} d = ','; {text} e;"
    assert header(tmp_path, schema % short) == header(tmp_path, schema % long)


def test_a_type_cannot_have_the_name_of_a_parameter(tmp_path):
    with pytest.raises(AssertionError, match="2:7: error: `t` has the name of a variable"):
        header(tmp_path, "class t { int4 a; };")


def test_an_older_program_finds_moved_fields(tmp_path):
    source = older_source(tmp_path, SAMPLES / "plant.mco", "uint4 id;", "int1 x; uint8 id;")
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


def test_a_commit_in_doubt_among_nodes_without_ranks(tmp_path):
    pair = program(tmp_path, SHOP, "pair.c")
    run(pair, free_address(), free_address(), QUORATE_OPTIONS="commit_limit_ms=500")


def test_a_tie_breaker_lets_one_of_two_nodes_continue(tmp_path):
    run(program(tmp_path, SHOP, "tie_breaker.c"), free_address(), free_address(), cwd=tmp_path)


def test_refused_bytes_fail_the_commit_and_stopped_nodes_keep_their_data(tmp_path):
    ends = [(node.returncode, node.stderr) for node in three(program(tmp_path, SHOP, "slips.c"))]
    assert ends == [(0, "")] * 3


def test_commits_after_an_attach_reach_the_disk(tmp_path, monkeypatch):
    monkeypatch.setenv("FOLDER", str(tmp_path))
    ends = [(node.returncode, node.stderr) for node in three(program(tmp_path, SHOP, "slips.c"))]
    assert ends == [(0, "")] * 3
