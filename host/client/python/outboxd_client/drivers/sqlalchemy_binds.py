"""Chooses the connection of a SQLAlchemy session that a message belongs on.

A session with several binds has one database transaction per engine and commits them one after the other. A message is only
atomic with the writes on its own connection.
"""

from typing import TYPE_CHECKING, Any

from ..errors import Invalid
from ..table import table_parts

if TYPE_CHECKING:
    import sqlalchemy
    import sqlalchemy.orm

_ADVICE = 'flush it and pass the connection of your rows, such as session.connection(bind_arguments={"mapper": Order})'


def writing_connection(
    session: sqlalchemy.orm.Session, transaction: sqlalchemy.orm.SessionTransaction, table: str
) -> sqlalchemy.Connection:
    """The connection that the session sends writes to. Raises `Invalid` if the transaction wrote only on other ones."""
    # The public `transaction.connections` requires SQLAlchemy 2.1.7.
    opened = {entry[0] for entry in transaction._connections.values()}
    bind = _write_bind(session, table)
    if bind is None:
        candidates = opened if len(opened) == 1 else set(filter(_may_have_written, opened))
        if len(candidates) != 1:
            raise Invalid(f"the session has no default bind, and has written on {len(candidates)} connections: {_ADVICE}")
        return candidates.pop()

    connection = session.connection(bind_arguments={"bind": bind})
    others = opened - {connection}
    if session.twophase or not others or (connection in opened and _may_have_written(connection)):
        return connection
    if any(map(_may_have_written, others)):
        raise Invalid(f"the session's transaction is on another bind than the one that the message would use: {_ADVICE}")
    return connection


def _write_bind(session: sqlalchemy.orm.Session, table: str) -> sqlalchemy.Engine | sqlalchemy.Connection | None:
    """The bind for an insert into the outbox. None if the session only has binds for its models or shards."""
    import sqlalchemy
    import sqlalchemy.exc

    # A sharded session chooses a connection for each object.
    if hasattr(session, "shard_chooser"):
        return None
    schema, name = table_parts(table)
    insert = sqlalchemy.insert(sqlalchemy.table(name, schema=schema))
    # Routing sessions recognize a write by its statement or, as in SQLAlchemy's manual, by `_flushing`.
    was_flushing, session._flushing = session._flushing, True
    try:
        return session.get_bind(clause=insert)
    except sqlalchemy.exc.UnboundExecutionError:
        return None
    finally:
        session._flushing = was_flushing


def _may_have_written(connection: sqlalchemy.Connection) -> bool:
    """False if the connection's transaction is known to have only read. MySQL does not tell an unprivileged user."""
    if connection.dialect.name == "postgresql":
        return bool(connection.exec_driver_sql("select txid_current_if_assigned() is not null").scalar())
    if connection.dialect.name == "sqlite":
        driver: Any = connection.connection.driver_connection
        return driver.in_transaction
    return True
