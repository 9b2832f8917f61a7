"""Sends each message as a mail, through the HTTP API of Resend; its payload is the mail: to, subject, text or html."""

import json
from email.utils import parseaddr

from componentize_py_types import Err
from wit.exports.outboxd import plugin_v1 as exports
from wit.imports.outboxd.plugin_v1 import context, http
from wit.imports.outboxd.plugin_v1.messages import Failure_Cancel, Failure_Retry, Message, Retry
from wit.imports.wasi.config_v0_2_0_rc_1 import store

URL = "https://api.resend.com/emails"
FIELDS = {"to", "cc", "bcc", "reply_to", "subject", "text", "html"}
# A daily quota begins anew within a day: 24 pauses of two hours outlast it.
QUOTA_PAUSE_MS = 2 * 60 * 60 * 1000


def retry(reason: str, after_ms: int | None = None) -> Err:
    return Err(Failure_Retry(Retry(reason, after_ms)))


def cancel(reason: str) -> Err:
    return Err(Failure_Cancel(reason))


@exports.handler.guest
class Handler(exports.Handler):
    def handle(self, m: Message) -> None:
        sender = store.get("from")
        if not sender:
            raise retry("setting `from` is missing: the sender's address, in [settings] of the manifest")
        mail = {"from": sender, **read(m.payload)}
        headers = [
            ("content-type", "application/json"),
            # Filled in by the host, on the way out.
            ("authorization", "Bearer {{secret:RESEND_KEY}}"),
            # Resend sends one mail for each key, however often it is asked, for a day.
            ("idempotency-key", context.idempotency_key()),
        ]
        url = store.get("url") or URL
        try:
            response = http.send(http.Request("POST", url, headers, json.dumps(mail).encode(), None))
        except Err as error:
            what = type(error.value).__name__.removeprefix("HttpError_").lower()
            raise retry(f"no response: {what} {getattr(error.value, 'value', '')}".rstrip()) from error
        judge(response)


def read(payload: bytes) -> dict:
    """The mail that the payload asks for. A payload that makes no mail now makes none later."""
    try:
        mail = json.loads(payload)
    except ValueError as error:
        raise cancel(f"the payload is not valid JSON: {error}") from error
    if not isinstance(mail, dict):
        raise cancel("the payload is not a JSON object")
    if unknown := sorted(mail.keys() - FIELDS):
        raise cancel(f"the payload has {unknown[0]!r}, which is not a field of an email; known: {', '.join(sorted(FIELDS))}")
    to = mail.get("to")
    addresses = to if isinstance(to, list) else [to]
    if not addresses or not all(isinstance(address, str) and "@" in parseaddr(address)[1] for address in addresses):
        raise cancel(f'"to" is {json.dumps(to)}, no address and no list of addresses')
    if not mail.get("subject") or not (mail.get("text") or mail.get("html")):
        raise cancel('the payload lacks "subject", or both "text" and "html"')
    return mail


def judge(response: http.Response) -> None:
    """Decides by the error's name in the body, https://resend.com/docs/api-reference/errors, and else by the status."""
    said = fields_of(response.body)
    name, text = str(said.get("name", "")), str(said.get("message", ""))
    # An error may come with a status of success, as by way of a proxy.
    status = max(response.status, said["statusCode"] if isinstance(said.get("statusCode"), int) else 0)
    if 200 <= status < 300:
        if isinstance(said.get("id"), str) and said["id"]:
            return
        raise retry(f"the mail service responded {status} without the email's ID: {response.body[:200].decode(errors='replace')}")
    reason = f"the mail service responded with {status}: {response.body[:200].decode(errors='replace')}"
    if name in ("daily_quota_exceeded", "monthly_quota_exceeded"):
        raise retry(reason, QUOTA_PAUSE_MS)
    if name == "invalid_idempotent_request":
        raise cancel(f"a mail with this message's id was sent before, with other content, as before a change of `from`: {reason}")
    # A person can correct the sender and the key in the manifest while the message waits.
    of_the_manifest = name == "invalid_from_address" or "`from`" in text or "API key" in text
    if name == "security_error" or status in (400, 413, 422) and not of_the_manifest:
        raise cancel(reason)
    wait = next((value for header, value in response.headers if header.lower() == "retry-after"), "")
    raise retry(reason, int(wait) * 1000 if wait.isdecimal() and len(wait) < 7 else None)


def fields_of(body: bytes) -> dict[str, object]:
    """The fields of Resend's response: `id`, or for an error `name`, `message` and `statusCode`."""
    try:
        said = json.loads(body)
    except ValueError:
        return {}
    return said if isinstance(said, dict) else {}
