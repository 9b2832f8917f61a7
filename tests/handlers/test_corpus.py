"""Correct handlers, run by a real relay. It must neither overrule them nor repeat their writes.

A model wrote them from the user docs, without reading outboxd's checks. If one fails, fix outboxd and not the handler.
"""

import json
import sqlite3
from collections.abc import Iterator
from typing import Any

import pytest
from corpus_relay import HANDLERS, Handler, Relay, Request, start_relay


@pytest.fixture(scope="module", params=["js", "python"])
def relay(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Relay]:
    with start_relay(tmp_path_factory.mktemp("corpus"), request.param) as relay:
        yield relay


@pytest.mark.parametrize("handler", HANDLERS, ids=lambda handler: handler.name)
def test_a_correct_handler_gets_its_way(relay: Relay, handler: Handler) -> None:
    rows = relay.deliver(handler)

    count = len(handler.batch) or 1
    for message in rows[:count]:
        assert message["state"] == handler.state, message["last_error"]
        if handler.error:
            assert (message["reason"], message["last_error"]) == ("cancelled", handler.error)
    assert_requests(relay.api.requests, handler)
    assert len(rows[count:]) == len(handler.follow_ups)
    for row, expected in zip(rows[count:], handler.follow_ups, strict=True):
        assert_follow_up(row, expected)


def assert_requests(requests: list[Request], handler: Handler) -> None:
    writes = [request for request in requests if not request.name.startswith("GET ")]
    expected: list[dict[str, Any]] = [{"request": write} if isinstance(write, str) else write for write in handler.writes]
    if handler.any_order:
        writes.sort(key=lambda write: write.name)
        expected.sort(key=lambda write: write["request"])

    assert [write.name for write in writes] == [write["request"] for write in expected]
    assert {request.name for request in requests} == set(handler.responses)
    for write, wanted in zip(writes, expected, strict=True):
        assert write.headers.items() >= wanted.get("headers", {}).items()
        if "text" in wanted:
            assert write.text == wanted["text"]
        if "json" in wanted:
            assert json.loads(write.text) == json.loads(wanted["json"])
    for name, count in handler.distinct_keys.items():
        assert len({write.headers["idempotency-key"] for write in writes if write.name == name}) == count


def assert_follow_up(row: sqlite3.Row, expected: dict[str, Any]) -> None:
    assert row["topic"] == expected["topic"]
    assert row["key"] == expected.get("key")
    assert json.loads(row["payload"]) == json.loads(expected["payload"])
    assert json.loads(row["headers"]).items() >= expected.get("headers", {}).items()
    assert round((row["available_at"] - row["created_at"]) / 60_000) == expected.get("delay_minutes", 0)
