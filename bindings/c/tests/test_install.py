"""The installed files, as build systems and other languages use them."""

import ctypes
import re
import shutil

import pytest

from programs import HERE, PREFIX, QUORATE, ROOT, SANITIZERS, WARNINGS, build, run

SHARED, STATIC = PREFIX / "lib/libquorate.so", PREFIX / "lib/libquorate.a"


def cmake(source, folder, *options, prefix=PREFIX, **variables):
    run("cmake", "-S", source, "-B", folder, f"-DCMAKE_PREFIX_PATH={prefix}", *options, **variables)
    run("cmake", "--build", folder, "--parallel", 2)


@pytest.mark.parametrize(("c", "cxx"), [("gcc", "g++"), ("clang", "clang++")])
def test_cmake_builds_the_samples_with_a_moved_copy(tmp_path, c, cxx):
    prefix = shutil.copytree(PREFIX, tmp_path / "moved copy", symlinks=True)
    samples = shutil.copytree(HERE.parent / "samples", tmp_path / "my samples")
    flags, out = " ".join(WARNINGS + SANITIZERS), tmp_path / "out"
    compilers = {"CC": c, "CXX": cxx, "CFLAGS": flags, "CXXFLAGS": flags}
    cmake(samples, out, "-DCMAKE_C_STANDARD=99", prefix=prefix, **compilers)
    assert run(out / "stock") == run(out / "stock_cpp") == "fuse: 10 in stock\n"
    assert run(out / "plant", cwd=out)
    assert "moved copy" in run("ldd", out / "stock")
    assert "libquorate" not in run("ldd", out / "stock_cpp")

    schema = samples / "depot.ddl"
    schema.write_text(schema.read_text().replace("int4 stock;", "int4 stock = 5;"))
    run("cmake", "--build", out, "--target", "stock")
    assert run(out / "stock") == "fuse: 15 in stock\n"


def test_the_benchmark_builds(tmp_path):
    cmake(ROOT / "benches/c", tmp_path)


def test_the_program_of_the_readme(tmp_path):
    readme = (ROOT / "README.md").read_text()
    (tmp_path / "air.mco").write_text(re.search(r'schema = "(.*)"', readme)[1])
    (tmp_path / "main.c").write_text(re.search(r"```c\n(.*?)```", readme, re.DOTALL)[1])
    run(QUORATE, "schema", "compile", "air.mco", cwd=tmp_path)
    run(build(tmp_path, tmp_path / "main.c", tmp_path / "air.c"))


def test_both_libraries_export_only_what_the_headers_name():
    headers = "".join(header.read_text() for header in PREFIX.rglob("*.h"))
    shared = run("nm", "--dynamic", "--defined-only", "--format=just-symbols", SHARED).split()
    static = run("nm", "--extern-only", "--defined-only", "--format=just-symbols", STATIC).split()
    assert "quorate_open" in shared and shared == static
    assert set(shared) <= set(re.findall(r"\b(?:sqlite3_)?quorate_\w+", headers))
    entries = run("readelf", "--dynamic", SHARED)
    assert "[libquorate.so.1]" in entries and "NODELETE" in entries


def declarations():
    """Each constant, type and function of quorate.h on one line, and the symbols behind mco.h."""
    text = re.sub(
        r"//.*|(?s:#ifdef __cplusplus.*?#endif)", "", (PREFIX / "include/quorate.h").read_text()
    )
    others = re.findall(r"(?:[^;{]|\{[^}]*\})+;", re.sub(r"#.*", "", text))
    others += re.findall(r"quorate_mco_\w+", run("nm", "--dynamic", SHARED))
    return re.findall(r"#define \w+ .+", text) + [" ".join(one.split()) for one in others]


def test_the_interface_only_grows():
    promised, now = set((HERE / "abi.txt").read_text().splitlines()), set(declarations())
    assert not promised - now, "programs rely on these declarations"
    assert not now - promised, "add to abi.txt:\n" + "\n".join(sorted(now - promised))


def test_ctypes_needs_only_the_facts_of_the_header():
    library, db, con = ctypes.CDLL(str(SHARED)), ctypes.c_void_p(), ctypes.c_void_p()
    library.quorate_message.restype = ctypes.c_char_p
    schema = b"declare database d; class Note { string text; };"
    assert library.quorate_open(b"d", schema, None, ctypes.byref(db)) == 0
    assert library.quorate_connect(db, ctypes.byref(con)) == 0
    assert library.quorate_commit(con) == -2 and b"quorate_begin" in library.quorate_message()
    assert library.quorate_disconnect(con) == library.quorate_close(db) == 0
