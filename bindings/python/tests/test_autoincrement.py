"""AUTOINCREMENT keys inside transactions, through PEP 249 and SQLAlchemy."""

from __future__ import annotations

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
