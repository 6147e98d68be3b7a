"""Tables of dataclasses and pydantic models."""

from __future__ import annotations

import asyncio
import copy
import dataclasses
import os
import pickle
from dataclasses import dataclass, field
from decimal import Decimal
from enum import Enum, StrEnum
from ipaddress import IPv4Address
from typing import Annotated, Any, Literal, NewType
from uuid import UUID, uuid4

import pydantic
import pytest
import quorate
from kit import LIMIT, when
from quorate import Index, aio
from quorate.testing import LocalCluster

Sku = NewType("Sku", str)


class State(StrEnum):
    NEW = "is-new"
    PAID = "paid"


class Size(Enum):
    SMALL = 1
    LARGE = 2


@dataclass
class Box:
    size: Size = Size.SMALL
    labels: list[str] = field(default_factory=list)


@dataclass
class Customer:
    name: str
    number: Annotated[int, "autoid"] = quorate.DEFAULT
    by_name = Index[str]("name", unique=True)


@dataclass
class Order:
    sku: Sku
    price: Decimal = Decimal("0.10")
    id: UUID = field(default_factory=uuid4)
    state: State = State.NEW
    channel: Literal["web", "shop"] = "web"
    notes: dict[str, Any] = field(default_factory=dict)
    tags: list[str] = field(default_factory=list)
    box: Box = field(default_factory=Box)
    buyer: Customer | None = None
    count: int = 1
    by_id = Index[UUID]("id", unique=True, kind="hash")
    by_state = Index[tuple[State, Sku]]("state", "sku")

    def double(self) -> None:
        self.count *= 2


class Item(pydantic.BaseModel):
    name: str
    stock: Annotated[int, pydantic.Field(gt=0), "unsigned<4>"] = 1
    price: Decimal | None = pydantic.Field(default=None, alias="cost")
    tags: list[str] = []
    by_name = Index[str]("name", unique=True)


SCHEMA = quorate.schema("shop", Customer, Order, Item)


@pytest.fixture
def shop() -> Any:
    with quorate.open("shop", SCHEMA) as db:
        yield db


def test_values_come_back_as_their_types(shop: quorate.Database) -> None:
    order = Order(Sku("tea"), Decimal("1.50"), notes={"a": [1, None]}, box=Box(Size.LARGE, ["x"]))
    with shop.transaction() as tx:
        tx.table(Order).insert(order)
        tx.table(Order).insert(Order(Sku("milk"), state=State.PAID))
    with shop.transaction() as tx:
        row, by_state = tx.table(Order.by_id)[order.id], tx.table(Order.by_state)
        assert isinstance(row, Order) and row == order and order == row
        assert repr(row) == repr(order) and str(row.price) == "1.50" and row.state is State.NEW
        assert quorate.record(Order, tx.Order[str(order.id)]) == order
        assert [it.sku for it in by_state] == ["tea", "milk"]
        assert [it.sku for it in by_state.all(State.PAID)] == ["milk"]
        assert [it.sku for it in by_state[(State.PAID, Sku("a")) :]] == ["milk"]
        assert by_state.min() == order != by_state.max()
        assert tx.table(Order.by_id).get(uuid4()) is None
        del tx.table(Order.by_id)[order.id]
        assert order.id not in tx.table(Order.by_id) and len(tx.table(Order)) == 1
        tx.Order.insert(**quorate.fields(order))
    stored = shop.sql('SELECT id, price, state, notes FROM "Order" WHERE sku = ?', ["tea"])
    assert stored[0] == (str(order.id), "1.50", "is-new", '{"a":[1,null]}')


def test_a_row_writes_through_and_shows_the_writes_of_other_rows(shop: quorate.Database) -> None:
    with shop.transaction() as tx:
        orders = tx.table(Order)
        one = orders.insert(Order(Sku("tea"), buyer=tx.table(Customer).insert(Customer("Ada"))))
        other = tx.table(Order.by_id)[one.id]
        one.count += 1
        other.double()
        tx.add(orders.untyped(one), "count", 1)
        one.tags += ["a"]
        other.notes |= {"b": 2}
        orders.update(one, dataclasses.replace(one, price=Decimal(3)))
    with shop.transaction() as tx:
        (row,) = tx.table(Order)
        assert (row.count, row.tags, row.notes, row.price) == (5, ["a"], {"b": 2}, Decimal(3))
        assert row.buyer == Customer("Ada", 1)
        tx.table(Customer).delete(row.buyer)
        assert row.buyer is None


def test_no_change_is_lost_in_silence(shop: quorate.Database) -> None:
    @dataclass
    class Special(Customer):
        discount: int = 0

    with shop.transaction() as tx:
        order = Order(Sku("tea"), notes={"a": [1]})
        row: Any = tx.table(Order).insert(order)
        table: Any = tx.table(Order)
        slips: list[tuple[Any, type[Exception], str]] = [
            (lambda: row.tags.append("a"), quorate.UsageError, "whole field"),
            (lambda: row.notes["a"].append(2), quorate.UsageError, "whole field"),
            (lambda: row.box.labels.append("a"), quorate.UsageError, "whole field"),
            (lambda: setattr(row.box, "size", Size.LARGE), quorate.UsageError, "whole field"),
            (lambda: setattr(row, "cuont", 1), AttributeError, "cuont"),
            (lambda: setattr(row, "price", 0.1), quorate.FieldError, "expected a Decimal"),
            (lambda: setattr(row, "id", "7"), quorate.FieldError, "Order.id"),
            (lambda: setattr(row, "state", "lost"), quorate.FieldError, "Order.state"),
            (lambda: setattr(row, "channel", "fax"), quorate.FieldError, "'web', 'shop'"),
            (lambda: setattr(row, "notes", {1: 2}), quorate.FieldError, "str keys"),
            (lambda: tx.table(Order).delete(order), quorate.UsageError, "ordinary object"),
            (lambda: tx.table(Customer).insert(row), quorate.FieldError, "instance of Customer"),
            (lambda: tx.table(Customer).insert(Special("a")), quorate.FieldError, "discount"),
            (lambda: tx.table(Special), quorate.UnknownNameError, "Special"),
            (lambda: "a" in table, TypeError, "needs an index"),
        ]
        for slip, error, text in slips:
            with pytest.raises(error, match=text):
                slip()
        assert row == order
        tx.sql("UPDATE \"Order\" SET id = 'odd'")
        with pytest.raises(quorate.FieldError, match="cannot read Order.id"):
            next(iter(tx.table(Order))).id  # noqa: B018


def test_a_model_is_validated_at_each_assignment(shop: quorate.Database) -> None:
    item = Item(name="tea", cost=Decimal("2.50"))
    with shop.transaction() as tx:
        row: Any = tx.table(Item).insert(item)
        assert row == item and row.model_dump_json() == item.model_dump_json()
        with pytest.raises(pydantic.ValidationError, match="greater than 0"):
            row.stock -= 1
        row.stock = "7"
        assert row.model_copy(update={"name": "milk"}).stock == 7 == tx.Item["tea"].stock
        assert quorate.record(Item, tx.Item["tea"]) == row


def test_all_that_a_validator_changes_is_stored() -> None:
    class Line(pydantic.BaseModel):
        count: int
        total: int = 0
        _seen: int = 3

        @pydantic.model_validator(mode="after")
        def add_up(self) -> Any:
            vars(self)["total"] = self.count * 10
            return self

    class Fixed(pydantic.BaseModel, frozen=True):
        count: int

    with quorate.open("d", quorate.schema("d", Line, Fixed)) as db, db.transaction() as tx:
        line = tx.table(Line).insert(Line(count=1))
        line.count = 5
        assert line == Line(count=5) and line.total == 50 and line._seen == 3
        with pytest.raises(dataclasses.FrozenInstanceError):
            tx.table(Fixed).insert(Fixed(count=1)).count = 2  # type: ignore[misc]


def test_an_update_through_an_old_row_conflicts(shop: quorate.Database) -> None:
    with shop.transaction() as tx:
        row = tx.table(Item).insert(Item(name="tea"))
        buyer = tx.table(Customer).insert(Customer("Ada"))
        order = tx.table(Order).insert(Order(Sku("tea"), buyer=buyer))
        tx.table(Customer).update(buyer, dataclasses.replace(buyer, name="Bo"))
        response = dataclasses.asdict(order)
    response["tags"].append("a")
    assert response["buyer"] == {"name": "Bo", "number": buyer.number}
    with pytest.raises(quorate.TransactionOverError, match="Order.buyer"):
        print(order.buyer)
    row.stock = 1  # no change
    shop.sql("UPDATE Item SET stock = 5")
    with pytest.raises(quorate.ConflictError), shop.transaction() as tx:
        tx.table(Item).update(row, Item(name="tea"))


@pytest.mark.parametrize(
    "hint, value, stored",
    [
        (Annotated[State, "string"], State.NEW, "NEW"),
        (Annotated[list[State], "vector<string>"], [State.NEW], ("NEW",)),
        (Annotated[UUID, "char<32>"], "0" * 32, "0" * 32),
        (Annotated[list[Decimal], "vector<double>"], [1.5], (1.5,)),
        (Annotated[dict[str, int], "string"], '{"a": 1}', '{"a": 1}'),
        (Annotated[list[str], "string"], "ab", "ab"),
        (tuple[str, Any], ("a", "b"), ("a", "b")),
    ],
)
def test_fields_and_record_store_what_they_always_did(hint: Any, value: Any, stored: Any) -> None:
    old = dataclasses.make_dataclass("Old", [("what", hint)])
    with quorate.open("d", quorate.schema("d", old)) as db, db.transaction() as tx:
        row = tx.Old.insert(**quorate.fields(old(value)))
        assert (row.what, quorate.record(old, row)) == (stored, old(value))


def test_rows_travel(shop: quorate.Database) -> None:
    with shop.transaction() as tx:
        records = Order(Sku("tea"), tags=["a"], notes={"b": {}}), Item(name="tea", tags=["a"])
        rows: list[Any] = [tx.table(type(record)).insert(record) for record in records]
        untyped = tx.Item["tea"]
    for row, record in zip(rows, records, strict=True):
        for made in pickle.loads(pickle.dumps(row)), copy.copy(row), copy.deepcopy(row):
            assert made == record and made.tags.pop() == "a"
            assert type(made) is type(record)
        assert {**row} == vars(record)
    for made in pickle.loads(pickle.dumps(untyped)), copy.deepcopy(copy.copy(untyped)):
        assert {**made} == {**untyped} == dict(untyped) and repr(made) == repr(untyped)
        assert made.name == made["name"] == "tea"
        with pytest.raises(quorate.UsageError, match="copy"):
            made.stock = 2


def test_fastapi_returns_rows_and_results(shop: quorate.Database) -> None:
    fastapi, httpx = pytest.importorskip("fastapi"), pytest.importorskip("httpx")
    with shop.transaction() as tx:
        item = tx.table(Item).insert(Item(name="tea", tags=["a"]))
        customer = tx.table(Customer).insert(Customer("Ada"))
        untyped = tx.Item["tea"]
    tea, ada = {"name": "tea", "stock": 1, "tags": ["a"]}, {"name": "Ada", "number": 1}
    cases: list[tuple[Any, Any, Any]] = [
        (item, None, tea | {"cost": None}),
        ([item], list[Item], [tea | {"cost": None}]),
        (customer, None, ada),
        (customer, Customer, ada),
        (untyped, None, tea | {"price": None}),
        (shop.sql("SELECT name, stock FROM Item"), None, [{"name": "tea", "stock": 1}]),
    ]

    async def get(value: Any, model: Any) -> Any:
        app = fastapi.FastAPI()
        app.get("/", response_model=model)(lambda: value)
        async with httpx.AsyncClient(transport=httpx.ASGITransport(app)) as client:
            return (await client.get("http://shop/")).json()

    for value, model, expected in cases:
        assert asyncio.run(get(value, model)) == expected, model


def test_fastapi_warns_once_of_two_columns(
    shop: quorate.Database, caplog: pytest.LogCaptureFixture
) -> None:
    encode = pytest.importorskip("fastapi.encoders").jsonable_encoder
    assert encode(shop.sql("SELECT 1 a, 2 b, 3 c")) == [{"a": 1, "b": 2, "c": 3}]
    assert encode(shop.sql("SELECT 'tea' a, 3 a")) == {"tea": 3}
    for _ in range(2):
        assert encode(shop.sql("SELECT 'tea' drink, 3 votes")) == [{"drink": "tea", "votes": 3}]
    [warning] = [text for text in caplog.messages if "FastAPI" in text]
    assert "dict(result)" in warning and "result.dicts()" in warning


@pytest.mark.parametrize(
    "hint, index, text",
    [
        (complex, None, "no field type for complex"),
        (dict[int, str], None, "str keys"),
        (Literal[1, "a"], None, "the same type"),
        (Enum("Ratio", {"HALF": 0.5}), None, "all int or all str"),
        (Decimal, Index[Decimal]("what"), "stored as text"),
        (int, Index[str]("what"), r"Declare it as Index\[int\]"),
        (int, Index[int]("what", "what desc"), r"Declare it as Index\[tuple\[int, int\]\]"),
        (int, Index[int]("waht"), "waht, which is not a field"),
    ],
)
def test_a_declaration_is_refused_in_its_own_words(hint: Any, index: Any, text: str) -> None:
    odd = dataclasses.make_dataclass("Odd", [("what", hint)], namespace={"by_what": index})
    with pytest.raises(quorate.ParameterError, match=rf"Odd\.(by_)?what.*{text}"):
        quorate.schema("odd", odd)


def test_a_mixed_tuple_is_stored_as_its_first_item(caplog: pytest.LogCaptureFixture) -> None:
    hints: list[Any] = [("endpoint", tuple[IPv4Address, int]), ("label", tuple[str, int] | None)]
    peer, address = dataclasses.make_dataclass("Peer", hints), IPv4Address("10.0.0.1")
    with quorate.open("d", quorate.schema("d", peer)) as db, db.transaction() as tx:
        row = tx.Peer.insert(**quorate.fields(peer((address, 443), None)))
        assert row.endpoint == (int(address), 443)
        assert quorate.record(peer, row) == peer((address, IPv4Address(443)), None)
        with pytest.raises(quorate.FieldError):
            row.label = ("a", 1)
    assert caplog.text.count("Peer.endpoint stores") == caplog.text.count("Peer.label stores") == 1


def test_a_tuple_of_a_float_and_an_int_is_kept_or_refused() -> None:
    sample = dataclasses.make_dataclass("Sample", [("pair", tuple[float, int])])
    with quorate.open("d", quorate.schema("d", sample)) as db, db.transaction() as tx:
        row = tx.Sample.insert(**quorate.fields(sample((1.0, 2))))
        assert repr(quorate.record(sample, row)) == "Sample(pair=(1.0, 2))"
        with pytest.raises(quorate.FieldError, match="rounded"):
            quorate.fields(sample((1.5, 2**60 + 1)))


def test_a_class_beside_a_schema_in_text_gives_its_values_as_they_are() -> None:
    hints = [("price", Decimal), ("state", State), ("box", dict)]
    old = dataclasses.make_dataclass("Old", hints)(Decimal("1.5"), State.NEW, {"a": 1})
    assert quorate.fields(old) == {"price": Decimal("1.5"), "state": "NEW", "box": {"a": 1}}


def test_workers_and_guests_check_their_classes() -> None:
    name = f"typed-{os.getpid()}"
    newer = dataclasses.make_dataclass("Item", [("name", str), ("colour", str)])
    other = dataclasses.make_dataclass("Item", [("name", int)])
    with quorate.open(name, SCHEMA, shared=True) as owner:
        with quorate.attach(name, quorate.schema("shop", Item)) as db:
            db.run(lambda tx: tx.table(Item).insert(Item(name="tea")))
        with pytest.raises(quorate.OpenError, match="Item.colour as string, but .* not have it"):
            quorate.attach(name, quorate.schema("shop", newer))
        with pytest.raises(quorate.OpenError, match="Item.name as signed<8>, but .* it as string"):
            asyncio.run(aio.attach(name, quorate.schema("shop", other)))
        box = dataclasses.make_dataclass("Box", [("size", int)])
        order = dataclasses.make_dataclass("Order", [("box", box)])
        with pytest.raises(quorate.OpenError, match="Box.size as signed<8>, but .* it as Size"):
            quorate.attach(name, quorate.schema("shop", order))
        when(owner.workers, lambda workers: not workers)
    with LocalCluster(1, SCHEMA) as cluster:
        status = cluster[0].status()
        assert status is not None
        address = status["members"][0]["addr"]
        with quorate.visit(address, SCHEMA, classes=[Item], secret=True, timeout=LIMIT) as db:
            assert db.run(lambda tx: tx.table(Item).insert(Item(name="tea"))).stock == 1
        with pytest.raises(quorate.OpenError, match="Item.colour"):
            quorate.visit(address, quorate.schema("shop", newer), secret=True, timeout=LIMIT)
