from uuid import UUID

from app.database import Customer, Session, engine
from app.main import app
from httpx import ASGITransport, AsyncClient
from queen_jobs.testing import capture


async def test_a_new_customer_gets_credit() -> None:
    async with AsyncClient(transport=ASGITransport(app), base_url="http://test") as client:
        with capture() as jobs:
            response = await client.post("/customers", json={"email": "grace@example.com", "name": "Grace"})
            assert await jobs.arun() == 1
    async with Session() as session:
        assert (await session.get_one(Customer, UUID(response.json()))).credit == 500
    await engine.dispose()
