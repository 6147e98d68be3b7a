"""Indexes with derived keys, judged by scans."""

from __future__ import annotations

import asyncio
import math
import random
import runpy
from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_network
from pathlib import Path
from typing import Any

import polars
import pytest
import quorate
from quorate import aio, dbapi, exdb

SCHEMA = """declare database d;
struct Stop { string code; };
class Box { int4 n; double r[4]; spatial<r> at; tree<n> by_n; };
class Post {
    int4 n; vector<string> tags; vector<Stop> stops;
    tree<tags nocase> by_tag; unique hash<stops.code> by_stop;
};
class Code { int4 n; string text; vector<boolean> bits; patricia<text> i; patricia<bits> by_bits; };
class Net { uint4 addr; uint1 bits; unique prefix<addr, bits> by_net; };
class Tile { int4 n; rect<float> r; rtree<r> nearest; };
"""
Op = exdb.Operation


@dataclass
class Route:
    table: int
    addr: IPv4Address | IPv6Address
    bits: int
    __indexes__ = ["prefix<table, addr, bits> by_net"]


@pytest.fixture
def tx() -> Iterator[quorate.Transaction]:
    with quorate.open("indexes", SCHEMA) as db, db.transaction() as transaction:
        yield transaction


@pytest.fixture
def con() -> Iterator[exdb.Connection]:
    exdb.init_runtime()
    db = exdb.open_database("indexes", exdb.load_dictionary(SCHEMA))
    with closing(db), closing(db.connect()) as made:
        made.startTransaction(exdb.MCO_READ_WRITE)
        yield made


def numbers(rows: Iterable[Any]) -> list[int]:
    return sorted(row.n for row in rows)


def new(con: exdb.Connection, cls: str, **fields: Any) -> None:
    made = con.new(cls)
    for name, value in fields.items():
        setattr(made, name, value)


def test_routes_of_both_families() -> None:
    rng = random.Random(1)

    def address() -> IPv4Address | IPv6Address:
        return ip_address(bytes(rng.choices([0, 1, 255], k=rng.choice([4, 16]))))

    routes = [Route(rng.randrange(2), address(), rng.randrange(2, 33)) for _ in range(80)]
    nets = [(it.table, ip_network((it.addr, it.bits), strict=False)) for it in routes]
    with quorate.open("routes", quorate.schema("routes", Route)) as db, db.transaction() as tx:
        for route in routes:
            assert quorate.record(Route, tx.Route.insert(**quorate.fields(route))) == route
        assert all(key in tx.Route for key in nets) and all(tx.Route.get_many(nets))
        for wanted in (address() for _ in range(100)):
            bits = sorted(net.prefixlen for table, net in nets if table and wanted in net)[::-1]
            assert [row.bits for row in tx.Route.prefixes_of((1, wanted))] == bits
            best = tx.Route.longest_prefix((1, ip_network((wanted, 12), strict=False)))
            assert (best and best.bits) == next((n for n in bits if n <= 12), None)


def test_prefixes_of_text_and_booleans(tx: quorate.Transaction) -> None:
    rows = [(0, "4", []), (1, "43", [True]), (2, "431", [True, False])]
    tx.Code.insert_many(["n", "text", "bits"], rows)
    assert list(tx.Code.prefixes_of("439").tuples("n")) == [(1,), (0,)]
    assert tx.Code.longest_prefix("5", "none") == "none"
    assert [tx.Code.by_bits[row.bits].n for row in tx.Code] == [0, 1, 2]
    assert tx.Code.by_bits.longest_prefix([True, True]).n == 1


def test_places(tx: quorate.Transaction) -> None:
    rng = random.Random(2)

    def box() -> tuple[int, ...]:
        x, y = rng.randrange(-20, 20), rng.randrange(-20, 20)
        return x, y, x + rng.randrange(20), y + rng.randrange(20)

    def holds(a: Any, b: Any) -> bool:
        return all(a[i] <= b[i] and b[i + 2] <= a[i + 2] for i in (0, 1))

    def gap(a: Any, b: Any) -> float:
        return math.hypot(*(max(a[i] - b[i + 2], b[i] - a[i + 2], 0) for i in (0, 1)))

    tx.Box.insert_many(["n", "r"], [(n, box()) for n in range(200)])
    at, rows = tx.Box.at, list(tx.Box)
    for area in (box() for _ in range(20)):
        assert numbers(at.overlapping(area)) == [it.n for it in rows if not gap(it.r, area)]
        assert numbers(at.within(area)) == [it.n for it in rows if holds(area, it.r)]
        assert numbers(at.containing(area)) == [it.n for it in rows if holds(it.r, area)]
        gaps = sorted(gap(it.r, area[:2] * 2) for it in rows)
        assert [far for _, far in at.nearest(area[:2], 50)] == pytest.approx(gaps[:50])
    everywhere = -math.inf, -math.inf, math.inf, math.inf
    rest = at.within(everywhere)
    assert sorted([next(rest).n, next(rest).n, *polars.DataFrame(rest)["n"]]) == numbers(rows)
    for row in at.within(everywhere):
        tx.Box.insert(n=row.n, r=box())
        row.r = box()
    assert numbers(row for row, _ in at.nearest((0, 0))) == numbers(rows * 2)


def test_a_table_lists_each_record_once(tx: quorate.Transaction) -> None:
    tx.Post.insert(n=0)
    tx.Post.insert(n=1, tags=["Öl", "öL", "tea"], stops=[{"code": "a"}, {"code": "b"}])
    assert numbers(tx.Post) == [0, 1] and numbers(tx.Post.by_tag) == [1, 1]
    assert tx.Post.by_tag["ÖL"].n == tx.Post.by_stop["b"].n == 1
    with pytest.raises(quorate.UniqueViolation):
        tx.Post.insert(stops=[{"code": "b"}])


def test_refusals(tx: quorate.Transaction) -> None:
    usage, field = quorate.UsageError, quorate.FieldError
    corners: Any = (0, 0), (1, 1)
    cases: list[Any] = [
        (lambda: tx.Post["a"], usage, "Post.by_tag"),
        (lambda: tx.Box.at[1, 2], usage, "overlapping"),
        (tx.Box.at.min, usage, "no order"),
        (lambda: tx.Box.nearest((0, 0)), usage, "spatial"),
        (lambda: tx.Box.longest_prefix(1), usage, "prefix"),
        (lambda: tx.Box.at.within((1, 1, 0, 0)), usage, "min x, min y"),
        (lambda: tx.Box.at.within((1, 2, 3)), TypeError, "x0"),
        (lambda: tx.Box.at.within(corners), TypeError, "x0"),
        (lambda: tx.Net.longest_prefix("10.0.0.1"), field, "ip_address"),
        (lambda: tx.Box.at.nearest((0, 0), -1), usage, "limit"),
        (lambda: tx.Box.insert(r=[math.nan] * 4), field, "Box.r"),
        (lambda: tx.Net.insert(bits=33), field, "Net.bits"),
        (lambda: tx.Net.longest_prefix(ip_address("::1")), field, "IPv6Address"),
    ]
    for call, kind, words in cases:
        with pytest.raises(kind, match=words):
            call()


def test_a_writing_loop_meets_only_rows_that_still_match(tx: quorate.Transaction) -> None:
    boxes = [tx.Box.insert(r=[n] * 4) for n in range(9)]
    inside = tx.Box.at.within((0, 0, 9, 9))
    assert next(inside).r != next(inside).r
    for box in boxes:
        box.r = [50] * 4
    assert list(inside) == []
    post = tx.Post.insert(tags=["a", "b", "c"])
    for row in tx.Post.by_tag:
        tx.update(row, n=row.n + 1, tags=[])
    assert post.n == 1


def test_exdb_steps_back_in_an_rtree_after_a_removal(con: exdb.Connection) -> None:
    cursor: Any = con.cursor()
    for n in range(4):
        new(con, "Tile", n=n, r=[n] * 4)
    first = cursor.search("Tile", "nearest", Op.Neighbourhood, (0, 0))
    assert [cursor.next().n, cursor.next().n] == [1, 2]
    con.remove(first)
    assert (cursor.prev().n, cursor.prev()) == (1, None)
    assert [cursor.next().n for _ in range(3)] == [1, 2, 3]


def test_a_search_ends_with_its_transaction_in_asyncio() -> None:
    async def main() -> None:
        async with await aio.open("indexes", SCHEMA) as db:
            await db.run(lambda tx: tx.Box.insert(r=[3, 4, 5, 6]))
            async with db.transaction(write=False) as tx:
                near, inside = tx.Box.at.nearest((0, 0)), tx.Box.at.containing((4, 5))
                assert next(near)[1] == 5
            for search in near, inside:
                with pytest.raises(quorate.TransactionOverError):
                    next(search)

    asyncio.run(main())


def test_matches_of_exdb(con: exdb.Connection) -> None:
    rng = random.Random(3)
    texts = sorted("".join(rng.choices("012", k=rng.randrange(2, 5))) for _ in range(20))
    for n, text in enumerate(texts):
        new(con, "Code", n=n, text=text)
    cursor = con.cursor()

    def matches(op: int, key: str) -> list[int]:
        found = cursor.search("Code", "i", op, key)
        return [] if found is None else [found.n, *matches(Op.NextMatch, key)]

    def starting(stem: str) -> list[int]:
        return [n for n, text in enumerate(texts) if text.startswith(stem)]

    for turn in range(200):
        if turn == 100:
            con.commit()
            con.startTransaction(exdb.MCO_READ_ONLY)
        key = "".join(rng.choices("0123", k=rng.randrange(1, 6)))
        stems = [key[:end] for end in range(len(key), 0, -1)]
        best = starting(next(filter(starting, stems), "none"))[::-1]
        chosen = [stem for stem in stems if stem in texts] + [texts[n] for n in best]
        assert matches(Op.ExactMatch, key) == starting(key)
        assert matches(Op.BestMatch, key) == best
        assert matches(Op.PrefixMatch, key) == [n for n, it in enumerate(texts) if it in chosen[:1]]


def test_networks_places_and_elements_of_exdb(con: exdb.Connection) -> None:
    cursor: Any = con.cursor()
    new(con, "Net", addr=ip_address("10.0.0.0"), bits=8)
    new(con, "Net", addr=ip_address("10.1.0.0"), bits=16)
    assert cursor.search("Net", "by_net", Op.BestMatch, ip_address("10.2.0.1")).bits == 8
    assert cursor.find("Net", "by_net", ip_network("10.1.0.0/16")).bits == 16
    for n, sides in enumerate([(0.1, 0.1, 2, 2), (0, 0, 3, 3), (2, 2, 4, 4), (8, 8, 9, 9)]):
        new(con, "Tile", n=n, r=sides)
    for count, op in enumerate([exdb.MCO_EQ, Op.Contains, Op.Overlaps, Op.Neighbourhood], 1):
        first = cursor.search("Tile", "nearest", op, ((0.1, 0.1), (2, 2)))
        assert numbers([first, *cursor]) == list(range(count))
    assert [cursor.last().n, cursor.prev().n] == [3, 2]
    with pytest.raises(exdb.ParameterError, match="Overlaps"):
        cursor.search("Tile", "nearest", Op.LessThan, (0, 0))
    new(con, "Post", n=1, tags=["a", "B"], stops=[{"code": "x"}])
    assert numbers(con.cursor("Post")) == [1] and cursor.find("Post", "by_stop", "x").n == 1
    assert cursor.find("Post", "by_tag", "A").n == cursor.next().n == 1
    con.commit()
    assert con.getIndexStats("by_tag")["entries"] == 2
    known = con.database.dictionary.indexes
    assert (known["by_tag"].nocase, known["by_stop"].elements) == (("tags",), ("stops.code",))


def test_the_sample_finds_the_nearest_airports(capsys: pytest.CaptureFixture[str]) -> None:
    root, rng = Path(__file__).parents[3], random.Random(4)
    sample = runpy.run_path(str(root / "bindings/python/samples/nearest_airports.py"))
    data = root / "demo/data/airports.csv"
    distance = sample["distance"]
    sample["main"](data, "vie")
    assert capsys.readouterr().out.startswith("    0.0 km  LOWW")
    with pytest.raises(SystemExit, match="with a point"):
        sample["main"](data, "48,2", "16,3")
    places: list[Any] = [(90, 0), (-90, 0), (83, -170), (-16.8, 179.9), (52, -180), (-49, -123)]
    places += [(rng.uniform(-90, 90), rng.uniform(-180, 180)) for _ in range(6)]
    with quorate.open("airports", sample["SCHEMA"]) as db:
        sample["load"](db, data)
        with db.transaction(write=False) as tx:
            airports = list(tx.Airport)
            for place in places:
                found = [distance(*place, it) for it in sample["nearest"](tx, *place)]
                assert found == sorted(distance(*place, it) for it in airports)[:5]


def test_sql_beside_a_prefix_index() -> None:
    with closing(dbapi.connect()) as sql:
        sql.execute("CREATE TABLE r (name TEXT UNIQUE, zone INT, hop INT, net UINT4, bits INT)")
        sql.execute("CREATE UNIQUE INDEX by_net ON r USING prefix (zone, net, bits)")
        sql.execute("CREATE INDEX by_hop ON r (hop)")
        sql.execute("INSERT INTO r VALUES ('a', 0, 0, 0, 0)")
        with pytest.raises(dbapi.DataError):
            sql.execute("REPLACE INTO r VALUES ('a', 0, 0, 0, 33)")
        join = "SELECT a.bits FROM r a, r b ON a.hop = b.hop AND a.net MATCH b.net"
        assert sql.execute(join).fetchall() == [(0,)]
        assert "by_hop" in str(sql.execute("EXPLAIN QUERY PLAN " + join).fetchall())
