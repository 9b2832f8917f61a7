"""Makes the test's process resemble the sandbox for one call, and then restores it."""

import asyncio
import contextlib
import http.client
import importlib
import os
import socket
import sys
import sysconfig
import warnings
from collections.abc import Iterator
from pathlib import Path
from typing import NoReturn
from unittest import mock

from outboxd_runtime import clients, exchange

from .. import calls, environment, loop, places, sender, signing, traps
from .fake_host import FakeHost

SDK_AND_PYTHON = (f"{Path(__file__).parents[2]}{os.sep}", sysconfig.get_path("stdlib"), "<")


def is_own(path: str) -> bool:
    return not path.startswith(SDK_AND_PYTHON) and "-packages/" not in path


def name_of(path: str) -> str | None:
    return os.path.relpath(path) if is_own(path) else path.partition("-packages/")[2] or None


def refuse(*_: object, **__: object) -> NoReturn:
    raise OSError("a handler has no network inside deliver: send with outboxd or an HTTP client, and pass `replies`")


@contextlib.contextmanager
def isolated(host: FakeHost) -> Iterator[None]:
    with contextlib.ExitStack() as undo:

        def replace(owner: object, name: str, value: object) -> None:
            undo.enter_context(mock.patch.object(owner, name, value, create=True))

        for interface, functions in host.functions().items():
            for name, function in functions.items():
                replace(interface, name, function)
        replace(traps, "trap", host.trap)
        replace(places, "is_own", is_own)
        replace(places, "name_of", name_of)
        replace(sender, "message_id", "" if host.is_batch else host.message.id)
        replace(signing, "has_secrets", False)
        replace(exchange, "foreign_redirects", [])

        replace(clients, "replace", replace)
        clients.patch_http_client(http.client)
        for name, patch in clients.PATCHES.items():
            with contextlib.suppress(ImportError):
                patch(importlib.import_module(name))
        for name in "connect", "connect_ex", "sendto", "sendmsg":
            replace(socket.socket, name, refuse)
        for name in "getaddrinfo", "gethostbyname", "gethostbyname_ex", "gethostbyaddr":
            replace(socket, name, refuse)

        replace(asyncio, "new_event_loop", loop.Loop)
        replace(asyncio.events, "new_event_loop", loop.Loop)
        undo.callback(sys.set_coroutine_origin_tracking_depth, sys.get_coroutine_origin_tracking_depth())
        undo.enter_context(warnings.catch_warnings())
        calls.watch()

        undo.callback(setattr, os.environ, "__class__", type(os.environ))
        undo.enter_context(mock.patch.dict(vars(os.environ)))
        environment.connect()
        yield
