"""`os.environ`: the plugin's settings, and the placeholders of its secrets. The host is asked at the first use."""

import functools
import os
import sys
from collections.abc import Iterator
from typing import Any

from wit_world.imports import store

from . import placeholders, places

TOO_EARLY = "was read at the top level, which runs during the build: read it inside handle, or use secret(name)"
# Stands for a copy of all variables.
ALL = ""

# SDKs look for their settings in the home folder, and boto3 would ask a metadata service for credentials.
defaults = {"HOME": "/nonexistent", "AWS_EC2_METADATA_DISABLED": "true"}
# What the top level has assigned.
assigned: dict[str, str] = {}
# What the top level has read in vain: the error in case a relay has it, and whether the project itself asked.
early_reads: dict[str, tuple[str, bool]] = {}

Base: Any = type(os.environ)


def is_read_by_project() -> bool:
    frame = sys._getframe(1)
    while frame.f_back and frame.f_globals.get("__name__") in (__name__, "os", "collections.abc"):
        frame = frame.f_back
    return places.is_own(frame.f_code.co_filename)


def secret_names() -> list[str]:
    return (store.get("outboxd:secrets") or "").splitlines()


class AtTopLevel(Base):
    def __getitem__(self, name: str) -> str:
        try:
            return super().__getitem__(name)
        except KeyError as error:
            text = f"os.environ[{name!r}] {TOO_EARLY}"
            is_own = is_read_by_project()
            if is_own or name not in early_reads:
                early_reads[name] = places.with_place(text), is_own
            error.add_note(text)
            raise

    def __iter__(self) -> Iterator[str]:
        if is_read_by_project():
            early_reads[ALL] = places.with_place(f"os.environ {TOO_EARLY}"), True
        return super().__iter__()

    def __setitem__(self, name: str, value: str) -> None:
        super().__setitem__(name, value)
        assigned[name] = value

    def __delitem__(self, name: str) -> None:
        super().__delitem__(name)
        assigned.pop(name, None)
        defaults.pop(name, None)

    def setdefault(self, name: str, value: str) -> str:
        if os.fsencode(name) not in self._data:
            super().__setitem__(name, value)
            defaults[name] = value
        return self[name]


class InCall(Base):
    @functools.cached_property
    def _data(self) -> dict[bytes, bytes]:
        secrets = {name: placeholders.secret(name) for name in secret_names()}
        settings = {name: placeholders.with_marker(value) for name, value in store.get_all()}
        return {os.fsencode(name): os.fsencode(value) for name, value in (defaults | secrets | settings | assigned).items()}

    def __getitem__(self, name: str) -> str:
        try:
            return super().__getitem__(name)
        except KeyError as error:
            if is_read_by_project():
                error.add_note("os.environ has only the manifest's [settings] and [grants.secrets]: add it there")
            raise

    def __setitem__(self, name: str, value: str) -> None:
        # Unlike the base class, it leaves the environment of a test's process alone.
        self._data[self.encodekey(name)] = self.encodevalue(value)


def begin_top_level() -> None:
    os.environ.update(defaults | assigned)
    os.environ.__class__ = AtTopLevel


def end_top_level() -> None:
    os.environ.__class__ = Base


def connect() -> None:
    """The object stays, because modules have imported it by name."""
    os.environ.__class__ = InCall
    vars(os.environ).pop("_data", None)


def check_early_reads() -> None:
    """Reports a variable that the top level has taken for missing. A library may have been given its value in another way."""
    for name, (text, is_own) in early_reads.items():
        has_any = name == ALL and (store.get_all() or secret_names())
        if has_any or store.get(name) is not None or (is_own and name in secret_names()):
            if is_own:
                raise places.refusal(RuntimeError(text))
            places.warn(text)
