"""A row is safe wherever its object is, and each protocol of a table works or raises."""

import copy
import dataclasses
import pickle
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Annotated, Any
from uuid import UUID

import jinja2
import pandas
import pytest
import quorate
from kit import run_python
from pydantic import BaseModel, Field


@dataclass
class Place:
    lat: float
    name: str


@dataclass
class Post:
    id: int
    owner: UUID
    score: float
    body: str
    tags: list[str]
    place: Place
    at: datetime
    by_id = quorate.Index[int]("id", unique=True)


@dataclass
class Ticket:
    id: Annotated[int, "autoid"] = quorate.DEFAULT
    by_id = quorate.Index[int]("id", unique=True)


def post(id: int) -> Post:
    at = datetime(2020, 1, 1, tzinfo=UTC)
    return Post(id, UUID(int=id), id / 3, "x" * 1000, ["a" * 99], Place(0.5, "y" * 99), at)


@pytest.fixture
def tx() -> Iterator[quorate.Transaction]:
    with quorate.open("d", quorate.schema("d", Post, Ticket)) as db, db.transaction() as tx:
        for id in (2, 3, 1):
            tx.table(Post).insert(post(id))
        yield tx


TEMPLATE = jinja2.Template("{{ it.id }} {{ it['tags'] }} {{ it.place.name }} {{ it.no }} {{ it }}")
USES: dict[str, Callable[[Any], Any]] = {
    "asdict": dataclasses.asdict,
    "astuple": dataclasses.astuple,
    "replace": lambda it: dataclasses.replace(it, id=7),
    "copy": copy.copy,
    "deepcopy": copy.deepcopy,
    "pickle": lambda it: pickle.loads(pickle.dumps(it)),
    "vars": vars,
    "is iterable": lambda it: isinstance(it, Iterable),
    "jinja": lambda it: TEMPLATE.render(it=it),
    "frame": lambda it: pandas.DataFrame([it]).to_dict(),
    "series": lambda it: pandas.Series([it]).tolist(),
}


@pytest.mark.parametrize("use", USES)
def test_a_row_gives_what_its_object_gives(tx: quorate.Transaction, use: str) -> None:
    assert USES[use](tx.table(Post.by_id)[1]) == USES[use](post(1))


@pytest.mark.parametrize(
    ("library", "call"),
    [("orjson", "dumps"), ("msgspec", "json.encode"), ("msgspec", "to_builtins")],
)
def test_native_encoders_give_the_same_for_a_row(library: str, call: str) -> None:
    """In a process of its own, since a mistake here is a crash."""
    pytest.importorskip(library)
    program = f"""import sys, quorate, {library}
sys.path.insert(0, {__file__.rpartition("/")[0]!r})
from test_row_protocols import Post, post
with quorate.open("d", quorate.schema("d", Post)) as db:
    row = db.run(lambda tx: tx.table(Post).insert(post(1)))
    assert {library}.{call}([row] * 9) == {library}.{call}([post(1)] * 9)"""
    ran = run_python("-X", "dev", "-c", program)
    assert ran.returncode == 0, ran.stderr


@pytest.mark.parametrize("use", [iter, reversed, len, lambda it: "id" in it])
def test_a_row_is_no_sequence(tx: quorate.Transaction, use: Callable[[Any], object]) -> None:
    with pytest.raises(TypeError):
        use(tx.table(Post.by_id)[1])


def test_indexes_are_reversed_whole(tx: quorate.Transaction) -> None:
    index = tx.table(Post.by_id)
    for rows in (reversed(index), index[::-1], reversed(tx.Post), reversed(tx.Post.by_id)):
        assert [row.id for row in rows] == [3, 2, 1]


@pytest.mark.parametrize(
    "use",
    [
        lambda tx: reversed(tx.table(Post)),
        lambda tx: 1 in tx.table(Post),
        lambda tx: reversed(tx.table(Post.by_id)[1:]),
        lambda tx: reversed(tx.Post[1:]),
        lambda tx: tx.table(Post.by_id).__setitem__(1, post(1)),
        lambda tx: dict(tx.table(Post.by_id)),
        lambda tx: tx.table(Post.by_id) + tx.table(Post.by_id),
        lambda tx: pickle.dumps(tx.table(Post.by_id)),
        lambda tx: copy.deepcopy(tx.table(Post)),
    ],
)
def test_what_tables_cannot_do_raises(tx: quorate.Transaction, use: Callable[[Any], Any]) -> None:
    with pytest.raises((TypeError, AttributeError)):
        use(tx)


def test_a_number_that_no_record_can_have_is_not_found(tx: quorate.Transaction) -> None:
    index = tx.table(Ticket.by_id)
    for key in (-1, 2**64):
        assert index.get(key) is None and key not in index
        with pytest.raises(KeyError) as raised:
            index[key]
        assert isinstance(raised.value, quorate.FieldError)
    with pytest.raises(quorate.FieldError):
        index.get("one")  # type: ignore[arg-type]


def test_an_idle_assignment_to_a_finished_row_warns(caplog: pytest.LogCaptureFixture) -> None:
    with quorate.open("d", quorate.schema("d", Post)) as db:
        row = db.run(lambda tx: tx.table(Post).insert(post(1)))
        row.score = row.score
    assert "Post.score was not written" in caplog.text


def test_a_unique_field_without_an_index_warns(caplog: pytest.LogCaptureFixture) -> None:
    @dataclass
    class SqlModelsNote:
        unique: bool = True

    class User(BaseModel):
        mail: Annotated[str, Field(), SqlModelsNote()]
        nick: Annotated[str, SqlModelsNote()]
        by_nick = quorate.Index[str]("nick", unique=True)

    quorate.schema("d", User)
    assert "User.mail is not unique" in caplog.text and "User.nick" not in caplog.text
