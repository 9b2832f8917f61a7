"""What a release is made to store. Each payload has a `name`, by which tests/relay/stored_data.rs knows the message."""

import json
import os
import re
import shutil
import subprocess
import threading
from collections.abc import Generator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Self

from databases import Database, Message, wait_for

# Stands for the receiver's address in the manifests and the dumps.
ORIGIN = "receiver.invalid"
CENTURY_MS = 100 * 365 * 24 * 3600 * 1000
BINARY = bytes(range(256))
SECRETS = {
    "acme": "whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAx",
    "acme-rotated": "whsec_YWNtZS1leGFtcGxlLXNlY3JldC0wMDAy",
    "globex": "whsec_Z2xvYmV4LWV4YW1wbGUtc2VjcmV0LTAx",
    "initech": "whsec_aW5pdGVjaC1leGFtcGxlLXNlY3JldC0x",
}
ENDPOINT_KEY = "YW4tZXhhbXBsZS1rZXktZm9yLXN0b3JlZC1kYXRhLTk="

# The status for a path and a message's name. Other requests succeed, except those that HANG.
FAILURES = {
    ("/orders", "retrying"): 500,
    ("/orders", "dead"): 410,
    ("/orders", "discarded"): 410,
    ("/ledger", "blocked-1"): 410,
    ("/ledger", "retrying-1"): 500,
    ("/quotas", "throttled-1"): 429,
    ("/crm", "copy-retrying"): 500,
    ("/crm", "copy-dead"): 410,
    ("/lake", "copy-ordered-1"): 500,
    ("/steps/2", "checkpoint"): 500,
    ("/acme", "webhook-retrying"): 500,
    ("/payments", "recorded"): 410,
}
HANG = {
    ("/orders", "in-flight"),
    ("/ledger", "in-flight-1"),
    ("/crm", "copy-in-flight"),
    ("/orders", "cancelled-in-flight"),
    ("/initech", "webhook-in-flight"),
    ("/payments", "in-doubt"),
    ("/ledger", "run-5"),
}

# A retry waits for longer than the rest of the scenario takes.
CONFIGURATION = """
admin = "off"
relay = { lease = "10s", poll_interval = "200ms" }
retry = { base = "1m", jitter = 0.0 }
sandbox.private_networks = ["127.0.0.0/8"]
"""
CONFIGURATION_SINCE_8 = """
defaults = "0.7"
environment = "production"
limits.bank = { rate = "100/s", concurrency = 4 }
"""
CONFIGURATION_SINCE_9 = """
endpoint_keys = [{ file = "endpoints.key" }]
"""


def payload(name: str) -> str:
    """Returns JSON that changes if anything parses and rewrites it."""
    return f'{{"name": "{name}",  "z": 1.10, "a": 12345678901234567890, "text": "Zoë\'s \\"\\u00e9\\" 🦀"}}'


class Receiver(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        # The path, the message's name and the idempotency key of each request.
        self.sent: set[tuple[str, str, str]] = set()
        self.is_closed = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def has(self, path: str, name: str) -> bool:
        return any(request[:2] == (path, name) for request in self.sent.copy())


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        assert isinstance(self.server, Receiver)
        body = self.rfile.read(int(self.headers["content-length"]))
        name = re.search(rb'"name": "([^"]+)"', body)
        request = (self.path, name[1].decode() if name else "unnamed")
        self.server.sent.add((*request, self.headers["idempotency-key"]))
        if request in HANG:
            self.server.is_closed.wait()
            return
        status = FAILURES.get(request, 200)
        response = f"status {status} for {request[1]}".encode()
        self.send_response_only(status)
        self.send_header("content-length", str(len(response)))
        self.send_header("connection", "close")
        if status == 429:
            self.send_header("retry-after", "60")
        self.end_headers()
        self.wfile.write(response)


class Scenario:
    def __init__(self, binary: Path, components: Path, schema: int, database: Database, folder: Path) -> None:
        self.binary = binary
        self.components = components
        self.schema = schema
        self.database = database
        self.folder = folder
        self.receiver = Receiver()
        self.endpoints: dict[str, str] = {}
        # The audit log names the user.
        self.environment = {"PATH": os.environ["PATH"], "USER": "operator", "OUTBOXD_CACHE": str(components / "cache")}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.receiver.is_closed.set()
        self.receiver.shutdown()

    def play(self) -> None:
        self.create_project()
        self.outboxd("migrate")
        if self.schema >= 8:
            self.outboxd("environment", "stamp")
        if self.schema >= 7:
            self.add_endpoints()
        with self.relay_until_killed():
            if self.schema >= 7:
                wait_for("a tick", lambda: self.count("topic = 'ticks' and state = 'delivered'") > 0)
            self.finish_and_fail_messages()
            self.outboxd("messages", "discard", self.id_of("discarded"))
            self.outboxd("pause", "reports")
            self.start_calls_that_hang()
            if self.schema >= 9:
                self.start_a_run()
        self.publish_without_a_relay()

    def create_project(self) -> None:
        plugins = self.folder / "plugins"
        plugins.mkdir(parents=True)
        configuration = f'database = "{self.database.url}"{CONFIGURATION}'
        if self.schema >= 8:
            configuration += CONFIGURATION_SINCE_8
        if self.schema >= 9:
            configuration += CONFIGURATION_SINCE_9
            (self.folder / "endpoints.key").write_text(ENDPOINT_KEY)
        (self.folder / "outboxd.toml").write_text(configuration)
        for manifest in sorted(Path(__file__).parent.glob(f"plugins/since-[4-{self.schema}]/*.toml")):
            text = manifest.read_text().replace(ORIGIN, self.receiver.address)
            if self.schema == 4:
                text = text.replace('component = "builtin:webhook"\n', "")
                shutil.copy(self.components / "webhook.wasm", plugins / f"{manifest.stem}.wasm")
            (plugins / manifest.name).write_text(text)
        if self.schema >= 5:
            shutil.copy(self.components / "verbs.wasm", plugins)

    def add_endpoints(self) -> None:
        for name, secret in SECRETS.items():
            (self.folder / name).write_text(secret)
        options = {
            "acme": ["--secret-file=acme", "--header=x-plan=gold", "--topic=invoices"],
            "globex": ["--secret-file=globex"],
            "initech": ["--secret-file=initech"],
        }
        for tenant, more in options.items():
            added = self.outboxd("endpoints", "add", tenant, f"http://{self.receiver.address}/{tenant}", "--json", *more)
            self.endpoints[tenant] = json.loads(added)["id"]
        self.outboxd("endpoints", "rotate", self.endpoints["acme"], "--secret-file=acme-rotated")
        self.outboxd("endpoints", "disable", self.endpoints["globex"], "--reason=unpaid")
        if self.schema >= 9:
            choices = ['--filter={"payload.name": "webhook-in-flight"}', "--format=payload"]
            self.outboxd("endpoints", "update", self.endpoints["initech"], *choices)

    def finish_and_fail_messages(self) -> None:
        self.publish("orders", "delivered", dedup_key="order-1")
        self.publish("orders", "retrying", "dead", "discarded", headers={"region": "Zürich"})
        self.publish("orders", "expired", delay_ms=50, expires_ms=100)
        self.publish("ledger", "blocked-1", "blocked-2", "blocked-3", key="Zoë")
        self.publish("ledger", "retrying-1", "retrying-2", key="retrying")
        self.publish("quotas", "throttled-1", key="throttled")
        if self.schema >= 5:
            self.publish("events", "copy-retrying", "copy-dead")
            self.publish("events", "copy-ordered-1", "copy-ordered-2", key="ordered")
            steps = {"name": "checkpoint", "do": "steps", "url": f"http://{self.receiver.address}/steps", "topic": "receipts"}
            self.database.run(self.database.publish(Message("verbs", json.dumps(steps))))
        if self.schema >= 7:
            self.publish("invoices", "webhook-delivered", headers={"tenant": "acme"})
            wait_for("a webhook", lambda: self.receiver.has("/acme", "webhook-delivered"))
            self.publish("invoices", "webhook-retrying", headers={"tenant": "acme"})
            self.publish("invoices", "webhook-disabled", headers={"tenant": "globex"})
        if self.schema >= 8:
            self.publish("payments", "recorded")
        # What remains are the successors in ordered keys that have failed.
        unattempted = "state = 'processing' or state = 'pending' and reason is null"
        wait_for("the first attempts", lambda: self.count(f"({unattempted}) and topic <> 'ticks'") == 0)
        assert self.count("state = 'dead' and topic = 'ledger'") == 1, "no key is blocked"

    def start_calls_that_hang(self) -> None:
        calls = {("/orders", "in-flight"), ("/ledger", "in-flight-1")}
        self.publish("orders", "in-flight")
        self.publish("ledger", "in-flight-1", "in-flight-2", key="in-flight")
        if self.schema >= 5:
            calls |= {("/crm", "copy-in-flight")}
            self.publish("events", "copy-in-flight")
        if self.schema >= 7:
            calls |= {("/orders", "cancelled-in-flight"), ("/initech", "webhook-in-flight")}
            self.publish("orders", "cancelled-in-flight", key="cancelled")
            self.publish("invoices", "webhook-in-flight", headers={"tenant": "initech"})
        if self.schema >= 8:
            calls |= {("/payments", "in-doubt")}
            self.publish("payments", "in-doubt")
        wait_for("the calls", lambda: all(self.receiver.has(*call) for call in calls))
        wait_for("the other results", lambda: self.count("state = 'processing'") == len(calls))

    def start_a_run(self) -> None:
        in_flight = self.count("state = 'processing'")
        self.publish("ledger", *(f"run-{position}" for position in range(1, 10)), key="run")
        wait_for("the run", lambda: self.receiver.has("/ledger", "run-5"))
        assert self.count("state = 'processing'") > in_flight + 1, "no message was claimed behind the call"

    def publish_without_a_relay(self) -> None:
        self.publish("orders", "waiting", key="customer-7", headers={"region": "Zürich"}, expires_ms=CENTURY_MS)
        self.publish("orders", "delayed", delay_ms=CENTURY_MS)
        self.publish("reports", "paused")
        self.publish("ledger", "blocked-4", key="Zoë")
        self.publish("ledger", "waiting-1", "waiting-2", "waiting-3", key="waiting")
        self.publish("quotas", "throttled-2", key="throttled")
        if self.schema >= 5:
            self.publish("events", "copy-waiting")
        if self.schema >= 7:
            self.publish("invoices", "webhook-waiting", headers={"tenant": "acme"})
            self.publish("orders", "cancelled-waiting", key="cancelled")
            self.transaction(self.database.cancel("orders", "cancelled"))
            self.transaction(self.database.publish_binary("orders", BINARY, "application/x-protobuf"))
            for name in ("replaced", "replacement"):
                self.transaction(self.database.replace("orders", "cart-1", payload(name)))
            self.transaction(self.database.replace("reports", "report-1", payload("replaced-after-the-upgrade")))
        if self.schema >= 9:
            self.publish("invoices", "webhook-filtered", headers={"tenant": "initech"})

    def publish(self, topic: str, *names: str, **options: Any) -> None:
        self.transaction(*(self.database.publish(Message(topic, payload(name), **options)) for name in names))

    def transaction(self, *statements: str) -> None:
        self.database.run("; ".join(statements))

    def count(self, condition: str) -> int:
        return int(self.database.run(f"select count(*) from {self.database.messages} where {condition}"))

    def id_of(self, name: str) -> str:
        return self.database.run(f"select id from {self.database.messages} where concat(payload, '') like '%\"{name}\"%'")

    def outboxd(self, *arguments: str) -> str:
        command = [self.binary, *arguments]
        finished = subprocess.run(command, cwd=self.folder, env=self.environment, input="", capture_output=True, text=True)
        if finished.returncode != 0:
            raise RuntimeError(f"{command} failed on {self.database.name}: {finished.stderr}")
        return finished.stdout

    @contextmanager
    def relay_until_killed(self) -> Generator[None]:
        log = self.folder / "log"
        with (
            log.open("w") as stderr,
            subprocess.Popen([self.binary, "run"], cwd=self.folder, env=self.environment, stderr=stderr) as relay,
        ):
            try:
                wait_for("the relay", lambda: relay.poll() is not None or "delivering from" in log.read_text())
                assert relay.poll() is None, "the relay has ended"
                yield
            except Exception as error:
                error.add_note(f"The log of schema {self.schema} on {self.database.name}:\n{log.read_text()}")
                raise
            finally:
                relay.kill()
