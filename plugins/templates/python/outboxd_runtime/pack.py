"""Fills the archive during the build. It runs in the plugin's interpreter, because bytecode depends on Python's version."""

import hashlib
import marshal
import os
import sys
import warnings
import zlib
from collections.abc import Callable
from importlib.util import MAGIC_NUMBER

from . import archive, temporary
from .files import system_open, system_scandir
from .plan import STANDARD_LIBRARY, WORK

# The generated bindings, and the helpers of componentize-py.
BINDINGS = ["/world", "/bundled"]
# Parts of the standard library that need a terminal, a screen or a process.
UNUSED = {"config-3.15-wasm32-wasi", "curses", "ensurepip", "idlelib", "pydoc_data", "tkinter", "turtle.py", "turtledemo", "venv"}


def begin(packages: dict[str, int]) -> None:
    """Lists the files and compiles the modules. Compiling comes first, so that imports reuse the memory that it frees."""
    for folder in [STANDARD_LIBRARY, *BINDINGS]:
        add_folder(folder)
    for path, size in packages.items():
        archive.add(path, size)
    with warnings.catch_warnings(action="ignore"):
        for path in archive.sizes:
            if path.endswith(".py"):
                try:
                    archive.bytecode[path] = cached(path, compiled)
                except SyntaxError, ValueError:
                    pass  # It is packed as data, and fails if it is ever imported.


def finish() -> None:
    """Loads into memory what may be needed later. That excludes library source, and the bytecode of imported modules."""
    imported = {getattr(spec, "origin", None) for spec in map(spec_of, list(sys.modules.values()))}
    for path in archive.sizes:
        cache = archive.bytecode.pop(path, None)
        if isinstance(cache, str):
            if path not in imported:
                archive.bytecode[path] = read(cache)
        elif path not in archive.contents and path not in temporary.contents and not path.endswith(".so"):
            archive.contents[path] = read(cached(path, lambda _, data: data))


def spec_of(module: object) -> object:
    # An ordinary attribute access would load a lazy module, whose bytecode is still needed.
    return vars(module).get("__spec__") if type(module) is type(sys) else None


def add_folder(folder: str) -> None:
    with system_scandir(folder) as entries:
        for entry in entries:
            if entry.name == "__pycache__" or folder == STANDARD_LIBRARY and entry.name in UNUSED:
                continue
            if entry.is_dir():
                add_folder(entry.path)
            else:
                archive.add(entry.path, entry.stat().st_size)


def compiled(path: str, source: bytes) -> bytes:
    return marshal.dumps(compile(source, path, "exec", dont_inherit=True))


def cached(path: str, convert: Callable[[str, bytes], bytes]) -> str:
    """Returns the path of a cache file with the converted and compressed contents of a file."""
    data = read(path)
    digest = hashlib.sha1(MAGIC_NUMBER + path.encode() + b"\0")
    digest.update(data)
    cache = f"{WORK}/cache/{digest.hexdigest()}"
    if not os.path.exists(cache):
        packed = zlib.compress(convert(path, data))
        # An interrupted build must not leave half a file.
        with system_open(f"{WORK}/partial", "wb") as file:
            file.write(packed)
        os.replace(f"{WORK}/partial", cache)
    return cache


def read(path: str) -> bytes:
    with system_open(path, "rb", 0) as file:
        return file.read()
