"""Places in the plugin's files, and the warnings and errors about mistakes there."""

import re
import sys
from types import FrameType

from wit_world.imports import logging as host


def is_own(path: str) -> bool:
    """Returns whether a file belongs to the project."""
    return path.startswith("/0/")


def name_of(path: str) -> str | None:
    """Returns the name of a file of the project or of a package."""
    return path.split("/", 2)[2] if re.match(r"/\d+/(?!outboxd(_runtime)?/)", path) else None


def own_frame() -> FrameType | None:
    """Returns the innermost frame of the handler. The frames of a unit test, beyond `calls`, don't count."""
    frame = sys._getframe(1)
    while frame and not is_own(frame.f_code.co_filename):
        frame = None if frame.f_globals.get("__name__") == "outboxd.calls" else frame.f_back
    return frame


def with_place(text: str) -> str:
    frame = own_frame()
    return f"{text}, at {name_of(frame.f_code.co_filename)}:{frame.f_lineno}" if frame else text


def warn(text: str) -> None:
    """Reports a likely mistake without failing the call. The relay logs it once, and marks the attempt."""
    host.log(host.Level.WARN, "outboxd:warning", text)


def refusal(error: str | Exception) -> Exception:
    """Marks the error of one of the SDK's own checks. Another attempt would fail in the same way."""
    error = TypeError(error) if isinstance(error, str) else error
    vars(error)["is_refusal"] = True
    return error
