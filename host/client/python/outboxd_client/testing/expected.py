"""Compares messages with what a test expects, and describes the difference."""

import json
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import timedelta
from typing import Any
from uuid import UUID

from ..binary import checked_bytes
from ..payload import payload_text

ANY: Any = ...
"""Matches every payload. `None` is the payload `null`."""

# A failure lists this many messages, and this many characters of each.
_LISTED_MAX = 20
_LINE_MAX = 500


@dataclass(frozen=True)
class Message:
    """A message in the outbox."""

    id: UUID
    topic: str
    payload: Any
    """The decoded JSON, or the `bytes` of a binary payload."""
    key: str | None
    headers: dict[str, str]
    dedup_key: str | None
    delay: timedelta
    """The time from publishing until the message is due. It changes once a relay has claimed the message."""
    content_type: str | None = None
    """The content type of a binary payload."""


@dataclass(frozen=True)
class Expected:
    """The fields that a message must have. Those that a test does not name are left out."""

    fields: dict[str, object]

    @classmethod
    def of(
        cls,
        topic: str | None,
        payload: object,
        key: str | None,
        headers: Mapping[str, str] | None,
        content_type: str | None = None,
    ) -> Expected:
        given = {"topic": topic, "key": key, "headers": dict(headers) if headers else None, "content_type": content_type}
        # A key of another type would match nothing, and `assert_not_published` would always pass.
        for name in ("topic", "key", "content_type"):
            if not isinstance(given[name], str | None):
                raise TypeError(f"the {name} is of type {type(given[name]).__name__}; pass a str")
        fields: dict[str, object] = {name: value for name, value in given.items() if value is not None}
        if payload is not ANY:
            fields["payload"] = json.loads(payload_text(payload, sys.maxsize)) if content_type is None else checked_bytes(payload)
        return cls(fields)

    def select(self, messages: list[Message]) -> list[Message]:
        return [message for message in messages if _contains(vars(message), self.fields)]

    def assert_some(self, messages: list[Message], count: int) -> Message:
        __tracebackhide__ = True
        if count < 1:
            raise ValueError(f"count is {count}; pass at least 1, or call assert_not_published")
        return self.assert_count(messages, count)[0]

    def assert_count(self, messages: list[Message], count: int) -> list[Message]:
        __tracebackhide__ = True
        found = self.select(messages)
        if len(found) != count:
            raise AssertionError(self._failure(messages, count, len(found)))
        return found

    def _failure(self, messages: list[Message], count: int, found: int) -> str:
        wanted = f"{count or 'no'} message{'' if count == 1 else 's'}" + (f" with {_line(self.fields)}" if self.fields else "")
        lines = [f"expected {wanted}, found {found}; the outbox {'contains:' if messages else 'is empty'}"]
        # The most similar messages come first, in case the list is cut.
        similar = sorted(messages, key=lambda each: (not self.select([each]), each.topic != self.fields.get("topic")))
        for message in similar[:_LISTED_MAX]:
            shown = {
                name: getattr(message, name) for name in ("topic", "key", "headers", "content_type") if getattr(message, name)
            }
            lines.append(f"  {_line(shown | {'payload': message.payload})}")
        if len(messages) > _LISTED_MAX:
            lines.append(f"  and {len(messages) - _LISTED_MAX} more")
        return "\n".join(lines)


def _contains(actual: object, expected: object) -> bool:
    if isinstance(expected, dict):
        return isinstance(actual, dict) and all(key in actual and _contains(actual[key], expected[key]) for key in expected)
    if isinstance(expected, list):
        return isinstance(actual, list) and len(actual) == len(expected) and all(map(_contains, actual, expected, strict=True))
    # In Python, True == 1.
    return actual == expected and isinstance(actual, bool) == isinstance(expected, bool)


def _line(fields: Mapping[str, object]) -> str:
    def shown(value: object) -> str:
        return repr(value) if isinstance(value, bytes) else json.dumps(value, ensure_ascii=False)

    line = ", ".join(f"{name} {shown(value)}" for name, value in fields.items())
    return line if len(line) <= _LINE_MAX else f"{line[:_LINE_MAX]}…"
