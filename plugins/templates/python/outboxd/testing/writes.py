"""Decides from a call's writes whether its result stands, as a relay does. See docs/reference/handlers.md#unhandled-failures."""

import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from ..unchecked import READS, with_host
from .records import Verdict

if TYPE_CHECKING:
    from .fake_host import FakeHost

KEY_HEADERS = {"idempotency-key", "x-idempotency-key", "paypal-request-id"}
TOKEN_REQUEST = rb'(?:[?&]grant_type=|"grant_type"\s*:\s*")[\w.]*(:|%3A|credential|token|code|password)'
VARYING_HEADER = r"\b(content-length|x-request-id|date|timestamp|signature|digest|trace(parent|state)?|baggage|b3|datadog)\b"
OPT_OUT = "set warnings.{} = false in the manifest, and in the `warnings` of deliver"
MOVED = (301, 307, 308)


@dataclass
class Sent:
    """A request, or a send, which has its broker and ID in place of a method and a body. A confirmation counts as a 200."""

    method: str
    body: bytes
    url: str = ""
    step: str = ""
    headers: dict[str, str] = field(default_factory=dict)
    # Its default key, and its ID if it is asynchronous.
    key: str = ""
    request_id: int | None = None
    status: int = 0
    location: str = ""
    is_unread: bool = False

    def is_write(self) -> bool:
        is_for_token = re.search(TOKEN_REQUEST, self.url.encode() + b"&" + self.body)
        return self.method not in READS and not is_for_token

    def is_accepted(self) -> bool:
        is_often_done = self.status in (302, 303, 304, 404, 409, 410, 412) and not self.is_unread
        return self.is_write() and (0 < self.status < 300 or is_often_done)

    def has_failed(self) -> bool:
        is_refused = self.status in (*MOVED, 401) and self.method not in READS
        return self.is_unread or is_refused or self.status in (0, 408, 429) or self.status >= 500

    def repeats(self, earlier: Sent) -> bool:
        return (self.method, self.body) == (earlier.method, earlier.body) and (self.url == earlier.url or earlier.status in MOVED)

    def reuses_key(self, earlier: Sent) -> bool:
        """A multipart body or a signed token differs each time it is built, so it isn't compared."""
        both = [(each.step, each.method, each.url, each.stable_headers()) for each in (self, earlier)]
        is_comparable = self.method not in READS and KEY_HEADERS & set(self.headers) and not re.search(rb"^--|\.eyJ", self.body)
        return bool(is_comparable) and 0 < earlier.status < 300 and both[0] == both[1] and self.body != earlier.body

    def stable_headers(self) -> dict[str, str]:
        return {name: value for name, value in self.headers.items() if not re.search(VARYING_HEADER, name)}

    def result(self) -> str:
        result = f"HTTP {self.status}" if self.status else "no response"
        return with_host(result, "from", self.url) if self.url else "a failed send to a broker"


def decide(returned: list[Verdict], host: FakeHost) -> list[Verdict]:
    """Returns the messages' outcomes, given those that the handler returned."""
    first = returned[0]
    is_refused = host.is_refused or (first.outcome == "retry" and first.after_ms is None and "denied: " in str(first.error))
    if is_refused and len(returned) == 1 and any(each.is_accepted() for each in host.sent[host.checkpoint_at :]):
        return [Verdict("fault", f"{first.error}\nit is not retried, because that would repeat an accepted write")]
    if all(each.outcome != "success" for each in returned):
        return returned

    writes = [each for each in host.sent if each.method not in READS]
    for report in host.reports:
        text = report.replace("a failed request to", "no response from").replace("a failed request", "no response")
        for each in [each for each in writes if not each.is_unread and f" {each.result()}: " in text][-1:]:
            each.is_unread = True
    failed = [each for at, each in enumerate(writes, 1) if each.has_failed() and not any(it.repeats(each) for it in writes[at:])]
    unread = [each for each in failed if each.is_unread]
    servers = {with_host("", "", each.url) for each in writes if each.is_accepted()}
    has_failures = any(each.outcome != "success" for each in returned)
    is_checked = host.warnings.get("unhandled_failure", True)
    errors = []
    if not servers and host.delivery.saved is None and not host.saves:
        reads = [] if any(each.is_write() for each in writes) else [each for each in host.sent if each.method in READS]
        failures = [*filter(Sent.has_failed, reads[-1:]), *failed]
        is_open = is_checked and not host.delivery.published and not has_failures
        advice = f"retry, or cancel to give up; if that write is optional, {OPT_OUT.format('unhandled_failure')}"
        errors = host.reports + [f"the handler returned after {each.result()}: {advice}" for each in failures[-1:] if is_open]
    elif len(returned) > 1:
        lost = (each.result() for each in unread if with_host("", "", each.url) in servers)
        errors = [f"the handler ignored {each}, so a message may not have arrived: check the status" for each in lost]
    if (shown := unread or ([] if has_failures else failed)) and is_checked and not errors:
        host.delivery.warnings.append(f"delivered although a write failed: {shown[-1].result()}")
    return [Verdict("retry", errors[0]) if errors and each.outcome == "success" else each for each in returned]
