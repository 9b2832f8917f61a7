"""Runs a handler in your own Python, with the real SDK and a fake host."""

import contextlib
import dataclasses
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Literal

from wit_world.imports.messages import Failure_Retry, Message

from outboxd_runtime.handler import call_batch, call_one

from ..answers import Failure
from ..messages import CONTENT_TYPE, bytes_of
from .fake_host import SETTING_TYPES, FakeHost, Fault, encoded
from .isolation import isolated
from .records import Confirm, Delivery, GivenMessage, Reply, Verdict, Warnings
from .writes import decide

__all__ = ["Delivery", "deliver"]


def deliver(
    handler: Callable[[Any], object],
    *,
    message: GivenMessage | None = None,
    messages: Sequence[GivenMessage] | None = None,
    settings: Mapping[str, object] | None = None,
    secrets: Mapping[str, str] | None = None,
    replies: Sequence[Reply] = (),
    confirms: Sequence[Confirm] = (),
    saved: object = None,
    warnings: Warnings | None = None,
    defaults: Literal["0.7"] = "0.7",
) -> Delivery:
    """Makes one attempt with `handle` and a message, or with `handle_batch` and messages. It never reaches the network.

    Each request gets the next of `replies`, or fails to connect. Each broker message gets the next of `confirms`, or is
    confirmed. `secrets` has the values for `read_secret` and signatures, and `saved` is an earlier attempt's checkpoint.
    `warnings` has the manifest's `[warnings]`. `defaults` has no effect.
    """
    if not callable(handler):
        raise TypeError("deliver needs the handler: write deliver(handle, message=…)")
    if messages is not None and not messages:
        raise TypeError("`messages` is empty: add a message")
    if defaults != "0.7":
        raise TypeError(f'defaults: "{defaults}" is not supported: remove it; see docs/guides/upgrading.md')
    given = messages or [message or GivenMessage()]
    check_keys(given, GivenMessage)
    check_keys(replies, Reply)
    check_keys(confirms, Confirm)
    check_keys([warnings or {}], Warnings)
    for name in (name for name, value in (settings or {}).items() if not isinstance(value, tuple(SETTING_TYPES))):
        raise TypeError(f"the setting {name!r} must be a string, a number or a bool")
    batch = [message_of(each, number) for number, each in enumerate(given, 1 if messages else 0)]
    data = repr((given, replies, saved))
    delivery = Delivery(saved=saved)
    host = FakeHost(
        batch[0], bool(messages), settings or {}, secrets, data, iter(replies), iter(confirms), delivery, warnings or {}
    )

    failures: list[Failure | None] = []
    with isolated(host), contextlib.suppress(Fault):
        failures = call_batch(handler, batch) if messages else [call_one(handler, batch[0])]
        if not failures:
            host.halt("the batch was cancelled as a whole, so a relay would split it")
    outcomes = [Verdict("fault", host.fault) for _ in batch] if host.fault else [verdict_of(each) for each in failures]
    delivery.outcomes = decide(outcomes, host)
    failed = next((each for each in delivery.outcomes if each.outcome != "success"), None)
    return dataclasses.replace(delivery, **vars(failed), published=[]) if failed else delivery


def check_keys(entries: Iterable[Mapping[str, object]], kind: type) -> None:
    for name in (name for entry in entries for name in entry if name not in kind.__annotations__):
        raise TypeError(f"unknown key {name!r}; known: {', '.join(kind.__annotations__)}")


def message_of(given: GivenMessage, number: int) -> Message:
    headers = dict(given.get("headers", {}))
    if "content_type" in given and given["content_type"] != "application/json":
        headers[CONTENT_TYPE] = given["content_type"]
    return Message(
        id=given.get("id", str(uuid.UUID(int=number))),
        topic=given.get("topic", "test"),
        key=given.get("key"),
        payload=(encoded if CONTENT_TYPE in headers else bytes_of)(given.get("payload")),
        headers=sorted(headers.items()),
        attempt=given.get("attempt", 1),
        created_at_ms=given.get("created_at_ms", 0),
    )


def verdict_of(failure: Failure | None) -> Verdict:
    if failure and isinstance(failure.value, Failure_Retry):
        return Verdict("retry", str(failure), failure.value.value.after_ms)
    return Verdict("cancel", str(failure)) if failure else Verdict()
