"""One stage per driver: an open connection or session, and how its users begin a transaction and run a statement."""

import json
import os
import sqlite3
import subprocess
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager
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
import sqlmodel.ext.asyncio.session
from psycopg.rows import DictRow, dict_row
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, async_sessionmaker, create_async_engine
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


class ConformanceOrder(Base):
    __tablename__ = "conformance_orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    topic: Mapped[str]
    n: Mapped[int]


Begin = Callable[[], AbstractContextManager[Any] | AbstractAsyncContextManager[Any]]


@dataclass
class Stage:
    database: str
    """The URL that outboxd takes."""
    connection: Any
    """What is passed to `publish`."""
    transaction: Begin
    execute: Callable[[str], Any]
    """Runs a statement without flushing, and returns its rows."""
    nested: Begin | None = None
    is_async: bool = False

    @asynccontextmanager
    async def begin(self, *, nested: bool = False) -> AsyncIterator[None]:
        begin = self.nested if nested else self.transaction
        assert begin is not None
        transaction = begin()
        if isinstance(transaction, AbstractAsyncContextManager):
            async with transaction:
                yield
        else:
            with transaction:
                yield

    async def value(self, sql: str) -> Any:
        """Runs a statement, and returns the first value of its result, if any."""
        for row in await done(self.execute(sql)):
            return next(iter(row.values() if isinstance(row, Mapping) else row))

    async def write_order(self, order: int) -> None:
        await self.value(f"insert into orders values ({order})")

    async def publish(self, topic: str, payload: object, **options: Any) -> Published:
        if self.is_async:
            return await aio.publish(self.connection, topic, payload, **options)
        return outboxd_client.publish(self.connection, topic, payload, **options)

    async def call(self, function: str, *arguments: object, **options: Any) -> Any:
        """Calls a function of the package on the connection."""
        return await done(getattr(aio if self.is_async else outboxd_client, function)(self.connection, *arguments, **options))

    async def publish_many(self, messages: list[NewMessage], **options: Any) -> list[Published]:
        if self.is_async:
            return await aio.publish_many(self.connection, messages, **options)
        return outboxd_client.publish_many(self.connection, messages, **options)


async def done(result: Any) -> Any:
    """The result of a driver's call, async or not."""
    return await result if isawaitable(result) else result


def outboxd(stage: Stage, *arguments: str, table: str = "outbox") -> Any:
    """The JSON output of a command."""
    command = [os.environ["OUTBOXD"], *arguments, "--json", "--database", stage.database, "--table", table]
    return json.loads(subprocess.run(command, check=True, capture_output=True, timeout=60, env={}).stdout)


@dataclass
class Driver:
    database: str
    """The database as the conformance suite names it."""
    open: Callable[[], AbstractAsyncContextManager[Stage]]
    lacks: dict[str, str]
    """The features of the conformance suite that the driver does not have, each with the reason."""


DRIVERS: dict[str, Driver] = {}
URLS = {"postgres": POSTGRES_URL, "mysql": MYSQL_URL, "sqlite": SQLITE_URL}

BLOCKING = {"concurrency": "A call blocks until it is done."}
ONE_AT_A_TIME = {"concurrency": "The driver rejects a statement while another one is in flight."}
NO_UNIT_OF_WORK = {"pending_writes": "Every write is sent at once."}
NO_NESTING = {"nesting": "The driver has no API for nested transactions."}
FIRST_WRITE_BEGINS = {"eager_begin": "The transaction begins with its first statement."}
AUTOCOMMIT_OFF = {"explicit_begin": "With autocommit off, the next statement begins a new transaction."}
ALWAYS_IN_TRANSACTION = AUTOCOMMIT_OFF | dict.fromkeys(
    ("outside", "use_after_end"), "With autocommit off, a MySQL connection is always in a transaction."
)

Open = Callable[[], AsyncIterator[Stage]]


def driver(database: str, lacks: dict[str, str], name: str | None = None) -> Callable[[Open], Open]:
    def register(stage: Open) -> Open:
        DRIVERS[name or stage.__name__] = Driver(database, asynccontextmanager(stage), lacks)
        return stage

    return register


def by_cursor(connection: Any) -> Callable[[str], Any]:
    """Runs statements through the DB-API, async or not."""

    async def execute(sql: str) -> Any:
        cursor = await done(connection.cursor())
        try:
            await done(cursor.execute(sql))
            return await done(cursor.fetchall()) if cursor.description else []
        finally:
            await done(cursor.close())

    return execute


def by_statement(connection: Any, begin: str | None) -> Begin:
    """A transaction that begins with a statement, or by itself, and ends with the connection's `commit` or `rollback`."""

    @asynccontextmanager
    async def transaction() -> AsyncIterator[None]:
        if begin:
            await by_cursor(connection)(begin)
        try:
            yield
        except BaseException:
            await done(connection.rollback())
            raise
        await done(connection.commit())

    return transaction


@driver("postgres", BLOCKING | NO_UNIT_OF_WORK)
async def psycopg_autocommit() -> AsyncIterator[Stage]:
    with psycopg.Connection[DictRow].connect(POSTGRES_URL, autocommit=True, row_factory=dict_row) as connection:
        yield Stage(POSTGRES_URL, connection, connection.transaction, by_cursor(connection), connection.transaction)


@driver("postgres", BLOCKING | NO_UNIT_OF_WORK)
async def psycopg_raw_cursor() -> AsyncIterator[Stage]:
    with psycopg.connect(POSTGRES_URL, cursor_factory=psycopg.RawCursor) as connection:
        yield Stage(POSTGRES_URL, connection, connection.transaction, by_cursor(connection), connection.transaction)


def on_psycopg_async(name: str, *, autocommit: bool) -> None:
    @driver("postgres", NO_UNIT_OF_WORK, name)
    async def _() -> AsyncIterator[Stage]:
        async with await psycopg.AsyncConnection.connect(POSTGRES_URL, autocommit=autocommit) as connection:
            begin = connection.transaction
            yield Stage(POSTGRES_URL, connection, begin, by_cursor(connection), begin, is_async=True)


on_psycopg_async("psycopg_async", autocommit=False)
on_psycopg_async("psycopg_async_autocommit", autocommit=True)


@driver("postgres", BLOCKING | NO_UNIT_OF_WORK | NO_NESTING | FIRST_WRITE_BEGINS)
async def psycopg2_() -> AsyncIterator[Stage]:
    connection = psycopg2.connect(POSTGRES_URL)
    yield Stage(POSTGRES_URL, connection, lambda: connection, by_cursor(connection))
    connection.close()


@driver("postgres", ONE_AT_A_TIME | NO_UNIT_OF_WORK)
async def asyncpg_() -> AsyncIterator[Stage]:
    connection = await asyncpg.connect(POSTGRES_URL)
    yield Stage(POSTGRES_URL, connection, connection.transaction, connection.fetch, connection.transaction, is_async=True)
    await connection.close()


@driver("postgres", ONE_AT_A_TIME | NO_UNIT_OF_WORK)
async def asyncpg_from_pool() -> AsyncIterator[Stage]:
    async with asyncpg.create_pool(POSTGRES_URL, min_size=1, max_size=1) as pool, pool.acquire() as connection:
        # Some applications read and write JSON as values.
        await connection.set_type_codec("json", encoder=repr, decoder=repr, schema="pg_catalog")
        yield Stage(POSTGRES_URL, connection, connection.transaction, connection.fetch, connection.transaction, is_async=True)


@driver("sqlite", BLOCKING | NO_UNIT_OF_WORK | NO_NESTING | FIRST_WRITE_BEGINS)
async def sqlite3_() -> AsyncIterator[Stage]:
    connection = sqlite3.connect(SQLITE_FILE)
    connection.row_factory = lambda _cursor, row: {"first": row[0]}
    yield Stage(SQLITE_URL, connection, lambda: connection, by_cursor(connection))
    connection.close()


@driver("sqlite", BLOCKING | NO_UNIT_OF_WORK | NO_NESTING)
async def sqlite3_by_hand() -> AsyncIterator[Stage]:
    connection = sqlite3.connect(SQLITE_FILE, isolation_level=None)
    connection.text_factory = bytes
    yield Stage(SQLITE_URL, connection, by_statement(connection, "begin immediate"), by_cursor(connection))
    connection.close()


@driver("sqlite", NO_UNIT_OF_WORK | NO_NESTING)
async def aiosqlite_() -> AsyncIterator[Stage]:
    async with aiosqlite.connect(SQLITE_FILE) as connection:
        yield Stage(SQLITE_URL, connection, by_statement(connection, "begin immediate"), by_cursor(connection), is_async=True)


def on_mysql(name: str, connect: Callable[..., Any], *, is_async: bool = False, **options: Any) -> None:
    """One connection in autocommit, whose transactions begin with a statement, and one with autocommit off."""

    def register(name: str, lacks: dict[str, str], *, autocommit: bool) -> None:
        @driver("mysql", lacks | (ONE_AT_A_TIME if is_async else BLOCKING) | NO_UNIT_OF_WORK | NO_NESTING, name)
        async def _() -> AsyncIterator[Stage]:
            pool = {"pool_name": name} if "pool_size" in options else {}
            connection = await done(connect(**MYSQL_LOGIN, autocommit=autocommit, **options, **pool))
            execute = by_cursor(connection)
            await execute("use shop")
            yield Stage(MYSQL_URL, connection, by_statement(connection, "begin" if autocommit else None), execute, None, is_async)
            await done(connection.close())

    register(f"mysql_{name}", {}, autocommit=True)
    register(f"mysql_{name}_no_autocommit", ALWAYS_IN_TRANSACTION, autocommit=False)


on_mysql(
    "pymysql", pymysql.connect, cursorclass=pymysql.cursors.DictCursor, charset="latin1", sql_mode="NO_BACKSLASH_ESCAPES,ANSI"
)
on_mysql("mysqlclient", MySQLdb.connect, charset="utf8")
on_mysql("connector", mysql.connector.connect, raw=True)
on_mysql("connector_from_pool", mysql.connector.connect, pool_size=1, use_pure=True)
on_mysql("connector_aio", mysql.connector.aio.connect, is_async=True, ssl_disabled=True)
on_mysql("aiomysql", aiomysql.connect, is_async=True)
on_mysql("asyncmy", asyncmy.connect, is_async=True)


def on_sqlalchemy(name: str, url: str, database: str, make: Callable[[Any], Any]) -> None:
    """A session or connection that `make` creates from an engine."""
    is_async = "_async_" in name
    lacks = AUTOCOMMIT_OFF | (NO_UNIT_OF_WORK if "connection" in name else {})
    lacks |= BLOCKING if not is_async else ONE_AT_A_TIME if database == "mysql" else {}

    @driver(database, lacks, name)
    async def _() -> AsyncIterator[Stage]:
        engine = (create_async_engine if is_async else sqlalchemy.create_engine)(url)
        target = await done(make(engine))

        async def execute(sql: str) -> Any:
            connection = target if "connection" in name else await done(target.connection())
            result = await done(connection.exec_driver_sql(sql))
            return result.all() if result.returns_rows else []

        yield Stage(URLS[database], target, target.begin, execute, target.begin_nested, is_async)
        await done(target.close())
        await done(engine.dispose())


ENGINES = {
    "psycopg": (f"postgresql+psycopg://{SQLALCHEMY_QUERY}", "postgres"),
    "psycopg2": (f"postgresql+psycopg2://{SQLALCHEMY_QUERY}", "postgres"),
    "sqlite": (f"sqlite:///{SQLITE_FILE}", "sqlite"),
    **{f"mysql_{name}": (f"mysql+{name}://{MYSQL_QUERY}", "mysql") for name in ("pymysql", "mysqldb", "mysqlconnector")},
}
ASYNC_ENGINES = {
    "psycopg": ENGINES["psycopg"],
    "asyncpg": (f"postgresql+asyncpg://{SQLALCHEMY_QUERY}", "postgres"),
    "aiosqlite": (f"sqlite+aiosqlite:///{SQLITE_FILE}", "sqlite"),
    **{f"mysql_{name}": (f"mysql+{name}://{MYSQL_QUERY}", "mysql") for name in ("aiomysql", "asyncmy")},
}
for name, engine in ENGINES.items():
    on_sqlalchemy(f"sqlalchemy_session_{name}", *engine, Session)
    on_sqlalchemy(f"sqlalchemy_connection_{name}", *engine, lambda engine: engine.connect())
for name, engine in ASYNC_ENGINES.items():
    on_sqlalchemy(f"sqlalchemy_async_session_{name}", *engine, AsyncSession)
    on_sqlalchemy(f"sqlalchemy_async_connection_{name}", *engine, lambda engine: engine.connect())
on_sqlalchemy("sqlalchemy_scoped_session", *ENGINES["psycopg"], lambda engine: scoped_session(sessionmaker(engine)))
on_sqlalchemy(
    "sqlalchemy_async_scoped_session",
    *ASYNC_ENGINES["asyncpg"],
    lambda engine: async_scoped_session(async_sessionmaker(engine), scopefunc=lambda: "request"),
)
on_sqlalchemy("sqlmodel_session", *ENGINES["psycopg"], sqlmodel.Session)
on_sqlalchemy("sqlmodel_async_session", *ASYNC_ENGINES["asyncpg"], sqlmodel.ext.asyncio.session.AsyncSession)


def on_django(alias: str, database: str, lacks: dict[str, str]) -> None:
    @driver(database, lacks | BLOCKING | NO_UNIT_OF_WORK, f"django_{database}")
    async def _() -> AsyncIterator[Stage]:
        from django.db import connection, connections, transaction

        def atomic() -> transaction.Atomic:
            return transaction.Atomic(alias, savepoint=True, durable=False)

        chosen = connection if alias == "default" else connections[alias]
        yield Stage(URLS[database], chosen, atomic, by_cursor(chosen), atomic)
        chosen.close()


on_django("default", "postgres", AUTOCOMMIT_OFF)
on_django("mysql", "mysql", AUTOCOMMIT_OFF)
on_django("lite", "sqlite", {})

# Each library once, and each database several times.
SAMPLE = [
    "psycopg_autocommit",
    "psycopg_async",
    "psycopg2_",
    "asyncpg_",
    "sqlite3_",
    "aiosqlite_",
    "mysql_pymysql",
    "mysql_mysqlclient_no_autocommit",
    "mysql_connector",
    "mysql_aiomysql",
    "mysql_asyncmy",
    "sqlalchemy_session_psycopg",
    "sqlalchemy_connection_sqlite",
    "sqlalchemy_async_session_mysql_aiomysql",
    "sqlmodel_async_session",
    "django_postgres",
]
# The drivers on which a test is repeated.
TESTED_DRIVERS = {name: DRIVERS[name] for name in SAMPLE} if os.environ.get("OUTBOXD_TEST_SAMPLE_DRIVERS") else DRIVERS
