"""Handles imports of native code, which cannot run in a plugin.

Such an import raises `ImportError`, so a package that has a pure-Python fallback uses it. But many libraries import a native
package unconditionally for a feature that a handler never calls. Those get a stand-in, which raises the same error when called.
"""

import dis
import sys
from collections.abc import Iterator
from importlib.machinery import ModuleSpec
from types import FrameType, ModuleType
from typing import Any, NoReturn

from . import archive
from .plan import ESSENTIAL, STANDARD_LIBRARY

# Stands for the package of a module that belongs to the standard library.
STANDARD = ""
# The packages that have stand-ins.
replaced: set[str] = set()


class Unavailable(ModuleNotFoundError):
    """Native code was needed."""

    def __init__(self, module: str, package: str) -> None:
        if package == STANDARD:
            text = f"the standard module {module} is native code that a plugin's interpreter does not have"
        else:
            advice = ESSENTIAL.get(package, "use a pure-Python package instead")
            text = f"{package} needs native code ({module}), which cannot run in a plugin; {advice}"
        # With the name of a submodule, `from package import module` would replace this error by its own.
        super().__init__(text, name=None if "." in module else module)
        self.module, self.package = module, package


class StandIn(type):
    """Any attribute of a stand-in module. It is a class, so that it can appear in annotations, bases and `except`."""

    cause: tuple[str, str]

    def __getattr__(cls, name: str) -> StandIn:
        return attribute(name, cls.cause)

    def __call__(cls, *_: object, **__: object) -> StandIn:
        # Libraries such as google-auth make constants of cryptography's classes, for signatures that the relay makes instead.
        caller = sys._getframe(1).f_code
        if cls.cause[1] == "cryptography" and caller.co_name == "<module>" and caller.co_filename not in archive.project:
            return cls
        raise Unavailable(*cls.cause)

    def __iter__(cls) -> NoReturn:
        raise Unavailable(*cls.cause)

    def __getitem__(cls, _: object) -> StandIn:
        return cls


def attribute(name: str, cause: tuple[str, str]) -> StandIn:
    if name.startswith("__"):
        raise AttributeError(name)
    return StandIn(name, (Exception,), {"cause": cause})


def stand_in(module: ModuleType, path: str, error: Unavailable) -> bool:
    """Turns a module whose import failed into a stand-in, if that is appropriate."""
    if package_of(module.__name__, path) != error.package or not is_needed(error.package):
        return False
    empty(module, (error.module, error.package))
    return True


def empty(module: ModuleType, cause: tuple[str, str]) -> None:
    replaced.add(cause[1])
    names = vars(module)
    for name in [name for name in names if name == "__all__" or not name.startswith("__")]:
        del names[name]
    names["__getattr__"] = lambda name: attribute(name, cause)


def package_of(module: str, path: str) -> str:
    return STANDARD if path.startswith((f"{STANDARD_LIBRARY}/", "<frozen ")) else module.partition(".")[0]


def is_needed(package: str) -> bool:
    """Tells whether the current import is at the top level of another library, which cannot handle an `ImportError`."""
    for depth, frame in enumerate(importers()):
        code = frame.f_code
        is_top_level = code.co_name == "<module>"
        if code.co_filename in archive.project:
            return depth > 0
        if depth == 0:
            importer = package_of(frame.f_globals.get("__name__", ""), code.co_filename)
            if package in ESSENTIAL or importer == package or not is_top_level:
                return False
        is_in_try = any(entry.start <= frame.f_lasti < entry.end for entry in dis.Bytecode(code).exception_entries)  # pyright: ignore[reportAttributeAccessIssue]
        if not is_top_level:
            return not (is_in_try and {"ImportError", "ModuleNotFoundError"}.intersection(code.co_names))
        if is_in_try:
            return False
    return True


def importers() -> Iterator[FrameType]:
    """Yields the frames that led to the current import, innermost first, without those of the import system."""
    frame = sys._getframe()
    while frame := frame.f_back:
        is_ours = frame.f_globals.get("__name__") in (__name__, f"{__package__}.modules")
        if not is_ours and not frame.f_code.co_filename.startswith(("<frozen importlib", f"{STANDARD_LIBRARY}/importlib/")):
            yield frame


class Finder:
    """The last finder: it is asked for the modules that do not exist."""

    def __init__(self, dropped: list[str]) -> None:
        self.dropped = set(dropped)

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        if name not in self.dropped and name not in sys.stdlib_module_names:
            return None
        # `importlib.util.find_spec` only asks whether the module exists.
        if sys._getframe(2).f_code.co_name != "_find_and_load_unlocked":
            return None
        package = name.partition(".")[0] if name in self.dropped else STANDARD
        if not is_needed(package):
            raise Unavailable(name, package)
        return ModuleSpec(name, self, loader_state=package)  # pyright: ignore[reportArgumentType]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: Any) -> None:
        empty(module, (module.__name__, module.__spec__.loader_state))


def without_fallback(dropped: list[str]) -> list[str]:
    """Returns the packages with native code, except those that have been imported without it."""
    packages = {module.partition(".")[0] for module in dropped}
    return sorted(package for package in packages if package in replaced or package not in sys.modules)


def install(dropped: list[str]) -> None:
    sys.meta_path.append(Finder(dropped))
