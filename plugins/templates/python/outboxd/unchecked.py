"""Watches a call's requests and sends: whether it gets past those that fail, and reads the status of error responses."""

import functools
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from . import placeholders
from .discards import Site

# Statuses below 500 that never mean that a request is done. Others may, as a 409 for a duplicate does.
NEVER_DONE = (301, 307, 308, 401, 403, 408, 429)
READS = ("GET", "HEAD", "OPTIONS")


@dataclass
class Call:
    # The responses of 300 or more whose status nothing has read, by ID. Keeping a response keeps its ID from being reused.
    unread: dict[int, tuple[object, str]] = field(default_factory=dict)
    # The only response to a read that may be among them.
    last_read: object = None
    # Whether a write got 300 or more.
    has_write_error: bool = False
    has_published: bool = False
    # Where the latest retry was created, unless a request or send that started after it has succeeded, as a fallback does.
    pending_retry: Site | None = None
    # Describes the requests that got no response, and whose tasks nothing has awaited.
    unawaited: list[str] = field(default_factory=list)


call = Call()


def note_start(method: str = "") -> Callable[..., None]:
    """Notes a request, or a send, which has no method. Call the result if it gets a response or a confirmation."""
    if method in READS:
        call.unread.pop(id(call.last_read), None)
    earlier_retry = call.pending_retry

    def note_end(status: int = 200) -> None:
        call.has_write_error |= status >= 300 and method not in READS
        if call.pending_retry is earlier_retry and status < 500 and status not in NEVER_DONE:
            call.pending_retry = None

    return note_end


def with_host(text: str, preposition: str, url: str) -> str:
    """Only the host is named, since the rest of a URL may be confidential."""
    target = re.match(r"\w+://(?:[^/?#]*@)?([^/?#]+)", url)
    return f"{text} {preposition} {target[1]}" if target and not placeholders.is_in(target[1].encode()) else text


def expect_check(response: object, status: int, method: str, url: str) -> None:
    if method in READS:
        call.unread.pop(id(call.last_read), None)
        call.last_read = response
    call.unread[id(response)] = response, with_host(f"HTTP {status}", "from", url)
    response.__class__ = watching(type(response))


@functools.cache
def watching(base: type[Any]) -> type[Any]:
    """Returns a subclass that an object leaves when its status is read."""

    def read(self: object, name: str) -> Any:
        if name in ("status", "status_code", "code", "__dict__", "__reduce_ex__"):
            call.unread.pop(id(self), None)
            self.__class__ = base
        return object.__getattribute__(self, name)

    return type(base.__name__, (base,), {"__getattribute__": read, "__slots__": ()})
