"""Runs a test helper's statements on any supported connection.

A helper joins an open transaction, and otherwise commits one of its own. It must not leave a transaction open: the code under
test would then fail to begin one, or get a savepoint whose changes are never committed.
"""

from collections.abc import Awaitable, Callable
from contextlib import closing, nullcontext
from inspect import isawaitable
from typing import Any

from .. import flow
from ..drivers import class_names, refusal
from ..drivers.mysql import as_tuples
from ..drivers.sqlalchemy_binds import writing_connection
from ..errors import Invalid, has_code
from ..flow import Rows, Steps

type Operation[Result] = Callable[[str, str], Steps[Result]]
"""Takes the kind of database and the table."""

# libpq's PQTRANS_IDLE: connected, and not in a transaction.
_IDLE = 0
_ER_CANT_CHANGE_TX_CHARACTERISTICS = 1568


def run[Result](connection: object, table: str, operation: Operation[Result]) -> Result:
    names = class_names(connection)
    for name in names:
        if name in _DRIVERS:
            return _DRIVERS[name](connection, table, operation)
        if name in _ASYNC_DRIVERS:
            raise Invalid(f"{name} is async: import the test helpers from outboxd_client.testing.aio, and await them")
    raise refusal(names)


async def run_async[Result](connection: object, table: str, operation: Operation[Result]) -> Result:
    names = class_names(connection)
    for name in names:
        if name in _ASYNC_DRIVERS:
            return await _ASYNC_DRIVERS[name](connection, table, operation)
        if name in _DRIVERS:
            raise Invalid(f"{name} is not async: import the test helpers from outboxd_client.testing")
    raise refusal(names)


def _steps[Result](database: str, table: str, operation: Operation[Result]) -> Steps[Result]:
    """The operation on a database that is named as SQLAlchemy and Django do."""
    if database == "sqlite":
        # A savepoint is a transaction if none is open. `sqlite3` begins none for a schema change.
        release = "release outboxd_testing"
        return _between(
            "savepoint outboxd_testing", operation(database, table), release, ["rollback to outboxd_testing", release]
        )
    if database not in ("postgresql", "mysql", "mariadb"):
        raise Invalid(f"this is a connection to {database}; outboxd keeps its table in PostgreSQL, MySQL, MariaDB or SQLite")
    return operation("mysql" if database == "mariadb" else database, table)


def _between[Result](begin: str, steps: Steps[Result], commit: str, rollback: list[str]) -> Steps[Result]:
    yield begin, ()
    try:
        result = yield from steps
    except Exception:
        for sql in rollback:
            yield sql, ()
        raise
    yield commit, ()
    return result


def _in_mysql_transaction[Result](steps: Steps[Result]) -> Steps[Result]:
    try:
        # Fails only inside a transaction, which not every driver can report.
        yield "set transaction read write", ()
    except Exception as error:
        if not has_code(error, _ER_CANT_CHANGE_TX_CHARACTERISTICS):
            raise
    else:
        steps = _between("begin", steps, "commit", ["rollback"])
    return (yield from steps)


def _on_cursor[Result](cursor: Any, steps: Steps[Result]) -> Result:
    def execute(sql: str, _: object) -> Rows:
        cursor.execute(sql)
        return as_tuples(cursor.fetchall()) if cursor.description else []

    with closing(cursor):
        return flow.run(steps, execute)


async def _on_async_cursor[Result](opened: Any, steps: Steps[Result]) -> Result:
    async with await opened if isawaitable(opened) else opened as cursor:

        async def execute(sql: str, _: object) -> Rows:
            await cursor.execute(sql)
            return as_tuples(await cursor.fetchall()) if cursor.description else []

        return await flow.run_async(steps, execute)


def _on_psycopg[Result](connection: Any, table: str, operation: Operation[Result]) -> Result:
    from psycopg.rows import tuple_row

    with connection.transaction():
        return _on_cursor(connection.cursor(row_factory=tuple_row), operation("postgresql", table))


async def _on_psycopg_async[Result](connection: Any, table: str, operation: Operation[Result]) -> Result:
    from psycopg.rows import tuple_row

    async with connection.transaction():
        return await _on_async_cursor(connection.cursor(row_factory=tuple_row), operation("postgresql", table))


def _on_psycopg2[Result](connection: Any, table: str, operation: Operation[Result]) -> Result:
    from psycopg2.extensions import cursor

    is_idle = connection.info.transaction_status == _IDLE
    steps = operation("postgresql", table)
    if is_idle and connection.autocommit:
        steps = _between("begin", steps, "commit", ["rollback"])
    try:
        return _on_cursor(connection.cursor(cursor_factory=cursor), steps)
    finally:
        if is_idle:
            # Rolls back after an error.
            connection.commit()


async def _on_asyncpg[Result](connection: Any, table: str, operation: Operation[Result]) -> Result:
    async with nullcontext() if connection.is_in_transaction() else connection.transaction():
        return await flow.run_async(operation("postgresql", table), lambda sql, _: connection.fetch(sql))


def _on_mysql[Result](connection: Any, table: str, operation: Operation[Result]) -> Result:
    return _on_cursor(connection.cursor(), _in_mysql_transaction(operation("mysql", table)))


async def _on_mysql_async[Result](connection: Any, table: str, operation: Operation[Result]) -> Result:
    return await _on_async_cursor(connection.cursor(), _in_mysql_transaction(operation("mysql", table)))


def _on_sqlite3[Result](connection: Any, table: str, operation: Operation[Result]) -> Result:
    cursor = connection.cursor()
    cursor.row_factory = None
    return _on_cursor(cursor, _steps("sqlite", table, operation))


async def _on_aiosqlite[Result](connection: Any, table: str, operation: Operation[Result]) -> Result:
    return await connection._execute(_on_sqlite3, connection._conn, table, operation)


def _on_django[Result](connection: Any, table: str, operation: Operation[Result]) -> Result:
    from django.db.transaction import Atomic

    with Atomic(connection.alias, savepoint=False, durable=False) if connection.get_autocommit() else nullcontext():
        return _on_cursor(connection.cursor(), _steps(connection.vendor, table, operation))


def _on_engine[Result](engine: Any, table: str, operation: Operation[Result]) -> Result:
    with engine.connect() as connection:
        return _on_connection(connection, table, operation)


async def _on_async_engine[Result](engine: Any, table: str, operation: Operation[Result]) -> Result:
    async with engine.connect() as connection:
        return await connection.run_sync(_on_connection, table, operation)


def _on_connection[Result](connection: Any, table: str, operation: Operation[Result]) -> Result:
    def execute(sql: str, _: object) -> Rows:
        result = connection.exec_driver_sql(sql, execution_options={"no_parameters": True})
        return result.all() if result.returns_rows else []

    with nullcontext() if connection.in_transaction() else connection.begin():
        return flow.run(_steps(connection.dialect.name, table, operation), execute)


def _on_session[Result](session: Any, table: str, operation: Operation[Result]) -> Result:
    with nullcontext() if session.in_transaction() else session.begin():
        # Flush events and triggers may publish.
        session.flush()
        return _on_connection(writing_connection(session, session.get_transaction(), table), table, operation)


_DRIVERS: dict[str, Callable[[Any, str, Operation[Any]], Any]] = {
    "psycopg.Connection": _on_psycopg,
    "psycopg2.connection": _on_psycopg2,
    "pymysql.Connection": _on_mysql,
    "MySQLdb.Connection": _on_mysql,
    "mysql.MySQLConnectionAbstract": _on_mysql,
    "mysql.PooledMySQLConnection": _on_mysql,
    "sqlite3.Connection": _on_sqlite3,
    "sqlalchemy.Engine": _on_engine,
    "sqlalchemy.Session": _on_session,
    "sqlalchemy.scoped_session": lambda registry, *rest: _on_session(registry(), *rest),
    "sqlalchemy.Connection": _on_connection,
    "django.BaseDatabaseWrapper": _on_django,
    "django.ConnectionProxy": _on_django,
}

_ASYNC_DRIVERS: dict[str, Callable[[Any, str, Operation[Any]], Awaitable[Any]]] = {
    "psycopg.AsyncConnection": _on_psycopg_async,
    "asyncpg.Connection": _on_asyncpg,
    "asyncpg.PoolConnectionProxy": _on_asyncpg,
    "aiomysql.Connection": _on_mysql_async,
    "asyncmy.Connection": _on_mysql_async,
    "mysql.connector.aio.MySQLConnectionAbstract": _on_mysql_async,
    "mysql.connector.aio.PooledMySQLConnection": _on_mysql_async,
    "aiosqlite.Connection": _on_aiosqlite,
    "sqlalchemy.AsyncEngine": _on_async_engine,
    "sqlalchemy.AsyncSession": lambda session, *rest: session.run_sync(_on_session, *rest),
    "sqlalchemy.async_scoped_session": lambda registry, *rest: registry().run_sync(_on_session, *rest),
    "sqlalchemy.AsyncConnection": lambda connection, *rest: connection.run_sync(_on_connection, *rest),
}
