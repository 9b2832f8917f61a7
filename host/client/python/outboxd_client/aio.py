"""The functions of `outboxd_client` for async connections and sessions."""

from collections.abc import Iterable, Mapping
from datetime import timedelta
from uuid import UUID

from . import aio_endpoints as endpoints
from . import drivers, routines
from .encoding import Default
from .flow import Plan, Published
from .message import PAYLOAD_BYTES_MAX_DEFAULT, NewMessage
from .routines import Cancelled

__all__ = ["cancel", "cancel_id", "endpoints", "publish", "publish_many", "replace"]


async def publish(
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
    """`outboxd_client.publish` for an async connection or session."""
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
    return (await publish_many(connection, [message], table=table, payload_max=payload_max, default=default))[0]


async def publish_many(
    connection: object,
    messages: Iterable[NewMessage],
    *,
    table: str = "outbox",
    payload_max: int = PAYLOAD_BYTES_MAX_DEFAULT,
    default: Default | None = None,
) -> list[Published]:
    """`outboxd_client.publish_many` for an async connection or session."""
    return await drivers.publish_async(connection, Plan.of(messages, table, payload_max, default))


async def cancel(connection: object, topic: str, key: str, *, table: str = "outbox") -> Cancelled:
    """`outboxd_client.cancel` for an async connection or session."""
    return await drivers.publish_async(connection, routines.cancel(table, topic, key))


async def cancel_id(connection: object, id: UUID, *, table: str = "outbox") -> Cancelled:
    """`outboxd_client.cancel_id` for an async connection or session."""
    return await drivers.publish_async(connection, routines.cancel_id(table, id))


async def replace(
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
    """`outboxd_client.replace` for an async connection or session."""
    message = NewMessage(
        topic, payload, key=key, headers=headers, delay=delay, expires=expires, dedup_key=dedup_key, content_type=content_type
    )
    return await drivers.publish_async(connection, routines.replace(table, replace_key, message, max_wait, payload_max, default))
