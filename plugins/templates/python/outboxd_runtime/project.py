"""Loads the project's own code: during the build, or in each new instance of a development build."""

import contextlib
import importlib
import pickle
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple, NoReturn

from outboxd import Message, environment, host_log, placeholders

from . import archive, native
from .plan import PROJECT, Import

Handle = Callable[[Message], object]
HandleBatch = Callable[[Sequence[Message]], object]


class Handlers(NamedTuple):
    """A project has at least one of them."""

    handle: Handle | None
    handle_batch: HandleBatch | None


def load(files: dict[str, bytes]) -> Handlers:
    """Imports app.py, and returns its functions `handle` and `handle_batch`, or those methods of its class `Handler`."""
    archive.add_project(files)
    if any(b"{{secret:" in data for data in files.values()):
        placeholders.marker = None
    sys.path_importer_cache.pop(PROJECT, None)
    with without_host():
        app = importlib.import_module("app")
        owner = app if hasattr(app, "handle") else getattr(app, "Handler", lambda: app)()
    handle, handle_batch = (getattr(owner, name, None) for name in Handlers._fields)
    handlers = Handlers(handle if callable(handle) else None, handle_batch if callable(handle_batch) else None)
    if handlers == (None, None):
        raise TypeError("app.py has no function `handle`; write: def handle(message): …, or async def")
    host_log.install()
    return handlers


def load_appended() -> Handlers:
    """Loads the files that a development build appended to the component."""
    code = importlib.import_module("wit_world.imports.code").get()
    if not code:
        raise RuntimeError("this component has no code: build it again with ./build")
    return load(pickle.loads(code))


def import_dependencies(imports: list[Import]) -> None:
    """Imports packages as the project will, so that they are part of the snapshot."""
    # Native code gets no stand-in when the project itself imports it.
    archive.project.add(__file__)
    with without_host():
        for statement in imports:
            try:
                __import__(statement["module"], fromlist=statement["names"])
            except native.Unavailable:
                if not statement["is_optional"]:
                    raise
            except Exception:
                pass  # The first call reports it, with the line of the project.


@contextlib.contextmanager
def without_host() -> Iterator[None]:
    """The build has no host to call. A development build has one, but must not accept code that fails in a full build."""

    def refuse(*_: object) -> NoReturn:
        raise RuntimeError("settings, requests and the log are only available inside handle, not while a module is imported")

    bindings: Any = sys.modules["componentize_py_runtime"]
    call, bindings.call_import = bindings.call_import, refuse
    environment.begin_top_level()
    try:
        yield
    finally:
        environment.end_top_level()
        bindings.call_import = call
