"""The format of our C and C++. The compilers' warnings are their lint."""

from programs import HERE, ROOT, run

PRELOAD = ROOT / "cli/src/sqlite/run/preload"


def test_clang_format_changes_nothing():
    files = [*HERE.parent.rglob("*"), *ROOT.glob("benches/*/*.[ch]"), *PRELOAD.iterdir()]
    ours = [f for f in files if f.suffix in (".c", ".cpp", ".h", ".hpp") and f.name != "quorate.h"]
    run("clang-format", "--dry-run", "--Werror", *ours)


def test_the_preloaded_library_has_no_warnings():
    run("cc", "-fsyntax-only", "-Wall", "-Wextra", "-Werror", *PRELOAD.glob("*.c"))
