"""One stage a driver: a connection or session with an open database, and how its users begin a transaction and write a row."""

import json
import os
import sqlite3
import subprocess
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager, contextmanager
from dataclasses import dataclass
from inspect import isawaitable
from typing import Any

import aiomysql
import aiosqlite
import asyncmy
import asyncpg
import mysql.connector.aio
import MySQLdb
import psycopg
import psycopg2
import pymysql.cursors
import sqlalchemy
import sqlmodel
from psycopg.rows import DictRow, dict_row
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

import outboxd_client
from outboxd_client import NewMessage, Published, aio

POSTGRES_URL = os.environ["POSTGRES_URL"]
SQLITE_FILE = os.environ["SQLITE_FILE"]
SQLITE_URL = f"sqlite:{SQLITE_FILE}"
SQLALCHEMY_QUERY = f"postgres@/postgres?host={os.environ['PGHOST']}"
MYSQL_URL = os.environ["MYSQL_URL"]
MYSQL_LOGIN: dict[str, Any] = {"unix_socket": os.environ["MYSQL_SOCKET"], "user": "shop"}
MYSQL_QUERY = f"shop@localhost/shop?unix_socket={os.environ['MYSQL_SOCKET']}"


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True, autoincrement=False)


@dataclass
class Stage:
    database: str
    """As outboxd names it."""
    connection: Any
    """What is passed to `publish`."""
    transaction: Callable[[], AbstractContextManager[Any] | AbstractAsyncContextManager[Any]]
    write: Callable[[int], Any]
    """Writes an order."""
    is_async: bool = False

    @asynccontextmanager
    async def begin(self) -> AsyncIterator[None]:
        transaction = self.transaction()
        if isinstance(transaction, AbstractAsyncContextManager):
            async with transaction:
                yield
        else:
            with transaction:
                yield

    async def write_order(self, order: int) -> None:
        await done(self.write(order))

    async def publish(self, topic: str, payload: object, **options: Any) -> Published:
        if self.is_async:
            return await aio.publish(self.connection, topic, payload, **options)
        return outboxd_client.publish(self.connection, topic, payload, **options)

    async def publish_many(self, messages: list[NewMessage], **options: Any) -> list[Published]:
        if self.is_async:
            return await aio.publish_many(self.connection, messages, **options)
        return outboxd_client.publish_many(self.connection, messages, **options)


async def done(answer: Any) -> Any:
    """The answer of a driver, async or not."""
    return await answer if isawaitable(answer) else answer


def outboxd(stage: Stage, *arguments: str, table: str = "outbox") -> Any:
    """What the program answers."""
    command = [os.environ["OUTBOXD"], *arguments, "--json", "--database", stage.database, "--table", table]
    answer = subprocess.run(command, check=True, capture_output=True, timeout=60, env={})
    return json.loads(answer.stdout)


Driver = Callable[[], AbstractAsyncContextManager[Stage]]
DRIVERS: dict[str, Driver] = {}


def driver(stage: Callable[[], AsyncIterator[Stage]]) -> Driver:
    DRIVERS[stage.__name__] = asynccontextmanager(stage)
    return DRIVERS[stage.__name__]


@driver
async def psycopg_autocommit() -> AsyncIterator[Stage]:
    with psycopg.Connection[DictRow].connect(POSTGRES_URL, autocommit=True, row_factory=dict_row) as connection:
        write = lambda order: connection.execute("insert into orders values (%s)", [order])  # noqa: E731
        yield Stage(POSTGRES_URL, connection, connection.transaction, write)


@driver
async def psycopg_raw_cursor() -> AsyncIterator[Stage]:
    with psycopg.connect(POSTGRES_URL, cursor_factory=psycopg.RawCursor) as connection:
        write = lambda order: connection.execute("insert into orders values ($1)", [order])  # noqa: E731
        yield Stage(POSTGRES_URL, connection, connection.transaction, write)


@driver
async def psycopg_async() -> AsyncIterator[Stage]:
    async with await psycopg.AsyncConnection.connect(POSTGRES_URL) as connection:
        write = lambda order: connection.execute("insert into orders values (%s)", [order])  # noqa: E731
        yield Stage(POSTGRES_URL, connection, connection.transaction, write, is_async=True)


@driver
async def psycopg2_() -> AsyncIterator[Stage]:
    connection = psycopg2.connect(POSTGRES_URL)

    def write(order: int) -> None:
        with connection.cursor() as cursor:
            cursor.execute("insert into orders values (%s)", [order])

    yield Stage(POSTGRES_URL, connection, lambda: connection, write)
    connection.close()


@driver
async def asyncpg_() -> AsyncIterator[Stage]:
    connection = await asyncpg.connect(POSTGRES_URL)
    write = lambda order: connection.execute("insert into orders values ($1)", order)  # noqa: E731
    yield Stage(POSTGRES_URL, connection, connection.transaction, write, is_async=True)
    await connection.close()


@driver
async def asyncpg_from_pool() -> AsyncIterator[Stage]:
    async with asyncpg.create_pool(POSTGRES_URL, min_size=1, max_size=1) as pool, pool.acquire() as connection:
        # Applications that read and write JSON as values.
        await connection.set_type_codec("json", encoder=repr, decoder=repr, schema="pg_catalog")
        write = lambda order: connection.execute("insert into orders values ($1)", order)  # noqa: E731
        yield Stage(POSTGRES_URL, connection, connection.transaction, write, is_async=True)


@driver
async def sqlite3_() -> AsyncIterator[Stage]:
    connection = sqlite3.connect(SQLITE_FILE)
    connection.row_factory = lambda _cursor, row: {"row": row}
    write = lambda order: connection.execute("insert into orders values (?)", [order])  # noqa: E731
    # Its transaction begins with the first write.
    yield Stage(SQLITE_URL, connection, lambda: connection, write)
    connection.close()


@driver
async def sqlite3_by_hand() -> AsyncIterator[Stage]:
    connection = sqlite3.connect(SQLITE_FILE, isolation_level=None)
    connection.text_factory = bytes

    @contextmanager
    def transaction() -> Iterator[None]:
        connection.execute("begin immediate")
        with connection:
            yield

    write = lambda order: connection.execute("insert into orders values (?)", [order])  # noqa: E731
    yield Stage(SQLITE_URL, connection, transaction, write)
    connection.close()


@driver
async def aiosqlite_() -> AsyncIterator[Stage]:
    async with aiosqlite.connect(SQLITE_FILE) as connection:

        @asynccontextmanager
        async def transaction() -> AsyncIterator[None]:
            await connection.execute("begin immediate")
            try:
                yield
            except BaseException:
                await connection.rollback()
                raise
            await connection.commit()

        write = lambda order: connection.execute("insert into orders values (?)", [order])  # noqa: E731
        yield Stage(SQLITE_URL, connection, transaction, write, is_async=True)


def on_mysql(name: str, connect: Callable[..., Any], *, is_async: bool = False, **options: Any) -> None:
    """A connection in autocommit, whose transactions begin by a statement."""

    async def stage() -> AsyncIterator[Stage]:
        connection = await done(connect(**MYSQL_LOGIN, autocommit=True, **options))
        cursor = await done(connection.cursor())
        await done(cursor.execute("use shop"))

        @asynccontextmanager
        async def transaction() -> AsyncIterator[None]:
            await done(cursor.execute("begin"))
            try:
                yield
                await done(connection.commit())
            finally:
                await done(connection.rollback())

        write = lambda order: cursor.execute("insert into orders values (%s)", (order,))  # noqa: E731
        yield Stage(MYSQL_URL, connection, transaction, write, is_async)
        await done(connection.close())

    DRIVERS[f"mysql_{name}"] = asynccontextmanager(stage)


on_mysql(
    "pymysql", pymysql.connect, cursorclass=pymysql.cursors.DictCursor, charset="latin1", sql_mode="NO_BACKSLASH_ESCAPES,ANSI"
)
on_mysql("mysqlclient", MySQLdb.connect, charset="utf8")
on_mysql("connector", mysql.connector.connect, raw=True)
on_mysql("connector_from_pool", mysql.connector.connect, pool_name="shop", use_pure=True)
on_mysql("connector_aio", mysql.connector.aio.connect, is_async=True, ssl_disabled=True)
on_mysql("aiomysql", aiomysql.connect, is_async=True)
on_mysql("asyncmy", asyncmy.connect, is_async=True)


def on_sqlalchemy(name: str, url: str, database: str) -> None:
    """A session and a connection on an engine."""

    async def session() -> AsyncIterator[Stage]:
        engine = sqlalchemy.create_engine(url)
        with Session(engine) as session:
            yield Stage(database, session, session.begin, lambda order: session.add(Order(id=order)))
        engine.dispose()

    async def connection() -> AsyncIterator[Stage]:
        engine = sqlalchemy.create_engine(url)
        with engine.connect() as connection:
            write = lambda order: connection.execute(sqlalchemy.insert(Order), {"id": order})  # noqa: E731
            yield Stage(database, connection, connection.begin, write)
        engine.dispose()

    DRIVERS[f"sqlalchemy_session_{name}"] = asynccontextmanager(session)
    DRIVERS[f"sqlalchemy_connection_{name}"] = asynccontextmanager(connection)


def on_async_sqlalchemy(name: str, url: str, database: str) -> None:
    """The same on an async engine."""

    async def session() -> AsyncIterator[Stage]:
        engine = create_async_engine(url)
        async with AsyncSession(engine) as session:
            yield Stage(database, session, session.begin, lambda order: session.add(Order(id=order)), is_async=True)
        await engine.dispose()

    async def connection() -> AsyncIterator[Stage]:
        engine = create_async_engine(url)
        async with engine.connect() as connection:
            write = lambda order: connection.execute(sqlalchemy.insert(Order), {"id": order})  # noqa: E731
            yield Stage(database, connection, connection.begin, write, is_async=True)
        await engine.dispose()

    DRIVERS[f"sqlalchemy_async_session_{name}"] = asynccontextmanager(session)
    DRIVERS[f"sqlalchemy_async_connection_{name}"] = asynccontextmanager(connection)


on_sqlalchemy("psycopg", f"postgresql+psycopg://{SQLALCHEMY_QUERY}", POSTGRES_URL)
on_sqlalchemy("psycopg2", f"postgresql+psycopg2://{SQLALCHEMY_QUERY}", POSTGRES_URL)
on_sqlalchemy("sqlite", f"sqlite:///{SQLITE_FILE}", SQLITE_URL)
on_sqlalchemy("mysql_pymysql", f"mysql+pymysql://{MYSQL_QUERY}", MYSQL_URL)
on_sqlalchemy("mysql_connector", f"mysql+mysqlconnector://{MYSQL_QUERY}", MYSQL_URL)
on_async_sqlalchemy("mysql_asyncmy", f"mysql+asyncmy://{MYSQL_QUERY}", MYSQL_URL)
on_async_sqlalchemy("asyncpg", f"postgresql+asyncpg://{SQLALCHEMY_QUERY}", POSTGRES_URL)
on_async_sqlalchemy("psycopg", f"postgresql+psycopg://{SQLALCHEMY_QUERY}", POSTGRES_URL)
on_async_sqlalchemy("aiosqlite", f"sqlite+aiosqlite:///{SQLITE_FILE}", SQLITE_URL)


@driver
async def sqlalchemy_scoped_session() -> AsyncIterator[Stage]:
    engine = sqlalchemy.create_engine(f"postgresql+psycopg://{SQLALCHEMY_QUERY}")
    session = scoped_session(sessionmaker(engine))
    yield Stage(POSTGRES_URL, session, session.begin, lambda order: session.add(Order(id=order)))
    session.remove()
    engine.dispose()


@driver
async def sqlmodel_() -> AsyncIterator[Stage]:
    engine = sqlmodel.create_engine(f"postgresql+psycopg://{SQLALCHEMY_QUERY}")
    with sqlmodel.Session(engine) as session:
        yield Stage(POSTGRES_URL, session, session.begin, lambda order: session.add(Order(id=order)))
    engine.dispose()


def django_stage(alias: str, database: str) -> Driver:
    async def stage() -> AsyncIterator[Stage]:
        from django.db import connection, connections, transaction

        chosen = connection if alias == "default" else connections[alias]

        def write(order: int) -> None:
            with chosen.cursor() as cursor:
                cursor.execute("insert into orders values (%s)", [order])

        yield Stage(database, chosen, lambda: transaction.Atomic(alias, savepoint=True, durable=False), write)
        chosen.close()

    return asynccontextmanager(stage)


DRIVERS["django_postgres"] = django_stage("default", POSTGRES_URL)
DRIVERS["django_mysql"] = django_stage("mysql", MYSQL_URL)
DRIVERS["django_sqlite"] = django_stage("lite", SQLITE_URL)
