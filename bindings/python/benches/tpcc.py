"""A wholesale business in the shape of TPC-C, for ``oltp.py``.

It has one warehouse, with a tenth of the customers and items.
"""

import random
from collections.abc import Callable
from typing import Any

from quorate import Transaction
from turns import IS_QUICK

Execute = Callable[..., Any]

DISTRICTS, CUSTOMERS, ITEMS = (2, 30, 100) if IS_QUICK else (10, 300, 10_000)
ADDRESS = "street T, city T, state T, zip T"
#: The columns and the key of each table.
TABLES = {
    "warehouse": (f"w I, name T, {ADDRESS}, tax R, ytd R", "w"),
    "district": (f"w I, d I, name T, {ADDRESS}, tax R, ytd R, next_o I", "w, d"),
    "customer": (
        f"w I, d I, c I, given T, family T, {ADDRESS}, phone T, credit T, credit_limit R,"
        " discount R, balance R, ytd R, payments I, deliveries I, data T",
        "w, d, c",
    ),
    "payment": ("h I, w I, d I, c I, amount R, data T", "h"),
    "orders": ("w I, d I, o I, c I, entered I, carrier I, lines I", "w, d, o"),
    "fresh": ("w I, d I, o I", "w, d, o"),
    "line": ("w I, d I, o I, n I, i I, delivered I, quantity I, amount R, info T", "w, d, o, n"),
    "item": ("i I, name T, price R, data T", "i"),
    "stock": ("w I, i I, quantity I, ytd I, orders I, info T, other_info T, data T", "w, i"),
}
INDEXES = {"by_name": ("customer", "w, d, family, given"), "by_customer": ("orders", "w, d, c, o")}


def rows() -> dict[str, list[Any]]:
    chance, place = random.Random(2), ("s" * 15, "c" * 15, "st", "123456789")
    ds, cs, items = range(DISTRICTS), range(CUSTOMERS), range(ITEMS)
    return {
        "warehouse": [(1, "w", *place, 0.125, 0.0)],
        "district": [(1, d, "d", *place, 0.125, 0.0, CUSTOMERS) for d in ds],
        "customer": [
            (
                1,
                d,
                c,
                f"given{c}",
                f"family{c % 100}",
                *place,
                "0" * 16,
                "GC" if c % 10 else "BC",
                5e4,
                0.25,
                -10.0,
                10.0,
                1,
                0,
                "x" * 400,
            )
            for d in ds
            for c in cs
        ],
        "payment": [],
        "orders": [(1, d, o, o, 0, 0, 10) for d in ds for o in cs],
        "fresh": [(1, d, o) for d in ds for o in cs[CUSTOMERS * 7 // 10 :]],
        "line": [
            (1, d, o, n, chance.randrange(ITEMS), 0, 5, 2.0, "i" * 24)
            for d in ds
            for o in cs
            for n in range(10)
        ],
        "item": [(i, "n" * 20, 1.0 + i % 100, "d" * 40) for i in items],
        "stock": [
            (1, i, chance.randint(10, 100), 0, 0, "i" * 24, "j" * 216, "d" * 40) for i in items
        ],
    }


def arguments(kind: str, chance: random.Random, serial: int) -> tuple[Any, ...]:
    d, c = chance.randrange(DISTRICTS), chance.randrange(CUSTOMERS)
    who = f"family{c % 100}" if chance.random() < 0.6 else c
    if kind == "new_order":
        return (
            d,
            c,
            [
                (i, chance.randint(1, 10))
                for i in chance.sample(range(ITEMS), chance.randint(5, 15))
            ],
        )
    return {
        "payment": (d, who, float(chance.randint(1, 5000)), serial),
        "order_status": (d, who),
        "delivery": (chance.randint(1, 10),),
        "stock_level": (d, chance.randint(10, 20)),
    }[kind]


MIX = {"new_order": 45, "payment": 43, "order_status": 4, "delivery": 4, "stock_level": 4}
READING = {"order_status", "stock_level"}
SINGLE: set[str] = set()


class Sql:
    @staticmethod
    def new_order(run: Execute, d: int, c: int, wanted: list[tuple[int, int]]) -> Any:
        (tax,) = run("SELECT tax FROM warehouse WHERE w = 1").fetchone()
        local_tax, o = run(
            "SELECT tax, next_o FROM district WHERE w = 1 AND d = ?", (d,)
        ).fetchone()
        terms = run(
            "SELECT discount, family, credit FROM customer WHERE w = 1 AND d = ? AND c = ?", (d, c)
        ).fetchone()
        run("UPDATE district SET next_o = ? WHERE w = 1 AND d = ?", (o + 1, d))
        run("INSERT INTO orders VALUES (1, ?, ?, ?, 1, 0, ?)", (d, o, c, len(wanted)))
        run("INSERT INTO fresh VALUES (1, ?, ?)", (d, o))
        for n, (i, count) in enumerate(wanted):
            price, _, _ = run("SELECT price, name, data FROM item WHERE i = ?", (i,)).fetchone()
            left, info, _ = run(
                "SELECT quantity, info, data FROM stock WHERE w = 1 AND i = ?", (i,)
            ).fetchone()
            left += -count if left >= count + 10 else 91 - count
            run(
                "UPDATE stock SET quantity = ?, ytd = ytd + ?, orders = orders + 1"
                " WHERE w = 1 AND i = ?",
                (left, count, i),
            )
            run(
                "INSERT INTO line VALUES (1, ?, ?, ?, ?, 0, ?, ?, ?)",
                (d, o, n, i, count, count * price, info),
            )
        return o, tax + local_tax, terms

    @staticmethod
    def customer(run: Execute, d: int, who: int | str) -> Any:
        select = (
            "SELECT c, given, family, credit, balance, data FROM customer WHERE w = 1 AND d = ?"
        )
        found = run(
            select + (" AND family = ? ORDER BY given" if type(who) is str else " AND c = ?"),
            (d, who),
        ).fetchall()
        return found[len(found) // 2]

    @staticmethod
    def payment(run: Execute, d: int, who: int | str, amount: float, serial: int) -> Any:
        first = run("SELECT name, street, city, state, zip FROM warehouse WHERE w = 1").fetchone()
        second = run(
            "SELECT name, street, city, state, zip FROM district WHERE w = 1 AND d = ?", (d,)
        ).fetchone()
        run("UPDATE warehouse SET ytd = ytd + ? WHERE w = 1", (amount,))
        run("UPDATE district SET ytd = ytd + ? WHERE w = 1 AND d = ?", (amount, d))
        c, given, family, credit, balance, data = Sql.customer(run, d, who)
        run(
            "UPDATE customer SET balance = ?, ytd = ytd + ?, payments = payments + 1"
            " WHERE w = 1 AND d = ? AND c = ?",
            (balance - amount, amount, d, c),
        )
        if credit == "BC":
            run(
                "UPDATE customer SET data = ? WHERE w = 1 AND d = ? AND c = ?",
                (f"{amount}{data}"[:500], d, c),
            )
        run("INSERT INTO payment VALUES (?, 1, ?, ?, ?, 'paid')", (serial, d, c, amount))
        return [first, second], given, family

    @staticmethod
    def order_status(run: Execute, d: int, who: int | str) -> Any:
        c, given, family, _, balance, _ = Sql.customer(run, d, who)
        o, carrier = run(
            "SELECT o, carrier FROM orders WHERE w = 1 AND d = ? AND c = ? ORDER BY o DESC LIMIT 1",
            (d, c),
        ).fetchone()
        lines = run(
            "SELECT i, quantity, amount, delivered FROM line WHERE w = 1 AND d = ? AND o = ?",
            (d, o),
        ).fetchall()
        return given, family, balance, carrier, lines

    @staticmethod
    def delivery(run: Execute, carrier: int) -> None:
        for d in range(DISTRICTS):
            (o,) = run("SELECT min(o) FROM fresh WHERE w = 1 AND d = ?", (d,)).fetchone()
            if o is None:
                continue
            (c,) = run("SELECT c FROM orders WHERE w = 1 AND d = ? AND o = ?", (d, o)).fetchone()
            (total,) = run(
                "SELECT sum(amount) FROM line WHERE w = 1 AND d = ? AND o = ?", (d, o)
            ).fetchone()
            run("DELETE FROM fresh WHERE w = 1 AND d = ? AND o = ?", (d, o))
            run("UPDATE orders SET carrier = ? WHERE w = 1 AND d = ? AND o = ?", (carrier, d, o))
            run("UPDATE line SET delivered = 1 WHERE w = 1 AND d = ? AND o = ?", (d, o))
            run(
                "UPDATE customer SET balance = balance + ?, deliveries = deliveries + 1"
                " WHERE w = 1 AND d = ? AND c = ?",
                (total, d, c),
            )

    @staticmethod
    def stock_level(run: Execute, d: int, least: int) -> Any:
        (o,) = run("SELECT next_o FROM district WHERE w = 1 AND d = ?", (d,)).fetchone()
        select = """SELECT count(DISTINCT l.i) FROM line l, stock s WHERE l.w = 1 AND l.d = ?
            AND l.o < ? AND l.o >= ? AND s.w = 1 AND s.i = l.i AND s.quantity < ?"""
        return run(select, (d, o, o - 20, least)).fetchone()[0]


class Native:
    @staticmethod
    def new_order(tx: Transaction, d: int, c: int, wanted: list[tuple[int, int]]) -> Any:
        district, customer = tx.district[1, d], tx.customer[1, d, c]
        terms = customer.discount, customer.family, customer.credit
        o = district.next_o
        district.next_o = o + 1
        tx.orders.insert(w=1, d=d, o=o, c=c, entered=1, carrier=0, lines=len(wanted))
        tx.fresh.insert(w=1, d=d, o=o)
        items, stocks, lines = tx.item, tx.stock, tx.line
        for n, (i, count) in enumerate(wanted):
            item, stock = items[i], stocks[1, i]
            left, _, _, _ = stock.quantity, item.name, item.data, stock.data
            left += -count if left >= count + 10 else 91 - count
            tx.update(stock, quantity=left, ytd=stock.ytd + count, orders=stock.orders + 1)
            lines.insert(
                w=1, d=d, o=o, n=n, i=i, quantity=count, amount=count * item.price, info=stock.info
            )
        return o, tx.warehouse[1].tax + district.tax, terms

    @staticmethod
    def customer(tx: Transaction, d: int, who: int | str) -> Any:
        if type(who) is int:
            return tx.customer[1, d, who]
        found = list(tx.customer.by_name.all((1, d, who)))
        return found[len(found) // 2]

    @staticmethod
    def payment(tx: Transaction, d: int, who: int | str, amount: float, serial: int) -> Any:
        addresses = []
        for row in (tx.warehouse[1], tx.district[1, d]):
            addresses.append((row.name, row.street, row.city, row.state, row.zip))
            row.ytd += amount
        c = Native.customer(tx, d, who)
        tx.update(c, balance=c.balance - amount, ytd=c.ytd + amount, payments=c.payments + 1)
        if c.credit == "BC":
            c.data = f"{amount}{c.data}"[:500]
        tx.payment.insert(h=serial, w=1, d=d, c=c.c, amount=amount, data="paid")
        return addresses, c.given, c.family

    @staticmethod
    def order_status(tx: Transaction, d: int, who: int | str) -> Any:
        c = Native.customer(tx, d, who)
        order = tx.orders.by_customer.max((1, d, c.c))
        lines = [(x.i, x.quantity, x.amount, x.delivered) for x in tx.line.all((1, d, order.o))]
        return c.given, c.family, c.balance, order.carrier, lines

    @staticmethod
    def delivery(tx: Transaction, carrier: int) -> None:
        for d in range(DISTRICTS):
            fresh = tx.fresh.min((1, d))
            if fresh is None:
                continue
            order, total = tx.orders[1, d, fresh.o], 0
            tx.delete(fresh)
            order.carrier = carrier
            for line in tx.line.all((1, d, order.o)):
                total += line.amount
                line.delivered = 1
            c = tx.customer[1, d, order.c]
            tx.update(c, balance=c.balance + total, deliveries=c.deliveries + 1)

    @staticmethod
    def stock_level(tx: Transaction, d: int, least: int) -> Any:
        o, stock = tx.district[1, d].next_o, tx.stock
        return sum(
            stock[1, i].quantity < least for i in {x.i for x in tx.line[(1, d, o - 20) : (1, d, o)]}
        )
