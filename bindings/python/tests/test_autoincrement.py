"""AUTOINCREMENT keys inside transactions, through PEP 249 and SQLAlchemy."""

from __future__ import annotations

from typing import Any

import pytest
import quorate
import sqlalchemy as sa
from quorate import dbapi
from quorate.testing import LocalCluster
from sqlalchemy import orm

TABLE = "CREATE TABLE invoice (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT)"
INSERT = "INSERT INTO invoice (name) VALUES (?)"


def test_lastrowid_is_known_whenever_it_is_read() -> None:
    with dbapi.connect() as con:
        con.execute(TABLE)
        first, second, third = (con.execute(INSERT, (name,)) for name in "abc")
        assert (second.lastrowid, first.lastrowid) == (2, 1)
        con.commit()
        never = con.execute(INSERT, ("d",))
        con.rollback()
        assert (third.lastrowid, never.lastrowid) == (3, None)
    con.close()


def test_nodes_that_never_ask_count_on_together() -> None:
    with LocalCluster(3, "declare database d;") as cluster:
        cluster[0].sql(TABLE)
        for node in range(3):
            cluster[node].transaction(freshness="linearizable").rollback()
        connections = [dbapi.connect(cluster[node]) for node in range(3)]
        for number in range(1, 151):
            con = connections[number // 25 % 3]
            con.execute(INSERT, (str(number),))
            con.commit()
        assert con.execute("SELECT count(*) FROM invoice WHERE id = name").fetchone()[0] == 150
        for con in connections:
            con.close()


def test_the_orm_relates_new_objects() -> None:
    class Base(orm.DeclarativeBase):
        pass

    class Line(Base):
        __tablename__ = "line"
        __table_args__ = {"sqlite_autoincrement": True}
        id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
        before: orm.Mapped[int | None]

    engine = sa.create_engine("quorate://")
    Base.metadata.create_all(engine)
    with orm.Session(engine) as session:
        first = Line()
        session.add(first)
        session.flush()
        session.add_all([Line(before=first.id), Line(before=first.id)])
        session.commit()
        rows = session.execute(sa.select(Line.id, Line.before).order_by(Line.id)).all()
        assert [tuple(row) for row in rows] == [(1, None), (2, 1), (3, 1)]
    engine.dispose()


def test_a_conflict_on_a_generated_key_names_the_remedy() -> None:
    class Base(orm.DeclarativeBase):
        pass

    class Sale(Base):
        __tablename__ = "sale"
        id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
        item: orm.Mapped[str | None]

    def conflict(*steps: Any) -> str:
        with orm.Session(engine) as first, orm.Session(engine) as second:
            for session in first, second:
                for step in steps:
                    session.add(Sale()) if step is Sale else session.execute(step)
                    session.flush()
            first.commit()
            with pytest.raises(sa.exc.OperationalError) as lost:
                second.commit()
        assert isinstance(lost.value.orig, quorate.ConflictError)
        return str(lost.value)

    engine = sa.create_engine("quorate://")
    Base.metadata.create_all(engine)
    for insert in Sale, sa.insert(Sale).values([{"item": "a"}, {"item": "b"}]):
        assert "create sale with sqlite_autoincrement=True" in conflict(insert)
    update = sa.update(Sale).values(item=Sale.item + "!")
    for step in update, sa.insert(Sale).values(id=9), sa.insert(Sale).values([{"id": 10}]):
        assert "autoincrement" not in conflict(step)
    # The stored table counts, because a reflected one does not have the option.
    with engine.begin() as connection:
        connection.exec_driver_sql(TABLE)
    invoice = sa.Table("invoice", sa.MetaData(), autoload_with=engine)
    assert "autoincrement" not in conflict(invoice.insert().values(name="a"), update)
    engine.dispose()
