"""Collects what a plugin contains: the project's own files, and the packages of its virtual environment."""

import os
import re
import sys
from dataclasses import dataclass, field
from pathlib import Path

from outboxd_runtime.plan import PACKAGES, PROJECT, SDK

from .ignore import Rules, is_ignored_by_git

IGNORE_FILE = Path("build.ignore")
# Other patterns of that file apply only to the project, so that `*.json` does not break a package.
FOR_PACKAGES = re.compile(r"^\s*(!?)site-packages/")
REQUIREMENTS = Path("requirements.txt")
SDK_FOLDER = Path(".outboxd")
RUNTIME = ["/*", "!/outboxd", "!/outboxd_runtime", "/outboxd/testing/"]
EVERYWHERE = ["__pycache__/", "*.pyc", "*.pyi", "py.typed"]
IN_PROJECT = [".*", "*.wasm", "node_modules/", "/build", "/build.ignore"]
IN_PROJECT += ["/README.md", "/requirements.txt", "/pyrightconfig.json", "/pytest.ini", "/outboxd.toml", "/outbox.db*"]
IN_PACKAGES = ["*.c", "*.h", "*.pyx", "*.pxd", "/*.pth", "/*.dist-info/RECORD", "/*.libs/", "/bin/"]
BUILD_TOOLS = ["componentize_py", "pip", "setuptools", "pkg_resources", "_distutils_hack", "wheel"]
IN_PACKAGES += [pattern for tool in BUILD_TOOLS for pattern in (f"/{tool}/", f"/{tool}-*.dist-info/")]
# These folders describe every AWS service, which is too much for a plugin. Those that the project names in a string are kept.
AWS_SERVICES = ["botocore/data", "boto3/data"]
UNIT_TEST = re.compile(rb"^(from|import) outboxd(\.| import )testing\b", re.MULTILINE)
# pytest and its dependencies, with their other files.
TEST_TOOLS = {"pytest": ["/_pytest/", "/py.py"], "iniconfig": [], "packaging": [], "pluggy": [], "pygments": []}
PRIVATE_KEY = re.compile(rb"-----BEGIN [A-Z ]*PRIVATE KEY")
KEY_STORES = (".p12", ".pfx", ".jks")
NATIVE = re.compile(r"\.(so(\.[\d.]+)?|pyd|dylib|dll)$")


@dataclass
class Contents:
    """Paths are those that the plugin sees."""

    project: dict[str, bytes]
    # Also the files of the runtime, and of packages that `pip install --target` put into the project.
    packages: dict[str, os.stat_result] = field(default_factory=dict)
    # The extension modules that were left out, except those that have a Python file of the same name.
    native: list[str] = field(default_factory=list)


def collect(name: str, site_packages: Path) -> Contents:
    here = Path()
    lines = IGNORE_FILE.read_text(encoding="utf-8-sig").splitlines() if IGNORE_FILE.exists() else []
    package_rules = [FOR_PACKAGES.sub(r"\1/", line) for line in lines if FOR_PACKAGES.match(line)]
    installed = installed_in(here)
    left_out = [f"/{name}.toml", f"/{name}.tests/", *(f"/{entry}" for entry in installed)]
    files = Rules([*EVERYWHERE, *IN_PROJECT, *left_out, *lines]).walk(here)
    project = {f"{PROJECT}/{path}": Path(path).read_bytes() for path, _ in files}
    contents = Contents({path: data for path, data in project.items() if not UNIT_TEST.search(data)})
    refuse_secrets(contents, Rules(lines))

    words = {
        word.decode() for source in sources(contents).values() for word in re.findall(rb"[\"']([a-z0-9-]+)(?=[\"'])", source)
    }
    rules = [*EVERYWHERE, *IN_PACKAGES, *only_for_tests(site_packages, contents)]
    for folder in AWS_SERVICES:
        named = (word for word in sorted(words) if (site_packages / folder / word).is_dir() or Path(folder, word).is_dir())
        rules += [f"{folder}/*/", f"{folder}/**/examples-1.json", *(f"!{folder}/{word}/" for word in named)]
    add_packages(contents, SDK_FOLDER, SDK, Rules([*RUNTIME, *EVERYWHERE]))
    add_packages(contents, site_packages, PACKAGES, Rules([*rules, *package_rules]))
    add_packages(contents, here, PROJECT, Rules(["/*", *(f"!/{entry}" for entry in installed), *rules, *package_rules]))
    return contents


def refuse_secrets(contents: Contents, own_rules: Rules) -> None:
    """Stops at a data file that is probably private, since whoever gets the plugin can read it."""
    for mounted, data in contents.project.items():
        path = mounted.removeprefix(f"{PROJECT}/")
        if path.endswith(".py") or own_rules.names(path):
            continue
        is_key = PRIVATE_KEY.search(data) or path.endswith(KEY_STORES)
        if is_key or is_ignored_by_git(Path(path)):
            why = "has a private key" if is_key else "is ignored by Git"
            sys.exit(f'{path} {why}; add "/{path}" to build.ignore, or "!/{path}" if anyone who gets the plugin may read it')


def sources(contents: Contents) -> dict[str, bytes]:
    return {path: data for path, data in contents.project.items() if path.endswith(".py")}


def only_for_tests(site_packages: Path, contents: Contents) -> list[str]:
    """Returns rules for pytest, and for those of its dependencies that neither the project nor another package names."""
    if not (site_packages / "pytest").is_dir():
        return []
    texts = list(sources(contents).values())
    for metadata in site_packages.glob("*.dist-info/METADATA"):
        if metadata.parent.name.partition("-")[0].lower() not in [*TEST_TOOLS, *BUILD_TOOLS]:
            texts += re.findall(rb"^Requires-Dist:.*", metadata.read_bytes(), re.MULTILINE)
    if REQUIREMENTS.exists():
        texts.append(REQUIREMENTS.read_bytes())
    named = b" ".join(texts).lower()
    unused = [tool for tool in TEST_TOOLS if tool == "pytest" or tool.encode() not in named]
    return [rule for tool in unused for rule in (f"/{tool}/", f"/{tool}-*.dist-info/", *TEST_TOOLS[tool])]


def installed_in(folder: Path) -> set[str]:
    """Returns the entries of a folder that pip installed there."""
    lines = (line for record in folder.glob("*.dist-info/RECORD") for line in record.read_text().splitlines())
    return {re.split("[/,]", line)[0] for line in lines} - {"", ".."}


def add_packages(contents: Contents, root: Path, mount: str, rules: Rules) -> None:
    for path, status in rules.walk(root):
        if not NATIVE.search(path) or is_webassembly(root / path):
            contents.packages[f"{mount}/{path}"] = status
            continue
        folder, slash, file = path.rpartition("/")
        module = folder + slash + file.partition(".")[0]
        if not (root / f"{module}.py").exists():
            contents.native.append(module.replace("/", "."))


def is_webassembly(path: Path) -> bool:
    with path.open("rb") as file:
        return file.read(4) == b"\0asm"
