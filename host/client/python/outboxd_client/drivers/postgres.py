"""psycopg, psycopg2 and asyncpg."""

from functools import cache
from typing import TYPE_CHECKING, Any

from ..errors import no_transaction
from ..flow import Operation, Rows, Steps, is_marked, run, run_async
from ..statements import DOLLAR, PERCENT

if TYPE_CHECKING:
    import asyncpg
    import psycopg
    import psycopg2.extensions

# libpq's PQTRANS_IDLE: connected, and not in a transaction.
_IDLE = 0


def on_psycopg[Result](connection: psycopg.Connection[Any], plan: Operation[Result]) -> Result:
    import psycopg
    from psycopg.rows import tuple_row

    where = 'inside "with connection.transaction():"'
    _require_transaction(connection, where)
    # connection.cursor() would use the caller's cursor class and row factory.
    with _checking(psycopg.Cursor, where)(connection, row_factory=tuple_row) as cursor:

        def execute(sql: str, values: tuple[str, ...]) -> Rows:
            rows = cursor.execute(sql.encode(), values).fetchall()
            if is_marked(rows) and connection.pgconn.pipeline_status:
                # Outside a transaction, a pipeline keeps the marker until its next sync.
                with connection.pipeline() as pipeline:
                    pipeline.sync()
            return rows

        return run(_flow(connection, plan), execute)


async def on_psycopg_async[Result](connection: psycopg.AsyncConnection[Any], plan: Operation[Result]) -> Result:
    import psycopg
    from psycopg.rows import tuple_row

    where = 'inside "async with connection.transaction():"'
    _require_transaction(connection, where)
    async with _checking(psycopg.AsyncCursor, where)(connection, row_factory=tuple_row) as cursor:

        async def execute(sql: str, values: tuple[str, ...]) -> Rows:
            await cursor.execute(sql.encode(), values)
            rows = await cursor.fetchall()
            if is_marked(rows) and connection.pgconn.pipeline_status:
                async with connection.pipeline() as pipeline:
                    await pipeline.sync()
            return rows

        return await run_async(_flow(connection, plan), execute)


@cache
def _checking(cursor_class: Any, where: str) -> Any:
    """A psycopg cursor class that checks for the transaction while it holds the connection's lock.

    A statement may wait for that lock behind a rollback. psycopg would then begin a new transaction for it, which the
    connection's next user commits. `_start_query` is the only step between taking the lock and sending that `begin`.
    """

    class Checking(cursor_class):
        def _start_query(self, *arguments: Any) -> Any:
            _require_transaction(self.connection, where)
            return super()._start_query(*arguments)

    return Checking


def on_psycopg2[Result](connection: psycopg2.extensions.connection, plan: Operation[Result]) -> Result:
    import psycopg2.extensions

    where = 'inside "with connection:", in this order'
    _require_transaction(connection, where)
    with connection.cursor(cursor_factory=psycopg2.extensions.cursor) as cursor:

        def execute(sql: str, values: tuple[str, ...]) -> Rows:
            _require_transaction(connection, where)
            cursor.execute(sql, values)
            return cursor.fetchall()

        return run(_flow(connection, plan), execute)


async def on_asyncpg[Result](connection: asyncpg.Connection, plan: Operation[Result]) -> Result:
    # asyncpg rejects overlapping operations, so no rollback can come between this check and the statements.
    if not connection.is_in_transaction():
        raise no_transaction('inside "async with connection.transaction():"')

    return await run_async(plan.flow("postgresql", DOLLAR), lambda sql, values: connection.fetch(sql, *values))


def _flow[Result](connection: Any, plan: Operation[Result]) -> Steps[Result]:
    # In pipeline mode, and while another thread runs a statement, the connection's status does not show the transaction.
    return plan.flow("postgresql", PERCENT, autocommit=connection.autocommit)


def _require_transaction(connection: Any, where: str) -> None:
    if connection.info.transaction_status == _IDLE:
        raise no_transaction(where)
