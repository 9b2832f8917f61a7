"""Reads the cases in this folder's TOML files, and writes one handler for each language that contains them all."""

import textwrap
import tomllib
import uuid
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

HERE = Path(__file__).parent
# Nothing is sent to it: the sandbox gets mocked responses too.
ORIGIN = "http://127.0.0.1:9"
SECRET = "the-signing-key"
# The settings of the manifest, which has their types.
SETTINGS = {"dry_run": False, "limit": 5, "rate": 0.5, "quoted": "false"}

JS_START = """import { cancel, get, idempotencyKey, jsonOf, log, post, publish, readSecret, request, retry } from 'outboxd';
import { retry as again, save, saved, secret, sendAllToBroker, sendToBroker, setting, signJwt, throttled, uuid } from 'outboxd';
import { typedSetting, writeToRedis } from 'outboxd';
import { deadlineMs, pauseKey } from 'outboxd:plugin/context@1.1.0';
import mail from './mail.html';
import rates from './rates.json' with { type: 'json' };
export const handle = (message) => cases[message.key](message, jsonOf(message), setting('url'));
export const handleBatch = (messages) => cases[messages[0].key](messages, undefined, setting('url'));
const cases = {};
"""
PYTHON_START = """import asyncio, decimal, enum, http.client, json, os, pathlib, urllib.request, xmlrpc.client
import httpx, requests, urllib3
from datetime import datetime, timedelta
from zoneinfo import ZoneInfo
from outboxd import *
import validated
EARLY = os.getenv("EARLY")
os.environ.setdefault("REGION", "us")
def handle(message): return globals()[message.key](message, json_of(message), setting("url"))
def handle_batch(messages): return globals()[messages[0].key](messages, None, setting("url"))
"""


@dataclass
class Case:
    name: str
    number: int
    # The body of a function of `message`, `order` and `url`. In a batch, `message` has two messages.
    js: str = ""
    py: str = ""
    batch: bool = False
    sandbox_only: bool = False
    # What the host provides. Without `replies`, each request gets `status`.
    status: int = 200
    replies: list[Any] | None = None
    confirms: list[Any] = field(default_factory=list)
    settings: dict[str, str] = field(default_factory=dict)
    saved: Any = None
    # A part of the error, under the name of the outcome. Without any, the message must be delivered.
    fault: str = ""
    retry: str = ""
    cancel: str = ""
    # Whether a fault makes the message a dead letter at once.
    is_final: bool = False
    # Whether a fault must name a line of the case.
    has_line: bool = True
    # A part of the warning, a part of the log, and the last request's body.
    warns: str = ""
    logs: str = ""
    sends: Any = None
    # A part of a warning that the fake host lacks.
    relay_warns: str = ""
    # The delay of the retry, or of the last follow-up. Zero stands for none.
    delay_ms: int | None = None
    # The last broker message's key and headers.
    record: Any = None

    @property
    def id(self) -> str:
        return str(uuid.UUID(int=self.number << 8))

    @property
    def outcome(self) -> str:
        return next((name for name in ("fault", "retry", "cancel") if getattr(self, name)), "success")

    @property
    def error(self) -> str:
        return self.fault or self.retry or self.cancel

    def given_to_fake(self) -> dict[str, Any]:
        given = self.given()
        return given | {"settings": SETTINGS | given["settings"], "secrets": {"KEY": SECRET}}

    def given(self) -> dict[str, Any]:
        """Returns the keys that a test case of the sandbox and `deliver` have in common."""
        message = {"key": f"case{self.number}", "payload": {"id": 7, "total": 12.5}, "headers": {"tenant": "acme"}}
        first = message | {"id": self.id}
        reply = {"status": self.status, "headers": {"x-id": "r-1"}, "body": {"id": 1}}
        return {
            **({"messages": [first, message]} if self.batch else {"message": first}),
            **({"saved": self.saved} if self.saved else {}),
            "settings": {"url": f"{ORIGIN}/orders", **self.settings},
            "replies": [reply] * 4 if self.replies is None else self.replies,
            "confirms": self.confirms,
        }


ENTRIES = [entry for file in sorted(HERE.glob("*.toml")) for entry in tomllib.loads(file.read_text()).items()]
CASES = [Case(name, number, **keys) for number, (name, keys) in enumerate(ENTRIES, 1)]


def cases_in(language: str) -> list[Case]:
    return [case for case in CASES if getattr(case, language)]


def handler(language: str) -> tuple[str, dict[str, range]]:
    """Returns the source, and the lines of each case."""
    source = JS_START if language == "js" else PYTHON_START
    lines = {}
    for case in cases_in(language):
        first = source.count("\n") + 2
        body = textwrap.indent(getattr(case, language).strip(), "    ")
        kind = "async " if "await " in body else ""
        if language == "js":
            source += f"cases.case{case.number} = {kind}(message, order, url) => {{\n{body}\n}};\n"
        else:
            source += f"{kind}def case{case.number}(message, order, url):\n{body}\n"
        lines[case.name] = range(first, first + body.count("\n") + 1)
    return source, lines
