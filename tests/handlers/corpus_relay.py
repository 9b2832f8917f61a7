"""Builds the handlers in corpus/ into one plugin for each language, and runs a relay that delivers to a mock API."""

import shutil
import sqlite3
import subprocess
import threading
import time
import tomllib
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import unquote_plus

from projects import new_project, run


@dataclass
class Handler:
    """An entry of a file in corpus/. A request is named by its method and its decoded path, as in "POST /charges"."""

    name: str
    js: str
    py: str
    # The responses to each request, of which the last repeats: a status, "drop", "hang", or `status`, `headers` and `body`.
    responses: dict[str, list[Any]]
    # The writes of all attempts: a request's name, or `request` with any of `json`, `text` and `headers`.
    writes: list[Any]
    any_order: bool = False
    # The JSON of one message, or of a batch's messages.
    payload: str = ""
    batch: list[str] = field(default_factory=list)
    # How many different idempotency keys a request arrives with.
    distinct_keys: dict[str, int] = field(default_factory=dict)
    # Each has `topic` and `payload`, and any of `key`, `headers` and `delay_minutes`.
    follow_ups: list[dict[str, Any]] = field(default_factory=list)
    state: str = "delivered"
    # The reason that the handler cancels with.
    error: str = ""

    @property
    def topic(self) -> str:
        return f"{'batch' if self.batch else 'single'}.{self.name}"


FILES = sorted(Path(__file__).with_name("corpus").glob("*.toml"))
HANDLERS = [Handler(name, **keys) for file in FILES for name, keys in tomllib.loads(file.read_text()).items()]

CONFIG = """admin = "off"
relay.poll_interval = "50ms"
retry = { max_attempts = 4, base = "10ms", max = "1s" }
sandbox = { private_networks = ["127.0.0.0/8"], read_secrets = ["KEY"] }
secrets.KEY = { file = "key" }
"""
# With pacing, one handler's 429 would delay the next handlers.
MANIFEST = """limits = {{ pacing = false, cpu = "10s", memory = "256MiB" }}
settings = {{ api = "{api}", backup = "{other}", chat = "{other}", metrics = "{other}", dry_run = false, quiet = false }}
grants.hosts = ["{api}", "{other}"]
grants.secrets.KEY = ["{api}", "{other}"]
grants.read_secrets = ["KEY"]
"""
MANIFEST_ENDS = {
    "single": 'topics = ["single.*"]\ngrants.publish = ["single.*", "mail.*", "orders.*"]',
    "batch": 'topics = ["batch.*"]\nbatch = { count = 3, wait = "500ms" }',
}
JS_DISPATCHER = """
const moduleOf = (message) => modules[message.topic.split('.')[1]];
export const handle = (message) => moduleOf(message).handle(message);
export const handleBatch = (messages) => moduleOf(messages[0]).handleBatch(messages);
"""
PYTHON_DISPATCHER = """
def module_of(message): return globals()[message.topic.split(".")[1]]
def handle(message): return module_of(message).handle(message)
def handle_batch(messages): return module_of(messages[0]).handle_batch(messages)
"""


@dataclass
class Request:
    name: str
    headers: dict[str, str]
    text: str


@dataclass
class Api:
    responses: dict[str, list[Any]] = field(default_factory=dict)
    requests: list[Request] = field(default_factory=list)

    def response_to(self, request: Request) -> Any:
        earlier = sum(each.name == request.name for each in self.requests)
        self.requests.append(request)
        responses = self.responses.get(request.name, [501])
        return responses[min(earlier, len(responses) - 1)]


@contextmanager
def serve(api: Api) -> Iterator[str]:
    """Yields the origin. Each connection serves one request, since the relay resends a request if a reused one drops."""

    class Connection(BaseHTTPRequestHandler):
        def respond(self) -> None:
            headers = {name.lower(): value for name, value in self.headers.items()}
            text = self.rfile.read(int(headers.get("content-length", 0))).decode()
            response = api.response_to(Request(f"{self.command} {unquote_plus(self.path)}", headers, text))
            if response == "hang":
                self.rfile.read()
            if isinstance(response, str):
                return
            fields: dict[str, Any] = {"status": response} if isinstance(response, int) else response
            body = b"" if response == 204 else fields.get("body", "{}").encode()
            self.send_response_only(fields.get("status", 200))
            for name, value in {
                "content-type": "application/json",
                "content-length": len(body),
                **fields.get("headers", {}),
            }.items():
                self.send_header(name, str(value))
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = respond

    with ThreadingHTTPServer(("127.0.0.1", 0), Connection) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def build(parent: Path, language: str) -> Path:
    """Returns a component that passes each message to the handler that its topic names."""
    project = new_project(parent, language)
    extension = "js" if language == "js" else "py"
    for handler in HANDLERS:
        (project / f"{handler.name}.{extension}").write_text(getattr(handler, extension))
    names = [handler.name for handler in HANDLERS]
    if language == "js":
        imports = "".join(f"import * as {name} from './{name}.js';\n" for name in names)
        (project / "plugin.js").write_text(f"{imports}const modules = {{ {', '.join(names)} }};{JS_DISPATCHER}")
    else:
        (project / "app.py").write_text(f"import {', '.join(names)}{PYTHON_DISPATCHER}")
    run(project, "./build")
    return project / "orders.wasm"


@dataclass
class Relay:
    process: subprocess.Popen[bytes]
    log: Path
    outbox: sqlite3.Connection
    api: Api

    def deliver(self, handler: Handler) -> list[sqlite3.Row]:
        """Returns the handler's messages once they are delivered or dead, and then their follow-ups."""
        self.api.responses = handler.responses
        self.api.requests = []
        payloads = handler.batch or [handler.payload]
        with self.outbox:
            self.outbox.execute("delete from outbox")
            self.outbox.executemany("insert into outbox (topic, payload) values (?, ?)", [(handler.topic, p) for p in payloads])
        self.wait_until(lambda: all(row["state"] in ("delivered", "dead") for row in self.rows()[: len(payloads)]))
        return self.rows()

    def rows(self) -> list[sqlite3.Row]:
        return self.outbox.execute("select * from outbox order by rowid").fetchall()

    def wait_until(self, is_done: Callable[[], bool]) -> None:
        deadline = time.monotonic() + 30
        while not is_done():
            assert self.process.poll() is None and time.monotonic() < deadline, self.log.read_text()[-3000:]
            time.sleep(0.01)


@contextmanager
def start_relay(folder: Path, language: str) -> Iterator[Relay]:
    component = build(folder, language)
    api = Api()
    (folder / "plugins").mkdir()
    (folder / "outboxd.toml").write_text(CONFIG)
    (folder / "key").write_text("sk_test_corpus")
    # The API has two origins, because it matters in a batch whether a failed write went to the main server.
    with serve(api) as origin, serve(api) as other:
        for name, end in MANIFEST_ENDS.items():
            shutil.copy(component, folder / f"plugins/{name}.wasm")
            (folder / f"plugins/{name}.toml").write_text(MANIFEST.format(api=origin, other=other) + end)
        # The check also compiles the component, so the first message doesn't wait for that.
        run(folder, "outboxd --database sqlite:outbox.db migrate; outboxd plugin check plugins")
        log = folder / "relay.log"
        command = ["outboxd", "--database", "sqlite:outbox.db", "run"]
        with (
            log.open("w") as output,
            closing(sqlite3.connect(folder / "outbox.db", timeout=30, isolation_level="IMMEDIATE")) as outbox,
            subprocess.Popen(command, cwd=folder, stdout=output, stderr=output) as process,
        ):
            outbox.row_factory = sqlite3.Row
            try:
                yield Relay(process, log, outbox, api)
            finally:
                process.kill()
