"""State that a process gets when it starts. A snapshot would lose it, or give every instance the same."""

import random
import socket
import weakref
from collections.abc import Callable
from typing import Any

generators: weakref.WeakSet[random.Random] = weakref.WeakSet()
system_seed = random.Random.seed
is_building = True


def begin_build() -> None:
    def seed(self: random.Random, a: Any = None, version: int = 2) -> None:
        (generators.add if a is None else generators.discard)(self)
        system_seed(self, a, version)

    random.Random.seed = seed
    # The C library would keep its handle to the build's network, and trap in a relay. urllib3 opens a socket when it is imported.
    socket.socket.__init__ = after_build(socket.socket.__init__)
    for name in "getaddrinfo", "gethostbyname", "gethostbyname_ex", "gethostbyaddr":
        if hasattr(socket, name):
            setattr(socket, name, after_build(getattr(socket, name)))


def after_build(function: Callable[..., Any]) -> Callable[..., Any]:
    def call(*arguments: Any, **named: Any) -> Any:
        if is_building:
            raise OSError("the build has no network: open sockets inside handle")
        return function(*arguments, **named)

    return call


def end_build() -> None:
    global is_building
    is_building = False
    random.Random.seed = system_seed


def begin_instance() -> None:
    for generator in generators:
        generator.seed()
