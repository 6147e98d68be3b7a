"""The shop's routes."""

import asyncio
import secrets
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager, suppress
from datetime import UTC, datetime
from typing import Annotated
from uuid import UUID

import quorate
from fastapi import Body, Cookie, Depends, FastAPI, HTTPException, Request, Response
from fastapi.responses import JSONResponse
from fastapi.sse import EventSourceResponse, ServerSentEvent
from pydantic import BaseModel
from quorate import Transaction, aio

from . import jobs
from .models import Job, Money, Order, Session, schema


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[dict[str, aio.Database]]:
    # With "current", a request sees what any machine has acknowledged before it.
    async with await aio.attach("shop", schema, wait=30, freshness="current") as db:
        worker = asyncio.create_task(jobs.work(db))
        try:
            yield {"db": db}
        finally:
            worker.cancel()
            await asyncio.wait([worker])


app = FastAPI(lifespan=lifespan)


@app.exception_handler(quorate.UniqueViolation)
@app.exception_handler(quorate.ConflictError)
async def conflict(request: Request, error: Exception) -> Response:
    return JSONResponse({"detail": "it conflicts with another request"}, 409)


@app.exception_handler(quorate.ClusterError)
@app.exception_handler(quorate.InDoubtError)
async def unavailable(request: Request, error: Exception) -> Response:
    is_in_doubt = isinstance(error, quorate.InDoubtError)
    detail = "it may have been stored" if is_in_doubt else "nothing was stored"
    return JSONResponse({"detail": detail}, 503, {"Retry-After": "1"})


async def database(request: Request) -> aio.Database:
    db: aio.Database = request.state.db
    return db


Db = Annotated[aio.Database, Depends(database)]


async def logged_in(db: Db, token: Annotated[str, Cookie()] = "") -> str:
    async def renew(tx: Transaction) -> str:
        session = tx.table(Session.by_token).get(token)
        if session is None:
            raise HTTPException(401)
        session.seen = datetime.now(UTC)
        return session.customer

    return await db.run(renew)


Customer = Annotated[str, Depends(logged_in)]


@app.post("/sessions", status_code=204)
async def log_in(db: Db, customer: Annotated[str, Body(embed=True)], response: Response) -> None:
    """Check the customer's password here."""
    session = Session(secrets.token_urlsafe(), customer, datetime.now(UTC))
    await db.run(lambda tx: tx.table(Session).insert(session))
    response.set_cookie("token", session.token, httponly=True)


class NewOrder(BaseModel):
    #: The client chooses it, so that a repeated request cannot order twice.
    id: UUID
    total: Money


@app.post("/orders", status_code=201)
async def place_order(db: Db, customer: Customer, new: NewOrder) -> Order:
    async def place(tx: Transaction) -> Order:
        tx.table(Job).insert(Job(new.id, due=datetime.now(UTC)))
        return tx.table(Order).insert(Order(id=new.id, customer=customer, total=new.total))

    return await db.run(place)


def order_of(tx: Transaction, customer: str, id: UUID) -> Order:
    order = tx.table(Order.by_id).get(id)
    if order is None or order.customer != customer:
        raise HTTPException(404)
    return order


@app.get("/orders/{id}")
async def show_order(db: Db, customer: Customer, id: UUID) -> Order:
    async with db.transaction(write=False) as tx:
        return order_of(tx, customer, id)


@app.patch("/orders/{id}")
async def annotate_order(
    db: Db, customer: Customer, id: UUID, text: Annotated[str, Body(embed=True)]
) -> Order:
    async def annotate(tx: Transaction) -> Order:
        order = order_of(tx, customer, id)
        order.note = text
        return order

    return await db.run(annotate)


@app.get("/events", response_class=EventSourceResponse)
async def events(db: Db, customer: Customer) -> AsyncIterator[ServerSentEvent]:
    """The customer's orders, and then each change of one."""
    async with aclosing(db.changes(Order)) as changes:
        async with db.transaction(write=False) as tx:
            start, orders = tx.snapshot, [*tx.table(Order.by_customer).all(customer)]
        for order in orders:
            yield ServerSentEvent(data=order, id=str(start))
        with suppress(quorate.LaggedError):  # the browser connects again, and starts anew
            async for change in changes:
                if change.index > start and change.after and change.after.customer == customer:
                    yield ServerSentEvent(data=change.after, id=str(change.index))
