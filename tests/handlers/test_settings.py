"""A setting that is `false` in the manifest is a string, so code that uses it only as a condition is refused at load."""

import textwrap
from pathlib import Path

import pytest
from projects import in_sandbox, new_project, run

REFUSAL = 'the setting "dry_run" is the string "false", which counts as true'
DELIVERS = {"delivers": {"expect": {"outcome": "success"}}}

# Each is the body of `handle`, in JavaScript and in Python.
CONDITIONS = [
    ("if (setting('dry_run')) return;", "if setting('dry_run'): return"),
    ('if (!process.env.dry_run) log("live");', "if not os.environ['dry_run']: log('live')"),
    ("log(process.env['dry_run'] ? 'dry' : 'live');", "log('dry' if os.getenv('dry_run', '') else 'live')"),
    ("if (message.key || setting(`dry_run`)) return;", "if message.key or os.environ.get('dry_run'): return"),
    ("setting('dry_run') && log('dry');", "setting('dry_run') and log('dry')"),
    ("const isDry = setting('dry_run')\nif (isDry) return", "is_dry = setting('dry_run')\nif is_dry: return"),
    ("const { dry_run, limit } = process.env;\nlog(Boolean(dry_run), limit);", "log(bool(setting('dry_run')))"),
]
CORRECT = [
    ("if (setting('dry_run') === 'true') return;", "if setting('dry_run') == 'true': return"),
    ("if ('true' == process.env.dry_run && message.key) return;", "if 'true' == os.getenv('dry_run') and message.key: return"),
    ("if (typedSetting('dry_run')) return;", "if typed_setting('dry_run'): return"),
    ("if (JSON.parse(setting('dry_run'))) return;", "if json.loads(setting('dry_run')): return"),
    ("if (!setting('dry_run').startsWith('f')) return;", "if not setting('dry_run').startswith('f'): return"),
    ("if ((process.env.dry_run || 'no') === 'true') return;", "if (os.getenv('dry_run') or 'no') == 'true': return"),
    (
        "if (process.env.dry_run && process.env.dry_run !== 'false') return;",
        "if os.getenv('dry_run') and os.environ['dry_run'] != 'false': return",
    ),
    (
        "const text = process.env.dry_run;\nif (!text) throw new Error('missing');\nif (text === 'true') return;",
        "text = os.getenv('dry_run')\nif not text: raise KeyError\nif text == 'true': return",
    ),
    (
        "if (process.env.dry_run) log(typedSetting('dry_run'));",
        "if os.getenv('dry_run'): log(typed_setting('dry_run'))",
    ),
    ("log(message.key ? setting('dry_run') : 0, !setting('quoted'));", "log((setting('dry_run'), not setting('quoted')))"),
    (
        "// if (setting('dry_run'))\nlog(\"if (process.env.dry_run)\");",
        "# if setting('dry_run'):\nlog(\"not setting('dry_run')\")",
    ),
    ("const order = { dry_run: false };\nif (order.dry_run) return;", "if {'dry_run': False}.get('dry_run'): return"),
]
CASES = [pytest.param(bodies, bodies in CONDITIONS, id=bodies[0][:40]) for bodies in CONDITIONS + CORRECT]


def javascript(body: str) -> str:
    return f"import {{ log, setting, typedSetting }} from 'outboxd';\nexport function handle(message) {{\n{body}\n}}"


def python(body: str) -> str:
    return f"import json, os\nfrom outboxd import *\ndef handle(message):\n{textwrap.indent(body, '    ')}\n"


def assert_loads(plugin: Path, is_refused: bool) -> None:
    output = in_sandbox(plugin, DELIVERS)
    assert (REFUSAL in output, "ok " in output) == (is_refused, not is_refused), output


@pytest.mark.parametrize(("bodies", "is_refused"), CASES)
def test_a_source_file(tmp_path: Path, bodies: tuple[str, str], is_refused: bool) -> None:
    (tmp_path / "orders.js").write_text(javascript(bodies[0]))

    assert_loads(tmp_path / "orders.js", is_refused)


@pytest.fixture(scope="module")
def python_project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return new_project(tmp_path_factory.mktemp("settings"), "python")


@pytest.mark.parametrize(("bodies", "is_refused"), CASES)
def test_a_python_project(python_project: Path, bodies: tuple[str, str], is_refused: bool) -> None:
    (python_project / "app.py").write_text(python(bodies[1]))
    run(python_project, "./build --dev")

    assert_loads(python_project / "orders.wasm", is_refused)


def test_a_snapshot_is_checked_against_the_manifest_that_it_is_loaded_with(tmp_path: Path) -> None:
    folder = new_project(tmp_path, "js")
    (folder / "plugin.js").write_text(javascript(CONDITIONS[1][0]))
    run(folder, "./build; rm -r orders.tests")

    def check(value: str) -> str:
        (folder / "orders.toml").write_text(f"settings.dry_run = {value}")
        return run(folder, "outboxd plugin check orders.wasm", check=False)

    assert f"plugin.js:3: {REFUSAL}" in check("false")
    assert REFUSAL not in check("true")
