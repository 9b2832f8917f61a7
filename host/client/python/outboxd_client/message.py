"""A message to publish, and its checks."""

from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass
from datetime import timedelta
from uuid import UUID

from . import binary
from .encoding import Default
from .errors import Invalid, quoted
from .payload import payload_text

PAYLOAD_BYTES_MAX_DEFAULT = 1 << 20

# Longer waits are shortened to this: timestamps of databases end.
_WAIT_MAX = timedelta(days=36500)


@dataclass(frozen=True)
class NewMessage:
    """A message.

    The payload is a JSON value, which may contain UUIDs, decimals, dates, enums, dataclasses and pydantic models. `bytes` reach
    the plugin unchanged. They must be JSON text, unless `content_type` is set.
    """

    topic: str
    payload: object
    _: KW_ONLY
    key: str | None = None
    """Messages of one topic and key belong to one target: an endpoint, a tenant, an aggregate."""
    headers: Mapping[str, str | None] | None = None
    """Strings that are passed to the plugin. One without a value is left out."""
    delay: timedelta | None = None
    """The message is due this long after its transaction began."""
    expires: timedelta | None = None
    """The message is dead, reason `expired`, if it is not delivered this long after its transaction began."""
    dedup_key: str | None = None
    """Nothing is written while a message with the same topic and dedup key is in the table."""
    id: UUID | None = None
    """An id of your own. Default: a new UUID of version 7."""
    content_type: str | None = None
    """Makes the payload binary: any `bytes`, with a media type such as `application/x-protobuf`."""
    tenant: str | int | UUID | None = None
    """The value of the distribution column. An outbox on Citus requires it, and others reject it."""


def checked(message: NewMessage, id: UUID, payload_max: int, default: Default | None) -> dict[str, object]:
    """The message as the statements take it. Raises `Invalid` if no relay could deliver it."""
    if not message.topic:
        raise Invalid("the topic is empty")
    headers = message.headers or {}
    if not isinstance(headers, Mapping):
        raise Invalid(f"the headers are {_kind(headers)}; pass a dict of texts")
    headers = {name: value for name, value in headers.items() if value is not None}
    for name, value in headers.items():
        check_text("name of a header", name)
        check_text(f"header {quoted(name)}", value, shown=False)
    if message.content_type is not None:
        headers = {**headers, binary.CONTENT_TYPE_HEADER: binary.checked_content_type(message.content_type)}
    elif binary.CONTENT_TYPE_HEADER in headers:
        raise Invalid(f"the header {quoted(binary.CONTENT_TYPE_HEADER)} is reserved; pass a content type instead")
    return {
        "id": str(id),
        "topic": check_text("topic", message.topic),
        "key": None if message.key is None else check_text("key", message.key),
        "payload": _payload(message, payload_max, default),
        "headers": dict(headers),
        "dedup_key": None if message.dedup_key is None else check_text("dedup key", message.dedup_key),
        "delay_ms": _time_until("delay", message.delay) or 0,
        "expires_ms": _time_until("expires", message.expires),
        **({} if message.tenant is None else {"tenant": _tenant(message)}),
    }


def _tenant(message: NewMessage) -> str:
    if message.id is not None:
        raise Invalid("a tenant cannot be combined with an id, which Citus cannot keep unique; use a dedup key")
    tenant = message.tenant
    if isinstance(tenant, bool) or not isinstance(tenant, str | int | UUID):
        raise Invalid(f"the tenant is {_kind(tenant)}; pass a str, an int or a UUID")
    if isinstance(tenant, str):
        return check_text("tenant", tenant)
    # An enum member would otherwise be written by its name.
    return str(int(tenant) if isinstance(tenant, int) else tenant)


def _payload(message: NewMessage, payload_max: int, default: Default | None) -> str:
    if message.content_type is None:
        return payload_text(message.payload, payload_max, default)
    return binary.encode(message.payload, payload_max)


def check_text(field: str, text: object, *, shown: bool = True) -> str:
    if not isinstance(text, str):
        raise Invalid(f"the {field} is {_kind(text)}; pass a str")
    what = f"the {field} {quoted(text)}" if shown else f"the {field}"
    if "\0" in text:
        raise Invalid(f"{what} contains a NUL")
    try:
        # The result is a plain str: drivers would send the name of an enum member, not its value.
        return text.encode().decode()
    except UnicodeEncodeError:
        raise Invalid(f"{what} contains half a character (a lone surrogate)") from None


def _time_until(field: str, duration: timedelta | None) -> int | None:
    """The time until a moment that has just passed is negative, and counts as zero."""
    return milliseconds(field, max(duration, timedelta(0)) if isinstance(duration, timedelta) else duration)


def milliseconds(field: str, duration: timedelta | None) -> int | None:
    if duration is None:
        return None
    if not isinstance(duration, timedelta):
        raise Invalid(f"{field} is {_kind(duration)}; pass a timedelta, as in {field}=timedelta(seconds=5)")
    if duration < timedelta(0):
        raise Invalid(f"{field} is negative: {duration.total_seconds()} seconds")
    return min(duration, _WAIT_MAX) // timedelta(milliseconds=1)


def _kind(value: object) -> str:
    """What a value is, for people: `of type int`."""
    return f"of type {type(value).__name__}"
