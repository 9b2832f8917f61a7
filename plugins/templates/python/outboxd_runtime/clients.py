"""Connects Python's HTTP clients to the host. SDKs are built on one of these, so none needs a patch of its own.

Only known classes are patched. Any other subclass may add TLS in its own `connect`, and must fail there rather than skip it.
"""

import contextlib
import functools
import http.client
import importlib
import inspect
from collections.abc import Callable
from typing import Any, NoReturn

from outboxd import retry, unchecked
from outboxd.sender import why_incomplete

from . import exchange, modules, tls

# Unit tests put a function here whose changes they can undo.
replace: Callable[[object, str, object], object] = setattr


def connect(self: Any) -> None:
    """Replaces `connect` of `http.client.HTTPConnection` and its relatives."""
    if self._tunnel_host:
        raise ConnectionError(exchange.NO_PROXY)
    self.sock = exchange.Socket(origin_of(self), self.timeout)


def origin_of(connection: Any) -> str:
    is_tls = isinstance(connection, http.client.HTTPSConnection) or connection.default_port == http.client.HTTPS_PORT
    return exchange.origin_of(is_tls, connection.host, connection.port)


def patch_urllib3(connection: Any) -> None:
    """Also covers requests and botocore, which subclasses these classes."""

    def connect_tls(self: Any) -> None:
        if self.cert_file or self.assert_fingerprint:
            tls.refuse_certificate()
        connect(self)
        self.is_verified = True

    replace(connection.HTTPConnection, "connect", connect)
    replace(connection.HTTPSConnection, "connect", connect_tls)


def patch_urllib3_wait(wait: Any) -> None:
    # A connection that is readable too early would count as dropped.
    replace(wait, "wait_for_socket", lambda *_, **__: False)


def patch_httplib2(httplib2: Any) -> None:
    def connect_directly(self: Any) -> None:
        if self.proxy_info and self.proxy_info.isgood():
            raise ConnectionError(exchange.NO_PROXY)
        connect(self)

    replace(httplib2.HTTPConnectionWithTimeout, "connect", connect_directly)
    replace(httplib2.HTTPSConnectionWithTimeout, "connect", connect_directly)


def patch_httpcore(httpcore: Any) -> None:
    """Covers httpx, which turns these errors into its own."""

    def arguments(pool: Any, request: Any, body: bytes) -> tuple[str, str, exchange.Headers, bytes, object]:
        if any(getattr(pool, name, None) for name in ("_proxy", "_proxy_url", "_uds")):
            raise httpcore.ProxyError(exchange.NO_PROXY)
        url = request.url
        if url.scheme not in (b"http", b"https"):
            raise httpcore.UnsupportedProtocol("the request's URL does not start with http:// or https://")
        address = exchange.origin_of(url.scheme == b"https", url.host.decode(), url.port) + url.target.decode()
        headers = [(name.decode("latin-1"), value.decode("latin-1")) for name, value in request.headers]
        return request.method.decode(), address, headers, body, request.extensions.get("timeout", {}).get("read")

    def failed(error: ConnectionError) -> Exception:
        return (httpcore.ReadTimeout if isinstance(error, TimeoutError) else httpcore.ConnectError)(str(error))

    class Incomplete:
        """The stream of a body that is incomplete."""

        def __init__(self, why: str) -> None:
            self.why = why

        def __iter__(self) -> NoReturn:
            raise httpcore.ReadError(self.why) from retry(self.why)

        __aiter__ = __iter__

    def response_of(response: Any) -> Any:
        why = why_incomplete(response)
        return httpcore.Response(
            response.status,
            headers=[(name.encode(), value.encode()) for name, value in response.headers],
            content=Incomplete(why) if why else response.body,
            extensions={"http_version": b"HTTP/1.1", "reason_phrase": exchange.reason_of(response.status).encode()},
        )

    def send(pool: Any, request: Any) -> Any:
        try:
            return response_of(exchange.send(*arguments(pool, request, b"".join(request.stream))))
        except ConnectionError as error:
            raise failed(error) from error

    async def send_async(pool: Any, request: Any) -> Any:
        body = b"".join([part async for part in request.stream])
        try:
            return response_of(await exchange.send_async(*arguments(pool, request, body)))
        except ConnectionError as error:
            raise failed(error) from error

    replace(httpcore.ConnectionPool, "handle_request", send)
    replace(httpcore.AsyncConnectionPool, "handle_async_request", send_async)


def patch_aiohttp(aiohttp: Any) -> None:
    async def create_connection(self: Any, request: Any, traces: object, timeout: Any) -> Any:
        if request.proxy:
            raise ConnectionError(exchange.NO_PROXY)
        if self._get_fingerprint(request):
            tls.refuse_certificate()
        origin = exchange.origin_of(request.is_ssl(), request.url.raw_host, request.url.port)
        protocol = self._factory()
        exchange.Transport(exchange.Socket(origin, timeout.sock_read or timeout.total), protocol)
        return protocol

    async def start(self: Any, connection: Any) -> Any:
        # A task writes the body, unless it was written at once.
        if self._writer is not None:
            await self._writer
        if isinstance(connection.transport, exchange.Transport):
            # The timer is that of the total timeout.
            with self._timer:
                await connection.transport.finish()
        return await start_reading(self, connection)

    replace(aiohttp.TCPConnector, "_create_connection", create_connection)
    replace(aiohttp.ClientRequest, "update_expect_continue", lambda *_, **__: None)
    start_reading = aiohttp.ClientResponse.start
    replace(aiohttp.ClientResponse, "start", start)
    watch_responses(aiohttp.ClientSession, "_request", "status", lambda response, *_, **__: (response.method, response.url))


def watch_responses(client: Any, method: str, status: str, request_line: Callable[..., tuple[str, object]]) -> None:
    """Covers a client that returns an error response instead of raising. `status` names that attribute of its responses.

    `request_line` gets the response and the method's arguments, and returns the request's method and URL.
    """
    send = getattr(client, method)

    def watched(response: Any, *arguments: Any, **named: Any) -> Any:
        # A client that follows a redirect calls itself, and the inner call knows the request.
        if id(response) not in unchecked.call.unread and (code := getattr(response, status) or 0) >= 300:
            verb, url = request_line(response, *arguments, **named)
            unchecked.expect_check(response, code, verb.upper(), str(url))
        return response

    def send_sync(*arguments: Any, **named: Any) -> Any:
        return watched(send(*arguments, **named), *arguments, **named)

    async def send_async(*arguments: Any, **named: Any) -> Any:
        return watched(await send(*arguments, **named), *arguments, **named)

    replace(client, method, functools.wraps(send)(send_async if inspect.iscoroutinefunction(send) else send_sync))


def patch_clients(module: Any) -> None:
    """Covers requests and httpx."""
    for client in filter(None, map(vars(module).get, ["Session", "Client", "AsyncClient"])):
        watch_responses(client, "send", "status_code", lambda response, *_, **__: (response.request.method, response.request.url))


def patch_urllib3_pools(pools: Any) -> None:
    watch_responses(pools.PoolManager, "urlopen", "status", lambda _response, _pools, method, url, *_, **__: (method, url))


def patch_cryptography(backends: Any) -> None:
    # google-auth calls it when it is imported. The package has ignored the result since version 3.1.
    backends.default_backend = lambda: None


def preload(name: str) -> Callable[[Any], None]:
    """httpx imports its transport for the first client, which every new instance would pay for."""

    def load(_: object) -> None:
        with contextlib.suppress(ImportError):
            importlib.import_module(name)

    return load


def patch_http_client(client: Any) -> None:
    replace(client.HTTPConnection, "connect", connect)
    replace(client.HTTPSConnection, "connect", connect)
    watch_responses(client.HTTPConnection, "getresponse", "status", lambda response, to: (response._method, origin_of(to)))


# By the name of the module.
PATCHES: dict[str, Callable[[Any], None]] = {
    "urllib3.connection": patch_urllib3,
    "urllib3.poolmanager": patch_urllib3_pools,
    "urllib3.util.wait": patch_urllib3_wait,
    "requests.sessions": patch_clients,
    "httplib2": patch_httplib2,
    "httpcore": patch_httpcore,
    "httpcore2": patch_httpcore,
    "httpx._client": patch_clients,
    "httpx2._client": patch_clients,
    "aiohttp": patch_aiohttp,
}


def install() -> None:
    patch_http_client(http.client)
    modules.patches.update(PATCHES)
    modules.patches["cryptography.hazmat.backends"] = patch_cryptography
    modules.patches["httpx"] = preload("httpcore")
    modules.patches["httpx2"] = preload("httpcore2")
