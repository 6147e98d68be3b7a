"""The C and C++ of `quorate schema compile`, the samples, and their guides.

QUORATE_RANDOM_CALLS is the path of the example `random_calls`. QUORATE_SEEDS asks for more schemas.
"""

import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from programs import HERE, PREFIX, QUORATE, ROOT, WARNINGS, build, free_address, generate, run

SAMPLES = HERE.parent / "samples"
DEPOT = SAMPLES / "depot.ddl"


def built(folder: Path, source: Path, schema: Path = DEPOT, compiler: str = "gcc") -> Path:
    is_c = source.suffix == ".c"
    generate(folder, schema, "c" if is_c else "c++")
    more = [folder / f"{schema.stem}.c"] if is_c else []
    return build(folder, source, *more, compiler=compiler)


def cluster(program: Path, size: int) -> list[str]:
    addresses = [free_address() for _ in range(size)]
    with ThreadPoolExecutor(size) as pool:
        return list(pool.map(lambda node: run(program, node, *addresses), range(size)))


def refused(folder: Path, declarations: str, status: int, language: str = "c") -> str:
    (folder / "d.ddl").write_text("declare database d;\n" + declarations, "latin-1")
    command = [str(QUORATE), "schema", "compile", "d.ddl", "--language", language]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=60)
    assert (done.returncode, done.stdout) == (status, "")
    return done.stderr


def blocks(page: str, language: str) -> list[str]:
    text = (ROOT / "docs/guides" / page).read_text()
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


@pytest.mark.parametrize("compiler", ["gcc", "clang"])
@pytest.mark.parametrize("sample", ["stock.c", "stock.cpp"])
def test_a_sample_runs_alone_and_as_three_processes(tmp_path, sample, compiler):
    program = built(tmp_path, SAMPLES / sample, compiler=compiler)
    assert run(program) == "fuse: 10 in stock\n"
    assert cluster(program, 3) == ["fuse: 30 in stock\n"] * 3


def test_the_guides_show_the_samples_and_their_examples_run(tmp_path):
    program, *examples = blocks("c.md", "c")
    assert program == (SAMPLES / "stock.c").read_text()
    assert blocks("c.md", "text") == [DEPOT.read_text()]
    assert blocks("cpp.md", "cpp") == [(SAMPLES / "stock.cpp").read_text()]
    end = "check(quorate_disconnect"
    more = "".join(["check(quorate_begin(con, QUORATE_WRITE));", *examples, end])
    (tmp_path / "stock.c").write_text("#include <assert.h>\n" + program.replace(end, more))
    (tmp_path / "depot.ddl").write_text(DEPOT.read_text())
    path = f"{QUORATE.parent}:{os.environ['PATH']}"
    said = run("sh", "-ec", blocks("c.md", "sh")[1], cwd=tmp_path, PATH=path)
    assert said == "./depot.h\n./depot.c\nfuse: 10 in stock\nVolta\nOhm\n"


@pytest.mark.parametrize("source", ["refusals.c", "objects.cpp"])
def test_errors_and_lifetimes(tmp_path, source):
    run(built(tmp_path, HERE / "typed" / source, compiler="clang"))


@pytest.mark.parametrize("source", ["searches.c", "searches.cpp"])
def test_indexes_with_derived_keys(tmp_path, source):
    run(built(tmp_path, HERE / "typed" / source, HERE / "mco/maps.mco", "clang"))


@pytest.mark.parametrize("compiler", ["gcc", "clang", "g++"])
def test_a_bare_zero_for_a_field_with_a_default_is_reported(tmp_path, compiler):
    generate(tmp_path, DEPOT, "c")
    for value, status in [("QUORATE_SOME(0)", 0), ("QUORATE_NONE", 0), ("0", 1), ("false", 1)]:
        text = f"depot_Part_values a = {{0}}, b = {{.number = 1, .pack = {value}}};"
        (tmp_path / "a.c").write_text('#include "depot.h"\n' + text)
        command = [compiler, "-fsyntax-only", f"-I{PREFIX}/include", "a.c"]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, timeout=60)
        assert bool(done.stderr) == bool(status)
        assert done.returncode == (0 if compiler == "gcc" else status)


def test_an_old_binary_runs_through_a_change_of_the_schema(tmp_path):
    cluster(built(tmp_path, HERE / "typed/upgrade.c"), 2)


@pytest.mark.parametrize("source", ["random.c", "random.cpp"])
@pytest.mark.parametrize("seed", range(int(os.environ.get("QUORATE_SEEDS", "1"))))
def test_random_calls_give_the_answers_of_rust(tmp_path, seed, source):
    example = os.environ.get("QUORATE_RANDOM_CALLS", ROOT / "target/debug/examples/random_calls")
    run(example, seed, tmp_path)
    run(built(tmp_path, HERE / "typed" / source, tmp_path / "r.ddl", ["clang", "gcc"][seed % 2]))


@pytest.mark.parametrize(
    ("language", "declarations", "words"),
    [
        ("c", "class A { /* new; */ int4 ^new; };", "keyword"),
        ("c", "class A { int4 ^errno; };", "macro"),
        ("c", "class A { int4 ^`unit price`; };", "not a valid identifier"),
        ("c", "class a_b { int4 c; }; class a { tree<b_c> i; int4 ^b_c; };", "`a_b.c` also needs"),
        ("c", "class ^open { int4 a; };", "the database also needs"),
        ("c++", "class A { int4 x; int4 ^set_x; };", "`A.x` also needs"),
        ("c++", "class A { int4 ^A; };", "`A` also needs"),
        ("c++", "enum E { a, ^EOF }; class A { E e; };", "macro"),
    ],
)
def test_a_name_is_refused_with_its_place(tmp_path, language, declarations, words):
    said = refused(tmp_path, declarations.replace("^", ""), 2, language)
    assert said.startswith(f"d.ddl:2:{declarations.index('^') + 1}: error: ") and words in said
    assert os.listdir(tmp_path) == ["d.ddl"]


def test_text_that_c_cannot_hold_is_refused(tmp_path):
    assert "line 2 is not valid UTF-8" in refused(tmp_path, "// é", 2)
    assert "zero byte" in refused(tmp_path, "class A { int4 a; }; // \0", 2)


def test_a_program_with_the_name_of_its_database_is_not_replaced(tmp_path):
    (tmp_path / "d.c").write_text("int main;")
    assert "--out" in refused(tmp_path, "class A { int4 a; };", 1)
    assert (tmp_path / "d.c").read_text() == "int main;" and not (tmp_path / "d.h").exists()


def test_names_that_generated_code_uses_itself_compile(tmp_path):
    names = "value record con tx raw handle next count given found of named std time größe".split()
    fields = "E E; int4 kind was class;" + "".join(f"int4 {name};" for name in names)
    (tmp_path / "d.ddl").write_text(
        f"declare database time; enum E {{ E }}; struct List {{ {fields} }};"
        f"class Record {{ {fields} List List; tree<con, List.con> index; }};"
    )
    flags = [*WARNINGS, "-fsyntax-only", f"-I{PREFIX}/include"]
    (tmp_path / "both.cpp").write_text('#include "time.h"\n#include "time.hpp"\n')
    for language, source in [("c", "time.c"), ("c++", "both.cpp")]:
        generate(tmp_path, tmp_path / "d.ddl", language)
        run("gcc", f"-std={language}17", *flags, tmp_path / source)


@pytest.mark.parametrize(("lines", "encoding"), [(1, "utf-8-sig"), (300, "utf-16")])
def test_the_text_is_embedded_whole_and_unchanged_files_stay(tmp_path, lines, encoding):
    text = DEPOT.read_text() + "// é1 ??/ \\ \"' */\t\x7f\n" * lines
    schema, source = tmp_path / "depot.ddl", tmp_path / "show.c"
    schema.write_text(text, encoding, newline="\r\n")
    source.write_text('#include "depot.h"\nint main(void) { fputs(depot_schema, stdout); }\n')
    assert run(built(tmp_path, source, schema)) == text
    files = [tmp_path / "depot.h", tmp_path / "depot.c"]
    for file in files:
        os.utime(file, (1, 1))
    generate(tmp_path, schema, "c")
    assert [file.stat().st_mtime for file in files] == [1, 1]
