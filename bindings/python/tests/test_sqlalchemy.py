"""The dialect ``quorate://`` under SQLAlchemy's Core and ORM, and under pandas."""

from __future__ import annotations

import enum
import subprocess
import sys
import uuid
from collections.abc import Iterator
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Any

import pandas
import pytest
import quorate
import sqlalchemy as sa
from conftest import FULL, local_zone
from quorate.sqlalchemy import DecimalText
from sqlalchemy import orm
from sqlalchemy.dialects.sqlite import insert


class Base(orm.DeclarativeBase):
    pass


class Author(Base):
    __tablename__ = "author"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    name: orm.Mapped[str] = orm.mapped_column(sa.String(30), unique=True)
    books: orm.Mapped[list[Book]] = orm.relationship(cascade="all, delete-orphan")


class Book(Base):
    __tablename__ = "book"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    title: orm.Mapped[str | None] = orm.mapped_column(index=True)
    copies: orm.Mapped[int] = orm.mapped_column(server_default="1")
    author_id: orm.Mapped[int] = orm.mapped_column(sa.ForeignKey("author.id"))


class Mood(enum.Enum):
    calm = 1


@pytest.fixture
def engine() -> Iterator[sa.Engine]:
    made = sa.create_engine("quorate://", pool_pre_ping=True)
    with pytest.warns(RuntimeWarning, match="foreign keys of book are ignored"):
        Base.metadata.create_all(made)
    yield made
    made.dispose()


def test_a_session_adds_queries_changes_and_deletes(engine: sa.Engine) -> None:
    Base.metadata.create_all(engine)  # the tables are there, so it does nothing
    with orm.Session(engine) as session:
        ann = Author(name="Ann", books=[Book(title="One"), Book(title="Two")])
        session.add_all([ann, Author(name="Bo", books=[Book()])])
        session.flush()
        assert (ann.id, [book.id for book in ann.books], ann.books[0].copies) == (1, [1, 2], 1)
        with pytest.raises(sa.exc.IntegrityError), session.begin_nested():
            session.add(Author(name="Ann"))
        session.commit()
        counted = sa.select(Author.name, sa.func.count()).join(Book).group_by(Author.name)
        assert [tuple(row) for row in session.execute(counted)] == [("Ann", 2), ("Bo", 1)]
        ann.name = "Anna"
        session.delete(session.get(Author, 2))
        session.commit()
    with orm.Session(engine) as session:
        [found] = session.scalars(sa.select(Author).options(orm.selectinload(Author.books)))
        assert (found.name, len(found.books)) == ("Anna", 2)
        assert session.scalar(sa.select(sa.func.count(Book.id))) == 2
    Base.metadata.drop_all(engine)
    assert sa.inspect(engine).get_table_names() == []


def test_two_sessions_that_write_one_row_conflict(engine: sa.Engine) -> None:
    with engine.begin() as connection:
        assert connection.execute(sa.insert(Author).values(name="Ann")).inserted_primary_key == (1,)
    with engine.connect() as first, engine.connect() as second:
        for connection, name in ((first, "first"), (second, "second")):
            connection.execute(sa.update(Author).values(name=name))
        first.commit()
        with pytest.raises(sa.exc.OperationalError) as lost:
            second.commit()
    assert isinstance(lost.value.orig, quorate.ConflictError)
    with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
        upsert = insert(Author).values(id=1, name="new")
        connection.execute(upsert.on_conflict_do_update(["id"], set_={"name": "upserted"}))
    with engine.connect().execution_options(isolation_level="SERIALIZABLE") as connection:
        assert connection.get_isolation_level() == "SERIALIZABLE"
        assert connection.scalar(sa.select(Author.name)) == "upserted"


def test_a_program_that_asks_for_foreign_keys_gets_no_table_with_one() -> None:
    made = sa.create_engine("quorate://")
    sa.event.listen(made, "connect", lambda raw, _: raw.execute("PRAGMA foreign_keys = ON"))
    with pytest.warns(RuntimeWarning, match="stays 0"), made.connect() as connection:
        assert connection.exec_driver_sql("PRAGMA foreign_keys").scalar() == 0
    with pytest.raises(sa.exc.NotSupportedError, match="foreign key"):
        Base.metadata.create_all(made)
    assert "book" not in sa.inspect(made).get_table_names()
    made.dispose()


def test_numeric_rounds_nothing_within_its_scale(engine: sa.Engine) -> None:
    table = sa.Table("ledger", sa.MetaData(), sa.Column("amount", sa.Numeric(30, 2)))
    table.create(engine)
    with engine.begin() as connection:
        for amount in (2**53 + 1, Decimal(2**53 + 1), Decimal("12345678901234567.89")):
            with pytest.raises(sa.exc.DataError, match="would round"):
                connection.execute(table.insert(), {"amount": amount})
        connection.execute(table.insert(), [{"amount": it} for it in (Decimal(1) / 3, 5, None)])
        assert connection.scalars(table.select()).all() == [Decimal("0.33"), 5, None]


def test_decimal_text_keeps_every_digit(engine: sa.Engine) -> None:
    portable = sa.Numeric(10, 2).with_variant(DecimalText(), "quorate")
    columns: Any = sa.Column("total", DecimalText), sa.Column("fee", portable)
    table = sa.Table("bill", sa.MetaData(), *columns)
    table.create(engine)
    reflected = sa.Table("bill", sa.MetaData(), autoload_with=engine)
    assert [type(it.type) for it in reflected.columns] == [DecimalText] * 2
    long = "12345678901234567890.10"
    given: list[Any] = [None, Decimal("9.50"), 100, Decimal(long), long + "1", 2**70]
    with engine.begin() as connection:
        connection.execute(table.insert(), [{"total": it, "fee": it} for it in given])
        for column in *table.columns, reflected.c.total:
            found = connection.scalars(sa.select(column).order_by(column)).all()
            assert [*map(repr, found)] == [repr(it and Decimal(it)) for it in given]
        total = table.c.total
        sums = sa.select(sa.func.sum(total * Decimal("1.1") + 1)).where(total < Decimal(101))
        assert str(connection.scalar(sums)) == "122.450"


def test_a_subclass_of_uuid_keeps_its_own_processors(engine: sa.Engine) -> None:
    class Hyphenated(sa.Uuid[Any]):
        def bind_processor(self, dialect: Any) -> Any:
            return lambda value: value and str(value)

    class Shouted(sa.Uuid[Any]):
        def result_processor(self, dialect: Any, coltype: object) -> Any:
            return lambda value: value.upper()

    class Renamed(sa.Uuid[Any]):
        pass

    def found(column: str, kind: Any) -> Any:
        chosen = sa.column(column, kind)
        query = sa.select(chosen).select_from(sa.table("account")).where(chosen == key)
        with engine.connect() as connection:
            return connection.scalar(query)

    key = uuid.UUID(int=10)
    with engine.begin() as connection:
        connection.exec_driver_sql("CREATE TABLE account (plain TEXT, marked UUID_TEXT)")
        connection.exec_driver_sql("INSERT INTO account VALUES (?, ?)", (str(key), str(key)))
    with pytest.warns(RuntimeWarning, match="Hyphenated .* 0.3.0") as warned:
        assert [found(it, Hyphenated()) for it in ("plain", "marked")] == [key, key]
    assert len(warned) == 1
    assert found("marked", Shouted()) == str(key).upper()
    assert found("marked", Renamed()) == key


def test_the_server_sets_the_time(engine: sa.Engine) -> None:
    made = sa.Column("made", sa.DateTime(timezone=True), server_default=sa.func.now())
    table = sa.Table("note", sa.MetaData(), sa.Column("text", sa.Text), made)
    table.create(engine)
    with engine.begin() as connection:
        connection.execute(table.insert(), {"text": "a"})
        assert connection.execute(sa.select(made)).scalar_one().year > 2000


def test_tables_are_reflected(engine: sa.Engine) -> None:
    metadata = sa.MetaData()
    metadata.reflect(engine)
    book = metadata.tables["book"]
    columns = [(it.name, it.type.python_type, it.nullable, it.primary_key) for it in book.columns]
    assert columns[:2] == [("id", int, False, True), ("title", str, True, False)]
    assert [index.name for index in book.indexes] == ["ix_book_title"]
    [unique] = sa.inspect(engine).get_unique_constraints("author")
    assert unique["column_names"] == ["name"]


def test_the_classes_of_a_schema_are_reflected(db: quorate.Database) -> None:
    engine = sa.create_engine("quorate://", connect_args={"database": db})
    item = sa.Table("Item", sa.MetaData(), autoload_with=engine)
    with engine.begin() as connection:
        connection.execute(item.insert(), FULL)
        found = dict(connection.execute(item.select()).mappings().one())
    naive = datetime(2026, 12, 18, 4, 6, 7, 89)
    assert found == FULL | {"parent": None, "stamp": naive}
    with db.transaction(write=False) as tx:
        assert dict(tx.Item["tëa"]) == FULL | {"parent": None}


def test_each_type_comes_back_as_it_went_in(engine: sa.Engine) -> None:
    cases: list[tuple[Any, Any]] = [
        (sa.BigInteger(), -(2**63)),
        (sa.Boolean(), True),
        (sa.Float(), 0.1),
        (sa.Numeric(10, 2), Decimal("12.50")),
        (sa.String(3), "äöü"),
        (sa.LargeBinary(), b"\x00\xff"),
        (sa.Date(), date(2024, 2, 29)),
        (sa.Time(), time(1, 2, 3, 4)),
        (sa.DateTime(), datetime(2024, 2, 29, 1, 2, 3, 4)),
        (sa.DateTime(timezone=True), datetime(2024, 2, 29, tzinfo=timezone(timedelta(hours=2)))),
        (sa.Interval(), timedelta(days=2, seconds=1)),
        (sa.Enum(Mood), Mood.calm),
        (sa.Uuid(), uuid.UUID(int=7)),
        (sa.JSON(), {"a": [1, None]}),
    ]
    columns = [sa.Column(f"c{at}", kind) for at, (kind, _) in enumerate(cases)]
    table, values = sa.Table("all_types", sa.MetaData(), *columns), [it for _, it in cases]
    with local_zone("Asia/Tokyo"), engine.begin() as connection:
        table.create(connection)
        connection.execute(table.insert().values(values))
        assert list(connection.execute(table.select()).one()) == values
        assert list(connection.execute(sa.select(*map(sa.func.max, columns))).one()) == values
        assert connection.scalar(sa.select(columns[-1]["a"][0].as_integer())) == 1


def test_pandas_writes_and_reads_a_folder(tmp_path: Path) -> None:
    moments = pandas.to_datetime(["2024-02-29 13:05", None]).as_unit("us")
    frame = pandas.DataFrame({"city": ["Graz", None], "big": [True, False], "seen": moments})
    engine = sa.create_engine(f"quorate:///{tmp_path}/db")
    for mode in ("fail", "replace"):
        assert frame.to_sql("cities", engine, if_exists=mode) == 2
    engine.dispose()
    engine = sa.create_engine(f"quorate:///{tmp_path}/db")
    read = pandas.read_sql("cities", engine, index_col="index")
    pandas.testing.assert_frame_equal(read, frame, check_names=False, check_index_type=False)
    frame.to_sql("cities", engine, if_exists="append")
    assert pandas.read_sql("SELECT count(*) AS n FROM cities", engine).n[0] == 4
    engine.dispose()


def test_a_url_names_a_node_and_its_credentials() -> None:
    url = sa.make_url("quorate://:s3cret@[::1]:2010?classes=A,B&read_only=true&ca_file_pem=ca.pem")
    assert url.get_dialect()().create_connect_args(url)[1] == {
        "database": "[::1]:2010",
        "secret": "s3cret",
        "classes": ["A", "B"],
        "read_only": True,
        "tls": {"ca_file_pem": "ca.pem"},
    }
    for wrong in ("quorate://127.0.0.1", "quorate://?readonly=1"):
        with pytest.raises(sa.exc.ArgumentError):
            sa.create_engine(wrong)


def test_reflection_warns_of_the_keys_that_it_loses(engine: sa.Engine) -> None:
    with engine.begin() as connection:
        connection.exec_driver_sql("CREATE TABLE t (s TEXT, UNIQUE (s COLLATE CASEFOLD))")
        connection.exec_driver_sql("CREATE INDEX by_start ON t USING prefix (s)")
    with pytest.warns(RuntimeWarning, match="of t with COLLATE CASEFOLD or USING prefix"):
        sa.MetaData().reflect(engine)


def test_the_module_of_its_types_imports_without_sqlalchemy() -> None:
    program = """import sys
sys.modules["sqlalchemy"] = None
import quorate.sqlalchemy
print("imported")
from quorate.sqlalchemy import DecimalText"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.stdout == "imported\n"
    assert "DecimalText needs SQLAlchemy" in done.stderr
