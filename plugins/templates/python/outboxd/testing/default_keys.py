"""Assigns default idempotency keys as a relay does."""

import hashlib
import itertools
import uuid
from collections.abc import Container

from wit_world.imports import brokers

from .writes import Sent

DEFAULT_KEY = "outboxd:default-key"


def default_key(new: Sent, earlier: list[Sent], in_flight: Container[int | None]) -> str:
    """A request keeps the key of the one that it repeats, if that has failed or was redirected."""
    action = hash_action(new.method, new.body)
    similar = (each for each in earlier if each.key and each.step == new.step and hash_action(each.method, each.body) == action)
    by_key: dict[str, list[Sent]] = {}
    for each in similar:
        by_key.setdefault(each.key, []).append(each)
    for key, sends in by_key.items():
        first, last = sends[0], sends[-1]
        is_redirected = last.status in (307, 308) and len(last.location) > 1 and new.url.endswith(last.location)
        if (is_redirected or (not 0 < last.status < 400 and first.url == new.url)) and last.request_id not in in_flight:
            return key
    return key_of(new.step, action, new.url, 1 + sum(first.url == new.url for first, *_ in by_key.values()))


def default_id(step: str, broker: str, message: brokers.Outgoing, used: Container[str]) -> str:
    """Returns the ID of a broker message that has none."""
    action = hash_action("TOMBSTONE" if message.body is None else "SEND", message.body or b"")
    address = "\n".join(part for part in (broker, message.destination, message.key) if part is not None)
    return next(id for number in itertools.count(1) if (id := key_of(step, action, address, number)) not in used)


def hash_action(method: str, body: bytes) -> bytes:
    boundary = body.partition(b"\r\n")[0]
    if boundary.startswith(b"--") and body.rstrip().endswith(boundary + b"--"):
        body = body.replace(boundary, b"")
    return hashlib.sha256(f"{method}\n".encode() + body).digest()


def key_of(step: str, action: bytes, url: str, number: int) -> str:
    content = hashlib.sha256(action + url.encode()).hexdigest()[:16]
    return str(uuid.uuid5(uuid.UUID(int=0), f"{step}-{content}-{number}"))
