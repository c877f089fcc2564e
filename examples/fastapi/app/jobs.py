from uuid import UUID

from pydantic import BaseModel
from queen_jobs import FlowCounts, current_job, job, once
from sqlalchemy import func, select
from sqlalchemy.ext.asyncio import AsyncSession

from .database import Customer, Session


class SignUp(BaseModel):
    email: str
    name: str


@job("welcomes")
@once(Session)
async def welcome(tx: AsyncSession, customer_id: UUID, form: SignUp) -> None:
    # The credit and the job's completion are committed together, so no customer gets it twice.
    customer = await tx.get_one(Customer, customer_id, with_for_update=True)
    customer.credit += 500
    print(f"Welcome, {form.name}!", flush=True)


@job("reports", cron="0 6 * * * Europe/Berlin")
async def count_customers() -> None:
    async with Session() as session:
        print(f"Customers: {await session.scalar(select(func.count(Customer.id)))}", flush=True)


class GiftSummary(BaseModel):
    customers: int
    cents: int


@job("gifts")
@once(Session)
async def give(tx: AsyncSession, customer_id: UUID, cents: int) -> None:
    customer = await tx.get_one(Customer, customer_id, with_for_update=True)
    customer.credit += cents


@job("reports", keep_result=True)
async def summarize_gifts(cents: int) -> GiftSummary:
    counts = current_job().flow_counts or FlowCounts()
    return GiftSummary(customers=counts.completed, cents=counts.completed * cents)
