"""The functions of `outboxd_client.endpoints` for async connections and sessions. Import it from `outboxd_client.aio`."""

from collections.abc import Iterable, Mapping, Sequence
from datetime import timedelta
from uuid import UUID

from . import drivers, endpoint_calls
from .endpoint_calls import AddedEndpoint, Endpoint

__all__ = [
    "AddedEndpoint",
    "Endpoint",
    "add",
    "configure",
    "delete",
    "disable",
    "enable",
    "get",
    "list",
    "rotate",
    "send_test",
    "update",
]


async def add(
    connection: object,
    tenant: str,
    url: str,
    *,
    topics: Iterable[str] | None = None,
    headers: Mapping[str, str] | None = None,
    secret: str | None = None,
    table: str = "outbox",
) -> AddedEndpoint:
    """`outboxd_client.endpoints.add` for an async connection or session."""
    return await drivers.publish_async(connection, endpoint_calls.add(table, tenant, url, topics, headers, secret))


async def update(
    connection: object,
    tenant: str,
    id: str,
    *,
    url: str | None = None,
    topics: Iterable[str] | None = None,
    headers: Mapping[str, str] | None = None,
    table: str = "outbox",
) -> None:
    """`outboxd_client.endpoints.update` for an async connection or session."""
    await drivers.publish_async(connection, endpoint_calls.update(table, tenant, id, url, topics, headers))


async def configure(connection: object, tenant: str, id: str, config: Mapping[str, object], *, table: str = "outbox") -> None:
    """`outboxd_client.endpoints.configure` for an async connection or session."""
    await drivers.publish_async(connection, endpoint_calls.configure(table, tenant, id, config))


async def rotate(
    connection: object, tenant: str, id: str, *, grace: timedelta | None = None, secret: str | None = None, table: str = "outbox"
) -> str:
    """`outboxd_client.endpoints.rotate` for an async connection or session."""
    return await drivers.publish_async(connection, endpoint_calls.rotate(table, tenant, id, grace, secret))


async def disable(connection: object, tenant: str, id: str, *, reason: str | None = None, table: str = "outbox") -> None:
    """`outboxd_client.endpoints.disable` for an async connection or session."""
    await drivers.publish_async(connection, endpoint_calls.disable(table, tenant, id, reason))


async def enable(connection: object, tenant: str, id: str, *, table: str = "outbox") -> None:
    """`outboxd_client.endpoints.enable` for an async connection or session."""
    await drivers.publish_async(connection, endpoint_calls.enable(table, tenant, id))


async def delete(connection: object, tenant: str, id: str, *, table: str = "outbox") -> None:
    """`outboxd_client.endpoints.delete` for an async connection or session."""
    await drivers.publish_async(connection, endpoint_calls.delete(table, tenant, id))


async def send_test(connection: object, tenant: str, id: str, *, table: str = "outbox") -> UUID:
    """`outboxd_client.endpoints.send_test` for an async connection or session."""
    return await drivers.publish_async(connection, endpoint_calls.send_test(table, tenant, id))


async def get(connection: object, tenant: str, id: str, *, table: str = "outbox") -> Endpoint | None:
    """`outboxd_client.endpoints.get` for an async connection or session."""
    return await drivers.publish_async(connection, endpoint_calls.get(table, tenant, id))


async def list(connection: object, tenant: str, *, table: str = "outbox") -> Sequence[Endpoint]:
    """`outboxd_client.endpoints.list` for an async connection or session."""
    return await drivers.publish_async(connection, endpoint_calls.select(table, tenant))
