"""Finds out, as a relay does, whether a handler has succeeded although its message may not have arrived."""

import re
from dataclasses import dataclass, field

from ..unchecked import READS
from .records import Request, Warnings

KEY_HEADERS = ("idempotency-key", "x-idempotency-key", "paypal-request-id")
OPT_OUT = "set warnings.{} = false in the manifest, and in the `warnings` of deliver"


@dataclass
class FalseSuccess:
    # What the SDK has reported.
    reported: str | None = None
    last_failure: str | None = None
    has_written: bool = False
    # The accepted bodies, by step, request line and key.
    bodies: dict[object, bytes] = field(default_factory=dict)
    reused_key: str | None = None

    def note_write(self, failure: str | None = None) -> None:
        self.has_written = True
        self.last_failure = failure

    def note_request(self, step: str, request: Request, body: bytes, status: int | None) -> None:
        """`status` is None if there was no response."""
        is_write = request.method not in READS
        self.has_written |= is_write
        if is_write or not self.has_written:
            result = f"HTTP {status}" if status else "no response"
            has_failed = status is None or status in (408, 429) or status >= 500
            self.last_failure = " from ".join([result, *re.findall(r"^\w+://([^/?#]+)", request.url)]) if has_failed else None

        keys = tuple(request.headers.get(name) for name in KEY_HEADERS)
        # A multipart body or a signed token differs each time it is built.
        is_comparable = is_write and any(keys) and not body.startswith(b"--") and b".eyJ" not in body
        line = f"{request.method} {request.url}"
        if is_comparable and status and status < 300 and self.bodies.setdefault((step, line, keys), body) != body:
            self.reused_key = self.reused_key or line

    def error(self, warnings: Warnings, *, has_failures: bool) -> str | None:
        """Returns the error that replaces a success. A batch with failures has passed that of its last write on."""
        if self.reported:
            return self.reported
        if self.last_failure and not has_failures and warnings.get("unhandled_failure", True):
            advice = f"retry, or cancel to give up; if that write is optional, {OPT_OUT.format('unhandled_failure')}"
            return f"the handler returned after {self.last_failure}: {advice}"
        if self.reused_key and warnings.get("idempotency_key", True):
            return (
                f"{self.reused_key} was sent with different bodies under one idempotency key, so the target may have ignored "
                f"all but the first; if it is intended, {OPT_OUT.format('idempotency_key')}"
            )
        return None
