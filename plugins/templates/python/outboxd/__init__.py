"""Requests, messages, checkpoints, secrets, settings and the log."""

import json
import re
import zlib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from componentize_py_types import Err
from wit_world.imports import context, store

from . import exact_json, unchecked
from .answers import Failure, cancel, no_answer, retry, throttled, well_formed
from .headers import ResponseHeaders
from .host_log import log
from .messages import (
    JSON_TYPE,
    BrokerMessage,
    Bytes,
    Message,
    as_json,
    is_encoded,
    pairs_of,
    publish,
    require_strings,
    save,
    saved,
    send_all_to_broker,
    send_to_broker,
    write_to_redis,
)
from .placeholders import secret, with_marker
from .places import refusal
from .sender import idempotency_key, retry_after_ms, send, why_incomplete
from .signing import read_secret, sign_jwt

__all__ = [
    "Answer",
    "BrokerMessage",
    "Failure",
    "Message",
    "cancel",
    "get",
    "idempotency_key",
    "json_of",
    "log",
    "outbox_name",
    "post",
    "publish",
    "read_secret",
    "request",
    "retry",
    "save",
    "saved",
    "secret",
    "send_all_to_broker",
    "send_to_broker",
    "setting",
    "sign_jwt",
    "throttled",
    "typed_setting",
    "write_to_redis",
]

Headers = Mapping[str, str]
# Followed by a setting's name, it is a key that wit/README.md reserves.
SETTING_TYPE = "outboxd:setting-type:"
PARSERS = {"boolean": {"true": True, "false": False}.__getitem__, "integer": int, "float": float, "string": str}
# Types whose bodies can't be JSON.
FORM_OR_XML = re.compile(r"form-(data|urlencoded)|[/+]xml\b")
CHARSET = re.compile(r'charset="?([\w.:-]+)', re.IGNORECASE)


@dataclass
class Answer:
    """A target's answer, whatever its status. Header names are in lower case."""

    status: int
    headers: dict[str, str]
    text: str
    retry_after_ms: int | None

    @property
    def ok(self) -> bool:
        """Whether the status is 200 to 299."""
        return 200 <= self.status < 300

    @property
    def status_code(self) -> int:
        return self.status

    def json(self) -> Any:
        """The body as JSON. If it is none the message is tried again."""
        try:
            return exact_json.loads(self.text)
        except ValueError as error:
            raise retry(f"the response is not JSON: {error}: {self.text}") from None


class Unreadable(Answer):
    """A successful response whose body is incomplete. Reading it retries the message."""

    @property
    def text(self) -> str:
        raise retry(self.why)

    @text.setter
    def text(self, why: str) -> None:  # pyright: ignore[reportIncompatibleVariableOverride]
        self.why = why


def json_of(message: Message) -> Any:
    """The payload. If it is not valid JSON the message is cancelled."""
    if not hasattr(message, "payload"):
        raise refusal("json_of takes the message: write json_of(message), or response.json()")
    try:
        return exact_json.loads(message.payload)
    except ValueError as error:
        raise cancel(f"the payload is in an unexpected format: {error}") from None


def setting(name: str) -> str:
    """Returns a value of `[settings]` in the manifest, always as a string. Retries the message if it is missing."""
    value = store.get(name)
    if value is None:
        raise retry(f'the manifest has no "{name}" in [settings]')
    return with_marker(value)


def typed_setting(name: str) -> Any:
    """Like `setting`, but returns a bool, an int or a float if the manifest has one."""
    text = setting(name)
    # The manifest decides, since a value from outboxd.toml or a test case is always a string.
    kind = store.get(SETTING_TYPE + name)
    if kind is None:
        raise retry(f'the type of "{name}" is unknown: give it a value in the manifest\'s [settings], or upgrade this relay')
    try:
        return PARSERS[kind](text)
    except KeyError, ValueError:
        raise retry(f'the setting "{name}" is not a valid {kind}: correct it, or read it with setting()') from None


def outbox_name() -> str | None:
    """Returns the name of the message's outbox, such as `tenants/acme`, or None if the relay has a single `database`."""
    return context.outbox()


def get(url: str, headers: Headers | None = None, *, timeout: float | None = None) -> Answer:
    return request("GET", url, headers, timeout=timeout)


def post(url: str, value: Any, headers: Headers | None = None, *, timeout: float | None = None) -> Answer:
    """POSTs a value as JSON. Bytes, such as `message.payload`, are sent unchanged."""
    pairs = pairs_of(headers)
    kind = next((text.lower() for name, text in pairs if name.lower() == "content-type"), None)
    if kind is None:
        pairs.insert(0, ("content-type", JSON_TYPE))
    if isinstance(value, Bytes):
        return exchange("POST", url, pairs, bytes(value), timeout)
    if kind and "json" not in kind and (isinstance(value, str) or FORM_OR_XML.search(kind)):
        raise refusal(f'post sends JSON, not {kind}: encode the body, and use request("POST", url, headers, body)')
    if is_encoded(value):
        raise refusal("the body is already JSON, and post would encode it again: leave out json.dumps")
    return exchange("POST", url, pairs, as_json(value, (", ", ": ")), timeout)


def request(
    method: str, url: str, headers: Headers | None = None, body: str | bytes | None = None, *, timeout: float | None = None
) -> Answer:
    """Sends a request and returns the answer, whatever its status. If none comes the message is tried again.

    Unless you set `idempotency-key`, a request gets a default key, which follows its method, URL and body.
    `timeout` is in seconds.
    """
    if not isinstance(method, str) or "/" in method:
        raise refusal("the method is missing: write request(method, url, headers, body)")
    if not isinstance(body, str | Bytes | None):
        raise refusal("the body must be a string or bytes: convert an object with json.dumps")
    content = well_formed(body).encode() if isinstance(body, str) else bytes(body or b"")
    return exchange(method, url, pairs_of(headers), content, timeout)


def exchange(method: str, url: str, headers: list[tuple[str, str]], body: bytes, timeout: float | None) -> Answer:
    require_strings(url=url)
    try:
        answer = send(method, url, headers, body, timeout)
    except Err as error:
        raise no_answer(error, url) from None
    came = dict(answer.headers)
    content, problem = answer.body, why_incomplete(answer)
    encoding = came.get("content-encoding", "").lower()
    if content and not problem and encoding in ("gzip", "deflate", "br", "zstd"):
        try:
            content = zlib.decompress(content, zlib.MAX_WBITS | 32)
        except zlib.error as error:
            problem = f"the response's {encoding} cannot be decompressed: {error}"
    # The start of an error's text still explains its status.
    if problem and answer.status < 300:
        return Unreadable(answer.status, ResponseHeaders(came), problem, retry_after_ms(came))
    result = Answer(answer.status, ResponseHeaders(came), text_of(content, came.get("content-type", "")), retry_after_ms(came))
    if answer.status >= 300:
        unchecked.expect_check(result, answer.status, method, url)
    return result


def text_of(content: bytes, content_type: str) -> str:
    """Decodes a body as httpx does, by its charset or as UTF-8, and drops a byte order mark."""
    charset = CHARSET.search(content_type)
    try:
        text = content.decode(charset[1] if charset else json.detect_encoding(content), "replace")
    except LookupError:
        text = content.decode("utf-8", "replace")
    return text.removeprefix("\ufeff")
