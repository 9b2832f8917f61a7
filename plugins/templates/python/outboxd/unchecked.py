"""Watches a call's requests and sends: whether it gets past those that fail, and reads the status of error responses."""

import functools
import re
from collections.abc import Callable
from typing import Any

from . import placeholders

# Statuses below 500 that never mean that a request is done. Others may, as a 409 for a duplicate does.
NEVER_DONE = (301, 307, 308, 401, 403, 408, 429)
READS = ("GET", "HEAD", "OPTIONS")

# This call's responses with their descriptions and methods, by ID. Keeping a response keeps its ID from being reused.
responses: dict[int, tuple[object, str, str]] = {}
# Whether this call has started a send, a follow-up, or a request that may change something.
has_written = False
# The number of failures that this instance has created, and how many of them came before this call or before a success.
failures = 0
failures_handled = 0


def begin_call() -> None:
    global failures_handled, has_written
    responses.clear()
    has_written = False
    failures_handled = failures


def note_start(method: str = "") -> Callable[..., None]:
    """Notes a request, a send or a follow-up. Call the result if it gets a response or a confirmation."""
    global has_written
    has_written = has_written or method not in READS
    earlier_failures = failures

    def note_end(status: int = 200) -> None:
        global failures_handled
        if status < 500 and status not in NEVER_DONE:
            failures_handled = max(failures_handled, earlier_failures)

    return note_end


def result_text(status: int, url: str) -> str:
    """Only the host is named, since the rest of a URL may be confidential."""
    target = re.match(r"\w+://(?:[^/?#]*@)?([^/?#]+)", url)
    result = f"HTTP {status}"
    return f"{result} from {target[1]}" if target and not placeholders.is_in(target[1].encode()) else result


def expect_check(response: object, status: int, method: str, url: str) -> None:
    responses[id(response)] = response, result_text(status, url), method
    response.__class__ = watching(type(response))


@functools.cache
def watching(base: type[Any]) -> type[Any]:
    """Returns a subclass that an object leaves when its status is read."""

    def read(self: object, name: str) -> Any:
        if name in ("status", "status_code", "code", "__dict__", "__reduce_ex__"):
            responses.pop(id(self), None)
            self.__class__ = base
        return object.__getattribute__(self, name)

    return type(base.__name__, (base,), {"__getattribute__": read, "__slots__": ()})
