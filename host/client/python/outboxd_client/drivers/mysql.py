"""PyMySQL, mysqlclient, mysql-connector, aiomysql and asyncmy, and what each knows about its transaction."""

from collections.abc import Mapping, Sequence
from inspect import isawaitable
from typing import Any, cast

from .. import mysql
from ..errors import Invalid, has_code, no_transaction, transaction_ended
from ..flow import Operation, Plan, Rows, Steps, run, run_async
from ..routines import Call
from ..statements import PERCENT, PERCENT_UNESCAPED, Placeholders

_SERVER_STATUS_IN_TRANS = 1
_ER_SP_DOES_NOT_EXIST = 1305


def on_connection[Result](connection: Any, plan: Operation[Result]) -> Result:
    flow = _own_flow(connection, plan, "after")
    with connection.cursor() as cursor:

        def execute(sql: str, values: tuple[str, ...]) -> Rows:
            cursor.execute(sql, values)
            return as_tuples(cursor.fetchall()) if cursor.description else []

        return run(flow, execute)


async def on_async_connection[Result](connection: Any, plan: Operation[Result]) -> Result:
    flow = _own_flow(connection, plan, "after await")
    opened = connection.cursor()
    async with await opened if isawaitable(opened) else opened as cursor:

        async def execute(sql: str, values: tuple[str, ...]) -> Rows:
            await cursor.execute(sql, values)
            return as_tuples(await cursor.fetchall()) if cursor.description else []

        return await run_async(flow, execute)


def checked_flow[Result](connection: Any, plan: Operation[Result], placeholders: Placeholders, outside: Invalid) -> Steps[Result]:
    """Publishes on a driver's connection, or raises `outside` if it is in autocommit without a transaction.

    These drivers run one statement at a time and have no queue, so the transaction cannot end between check and insert.
    Call this before opening a cursor: mysql-connector pings the server for one, which overwrites the transaction flag.
    """
    check = _check_transaction(connection, _was_in_transaction(connection), outside)
    flow: Steps[Any] = (
        plan.mysql_flow(placeholders, check) if isinstance(plan, Call) else mysql.flow(cast(Plan, plan), placeholders, check)
    )
    return flow


def _own_flow[Result](connection: Any, plan: Operation[Result], after: str) -> Steps[Result]:
    placeholders, begin = (PERCENT_UNESCAPED, "start_transaction") if _is_connector(connection) else (PERCENT, "begin")
    return checked_flow(connection, plan, placeholders, no_transaction(f"{after} connection.{begin}()"))


def _check_transaction(connection: Any, was_open: bool | None, outside: Invalid) -> Steps[None]:
    """Fails outside a transaction, and directly after the server has ended one that the caller still relies on.

    With autocommit off, the server would silently begin a new transaction for the message, without the caller's earlier rows.
    """
    # mysql-connector needs a statement to report autocommit.
    may_autocommit = _is_connector(connection) or not hasattr(connection, "get_autocommit") or connection.get_autocommit()
    if was_open is None and not may_autocommit and (yield from _follows_deadlock(connection)):
        raise Invalid(f"{transaction_ended()}, or write a row before you publish if you have already rolled back")
    if was_open:
        # An error response has no status flags, so the driver's are stale until a statement succeeds.
        yield "do 0", ()
        if not _was_in_transaction(connection):
            raise transaction_ended()
    elif may_autocommit:
        yield from _check_by_savepoint(outside)


def _check_by_savepoint(outside: Invalid) -> Steps[None]:
    """A savepoint outlives its statement only within a transaction."""
    yield "savepoint outboxd_publish", ()
    try:
        yield "release savepoint outboxd_publish", ()
    except Exception as error:
        if has_code(error, _ER_SP_DOES_NOT_EXIST):
            raise outside from None
        raise


def _was_in_transaction(connection: Any) -> bool | None:
    """The transaction flag of the server's last successful response. None for mysqlclient, which does not expose it."""
    if _is_connector(connection):
        return bool(connection.in_transaction)
    status = getattr(connection, "server_status", None)
    return None if status is None else bool(status & _SERVER_STATUS_IN_TRANS)


def _follows_deadlock(connection: Any) -> Steps[bool]:
    """Whether the previous statement failed with a deadlock.

    MariaDB keeps an error until a statement uses a table, even past a rollback.
    """
    if "MariaDB" not in getattr(connection, "get_server_info", str)():
        return (yield from _has_deadlock_error())
    if connection.field_count():
        # The previous statement was a select. It cost nothing if it used no table, as in a pool's ping.
        return (yield from _has_deadlock_error()) and float((yield "show session status like 'Last_query_cost'", ())[0][1]) > 0
    # `row_count()` is 0 after a rollback.
    [(may_have_failed,)] = yield "select row_count() < 0 and not @@in_transaction", ()
    return bool(int(may_have_failed)) and (yield from _has_deadlock_error())


def _has_deadlock_error() -> Steps[bool]:
    return any(int(code) == mysql.ER_LOCK_DEADLOCK for _, code, _ in (yield "show errors", ()))


def _is_connector(connection: Any) -> bool:
    return hasattr(connection, "start_transaction")


def as_tuples(rows: Sequence[Any]) -> Rows:
    return [tuple(row.values() if isinstance(row, Mapping) else row) for row in rows]
