from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from uuid import UUID

from fastapi import FastAPI, HTTPException
from queen_jobs import NoResultError, seal_flow
from sqlalchemy import select

from .database import Customer, Session, engine
from .jobs import GiftSummary, SignUp, give, summarize_gifts, welcome


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    yield
    await engine.dispose()


app = FastAPI(lifespan=lifespan)


@app.post("/customers", status_code=201)
async def sign_up(form: SignUp) -> UUID:
    # The customer and the job are stored together, or not at all.
    async with Session.begin() as session:
        customer = Customer(email=form.email)
        session.add(customer)
        await session.flush()
        await welcome.enqueue(session, customer.id, form)
    return customer.id


@app.post("/gifts", status_code=202)
async def give_to_all(cents: int) -> UUID:
    # A flow: `summarize_gifts` runs once, when all gifts have ended.
    async with Session.begin() as session:
        flow_id = await summarize_gifts.with_flow_options(stop_on_failure=False).open_flow(session, cents)
        gifts = [{"customer_id": one, "cents": cents} for one in await session.scalars(select(Customer.id))]
        await give.with_options(flow=flow_id).enqueue_many(session, gifts)
        await seal_flow(session, flow_id)
    return flow_id


@app.get("/gifts/{flow_id}")
async def wait_for_gifts(flow_id: UUID) -> GiftSummary:
    async with Session() as session:
        try:
            return (await summarize_gifts.wait(session, flow_id)).value
        except TimeoutError:
            raise HTTPException(503, "the gifts are still on their way; ask again") from None
        except NoResultError:
            raise HTTPException(404, "there is no such summary") from None
