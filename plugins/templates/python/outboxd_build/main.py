"""Builds the component.

A full build snapshots the interpreter after it has imported app.py. A development build keeps a snapshot without the project's
own files, and appends those as a custom section. outboxd compiles only what precedes that section, so an edit compiles nothing.
"""

import argparse
import fcntl
import hashlib
import json
import os
import pickle
import re
import shutil
import subprocess
import sys
import sysconfig
from collections import Counter
from pathlib import Path

from outboxd_runtime.plan import ESSENTIAL, PROJECT, Plan

from . import imports
from .contents import SDK_FOLDER, Contents, collect, sources

WORK = Path(".build")
WIT = SDK_FOLDER / "wit"
CODE = "outboxd:script/code@1.0.0"
FOREIGN_INTERFACES = ["wasi:config/store@0.2.0-rc.1", "wasi:logging/logging@0.1.0-draft", CODE]
SECTION = b"outboxd:code"
MIB = 1 << 20
# A relay loads no larger component.
COMPONENT_BYTES_MAX = 64 * MIB


def main(tool: str, name: str, *arguments: str) -> None:
    parser = argparse.ArgumentParser(prog="./build", description=f"Builds {name}.wasm.")
    parser.add_argument("--dev", action="store_true", help="reuse the interpreter and packages of the last --dev build")
    is_dev = parser.parse_args(arguments).dev or os.environ.get("OUTBOXD_DEV") == "1"
    try:
        (WORK / "cache").mkdir(parents=True, exist_ok=True)
        # `outboxd plugin dev` may be building at the same time.
        with (WORK / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            build(tool, name, is_dev)
    except OSError as error:
        sys.exit(f"cannot build {name}.wasm: {error}")


def build(tool: str, name: str, is_dev: bool) -> None:
    contents = collect(name, site_packages())
    if f"{PROJECT}/app.py" not in contents.project:
        sys.exit(f"app.py is missing in {Path.cwd()}, or build.ignore excludes it")
    built = WORK / "plugin.wasm"
    if is_dev:
        shutil.copyfile(development_base(tool, contents), built)
        with built.open("ab") as file:
            file.write(custom_section(SECTION, pickle.dumps(contents.project)))
    else:
        componentize(tool, contents, built, is_dev=False)
    size = built.stat().st_size
    if size > COMPONENT_BYTES_MAX:
        sys.exit(
            f"{name}.wasm is too large: {size / MIB:.1f} MiB, and a relay loads at most {COMPONENT_BYTES_MAX // MIB} MiB; "
            f"uninstall packages or add files to build.ignore. Largest on disk: {largest(contents)}"
        )
    # A rename, so that a relay that watches the folder never reads a partial file.
    built.replace(f"{name}.wasm")
    data = [path.removeprefix(f"{PROJECT}/") for path in contents.project if not path.endswith(".py")]
    listed = f", with {', '.join(data[:5])}" + (f" and {len(data) - 5} more files" if len(data) > 5 else "") if data else ""
    print(f"wrote {name}.wasm ({size / MIB:.1f} MiB{', development build' if is_dev else ''}){listed}")


def site_packages() -> Path:
    """Only a virtual environment's packages belong to the project."""
    if sys.prefix != sys.base_prefix:
        return Path(sysconfig.get_path("purelib"))
    (WORK / "no-packages").mkdir(exist_ok=True)
    return WORK / "no-packages"


def development_base(tool: str, contents: Contents) -> Path:
    """Returns a component without the project. It is rebuilt if a package changed, or if the project imports another one."""
    base, record = WORK / "base.wasm", WORK / "base.inputs"
    inputs = {**contents.packages, **{str(path): path.stat() for path in [*WIT.rglob("*.wit"), Path(tool)]}}
    stamps = sorted((path, status.st_size, status.st_mtime_ns) for path, status in inputs.items())
    digest = hashlib.sha256(json.dumps([stamps, contents.native]).encode()).hexdigest()
    installed = {path.split("/")[2].removesuffix(".py") for path in contents.packages} | {*contents.native}
    imported = {statement["module"].partition(".")[0] for statement in imports.of_project(sources(contents))}
    needed = {digest, *(imported & installed - {"outboxd"})}
    if not (base.exists() and record.exists() and needed <= set(record.read_text().split())):
        print("building the interpreter and packages, which later --dev builds reuse", file=sys.stderr)
        record.unlink(missing_ok=True)
        componentize(tool, contents, base, is_dev=True)
        record.write_text("\n".join(sorted(needed)))
    return base


def componentize(tool: str, contents: Contents, output: Path, is_dev: bool) -> None:
    require_version(tool)
    plan = Plan(
        packages={path: status.st_size for path, status in contents.packages.items()},
        native=contents.native,
        project=None if is_dev else contents.project,
        imports=imports.of_project(sources(contents)) if is_dev else [],
    )
    (WORK / "plan").write_bytes(pickle.dumps(plan))
    report = WORK / "error"
    report.unlink(missing_ok=True)
    # The order gives the folders the paths that `outboxd_runtime.plan` names.
    folders = [part for folder in (".", site_packages(), WORK, SDK_FOLDER) for part in ("-p", folder)]
    command = [tool, *interpreter_world(), "componentize", *folders, "outboxd_runtime.main", "-o", output]
    # Without a virtual environment, componentize-py would search the system's packages.
    (WORK / "lib/site-packages").mkdir(parents=True, exist_ok=True)
    environment = {**os.environ, "VIRTUAL_ENV": str(WORK)}
    finished = subprocess.run(command, env=environment, capture_output=True, text=True, errors="replace", check=False)
    if finished.returncode != 0:
        reason = report.read_text() if report.exists() else finished.stderr
        sys.exit(reason.rstrip() or f"componentize-py failed with status {finished.returncode}")
    warn_of_native_code((WORK / "native").read_text().split())


def require_version(tool: str) -> None:
    """`outboxd plugin sdk` updates these files, but not the project's requirements.txt."""
    installed = subprocess.run([tool, "--version"], capture_output=True, text=True, check=False).stdout.strip()
    if [int(number) for number in re.findall(r"\d+", installed)] < [0, 26]:
        sys.exit(
            f"{installed or tool} is too old: put `componentize-py==0.26.0` in requirements.txt, "
            f"and run `.venv/bin/pip install -r requirements.txt` in {Path.cwd()}"
        )


def interpreter_world() -> list[str]:
    """Adds an import to the contract, and returns the arguments that select the result.

    A development build reads its code through that import. It also tells the relay that the SDK reports unread statuses.
    """
    wit = WORK / "wit"
    shutil.rmtree(wit, ignore_errors=True)
    shutil.copytree(WIT, wit)
    shutil.copy(Path(__file__).with_name("code.wit"), wit / "deps")
    (wit / "interpreter.wit").write_text(f"world interpreter {{ include plugin-batch; import {CODE}; }}")
    return ["-d", str(wit), "-w", "interpreter", *module_names(wit)]


def module_names(wit: Path) -> list[str]:
    """Returns the arguments that name the bindings `wit_world.imports.http` and so on. By default, a name has a version in it."""
    contract = (wit / "plugin.wit").read_text()
    [version] = re.findall(r"^package outboxd:plugin@(.+);", contract, re.MULTILINE)
    own = [f"outboxd:plugin/{name}@{version}" for name in re.findall(r"^interface (\S+)", contract, re.MULTILINE)]
    arguments = ["--bindings-module=wit_world"]
    for interface in [*own, *FOREIGN_INTERFACES]:
        module = re.split("[/@]", interface)[1].replace("-", "_")
        direction = "export" if module.endswith("handler") else "import"
        arguments.append(f"--{direction}-interface-name={interface}={module}")
    return arguments


def warn_of_native_code(packages: list[str]) -> None:
    if packages:
        names = ", ".join(packages)
        print(f"warning: the native code of {names} cannot run in a plugin; what needs it raises ImportError", file=sys.stderr)
    for package in ESSENTIAL.keys() & packages:
        print(f"warning: {package} is native code. {ESSENTIAL[package]}", file=sys.stderr)


def largest(contents: Contents) -> str:
    sizes: Counter[str] = Counter()
    for path, status in contents.packages.items():
        sizes[path.split("/")[2]] += status.st_size
    for path, data in contents.project.items():
        sizes[path.split("/")[2]] += len(data)
    return ", ".join(f"{name} ({size / MIB:.1f} MiB)" for name, size in sizes.most_common(4))


def custom_section(name: bytes, data: bytes) -> bytes:
    body = leb128(len(name)) + name + data
    return b"\0" + leb128(len(body)) + body


def leb128(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + leb128(number >> 7)
