"""Random statements on decimals, uuids and dates, each in three forms: for Quorate, for
PostgreSQL, and as a model that calculates with Python's fractions."""

from __future__ import annotations

import math
import operator
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal, localcontext
from fractions import Fraction
from random import Random
from typing import Any, TypeVar
from uuid import UUID

T = TypeVar("T")

Row = dict[str, Any]
Tables = dict[str, list[Row]]

#: The significant digits that the guide promises for a quotient that does not end.
DIGITS = 28

COLUMNS = ("id", "n", "a", "b")
SIGNS = {
    "=": operator.eq,
    "<>": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
#: Their order as text differs from their order by value, and doubles cannot hold most of them.
SHORT = ("0.0", "0.1", "0.145", "1.10", "2.5", "9.50", "9.5", "25.10", "100.00", "-2.500", "-500.0")
LONG = ("12345678901234567890.10", "1.0000000000000000001", "0.00000000000000000007")
UUIDS = [UUID(int=it) for it in (5, 0xABCDEF << 100, 2**128 - 1)]
DAYS = [date(2019, 6, 1), date(2030, 1, 1), date(2035, 12, 31)]
BOUNDS = ("2030", "2019", "2030-01", "20300101", "2030-01-01", "2035-12-31")


@dataclass
class Form:
    """A part of a statement. ``model`` takes a row, or for a relation the tables."""

    ours: str
    theirs: str
    model: Callable[[Any], Any]


@dataclass
class Statement(Form):
    values: dict[str, Any] = field(default_factory=dict)
    is_ordered: bool = False
    #: Its result is then the table ``t``.
    is_write: bool = False


def form(text: str, model: Callable[..., Any], *parts: Form, theirs: str | None = None) -> Form:
    """Puts the parts into the text. The model gets their values."""
    return Form(
        text.format(*(it.ours for it in parts)),
        (theirs or text).format(*(it.theirs for it in parts)),
        lambda row: model(*(it.model(row) for it in parts)),
    )


def unless_null(calculate: Callable[..., Any]) -> Callable[..., Any]:
    return lambda *values: None if None in values else calculate(*values)


def rounded(value: Fraction, places: int) -> Fraction:
    unit = Fraction(10) ** -places
    return math.floor(abs(value) / unit + Fraction(1, 2)) * unit * (1 if value > 0 else -1)


def to_digits(value: Any) -> Any:
    """The result of a calculation: exact if its digits end."""
    if value is None or pow(10, 2000, Fraction(value).denominator) == 0:
        return value
    whole = len(str(abs(value.numerator) * 10**300 // value.denominator)) - 300
    return rounded(value, max(DIGITS - whole, 0))


def finished(part: Form) -> Form:
    return form("{}", to_digits, part, theirs="to_digits({})")


def quotient(a: Any, b: Any) -> Any:
    return Fraction(a) / b if b else None


def remainder(a: Any, b: Any) -> Any:
    return a - b * math.trunc(Fraction(a) / b) if b else None


def both(a: Any, b: Any) -> Any:
    return False if False in (a, b) else None if None in (a, b) else True


def either(a: Any, b: Any) -> Any:
    return True if True in (a, b) else None if None in (a, b) else False


def is_among(value: Any, items: list[Any]) -> Any:
    if value is not None and value in items:
        return True
    return None if items and (value is None or None in items) else False


def aggregate(name: str, values: list[Any]) -> Any:
    values = [it for it in values if it is not None]
    if not values:
        return None
    if name == "avg":
        return Fraction(sum(values)) / len(values)
    return sum(values) if name == "sum" else min(values) if name == "min" else max(values)


def order_key(row: tuple[Any, ...]) -> list[Any]:
    return [(it is not None, it or 0) for it in row]


def make_tables(dice: Random) -> Tables:
    def decimal() -> Any:
        return None if dice.random() < 0.15 else Decimal(dice.choice(SHORT * 3 + LONG))

    def row(key: int) -> Row:
        n = dice.choice([None, 0, 1, 2, 3, 7, 20, -4])
        return {"id": key, "n": n, "a": decimal(), "b": decimal()} | {
            "u": dice.choice(UUIDS),
            "d": dice.choice(DAYS),
        }

    return {name: [row(key) for key in range(1, dice.randint(3, 9))] for name in "ts"}


def as_fraction(value: Any) -> Any:
    return Fraction(value) if isinstance(value, Decimal) else value


class Author:
    """Writes one statement. It has few parameters, so most of them stand in several places."""

    def __init__(self, dice: Random, tables: Tables) -> None:
        self.dice = dice
        self.tables = tables
        self.values: dict[str, Any] = {}

    def pick(self, *makers: Callable[[], T]) -> T:
        return self.dice.choice(makers)()

    def parameter(self, name: str, choices: list[Any]) -> Form:
        value = self.values.setdefault(name, self.dice.choice(choices))
        if isinstance(value, int):
            return Form(f":{name}", f"({value})", lambda _: value)
        with localcontext(prec=100):
            exact = Fraction(Decimal(str(value)))
        return Form(f":{name}", f"({value})::numeric", lambda _: exact)

    def short_parameter(self) -> Form:
        return self.parameter(self.dice.choice("pq"), [*map(Decimal, (*SHORT, "7", "-5"))])

    def column(self, names: str | tuple[str, ...]) -> Form:
        name = self.dice.choice(names)
        return Form(name, name, lambda row: row[name])

    def literal(self, text: str) -> Form:
        value = Fraction(text) if "." in text else int(text)
        text = f"({text})" if value < 0 else text
        return Form(text, text, lambda _: value)

    def whole(self, depth: int) -> Form:
        """An integer. A division of two integers drops its remainder, in both products."""
        if depth <= 0 or self.dice.random() < 0.7:
            return self.pick(
                lambda: self.column(("n", "id")),
                lambda: self.literal(self.dice.choice(["0", "2", "3", "20", "-7"])),
                lambda: self.parameter("i", [0, 2, 7, 100]),
            )
        parts = self.whole(depth - 1), self.whole(depth - 1)
        if self.dice.random() < 0.4:
            divide = unless_null(lambda a, b: math.trunc(Fraction(a, b)) if b else None)
            return form("({} / {})", divide, *parts, theirs="({} / nullif({}, 0))")
        if self.dice.random() < 0.3:
            return self.choice(*parts)
        return form("({} + {})", unless_null(operator.add), *parts)

    def number(self, depth: int) -> Form:
        """A fraction without a decimal column, which is exact only where it meets one."""
        if depth <= 0 or self.dice.random() < 0.5:
            return self.pick(
                lambda: self.literal(self.dice.choice(SHORT * 2 + LONG)),
                self.short_parameter,
                self.short_parameter,
                lambda: self.parameter("long", [*map(Decimal, LONG)]),
                lambda: self.parameter("float", [0.1, 0.2, 1.5, 20.0]),
            )
        other = self.pick(lambda: self.whole(depth - 1), lambda: self.number(depth - 1))
        if self.dice.random() < 0.1:
            return form("(SELECT {})", lambda it: it, finished(self.number(0)))
        calculation = self.calculation(self.number(depth - 1), other)
        # A choice may give its integer, which SQLite would go on to divide as one.
        is_choice = calculation.ours.startswith(("coalesce", "max", "nullif", "CASE"))
        return form("({} * 1.0)", lambda it: it, calculation) if is_choice else calculation

    def decimal(self, depth: int) -> Form:
        if depth <= 0 or self.dice.random() < 0.3:
            return self.column("ab")
        if self.dice.random() < 0.12:
            return self.subquery(depth - 1)
        return self.calculation(self.decimal(depth - 1), self.any_number(depth - 1))

    def any_number(self, depth: int) -> Form:
        return self.dice.choice([self.whole, self.number, self.number, self.decimal])(depth)

    def calculation(self, main: Form, other: Form) -> Form:
        parts = self.dice.sample([main, other], 2)
        places = self.dice.choice([0, 2, 2, 5])
        round_ = unless_null(lambda it: rounded(Fraction(it), places))
        return self.pick(
            lambda: form("({} + {})", unless_null(operator.add), *parts),
            lambda: form("({} - {})", unless_null(operator.sub), *parts),
            lambda: form("({} * {})", unless_null(operator.mul), *parts),
            lambda: form("({} / {})", unless_null(quotient), *parts, theirs="over({}, {})"),
            lambda: form("({} / {})", unless_null(quotient), *parts, theirs="over({}, {})"),
            lambda: form("({} % {})", unless_null(remainder), *parts, theirs="rest({}, {})"),
            lambda: form("(- {})", unless_null(operator.neg), main),
            lambda: form("abs({})", unless_null(abs), main),
            lambda: form("floor({})", unless_null(math.floor), main, theirs="floor(snap({}))"),
            lambda: form(
                f"round({{}}, {places})", round_, main, theirs=f"round(snap({{}}), {places})"
            ),
            lambda: self.choice(*map(finished, parts)),
        )

    def choice(self, a: Form, b: Form) -> Form:
        greater = "(CASE WHEN {0} >= {1} THEN {0} WHEN {0} < {1} THEN {1} END)"
        return self.pick(
            lambda: form("coalesce({}, {})", lambda a, b: b if a is None else a, a, b),
            lambda: form("max({}, {})", unless_null(max), a, b, theirs=greater),
            lambda: form("nullif({}, {})", lambda a, b: None if a == b else a, a, b),
            lambda: form(
                "CASE WHEN {} > 2 THEN {} ELSE {} END",
                lambda key, a, b: a if key > 2 else b,
                self.column(("id",)),
                a,
                b,
            ),
        )

    def aggregated(self, depth: int) -> Form:
        """Its model takes the rows of a group."""
        name = self.dice.choice(["sum", "avg", "min", "max"])
        value = self.decimal(depth)
        value = finished(value) if name in ("min", "max") else value
        theirs = f"{name}({value.theirs})"
        return Form(
            f"{name}({value.ours})",
            f"over(sum({value.theirs}), count({value.theirs}))" if name == "avg" else theirs,
            lambda rows: aggregate(name, [value.model(row) for row in rows]),
        )

    def subquery(self, depth: int) -> Form:
        value = finished(self.aggregated(depth))
        model = value.model(self.tables["s"])
        return Form(
            f"(SELECT {value.ours} FROM s)", f"(SELECT {value.theirs} FROM s)", lambda _: model
        )

    def condition(self, depth: int, is_stored: bool) -> Form:
        if depth > 0 and self.dice.random() < 0.4:
            parts = [self.condition(depth - 1, is_stored) for _ in "ab"]
            return self.pick(
                lambda: form("({} AND {})", both, *parts),
                lambda: form("({} OR {})", either, *parts),
                lambda: form("(NOT {})", unless_null(operator.not_), parts[0]),
            )
        sign = self.dice.choice([*SIGNS])
        compare = f"({{}} {sign} {{}})", unless_null(SIGNS[sign])
        if is_stored and self.dice.random() < 0.15:
            return form(*compare, *self.pick(self.uuids, self.days))
        main = finished(self.decimal(depth))
        others = [finished(self.any_number(depth)) for _ in "ab"]
        return self.pick(
            lambda: form(*compare, main, others[0]),
            lambda: form(*compare, others[0], main),
            lambda: form(*compare, self.short_parameter(), self.whole(0)),
            lambda: form("({} IN ({}, {}))", lambda it, *all: is_among(it, [*all]), main, *others),
            lambda: self.between(*self.dice.sample([main, *others], 3)),
            lambda: self.membership(main, self.any_number(1)),
            lambda: self.membership(others[0], self.decimal(1)),
        )

    def uuids(self) -> tuple[Form, Form]:
        value = self.values.setdefault("u", self.dice.choice(UUIDS))
        ours = self.dice.choice([":u", f"'{value.hex.upper()}'"])
        return self.column("u"), Form(ours, f"'{value}'::uuid", lambda _: value)

    def days(self) -> tuple[Form, Form]:
        text = self.values.setdefault("day", self.dice.choice(BOUNDS))
        ours = self.dice.choice([":day", f"'{text}'", f"trim(' {text}')"])
        day = Form("d", 'd::text COLLATE "C"', lambda row: row["d"].isoformat())
        return day, Form(ours, f"'{text}'", lambda _: text)

    def between(self, *parts: Form) -> Form:
        at_most = unless_null(operator.le)
        return form(
            "({} BETWEEN {} AND {})",
            lambda it, low, high: both(at_most(low, it), at_most(it, high)),
            *parts,
        )

    def membership(self, value: Form, item: Form) -> Form:
        item = finished(item)
        items = [item.model(row) for row in self.tables["s"]]
        is_negated = self.dice.random() < 0.3
        return form(
            f"({{}} {'NOT ' * is_negated}IN (SELECT {{}} FROM s))",
            lambda it, _: unless_null(operator.ne)(is_among(it, items), is_negated),
            value,
            Form(item.ours, item.theirs, lambda _: None),
        )

    def selection(self, source: Form, results: list[Form], condition: Form) -> Form:
        """A query with the columns of a table."""

        def text(side: str) -> str:
            named = zip(results, COLUMNS, strict=True)
            columns = ", ".join(f"{getattr(it, side)} AS {name}" for it, name in named)
            return f"SELECT {columns} FROM {getattr(source, side)} WHERE {getattr(condition, side)}"

        def model(tables: Tables) -> list[Row]:
            rows = filter(condition.model, source.model(tables))
            return [
                dict(zip(COLUMNS, [it.model(row) for it in results], strict=True)) for row in rows
            ]

        return Form(text("ours"), text("theirs"), model)

    def table(self, name: str) -> Form:
        return Form(name, name, lambda tables: tables[name])

    def arm(self, decimals: str) -> Form:
        """It has decimals at least in the named columns."""
        null = Form("NULL", "NULL::numeric", lambda _: None)
        results = [self.column(("id",)), self.column("n")]
        for name in "ab":
            value = self.decimal(1) if name in decimals else self.any_number(1)
            is_null = name not in decimals and self.dice.random() < 0.4
            results.append(null if is_null else finished(value))
        arm = self.selection(self.table(self.dice.choice("ts")), results, self.condition(0, True))
        is_starred = self.dice.random() < 0.2
        return form("SELECT * FROM ({}) starred", lambda it: it, arm) if is_starred else arm

    def compound(self) -> Form:
        kinds = self.dice.choice([["a", "b"], ["", "ab"], ["", "b", "a"], ["ab", "ab"]])
        arms = [self.arm(it) for it in self.dice.sample(kinds, len(kinds))]
        words = ["UNION ALL", "UNION ALL", "UNION", "EXCEPT", "INTERSECT"]
        word = self.dice.choice(words if len(arms) == 2 else words[:3])

        def model(*parts: list[Row]) -> list[Row]:
            if word == "UNION ALL":
                return [row for part in parts for row in part]
            sets = [{tuple(row.values()) for row in part} for part in parts]
            combine: dict[str, Callable[..., set[Any]]] = {
                "UNION": set.union,
                "EXCEPT": set.difference,
                "INTERSECT": set.intersection,
            }
            return [dict(zip(COLUMNS, row, strict=True)) for row in combine[word](*sets)]

        return form(f" {word} ".join("{}" for _ in arms), model, *arms)

    def joined(self) -> Form:
        kind = self.dice.choice(["JOIN", "LEFT JOIN", "FULL JOIN"])
        on = self.dice.choice(["USING (a)", "ON t.a = s.a"])
        key = "a" if on.startswith("USING") else "coalesce(t.a, s.a)"

        def model(tables: Tables) -> list[Row]:
            left, right = tables["t"], tables["s"]
            pairs = [(t, s) for t in left for s in right if t["a"] is not None and t["a"] == s["a"]]
            empty = {"id": 0, "n": None, "a": None, "b": None}
            if kind != "JOIN":
                pairs += [(t, empty) for t in left if not any(t is it[0] for it in pairs)]
            if kind == "FULL JOIN":
                pairs += [
                    ({**empty, "a": s["a"]}, s)
                    for s in right
                    if not any(s is it[1] for it in pairs)
                ]
            return [{"id": t["id"], "n": s["n"], "a": t["a"], "b": s["b"]} for t, s in pairs]

        text = f"SELECT coalesce(t.id, 0) AS id, s.n, {key} AS a, s.b FROM t {kind} s {on}"
        return Form(text, text, model)

    def recursive(self) -> Form:
        """Its first row has integers where the later ones have decimals."""
        step = finished(
            form(
                "({} * 1.1 + {})",
                unless_null(lambda a, b: a * Fraction("1.1") + b),
                self.column("a"),
                self.subquery(0),
            )
        )
        text = (
            "WITH RECURSIVE r(id, n, a, b) AS (SELECT 1, 2, {0}, {0} UNION ALL "
            "SELECT id + 1, n, {1}, a FROM r WHERE id < 4) SELECT * FROM r"
        )

        def model(_: Tables) -> list[Row]:
            rows = [{"id": 1, "n": 2, "a": 7, "b": 7}]
            while rows[-1]["id"] < 4:
                last = rows[-1]
                rows.append({"id": last["id"] + 1, "n": 2, "a": step.model(last), "b": last["a"]})
            return rows

        return Form(text.format("7", step.ours), text.format("7::numeric", step.theirs), model)

    def source(self) -> Form:
        if self.dice.random() < 0.4:
            return self.table("t")
        query = self.pick(
            self.compound, self.compound, self.joined, self.recursive, lambda: self.arm("ab")
        )
        text = self.dice.choice(["({}) x", "(WITH w AS ({}) SELECT * FROM w) x"])
        return form(text, lambda rows: rows, query)

    def query(self) -> Statement:
        source = self.source()
        condition = self.condition(2, source.ours == "t")
        rows = form("FROM {} WHERE {}", lambda *_: None, source, condition)
        rows.model = lambda tables: [*filter(condition.model, source.model(tables))]
        value = finished(self.decimal(3))
        return self.dice.choice([self.listed, self.sorted, self.grouped, self.summed])(rows, value)

    def select(
        self, text: str, model: Callable[[list[Row]], Any], rows: Form, *parts: Form
    ) -> Statement:
        whole = form(text, lambda *_: None, *parts, rows)
        return Statement(whole.ours, whole.theirs, lambda tables: model(rows.model(tables)))

    def listed(self, rows: Form, value: Form) -> Statement:
        def model(rows: list[Row]) -> Any:
            return [(row["id"], value.model(row)) for row in rows]

        return self.select("SELECT id, {} {}", model, rows, value)

    def sorted(self, rows: Form, value: Form) -> Statement:
        distinct = self.dice.choice(["", "DISTINCT "])
        is_descending = self.dice.random() < 0.5

        def model(rows: list[Row]) -> Any:
            values = [(value.model(row),) for row in rows]
            return sorted({*values} if distinct else values, key=order_key, reverse=is_descending)[
                :4
            ]

        order = self.dice.choice(["1", "v"]) + (
            " DESC NULLS LAST" if is_descending else " NULLS FIRST"
        )
        text = f"SELECT {distinct}{{}} AS v {{}} ORDER BY {order} LIMIT 4"
        statement = self.select(text, model, rows, value)
        statement.is_ordered = True
        return statement

    def grouped(self, rows: Form, value: Form) -> Statement:
        key, total = self.column("ab"), finished(self.aggregated(2))

        def model(rows: list[Row]) -> Any:
            keys = {key.model(row) for row in rows}
            return [(it, total.model([row for row in rows if key.model(row) == it])) for it in keys]

        return self.select("SELECT {}, {} {} GROUP BY 1", model, rows, key, total)

    def summed(self, rows: Form, value: Form) -> Statement:
        if self.dice.random() < 0.3:

            def running(rows: list[Row]) -> Any:
                def total(last: int) -> Any:
                    return aggregate(
                        "sum", [value.model(it) for it in rows if 0 <= last - it["id"] <= 1]
                    )

                return [(total(row["id"]),) for row in rows]

            text = "SELECT sum(coalesce({}, NULL)) OVER (ORDER BY id RANGE 1 PRECEDING) {}"
            return self.select(text, running, rows, value)
        total = self.aggregated(2)
        by = Form("3", "3", lambda _: 3)
        total = finished(
            self.pick(
                lambda: total, lambda: form("({} * {})", unless_null(operator.mul), total, by)
            )
        )
        return self.select("SELECT {} {}", lambda rows: [(total.model(rows),)], rows, total)

    def write(self) -> Statement:
        condition, value = self.condition(1, True), finished(self.any_number(3))
        constants = [finished(self.number(0)) for _ in "ab"]

        def update(tables: Tables) -> list[Row]:
            rows = tables["t"]
            return [{**row, "a": value.model(row)} if condition.model(row) else row for row in rows]

        def copy(tables: Tables) -> list[Row]:
            rows = filter(condition.model, tables["s"])
            new = [{"id": it["id"] + 20, "n": None, "a": value.model(it), "b": None} for it in rows]
            return tables["t"] + new

        def insert(tables: Tables) -> list[Row]:
            a, b = (it.model({}) for it in constants)
            return [*tables["t"], {"id": 20, "n": None, "a": a, "b": b}]

        def upsert(tables: Tables) -> list[Row]:
            first, *others = tables["t"]
            add = unless_null(lambda a, b: a + b * 3)
            return [{**first, "a": add(first["a"], constants[0].model({}))}, *others]

        def delete(tables: Tables) -> list[Row]:
            return [row for row in tables["t"] if not condition.model(row)]

        into = "INSERT INTO t (id, a, b)"
        text, model = self.dice.choice(
            [
                ("UPDATE t SET a = {1} WHERE {0}", update),
                ("UPDATE t SET (a, n) = ({1}, n) WHERE {0}", update),
                (into + " SELECT id + 20, {1}, NULL FROM s WHERE {0}", copy),
                (
                    into
                    + " SELECT k, v, NULL FROM (SELECT id + 20 AS k, {1} AS v FROM s WHERE {0}) x",
                    copy,
                ),
                (into + " VALUES (20, {2}, {3})", insert),
                (into + " SELECT * FROM (VALUES (20, {2}, {3})) x", insert),
                (
                    into
                    + " VALUES (1, {2}, 0) ON CONFLICT (id) DO UPDATE SET a = t.a + excluded.a * 3",
                    upsert,
                ),
                ("DELETE FROM t WHERE {0}", delete),
            ]
        )
        whole = form(text, lambda *_: None, condition, value, *constants)

        def table(tables: Tables) -> Any:
            return [tuple(row[name] for name in COLUMNS) for row in model(tables)]

        return Statement(whole.ours, whole.theirs, table, is_write=True)

    def statement(self) -> Statement:
        statement = self.write() if self.dice.random() < 0.25 else self.query()
        used = re.findall(r":(\w+)", statement.ours)
        statement.values = {name: self.values[name] for name in used}
        return statement
