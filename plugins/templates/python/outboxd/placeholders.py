"""Placeholders of secrets. They contain a random marker, so that no message or response can contain one."""

import os
import re
import sys

from wit_world.imports import secrets

LITERAL = re.compile(r"\{\{secret:(.*?)\}\}")

# None if the project's code writes `{{secret:NAME}}` itself, and in unit tests. Empty until a placeholder is needed.
marker: str | None = "" if sys.platform == "wasi" else None
is_in_call = False


def begin_call() -> None:
    global is_in_call
    is_in_call = True
    if marker is not None:
        secrets.set_marker(marker)


def secret(name: str) -> str:
    """Returns a placeholder for a request's URL or headers. The host fills in the secret, so the plugin never sees it."""
    global marker
    if marker == "":
        marker = "secret" + os.urandom(12).hex()
        if is_in_call:
            secrets.set_marker(marker)
    return "{{secret:" + name + "}}" if marker is None else marker + name + marker


def with_marker(setting: str) -> str:
    """Gives the placeholders in a setting the form that the host fills in."""
    return LITERAL.sub(lambda found: secret(found[1]), setting) if "{{" in setting else setting


def is_in(text: bytes) -> bool:
    return marker != "" and (marker or "{{secret:").encode() in text
