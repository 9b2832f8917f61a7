"""Runs each case on a fake host, and then requires the same outcome, line and effects from the sandbox."""

import functools
import json
import re
import shutil
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from cases import HERE, Case, cases_in, handler
from projects import blocks, in_sandbox, new_project, run

# The language, the command that runs the fake host, the build, and the plugin.
SETUPS = {
    "source": ("js", "node --import ./.outboxd/testing/register.mjs --test cases.test.js", "cp plugin.js app.js", "app.js"),
    "project": ("js", "node_modules/.bin/vitest run cases.test.js", "OUTBOXD_DEV=1 ./build", "orders.wasm"),
    "python": ("py", ".venv/bin/pytest test_cases.py", "./build", "orders.wasm"),
}
TEST_CASES_MAX = 100
FINAL = "it is not retried"
LINE = re.compile(r'\.(?:js:|py:|py", line )(\d+)')


@dataclass
class Results:
    lines: dict[str, range]
    fake: dict[str, Any]
    # Builds the plugin at the first call.
    sandbox: Callable[[], str]


@functools.cache
def run_on_fake(parent: Path, setup: str) -> Results:
    parent.mkdir()
    language, test, _, _ = SETUPS[setup]
    folder = new_project(parent, "js" if language == "js" else "python")
    cases = cases_in(language)
    source, lines = handler(language)
    (folder / ("plugin.js" if language == "js" else "app.py")).write_text(source)
    (folder / "mail.html").write_text("<p>Grüße</p>")
    (folder / "rates.json").write_text('{"vat": 19}')
    (folder / "validated.py").write_text(blocks("handlers/python.md", "python")[-1])
    (folder / "vitest.config.mjs").write_text(blocks("testing.md", "js")[1])
    shutil.copy(HERE / "inside" / test.split()[-1], folder)
    given = {case.name: case.given_to_fake() for case in cases if not case.sandbox_only}
    (parent / "given.json").write_text(json.dumps(given))
    run(folder, test)
    fake = json.loads((parent / "delivered.json").read_text())

    return Results(lines, fake, functools.cache(lambda: run_in_sandbox(folder, setup, lines, fake)))


def run_in_sandbox(folder: Path, setup: str, lines: dict[str, range], fake: dict[str, Any]) -> str:
    language, _, build, plugin = SETUPS[setup]
    output = run(folder, build, check=False)
    for is_batch in False, True:
        files = {
            name: case.given() | {"expect": expected}
            for case in cases_in(language)
            if case.batch == is_batch
            for name, expected in expectations(case, fake.get(case.name), lines[case.name], language).items()
        }
        for start in range(0, len(files), TEST_CASES_MAX):
            part = dict(list(files.items())[start : start + TEST_CASES_MAX])
            output += in_sandbox(folder / plugin, part, is_batch=is_batch)
    return output


def expectations(case: Case, fake: Any, lines: range, language: str) -> dict[str, Any]:
    """Turns what the fake host has seen into test cases. Each can look for only one part of the error."""
    expected: dict[str, Any] = {"outcome": case.outcome, "error": case.error or None}
    if fake and case.batch:
        expected = {
            "outcomes": [expected if each["outcome"] != "success" else {"outcome": "success"} for each in fake["outcomes"]]
        }
    elif fake:
        expected |= {key: fake.get(key) for key in ("after_ms", "requests", "sends", "published", "saved")}
        for request in fake["requests"]:
            # A test case compares a string with the body's text.
            if isinstance(request["body"], str) and "json" in request["headers"].get("content-type", "").lower():
                request["body"] = json.dumps(request["body"])
            # These depend on the interpreter's version and on the connection.
            for name in "accept-encoding", "connection", "content-length", "host", "user-agent":
                request["headers"].pop(name, None)
    named = {case.name: expected}
    if case.is_final:
        named[f"{case.name}.final"] = {"outcome": "fault", "error": FINAL}
    if not (case.fault and case.has_line):
        return named
    found = fake and LINE.search(fake.get("error") or "")
    place = found[0] if found else f".{language}:{lines[-1]}"
    return named | {f"{case.name}.line": {"outcome": "fault", "error": place}}


@pytest.fixture
def results(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Results:
    return run_on_fake(tmp_path_factory.getbasetemp() / request.param, request.param)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    is_sandbox = "sandbox" in metafunc.function.__name__
    pairs = [
        pytest.param(name, case, id=f"{name}-{case.name}")
        for name in SETUPS
        for case in cases_in(SETUPS[name][0])
        if is_sandbox or not case.sandbox_only
    ]
    metafunc.parametrize(("results", "case"), pairs, indirect=["results"])


def test_the_fake_host_gives_the_expected_result(results: Results, case: Case) -> None:
    fake = results.fake[case.name]
    error = fake.get("error") or ""
    assert fake["outcome"] == case.outcome and case.error in error, error
    assert (FINAL in error) == case.is_final, error
    if case.fault and case.has_line:
        assert int(LINE.findall(error)[0]) in results.lines[case.name], error
    assert bool(fake["warnings"]) == bool(case.warns) and case.warns in "".join(fake["warnings"])
    assert case.logs in "".join(fake["logs"])
    assert case.sends is None or fake["requests"][-1]["body"] == case.sends
    assert case.delay_ms in (None, fake["published"][-1]["delay_ms"] if fake["published"] else fake.get("after_ms") or 0)
    assert case.record is None or [fake["sends"][-1]["key"], fake["sends"][-1]["headers"]] == case.record
    assert fake["throttled"] == ("throttl" in case.name)


def test_the_sandbox_agrees(results: Results, case: Case) -> None:
    verdicts = re.findall(rf"^(?:ok|FAILED) +(?:\S*/)?{case.name}\..*", results.sandbox(), re.MULTILINE)
    assert verdicts, results.sandbox()
    assert all(verdict.startswith("ok") for verdict in verdicts), "\n".join(verdicts)
    log = [line for line in results.sandbox().splitlines() if case.id in line]
    warnings = [line for line in log if " WARN " in line]
    # `plugin test` runs each file twice, and the relay warns once.
    expected = case.warns or case.relay_warns
    assert len(warnings) == bool(expected) * len(verdicts) and expected in "".join(warnings), warnings
    assert case.logs in "".join(log)
