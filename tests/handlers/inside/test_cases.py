"""Runs in a project, and reports to the test_cases.py above."""

import dataclasses
import json
import os
import socket
from pathlib import Path

import pytest
import requests

from app import handle, handle_batch
from outboxd.testing import deliver


def test_the_cases_leave_the_process_as_it_was() -> None:
    before = dict(os.environ), socket.socket.connect, requests.Session.send

    cases = json.loads(Path("../given.json").read_text())
    delivered = {name: deliver(handle_batch if "messages" in given else handle, **given) for name, given in cases.items()}

    Path("../delivered.json").write_text(json.dumps(delivered, default=dataclasses.asdict))
    assert (dict(os.environ), socket.socket.connect, requests.Session.send) == before


def test_nothing_reaches_a_server() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.socket() as client:
        server.setblocking(False)
        address = server.getsockname()

        assert deliver(lambda _: requests.get(f"http://127.0.0.1:{address[1]}")).outcome == "retry"
        assert "no network" in str(deliver(lambda _: client.connect(address)).error)

        with pytest.raises(BlockingIOError):
            server.accept()


def test_a_misspelled_key_is_rejected() -> None:
    with pytest.raises(TypeError, match="unknown key 'status_code'"):
        deliver(handle, replies=[{"status_code": 503}])
