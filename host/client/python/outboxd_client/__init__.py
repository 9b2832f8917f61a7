"""`publish` writes a message for outboxd in the caller's own open transaction: the message is delivered if that commits.

    with connection.transaction():
        connection.execute("insert into orders (id) values (%s)", [1042])
        publish(connection, "orders.created", {"order": 1042})

`outboxd_client.aio` has the same functions for async connections and sessions, and `outboxd_client.testing` has test helpers.
"""

from collections.abc import Iterable, Mapping
from datetime import timedelta
from uuid import UUID

from . import drivers, endpoints, routines
from .encoding import Default
from .errors import DedupKeyUnsettled, EndpointNotFound, Invalid, InvalidEndpoint, PublishError
from .flow import Insertion, Plan, Published
from .message import PAYLOAD_BYTES_MAX_DEFAULT, NewMessage
from .routines import Cancelled
from .schema import outbox_tables

__all__ = [
    "PAYLOAD_BYTES_MAX_DEFAULT",
    "Cancelled",
    "DedupKeyUnsettled",
    "EndpointNotFound",
    "Insertion",
    "Invalid",
    "InvalidEndpoint",
    "NewMessage",
    "PublishError",
    "Published",
    "cancel",
    "cancel_id",
    "endpoints",
    "outbox_tables",
    "publish",
    "publish_many",
    "replace",
]


def publish(
    connection: object,
    topic: str,
    payload: object,
    *,
    key: str | None = None,
    headers: Mapping[str, str | None] | None = None,
    delay: timedelta | None = None,
    expires: timedelta | None = None,
    dedup_key: str | None = None,
    id: UUID | None = None,
    content_type: str | None = None,
    tenant: str | int | UUID | None = None,
    table: str = "outbox",
    payload_max: int = PAYLOAD_BYTES_MAX_DEFAULT,
    default: Default | None = None,
) -> Published:
    """Publishes one message in the open transaction of a connection or session.

    `NewMessage` describes the arguments of a message. `table` is written as in outboxd's configuration. `payload_max` is the
    largest payload in bytes, and should be the relay's. `default` converts payload values of unsupported types, as in
    `json.dumps`.
    """
    message = NewMessage(
        topic,
        payload,
        key=key,
        headers=headers,
        delay=delay,
        expires=expires,
        dedup_key=dedup_key,
        id=id,
        content_type=content_type,
        tenant=tenant,
    )
    return publish_many(connection, [message], table=table, payload_max=payload_max, default=default)[0]


def publish_many(
    connection: object,
    messages: Iterable[NewMessage],
    *,
    table: str = "outbox",
    payload_max: int = PAYLOAD_BYTES_MAX_DEFAULT,
    default: Default | None = None,
) -> list[Published]:
    """Publishes messages in their order, and answers in the same order. All are checked before the first is written."""
    return drivers.publish(connection, Plan.of(messages, table, payload_max, default))


def cancel(connection: object, topic: str, key: str, *, table: str = "outbox") -> Cancelled:
    """Cancels the unfinished messages of a topic and key, and their fan-out copies, in the open transaction."""
    return drivers.publish(connection, routines.cancel(table, topic, key))


def cancel_id(connection: object, id: UUID, *, table: str = "outbox") -> Cancelled:
    """Cancels one message, or its fan-out copies if it was copied already, in the open transaction."""
    return drivers.publish(connection, routines.cancel_id(table, id))


def replace(
    connection: object,
    topic: str,
    replace_key: str,
    payload: object,
    *,
    key: str | None = None,
    headers: Mapping[str, str | None] | None = None,
    delay: timedelta | None = None,
    max_wait: timedelta | None = None,
    expires: timedelta | None = None,
    dedup_key: None = None,
    content_type: str | None = None,
    table: str = "outbox",
    payload_max: int = PAYLOAD_BYTES_MAX_DEFAULT,
    default: Default | None = None,
) -> Published:
    """Publishes a message, and cancels the earlier ones with its topic and replace key ("latest wins").

    With `delay` this is a debounce, which postpones delivery by at most `max_wait`. `key` defaults to the replace key. Other
    publishers of the replace key wait until the transaction ends. A dedup key is an error.
    """
    message = NewMessage(
        topic, payload, key=key, headers=headers, delay=delay, expires=expires, dedup_key=dedup_key, content_type=content_type
    )
    return drivers.publish(connection, routines.replace(table, replace_key, message, max_wait, payload_max, default))
