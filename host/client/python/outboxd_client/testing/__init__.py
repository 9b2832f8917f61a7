"""Test helpers that create the outbox table and check what was published. They do not need the outboxd binary.

    create_outbox(engine)
    place_order(session, 1042)
    assert_published(session, "orders.created", {"order": 1042})

Each helper takes what `publish` takes, or a SQLAlchemy engine. It runs in the open transaction if there is one, and otherwise in
one of its own. `outboxd_client.testing.aio` has the same functions for async connections.
"""

from collections.abc import Mapping

from . import connections, operations
from .expected import ANY, Expected, Message

__all__ = ["Message", "assert_not_published", "assert_published", "clear_outbox", "create_outbox", "published"]


def create_outbox(connection: object, *, table: str = "outbox") -> None:
    """Creates the outbox as `outboxd migrate` does, unless it exists. On MySQL, creating it commits an open transaction."""
    connections.run(connection, table, operations.create)


def clear_outbox(connection: object, *, table: str = "outbox") -> None:
    """Deletes all messages and endpoints."""
    connections.run(connection, table, operations.clear)


def published(
    connection: object,
    topic: str | None = None,
    payload: object = ANY,
    *,
    key: str | None = None,
    headers: Mapping[str, str] | None = None,
    content_type: str | None = None,
    table: str = "outbox",
) -> list[Message]:
    """The messages that match all given arguments, oldest first.

    `payload` is encoded as `publish` would encode it. A dict in it matches an object that has at least its keys, and a list
    matches an array of the same length, element by element. A message may also have more `headers` than are given. With
    `content_type`, `payload` is the exact bytes of a binary payload.
    """
    return Expected.of(topic, payload, key, headers, content_type).select(connections.run(connection, table, operations.read))


def assert_published(
    connection: object,
    topic: str,
    payload: object = ANY,
    *,
    key: str | None = None,
    headers: Mapping[str, str] | None = None,
    content_type: str | None = None,
    count: int = 1,
    table: str = "outbox",
) -> Message:
    """Asserts that exactly `count` messages match, as in `published`, and returns the first."""
    __tracebackhide__ = True
    return Expected.of(topic, payload, key, headers, content_type).assert_some(
        connections.run(connection, table, operations.read), count
    )


def assert_not_published(
    connection: object,
    topic: str | None = None,
    payload: object = ANY,
    *,
    key: str | None = None,
    headers: Mapping[str, str] | None = None,
    content_type: str | None = None,
    table: str = "outbox",
) -> None:
    """Asserts that no message matches, as in `published`."""
    __tracebackhide__ = True
    Expected.of(topic, payload, key, headers, content_type).assert_count(connections.run(connection, table, operations.read), 0)
