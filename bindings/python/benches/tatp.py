"""A home location register in the shape of TATP, for ``oltp.py``."""

import random
from collections.abc import Callable
from typing import Any

from quorate import Transaction
from turns import IS_QUICK

Execute = Callable[..., Any]

SUBSCRIBERS = 100 if IS_QUICK else 20_000
FLAGS = [f"{kind}{n}" for kind in ("bit", "hex", "byte") for n in range(1, 11)]
#: The columns and the key of each table.
TABLES = {
    "subscriber": (
        "s I, number T, " + ", ".join(f"{flag} I" for flag in FLAGS) + ", msc I, vlr I",
        "s",
    ),
    "access": ("s I, kind I, data1 I, data2 I, data3 T, data4 T", "s, kind"),
    "facility": ("s I, kind I, active I, control I, data_a I, data_b T", "s, kind"),
    "forwarding": ("s I, kind I, starts I, ends I, target T", "s, kind, starts"),
}
INDEXES = {"by_number": ("subscriber", "number")}


def rows() -> dict[str, list[Any]]:
    chance, everyone = random.Random(3), range(SUBSCRIBERS)
    facilities = [
        (s, k, int(chance.random() < 0.85), 1, 2, "abcde")
        for s in everyone
        for k in chance.sample(range(4), chance.randint(1, 4))
    ]
    return {
        "subscriber": [(s, f"{s:015}", *chance.randbytes(30), s, s) for s in everyone],
        "access": [
            (s, k, 1, 2, "abc", "abcde")
            for s in everyone
            for k in chance.sample(range(4), chance.randint(1, 4))
        ],
        "facility": facilities,
        "forwarding": [
            (s, k, at, at + chance.randint(1, 8), "0" * 15)
            for s, k, *_ in facilities
            for at in chance.sample((0, 8, 16), chance.randint(0, 3))
        ],
    }


def arguments(kind: str, chance: random.Random, serial: int) -> tuple[Any, ...]:
    s = chance.randrange(SUBSCRIBERS)
    return s, f"{s:015}", chance.randrange(4), chance.choice((0, 8, 16)), chance.randint(1, 24)


MIX = {
    "get_subscriber": 35,
    "get_destination": 10,
    "get_access": 35,
    "update_subscriber": 2,
    "update_location": 14,
    "insert_forwarding": 2,
    "delete_forwarding": 2,
}
READING = {"get_subscriber", "get_destination", "get_access"}
SINGLE = READING | {"update_location"}  # one statement, which needs no BEGIN


class Sql:
    @staticmethod
    def get_subscriber(run: Execute, s: int, *_: object) -> Any:
        return run("SELECT * FROM subscriber WHERE s = ?", (s,)).fetchone()

    @staticmethod
    def get_destination(run: Execute, s: int, _: object, kind: int, starts: int, ends: int) -> Any:
        select = """SELECT w.target FROM facility f, forwarding w
            WHERE f.s = ? AND f.kind = ? AND f.active = 1 AND w.s = f.s AND w.kind = f.kind
            AND w.starts <= ? AND ? < w.ends"""
        return run(select, (s, kind, starts, ends)).fetchall()

    @staticmethod
    def get_access(run: Execute, s: int, _: object, kind: int, *__: object) -> Any:
        return run(
            "SELECT data1, data2, data3, data4 FROM access WHERE s = ? AND kind = ?", (s, kind)
        ).fetchone()

    @staticmethod
    def update_subscriber(
        run: Execute, s: int, _: object, kind: int, __: object, value: int
    ) -> None:
        run("UPDATE subscriber SET bit1 = ? WHERE s = ?", (value % 2, s))
        run("UPDATE facility SET data_a = ? WHERE s = ? AND kind = ?", (value, s, kind))

    @staticmethod
    def update_location(
        run: Execute, _: object, number: str, __: object, ___: object, value: int
    ) -> None:
        run("UPDATE subscriber SET vlr = ? WHERE number = ?", (value, number))

    @staticmethod
    def insert_forwarding(
        run: Execute, _: object, number: str, kind: int, starts: int, ends: int
    ) -> None:
        (s,) = run("SELECT s FROM subscriber WHERE number = ?", (number,)).fetchone()
        if (kind,) in run("SELECT kind FROM facility WHERE s = ?", (s,)).fetchall():
            run(
                "INSERT OR IGNORE INTO forwarding VALUES (?, ?, ?, ?, ?)",
                (s, kind, starts, ends, number),
            )

    @staticmethod
    def delete_forwarding(
        run: Execute, _: object, number: str, kind: int, starts: int, __: object
    ) -> None:
        (s,) = run("SELECT s FROM subscriber WHERE number = ?", (number,)).fetchone()
        run("DELETE FROM forwarding WHERE s = ? AND kind = ? AND starts = ?", (s, kind, starts))


class Native:
    @staticmethod
    def get_subscriber(tx: Transaction, s: int, *_: object) -> Any:
        return dict(tx.subscriber[s])

    @staticmethod
    def get_destination(
        tx: Transaction, s: int, _: object, kind: int, starts: int, ends: int
    ) -> Any:
        facility = tx.facility.get((s, kind))
        if facility is None or not facility.active:
            return []
        found = tx.forwarding.all((s, kind))
        return [(w.target,) for w in found if w.starts <= starts and ends < w.ends]

    @staticmethod
    def get_access(tx: Transaction, s: int, _: object, kind: int, *__: object) -> Any:
        a = tx.access.get((s, kind))
        return None if a is None else (a.data1, a.data2, a.data3, a.data4)

    @staticmethod
    def update_subscriber(
        tx: Transaction, s: int, _: object, kind: int, __: object, value: int
    ) -> None:
        tx.subscriber[s].bit1 = value % 2
        if (facility := tx.facility.get((s, kind))) is not None:
            facility.data_a = value

    @staticmethod
    def update_location(
        tx: Transaction, _: object, number: str, __: object, ___: object, value: int
    ) -> None:
        tx.subscriber.by_number[number].vlr = value

    @staticmethod
    def insert_forwarding(
        tx: Transaction, _: object, number: str, kind: int, starts: int, ends: int
    ) -> None:
        s = tx.subscriber.by_number[number].s
        if kind in [f.kind for f in tx.facility.all(s)] and (s, kind, starts) not in tx.forwarding:
            tx.forwarding.insert(s=s, kind=kind, starts=starts, ends=ends, target=number)

    @staticmethod
    def delete_forwarding(
        tx: Transaction, _: object, number: str, kind: int, starts: int, __: object
    ) -> None:
        if (w := tx.forwarding.get((tx.subscriber.by_number[number].s, kind, starts))) is not None:
            tx.delete(w)
