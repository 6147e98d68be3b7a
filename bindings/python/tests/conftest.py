"""For all tests: a schema, databases that are closed, threads that work together."""

from __future__ import annotations

import itertools
import signal
import sysconfig
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import date, datetime, time, timedelta, timezone
from time import tzset

import pytest
import quorate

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


def together(*works: Callable[[], object]) -> None:
    """Runs the functions in threads that start together; raises the first exception."""
    ready, wrong = threading.Barrier(len(works)), list[BaseException]()

    def run(work: Callable[[], object]) -> None:
        ready.wait()
        try:
            work()
        except BaseException as error:
            wrong.append(error)

    threads = [threading.Thread(target=run, args=(work,)) for work in works]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if wrong:
        raise wrong[0]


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
