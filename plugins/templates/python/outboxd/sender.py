"""Requests through the contract's `http`, each with an idempotency key of its own."""

import asyncio
import math
import re
import time
import uuid
from email.utils import parsedate_to_datetime

from componentize_py_types import Err, Result
from wit_world.imports import context, http, messages, store

from . import places, unchecked
from .places import refusal

# What a missing field and a template without its `f` turn into.
MISSING_VALUE = re.compile(r"([/=]|Bearer )None\b|(/|Bearer )(\{|%7B)[a-z_]+")

# Empty in a batch, and None outside a call.
message_id: str | None = None
in_flight: dict[int, asyncio.Future[Result[http.Response, http.HttpError]]] = {}


def idempotency_key(name: str, message: messages.Message | None = None) -> str:
    """Returns a key for the operation `name`, which is the same in every attempt of this message, and differs between messages.

    Pass it to an SDK, or send it as the `idempotency-key` header. It is a version 5 UUID of the message's ID and the name.
    In a batch, also pass the message.
    """
    if not isinstance(name, str | int | uuid.UUID) or name == "":
        raise refusal(f'idempotency_key needs the name of an operation, such as "charge", but got {name!r}')
    if message is not None and not hasattr(message, "id"):
        raise refusal(f"the second argument of idempotency_key is a message: put an ID into the name, as in '{name}-7'")
    id = message.id if message else message_id
    if id is None:
        raise RuntimeError("idempotency_key is only available inside handle")
    if not id:
        raise refusal(f"in a batch, idempotency_key needs the message: write idempotency_key({name!r}, message)")
    return str(uuid.uuid5(uuid.UUID(id), name if isinstance(name, str) else str(name)))


def send(method: str, url: str, headers: list[tuple[str, str]], body: bytes, timeout: float | None = None) -> http.Response:
    """Sends one request, and waits for it."""
    note_status = unchecked.note_start(method)
    response = http.send(request_of(method, url, headers, body, timeout))
    note_status(response.status)
    return response


async def send_async(method: str, url: str, headers: list[tuple[str, str]], body: bytes, timeout: float | None) -> http.Response:
    """The same while the event loop continues. Cancelling it aborts the request."""
    note_status = unchecked.note_start(method)
    id = http.start(request_of(method, url, headers, body, timeout))
    in_flight[id] = asyncio.get_running_loop().create_future()
    try:
        result = await in_flight[id]
    finally:
        if in_flight.pop(id, None):
            http.abort(id)
    if isinstance(result, Err):
        raise result
    note_status(result.value.status)
    return result.value


def wait(seconds: float | None) -> None:
    """Waits for one request in flight, and completes its future."""
    finished = http.wait(None if seconds is None else math.ceil(seconds * 1000))
    if finished is None:
        return
    id, result = finished
    future = in_flight.pop(id)
    if not future.cancelled():
        future.set_result(result)


def request_of(method: str, url: str, headers: list[tuple[str, str]], body: bytes, timeout: float | None) -> http.Request:
    """Adds the default headers. A header that the handler sets itself, in any case, replaces ours."""
    # Such text may also be data, so the request is still sent.
    if found := MISSING_VALUE.search(f"{url} {[value for _, value in headers if 'Bearer' in value]}"):
        advice = "check the name of the field or the setting, and write an f before a template"
        places.warn(places.with_place(f'a request\'s URL or header contains "{found[0]}": {advice}'))
    # The relay replaces this placeholder by the request's default key.
    key = store.get("outboxd:default-key")
    headers = traced(with_default(headers, "idempotency-key", key))
    return http.Request(method, url, headers, body, None if timeout is None else timeout_ms(timeout))


def why_incomplete(response: http.Response) -> str | None:
    return next((f"the response is incomplete: {why}" for name, why in response.headers if name == "outboxd-cut"), None)


def timeout_ms(seconds: float) -> int:
    """SDKs wait for minutes by default. A request ends before the call's deadline, so that the handler can report its failure."""
    return max(math.ceil(min(seconds * 1000, context.deadline_ms() * 0.9)), 1)


def traced(headers: list[tuple[str, str]]) -> list[tuple[str, str]]:
    """Adds the trace context, if there is one."""
    return with_default(headers, "traceparent", context.traceparent())


def with_default(headers: list[tuple[str, str]], name: str, value: str | None) -> list[tuple[str, str]]:
    return headers if not value or any(known.lower() == name for known, _ in headers) else [*headers, (name, value)]


def retry_after_ms(headers: dict[str, str]) -> int | None:
    """`Retry-After` in milliseconds: seconds, or an HTTP date. None if it asks for no wait that a clock can hold.

    A date counts from the answer's own `date`, so that a clock that is off does no harm.
    """
    value = headers.get("retry-after", "").strip()
    if not value:
        return None
    if value.isdecimal():
        return int(value) * 1000 if len(value) < 7 else None
    until, now = (seconds_of(headers.get(name, "")) for name in ("retry-after", "date"))
    wait = (until or 0) - (now or time.time())
    # `retry` would ignore a shorter delay.
    return max(int(wait * 1000), 1000) if wait > 0 else None


def seconds_of(date: str) -> float | None:
    try:
        return parsedate_to_datetime(date).timestamp()
    except ValueError, OverflowError:
        return None
