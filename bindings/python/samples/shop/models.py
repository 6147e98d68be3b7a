"""The shop's records. Apply a change with ``quorate schema apply shop.models:schema``."""

from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal
from typing import Annotated, Literal
from uuid import UUID

import quorate
from pydantic import BaseModel, Field
from quorate import Index

Id = Annotated[UUID, "uuid"]
Money = Annotated[Decimal, "decimal", Field(ge=0, max_digits=12, decimal_places=2)]


class Order(BaseModel):
    id: Id
    customer: str
    total: Money
    note: str = ""
    coupon: str = ""
    state: Literal["new", "billed", "failed"] = "new"

    by_id = Index[UUID]("id", unique=True)
    by_customer = Index[str]("customer")


@dataclass
class Session:
    token: str
    customer: str
    seen: datetime

    by_token = Index[str]("token", unique=True)
    __indexes__ = ["expires<seen> after 30 min"]


@dataclass
class Job:
    order: Id
    due: datetime
    attempts: int = 0

    by_order = Index[UUID]("order", unique=True)
    by_due = Index[datetime]("due")


schema = quorate.schema("shop", Order, Session, Job)
