"""Runs in a project, and reports to the test_cases.py above."""

import dataclasses
import json
import os
import socket
from pathlib import Path

import pytest
import requests

from app import handle, handle_batch
from outboxd import Answer, post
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


def test_the_opt_outs_of_the_manifest_apply_except_to_a_status_that_was_never_read() -> None:
    def send(body: int) -> Answer:
        return post("https://a.example", body, {"idempotency-key": "a"})

    warnings = {"unhandled_failure": False, "idempotency_key": False}

    assert deliver(lambda _: print(send(1).ok, send(2).ok), warnings=warnings, replies=[{}, {}]).outcome == "success"
    assert deliver(lambda _: print(send(1).ok), warnings=warnings, replies=[{"status": 503}]).outcome == "success"
    assert deliver(lambda _: print(len([send(1)])), warnings=warnings, replies=[{"status": 503}]).outcome == "retry"


def test_only_the_present_defaults_are_accepted() -> None:
    assert deliver(lambda _: None, defaults="0.7").outcome == "success"
    with pytest.raises(TypeError, match=r"upgrading\.md"):
        deliver(handle, defaults="0.6")
