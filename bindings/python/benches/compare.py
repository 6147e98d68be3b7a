"""Quorate beside the usual alternatives for Python programs, in one process, by turns.

    python benches/compare.py [--quick]

Each figure is the median of all rounds. All store records of six fields. SQLite keeps them in
memory. LMDB, in a memory file system without syncing, and Redis keep them packed by msgpack, and
unpack what they read. A peer that is not installed is left out.
"""

from __future__ import annotations

import contextlib
import itertools
import random
import sqlite3
import tempfile
from collections.abc import Iterable, Iterator
from typing import Any

import quorate
from quorate import dbapi, exdb
from servers import redis_server
from turns import IS_QUICK, Table, peer, race

lmdb, msgpack, redis = map(peer, ["lmdb", "msgpack", "redis"])

SCHEMA = """
declare database compare;
class Item {
    string name; int8 stock; int8 shop; double price; string city; string note;
    unique tree<name> by_name;
};
"""
TABLE = """CREATE TABLE Item (name TEXT PRIMARY KEY, stock INTEGER, shop INTEGER, price REAL,
    city TEXT, note TEXT) WITHOUT ROWID"""
FIELDS = ["name", "stock", "shop", "price", "city", "note"]
ROOM = 1 << 30

#: A contender's method, the title of its row, and the records of one turn.
WORKS = [
    ("read", "read one field by key", 10_000),
    ("read_wide", "read all six fields by key", 10_000),
    ("read_alone", "read one field, with its transaction", 5_000),
    ("update", "update a field, with its transaction", 3_000),
    ("insert_alone", "insert, with its transaction", 3_000),
    ("insert", "insert one by one, one transaction", 5_000),
    ("load", "load in key order, one transaction", 5_000),
    ("scan", "scan in key order, one field", 20_000),
    ("scan_wide", "scan in key order, six fields", 20_000),
]

Item = tuple[str, int, int, float, str, str]


class Native:
    """A scan leaves out the last name."""

    def __init__(self) -> None:
        self.db = quorate.open("native", SCHEMA, segment_size_bytes=ROOM)

    def load(self, items: list[Item]) -> None:
        with self.db.transaction() as tx:
            tx.Item.insert_many(FIELDS, items)

    def insert(self, items: list[Item]) -> None:
        with self.db.transaction() as tx:
            insert = tx.Item.insert
            for name, stock, shop, price, city, note in items:
                insert(name=name, stock=stock, shop=shop, price=price, city=city, note=note)

    def insert_alone(self, items: list[Item]) -> None:
        for name, stock, shop, price, city, note in items:
            with self.db.transaction() as tx:
                tx.Item.insert(name=name, stock=stock, shop=shop, price=price, city=city, note=note)

    def read_alone(self, names: list[str]) -> list[int]:
        stocks = []
        for name in names:
            with self.db.transaction(write=False) as tx:
                stocks.append(tx.Item[name].stock)
        return stocks

    def read(self, names: list[str]) -> list[int]:
        with self.db.transaction(write=False) as tx:
            table = tx.Item
            return [table[name].stock for name in names]

    def read_wide(self, names: list[str]) -> list[Item]:
        with self.db.transaction(write=False) as tx:
            table = tx.Item
            return tuples(table[name] for name in names)

    def update(self, names: list[str]) -> None:
        for stock, name in enumerate(names):
            with self.db.transaction() as tx:
                tx.Item[name].stock = stock

    def scan(self, names: list[str]) -> list[int]:
        with self.db.transaction(write=False) as tx:
            return [item.stock for item in tx.Item[names[0] : names[-1]]]

    def scan_wide(self, names: list[str]) -> list[Item]:
        with self.db.transaction(write=False) as tx:
            return tuples(tx.Item[names[0] : names[-1]])


def tuples(items: Iterable[Any]) -> list[Item]:
    return [(it.name, it.stock, it.shop, it.price, it.city, it.note) for it in items]


class Exdb:
    def __init__(self) -> None:
        exdb.init_runtime()
        db = exdb.open_database("exdb", exdb.load_dictionary(SCHEMA), db_segment_size=ROOM)
        self.con: Any = db.connect()

    @contextlib.contextmanager
    def reading(self) -> Iterator[Any]:
        self.con.startTransaction(exdb.Transaction.MCO_READ_ONLY)
        yield self.con.cursor()
        self.con.rollback()

    def load(self, items: list[Item]) -> None:
        self.con.startTransaction(exdb.Transaction.MCO_READ_WRITE)
        for item in items:
            it = self.con.new("Item")
            it.name, it.stock, it.shop, it.price, it.city, it.note = item
        self.con.commit()

    insert = load

    def insert_alone(self, items: list[Item]) -> None:
        for item in items:
            self.load([item])

    def read_alone(self, names: list[str]) -> list[int]:
        con, stocks = self.con, []
        for name in names:
            con.startTransaction(exdb.Transaction.MCO_READ_ONLY)
            stocks.append(con.cursor().find("Item", "by_name", name).stock)
            con.rollback()
        return stocks

    def read(self, names: list[str]) -> list[int]:
        with self.reading() as cursor:
            return [cursor.find("Item", "by_name", name).stock for name in names]

    def read_wide(self, names: list[str]) -> list[Item]:
        with self.reading() as cursor:
            return tuples(cursor.find("Item", "by_name", name) for name in names)

    def update(self, names: list[str]) -> None:
        for stock, name in enumerate(names):
            self.con.startTransaction(exdb.Transaction.MCO_READ_WRITE)
            self.con.cursor().find("Item", "by_name", name).stock = stock
            self.con.commit()

    def between(self, cursor: Any, names: list[str]) -> Iterator[Any]:
        first = cursor.search("Item", "by_name", exdb.MCO_GE, names[0])
        return itertools.chain([first], itertools.islice(cursor, len(names) - 2))

    def scan(self, names: list[str]) -> list[int]:
        with self.reading() as cursor:
            return [item.stock for item in self.between(cursor, names)]

    def scan_wide(self, names: list[str]) -> list[Item]:
        with self.reading() as cursor:
            return tuples(self.between(cursor, names))


class Sql:
    """The same code for sqlite3 and quorate.dbapi, both with autocommit."""

    def __init__(self, connection: Any) -> None:
        self.cursor = connection.cursor()

    @contextlib.contextmanager
    def transaction(self) -> Iterator[Any]:
        self.cursor.execute("BEGIN")
        yield self.cursor.execute
        self.cursor.execute("COMMIT")

    def load(self, items: list[Item]) -> None:
        with self.transaction():
            self.cursor.executemany("INSERT INTO Item VALUES (?, ?, ?, ?, ?, ?)", items)

    def insert(self, items: list[Item]) -> None:
        with self.transaction():
            self.insert_alone(items)

    def insert_alone(self, items: list[Item]) -> None:
        for item in items:
            self.cursor.execute("INSERT INTO Item VALUES (?, ?, ?, ?, ?, ?)", item)

    def read(self, names: list[str]) -> list[int]:
        with self.transaction():
            return self.read_alone(names)

    def read_alone(self, names: list[str]) -> list[int]:
        select, execute = "SELECT stock FROM Item WHERE name = ?", self.cursor.execute
        return [execute(select, (name,)).fetchone()[0] for name in names]

    def read_wide(self, names: list[str]) -> list[Item]:
        select = "SELECT * FROM Item WHERE name = ?"
        with self.transaction() as execute:
            return [execute(select, (name,)).fetchone() for name in names]

    def update(self, names: list[str]) -> None:
        for pair in enumerate(names):
            self.cursor.execute("UPDATE Item SET stock = ? WHERE name = ?", pair)

    def between(self, columns: str, names: list[str]) -> Any:
        select = f"SELECT {columns} FROM Item WHERE name >= ? AND name < ? ORDER BY name"
        return self.cursor.execute(select, (names[0], names[-1]))

    def scan(self, names: list[str]) -> list[int]:
        return [stock for (stock,) in self.between("stock", names)]

    def scan_wide(self, names: list[str]) -> list[Item]:
        return list(self.between("*", names))


if msgpack:
    pack, unpack = msgpack.Packer().pack, msgpack.unpackb


class Lmdb:
    def __init__(self, folder: str) -> None:
        self.env: Any = lmdb.open(folder, map_size=ROOM, sync=False, writemap=True)

    def load(self, items: list[Item]) -> None:
        with self.env.begin(write=True) as tx:
            tx.cursor().putmulti([(item[0].encode(), pack(item)) for item in items], append=True)

    def insert(self, items: list[Item]) -> None:
        with self.env.begin(write=True) as tx:
            for item in items:
                tx.put(item[0].encode(), pack(item), append=True)

    def insert_alone(self, items: list[Item]) -> None:
        for item in items:
            with self.env.begin(write=True) as tx:
                tx.put(item[0].encode(), pack(item), append=True)

    def read_alone(self, names: list[str]) -> list[int]:
        stocks = []
        for name in names:
            with self.env.begin() as tx:
                stocks.append(unpack(tx.get(name.encode()))[1])
        return stocks

    def read(self, names: list[str]) -> list[int]:
        with self.env.begin() as tx:
            return [unpack(tx.get(name.encode()))[1] for name in names]

    def read_wide(self, names: list[str]) -> list[Item]:
        with self.env.begin() as tx:
            return [unpack(tx.get(name.encode()), use_list=False) for name in names]

    def update(self, names: list[str]) -> None:
        for stock, name in enumerate(names):
            with self.env.begin(write=True) as tx:
                item = unpack(tx.get(key := name.encode()))
                item[1] = stock
                tx.put(key, pack(item))

    def between(self, tx: Any, names: list[str]) -> Iterator[bytes]:
        cursor = tx.cursor()
        cursor.set_range(names[0].encode())
        return itertools.islice(cursor.iternext(keys=False), len(names) - 1)

    def scan(self, names: list[str]) -> list[int]:
        with self.env.begin() as tx:
            return [unpack(data)[1] for data in self.between(tx, names)]

    def scan_wide(self, names: list[str]) -> list[Item]:
        with self.env.begin() as tx:
            return [unpack(data, use_list=False) for data in self.between(tx, names)]


class Redis:
    """It has no order of keys, and an update takes two requests."""

    def __init__(self, port: int) -> None:
        self.db: Any = redis.Redis("127.0.0.1", port)

    def load(self, items: list[Item]) -> None:
        self.db.mset({item[0]: pack(item) for item in items})

    def read(self, names: list[str]) -> list[int]:
        return [unpack(self.db.get(name))[1] for name in names]

    def update(self, names: list[str]) -> None:
        for stock, name in enumerate(names):
            item = unpack(self.db.get(name))
            item[1] = stock
            self.db.set(name, pack(item))


def measure(contenders: dict[str, Any], records: int) -> None:
    new = ((f"{n:010}", n, n % 1000, n / 4, f"city {n % 97}", f"{n:50}") for n in itertools.count())
    items, chance = list(itertools.islice(new, records)), random.Random(1)
    names = [item[0] for item in items]
    for contender in contenders.values():
        contender.load(items)

    def argument(work: str, count: int) -> list[Any]:
        if work.startswith(("load", "insert")):
            return list(itertools.islice(new, count))
        if work.startswith("scan"):
            start = chance.randrange(records - count)
            return names[start : start + count + 1]
        return chance.choices(names, k=count)

    title, ours = f"microseconds a record, of {records}", ["native", "dbapi", "exdb"]
    table = Table(title, contenders, ours, ["sqlite3", "py-lmdb"])
    for work, title, count in WORKS:
        count = count * records // 100_000
        works = {name: getattr(it, work) for name, it in contenders.items() if hasattr(it, work)}
        table.row(title, race(works, (argument(work, count) for _ in range(9))), 1e6 / count)
    # The writes give no answers, so compare all that they left.
    scans = {name: it.scan_wide for name, it in contenders.items() if hasattr(it, "scan_wide")}
    race(scans, [[f"{n:010}" for n in range(next(new)[1] + 1)]])


def main() -> None:
    sqlite = sqlite3.connect(":memory:", isolation_level=None)
    sqlite.execute(TABLE)
    with contextlib.ExitStack() as stack:
        db = quorate.open("dbapi", SCHEMA, segment_size_bytes=ROOM)
        contenders = {
            "native": Native(),
            "dbapi": Sql(dbapi.connect(db, autocommit=True)),
            "exdb": Exdb(),
            "sqlite3": Sql(sqlite),
        }
        if lmdb and msgpack:
            folder = stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm"))
            contenders["py-lmdb"] = Lmdb(folder)
        try:
            if redis and msgpack:
                contenders["redis-py"] = Redis(stack.enter_context(redis_server()))
        except FileNotFoundError:
            print("Redis is left out: there is no redis-server")
        measure(contenders, 1000 if IS_QUICK else 100_000)


if __name__ == "__main__":
    main()
