"""Imports modules from the archive, at build time and later, and adapts some of them as they load."""

import marshal
import re
import sys
from collections.abc import Callable
from importlib.machinery import EXTENSION_SUFFIXES, ExtensionFileLoader, FileFinder, SourceFileLoader
from types import CodeType, ModuleType
from typing import Any

from . import archive, native

# Functions to call with a module after its import, by the module's name. They also apply to a copy in a `vendor` package.
patches: dict[str, Callable[[Any], None]] = {}
# Functions to call with the code of each of the project's modules, before it runs.
project_watchers: list[Callable[[CodeType], None]] = []
VENDORED = re.compile(r"^.*\._?vendor(ed)?\.")


class Loader(SourceFileLoader):
    def get_data(self, path: Any) -> bytes:
        with open(path, "rb") as file:
            return file.read()

    def get_code(self, fullname: str | None) -> CodeType:
        bytecode = archive.read_bytecode(self.path)
        if bytecode is None:
            code = compile(self.get_data(self.path), self.path, "exec", dont_inherit=True)
        else:
            code = marshal.loads(bytecode)
        if self.path in archive.project:
            for watch in project_watchers:
                watch(code)
        return code

    def exec_module(self, module: ModuleType) -> None:
        try:
            super().exec_module(module)
        except native.Unavailable as error:
            if not native.stand_in(module, self.path, error):
                raise
        else:
            if patch := patches.get(VENDORED.sub("", self.name)):
                patch(module)


def install() -> None:
    sys.path_hooks[:] = [FileFinder.path_hook((ExtensionFileLoader, EXTENSION_SUFFIXES), (Loader, [".py"]))]
    sys.path_importer_cache.clear()
