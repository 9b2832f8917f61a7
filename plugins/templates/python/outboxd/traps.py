"""The end of a call by a mistake of the plugin's own, with a text for people."""

import os
import sys
import traceback
from typing import NoReturn

from wit_world.imports import logging

from . import places
from .hints import hint_for
from .loop import Unsettled

# The host shows the last six lines of stderr: some of them tell the error, the others its place.
MESSAGE_LINES_MAX = 3
PLACES_MAX = 3
# In characters; the host keeps 1 KiB of a line.
LINE_LENGTH_MAX = 1000


def trap(text: str) -> NoReturn:
    """Ends the call. The text is the last that the plugin says, so the message's error begins with it."""
    sys.stdout.flush()
    sys.stderr.write("".join(f"{line[:LINE_LENGTH_MAX]}\n" for line in text.split("\n")))
    sys.stderr.flush()
    os._exit(1)


def refuse(text: str) -> NoReturn:
    """Ends the call for a mistake that the SDK has found, and tells the host that repeating the call can't help."""
    logging.log(logging.Level.CRITICAL, "outboxd:warning", ascii(text))
    trap(text)


def trap_for(error: BaseException) -> NoReturn:
    """Ends the call for an error that is not a `retry` or a `cancel`."""
    (refuse if is_refusal(error) else trap)(raised_text(error))


def is_refusal(error: BaseException | None, causes_left: int = 16) -> bool:
    """An error with a hint is Python's own refusal of a misused SDK. A chain of causes can be circular."""
    if error is None or causes_left < 0:
        return False
    return "is_refusal" in vars(error) or bool(hint_for(error)) or is_refusal(error.__cause__, causes_left - 1)


def returned_text(value: object) -> str:
    if isinstance(value, BaseException):
        return f"handle returned an error instead of raising it: {text_of(value)}"
    return f"handle returned {value!r:.200}: return nothing when the message is delivered, else raise retry(…) or cancel(…)"


def raised_text(error: BaseException) -> str:
    """The exception, then the places in the project's files that it came by, the innermost first."""
    if isinstance(error, Unsettled):
        return "handle waits for something that never comes: no task and no timer is left that could wake it"
    frames = reversed(traceback.extract_tb(error.__traceback__))
    own = [frame for frame in frames if places.name_of(frame.filename)]
    if len(own) > PLACES_MAX:
        # The place that called a library says more than the library's own steps.
        own = own[:1] + own[1 - PLACES_MAX :]
    lines = [f'  File "{places.name_of(frame.filename)}", line {frame.lineno}, in {frame.name}' for frame in own]
    return "\n".join([text_of(error) + hint_for(error), *lines])


def text_of(error: BaseException) -> str:
    if isinstance(error, SyntaxError) and error.filename:
        return f'{type(error).__name__}: {error.msg}\n  File "{error.filename.split("/", 2)[-1]}", line {error.lineno}'
    if isinstance(error, ModuleNotFoundError):
        return f"ModuleNotFoundError: {error}"
    text = "".join(traceback.format_exception_only(error)).strip()
    cause = error.__cause__
    caused_by = f"; caused by {type(cause).__name__}: {' '.join(str(cause).split())}" if cause and str(cause) not in text else ""
    return "\n".join(text.split("\n")[:MESSAGE_LINES_MAX]) + caused_by
