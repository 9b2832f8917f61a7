"""A function for each driver: it makes sure that a transaction is open, and runs the statements on the caller's connection.

The class of that connection tells the driver, so no driver is imported that the caller does not use.
"""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from inspect import isawaitable
from typing import TYPE_CHECKING, Any

from . import mysql
from .errors import Invalid
from .flow import Flow, Plan, Published, Rows, run, run_async
from .statements import COLON, DOLLAR, PERCENT, PERCENT_UNESCAPED, QUESTION_MARK

if TYPE_CHECKING:
    import sqlite3

    import aiosqlite
    import asyncpg
    import psycopg
    import psycopg2.extensions
    import sqlalchemy
    import sqlalchemy.ext.asyncio
    import sqlalchemy.orm
    from django.db.backends.base.base import BaseDatabaseWrapper

# PQTRANS_IDLE of libpq: connected, and in no transaction.
_IDLE = 0

_AUTOCOMMIT = "the connection is in autocommit: take one from an engine without isolation_level=AUTOCOMMIT"


def _psycopg(connection: "psycopg.Connection[Any]", plan: Plan) -> list[Published]:
    import psycopg
    from psycopg.rows import tuple_row

    if connection.info.transaction_status == _IDLE:
        raise _no_transaction('inside "with connection.transaction():"')

    # connection.cursor() would have the class and the rows that the caller chose.
    with psycopg.Cursor(connection, row_factory=tuple_row) as cursor:
        return run(plan.flow("postgresql", PERCENT), lambda sql, values: cursor.execute(sql.encode(), values).fetchall())


async def _psycopg_async(connection: "psycopg.AsyncConnection[Any]", plan: Plan) -> list[Published]:
    import psycopg
    from psycopg.rows import tuple_row

    if connection.info.transaction_status == _IDLE:
        raise _no_transaction('inside "async with connection.transaction():"')

    async with psycopg.AsyncCursor(connection, row_factory=tuple_row) as cursor:

        async def execute(sql: str, values: tuple[str, ...]) -> Rows:
            await cursor.execute(sql.encode(), values)
            return await cursor.fetchall()

        return await run_async(plan.flow("postgresql", PERCENT), execute)


def _psycopg2(connection: "psycopg2.extensions.connection", plan: Plan) -> list[Published]:
    import psycopg2.extensions

    if connection.info.transaction_status == _IDLE:
        raise _no_transaction('inside "with connection:", in this order')

    with connection.cursor(cursor_factory=psycopg2.extensions.cursor) as cursor:

        def execute(sql: str, values: tuple[str, ...]) -> Rows:
            cursor.execute(sql, values)
            return cursor.fetchall()

        return run(plan.flow("postgresql", PERCENT), execute)


def _sqlite3(connection: "sqlite3.Connection", plan: Plan) -> list[Published]:
    import sqlite3

    if not connection.in_transaction:
        raise _no_transaction('after connection.execute("begin immediate")')

    cursor = sqlite3.Cursor(connection)
    cursor.row_factory = None
    return run(plan.flow("sqlite", QUESTION_MARK), lambda sql, values: cursor.execute(sql, values).fetchall())


async def _aiosqlite(connection: "aiosqlite.Connection", plan: Plan) -> list[Published]:
    if not connection.in_transaction:
        raise _no_transaction('after await connection.execute("begin immediate")')

    async def execute(sql: str, values: tuple[str, ...]) -> Rows:
        async with connection.execute(sql, values) as cursor:
            cursor.row_factory = None
            return [tuple(row) for row in await cursor.fetchall()]

    return await run_async(plan.flow("sqlite", QUESTION_MARK), execute)


async def _asyncpg(connection: "asyncpg.Connection", plan: Plan) -> list[Published]:
    if not connection.is_in_transaction():
        raise _no_transaction('inside "async with connection.transaction():"')

    return await run_async(plan.flow("postgresql", DOLLAR), lambda sql, values: connection.fetch(sql, *values))


def _mysql(connection: Any, plan: Plan) -> list[Published]:
    with connection.cursor() as cursor:

        def execute(sql: str, values: tuple[str, ...]) -> Rows:
            cursor.execute(sql, values)
            return _as_tuples(cursor.fetchall()) if cursor.description else []

        return run(_mysql_flow(connection, plan, "after"), execute)


async def _mysql_async(connection: Any, plan: Plan) -> list[Published]:
    opened = connection.cursor()
    async with await opened if isawaitable(opened) else opened as cursor:

        async def execute(sql: str, values: tuple[str, ...]) -> Rows:
            await cursor.execute(sql, values)
            return _as_tuples(await cursor.fetchall()) if cursor.description else []

        return await run_async(_mysql_flow(connection, plan, "after await"), execute)


def _mysql_flow(connection: Any, plan: Plan, after: str) -> Flow:
    """mysql-connector has its own words; the other drivers share those of mysqlclient."""
    placeholders, begin = (
        (PERCENT_UNESCAPED, "start_transaction") if hasattr(connection, "start_transaction") else (PERCENT, "begin")
    )
    return mysql.flow(
        plan, placeholders, _no_transaction(f"{after} connection.{begin}()") if _may_autocommit(connection) else None
    )


def _may_autocommit(connection: Any) -> bool:
    """False if a driver of MySQL knows, without a statement, that autocommit is off."""
    return hasattr(connection, "start_transaction") or not hasattr(connection, "get_autocommit") or connection.get_autocommit()


def _as_tuples(rows: Sequence[Any]) -> Rows:
    return [tuple(row.values() if isinstance(row, Mapping) else row) for row in rows]


def _session(session: "sqlalchemy.orm.Session", plan: Plan) -> list[Published]:
    import sqlalchemy.exc

    if not session.in_transaction():
        raise _no_transaction('inside "with session.begin():"')
    try:
        connection = session.connection()
    except sqlalchemy.exc.MissingGreenlet as error:
        raise Invalid("the session is that of an AsyncSession: pass the AsyncSession to outboxd_client.aio's publish") from error
    return _connection(connection, plan)


def _connection(connection: "sqlalchemy.Connection", plan: Plan) -> list[Published]:
    import sqlalchemy

    if not connection.in_transaction():
        raise _no_transaction('inside "with connection.begin():"')
    if connection.dialect.name in ("mysql", "mariadb"):
        return _connection_to_mysql(connection, plan)
    if _is_autocommit(connection):
        raise Invalid(_AUTOCOMMIT)

    def execute(sql: str, values: tuple[str, ...]) -> Rows:
        return connection.execute(sqlalchemy.text(sql), dict(zip(("first", "second"), values, strict=False))).all()

    return run(plan.flow(connection.dialect.name, COLON), execute)


def _connection_to_mysql(connection: "sqlalchemy.Connection", plan: Plan) -> list[Published]:
    def execute(sql: str, values: tuple[str, ...]) -> Rows:
        result = connection.exec_driver_sql(sql, values)
        return result.all() if result.returns_rows else []

    percent = PERCENT_UNESCAPED if connection.dialect.driver == "mysqlconnector" else PERCENT
    placeholders = QUESTION_MARK if connection.dialect.paramstyle == "qmark" else percent
    outside = Invalid(_AUTOCOMMIT) if _may_autocommit(connection.connection.driver_connection) else None
    return run(mysql.flow(plan, placeholders, outside), execute)


def _is_autocommit(connection: "sqlalchemy.Connection") -> bool:
    """Asks the driver's own connection: SQLAlchemy calls a transaction open even in autocommit."""
    driver: Any = connection.connection.dbapi_connection
    if connection.dialect.name != "sqlite":
        return driver.autocommit is True
    sqlite: Any = connection.connection.driver_connection
    # SQLAlchemy's manual sends "begin" by hand, for savepoints. The settings then say autocommit, and a transaction is open.
    return not sqlite.in_transaction and (driver.isolation_level is None or getattr(sqlite, "autocommit", None) is True)


async def _session_async(session: "sqlalchemy.ext.asyncio.AsyncSession", plan: Plan) -> list[Published]:
    return await session.run_sync(_session, plan)


async def _connection_async(connection: "sqlalchemy.ext.asyncio.AsyncConnection", plan: Plan) -> list[Published]:
    return await connection.run_sync(_connection, plan)


def _django(connection: "BaseDatabaseWrapper", plan: Plan) -> list[Published]:
    if not connection.in_atomic_block and connection.get_autocommit():
        raise _no_transaction('inside "with transaction.atomic():"')

    with connection.cursor() as cursor:

        def execute(sql: str, values: tuple[str, ...]) -> Rows:
            cursor.execute(sql, values)
            return cursor.fetchall() if cursor.description else []

        vendor = connection.vendor
        return run(mysql.flow(plan, PERCENT, None) if vendor == "mysql" else plan.flow(vendor, PERCENT), execute)


_DRIVERS: dict[str, Callable[[Any, Plan], list[Published]]] = {
    "psycopg.Connection": _psycopg,
    "psycopg2.connection": _psycopg2,
    "pymysql.Connection": _mysql,
    "MySQLdb.Connection": _mysql,
    "mysql.MySQLConnectionAbstract": _mysql,
    "mysql.PooledMySQLConnection": _mysql,
    "sqlite3.Connection": _sqlite3,
    "sqlalchemy.Session": _session,
    "sqlalchemy.scoped_session": lambda registry, plan: _session(registry(), plan),
    "sqlalchemy.Connection": _connection,
    "django.BaseDatabaseWrapper": _django,
    "django.ConnectionProxy": _django,
}

_ASYNC_DRIVERS: dict[str, Callable[[Any, Plan], Awaitable[list[Published]]]] = {
    "psycopg.AsyncConnection": _psycopg_async,
    "asyncpg.Connection": _asyncpg,
    "asyncpg.PoolConnectionProxy": _asyncpg,
    "aiomysql.Connection": _mysql_async,
    "asyncmy.Connection": _mysql_async,
    "mysql.connector.aio.MySQLConnectionAbstract": _mysql_async,
    "mysql.connector.aio.PooledMySQLConnection": _mysql_async,
    "aiosqlite.Connection": _aiosqlite,
    "sqlalchemy.AsyncSession": _session_async,
    "sqlalchemy.async_scoped_session": lambda registry, plan: _session_async(registry(), plan),
    "sqlalchemy.AsyncConnection": _connection_async,
}

_POOL = "a pool, which has many connections: take one, write your rows on it and pass it"
_ENGINE = "an engine, which has no transaction: pass the session or connection that you write on"
_FACTORY = "a session factory: pass the session that you write on"
_CURSOR = "a cursor: pass its connection"

_NOT_A_CONNECTION = {
    "psycopg_pool.BasePool": _POOL,
    "psycopg2.AbstractConnectionPool": _POOL,
    "asyncpg.Pool": _POOL,
    "aiomysql.Pool": _POOL,
    "asyncmy.Pool": _POOL,
    "mysql.MySQLConnectionPool": _POOL,
    "mysql.connector.aio.MySQLConnectionPool": _POOL,
    "sqlalchemy.Engine": _ENGINE,
    "sqlalchemy.AsyncEngine": _ENGINE,
    "sqlalchemy.sessionmaker": _FACTORY,
    "sqlalchemy.async_sessionmaker": _FACTORY,
    "psycopg.BaseCursor": _CURSOR,
    "psycopg2.cursor": _CURSOR,
    "pymysql.Cursor": _CURSOR,
    "MySQLdb.BaseCursor": _CURSOR,
    "mysql.MySQLCursorAbstract": _CURSOR,
    "aiomysql.Cursor": _CURSOR,
    "asyncmy.Cursor": _CURSOR,
    "sqlite3.Cursor": _CURSOR,
    "aiosqlite.Cursor": _CURSOR,
    "django.CursorWrapper": _CURSOR,
}


def publish(connection: object, plan: Plan) -> list[Published]:
    """Runs the plan on a connection or session that is not async."""
    names = _names(connection)
    for name in names:
        if name in _DRIVERS:
            return _DRIVERS[name](connection, plan)
        if name in _ASYNC_DRIVERS:
            raise Invalid(f"{name} is async: import publish and publish_many from outboxd_client.aio, and await them")
    raise _refusal(names)


async def publish_async(connection: object, plan: Plan) -> list[Published]:
    """Runs the plan on an async connection or session."""
    names = _names(connection)
    for name in names:
        if name in _ASYNC_DRIVERS:
            return await _ASYNC_DRIVERS[name](connection, plan)
        if name in _DRIVERS:
            raise Invalid(
                f"{name} is not async: pass the async connection or session that you write on, "
                "or import publish and publish_many from outboxd_client"
            )
    raise _refusal(names)


def _names(value: object) -> list[str]:
    """The classes of a value by package and name, its own first. `__class__` looks through the wrappers of tracing libraries."""
    return [f"{_package(base.__module__)}.{base.__name__}" for base in value.__class__.__mro__]


def _package(module: str) -> str:
    """mysql-connector gives its async classes the names of the others."""
    return "mysql.connector.aio" if module.startswith("mysql.connector.aio.") else module.partition(".")[0]


def _refusal(names: Sequence[str]) -> Invalid:
    for name in names:
        if name in _NOT_A_CONNECTION:
            return Invalid(f"{names[0]} is {_NOT_A_CONNECTION[name]}")
    known = sorted({name.partition(".")[0] for name in (*_DRIVERS, *_ASYNC_DRIVERS)}, key=str.lower)
    return Invalid(f"{names[0]} is no connection or session of {', '.join(known)}")


def _no_transaction(where: str) -> Invalid:
    return Invalid(f"no transaction is open: write your rows and publish {where}")
