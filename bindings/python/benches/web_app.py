"""The FastAPI application of ``website.py``. ``QUORATE_WEB_OWNER`` names its owner.

A request reads some lists in one transaction, appends to some, and answers with its steps as
``tests/histories`` reads them. An error that no fault explains gives status 500.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import quorate
from fastapi import FastAPI, Request
from fastapi.responses import JSONResponse
from quorate import aio

REFUSED = (quorate.ConflictError, quorate.NotFreshError, quorate.NoQuorumError)


@asynccontextmanager
async def attached(_: FastAPI) -> AsyncIterator[dict[str, aio.Database]]:
    async with await aio.attach(os.environ["QUORATE_WEB_OWNER"], wait=60) as db:
        yield {"db": db}


def take_steps(tx: quorate.Transaction, plan: dict[str, Any]) -> list[dict[str, Any]]:
    steps: list[dict[str, Any]] = []
    for key, value in plan["appends"]:
        row = tx.Chain.get(key)
        items = row["items"] if row else ()
        steps.append({"read-list": {"key": key, "values": items}})
        if value is not None:
            tx.update(row or tx.Chain.insert(key=key), items=[*items, value])
            steps.append({"append": {"key": key, "value": value}})
    return steps


async def follow(db: aio.Database, plan: dict[str, Any]) -> list[dict[str, Any]]:
    serializable = plan["serializable"]
    if plan["way"] == "run":
        return await db.run(lambda tx: take_steps(tx, plan), serializable=serializable)
    write, freshness = plan["way"] == "write", "linearizable" if plan["fresh"] else None
    async with db.transaction(write=write, serializable=serializable, freshness=freshness) as tx:
        return take_steps(tx, plan)


async def transact(request: Request) -> JSONResponse:
    answer: dict[str, Any] = {"pid": os.getpid()}
    try:
        steps = await follow(request.state.db, await request.json())
        answer.update(outcome="committed", steps=steps)
    except REFUSED as error:
        answer.update(outcome="refused", error=type(error).__name__)
    except quorate.InDoubtError as error:
        answer.update(outcome="unknown", error=type(error).__name__)
    return JSONResponse(answer)


app = FastAPI(lifespan=attached)
app.post("/")(transact)
