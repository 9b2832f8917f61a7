"""Watches error responses, of the SDK and of HTTP clients, until their status is read."""

import functools
from typing import Any
from urllib.parse import urlsplit

from . import placeholders

# This call's responses and their descriptions, by ID. Keeping a response keeps its ID from being reused.
responses: dict[int, tuple[object, str]] = {}


def expect_check(response: object, status: int, url: str) -> None:
    """Only the host is named, since the rest of a URL may be confidential."""
    target = urlsplit(url).netloc.rpartition("@")[2]
    is_shown = target and not placeholders.is_in(target.encode())
    responses[id(response)] = response, f"HTTP {status}" + (f" from {target}" if is_shown else "")
    response.__class__ = watching(type(response))


@functools.cache
def watching(base: type[Any]) -> type[Any]:
    """Returns a subclass that an object leaves when its status is read."""

    def read(self: object, name: str) -> Any:
        if name in ("status", "status_code", "__dict__", "__reduce_ex__"):
            responses.pop(id(self), None)
            self.__class__ = base
        return object.__getattribute__(self, name)

    return type(base.__name__, (base,), {"__getattribute__": read, "__slots__": ()})
