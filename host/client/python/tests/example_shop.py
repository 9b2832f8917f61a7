"""Runs the example shop with its own start script."""

import json
import os
import signal
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, Request, build_opener

from scratch import REPOSITORY

EXAMPLE = REPOSITORY / "docs/examples/shop"


@dataclass
class Shop:
    directory: Path
    port: int
    process: subprocess.Popen[bytes]

    def request(self, path: str, body: object = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = Request(f"http://127.0.0.1:{self.port}{path}", data, {"content-type": "application/json"})
        with build_opener(ProxyHandler({})).open(request, timeout=60) as response:
            return json.load(response)

    def wait_until(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + 600
        while not condition():
            assert self.process.poll() is None and time.monotonic() < deadline, self.log()
            time.sleep(0.1)

    def log(self) -> str:
        return (self.directory / "log").read_text()


def unused_port(first: int) -> int:
    """Returns a port below those that the kernel assigns, so that no connection takes it before the shop does."""
    for step in range(1000):
        port = first + (os.getpid() + step) % 1000
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) != 0:
                return port
    raise OSError("no free port")


@contextmanager
def running_shop(directory: Path) -> Iterator[Shop]:
    port = unused_port(30000)
    settings = {"RUN_DIR": str(directory), "PORT": str(port), "OUTBOXD_ADMIN": "off", "PYTHONPATH": ""}
    settings["PORTAL_PORT"] = str(unused_port(31000))
    with (directory / "log").open("w") as log:
        process = subprocess.Popen(EXAMPLE / "start", env=os.environ | settings, stdout=log, stderr=log)
    try:
        shop = Shop(directory, port, process)
        shop.wait_until(lambda: f"Running on http://127.0.0.1:{port}" in shop.log())
        yield shop
    finally:
        process.send_signal(signal.SIGTERM)
        process.wait(timeout=120)
