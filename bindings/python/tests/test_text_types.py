"""``uuid`` and ``decimal``: rows, SQL, SQLAlchemy, import and export agree on them."""

import random
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field
from decimal import Decimal, localcontext
from pathlib import Path
from typing import Annotated, Any
from uuid import UUID, uuid4

import pytest
import quorate
import sqlalchemy as sa
from kit import run_python
from quorate import Index, dbapi


@dataclass
class Bill:
    total: Annotated[Decimal, "decimal"] = Decimal("0.00")
    id: Annotated[UUID, "uuid"] = field(default_factory=uuid4)
    by_id = Index[UUID]("id", unique=True)
    by_total = Index[Decimal]("total")


@dataclass
class Plain:
    total: Decimal
    id: UUID


SCHEMA = quorate.schema("d", Bill, Plain)
SMALL, LARGE = Bill(Decimal("9.50")), Bill(Decimal("100.00"))


@pytest.fixture
def db() -> Iterator[quorate.Database]:
    with quorate.open("d", SCHEMA) as database:
        with database.transaction() as tx:
            for bill in SMALL, LARGE:
                tx.table(Bill).insert(bill)
                tx.table(Plain).insert(Plain(bill.total, bill.id))
        yield database


def test_plain_annotations_keep_their_schema() -> None:
    assert "class Plain {\n    string total;\n    string id;" in SCHEMA.text
    assert [it[1] for it in SCHEMA.describe()[0]["fields"]] == ["decimal", "uuid"]


def test_rows_and_indexes_have_the_objects(db: quorate.Database) -> None:
    with db.transaction() as tx:
        assert [*tx.table(Bill.by_total)[Decimal(20) :]] == [LARGE]
        row = tx.Bill.by_id[SMALL.id]
        assert (row.id, str(row.total)) == (SMALL.id, "9.50")
        assert tx.Bill.by_total[Decimal("9.5")].id == SMALL.id
        row.total = 3
        assert quorate.record(Bill, row) == Bill(Decimal(3), SMALL.id)
        for wrong in 0.1, "much", Decimal("NaN"), True:
            with pytest.raises(quorate.FieldError, match="Bill.total"):
                row.total = wrong


def test_sql_is_exact(db: quorate.Database) -> None:
    assert db.sql("SELECT * FROM Bill WHERE total > ?", [Decimal(20)]).dicts() == [vars(LARGE)]
    tiny = {"id": SMALL.id, "more": Decimal("1e-20")}
    changed = db.sql("UPDATE Bill SET total = total + :more WHERE id = :id RETURNING total", tiny)
    assert changed.scalar() == Decimal("9.50000000000000000001")
    with closing(dbapi.connect(db)) as connection:
        many = [(Decimal(f"123456789012345678901.{it}"), uuid4()) for it in range(3)]
        connection.executemany("INSERT INTO Bill VALUES (?, ?)", many)
        found = connection.execute("SELECT * FROM Bill WHERE total > 1000 ORDER BY total")
        assert found.fetchall() == many


def test_random_decimals_sort_and_add_as_in_python() -> None:
    dice = random.Random(1)
    totals = [
        Decimal(dice.randint(-(10**12), 10**12)).scaleb(-dice.randrange(9)) for _ in range(500)
    ]
    totals += [Decimal(dice.randint(-20, 20)).scaleb(-dice.randrange(3)) for _ in range(500)]
    with quorate.open("d", SCHEMA) as db, localcontext(prec=60):
        db.run(lambda tx: [tx.table(Bill).insert(Bill(total)) for total in totals])
        for order in "total", "total + 0":
            found = db.sql(f"SELECT total FROM Bill ORDER BY {order}")
            assert [row.total for row in found] == sorted(totals)
        exact = sum(it * 3 - Decimal("0.1") for it in totals)
        assert db.sql("SELECT sum(total * 3 - 0.1) FROM Bill").scalar() == exact
        assert db.sql("SELECT count(DISTINCT total) FROM Bill").scalar() == len({*totals})


def test_plain_columns_take_the_objects_as_their_text(db: quorate.Database) -> None:
    query = "SELECT count(*) FROM Plain WHERE id = ? AND total = ?"
    assert db.sql(query, [SMALL.id, SMALL.total]).scalar() == 1
    for condition, values in ("total > ?", [Decimal(20)]), ("total > 20", []):
        with pytest.warns(RuntimeWarning, match="text"):
            db.sql(f"SELECT id FROM Plain WHERE {condition}", values)
    by_value = db.sql("SELECT total FROM Plain WHERE total COLLATE decimal > ?", [Decimal(20)])
    assert by_value.scalar() == "100.00"
    assert db.sql("SELECT ? * 2", [Decimal("1.5")]).scalar() == 3.0
    db.sql("CREATE TABLE raw (id BLOB)")
    with pytest.raises(quorate.SqlError, match="bytes"):
        db.sql("SELECT * FROM raw WHERE id = ?", [SMALL.id])


@pytest.mark.parametrize("is_reflected", [False, True])
def test_sqlalchemy_agrees(db: quorate.Database, is_reflected: bool) -> None:
    engine = sa.create_engine("quorate://", creator=lambda: dbapi.connect(db))
    columns: Any = sa.Column("total", sa.Numeric()), sa.Column("id", sa.Uuid())
    bills = (
        sa.Table("Bill", sa.MetaData(), autoload_with=engine)
        if is_reflected
        else sa.Table("Bill", sa.MetaData(), *columns)
    )
    with engine.begin() as connection:
        query = sa.select(bills).where(bills.c.id == LARGE.id, bills.c.total > Decimal(20))
        assert connection.execute(query).all() == [(LARGE.total, LARGE.id)]
        long = Bill(Decimal("12345678901234567890.10"))
        connection.execute(bills.insert(), vars(long))
        assert str(connection.scalar(sa.select(sa.func.max(bills.c.total)))) == str(long.total)
        with pytest.raises(sa.exc.IntegrityError):
            connection.execute(bills.insert(), vars(SMALL))
    engine.dispose()


def test_import_export_dump_and_generated_classes_agree(tmp_path: Path) -> None:
    def command(*words: str, **options: Any) -> Any:
        return run_python("-m", "quorate", *words, cwd=tmp_path, **options)

    (tmp_path / "d.ddl").write_text(SCHEMA.text)
    (tmp_path / "in.csv").write_text(f"total;id\n1.234,50;{SMALL.id.hex.upper()}\n;{LARGE.id}\n")
    (tmp_path / "bad.csv").write_text("total,id\n1,\n")
    assert command("import", "--db", "a", "--schema", "d.ddl", "in.csv", "Bill").returncode == 0
    assert "needs a value" in command("import", "--db", "a", "bad.csv", "Bill").stderr
    dumped = command("shell", "a", input=".dump\n")
    assert command("shell", "b", input=dumped.stdout).returncode == 0, dumped
    query = "SELECT * FROM Bill WHERE total < 2000 ORDER BY total"
    exported = command("query", "--db", "b", "--csv", query).stdout
    assert exported.split() == ["total,id", f"0.00,{LARGE.id}", f"1234.50,{SMALL.id}"]
    assert command("schema", "compile", "--language", "python", "d.ddl").returncode == 0
    program = """import d_schema as s, quorate, uuid
with quorate.open("d", s.SCHEMA) as db:
    print(repr(db.run(lambda tx: tx.table(s.Bill).insert(s.Bill(id=uuid.uuid4()))).total))"""
    assert run_python("-c", program, cwd=tmp_path).stdout == "Decimal('0.00')\n"


def test_the_first_such_column_of_stored_data_warns_of_older_releases(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with quorate.open("d", "declare database d;", folder=tmp_path) as db:
        with pytest.warns(RuntimeWarning, match="releases before 0.3 cannot read"):
            db.sql("CREATE TABLE first (id UUID_TEXT)")
        db.sql("CREATE TABLE second (total DECIMAL_TEXT)")
        assert db.sql("SELECT count(*) FROM first, second").scalar() == 0
    with quorate.open("d", "declare database d;") as db:
        db.apply_schema("declare database d; class Price { decimal total; };")
    assert caplog.text.count("releases before 0.3 cannot read") == 1
