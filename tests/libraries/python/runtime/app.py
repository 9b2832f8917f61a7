"""Runs the check that its message names, inside the plugin. `run` builds it and provides the server."""

import asyncio
import functools
import http.client
import importlib.metadata
import importlib.resources
import importlib.util
import io
import logging
import smtplib
import ssl
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import aiohttp
import httplib2
import httpx
import requests
import urllib3
import uses_native

from outboxd import Failure, Message, cancel, json_of, log, post, secret, setting
from outboxd.batches import outcomes_of

VERSION = "first version"


def handle(message: Message) -> object:
    return globals()[json_of(message)["do"]]()


@contextmanager
def raises(kind: type[BaseException], text: str = "") -> Iterator[None]:
    try:
        yield
    except kind as error:
        assert text in str(error), repr(error)
    else:
        raise AssertionError(f"no {kind.__name__} with {text!r}")


def with_aiohttp(method: str, url: str, **options: object) -> tuple[aiohttp.ClientResponse, bytes]:
    async def send() -> tuple[aiohttp.ClientResponse, bytes]:
        async with aiohttp.ClientSession() as session, session.request(method, url, **options) as response:
            return response, await response.read()

    return asyncio.run(send())


async def get_with_async_httpx(url: str, timeout: float) -> bytes:
    async with httpx.AsyncClient(timeout=timeout) as client:
        return (await client.get(url)).content


# Each client's GET with a timeout, and the errors that it documents for a timeout and for a failed connection.
CLIENTS: list[tuple[Callable[[str, float], bytes], type[Exception], type[Exception]]] = [
    (lambda url, timeout: urllib.request.urlopen(url, timeout=timeout).read(), TimeoutError, OSError),
    (
        lambda url, timeout: urllib3.request("GET", url, timeout=timeout, retries=False).data,
        urllib3.exceptions.ReadTimeoutError,
        urllib3.exceptions.ProtocolError,
    ),
    (lambda url, timeout: requests.get(url, timeout=(9, timeout)).content, requests.Timeout, requests.ConnectionError),
    (lambda url, timeout: httpx.get(url, timeout=timeout).content, httpx.TimeoutException, httpx.ConnectError),
    (lambda url, timeout: asyncio.run(get_with_async_httpx(url, timeout)), httpx.TimeoutException, httpx.ConnectError),
    (lambda url, timeout: httplib2.Http(timeout=timeout).request(url)[1], TimeoutError, OSError),
    (
        lambda url, timeout: with_aiohttp("GET", url, timeout=aiohttp.ClientTimeout(timeout))[1],
        TimeoutError,
        aiohttp.ClientConnectionError,
    ),
]


def version() -> None:
    log(VERSION)


def every_client_reads_chunks_and_follows_redirects() -> None:
    for get, _, _ in CLIENTS:
        assert get(setting("api") + "/chunks", 10) == bytes(range(256)) * 1000
    assert requests.get(setting("api") + "/redirect").url.endswith("/chunks")


def no_client_reads_an_incomplete_response_as_complete() -> None:
    url = setting("api") + "/broken"
    for read in [
        lambda: urllib.request.urlopen(url, b"").read(),
        lambda: requests.post(url).content,
        lambda: httpx.post(url).content,
        lambda: with_aiohttp("POST", url),
    ]:
        with raises(Exception):
            read()
    assert post(url, {}).status == 200
    with raises(Failure, "the response is incomplete"):
        post(url, {}).json()


async def requests_are_in_flight_together_while_timers_fire() -> None:
    """The server responds to /together once three requests wait for it."""
    url = setting("api")
    async with httpx.AsyncClient() as client, aiohttp.ClientSession() as session:
        first, second, third = await asyncio.gather(
            client.get(url + "/together"), session.get(url + "/together"), client.get(url + "/together")
        )
        keys = [first.text, await second.text(), third.text]
        assert len(set(keys)) == 3, keys
        for _ in range(5):
            with raises(TimeoutError):
                await asyncio.wait_for(client.get(url + "/never"), 0.05)
        assert (await client.post(url, content=b"free")).text == "free"


def a_redirect_to_another_origin_has_no_credentials() -> None:
    headers = {"x-key": secret("KEY"), "signature": "v1"}
    assert requests.get(setting("api") + "/headers", headers=headers).json()["x-key"] == "the-key"
    for get in requests.get, functools.partial(httpx.get, follow_redirects=True):
        seen = get(setting("api") + "/away", headers=headers).json()
        assert "x-key" not in seen and "signature" not in seen, seen


def fail_inside_asyncio_run() -> None:
    async def fail() -> None:
        int("task")

    async def forget() -> None:
        asyncio.create_task(fail())
        await asyncio.sleep(0)

    asyncio.run(forget())


def every_client_times_out() -> None:
    for get, timeout, _ in CLIENTS:
        with raises(timeout):
            get(setting("api") + "/never", 0.05)
    # Otherwise the last failure would fail the attempt.
    post(setting("api"), {})


def every_client_asks_for_tls() -> None:
    for get, _, failure in CLIENTS:
        with raises(failure):
            get(setting("tls"), 10)
    post(setting("api"), {})


def tls_is_never_skipped() -> None:
    host, port = setting("tcp").split(":")

    class Custom(http.client.HTTPConnection):
        def connect(self) -> None:
            super().connect()
            self.sock = ssl.create_default_context().wrap_socket(self.sock)

    with raises(ssl.SSLError, "cannot encrypt a socket"):
        Custom(host, int(port)).request("GET", "/")
    with raises(ssl.SSLError, "cannot encrypt a socket"):
        smtplib.SMTP_SSL(host, int(port), local_hostname="shop")
    with raises(requests.exceptions.SSLError, "cannot present or pin"):
        requests.get(setting("tls"), cert=__file__)
    with raises(ssl.SSLError, "cannot present or pin"):
        ssl.create_default_context().load_cert_chain(__file__)


def a_proxy_is_never_skipped() -> None:
    for url in setting("tls"), setting("api"):
        with raises(requests.ConnectionError, "cannot use a proxy"):
            requests.get(url, proxies={"all": setting("api")})
        with raises(httpx.ProxyError, "cannot use a proxy"):
            httpx.get(url, proxy=setting("api"))


def responses_keep_their_headers() -> None:
    url = setting("api") + "/gzip"
    for client in requests, httpx:
        response = client.get(url)
        assert (response.text, dict(response.cookies), response.headers["x-tag"]) == ("Grüße", {"a": "1", "b": "2"}, "x, y")
        assert client.head(url).headers["content-length"] == response.headers["content-length"]
    assert with_aiohttp("GET", url)[1].decode() == "Grüße"


def uploads_arrive_whole() -> None:
    url, data = setting("api") + "/echo", bytes(range(256)) * 1000

    assert requests.post(url, data=iter([data, data])).content == data * 2
    assert httpx.post(url, content=iter([data, data])).content == data * 2
    assert data in requests.post(url, files={"file": io.BytesIO(data)}).content
    assert with_aiohttp("POST", url, data=io.BytesIO(data), chunked=True, expect100=True)[1] == data


def native_code_raises_when_it_is_used() -> None:
    assert uses_native.fallback == "pure Python"
    with raises(ImportError, "fast needs native code (fast._core)"):
        uses_native.fast.parse("")
    with raises(ImportError, "the standard module _ctypes is native code"):
        uses_native.ctypes.CDLL("libc.so.6")
    with raises(ImportError, "the standard module mmap is native code"):
        import mmap  # noqa: F401
    assert importlib.util.find_spec("mmap") is None


def packages_have_their_files() -> None:
    assert importlib.metadata.version("httpx") == httpx.__version__
    assert importlib.util.find_spec("pip") is None
    assert [file.name for file in importlib.resources.files("tzdata").joinpath("zoneinfo").iterdir()] == ["UTC"]


def libraries_log_on_request() -> None:
    httpx.get(setting("api") + "/gzip?quiet")
    logging.getLogger("httpx").setLevel(logging.INFO)
    httpx.get(setting("api") + "/gzip?verbose")


def post_sends_bytes_unchanged() -> None:
    assert post(setting("api") + "/echo", b'{"total": 1.50}').text == '{"total": 1.50}'


async def leave_timers() -> None:
    loop = asyncio.get_running_loop()

    def repeat() -> None:
        loop.call_later(3600, repeat)

    repeat()
    loop.call_later(3600, log, "timer 0").cancel()
    loop.call_later(3 * 3600, log, "timer 1")
    loop.call_later(2 * 3600, loop.call_later, 2 * 3600, log, "timer 2")


async def fail_in_a_timer() -> None:
    asyncio.get_running_loop().call_later(3600, int, "timer")


kept: list[object] = []


async def fail_in_an_executor() -> None:
    kept.append(asyncio.get_running_loop().run_in_executor(None, int, "executor"))


def an_uncaught_connection_error() -> None:
    httpx.get(setting("tls"))


def an_exception_beside_a_delivered_message_is_a_retry() -> None:
    delivered, unexpected, cancelled = outcomes_of([None, KeyError("total"), cancel("no")], 3)
    assert delivered is None and unexpected and cancelled
    assert (type(unexpected.value).__name__, str(unexpected)) == ("Failure_Retry", "KeyError: 'total'")
    assert type(cancelled.value).__name__ == "Failure_Cancel"
