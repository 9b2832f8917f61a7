"""A plugin has no threads. A thread pool does its work at once, and starting any other thread fails."""

import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, NoReturn

from outboxd import loop

from . import archive

# Their threads deliver nothing, and they work without them.
OPTIONAL = ("tqdm.",)


def submit(self: Any, function: Callable[..., Any], /, *arguments: Any, **named: Any) -> Future[Any]:
    if self._shutdown:
        raise RuntimeError("cannot schedule new futures after shutdown")
    future: Future[Any] = Future()
    try:
        future.set_result(function(*arguments, **named))
    except Exception as error:
        future.set_exception(error)
    return future


def start(self: threading.Thread) -> NoReturn:
    text = f"cannot start the thread {self.name!r}, because a plugin has no threads; use the library's synchronous mode"
    error, caller = RuntimeError(text), sys._getframe(1)
    # SDKs that send in the background swallow the error, and then drop what they should send.
    if caller.f_code.co_filename not in archive.project and not caller.f_globals.get("__name__", "").startswith(OPTIONAL):
        loop.errors.append(error)
    raise error


def install() -> None:
    ThreadPoolExecutor.submit = submit  # pyright: ignore[reportAttributeAccessIssue]
    threading.Thread.start = start
