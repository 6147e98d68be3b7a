"""For all tests: a schema, and fixtures that close what they open."""

from __future__ import annotations

import itertools
import signal
import sysconfig
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import date, datetime, time, timedelta, timezone
from pathlib import Path
from time import tzset

import pytest
import quorate
from kit import pytest_runtest_logreport  # noqa: F401
from recipes_kit import Site, open_site
from registry_rig import Rig

SCHEMA = """
declare database shop;
enum Colour { Red, Green = 5, Blue };
struct Place { double lat; double lon; };
class Item {
    string name;
    unsigned<4> amount;
    signed<8> balance;
    nullable float weight;
    boolean sold;
    Colour colour;
    optional Place place;
    vector<string> tags;
    binary data;
    date day;
    time hour;
    datetime stamp;
    ref<Item> parent;
    unique tree<name> by_name;
    tree<amount, name> by_amount;
    hash<colour> by_colour;
};
class Ticket { autoid id; string text; unique hash<id> by_id; event <new> issued; };
class Line { string text; list; };
"""

#: An item with a value in every field but ``parent``.
FULL = {
    "name": "tëa",
    "amount": 2**32 - 1,
    "balance": -(2**63),
    "weight": 0.5,
    "sold": True,
    "colour": "Blue",
    "place": {"lat": 48.2, "lon": 16.4},
    "tags": ("a", "", "c"),
    "data": b"\x00\xff",
    "day": date(1815, 12, 10),
    "hour": time(23, 59, 59, 999_999),
    "stamp": datetime(2026, 12, 18, 5, 6, 7, 89, tzinfo=timezone(timedelta(hours=1))),
}

#: False where Python runs threads in parallel. Polars is not built for that yet.
HAS_LOCK = not sysconfig.get_config_var("Py_GIL_DISABLED")
collect_ignore = [] if HAS_LOCK else ["test_arrow.py"]

_numbers = itertools.count()


@pytest.fixture
def db() -> Iterator[quorate.Database]:
    with quorate.open(f"shop{next(_numbers)}", SCHEMA) as database:
        yield database


@pytest.fixture
def tree_db() -> Iterator[quorate.Database]:
    """A database with ZooKeeper's tree and no class."""
    with quorate.open("site", "declare database site;", coordination=True) as database:
        yield database


@pytest.fixture
def share_dir(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Keeps the names of shared databases apart from those of other tests and programs."""
    monkeypatch.setenv("QUORATE_SHARE_DIR", str(tmp_path / "share"))
    return tmp_path / "share"


@pytest.fixture
def site(request: pytest.FixtureRequest) -> Iterator[Site]:
    """Its sessions are within the process, or over TCP if the parameter is true."""
    with open_site(getattr(request, "param", False)) as opened:
        yield opened


@pytest.fixture
def rig() -> Iterator[Rig]:
    with Rig() as made:
        yield made


@pytest.fixture(params=["database", "address"])
def both(request: pytest.FixtureRequest) -> Iterator[Rig]:
    """A rig whose registries are within the process, and one whose registries use TCP."""
    with Rig(request.param == "address") as made:
        yield made


@contextmanager
def local_zone(zone: str) -> Iterator[None]:
    """Gives the process this ``TZ`` for a while."""
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", zone)
            tzset()
            yield
    finally:
        tzset()


def pytest_configure() -> None:
    """A shell's background job ignores Ctrl-C, and its child processes would inherit that."""
    signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.fixture
def run_place(
    tmp_path: Path, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """For ``quorate sqlite run``. All tests share the cache, which has a copy of the module."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.getbasetemp()))


@pytest.fixture
def empty_owner(share_dir: Path) -> Iterator[quorate.Database]:
    with quorate.open("d", "declare database d;", shared=True) as database:
        yield database
