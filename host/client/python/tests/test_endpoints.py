"""Managing endpoints on every driver. tests/store/endpoints covers the routines' rules."""

import asyncio
import traceback
from datetime import UTC, datetime, timedelta
from typing import Any
from uuid import uuid4

import pytest
from scratch import Database, blocks
from stages import DRIVERS, TESTED_DRIVERS, Stage, done

from outboxd_client import EndpointNotFound, Invalid, InvalidEndpoint, aio, endpoints
from outboxd_client.testing import assert_published, create_outbox

URL = "https://acme.example/hooks?a=%20&b=:c"
SECRET = "whsec_" + "c2VjcmV0" * 4
CONFIG = {"filter": {"payload.city": ["Köln %s", "\\u0000"], "payload.id": {"min": 2**53 + 1}}, "format": "slack"}


class Rollback(Exception):
    pass


async def manage(stage: Stage) -> None:
    tenant = f"Äcme ☃ {uuid4()}"

    async def call(function: str, *arguments: object, of: str = tenant, **options: object) -> Any:
        module = aio.endpoints if stage.is_async else endpoints
        return await done(getattr(module, function)(stage.connection, of, *arguments, table="cancellable", **options))

    async def alone(function: str, *arguments: object, **options: Any) -> Any:
        async with stage.begin():
            await stage.write_order(uuid4().int >> 72)
            return await call(function, *arguments, **options)

    added = await alone("add", URL, topics=["ü.*", 'a,"b"'], headers={"x-key": "%s 'a' \\"})
    with pytest.raises(Rollback):
        async with stage.begin():
            await stage.write_order(uuid4().int >> 72)
            await call("add", URL)
            await call("configure", added.id, CONFIG)
            await call("delete", added.id)
            raise Rollback
    [found] = await alone("list")
    assert (found.id, found.url, found.topics, found.headers) == (added.id, URL, ["ü.*", 'a,"b"'], {"x-key": "%s 'a' \\"})
    assert abs(found.created_at - datetime.now(UTC)) < timedelta(minutes=10)

    assert found.config == {}
    await alone("configure", added.id, CONFIG)
    with pytest.raises(InvalidEndpoint, match=r"^invalid endpoint filter: give each field a value.* 9}$"):
        await alone("configure", added.id, {"filter": {"payload.city": []}})
    await alone("update", added.id, headers={})
    assert await alone("rotate", added.id, grace=timedelta(hours=2), secret=SECRET) == SECRET
    assert (await alone("send_test", added.id)).version == 7
    await alone("disable", added.id, reason="ünpaid")
    found = await alone("get", added.id)
    assert (found.url, found.headers, found.state, found.disabled_reason) == (URL, {}, "disabled", "ünpaid")
    assert found.config == CONFIG
    assert round((found.previous_secret_expires_at - found.created_at) / timedelta(hours=1)) == 2

    with pytest.raises(InvalidEndpoint, match=r"^the endpoint is disabled; enable it before you send a test event$"):
        await alone("send_test", added.id)
    with pytest.raises(EndpointNotFound):
        await alone("enable", added.id, of="other")
    with pytest.raises(InvalidEndpoint, match=r"^invalid endpoint URL: .* fragment$") as refused:
        await alone("add", "acme.example", secret=SECRET)
    assert SECRET not in "".join(traceback.format_exception(refused.value))

    await alone("enable", added.id)
    assert (await alone("get", added.id)).state == "enabled"
    await alone("delete", added.id)
    assert await alone("get", added.id) is None


@pytest.mark.parametrize("driver", TESTED_DRIVERS)
def test_endpoints_change_with_the_callers_transaction(driver: str) -> None:
    async def run() -> None:
        async with DRIVERS[driver].open() as stage:
            await manage(stage)

    asyncio.run(run())


def test_the_documented_example_works_on_the_test_helpers_outbox(database: Database) -> None:
    create_outbox(database.engine)
    with database.engine.begin() as connection:
        names: dict[str, Any] = {"connection": connection}
        exec(blocks("reference/endpoints-sql.md", "Clients", "python")[0], names)
        sent = endpoints.send_test(connection, "acme", names["added"].id)

    assert database.rows("select secret, previous_secret from outbox_endpoints") == [(names["secret"], names["added"].secret)]
    assert assert_published(database.engine, "outboxd.endpoint.test").id == sent
    assert "whsec_" not in repr(names["added"])


def test_an_outbox_without_endpoints_names_the_command(database: Database) -> None:
    with pytest.raises(Invalid, match="outboxd migrate"), database.engine.begin() as connection:
        endpoints.add(connection, "acme", URL)


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({"url": None}, "the endpoint's URL is of type NoneType; pass a str"),
        ({"url": "https://a.example/\0"}, "the endpoint's URL contains a NUL"),
        ({"topics": "orders.*"}, "invalid endpoint topics: pass a list"),
        ({"headers": {"a": 1}}, "the endpoint's header value is of type int; pass a str"),
        ({"headers": [("a", "b")]}, "invalid endpoint headers: pass a dict of strings"),
    ],
)
def test_bad_input_gets_one_line(options: dict[str, Any], error: str) -> None:
    arguments: dict[str, Any] = {"url": URL, **options}
    with pytest.raises(InvalidEndpoint, match=f"^{error}"):
        endpoints.add(None, "acme", **arguments)


@pytest.mark.parametrize("value", [float("nan"), {"eu"}, "e\0u"])
def test_a_config_that_no_database_can_store_gets_one_line(value: object) -> None:
    with pytest.raises(InvalidEndpoint, match="config"):
        endpoints.configure(None, "acme", "ep_1", {"filter": {"payload.region": value}})
