"""Keeps a publish on an async SQLAlchemy connection from overlapping with another task's commit or rollback.

`asyncio.gather(write, publish)` causes that overlap when the write fails. SQLAlchemy does not order the two: the insert would
begin a new transaction after the rollback, or make the rollback fail, and the pool's next user would commit the message.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

if TYPE_CHECKING:
    import sqlalchemy


class _Publisher:
    """The task that publishes on a connection now."""

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.task: asyncio.Task[Any] | None = None

    def before_end(self, connection: sqlalchemy.Connection, *_: object) -> None:
        """Makes a commit or rollback wait for another task's publish."""
        if self.lock.locked() and self.task is not asyncio.current_task() and not connection.invalidated:
            try:
                _run_async(connection, lambda _: self.lock.acquire())
            except BaseException:
                # The wait was cancelled and nothing is rolled back, so the connection must not return to the pool.
                connection.invalidate()
                raise
            self.lock.release()


_publishers: WeakKeyDictionary[sqlalchemy.Connection, _Publisher] = WeakKeyDictionary()


@contextmanager
def exclusive(connection: sqlalchemy.Connection) -> Iterator[None]:
    """Waits for a commit or rollback that is in flight, and holds back later ones. The caller then checks its transaction."""
    import sqlalchemy.event

    if not connection.dialect.is_async:
        yield
        return
    if connection not in _publishers:
        _publishers[connection] = _Publisher()
        for event in ("commit", "rollback", "release_savepoint", "rollback_savepoint"):
            sqlalchemy.event.listen(connection, event, _publishers[connection].before_end)
    publisher = _publishers[connection]
    _run_async(connection, lambda _: publisher.lock.acquire())
    publisher.task = asyncio.current_task()
    try:
        if not connection.closed:
            _run_async(connection, lambda driver: _until_idle(connection.dialect.driver, driver))
        yield
    finally:
        publisher.task = None
        publisher.lock.release()


async def _until_idle(name: str, driver: Any) -> None:
    """Waits for the calls that psycopg or aiosqlite have queued. The others reject a call that overlaps with another."""
    if name.startswith("psycopg"):
        async with driver.lock:
            pass
    elif name == "aiosqlite":
        await driver.cursor()
    elif name == "asyncpg" and not driver.is_in_transaction():
        # A rollback may have completed without its task having resumed.
        await asyncio.sleep(0)


def _run_async(connection: sqlalchemy.Connection, function: Callable[[Any], Any]) -> None:
    """Awaits a function of the driver's connection from SQLAlchemy's synchronous code."""
    adapter: Any = connection.connection.dbapi_connection
    adapter.run_async(function)
