import os
from uuid import UUID, uuid4

from sqlalchemy import make_url
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

url = make_url(os.environ["DATABASE_URL"])
# asyncpg has no keepalives, so only these timeouts end the wait for a server that has vanished.
timeouts = {"timeout": 10, "command_timeout": 60}
# The pool is larger than the worker's concurrency of 16.
engine = create_async_engine(
    url.set(drivername="postgresql+asyncpg"), max_overflow=15, pool_pre_ping=True, connect_args=timeouts
)
Session = async_sessionmaker(engine, expire_on_commit=False)


class Base(DeclarativeBase):
    pass


class Customer(Base):
    __tablename__ = "customer"

    id: Mapped[UUID] = mapped_column(primary_key=True, default=uuid4)
    email: Mapped[str]
    credit: Mapped[int] = mapped_column(default=0)
