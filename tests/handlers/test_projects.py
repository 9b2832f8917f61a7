"""New projects, and the code of the guides to unit tests and validation."""

import json
import shutil
from pathlib import Path

import pytest
from cases import HERE, ORIGIN
from projects import blocks, in_sandbox, new_project, run

INVALID = {"message": {"payload": {"id": 7, "total": "12"}}, "expect": {"outcome": "cancel", "error": "total"}}
VALID = {"message": {"payload": {"id": 7, "total": 12, "email": "a@example.com"}}, "expect": {"outcome": "success"}}


def assert_passes(plugin: Path, **test_cases: object) -> None:
    output = in_sandbox(plugin, test_cases)
    assert sum(line.startswith("ok ") for line in output.splitlines()) == len(test_cases), output


@pytest.mark.parametrize("language", ["js", "ts"])
def test_a_new_project_passes_the_test_that_the_guide_shows(tmp_path: Path, language: str) -> None:
    folder = new_project(tmp_path, language)
    shutil.rmtree(folder / ".outboxd")

    assert "pass 1" in run(folder, "npm test")
    assert (folder / "plugin.test.js").read_text() == blocks("testing.md", "js")[0].replace(".js'", f".{language}'")


def test_a_new_python_project_passes_the_test_that_the_guide_shows(tmp_path: Path) -> None:
    folder = new_project(tmp_path, "python")

    assert "1 passed" in run(folder, ".venv/bin/pytest")
    assert (folder / "test_app.py").read_text() == blocks("testing.md", "python")[-1]


def test_a_python_plugin_contains_neither_its_tests_nor_pytest(tmp_path: Path) -> None:
    script = "from outboxd_build.main import *; c = collect('orders', site_packages()); print(*c.project, *c.packages)"

    paths = run(new_project(tmp_path, "python"), f'PYTHONPATH=.outboxd .venv/bin/python -c "{script}"').split()

    assert [path for path in paths if path.startswith("/0/")] == ["/0/app.py"]
    assert not [path for path in paths if path.startswith(("/1/_pytest/", "/1/pluggy/", "/3/outboxd/testing/"))]


def test_a_python_build_names_the_step_that_updates_an_old_compiler(tmp_path: Path) -> None:
    folder = new_project(tmp_path, "python")
    (folder / ".venv").unlink()
    tool = folder / ".venv/bin/componentize-py"
    tool.parent.mkdir(parents=True)
    tool.write_text("#!/bin/sh\necho componentize-py 0.25.1")
    tool.chmod(0o755)
    [pin] = (line for line in (folder / "requirements.txt").read_text().splitlines() if line.startswith("componentize-py"))

    [error] = run(folder, "! ./build").splitlines()

    assert error.startswith(f"componentize-py 0.25.1 is too old: put `{pin}` in requirements.txt")


def test_a_python_development_build_leaves_lazy_imports_to_the_call(tmp_path: Path) -> None:
    script = "from outboxd_build.imports import *; print(of_project({'/0/app.py': b'import early; lazy import late'}))"

    found = run(new_project(tmp_path, "python"), f'PYTHONPATH=.outboxd .venv/bin/python -c "{script}"')

    assert "early" in found and "late" not in found


def test_the_fake_host_serves_http_clients_without_the_network(tmp_path: Path) -> None:
    folder = new_project(tmp_path, "js")
    shutil.copy(HERE / "inside/fake.test.js", folder)

    assert "pass 10" in run(folder, "npm test fake.test.js")


def test_the_search_for_discarded_failures_follows_the_syntax(tmp_path: Path) -> None:
    folder = new_project(tmp_path, "js")
    shutil.copy(HERE / "inside/discards.test.js", folder)

    assert "pass 1" in run(folder, "npm test discards.test.js")


def test_a_source_file_validates_its_payload_and_passes_the_type_check(tmp_path: Path) -> None:
    folder = new_project(tmp_path, "js")
    run(tmp_path, "outboxd init shop")
    plugins = tmp_path / "shop/plugins"
    (plugins / "_rates.json").write_text('{"vat": 19}')
    (plugins / "_order.ts").write_text(blocks("handlers.md", "ts")[0])
    (plugins / "orders.ts").write_text(blocks("handlers.md", "ts")[1])
    (plugins / "_data.ts").write_text(blocks("handlers/source-files.md", "ts")[1] + "mail.repeat(rates.vat) + process.env.url;")

    run(folder, f"node_modules/.bin/tsc --project {plugins}")
    assert_passes(plugins / "orders.ts", valid=VALID, invalid=INVALID)


def test_a_second_parameter_is_pointed_to_setting(tmp_path: Path) -> None:
    (tmp_path / "orders.js").write_text("export const handle = (message, { env }) => env.API_KEY;")

    assert_passes(tmp_path / "orders.js", hint={"expect": {"outcome": "fault", "error": "import setting"}})


def test_an_interval_of_the_top_level_sends_its_buffer(tmp_path: Path) -> None:
    (tmp_path / "orders.js").write_text(f"""const queue = [];
        setInterval(() => queue.length > 0 && fetch('{ORIGIN}/', {{ method: 'POST', body: queue.pop() }}), 10_000).unref();
        export const handle = () => void queue.push('signup');""")
    expected = {"outcome": "success", "requests": [{"method": "POST", "url": f"{ORIGIN}/", "body": "signup"}]}

    assert_passes(tmp_path / "orders.js", sends={"replies": [{}], "expect": expected})


def test_zod_names_the_invalid_field(tmp_path: Path) -> None:
    folder = new_project(tmp_path, "ts")
    (folder / "plugin.ts").write_text(blocks("handlers/javascript.md", "ts")[0])
    run(folder, "OUTBOXD_DEV=1 ./build")

    assert_passes(folder / "orders.wasm", valid=VALID, invalid=INVALID)


def test_time_zones_are_those_of_node_without_any_locale_data(tmp_path: Path) -> None:
    folder = new_project(tmp_path, "js")
    shutil.copy(HERE / "inside/dates.js", folder)
    start = "import { dates } from './dates.js';"
    (folder / "plugin.js").write_text(start + "import { save } from 'outboxd'; export const handle = () => save(dates());")
    (folder / "print.js").write_text(start + "console.log(JSON.stringify(dates()));")
    run(folder, "OUTBOXD_DEV=1 ./build")

    invoked = json.loads(run(folder, "outboxd plugin invoke orders.wasm --payload {} --json 2>/dev/null"))

    assert json.loads(invoked["saved"]) == json.loads(run(folder, "TZ=UTC node print.js"))


def test_a_status_of_node_http_must_be_read(tmp_path: Path) -> None:
    folder = new_project(tmp_path, "js")
    (folder / "plugin.js").write_text(f"""import http from 'node:http';
        export async function handle({{ key }}) {{
          const response = await new Promise((resolve) => http.request('{ORIGIN}', {{ method: 'PUT' }}, resolve).end());
          if (key) console.log(response.statusCode);
        }}""")
    run(folder, "OUTBOXD_DEV=1 ./build")
    replies = [{"status": 409}]

    assert_passes(
        folder / "orders.wasm",
        read={"message": {"key": "read"}, "replies": replies, "expect": {"outcome": "success"}},
        ignored={"replies": replies, "expect": {"outcome": "retry", "error": "ignored HTTP 409"}},
    )
