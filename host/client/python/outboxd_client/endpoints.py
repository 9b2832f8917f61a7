"""Manages your customers' webhook endpoints in your own open transaction.

    with connection.transaction():
        connection.execute("insert into customers (id) values ('acme')")
        added = endpoints.add(connection, "acme", "https://acme.example/hooks", topics=["orders.*"])

Every function takes the tenant, and never finds another tenant's endpoint. Bad input raises `InvalidEndpoint`, and an unknown ID
raises `EndpointNotFound`. Either can abort a PostgreSQL transaction. `table` is written as in outboxd's configuration.
"""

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


def add(
    connection: object,
    tenant: str,
    url: str,
    *,
    topics: Iterable[str] | None = None,
    headers: Mapping[str, str] | None = None,
    secret: str | None = None,
    table: str = "outbox",
) -> AddedEndpoint:
    """Adds an endpoint. By default it receives all topics and gets a new secret.

    `topics` are patterns such as `orders.*`, `headers` are sent with each request, and `secret` imports a `whsec_` secret.
    """
    return drivers.publish(connection, endpoint_calls.add(table, tenant, url, topics, headers, secret))


def update(
    connection: object,
    tenant: str,
    id: str,
    *,
    url: str | None = None,
    topics: Iterable[str] | None = None,
    headers: Mapping[str, str] | None = None,
    table: str = "outbox",
) -> None:
    """Changes what is given. Waiting deliveries go to the new URL."""
    drivers.publish(connection, endpoint_calls.update(table, tenant, id, url, topics, headers))


def configure(connection: object, tenant: str, id: str, config: Mapping[str, object], *, table: str = "outbox") -> None:
    """Replaces the endpoint's filter and format, as in `{"filter": {"payload.region": "eu"}, "format": "slack"}`."""
    drivers.publish(connection, endpoint_calls.configure(table, tenant, id, config))


def rotate(
    connection: object, tenant: str, id: str, *, grace: timedelta | None = None, secret: str | None = None, table: str = "outbox"
) -> str:
    """Replaces the secret and returns the new one. The old one signs too during `grace`, 24 hours by default."""
    return drivers.publish(connection, endpoint_calls.rotate(table, tenant, id, grace, secret))


def disable(connection: object, tenant: str, id: str, *, reason: str | None = None, table: str = "outbox") -> None:
    """Stops deliveries to an endpoint. The default reason is `manual`."""
    drivers.publish(connection, endpoint_calls.disable(table, tenant, id, reason))


def enable(connection: object, tenant: str, id: str, *, table: str = "outbox") -> None:
    """Resumes deliveries to an endpoint."""
    drivers.publish(connection, endpoint_calls.enable(table, tenant, id))


def delete(connection: object, tenant: str, id: str, *, table: str = "outbox") -> None:
    """Deletes an endpoint. It receives nothing more."""
    drivers.publish(connection, endpoint_calls.delete(table, tenant, id))


def send_test(connection: object, tenant: str, id: str, *, table: str = "outbox") -> UUID:
    """Publishes a test event for this endpoint alone, and returns its message ID."""
    return drivers.publish(connection, endpoint_calls.send_test(table, tenant, id))


def get(connection: object, tenant: str, id: str, *, table: str = "outbox") -> Endpoint | None:
    """One of the tenant's endpoints, or None."""
    return drivers.publish(connection, endpoint_calls.get(table, tenant, id))


def list(connection: object, tenant: str, *, table: str = "outbox") -> Sequence[Endpoint]:
    """The tenant's endpoints, oldest first."""
    return drivers.publish(connection, endpoint_calls.select(table, tenant))
