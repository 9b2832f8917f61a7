"""sqlite3 and aiosqlite."""

from typing import TYPE_CHECKING, Any

from ..errors import no_transaction
from ..flow import Operation, run
from ..statements import QUESTION_MARK

if TYPE_CHECKING:
    import sqlite3

    import aiosqlite


def on_sqlite3[Result](connection: sqlite3.Connection, plan: Operation[Result], after: str = "after") -> Result:
    import sqlite3

    if not connection.in_transaction:
        raise no_transaction(f'{after} connection.execute("begin immediate")')

    cursor = sqlite3.Cursor(connection)
    cursor.row_factory = None
    return run(plan.flow("sqlite", QUESTION_MARK), lambda sql, values: cursor.execute(sql, values).fetchall())


async def on_aiosqlite[Result](connection: aiosqlite.Connection, plan: Operation[Result]) -> Result:
    """Runs the check and all statements as one job of aiosqlite's thread, so that a queued rollback cannot come between them."""
    return await connection._execute(on_sqlite3, connection._conn, plan, "after await")


def is_autocommit(connection: Any) -> bool:
    """Whether an insert on this sqlite3 or aiosqlite connection would commit by itself.

    ORMs that send `begin` themselves leave the connection's settings at autocommit. They do not notice when an error such as a
    full disk ends that transaction.
    """
    return not connection.in_transaction and (
        connection.isolation_level is None or getattr(connection, "autocommit", None) is True
    )
