"""SQLAlchemy's sessions and connections."""

from typing import TYPE_CHECKING, Any

from ..errors import Invalid, no_transaction, transaction_ended
from ..flow import Operation, Rows, run
from ..statements import COLON, PERCENT, PERCENT_UNESCAPED, QUESTION_MARK
from . import mysql, sqlite
from .sqlalchemy_binds import writing_connection
from .sqlalchemy_tasks import exclusive

if TYPE_CHECKING:
    import sqlalchemy
    import sqlalchemy.ext.asyncio
    import sqlalchemy.orm

_AUTOCOMMIT = "the connection is in autocommit: take one from an engine without isolation_level=AUTOCOMMIT"


def on_session[Result](session: sqlalchemy.orm.Session, plan: Operation[Result]) -> Result:
    import sqlalchemy.exc

    transaction = session.get_transaction()
    if transaction is None:
        raise no_transaction('inside "with session.begin():"')
    try:
        # The row locks of pending updates order the messages of concurrent transactions, so they must come first.
        # A flush event that publishes cannot flush again.
        if not session._flushing:
            session.flush()
        if session.get_transaction() is not transaction:
            raise transaction_ended()
        connection = writing_connection(session, transaction, plan.table)
    except sqlalchemy.exc.MissingGreenlet as error:
        raise Invalid("the session is that of an AsyncSession: pass the AsyncSession to outboxd_client.aio's publish") from error
    return on_connection(connection, plan)


def on_connection[Result](connection: sqlalchemy.Connection, plan: Operation[Result]) -> Result:
    transaction = connection.get_transaction()
    if transaction is None or not transaction.is_active:
        raise no_transaction('inside "with connection.begin():"')
    with exclusive(connection):
        _require_active(transaction)
        return _publish(connection, transaction, plan)


def _require_active(transaction: sqlalchemy.RootTransaction) -> None:
    """Another task may have ended the transaction during a wait. SQLAlchemy would begin a new one."""
    if not transaction.is_active:
        raise transaction_ended()


def _publish[Result](
    connection: sqlalchemy.Connection, transaction: sqlalchemy.RootTransaction, plan: Operation[Result]
) -> Result:
    import sqlalchemy

    dialect = connection.dialect
    is_mysql = dialect.name in ("mysql", "mariadb")

    def execute(sql: str, values: tuple[str, ...]) -> Rows:
        _require_active(transaction)
        if is_mysql:
            result = connection.exec_driver_sql(sql, values)
        else:
            result = connection.execute(sqlalchemy.text(sql), dict(zip(("first", "second"), values, strict=False)))
        return result.all() if result.returns_rows else []

    if is_mysql:
        percent = PERCENT_UNESCAPED if dialect.driver == "mysqlconnector" else PERCENT
        placeholders = QUESTION_MARK if dialect.paramstyle == "qmark" else percent
        return run(mysql.checked_flow(connection.connection.driver_connection, plan, placeholders, Invalid(_AUTOCOMMIT)), execute)
    flow = plan.flow(dialect.name, COLON)
    if _is_autocommit(connection):
        raise Invalid(_AUTOCOMMIT)
    return run(flow, execute)


async def on_async_session[Result](session: sqlalchemy.ext.asyncio.AsyncSession, plan: Operation[Result]) -> Result:
    return await session.run_sync(on_session, plan)


async def on_async_connection[Result](connection: sqlalchemy.ext.asyncio.AsyncConnection, plan: Operation[Result]) -> Result:
    return await connection.run_sync(on_connection, plan)


def _is_autocommit(connection: sqlalchemy.Connection) -> bool:
    """Asks the driver's own connection: SQLAlchemy reports an open transaction even in autocommit."""
    if connection.dialect.name == "sqlite":
        return sqlite.is_autocommit(connection.connection.driver_connection)
    driver: Any = connection.connection.dbapi_connection
    return getattr(driver, "autocommit", None) is True
