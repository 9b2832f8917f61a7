"""The two ways to fail, and how to recognise them in what a handler raised or returned, and their delays."""

import numbers
import re
import sys
from datetime import timedelta
from typing import Any, cast

from componentize_py_types import Err
from wit_world.imports import brokers, http, logging
from wit_world.imports.messages import Failure_Cancel, Failure_Retry, Retry

from . import discards, places, unchecked
from .places import refusal
from .traps import raised_text

# The host keeps 8 KiB of a reason, and megabytes of one would end the call as a trap.
REASON_LENGTH_MAX = 8192
AFTER_MS_MAX = 2**53

# A time with a unit, such as "30s", "5m" or "1h 30m", or milliseconds. A retry ignores a number below 1000.
Delay = str | timedelta | float
DELAY_ADVICE = 'write a time with a unit, such as "30s" or "5m"'
DELAY_PART = re.compile(
    r"(\d+(?:\.\d+)?) ?(?:(ms|milliseconds?)|(s|secs?|seconds?)|(m|mins?|minutes?)|(h|hours?)|(d|days?))(?![a-z]) ?"
)
# The units of DELAY_PART, in its order.
UNITS_MS = (1, 1000, 60_000, 3_600_000, 86_400_000)
# Half an hour, one or two hours, and a day.
USUAL_SECONDS = (1800, 3600, 7200, 86_400)


class Failure(Err[Any]):
    """An answer to the host that the message was not delivered."""

    # `Err` is frozen, which `contextlib` and others cannot live with: they set an exception's traceback.
    __setattr__ = Exception.__setattr__
    __delattr__ = Exception.__delattr__
    __hash__ = Exception.__hash__

    # Where the project has created it. It then has to raise or return it.
    site: discards.Site | None = None
    # The URL of the request that got no response, if that is the reason.
    url: str | None = None

    def __del__(self) -> None:
        if self.site and self.__traceback__ is None:
            discards.freed.append((self.call_text(), self.site, discards.site_of(sys._getframe().f_back)))

    def call_text(self) -> str:
        return f"{'retry' if isinstance(self.value, Failure_Retry) else 'cancel'}({str(self)[:200]!r})"

    def __eq__(self, other: object) -> bool:
        return self is other

    def __str__(self) -> str:
        return self.value.value.reason if isinstance(self.value, Failure_Retry) else str(self.value.value)


def tracked(failure: Failure, *, is_retry: bool = False) -> Failure:
    """Notes where the project has called the SDK's function that calls this one."""
    failure.site = discards.site_of(sys._getframe(2))
    if is_retry and failure.site:
        unchecked.call.pending_retry = failure.site
    return failure


def cancel(reason: object) -> Failure:
    """Gives up: the message is dead, with this text as its error. Raise it."""
    return tracked(Failure(Failure_Cancel(text_of(reason))))


def retry(reason: object, delay: Delay | None = None, *, after_ms: float | None = None) -> Failure:
    """Tries again after `delay`, such as "30s", or after `after_ms` milliseconds, or by the topic's backoff. Raise it."""
    return tracked(retry_of(reason, delay, after_ms), is_retry=True)


def retry_of(reason: object, delay: Delay | None, after_ms: float | None) -> Failure:
    if callable(reason) and not isinstance(reason, type):
        raise refusal("retry calls no function: call it yourself, and raise retry(reason) if it fails")
    ms = milliseconds_of(after_ms, is_bare=False) if delay is None else milliseconds_of(delay, is_bare=True)
    if ms is None and (delay, after_ms) != (None, None):
        # An exception would turn a target's outage into a fault of the plugin.
        advice = places.with_place('the delay was ignored: write retry(reason, "30s")')
        reason = f"{text_of(reason)} ({advice})"
    # A small number may be meant as seconds. As milliseconds, it would use up all attempts during a short outage.
    return retried(reason, None if isinstance(delay, numbers.Number) and (ms or 0) < 1000 else ms)


def retried(reason: object, ms: Any, url: str | None = None) -> Failure:
    is_wait = isinstance(ms, numbers.Number) and 0 <= cast(float, ms) <= AFTER_MS_MAX
    failure = Failure(Failure_Retry(Retry(text_of(reason), int(cast(float, ms)) if is_wait else None)))
    failure.url = url
    return failure


def throttled(reason: object, delay: Delay | None = None, *, after_ms: float | None = None) -> Failure:
    """Like `retry`, and tells the relay that the target throttled your latest request, which had no effect. Raise it."""
    failure = retry_of(reason, delay, after_ms)
    logging.log(logging.Level.DEBUG, "outboxd:throttled", str(failure.value.value.after_ms or ""))
    return tracked(failure, is_retry=True)


def milliseconds_of(delay: object, *, is_bare: bool) -> float | None:
    """Returns None unless it is a `Delay`. A number is bare unless the name of its parameter has the unit."""
    if isinstance(delay, timedelta):
        return delay / timedelta(milliseconds=1)
    if isinstance(delay, str):
        if not delay[:1].isdigit() or DELAY_PART.sub("", delay):
            return None
        return round(sum(float(part[1]) * UNITS_MS[(part.lastindex or 0) - 2] for part in DELAY_PART.finditer(delay)))
    if not isinstance(delay, numbers.Number) or is_point_in_time(delay):
        return None
    ms = cast(float, delay)
    # The warning leaves the number out, or the relay would log it again for each one.
    if is_bare and (0 < ms < 1000 or ms in USUAL_SECONDS):
        problem = "the delay looks like seconds, but a number is milliseconds, and a retry ignores one below 1000"
        places.warn(places.with_place(f"{problem}: {DELAY_ADVICE}"))
    return ms


def is_point_in_time(delay: object) -> bool:
    """As a delay, a time since the epoch would hold a message for decades."""
    return isinstance(delay, int | float) and 1e12 < delay < 4e12


def no_answer(error: Err[Any], url: str = "") -> Failure:
    """The retry for a request that brought no answer, from the error of the contract's `send`."""
    kind = type(error.value).__name__.removeprefix("HttpError_").lower()
    detail = getattr(error.value, "value", None)
    return retried(f"no response: {kind}" + (f": {detail}" if detail else ""), None, url)


def not_sent(error: brokers.SendError) -> Failure:
    """The failure for a message that a broker did not confirm."""
    reason = f"{type(error).__name__.removeprefix('SendError_').lower()}: {error.value}"
    return cancel(reason) if isinstance(error, brokers.SendError_Refused) else retry(reason)


def failure_of(value: object) -> Failure | None:
    """The failure that a value is, or that stands behind an error, as one of `urllib`. Such an error keeps its own words."""
    if isinstance(value, BaseExceptionGroup):
        failures = [failure_of(error) for error in value.exceptions]
        if None in failures:
            return None
        # An error that may still pass outweighs those that give up.
        return next((each for each in failures if each and isinstance(each.value, Failure_Retry)), failures[0])
    if isinstance(value, Err):
        return value if isinstance(value, Failure) else of_the_contract(value)
    if not isinstance(value, Exception):
        return None
    # Libraries raise an error of their own while they handle the one that no answer came.
    cause = failure_of(value.__cause__ or (None if value.__suppress_context__ else value.__context__))
    if cause and isinstance(cause.value, Failure_Retry):
        return retried(raised_text(value), cause.value.value.after_ms, cause.url)
    return cancel(raised_text(value)) if cause and value.__cause__ else None


def of_the_contract(error: Err[Any]) -> Failure | None:
    match error.value:
        case Failure_Cancel(reason):
            return cancel(reason)
        case Failure_Retry(Retry(reason, after_ms)):
            return retried(reason, after_ms)
    if isinstance(error.value, brokers.SendError):
        return not_sent(error.value)
    return no_answer(error) if isinstance(error.value, http.HttpError) else None


def text_of(reason: object) -> str:
    text = f"{type(reason).__name__}: {reason}" if isinstance(reason, Exception) else str(reason)
    return well_formed(text[:REASON_LENGTH_MAX])


def well_formed(text: str) -> str:
    """Replaces each lone surrogate, which JSON may contain and UTF-8 can't."""
    return text if text.isascii() else re.sub(r"[\ud800-\udfff]", "\ufffd", text)
