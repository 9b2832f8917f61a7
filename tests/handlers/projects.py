"""Creates plugin projects, and runs commands and test cases in them."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

from cases import HERE, ORIGIN, SECRET, SETTINGS

TOOLS = Path(os.environ["OUTBOXD_TOOLS"])
CONFIG = """sandbox = { private_networks = ["127.0.0.0/8"], read_secrets = ["KEY"] }
secrets.KEY = { file = "key" }
"""
SETTINGS_TOML = "\n".join(f"{name} = {json.dumps(value)}" for name, value in SETTINGS.items())
MANIFEST = f"""[settings]
{SETTINGS_TOML}
[grants]
hosts = ["{ORIGIN}"]
secrets.KEY = ["{ORIGIN}"]
read_secrets = ["KEY"]
brokers.events = ["orders"]
redis.events = ["orders"]
"""


def run(folder: Path, command: str, *, check: bool = True) -> str:
    done = subprocess.run(["sh", "-ec", command], cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert done.returncode == 0 or not check, f"{command}\n{done.stdout}"
    return done.stdout


def blocks(page: str, language: str) -> list[str]:
    """Returns the code blocks of a guide."""
    return re.findall(rf"```{language}\n(.*?)```", (HERE.parents[1] / "docs/guides" / page).read_text(), re.DOTALL)


def new_project(parent: Path, language: str) -> Path:
    """Its packages are links to the installed tools."""
    run(parent, f"outboxd plugin new orders --lang {language}; cd orders; outboxd plugin sdk --lang {language}")
    folder = parent / "orders"
    if language == "python":
        (folder / ".venv").symlink_to(TOOLS / "handlers-python")
        return folder
    (folder / "node_modules/.bin").mkdir(parents=True)
    for packages in (TOOLS / tool / "node_modules" for tool in ("js-libraries", "handlers-js", "engine")):
        for package in [*packages.glob("[!.]*"), *packages.glob(".bin/*")]:
            link = folder / "node_modules" / package.relative_to(packages)
            if not link.is_symlink():
                link.symlink_to(package)
    return folder


def in_sandbox(plugin: Path, test_cases: dict[str, Any], *, is_batch: bool = False) -> str:
    """Returns the output of `plugin test`."""
    tests = plugin.with_suffix(".tests")
    shutil.rmtree(tests, ignore_errors=True)
    tests.mkdir()
    for name, test_case in test_cases.items():
        (tests / f"{name}.json").write_text(json.dumps(test_case))
    plugin.with_suffix(".toml").write_text(MANIFEST + ("[batch]\ncount = 2" if is_batch else 'publish = ["mail.*"]'))
    plugin.with_name("key").write_text(SECRET)
    plugin.with_name("outboxd.toml").write_text(CONFIG)
    return run(plugin.parent, f"outboxd plugin test {plugin.name}", check=False)
