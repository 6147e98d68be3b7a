"""The other tests' programs again, in the host processes of hosts.c."""

import tempfile

import pytest

from programs import HERE, build, free_address, generate, run
from test_mco import ALONE_CASES
from test_services import SECRET, cases

HOSTS = ["closed_descriptors", "rounds_upward", "fast_math", "forked"]

# A program, its schema, and the first argument of each run.
PROGRAMS = [
    ("records.c", None, [5_000]),
    ("services/features.c", None, [case for _, case in cases("features.c")]),
    ("typed/tiny.c", "typed/tiny.ddl", [None]),
    ("typed/refusals.c", "../samples/depot.ddl", [None]),
    ("typed/searches.c", "mco/maps.mco", [None]),
    ("typed/modes.c", "typed/modes.ddl", [None]),
    ("mco/alone.c", "mco/shop.mco", ALONE_CASES),
    ("mco/maps.c", "mco/maps.mco", [None]),
]


@pytest.fixture(scope="module", params=PROGRAMS, ids=[it[0] for it in PROGRAMS])
def commands(request, tmp_path_factory):
    source, schema, firsts = request.param
    folder, is_mco = tmp_path_factory.mktemp("host"), source.startswith("mco")
    if schema:
        generate(folder, HERE / schema, "extremedb" if is_mco else "c")
    more = *folder.glob("*.c"), HERE / "hosts.c", "-lm"
    package = "quorate-mco" if is_mco else "quorate"
    program = build(folder, HERE / source, *more, package=package, sanitize=False)
    addresses = [free_address(), free_address()] if source.startswith("services") else []
    return [[program, first, *addresses] if first else [program] for first in firsts]


@pytest.mark.parametrize("host", HOSTS)
def test_in_an_unusual_host(commands, host, tmp_path_factory):
    for command in commands:
        folder = tmp_path_factory.mktemp("run")
        (folder / "secret").touch(0o600)
        (folder / "secret").write_text(SECRET)
        with tempfile.TemporaryDirectory() as short:  # for the path of a socket
            private = dict.fromkeys(["QUORATE_SHARE_DIR", "HOME", "XDG_CONFIG_HOME"], short)
            run(*command, cwd=folder, HOST=host, **private)
