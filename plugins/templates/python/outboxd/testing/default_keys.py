"""Assigns default idempotency keys as a relay does."""

import hashlib
import itertools
import uuid
from collections.abc import Container
from dataclasses import dataclass, field

from wit_world.imports import brokers, http

DEFAULT_KEY = "outboxd:default-key"


@dataclass
class IssuedKey:
    key: str
    action: bytes
    url: str
    has_failed: bool = True
    redirect: str = ""
    # Set if the request is asynchronous.
    request_id: int | None = None

    def end(self, response: http.Response) -> None:
        self.has_failed = response.status >= 400
        self.redirect = dict(response.headers).get("location", "") if response.status in (307, 308) else ""


@dataclass
class DefaultKeys:
    step: str = ""
    issued: list[IssuedKey] = field(default_factory=list)

    def assign(self, step: str, url: str, request: http.Request, in_flight: Container[int | None]) -> IssuedKey | None:
        """Returns None if the request has a key of its own."""
        if step != self.step:
            self.step, self.issued = step, []
        if ("idempotency-key", DEFAULT_KEY) not in request.headers:
            return None
        action = hash_action(request.method, request.body)
        number = 1
        for each in (each for each in self.issued if each.action == action):
            is_repeat = (each.has_failed and each.url == url) or (len(each.redirect) > 1 and url.endswith(each.redirect))
            if is_repeat and each.request_id not in in_flight:
                each.has_failed, each.redirect = True, ""
                return each
            number += each.url == url
        self.issued.append(IssuedKey(key_of(step, action, url, number), action, url))
        return self.issued[-1]


def default_id(step: str, broker: str, message: brokers.Outgoing, sent: Container[tuple[str, str]]) -> str:
    """Returns the ID of a broker message that has none."""
    action = hash_action("TOMBSTONE" if message.body is None else "SEND", message.body or b"")
    address = "\n".join(part for part in (broker, message.destination, message.key) if part is not None)
    ids = (key_of(step, action, address, number) for number in itertools.count(1))
    return next(id for id in ids if (broker, id) not in sent)


def hash_action(method: str, body: bytes) -> bytes:
    boundary = body.partition(b"\r\n")[0]
    if boundary.startswith(b"--") and body.rstrip().endswith(boundary + b"--"):
        body = body.replace(boundary, b"")
    return hashlib.sha256(f"{method}\n".encode() + body).digest()


def key_of(step: str, action: bytes, url: str, number: int) -> str:
    content = hashlib.sha256(action + url.encode()).hexdigest()[:16]
    return str(uuid.uuid5(uuid.UUID(int=0), f"{step}-{content}-{number}"))
