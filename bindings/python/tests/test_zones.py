"""A datetime without a time zone is taken only where local time is UTC."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import numpy
import pandas
import pytest
import quorate
from conftest import local_zone
from quorate import exdb
from test_sharing import close

MOMENTS = """
declare database moments;
struct Visit { datetime came; };
class Guest {
    datetime stamp; nullable datetime left; vector<datetime> calls; optional Visit visit;
    unique tree<stamp> by_stamp; hash<stamp> of_stamp;
};
"""


# Rules in place of names, so that no zone files are needed.
NEW_YORK, TOKYO, LONDON = "EST5EDT,M3.2.0,M11.1.0", "JST-9", "GMT0BST,M3.5.0/1,M10.5.0"
NAIVE = datetime(2026, 12, 23, 1, 2, 3, 4)
KINDS = [NAIVE, pandas.Timestamp(NAIVE), numpy.datetime64(NAIVE, "ns")]
FIRST, LAST = datetime(1677, 9, 21, 0, 12, 43, 145225), datetime(2262, 4, 11, 23, 47, 16, 854775)


@pytest.fixture
def tx() -> Iterator[quorate.Transaction]:
    with quorate.open("moments", MOMENTS) as db, db.transaction() as tx:
        yield tx


def ways(tx: quorate.Transaction, guest: Any, naive: Any) -> list[Callable[[], object]]:
    moment = guest.stamp
    return [
        lambda: tx.delete(tx.Guest.insert(stamp=naive)),
        lambda: tx.update(guest, left=naive),
        lambda: setattr(guest, "stamp", naive),
        lambda: tx.update(guest, calls=[moment, naive]),
        lambda: tx.update(guest, visit={"came": naive}),
        lambda: tx.Guest.insert_many(["stamp", "left"], [(moment, naive)]),
        lambda: tx.Guest[naive],
        lambda: tx.Guest.get(naive),
        lambda: naive in tx.Guest,
        lambda: tx.Guest.get_many([moment, naive]),
        lambda: tx.Guest[naive:],
        lambda: tx.Guest.of_stamp.all(naive),
        lambda: tx.Guest.cursor().seek(naive),
    ]


@pytest.mark.parametrize("naive", KINDS)
@pytest.mark.parametrize("zone", [NEW_YORK, TOKYO])
def test_another_zone_refuses_values_and_keys(
    tx: quorate.Transaction, zone: str, naive: Any
) -> None:
    moment = NAIVE.replace(tzinfo=ZoneInfo("America/New_York"))
    with local_zone(zone):
        guest = tx.Guest.insert(stamp=moment, calls=[moment], visit={"came": moment})
        assert guest.stamp == moment and guest.stamp.tzinfo == UTC
        assert (guest.calls, guest.visit, guest.left) == ((moment,), {"came": moment}, None)
        assert tx.Guest[moment.astimezone(UTC)].stamp == moment
        for way in ways(tx, guest, naive):
            with pytest.raises(quorate.FieldError, match=r"astimezone\(\)"):
                way()
        assert [dict(row) for row in tx.Guest] == [dict(guest)], "nothing was written"


@pytest.mark.parametrize("naive", KINDS)
def test_utc_takes_values_and_keys_and_warns_the_caller(
    tx: quorate.Transaction, naive: Any
) -> None:
    guest = tx.Guest.insert(stamp=datetime(2000, 1, 1, tzinfo=UTC))
    for way in ways(tx, guest, naive):
        with local_zone("UTC0"), pytest.warns(RuntimeWarning, match="in another time zone") as told:
            way()
        assert {(one.filename, one.lineno) for one in told} == {
            (__file__, way.__code__.co_firstlineno)
        }
    assert {guest.stamp, guest.left, guest.calls[1], guest.visit["came"]} == {
        NAIVE.replace(tzinfo=UTC)
    }


def test_a_warning_that_is_an_error_writes_nothing(tx: quorate.Transaction) -> None:
    with local_zone("UTC0"), pytest.raises(RuntimeWarning):  # pytest's filter makes it one
        tx.Guest.insert(stamp=NAIVE)
    assert len(tx.Guest) == 0


def test_the_offset_at_that_moment_decides(tx: quorate.Transaction) -> None:
    twice = datetime(2026, 10, 25, 1, 30)  # first in summer time, then in winter time
    with local_zone(LONDON):
        for summer in (datetime(2026, 7, 1), twice):
            with pytest.raises(quorate.FieldError, match="no time zone"):
                tx.Guest.insert(stamp=summer)
        for winter in (NAIVE, twice.replace(fold=1)):
            with pytest.warns(RuntimeWarning):
                assert tx.Guest.insert(stamp=winter).stamp == winter.replace(tzinfo=UTC)


def test_the_ends_of_the_range(tx: quorate.Transaction) -> None:
    for end in (FIRST, LAST):
        with local_zone(TOKYO), pytest.raises(quorate.FieldError, match="no time zone"):
            tx.Guest.insert(stamp=end)
        with local_zone("UTC0"), pytest.warns(RuntimeWarning):
            assert tx.Guest.insert(stamp=end).stamp == end.replace(tzinfo=UTC)
    step = timedelta(microseconds=1)
    for beyond in (datetime.min, FIRST - step, LAST + step, datetime.max):
        for zone in ("UTC0", NEW_YORK, TOKYO):
            with local_zone(zone), pytest.raises(quorate.FieldError, match="out of range"):
                tx.Guest.insert(stamp=beyond)


@pytest.mark.parametrize("is_guest", [False, True])
def test_exdb_judges_numpys_moments_in_the_calling_process(is_guest: bool) -> None:
    exdb.init_runtime(is_shm=True)
    db = exdb.open_database(f"zones-{os.getpid()}", exdb.load_dictionary(MOMENTS))
    try:
        with (exdb._Attached(db.name) if is_guest else db).connect() as con:
            con.startTransaction()
            made = con.new("Guest")
            with local_zone(TOKYO):
                made.stamp = NAIVE  # exdb gives Python's own back as they came, in every zone
                con.flush()
            for field, value in (("left", KINDS[2]), ("calls", numpy.array(KINDS[2:]))):
                with local_zone(TOKYO), pytest.raises(quorate.FieldError, match="no time zone"):
                    setattr(made, field, value)
                with local_zone("UTC0"), pytest.warns(RuntimeWarning) as told:
                    setattr(made, field, value)
                assert {one.filename for one in told} == {__file__}
            assert (made.stamp, made.left, made.calls) == (NAIVE, NAIVE, (NAIVE,))
    finally:
        close(db)
