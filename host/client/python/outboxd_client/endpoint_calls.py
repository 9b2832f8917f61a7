"""The statements behind `endpoints`. The database's routines check the rules, so that all clients agree."""

import json
import re
import secrets
from base64 import b64encode
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any, Literal
from uuid import UUID

from . import mysql
from .errors import EndpointNotFound, Invalid, InvalidEndpoint
from .flow import Row, Steps, as_text
from .message import check_text, milliseconds
from .routines import Call
from .statements import Placeholders
from .table import derived_name, qualified_name

_REFUSAL = re.compile(r"(?:^|: )((?:invalid endpoint |endpoint not found|the tenant already has |the endpoint is disabled).*)")
_TEXTS = ("id", "url", "topics", "headers", "config", "state", "disabled_reason", "last_error")
_TIMES = ("disabled_at", "failing_since", "previous_secret_expires_at", "created_at")


@dataclass(frozen=True)
class AddedEndpoint:
    """A new endpoint."""

    id: str
    secret: str = field(repr=False)
    """Give it to your customer, who verifies signatures with it."""


@dataclass(frozen=True)
class Endpoint:
    """A customer's webhook endpoint, without its secrets."""

    id: str
    url: str
    topics: list[str]
    headers: dict[str, str] = field(repr=False)
    """Once the endpoint is sealed, `[secret]` stands for each value, and for any credential in `url`."""
    config: dict[str, Any]
    """Its `filter` and its `format`."""
    state: Literal["enabled", "disabled"]
    disabled_at: datetime | None
    disabled_reason: str | None
    failing_since: datetime | None
    """The first failure since the last success."""
    last_error: str | None
    previous_secret_expires_at: datetime | None
    """The end of the latest rotation's grace period."""
    created_at: datetime


class _Change[Result](Call[Result]):
    """A call of one of the routines for endpoints."""

    def _name_in_errors(self) -> str:
        return derived_name(self.table, "endpoint")

    def _finish(self, steps: Steps[str]) -> Steps[Result]:
        try:
            return (yield from super()._finish(steps))
        except Exception as error:
            refusal = _refusal(error)
            if refusal is None:
                raise
            # An ORM's error quotes the parameters, and so the secret.
            raise refusal from None

    def _on_sqlite(self, placeholders: Placeholders) -> Steps[str]:
        action = self.routine.removeprefix("endpoint_")
        target = placeholders.escape(qualified_name("sqlite", self.table, "endpoint_call"))
        values = ", ".join(f"json_extract(n.value, '$.{column}')" for column in self.arguments)
        insert = (
            f"insert into {target} (action, {', '.join(self.arguments)}) "
            f"select '{action}', {values} from (select {placeholders.places[0]} as value) as n "
            f"returning {'message_id' if action == 'test' else 'id'}"
        )
        return as_text((yield insert, self._json())[0][0])

    def _mysql_result(self) -> Steps[str]:
        variable = {"endpoint_add": "@outbox_endpoint_id", "endpoint_test": "@outbox_id"}.get(self.routine)
        return as_text((yield f"select {variable}", ())[0][0]) if variable else ""


class _Read[Result](_Change[Result]):
    """Selects a tenant's endpoints, each as JSON, which every driver returns alike."""

    def _on_postgres(self, placeholders: Placeholders, autocommit: bool) -> Steps[str]:
        fields = _fields("floor(extract(epoch from {}) * 1000)")
        return self._select("postgresql", placeholders, f"cast(json_build_object({fields}) as text)", "cast({} as text)")

    def _on_sqlite(self, placeholders: Placeholders) -> Steps[str]:
        return self._select("sqlite", placeholders, f"json_object({_fields('{}')})", "{}")

    def _on_mysql(self, placeholders: Placeholders, check_transaction: Steps[None]) -> Steps[str]:
        fields = _fields("timestampdiff(microsecond, '1970-01-01', {}) div 1000")
        yield from check_transaction
        # Hexadecimal digits do not depend on the connection's character set.
        return (yield from self._select("mysql", placeholders, f"hex(concat(json_object({fields})))", "from_base64({})"))

    def _select(self, database: str, placeholders: Placeholders, column: str, parameter: str) -> Steps[str]:
        source = placeholders.escape(qualified_name(database, self.table, "endpoints"))
        select = f"select {column} from {source} where tenant = {parameter.format(placeholders.places[0])}"
        tenant = self.arguments["tenant"]
        if database == "mysql":
            texts = [bytes.fromhex(as_text(row[0])).decode() for row in (yield select, (mysql.base64(tenant),))]
        else:
            texts = [as_text(row[0]) for row in (yield select, (tenant,))]
        return f"[{','.join(texts)}]"


def add(
    table: str, tenant: str, url: str, topics: Iterable[str] | None, headers: Mapping[str, str] | None, secret: str | None
) -> Call[AddedEndpoint]:
    chosen = _secret(secret)
    arguments = {"tenant": _text("tenant", tenant), **_target(_text("URL", url), topics, headers), "secret": chosen}
    return _Change(table, "endpoint_add", arguments, lambda result: AddedEndpoint(result.partition(",")[0], chosen))


def update(
    table: str, tenant: str, id: str, url: str | None, topics: Iterable[str] | None, headers: Mapping[str, str] | None
) -> Call[None]:
    return _change(table, "update", tenant, id, _target(url, topics, headers), _nothing)


def configure(table: str, tenant: str, id: str, config: Mapping[str, object]) -> Call[None]:
    try:
        text = json.dumps(config, allow_nan=False, ensure_ascii=False, separators=(",", ":"))
    except TypeError, ValueError:
        raise InvalidEndpoint("invalid endpoint config: pass a dict of JSON values") from None
    # PostgreSQL would refuse an escaped NUL with an error of its own.
    _text("config", text.replace("\\\\", "").replace("\\u0000", "\0"))
    return _change(table, "configure", tenant, id, {"config": text}, _nothing)


def rotate(table: str, tenant: str, id: str, grace: timedelta | None, secret: str | None) -> Call[str]:
    chosen = _secret(secret)
    return _change(table, "rotate", tenant, id, {"grace_ms": milliseconds("grace", grace), "secret": chosen}, lambda _: chosen)


def disable(table: str, tenant: str, id: str, reason: str | None) -> Call[None]:
    return _change(table, "disable", tenant, id, {"reason": None if reason is None else _text("reason", reason)}, _nothing)


def enable(table: str, tenant: str, id: str) -> Call[None]:
    return _change(table, "enable", tenant, id, {}, _nothing)


def delete(table: str, tenant: str, id: str) -> Call[None]:
    return _change(table, "delete", tenant, id, {}, _nothing)


def send_test(table: str, tenant: str, id: str) -> Call[UUID]:
    return _change(table, "test", tenant, id, {}, UUID)


def select(table: str, tenant: str) -> Call[list[Endpoint]]:
    return _Read(table, "endpoints", {"tenant": _text("tenant", tenant)}, _endpoints)


def get(table: str, tenant: str, id: str) -> Call[Endpoint | None]:
    def find(result: str) -> Endpoint | None:
        return next((endpoint for endpoint in _endpoints(result) if endpoint.id == id), None)

    return _Read(table, "endpoints", {"tenant": _text("tenant", tenant)}, find)


def _change[Result](table: str, action: str, tenant: str, id: str, more: Row, parse: Callable[[str], Result]) -> Call[Result]:
    return _Change(table, f"endpoint_{action}", {"tenant": _text("tenant", tenant), "id": _text("ID", id), **more}, parse)


def _target(url: str | None, topics: Iterable[str] | None, headers: Mapping[str, str] | None) -> Row:
    row: Row = {"url": None if url is None else _text("URL", url), "topics": None, "headers": None}
    if topics is not None:
        if isinstance(topics, str) or not isinstance(topics, Iterable):
            raise InvalidEndpoint('invalid endpoint topics: pass a list, as in ["orders.*"]')
        row["topics"] = json.dumps([_text("topic", topic) for topic in topics], ensure_ascii=False)
    if headers is not None:
        if not isinstance(headers, Mapping):
            raise InvalidEndpoint("invalid endpoint headers: pass a dict of strings")
        row["headers"] = json.dumps({_text("header name", name): _text("header value", value) for name, value in headers.items()})
    return row


def _secret(imported: str | None) -> str:
    """MariaDB before 10.10 cannot generate one."""
    return f"whsec_{b64encode(secrets.token_bytes(24)).decode()}" if imported is None else _text("secret", imported)


def _text(name: str, value: object) -> str:
    try:
        return check_text(f"endpoint's {name}", value, shown=False)
    except Invalid as error:
        raise InvalidEndpoint(str(error)) from None


def _nothing(_: str) -> None:
    return None


def _refusal(error: BaseException) -> Invalid | None:
    """Finds a routine's error in the driver's, which SQLAlchemy and Django wrap."""
    while error.__cause__ is not None:
        error = error.__cause__
    for argument in error.args:
        if found := _REFUSAL.search(str(argument).partition("\n")[0]):
            return (EndpointNotFound if found[1].startswith("endpoint not found") else InvalidEndpoint)(found[1])
    return None


def _fields(in_milliseconds: str) -> str:
    return ", ".join([f"'{name}', {name}" for name in _TEXTS] + [f"'{name}', {in_milliseconds.format(name)}" for name in _TIMES])


def _endpoints(result: str) -> list[Endpoint]:
    def convert(name: str, value: Any) -> Any:
        if name in _TIMES and value is not None:
            return datetime.fromtimestamp(value / 1000, UTC)
        if name == "config" and value is None:
            return {}
        # Only PostgreSQL stores these as more than text.
        return json.loads(value) if name in ("topics", "headers", "config") and isinstance(value, str) else value

    endpoints = (Endpoint(**{name: convert(name, value) for name, value in row.items()}) for row in json.loads(result))
    return sorted(endpoints, key=lambda endpoint: endpoint.id)
