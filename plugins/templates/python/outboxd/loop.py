"""An event loop for a place without sockets and threads: only its timers and requests can wake it."""

import asyncio
import math
import time
from collections.abc import Callable
from typing import Any, NoReturn

from . import discards, places, sender

# The tasks and executor results of all loops in this call, and the errors of their callbacks.
futures: list[asyncio.Future[Any]] = []
errors: list[BaseException] = []
# The tasks that the project has started in this call, and where.
starts: list[tuple[asyncio.Task[Any], discards.Site]] = []


class Unsettled(BaseException):
    """Every task waits, and nothing is left that could wake one."""


class Loop(asyncio.BaseEventLoop):
    """The parts that `asyncio` leaves to a selector."""

    _scheduled: list[asyncio.TimerHandle]

    def __init__(self) -> None:
        super().__init__()
        self._selector = self
        self._skipped = 0.0

    def create_task(self, coro: Any, **options: Any) -> asyncio.Task[Any]:
        task = super().create_task(coro, **options)
        futures.append(task)
        if site := discards.site_of(places.own_frame()):
            starts.append((task, site))
        return task

    def default_exception_handler(self, context: dict[str, Any]) -> None:
        if "exception" in context:
            errors.append(context["exception"])
        else:
            super().default_exception_handler(context)

    def time(self) -> float:
        return super().time() + self._skipped

    def timers(self) -> list[asyncio.TimerHandle]:
        """Returns the timers that have yet to fire, the next one first."""
        return sorted(timer for timer in self._scheduled if not timer.cancelled() and timer.when() < math.inf)

    def skip_to(self, when: float) -> None:
        """Moves the clock forward instead of waiting, and runs what is then due."""
        self._skipped += max(when - self.time(), 0)
        self.run_until_complete(asyncio.sleep(0))

    def select(self, timeout: float | None) -> list[Any]:
        if sender.in_flight:
            sender.wait(timeout)
        elif timeout is None:
            raise Unsettled
        elif timeout > 0:
            time.sleep(timeout)
        return []

    def _process_events(self, *_: object) -> None:
        pass

    _write_to_self = _process_events

    def run_in_executor(self, executor: object, func: Callable[..., Any], *args: Any) -> asyncio.Future[Any]:
        """There are no threads: `asyncio.to_thread` does its work at once."""
        future = self.create_future()
        futures.append(future)
        try:
            future.set_result(func(*args))
        except Exception as error:
            future.set_exception(error)
        return future

    async def getaddrinfo(self, *args: Any, **more: Any) -> NoReturn:
        raise OSError("a plugin has no sockets for asyncio: send requests with outboxd, httpx or aiohttp")


def install() -> None:
    """Makes it the loop of `asyncio.run` too."""
    asyncio.new_event_loop = asyncio.events.new_event_loop = Loop
