"""Stands in for an HTTP connection: it takes the bytes of a request, sends it through the host, and returns the response's."""

import asyncio
import contextlib
import http.client
import io
from typing import Any, NoReturn
from urllib.parse import urljoin, urlsplit

from componentize_py_types import Err
from wit_world.imports import http as host

from outboxd import placeholders, sender, signing
from outboxd.answers import no_answer

NO_PROXY = "a plugin cannot use a proxy or a Unix socket, because the relay makes its connections"
# Any other header may be a credential or a signature.
FOR_ANY_ORIGIN = {"accept", "accept-language", "content-encoding", "content-type", "idempotency-key", "range", "user-agent"}

Headers = list[tuple[str, str]]
Origin = tuple[str, str | None, int]

# The origins that responses in this call have redirected to from another one, once for each redirect that is yet to be followed.
foreign_redirects: list[Origin] = []


class Timeout(TimeoutError, ConnectionError):
    """No response came in time."""


def send(method: str, url: str, headers: Headers, body: bytes, timeout: object) -> host.Response:
    """Sends a request, and fails as a socket would."""
    headers, is_foreign = outgoing(url, headers, body)
    try:
        return received(method, url, is_foreign, sender.send(method, url, headers, body, seconds_of(timeout)))
    except Err as error:
        fail(error, url)


async def send_async(method: str, url: str, headers: Headers, body: bytes, timeout: object) -> host.Response:
    headers, is_foreign = outgoing(url, headers, body)
    try:
        return received(method, url, is_foreign, await sender.send_async(method, url, headers, body, seconds_of(timeout)))
    except Err as error:
        fail(error, url)


def seconds_of(timeout: object) -> float | None:
    """A timeout that is not a number is a library's marker for none."""
    return timeout if isinstance(timeout, int | float) else None


def origin(url: str) -> Origin:
    parts = urlsplit(url)
    return parts.scheme, parts.hostname, parts.port or (443 if parts.scheme == "https" else 80)


def outgoing(url: str, headers: Headers, body: bytes) -> tuple[Headers, bool]:
    """Returns the headers to send, and whether the request follows a redirect from another origin.

    Libraries follow one with all headers but `authorization`.
    """
    if not foreign_redirects or origin(url) not in foreign_redirects:
        # The host gets the body in one piece.
        return [(name, value) for name, value in headers if name.lower() not in ("expect", "transfer-encoding")], False
    foreign_redirects.remove(origin(url))
    if body and signing.has_secrets:
        raise ConnectionError("a body that may contain a secret is not redirected to another origin")
    harmless = (header for header in headers if header[0].lower() in FOR_ANY_ORIGIN)
    return [(name, value) for name, value in harmless if not placeholders.is_in(value.encode())], True


def received(method: str, url: str, is_foreign: bool, response: host.Response) -> host.Response:
    if response.status in (301, 302, 303, 307, 308):
        with contextlib.suppress(ValueError):
            target = origin(urljoin(url, dict(response.headers).get("location", "")))
            if is_foreign or target != origin(url):
                foreign_redirects.append(target)
    response.headers = [(name, value) for name, value in response.headers if name not in ("transfer-encoding", "connection")]
    # A response to HEAD has the length of a body that it does not contain.
    if method != "HEAD":
        response.headers = [(name, value) for name, value in response.headers if name != "content-length"]
        if not sender.why_incomplete(response):
            response.headers.append(("content-length", str(len(response.body))))
    return response


def fail(error: Err[Any], url: str) -> NoReturn:
    failure = no_answer(error, url)
    # If nobody catches it, the cause counts: the message is retried.
    raise (Timeout if isinstance(error.value, host.HttpError_Timeout) else ConnectionError)(str(failure)) from failure


def bytes_of(response: host.Response) -> bytes:
    """Formats a response. An incomplete one lacks its last chunk, which every client reports."""
    headers, body = [*response.headers, ("connection", "close")], response.body
    if sender.why_incomplete(response):
        headers.append(("transfer-encoding", "chunked"))
        body = b"%x\r\n%b" % (len(body) + 1, body)
    lines = [f"HTTP/1.1 {response.status} {reason_of(response.status)}", *(f"{name}: {value}" for name, value in headers)]
    return "\r\n".join([*lines, "", ""]).encode("latin-1", "replace") + body


def origin_of(is_tls: bool, name: str, port: int | None) -> str:
    scheme, default_port = ("https", 443) if is_tls else ("http", 80)
    bracketed = f"[{name}]" if ":" in name and not name.startswith("[") else name
    return f"{scheme}://{bracketed}" + ("" if port in (None, default_port) else f":{port}")


def reason_of(status: int) -> str:
    return http.client.responses.get(status, "")


class Socket:
    """The socket of one HTTP/1.1 request. Reading from it sends the request."""

    def __init__(self, origin: str, timeout: object) -> None:
        self.origin = origin
        self.timeout = timeout
        self.sent = io.BytesIO()

    def sendall(self, data: bytes) -> None:
        self.sent.write(data)

    def makefile(self, mode: str, *more: Any) -> io.BytesIO:
        return io.BytesIO(bytes_of(send(*self.request())))

    def request(self) -> tuple[str, str, Headers, bytes, object]:
        self.sent.seek(0)
        method, target, _ = self.sent.readline().decode("latin-1").split(" ", 2)
        if not target.startswith("/"):
            raise ConnectionError(NO_PROXY if "://" in target else f"the request's path {target!r} does not start with /")
        headers = http.client.parse_headers(self.sent)
        is_chunked = headers.get("transfer-encoding", "").lower() == "chunked"
        body = unchunked(self.sent) if is_chunked else self.sent.read()
        return method, self.origin + target, list(headers.items()), body, self.timeout

    def settimeout(self, seconds: object) -> None:
        self.timeout = seconds

    def gettimeout(self) -> object:
        return self.timeout

    def setsockopt(self, *_: object) -> None:
        pass

    close = setsockopt


def unchunked(chunks: io.BytesIO) -> bytes:
    parts = []
    while size := int(chunks.readline().split(b";")[0] or b"0", 16):
        parts.append(chunks.read(size))
        chunks.readline()
    return b"".join(parts)


class Transport(asyncio.Transport):
    """The same for `asyncio`. Nothing reads from a transport, so its user says when the request is complete."""

    def __init__(self, socket: Socket, protocol: asyncio.Protocol) -> None:
        super().__init__()
        self.socket, self.protocol, self.is_closed = socket, protocol, False
        protocol.connection_made(self)

    def write(self, data: Any) -> None:
        self.socket.sendall(data)

    async def finish(self) -> None:
        if self.is_closed:
            return
        try:
            response = await send_async(*self.socket.request())
        except ConnectionError as error:
            self.close(error)
        else:
            self.protocol.data_received(bytes_of(response))
            if sender.why_incomplete(response):
                self.close()

    def close(self, error: Exception | None = None) -> None:
        if not self.is_closed:
            self.is_closed = True
            asyncio.get_running_loop().call_soon(self.protocol.connection_lost, error)

    def abort(self) -> None:
        self.close()

    def is_closing(self) -> bool:
        return self.is_closed

    def pause_reading(self) -> None:
        pass

    resume_reading = pause_reading
