"""What is refused, each by one line that says what to do."""

import asyncio
import gc
import os
import sqlite3
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, closing, contextmanager
from decimal import Decimal
from typing import Any
from uuid import uuid4

import aiomysql
import asyncmy
import asyncpg
import mysql.connector.pooling
import psycopg
import psycopg2.pool
import psycopg_pool
import pytest
import sqlalchemy
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, sessionmaker
from stages import DRIVERS, MYSQL_LOGIN, MYSQL_QUERY, POSTGRES_URL, SQLALCHEMY_QUERY, SQLITE_FILE, TESTED_DRIVERS

from outboxd_client import Invalid, aio, publish

ENGINE = sqlalchemy.create_engine(f"postgresql+psycopg://{SQLALCHEMY_QUERY}")
ASYNC_ENGINE = create_async_engine(f"postgresql+asyncpg://{SQLALCHEMY_QUERY}")


@pytest.mark.parametrize("driver", TESTED_DRIVERS)
def test_the_function_for_the_other_kind_of_connection_is_refused(driver: str) -> None:
    async def on_stage() -> None:
        async with DRIVERS[driver].open() as stage, stage.begin():
            if stage.is_async:
                with pytest.raises(Invalid, match="is async: import publish and publish_many from outboxd_client.aio"):
                    publish(stage.connection, "orders.created", 1)
            else:
                with pytest.raises(Invalid, match="is not async: pass the async connection or session"):
                    await aio.publish(stage.connection, "orders.created", 1)

    asyncio.run(on_stage())


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"tenant": 42}, "a tenant requires an outbox on Citus"),
        ({"tenant": 4.2}, "the tenant is of type float"),
        ({"tenant": 42, "id": uuid4()}, "a tenant cannot be combined with an id"),
    ],
)
def test_a_tenant_that_cannot_work_is_refused(options: dict[str, Any], expected: str) -> None:
    with closing(sqlite3.connect(":memory:")) as connection, pytest.raises(Invalid, match=expected):
        connection.execute("begin")
        publish(connection, "orders.created", 1, **options)


@contextmanager
def psycopg2_pool() -> Iterator[psycopg2.pool.SimpleConnectionPool]:
    pool = psycopg2.pool.SimpleConnectionPool(0, 1, POSTGRES_URL)
    yield pool
    pool.closeall()


@contextmanager
def cursor_of_sqlite3() -> Iterator[sqlite3.Cursor]:
    connection = sqlite3.connect(SQLITE_FILE)
    yield connection.cursor()
    connection.close()


@contextmanager
def cursor_of_psycopg() -> Iterator[psycopg.Cursor[Any]]:
    with psycopg.connect(POSTGRES_URL) as connection, connection.cursor() as cursor:
        yield cursor


@pytest.mark.parametrize(
    ("make", "advice"),
    [
        (lambda: psycopg_pool.ConnectionPool(POSTGRES_URL, open=True), "is a pool, which has many connections: take one"),
        (psycopg2_pool, "is a pool, which has many connections: take one"),
        (lambda: given(mysql.connector.pooling.MySQLConnectionPool(pool_name="empty")), "is a pool"),
        (cursor_of_psycopg, "is a cursor: pass its connection"),
        (cursor_of_sqlite3, "is a cursor: pass its connection"),
        (lambda: given(ENGINE), "is an engine, which has no transaction: pass the session or connection"),
        (lambda: given(sessionmaker(ENGINE)), "is a session factory: pass the session"),
        (lambda: given(POSTGRES_URL), "builtins.str is not a connection or session of aiomysql, aiosqlite, asyncmy, "),
    ],
)
def test_what_has_no_transaction_is_refused(make: Callable[[], Any], advice: str) -> None:
    with make() as value, pytest.raises(Invalid, match=advice):
        publish(value, "orders.created", 1)


@pytest.mark.parametrize(
    ("make", "advice"),
    [
        (lambda: asyncpg.create_pool(POSTGRES_URL, min_size=0), "is a pool, which has many connections: take one"),
        (lambda: psycopg_pool.AsyncConnectionPool(POSTGRES_URL, open=False), "is a pool, which has many connections: take one"),
        (lambda: aiomysql.create_pool(**MYSQL_LOGIN), "is a pool"),
        (lambda: asyncmy.create_pool(**MYSQL_LOGIN), "is a pool"),
        (lambda: given_async(ASYNC_ENGINE), "is an engine, which has no transaction: pass the session or connection"),
        (lambda: given_async(async_sessionmaker(ASYNC_ENGINE)), "is a session factory: pass the session"),
        (lambda: given_async(None), "NoneType is not a connection or session of"),
    ],
)
def test_what_has_no_transaction_is_refused_by_aio(make: Callable[[], Any], advice: str) -> None:
    async def refused() -> None:
        async with make() as value:
            with pytest.raises(Invalid, match=advice):
                await aio.publish(value, "orders.created", 1)

    asyncio.run(refused())


@contextmanager
def given(value: object) -> Iterator[object]:
    yield value


@asynccontextmanager
async def given_async(value: object) -> AsyncIterator[object]:
    yield value


@pytest.mark.parametrize(
    "url",
    [f"postgresql+{name}://{SQLALCHEMY_QUERY}" for name in ("psycopg", "psycopg2")]
    + [f"mysql+{name}://{MYSQL_QUERY}" for name in ("pymysql", "mysqldb", "mysqlconnector")]
    + [f"sqlite:///{SQLITE_FILE}"],
)
def test_an_engine_in_autocommit_is_refused(url: str) -> None:
    engine = sqlalchemy.create_engine(url, isolation_level="AUTOCOMMIT")
    with Session(engine) as session, session.begin(), pytest.raises(Invalid, match="the connection is in autocommit: "):
        publish(session, "orders.created", 1)


@pytest.mark.parametrize(
    "url",
    [f"postgresql+{name}://{SQLALCHEMY_QUERY}" for name in ("psycopg", "asyncpg")]
    + [f"mysql+{name}://{MYSQL_QUERY}" for name in ("aiomysql", "asyncmy")]
    + [f"sqlite+aiosqlite:///{SQLITE_FILE}"],
)
def test_an_async_engine_in_autocommit_is_refused(url: str) -> None:
    async def refused() -> None:
        engine = create_async_engine(url, isolation_level="AUTOCOMMIT")
        async with AsyncSession(engine) as session, session.begin():
            with pytest.raises(Invalid, match="the connection is in autocommit: "):
                await aio.publish(session, "orders.created", 1)
        await engine.dispose()

    asyncio.run(refused())


# SQLAlchemy had begun to connect.
@pytest.mark.filterwarnings("ignore:coroutine 'connect' was never awaited")
def test_the_session_inside_an_async_session_is_refused() -> None:
    async def refused() -> None:
        async with AsyncSession(ASYNC_ENGINE) as session, session.begin():
            with pytest.raises(Invalid, match="the session is that of an AsyncSession: pass the AsyncSession"):
                publish(session.sync_session, "orders.created", 1)

    asyncio.run(refused())
    gc.collect()


class Odd:
    pass


DEEP: list[object] = []
for _ in range(100_000):
    DEEP = [DEEP]


@pytest.mark.parametrize(
    ("arguments", "line"),
    [
        ({"topic": ""}, "the topic is empty"),
        ({"topic": "a\0"}, r'the topic "a\u0000" contains a NUL'),
        ({"topic": 7}, "the topic is of type int; pass a str"),
        ({"topic": "a\ud800"}, r'the topic "a\ud800" contains half a character (a lone surrogate)'),
        ({"key": "\0"}, r'the key "\u0000" contains a NUL'),
        ({"key": 7}, "the key is of type int; pass a str"),
        ({"dedup_key": "\0"}, r'the dedup key "\u0000" contains a NUL'),
        ({"headers": {"tries": 3}}, 'the header "tries" is of type int; pass a str'),
        ({"headers": {3: "tries"}}, "the name of a header is of type int; pass a str"),
        ({"headers": {"h": "\0"}}, 'the header "h" contains a NUL'),
        ({"headers": ["h"]}, "the headers are of type list; pass a dict of texts"),
        ({"payload": Odd()}, "the payload is not JSON: Object of type Odd is not JSON serializable"),
        ({"payload": {"tags": {"a"}}}, "the payload is not JSON: Object of type set is not JSON serializable; convert it"),
        ({"payload": [b"{}"]}, "the payload is not JSON: Object of type bytes is not JSON serializable"),
        ({"payload": Decimal("NaN")}, "the payload is not JSON: the decimal NaN is not a finite number"),
        ({"payload": {(1, 2): 3}}, "the payload is not JSON: a dict has a key of type tuple; use a str"),
        ({"payload": {Decimal(1): 1, "1": 2}}, 'two keys of a dict in the payload both become "1" in JSON'),
        ({"payload": Odd(), "default": lambda same: same}, "the payload is not JSON that can be read: it is nested too deeply"),
        ({"payload": float("nan")}, "the payload is not JSON: Out of range float values are not JSON compliant"),
        (
            {"payload": b"{"},
            "the payload is not JSON: Expecting property name enclosed in double quotes",
        ),
        ({"payload": b"NaN"}, "the payload is not JSON: NaN is not a valid JSON number"),
        (
            {"payload": b"\xff"},
            "the payload is not JSON: 'utf-8' codec can't decode byte 0xff in position 0: invalid start byte; "
            "to publish bytes, pass content_type",
        ),
        ({"payload": [{"a": {1: "x", "1": "y"}}]}, 'two keys of a dict in the payload both become "1" in JSON; rename one'),
        ({"payload": {None: 1, "null": 2}}, 'two keys of a dict in the payload both become "null" in JSON'),
        ({"payload": DEEP}, "the payload is not JSON that can be read: it is nested too deeply"),
        (
            {"payload": "ä" * 7, "payload_max": 15},
            "the payload has 16 bytes, more than the 15 that are allowed; store the data elsewhere and publish a reference to it",
        ),
        ({"delay": 5}, "delay is of type int; pass a timedelta, as in delay=timedelta(seconds=5)"),
        ({"id": "7"}, "the id is of type str; pass a uuid.UUID"),
        (
            {"table": "outbox; drop table orders"},
            'table "outbox; drop table orders" is not a valid name: write table or schema.table, and put a part with '
            'other characters than letters, digits, "_", "$" and "-" in double quotes',
        ),
        ({"table": "x" * 64}, f'table "{"x" * 64}": a name has at most 63 bytes'),
    ],
)
def test_what_no_relay_could_deliver_is_refused(arguments: dict[str, Any], line: str) -> None:
    connection = sqlite3.connect(os.environ["SQLITE_FILE"], isolation_level=None)
    connection.execute("begin")
    with pytest.raises(Invalid) as refusal:
        publish(connection, **({"topic": "orders.created", "payload": 1} | arguments))
    connection.close()

    # What follows is said by Python, and differs between its versions.
    assert str(refusal.value).startswith(line)
