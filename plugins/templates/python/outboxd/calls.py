"""Runs a handler, `async` or not, until all that it began has ended."""

import asyncio
import contextlib
import inspect
import logging
import re
import sys
import warnings
from collections.abc import Awaitable, Callable
from typing import Any

from . import discards, exact_json, places, unchecked
from .loop import Loop, Unsettled, errors, futures, starts

# How many timers may start after the handler has returned.
LATE_TIMERS_MAX = 1000


def run(handle: Callable[[Any], object], message: Any) -> object:
    """Returns the handler's result, and leaves the errors that nothing awaited in `errors`."""
    # The interpreter calls us from within a loop of its own, which knows no timers.
    outer = asyncio.events._get_running_loop()
    asyncio.events._set_running_loop(None)
    for earlier in dropped, errors, futures, starts, discards.freed, exact_json.decimals:
        earlier.clear()
    unchecked.call = unchecked.Call()
    sys.set_coroutine_origin_tracking_depth(1)
    try:
        returned = handle(message)
        if returned is not None and inspect.isawaitable(returned):
            returned = complete(returned)
    finally:
        asyncio.events._set_running_loop(outer)
    if dropped:
        text = re.sub(r"\nCoroutine created at .*", "; write `await` before its call", dropped[0])
        raise places.refusal(RuntimeError(text.replace('"/0/', '"')))
    # `_log_traceback` says that nobody has asked for the error.
    errors.extend(error for future in futures if future._log_traceback and (error := future.exception()))
    return returned


def complete(awaitable: Awaitable[object]) -> object:
    """Runs it to its end, then the tasks and timers that it left. If it fails, they are cancelled."""
    loop = Loop()

    async def wait() -> object:
        return await awaitable

    try:
        returned = loop.run_until_complete(wait())
        # A task that waits for what never comes is no loss, as a worker whose queue is empty.
        with contextlib.suppress(Unsettled):
            finish_tasks(loop)
            fire_timers(loop)
    finally:
        for task in asyncio.all_tasks(loop):
            task.cancel()
        loop.run_until_complete(asyncio.sleep(0))
        loop.run_until_complete(loop.shutdown_asyncgens())
        loop.close()
    return returned


def finish_tasks(loop: Loop) -> None:
    while left := asyncio.all_tasks(loop):
        loop.run_until_complete(asyncio.wait(left))


def fire_timers(loop: Loop) -> None:
    """Fires the remaining timers in order, without waiting. A callback that schedules itself again is stopped."""
    first = loop.timers()
    fired: list[object] = []
    while timers := loop.timers():
        timer = timers[0]
        if len(fired) > len(first) + LATE_TIMERS_MAX:
            raise places.refusal(RuntimeError("timers keep starting new timers after handle has returned: cancel them"))
        call = (timer._callback, timer._args)
        if call in fired and not any(timer is each for each in first):
            logging.getLogger("outboxd").warning("a repeating timer was stopped after handle: await its work, or cancel it")
            timer.cancel()
            continue
        fired.append(call)
        loop.skip_to(timer.when())
        finish_tasks(loop)


dropped: list[str] = []


def watch() -> None:
    """Notes coroutines that are dropped: Python only warns of them."""
    show = warnings.showwarning

    def note(message: Any, category: type[Warning], *more: Any) -> None:
        if category is RuntimeWarning and "was never awaited" in str(message):
            dropped.append(str(message))
        else:
            show(message, category, *more)

    warnings.showwarning = note
    warnings.filterwarnings("always", "coroutine .* was never awaited", RuntimeWarning)
