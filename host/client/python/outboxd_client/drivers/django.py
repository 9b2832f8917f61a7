"""Django's connections."""

import warnings
from pathlib import Path
from typing import TYPE_CHECKING

from ..errors import no_transaction, quoted, transaction_ended
from ..flow import Operation, Rows, run
from ..statements import PERCENT
from . import mysql, sqlite

if TYPE_CHECKING:
    from django.db.backends.base.base import BaseDatabaseWrapper


def on_connection[Result](connection: BaseDatabaseWrapper, plan: Operation[Result]) -> Result:
    if not connection.in_atomic_block and connection.get_autocommit():
        raise no_transaction(_where(connection.alias))
    if _is_only_in_test_case(connection):
        error = no_transaction(_where(connection.alias))
        warning = f"only TestCase's own transaction is open, so this fails in production: {error}"
        warnings.warn(warning, RuntimeWarning, skip_file_prefixes=(str(Path(__file__).parents[1]),))

    if connection.vendor == "sqlite" and sqlite.is_autocommit(connection.connection):
        raise transaction_ended()
    if connection.vendor == "mysql":
        flow = mysql.checked_flow(connection.connection, plan, PERCENT, transaction_ended())
    else:
        flow = plan.flow(connection.vendor, PERCENT)

    with connection.cursor() as cursor:

        def execute(sql: str, values: tuple[str, ...]) -> Rows:
            cursor.execute(sql, values)
            return cursor.fetchall() if cursor.description else []

        return run(flow, execute)


def _is_only_in_test_case(connection: BaseDatabaseWrapper) -> bool:
    """Django marks the blocks that wrap a test, and ignores them in the same way for `atomic(durable=True)`."""
    blocks: list[object] = getattr(connection, "atomic_blocks", [])
    return (
        bool(blocks) and connection.settings_dict["AUTOCOMMIT"] and all(getattr(each, "_from_testcase", False) for each in blocks)
    )


def _where(alias: str) -> str:
    """Where to publish. With database routers, the caller's transaction may be on another connection."""
    from django.db import connections

    atomic = "transaction.atomic()" if alias == "default" else f"transaction.atomic(using={quoted(alias)})"
    others = [
        f"connections[{quoted(each.alias)}]"
        for each in connections.all()
        if each.in_atomic_block and not _is_only_in_test_case(each)
    ]
    return f'inside "with {atomic}:"' + (f", or pass {' or '.join(others)}, which is in one" if others else "")
