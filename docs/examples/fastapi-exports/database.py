# SPDX-License-Identifier: Apache-2.0
"""The variables PGHOST, PGDATABASE and so on select the database. Run this file to create the table."""

import asyncio
from datetime import datetime

from sqlalchemy import DateTime, func
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

engine = create_async_engine("postgresql+asyncpg://", pool_pre_ping=True)
Session = async_sessionmaker(engine)


class Base(DeclarativeBase):
    pass


class Export(Base):
    __tablename__ = "exports"

    name: Mapped[str] = mapped_column(primary_key=True)
    state: Mapped[str] = mapped_column(default="pending")
    text: Mapped[str | None]
    created_at: Mapped[datetime] = mapped_column(DateTime(timezone=True), server_default=func.now())


async def create_tables() -> None:
    async with engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
    await engine.dispose()


if __name__ == "__main__":
    asyncio.run(create_tables())
