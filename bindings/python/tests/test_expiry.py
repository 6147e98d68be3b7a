"""Records that expire."""

from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import quorate
from kit import LIMIT, started, until
from quorate import exdb


@dataclass
class Call:
    seen: datetime | None
    __indexes__ = ("expires<seen> after 30 s",)


SCHEMA = quorate.schema("calls", Call)
PAST = datetime(2001, 1, 1, tzinfo=UTC)


def test_a_subscriber_tells_expiry_from_a_delete() -> None:
    with quorate.open("calls", SCHEMA) as db:
        deletes = db.subscribe("Call", kinds=["delete"])
        db.sql("INSERT INTO Call VALUES (NULL), (?)", [PAST])
        change = deletes.next(LIMIT)
        assert change and change.is_expiry and change.before.seen == PAST
        db.sql("DELETE FROM Call")
        change = deletes.next(LIMIT)
        assert change and not change.is_expiry
        until(lambda: db.statistics()["expired"] == 1)


def test_without_sweeping_records_wait_for_the_next_opening(tmp_path: Path) -> None:
    with quorate.open("calls", SCHEMA, durable=tmp_path, sweeping=False) as db:
        deletes = db.subscribe("Call", kinds=["delete"])
        db.sql("INSERT INTO Call VALUES (?)", [PAST])
        assert deletes.next(0.2) is None
    with quorate.open("calls", SCHEMA, durable=tmp_path) as db:
        until(lambda: db.statistics()["records"] == {"Call": 0})


def test_the_fields_of_ttl_are_hidden() -> None:
    schema = "declare database d; class T { int4 n; TTL_count 2; TTL_clock_time 3600 sec; };"
    with quorate.open("d", schema) as db:
        with db.transaction() as tx:
            for n in (9, 8, 7):
                assert repr(tx.T.insert(n=n)) == f"T(n={n})"
        until(lambda: db.statistics()["records"] == {"T": 2})
        with db.transaction() as tx:
            assert {row.n for row in tx.T} == {8, 7}


def test_exdb_hears_of_expiry_as_a_delete() -> None:
    exdb.init_runtime()
    schema = "declare database d; class T { int4 n; TTL_clock_time 1 ms; event<delete> gone; };"
    db = exdb.open_database("expiry", exdb.load_dictionary(schema))
    assert list(db.dictionary.classes["T"].fields) == ["n"]
    assert not db.dictionary.classes["T"].indexes
    with db.connect() as writer, db.connect() as reader:
        heard = started(reader.waitEvent, "gone")

        def insert() -> bool:
            writer.startTransaction()
            writer.new("T").n = 7
            writer.commit()
            return heard.done()

        until(insert)
        gone = heard.result()
        assert gone is not None and gone.n == 7
    db.close()
