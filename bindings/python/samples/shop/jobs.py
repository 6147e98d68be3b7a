"""Bills the orders in the background. Every process runs one worker."""

import asyncio
import logging
from datetime import UTC, datetime, timedelta
from functools import partial
from uuid import UUID

import quorate
from quorate import aio

from .models import Job, Order

ATTEMPTS = 5
#: A job that is not finished by then is due again. The time doubles with each attempt.
FIRST_RETRY = timedelta(seconds=5)
IDLE_SECONDS = 0.5

log = logging.getLogger(__name__)


async def bill(order: UUID) -> None:
    """Stands for the payment provider. It may be called twice, so pass it the order's id."""
    log.info("billed %s", order)


async def claim(tx: quorate.Transaction) -> UUID | None:
    """Of two workers that take the same job, one conflicts and takes the next."""
    now = datetime.now(UTC)
    for job in tx.table(Job.by_due)[:now]:
        if job.attempts < ATTEMPTS:
            job.due = now + FIRST_RETRY * 2**job.attempts
            job.attempts += 1
            return job.order
        tx.table(Order.by_id)[job.order].state = "failed"
        tx.table(Job).delete(job)
    return None


async def finish(order: UUID, tx: quorate.Transaction) -> None:
    if job := tx.table(Job.by_order).get(order):
        tx.table(Order.by_id)[order].state = "billed"
        tx.table(Job).delete(job)


async def work(db: aio.Database) -> None:
    while True:
        try:
            if order := await db.run(claim):
                await bill(order)
                await db.run(partial(finish, order))
                continue
        except Exception:
            log.exception("a job has failed, and will be due again")
        await asyncio.sleep(IDLE_SECONDS)
