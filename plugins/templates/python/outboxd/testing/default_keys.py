"""Assigns default idempotency keys as a relay does."""

import hashlib
import uuid
from collections.abc import Container
from dataclasses import dataclass, field

from wit_world.imports import http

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
        body = request.body
        boundary = body.partition(b"\r\n")[0]
        if boundary.startswith(b"--") and body.rstrip().endswith(boundary + b"--"):
            body = body.replace(boundary, b"")
        action = hashlib.sha256(f"{request.method}\n".encode() + body).digest()
        number = 1
        for each in (each for each in self.issued if each.action == action):
            is_repeat = (each.has_failed and each.url == url) or (len(each.redirect) > 1 and url.endswith(each.redirect))
            if is_repeat and each.request_id not in in_flight:
                each.has_failed, each.redirect = True, ""
                return each
            number += each.url == url
        content = hashlib.sha256(action + url.encode()).hexdigest()[:16]
        key = str(uuid.uuid5(uuid.UUID(int=0), f"{step}-{content}-{number}"))
        self.issued.append(IssuedKey(key, action, url))
        return self.issued[-1]
