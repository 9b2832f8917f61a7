"""The two ways to fail, and how to recognise them in what a handler raised or returned."""

import numbers
import sys
from types import FrameType
from typing import Any, cast

from componentize_py_types import Err
from wit_world.imports import brokers, http, logging
from wit_world.imports.messages import Failure_Cancel, Failure_Retry, Retry

from . import discards, places
from .traps import raised_text

# The host keeps 8 KiB of a reason, and megabytes of one would end the call as a trap.
REASON_LENGTH_MAX = 8192
AFTER_MS_MAX = 2**53


class Failure(Err[Any]):
    """An answer to the host that the message was not delivered."""

    # `Err` is frozen, which `contextlib` and others cannot live with: they set an exception's traceback.
    __setattr__ = Exception.__setattr__
    __delattr__ = Exception.__delattr__
    __hash__ = Exception.__hash__

    # Where the project has created it. It then has to raise or return it.
    site: discards.Site | None = None

    def __del__(self) -> None:
        if self.site and self.__traceback__ is None:
            discards.freed.append((self.call_text(), self.site, discards.site_of(sys._getframe().f_back)))

    def call_text(self) -> str:
        return f"{'retry' if isinstance(self.value, Failure_Retry) else 'cancel'}({str(self)[:200]!r})"

    def __eq__(self, other: object) -> bool:
        return self is other

    def __str__(self) -> str:
        return self.value.value.reason if isinstance(self.value, Failure_Retry) else str(self.value.value)


def tracked(failure: Failure, caller: FrameType) -> Failure:
    failure.site = discards.site_of(caller)
    return failure


def cancel(reason: object) -> Failure:
    """Gives up: the message is dead, with this text as its error. Raise it."""
    return tracked(Failure(Failure_Cancel(text_of(reason))), sys._getframe(1))


def retry(reason: object, after_ms: float | None = None) -> Failure:
    """Tries again after `after_ms` milliseconds, or by the topic's backoff. Raise it."""
    if callable(reason) and not isinstance(reason, type):
        raise TypeError("retry calls no function: call it yourself, and raise retry(reason) if it fails")
    if after_ms is not None and not isinstance(after_ms, numbers.Number):
        # An exception would turn a target's outage into a fault of the plugin.
        reason = f"{text_of(reason)} ({places.with_place('the delay was ignored: give retry a number of milliseconds')})"
        after_ms = None
    if after_ms is not None:
        check_delay(after_ms)
    is_wait = after_ms is not None and 0 <= after_ms <= AFTER_MS_MAX
    delay = int(after_ms) if is_wait and after_ms is not None else None
    return tracked(Failure(Failure_Retry(Retry(text_of(reason), delay))), sys._getframe(1))


def throttled(reason: object, after_ms: float | None = None) -> Failure:
    """Like `retry`, and tells the relay that the target throttled your latest request, which had no effect. Raise it."""
    failure = retry(reason, after_ms)
    logging.log(logging.Level.DEBUG, "outboxd:throttled", str(failure.value.value.after_ms or ""))
    return tracked(failure, sys._getframe(1))


def check_delay(ms: Any) -> None:
    if not isinstance(ms, numbers.Number):
        raise TypeError(f"the delay is a {type(ms).__name__}: give a number of milliseconds")
    if 1e12 < cast(float, ms) < 4e12:
        places.warn(places.with_place("the delay is a point in time: subtract the current time"))


def no_answer(error: Err[Any]) -> Failure:
    """The retry for a request that brought no answer, from the error of the contract's `send`."""
    kind = type(error.value).__name__.removeprefix("HttpError_").lower()
    detail = getattr(error.value, "value", None)
    return retry(f"no response: {kind}" + (f": {detail}" if detail else ""))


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
        return of_the_contract(value)
    if not isinstance(value, Exception):
        return None
    # Libraries raise an error of their own while they handle the one that no answer came.
    cause = failure_of(value.__cause__ or (None if value.__suppress_context__ else value.__context__))
    if cause and isinstance(cause.value, Failure_Retry):
        return retry(raised_text(value), cause.value.value.after_ms)
    return cancel(raised_text(value)) if cause and value.__cause__ else None


def of_the_contract(error: Err[Any]) -> Failure | None:
    match error.value:
        case Failure_Cancel(reason):
            return cancel(reason)
        case Failure_Retry(Retry(reason, after_ms)):
            return retry(reason, after_ms)
    if isinstance(error.value, brokers.SendError):
        return not_sent(error.value)
    return no_answer(error) if isinstance(error.value, http.HttpError) else None


def text_of(reason: object) -> str:
    text = f"{type(reason).__name__}: {reason}" if isinstance(reason, Exception) else str(reason)
    # A lone surrogate, as JSON may hold, is not text for the host.
    return text[:REASON_LENGTH_MAX].encode("utf-8", "replace").decode()
