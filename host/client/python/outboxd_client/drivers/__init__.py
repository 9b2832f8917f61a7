"""Chooses the function for the caller's driver, which checks for an open transaction and runs the statements in it.

The connection's class identifies the driver, so no driver is imported that the caller does not use.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any

from ..errors import Invalid
from ..flow import Operation
from . import django, mysql, postgres, sqlalchemy, sqlite

_DRIVERS: dict[str, Callable[[Any, Operation[Any]], Any]] = {
    "psycopg.Connection": postgres.on_psycopg,
    "psycopg2.connection": postgres.on_psycopg2,
    "pymysql.Connection": mysql.on_connection,
    "MySQLdb.Connection": mysql.on_connection,
    "mysql.MySQLConnectionAbstract": mysql.on_connection,
    "mysql.PooledMySQLConnection": mysql.on_connection,
    "sqlite3.Connection": sqlite.on_sqlite3,
    "sqlalchemy.Session": sqlalchemy.on_session,
    "sqlalchemy.scoped_session": lambda registry, plan: sqlalchemy.on_session(registry(), plan),
    "sqlalchemy.Connection": sqlalchemy.on_connection,
    "django.BaseDatabaseWrapper": django.on_connection,
    "django.ConnectionProxy": django.on_connection,
}

_ASYNC_DRIVERS: dict[str, Callable[[Any, Operation[Any]], Awaitable[Any]]] = {
    "psycopg.AsyncConnection": postgres.on_psycopg_async,
    "asyncpg.Connection": postgres.on_asyncpg,
    "asyncpg.PoolConnectionProxy": postgres.on_asyncpg,
    "aiomysql.Connection": mysql.on_async_connection,
    "asyncmy.Connection": mysql.on_async_connection,
    "mysql.connector.aio.MySQLConnectionAbstract": mysql.on_async_connection,
    "mysql.connector.aio.PooledMySQLConnection": mysql.on_async_connection,
    "aiosqlite.Connection": sqlite.on_aiosqlite,
    "sqlalchemy.AsyncSession": sqlalchemy.on_async_session,
    "sqlalchemy.async_scoped_session": lambda registry, plan: sqlalchemy.on_async_session(registry(), plan),
    "sqlalchemy.AsyncConnection": sqlalchemy.on_async_connection,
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


def publish[Result](connection: object, plan: Operation[Result]) -> Result:
    """Runs the plan on a connection or session that is not async."""
    names = class_names(connection)
    for name in names:
        if name in _DRIVERS:
            return _DRIVERS[name](connection, plan)
        if name in _ASYNC_DRIVERS:
            raise Invalid(f"{name} is async: import publish and publish_many from outboxd_client.aio, and await them")
    raise refusal(names)


async def publish_async[Result](connection: object, plan: Operation[Result]) -> Result:
    """Runs the plan on an async connection or session."""
    names = class_names(connection)
    for name in names:
        if name in _ASYNC_DRIVERS:
            return await _ASYNC_DRIVERS[name](connection, plan)
        if name in _DRIVERS:
            raise Invalid(
                f"{name} is not async: pass the async connection or session that you write on, "
                "or import publish and publish_many from outboxd_client"
            )
    raise refusal(names)


def class_names(value: object) -> list[str]:
    """The classes of a value by package and name, its own first. `__class__` looks through the wrappers of tracing libraries."""
    return [f"{_package(base.__module__)}.{base.__name__}" for base in value.__class__.__mro__]


def _package(module: str) -> str:
    """mysql-connector gives its async classes the names of the others."""
    return "mysql.connector.aio" if module.startswith("mysql.connector.aio.") else module.partition(".")[0]


def refusal(names: Sequence[str]) -> Invalid:
    for name in names:
        if name in _NOT_A_CONNECTION:
            return Invalid(f"{names[0]} is {_NOT_A_CONNECTION[name]}")
    known = sorted({name.partition(".")[0] for name in (*_DRIVERS, *_ASYNC_DRIVERS)}, key=str.lower)
    return Invalid(f"{names[0]} is not a connection or session of {', '.join(known)}")
