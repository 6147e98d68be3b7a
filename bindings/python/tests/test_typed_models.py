"""The rows of pydantic models: what an assignment changes, and the types that they can have."""

import copy
import dataclasses
import enum
import logging
import pickle
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Annotated, Any, Self
from uuid import UUID, uuid4

import pytest
import quorate
from pydantic import (
    AwareDatetime,
    BaseModel,
    EmailStr,
    Field,
    HttpUrl,
    JsonValue,
    PrivateAttr,
    SecretStr,
    TypeAdapter,
    ValidationError,
    ValidationInfo,
    field_validator,
    model_validator,
)


@contextmanager
def row_of(record: Any) -> Iterator[Any]:
    cls = type(record)
    with quorate.open("d", quorate.schema("d", cls)) as db, db.transaction() as tx:
        yield tx.table(cls).insert(record)


def test_what_a_validator_would_change_anyway_is_not_stored() -> None:
    class User(BaseModel):
        password: str
        logins: int = 0
        is_regular: bool = False

        @model_validator(mode="after")
        def derive(self) -> Self:
            self.password = f"hash({self.password})"
            self.is_regular = self.logins > 1
            return self

    with row_of(User(password="a")) as user:
        with pytest.warns(RuntimeWarning, match="User.password") as caught:
            user.logins += 1
            user.logins += 1
        assert [it.filename for it in caught] == [__file__]
        assert (user.password, user.logins, user.is_regular) == ("hash(a)", 2, True)
        user.password = "b"
        assert user.password == "hash(b)"


def test_the_type_decides_what_is_stored_of_a_validators_own_changes(
    caplog: pytest.LogCaptureFixture,
) -> None:
    class Stage(enum.StrEnum):
        EVEN, ODD = "even", "odd"

    class Page(BaseModel):
        title: str
        version: int = 0
        history: list[str] = []
        codes: list[str] = Field(default_factory=lambda: ["a"])
        stamp: datetime = Field(default_factory=lambda: datetime(2020, 1, 1, tzinfo=UTC))
        tag: UUID = UUID(int=0)
        stage: Stage = Stage.EVEN
        text: str | None = "a"
        secret: SecretStr = SecretStr("a")
        digest: bytes = Field(default_factory=lambda: b"a")

        @model_validator(mode="after")
        def advance(self) -> Self:
            self.version += 1
            self.history.append(self.title)
            self.codes = [f"h{code}" for code in self.codes]
            self.stamp += timedelta(days=1)
            self.tag = UUID(int=self.tag.int + 1)
            self.stage = Stage.ODD if self.stage == Stage.EVEN else Stage.EVEN
            self.text = f"h{self.text}"
            self.secret = SecretStr(f"h{self.secret.get_secret_value()}")
            self.digest = b"h" + self.digest
            return self

    with row_of(Page(title="first")) as page:
        with pytest.warns(RuntimeWarning) as caught:
            page.title = "second"
            page.title = "third"
        assert (page.version, page.stamp.day, page.tag.int, page.stage) == (3, 4, 3, Stage.ODD)
        assert page.history == ["first", "second", "third"]
        assert (page.text, page.secret, page.digest) == ("ha", SecretStr("ha"), b"ha")
        assert len(caught) == 3
        assert page.codes == ["hhha"]
        assert ["Page.codes" in it for it in caplog.messages] == [True]


def test_a_derived_field_that_is_out_of_date_follows_an_assignment() -> None:
    class Line(BaseModel):
        count: int
        total: int = 0

        @model_validator(mode="after")
        def derive(self) -> Self:
            if self.count < 0:
                raise ValueError("negative")
            self.total = 10 * self.count
            return self

    for stale in Line.model_construct(count=1), Line.model_construct(count=-1):
        with row_of(stale) as line:
            line.count = 2
            assert line.total == 20
            with pytest.raises(ValidationError, match="negative"):
                line.count = -1


def test_a_salted_hash_follows_its_field_and_a_mended_row_gets_no_second_hash() -> None:
    class Login(BaseModel):
        pin: str
        salted: str = ""
        password: str = "a"
        is_valid: bool = True
        logins: int = 0

        @model_validator(mode="after")
        def derive(self) -> Self:
            if not self.is_valid:
                raise ValueError("expired")
            self.salted, self.password = f"{uuid4()}:{self.pin}", f"hash({self.password})"
            return self

    with (
        row_of(Login.model_construct(pin="1", is_valid=False)) as row,
        pytest.warns(RuntimeWarning),
    ):
        row.is_valid = True
        row.pin = "2"
        salted = row.salted
        row.logins += 1
        assert (row.salted, salted[-2:], row.password) == (salted, ":2", "a")


def test_only_pydantics_own_pass_over_a_row_is_ignored() -> None:
    def tidy(node: Any) -> Any:
        node.name = node.name.strip()
        return node

    class Node(BaseModel):
        name: str
        tags: list[str] = []
        _tidy = model_validator(mode="after")(tidy)

        def model_post_init(self, context: Any) -> None:
            self.tags.append("auto")

        @model_validator(mode="after")
        def order(self) -> Self:
            self.tags.sort()
            return self

    with row_of(Node.model_construct(name=" a ")) as row:
        assert TypeAdapter(Node).validate_python(row).name == " a "
        assert tidy(row).name == "a" and copy.copy(row).tags == row.tags == ["auto"]


class Stamped(BaseModel):
    name: str
    stamps: int = 0
    _upper: str = PrivateAttr("")
    _length: int = PrivateAttr(0)

    def model_post_init(self, context: Any) -> None:
        self._length = len(self.name)

    @model_validator(mode="after")
    def stamp(self) -> Self:
        self.stamps += 1
        self._upper = self.name.upper()
        return self


def test_reading_copying_printing_and_returning_never_write() -> None:
    with row_of(record := Stamped(name="ada")) as row:
        assert TypeAdapter(Stamped).validate_python(row).model_dump() == record.model_dump()
        assert copy.copy(row) == pickle.loads(pickle.dumps(row)) == row == record
        assert (repr(row), row._upper, row._length) == (repr(record), "ADA", 3)
        assert row.stamps == 1
        with pytest.raises(AttributeError, match="_upper"):
            row.stamp()
        assert row.stamps > 1, "a validator that the application calls is a method like any other"
    TypeAdapter(list[Stamped]).validate_python([row])


def test_field_validators_run_and_see_the_other_fields() -> None:
    class Plain(BaseModel):
        stock: Annotated[int, Field(ge=0)]
        fixed: Annotated[int, Field(frozen=True)] = 0

    class Range(BaseModel):
        low: int
        high: int

        @field_validator("high")
        @classmethod
        def at_least_low(cls, high: int, info: ValidationInfo) -> int:
            return max(high, int(info.data["low"]))

    with row_of(Plain(stock=1)) as item, row_of(Range(low=5, high=9)) as span:
        item.stock, span.high = "3", 0
        assert (item.stock, span.high) == (3, 5)
        for name, value in ("stock", -1), ("fixed", 1):
            with pytest.raises(ValidationError):
                setattr(item, name, value)


class Profile(BaseModel):
    email: EmailStr
    seen: AwareDatetime
    page: HttpUrl
    secret: SecretStr
    extra: JsonValue
    tags: set[str] = set()
    pause: timedelta = timedelta(minutes=5)
    name: Annotated[str, "the user's name"] = ""
    age: Annotated[int, "must be < 200"] = 0
    by_email = quorate.Index[str]("email", unique=True)


def test_the_usual_types_of_pydantic_are_stored() -> None:
    given: Any = dict(email="a@example.com", seen=datetime.now(UTC), page="https://example.com/a")
    record = Profile(**given, secret=SecretStr("s"), extra=[1, {"a": None}], tags={"b", "a"})
    with row_of(record) as row:
        assert row == record and row.model_dump() == record.model_dump()
        row.tags |= {"c"}
        row.pause, row.page, row.extra = -row.pause, "http://example.com", None
        assert (row.tags, row.pause.total_seconds(), row.extra) == ({*"abc"}, -300, None)
        assert row.page.host == "example.com" and row.secret.get_secret_value() == "s"
        with pytest.raises(quorate.UsageError, match="whole field"):
            row.tags.add("d")
        with pytest.raises(ValidationError):
            row.email = "nobody"


@pytest.mark.parametrize("slip", ["unsigned<4", "unsinged<4>", "strng"])
def test_a_slip_in_a_type_is_not_taken_for_a_description(slip: str) -> None:
    with pytest.raises(quorate.SchemaError):
        quorate.schema("d", dataclasses.make_dataclass("A", [("n", Annotated[int, slip])]))


@dataclasses.dataclass
class Order:
    class Status(enum.Enum):
        NEW, PAID = 1, 2

    status: Status


@dataclasses.dataclass
class Job:
    class Status(enum.Enum):
        NEW, DONE = 1, 3

    status: Status


def test_two_types_of_one_name_are_told_apart(
    tmp_path: Path, share_dir: Path, caplog: pytest.LogCaptureFixture
) -> None:
    schema = quorate.schema("d", Order, Job)
    with quorate.open("d", schema) as db:
        assert db.run(lambda tx: tx.table(Job).insert(Job(Job.Status.DONE))) == Job(Job.Status.DONE)
    released = """declare database d; enum Status { NEW = 1, PAID = 2 };
        class Order { Status status; list; }; class Job { Status status; list; };"""
    with quorate.open("d", released, folder=tmp_path / "data") as db:
        db.sql("INSERT INTO Job VALUES ('NEW')")
    with quorate.open("d", schema, folder=tmp_path / "data", shared=True):
        with quorate.attach("d", schema) as worker, worker.transaction() as tx:
            assert [*tx.table(Job)] == [Job(Job.Status.NEW)]
    assert caplog.text.count("no type Job_Status") == 2


def test_slips_with_classes_and_rows_are_explained(caplog: pytest.LogCaptureFixture) -> None:
    @dataclasses.dataclass
    class Base:
        seen: datetime
        hits: int = 0
        __indexes__ = ["expires<seen> after 1 h"]

    class Visit(Base):
        __indexes__ = ["tree<seen> by_seen"]

    with caplog.at_level(logging.WARNING):
        db = quorate.open("d", quorate.schema("d", Visit))
    assert "Visit lacks the rule `expires` of Base" in caplog.text
    with db, db.transaction() as tx:
        row: Any = tx.table(Visit).insert(Visit(datetime.now(UTC)))
        with pytest.raises(TypeError, match=r"tx.table\(Visit\).untyped"):
            tx.add(row, "hits", 1)
