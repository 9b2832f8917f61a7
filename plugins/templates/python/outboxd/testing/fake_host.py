"""The host's side of one call: it returns what the test has given, and records what the handler does."""

import hmac
import itertools
import json
import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from types import ModuleType
from typing import Any, NoReturn

from componentize_py_types import Err, Ok, Result
from wit_world.imports import brokers, context, http, logging, messages, outbox, secrets, store

from ..messages import as_json
from .records import Confirm, Delivery, FollowUp, Reply, Request, Send

DEADLINE_MS = 30_000


class Fault(BaseException):
    """Ends a call."""


def encoded(value: object) -> bytes:
    return value if isinstance(value, bytes) else value.encode() if isinstance(value, str) else as_json(value)


def decoded(data: bytes) -> Any:
    try:
        return json.loads(data.decode())
    except UnicodeDecodeError:
        return data
    except ValueError:
        return data.decode()


def result_of(function: Callable[..., Any], *arguments: object) -> Result[Any, Any]:
    try:
        return Ok(function(*arguments))
    except Err as error:
        return error


@dataclass
class FakeHost:
    message: messages.Message
    is_batch: bool
    settings: Mapping[str, str]
    secrets: Mapping[str, str]
    replies: Iterator[Reply]
    confirms: Iterator[Confirm]
    delivery: Delivery
    # Why the call has ended, even if the handler has caught that.
    fault: str | None = None
    step: int = 0
    checkpoint: bytes | None = None
    sends_by_step: Counter[int] = field(default_factory=Counter)
    request_ids: Iterator[int] = field(default_factory=itertools.count)
    finished: dict[int, Result[Any, Any]] = field(default_factory=dict)

    def functions(self) -> dict[ModuleType, dict[str, Callable[..., Any]]]:
        """Returns the contract's functions by interface."""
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
            store: {
                "get": {**self.settings, "outboxd:secrets": "\n".join(self.secrets), "outboxd:kafka-options": ""}.get,
                "get_all": lambda: list(self.settings.items()),
            },
            secrets: {
                "read": self.read_secret,
                "hmac_sha256": self.sign,
                "ed25519": self.sign,
                "sign": lambda name, _, data: self.sign(name, data),
            },
            http: {"send": self.request, "start": self.start, "wait": self.wait, "abort": self.finished.pop},
            brokers: {
                "send": self.send,
                "send_all": lambda broker, batch: [result_of(self.send, broker, each) for each in batch],
                "protocol_of": lambda _: brokers.Protocol.KAFKA,
            },
            outbox: {"publish": self.publish},
            logging: {"log": self.log},
        }

    def halt(self, why: str) -> NoReturn:
        self.fault = self.fault or why
        raise Fault

    def reject_in_batch(self, what: str) -> None:
        if self.is_batch:
            self.halt(f"cannot {what} in a batch")

    def step_key(self) -> str:
        return f"{self.message.id}-s{self.step}" if self.step else self.message.id

    def save(self, checkpoint: bytes) -> None:
        self.reject_in_batch("save a checkpoint")
        if self.delivery.published:
            self.halt("cannot save a checkpoint: publish after the last save")
        if checkpoint != self.checkpoint:
            self.step += 1
        self.checkpoint = checkpoint
        self.delivery.saved = decoded(checkpoint)

    def saved(self) -> bytes | None:
        self.reject_in_batch("read a checkpoint")
        if self.step == 0 and self.delivery.saved is not None:
            self.step = 1
            self.checkpoint = as_json(self.delivery.saved)
        return self.checkpoint

    def read_secret(self, name: str) -> str:
        if name not in self.secrets:
            raise Err(f'the secret "{name}" is not granted: add it to the `secrets` of deliver')
        return self.secrets[name]

    def sign(self, name: str, data: bytes) -> bytes:
        return hmac.digest(self.read_secret(name).encode(), data, "sha256")

    def request(self, request: http.Request) -> http.Response:
        # A library may have escaped a placeholder's braces.
        url = re.sub(r"%7B%7Bsecret(?::|%3A)(.+?)%7D%7D", r"{{secret:\1}}", request.url)
        if not url.lower().startswith(("http://", "https://", "{{secret:")):
            raise Err(http.HttpError_Denied(f"{url!r} is not an HTTP URL"))
        headers = {name.lower(): value for name, value in request.headers}
        self.delivery.requests.append(Request(request.method, url, headers, decoded(request.body)))
        reply = next(self.replies, Reply(error="connect"))
        if "error" in reply:
            raise Err(getattr(http, f"HttpError_{reply['error'].title()}")())
        pairs = [(name.lower(), str(value)) for name, value in reply.get("headers", {}).items()]
        return http.Response(reply.get("status", 200), pairs, encoded(reply.get("body", b"")))

    def start(self, request: http.Request) -> int:
        id = next(self.request_ids)
        self.finished[id] = result_of(self.request, request)
        return id

    def wait(self, _timeout_ms: int | None) -> tuple[int, Result[Any, Any]] | None:
        id = min(self.finished, default=None)
        return None if id is None else (id, self.finished.pop(id))

    def send(self, broker: str, message: brokers.Outgoing) -> None:
        id = message.id
        if id is None:
            self.sends_by_step[self.step] += 1
            id = f"{self.step_key()}-{self.sends_by_step[self.step]}".removesuffix("-1")
        body = None if message.body is None else decoded(message.body)
        self.delivery.sends.append(Send(broker, message.destination, message.key, id, dict(message.headers), body))
        if error := next(self.confirms, Confirm()).get("error"):
            raise Err(getattr(brokers, f"SendError_{error.title()}")("as the test has asked"))

    def publish(self, new: outbox.NewMessage) -> None:
        self.reject_in_batch("publish")
        self.delivery.published.append(FollowUp(new.topic, new.key, decoded(new.payload), dict(new.headers), new.delay_ms))

    def log(self, _level: logging.Level, source: str, text: str) -> None:
        if source == "outboxd:throttled":
            self.delivery.throttled = True
            return
        (self.delivery.warnings if source == "outboxd:warning" else self.delivery.logs).append(text)
