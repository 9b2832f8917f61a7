"""What a test gives to `deliver`, and what it gets back."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Literal, TypedDict


class GivenMessage(TypedDict, total=False):
    # Bytes are passed unchanged, and so is a string with a `content_type`. Anything else is passed as JSON.
    payload: object
    id: str
    topic: str
    key: str
    headers: Mapping[str, str]
    content_type: str
    attempt: int
    created_at_ms: int


class Reply(TypedDict, total=False):
    status: int
    headers: Mapping[str, str]
    # Strings and bytes are returned unchanged, and anything else as JSON.
    body: object
    error: Literal["dns", "connect", "tls", "timeout"]


class Confirm(TypedDict, total=False):
    error: Literal["denied", "refused", "unavailable", "unknown"]


class Warnings(TypedDict, total=False):
    """The manifest's `[warnings]`."""

    unhandled_failure: bool
    idempotency_key: bool


@dataclass
class Request:
    method: str
    url: str
    headers: dict[str, str]
    body: Any


@dataclass
class Send:
    broker: str
    destination: str
    key: str | None
    id: str
    headers: dict[str, str]
    body: Any


@dataclass
class FollowUp:
    topic: str
    key: str | None
    payload: Any
    headers: dict[str, str]
    delay_ms: int


@dataclass
class Verdict:
    outcome: Literal["success", "retry", "cancel", "fault"] = "success"
    error: str | None = None
    after_ms: int | None = None


@dataclass
class Delivery(Verdict):
    """Bodies are parsed if they are JSON, and otherwise strings or bytes. A batch has the verdict of its first failure."""

    outcomes: list[Verdict] = field(default_factory=list)
    requests: list[Request] = field(default_factory=list)
    sends: list[Send] = field(default_factory=list)
    # Empty unless the message was delivered.
    published: list[FollowUp] = field(default_factory=list)
    saved: Any = None
    logs: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    # Whether the handler has called `throttled`.
    throttled: bool = False
