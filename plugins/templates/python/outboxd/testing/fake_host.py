"""The host's side of one call: it returns what the test has given, and records what the handler does.

It refuses what a relay refuses whatever the manifest says.
"""

import base64
import contextlib
import hmac
import itertools
import json
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from types import ModuleType
from typing import Any, NoReturn, get_args

from componentize_py_types import Err, Ok, Result
from wit_world.imports import brokers, context, http, logging, messages, outbox, secrets, store

from .. import exact_json
from ..messages import CONTENT_TYPE, as_json
from ..signing import Algorithm
from .default_keys import DEFAULT_KEY, default_id, default_key
from .records import Confirm, Delivery, FollowUp, Reply, Request, Send, Warnings
from .writes import OPT_OUT, Sent

DEADLINE_MS = 30_000
# A bool is an int too.
SETTING_TYPES = {bool: "boolean", int: "integer", float: "float", str: "string"}
TOKEN = r"[A-Za-z0-9_!#$%&'*+.^`|~-]+"
PLACEHOLDER = r"(?:\{\{|%7B%7B)secret(?::|%3A)(.+?)(?:\}\}|%7D%7D)"
NEEDS_ID = "a broker message needs an id in a batch; pass the ID of its outbox message"


class Fault(BaseException):
    """Ends a call."""


def encoded(value: object) -> bytes:
    return value if isinstance(value, bytes) else value.encode() if isinstance(value, str) else as_json(value)


def decoded(data: bytes) -> Any:
    try:
        return exact_json.loads(data.decode())
    except UnicodeDecodeError:
        return data
    except ValueError:
        return data.decode()


def result_of(function: Callable[..., Any], *arguments: object) -> Result[Any, Any]:
    try:
        return Ok(function(*arguments))
    except Err as error:
        return error


def size(*texts: str | None) -> int:
    return sum(len(text.encode()) for text in texts if text)


def check_request(method: str, url: str, headers: list[tuple[str, str]]) -> None:
    denied, malformed = http.HttpError_Denied, http.HttpError_Protocol
    authority = "".join(re.findall(r"^\w+://[^/?#]*", url))
    for is_wrong, error in (
        (not url.lower().startswith(("http://", "https://", "{{secret:")), denied(f"{url!r} is not an HTTP URL")),
        (re.search(r"[^!-~]|\\", url), denied(f"{url!r} is not a valid URL")),
        ("@" in authority, denied("a URL with user or password in it is refused; use a header")),
        ("{{secret:" in authority, denied("a secret can only start a URL, or be in its path or query")),
        (len(url) > 8 << 10, denied("the URL is longer than 8 KiB")),
        (method in ("CONNECT", "TRACE"), denied(f"method {method} is not for plugins")),
        (len(headers) > 100, denied("a request has at most 100 headers")),
        (size(*itertools.chain(*headers)) > 64 << 10, denied("the headers have more than 64 KiB")),
        (not re.fullmatch(TOKEN, method), malformed(f"{method!r} is not a valid method")),
    ):
        if is_wrong:
            raise Err(error)
    for name, value in headers:
        if not re.fullmatch(TOKEN, name):
            raise Err(malformed(f"{name!r} is not a valid header name"))
        if re.search(r"[\x00-\x08\x0a-\x1f\x7f]", value):
            raise Err(malformed(f"the value of header {name!r} has line breaks or control characters"))


def check_send(message: brokers.Outgoing, id: str) -> None:
    if len(message.headers) > 100 or size(message.key, *itertools.chain(*message.headers)) > 60 << 10:
        raise Err(brokers.SendError_Refused("a message has at most 100 headers, and 60 KiB of key and headers"))
    for name in message.destination, id, *dict(message.headers):
        if not 0 < size(name) <= 255 or re.search(r"[\x00-\x1f\x7f-\x9f]", name):
            raise Err(brokers.SendError_Refused(f"{name!r} must have 1 to 255 bytes and no control character"))


def why_unpublishable(new: outbox.NewMessage) -> str | None:
    headers = list(itertools.chain(*new.headers))
    if not new.topic:
        return "the topic is empty"
    if max(size(new.topic), size(new.key)) > 255:
        return "the topic or the key is too long; at most 255 fit"
    if size(*headers) > 64 << 10:
        return "the headers have more than 64 KiB"
    if "\0" in "".join([new.topic, new.key or "", *headers]):
        return "the topic, the key or a header contains a NUL"
    if (kind := dict(new.headers).get(CONTENT_TYPE)) is not None:
        return None if re.fullmatch(r"[\w!#$&^.+-]+/[\w!#$&^.+-]+(;[ -z|~]*)?", kind) else f"{kind!r} is not a content type"
    try:
        json.loads(new.payload.decode(), parse_constant=int)
    except ValueError:
        return "the payload is not JSON; to publish bytes, set a content type"
    return None


@dataclass
class FakeHost:
    message: messages.Message
    is_batch: bool
    settings: Mapping[str, object]
    # None if the test says nothing about the grants.
    secrets: Mapping[str, str] | None
    # The messages, replies and checkpoint. In a relay, placeholders are random, so these can't contain one.
    data: str
    replies: Iterator[Reply]
    confirms: Iterator[Confirm]
    delivery: Delivery
    warnings: Warnings
    # How many of `sent` came before the last checkpoint.
    checkpoint_at: int = 0
    sent: list[Sent] = field(default_factory=list)
    # What the SDK has reported after a success.
    reports: list[str] = field(default_factory=list)
    # Whether the SDK or the host has ended the call for a mistake.
    is_refused: bool = False
    # Why the call has ended, even if the handler has caught that.
    fault: str | None = None
    step: int = 0
    checkpoint: bytes | None = None
    saves: int = 0
    request_ids: Iterator[int] = field(default_factory=itertools.count)
    finished: dict[int, Result[Any, Any]] = field(default_factory=dict)

    def functions(self) -> dict[ModuleType, dict[str, Callable[..., Any]]]:
        """Returns the contract's functions by interface."""
        texts = {name: encoded(value).decode() for name, value in self.settings.items()}
        reserved = {"outboxd:secrets": "\n".join(self.secrets or ()), DEFAULT_KEY: DEFAULT_KEY}
        for name, value in self.settings.items():
            reserved[f"outboxd:setting-type:{name}"] = next(
                text for kind, text in SETTING_TYPES.items() if isinstance(value, kind)
            )
        return {
            context: {
                "max_attempts": lambda: None,
                "deadline_ms": lambda: DEADLINE_MS,
                "idempotency_key": self.step_key,
                "traceparent": lambda: None if self.is_batch else dict(self.message.headers).get("traceparent"),
                "outbox": lambda: None,
                "pause_key": lambda _: self.reject_in_batch("pause a key"),
                "save": self.save,
                "saved": self.saved,
            },
            store: {"get": (texts | reserved).get, "get_all": lambda: list(texts.items())},
            secrets: {
                "read": self.read_secret,
                "hmac_sha256": self.sign,
                "ed25519": self.sign,
                "sign": self.sign_token,
            },
            http: {"send": self.request, "start": self.start, "wait": self.wait, "abort": self.finished.pop},
            brokers: {
                "send": self.send,
                "send_all": self.send_all,
                "protocol_of": lambda _: brokers.Protocol.KAFKA,
            },
            outbox: {"publish": self.publish},
            logging: {"log": self.log},
        }

    def trap(self, why: str) -> NoReturn:
        self.fault = self.fault or why
        raise Fault

    def halt(self, why: str) -> NoReturn:
        self.is_refused = True
        self.trap(why)

    def reject_in_batch(self, what: str) -> None:
        if self.is_batch:
            self.halt(f"cannot {what} in a batch")

    def secrets_in(self, *parts: object) -> list[str]:
        return [name for name in re.findall(PLACEHOLDER, repr(parts)) if "{{secret:" + name + "}}" not in self.data]

    def why_unfilled(self, place: str, *parts: object) -> str | None:
        for name in self.secrets_in(*parts):
            return f'the placeholder of secret "{name}" cannot be filled in {place}; see docs/guides/secrets.md'
        return None

    def check_secrets(self, url: str, headers: dict[str, str], body: bytes) -> None:
        scheme, _, encoded_login = headers.get("authorization", "").partition(" ")
        login = b""
        with contextlib.suppress(ValueError):
            login = base64.b64decode(encoded_login) if scheme.lower() == "basic" else b""
        if why := self.why_unfilled("inside a body", body) or self.why_unfilled("inside a Basic header", login):
            raise Err(http.HttpError_Denied(why))
        for name in self.secrets_in(url, headers):
            if self.secrets is not None and name not in self.secrets:
                why = f'secret "{name}" is not granted: add it to [grants.secrets], and to the `secrets` of deliver'
                raise Err(http.HttpError_Denied(why))

    def step_key(self) -> str:
        return f"{self.message.id}-s{self.step}" if self.step else self.message.id

    def save(self, checkpoint: bytes) -> None:
        self.reject_in_batch("save a checkpoint")
        if self.delivery.published:
            self.halt("cannot save a checkpoint: publish after the last save")
        if why := self.why_unfilled("in a later call", checkpoint):
            self.halt(why)
        if len(checkpoint) > 64 << 10:
            self.halt(f"cannot save a checkpoint: it has {len(checkpoint)} bytes; at most 65536 fit")
        self.saves += 1
        if self.saves > 64:
            self.halt("cannot save a checkpoint: a call saves at most 64 times; return a retry to continue")
        if checkpoint != self.checkpoint:
            self.step += 1
        self.checkpoint = checkpoint
        self.delivery.saved = decoded(checkpoint)
        self.checkpoint_at = len(self.sent)

    def saved(self) -> bytes | None:
        self.reject_in_batch("read a checkpoint")
        if self.step == 0 and self.delivery.saved is not None:
            self.step = 1
            self.checkpoint = as_json(self.delivery.saved)
        return self.checkpoint

    def read_secret(self, name: str) -> str:
        if not self.secrets or name not in self.secrets:
            raise Err(f'the secret "{name}" is not granted: add it to the `secrets` of deliver')
        return self.secrets[name]

    def sign(self, name: str, data: bytes) -> bytes:
        return hmac.digest(self.read_secret(name).encode(), data, "sha256")

    def sign_token(self, name: str, algorithm: str, data: bytes) -> bytes:
        if algorithm not in get_args(Algorithm):
            raise Err(f'unknown algorithm "{algorithm}"')
        return self.sign(name, data)

    def request(self, request: http.Request, id: int | None = None) -> http.Response:
        # A library may have escaped a placeholder's braces.
        url = re.sub(r"%7B%7Bsecret(?::|%3A)(.+?)%7D%7D", r"{{secret:\1}}", request.url)
        headers = {name.lower(): value for name, value in request.headers}
        sent = Sent(request.method, request.body, url, self.step_key(), headers, request_id=id)
        if headers.get("idempotency-key") == DEFAULT_KEY:
            headers["idempotency-key"] = sent.key = default_key(sent, self.sent, self.finished)
        self.sent.append(sent)
        check_request(request.method, url, request.headers)
        self.check_secrets(url, headers, request.body)
        if any(map(sent.reuses_key, self.sent)) and self.warnings.get("idempotency_key", True):
            why = f"{url} would get different bodies under one idempotency key; {OPT_OUT.format('idempotency_key')}"
            raise Err(http.HttpError_Denied(why))
        self.delivery.requests.append(Request(request.method, url, headers, decoded(request.body)))
        reply = next(self.replies, Reply(error="connect"))
        if "error" in reply:
            raise Err(getattr(http, f"HttpError_{reply['error'].title()}")())
        pairs = [(name.lower(), str(value)) for name, value in reply.get("headers", {}).items()]
        sent.status = reply.get("status", 200)
        sent.location = dict(pairs).get("location", "")
        return http.Response(sent.status, pairs, encoded(reply.get("body", b"")))

    def start(self, request: http.Request) -> int:
        id = next(self.request_ids)
        self.finished[id] = result_of(self.request, request, id)
        return id

    def wait(self, _timeout_ms: int | None) -> tuple[int, Result[Any, Any]] | None:
        id = min(self.finished, default=None)
        return None if id is None else (id, self.finished.pop(id))

    def send(self, broker: str, message: brokers.Outgoing) -> None:
        if message.id is None and self.is_batch:
            self.halt(NEEDS_ID)
        used = {each.body.decode() for each in self.sent if each.method == broker and each.status and not each.url}
        id = default_id(self.step_key(), broker, message, used) if message.id is None else message.id
        self.sent.append(sent := Sent(broker, id.encode()))
        if why := self.why_unfilled("inside a broker message", message.headers, message.body):
            raise Err(brokers.SendError_Denied(why))
        if id in used:
            raise Err(brokers.SendError_Refused(f'this call has sent id "{id}" already; give each message its own'))
        check_send(message, id)
        body = None if message.body is None else decoded(message.body)
        self.delivery.sends.append(Send(broker, message.destination, message.key, id, dict(message.headers), body))
        if error := next(self.confirms, Confirm()).get("error"):
            raise Err(getattr(brokers, f"SendError_{error.title()}")("as the test has asked"))
        sent.status = 200

    def send_all(self, broker: str, batch: list[brokers.Outgoing]) -> list[Result[Any, Any]]:
        if len(batch) > 1000:
            self.halt(f"cannot send {len(batch)} broker messages at once; the limit is 1000")
        if any(each.id is None for each in batch):
            self.halt(NEEDS_ID)
        return [result_of(self.send, broker, each) for each in batch]

    def publish(self, new: outbox.NewMessage) -> None:
        self.reject_in_batch("publish")
        if why := self.why_unfilled("in a later call", new.headers, new.payload) or why_unpublishable(new):
            self.halt(f'cannot publish to topic "{new.topic}": {why}')
        self.delivery.published.append(FollowUp(new.topic, new.key, decoded(new.payload), dict(new.headers), new.delay_ms))

    def log(self, level: logging.Level, source: str, text: str) -> None:
        if source == "outboxd:throttled":
            self.delivery.throttled = True
        elif source != "outboxd:warning":
            self.delivery.logs.append(text)
        elif level == logging.Level.CRITICAL:
            self.is_refused = True
        else:
            (self.reports if level == logging.Level.ERROR else self.delivery.warnings).append(text)
