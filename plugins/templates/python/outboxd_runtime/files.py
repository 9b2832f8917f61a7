"""Makes `open`, `os.stat` and their relatives see the archive and /tmp. A relay has no other paths."""

import builtins
import errno
import io
import os
import posix
import stat
from collections.abc import Callable, Iterator
from typing import Any, Self

from . import archive, temporary
from .plan import PROJECT
from .temporary import error

system_open = io.open
system_stat = os.stat
system_listdir = os.listdir
system_scandir = os.scandir
system_access = os.access


def resolve(path: Any) -> str:
    """Returns the absolute path, or an empty string for a file descriptor. The working directory is the project."""
    return "" if isinstance(path, int) else os.path.normpath(os.path.join(PROJECT, os.fsdecode("." if path is None else path)))


class File(io.BytesIO):
    mode: Any = "rb"
    name: Any = None

    def writable(self) -> bool:
        return False

    def write(self, data: Any) -> int:
        raise io.UnsupportedOperation("not writable")


def open_file(
    file: Any,
    mode: str = "r",
    buffering: int = -1,
    encoding: str | None = None,
    errors: str | None = None,
    newline: str | None = None,
    *more: Any,
    **named: Any,
) -> Any:
    path = resolve(file)
    if path in archive.folders:
        raise error(errno.EISDIR, file)
    if temporary.holds(path):
        return temporary.open_file(path, mode, encoding, errors, newline)
    if path and not set(mode).isdisjoint("wax+"):
        raise OSError(errno.EROFS, "a plugin can write files only in /tmp", os.fspath(file))
    data = archive.read(path)
    if data is None:
        return system_open(path if path in archive.sizes else file, mode, buffering, encoding, errors, newline, *more, **named)
    binary = File(data)
    binary.name = os.fspath(file)
    if "b" in mode:
        return binary
    text: Any = io.TextIOWrapper(binary, encoding or "utf-8", errors, newline)
    text.mode = mode
    return text


def stat_with(fallback: Callable[..., os.stat_result]) -> Callable[..., os.stat_result]:
    def stat_of(path: Any, **options: Any) -> os.stat_result:
        resolved = resolve(path)
        if resolved in archive.sizes:
            mode, size = stat.S_IFREG | 0o444, archive.sizes[resolved]
        elif resolved in archive.folders:
            mode, size = stat.S_IFDIR | 0o555, 0
        else:
            return fallback(path, **options)
        # `os.path.samefile` compares inodes, and zip files cannot hold a date before 1980.
        seconds = 946_684_800
        times = (seconds,) * 3 + (float(seconds),) * 3 + (seconds * 10**9,) * 3
        return os.stat_result((mode, hash(resolved), 0, 1, 0, 0, size, *times))

    return stat_of


def listdir(path: Any = None) -> list[Any]:
    resolved = resolve(path)
    if resolved in archive.sizes:
        raise error(errno.ENOTDIR, path)
    if resolved not in archive.folders:
        return system_listdir(path)
    names = sorted(archive.folders[resolved])
    return [os.fsencode(name) for name in names] if isinstance(path, bytes) else names


class Entry:
    """An `os.DirEntry`, which Python code cannot create."""

    def __init__(self, folder: Any, name: Any) -> None:
        self.name = name
        self.path = os.path.join(folder, name)

    def __fspath__(self) -> Any:
        return self.path

    def is_dir(self, *, follow_symlinks: bool = True) -> bool:
        return resolve(self.path) in archive.folders

    def is_file(self, *, follow_symlinks: bool = True) -> bool:
        return not self.is_dir()

    def is_symlink(self) -> bool:
        return False

    is_junction = is_symlink

    def stat(self, *, follow_symlinks: bool = True) -> os.stat_result:
        return os.stat(self.path)

    def inode(self) -> int:
        return self.stat().st_ino


class Entries(Iterator[Entry]):
    def __init__(self, folder: Any) -> None:
        self.entries = iter([Entry(folder, name) for name in listdir(folder)])

    def __next__(self) -> Entry:
        return next(self.entries)

    def __enter__(self) -> Self:
        return self

    def close(self, *_: object) -> None:
        self.entries = iter([])

    __exit__ = close


def scandir(path: Any = None) -> Any:
    return Entries("." if path is None else os.fspath(path)) if is_archived(path) else system_scandir(path)


def access(path: Any, mode: int, **options: Any) -> bool:
    if not is_archived(path):
        return system_access(path, mode, **options)
    return not mode & os.W_OK or temporary.holds(resolve(path) + "/")


def in_tmp(change: Callable[[str], None], fallback: Callable[..., None]) -> Callable[..., None]:
    def change_or_fall_back(path: Any, *more: Any, **options: Any) -> None:
        return change(resolve(path)) if temporary.holds(resolve(path)) else fallback(path, *more, **options)

    return change_or_fall_back


def is_archived(path: Any) -> bool:
    resolved = resolve(path)
    return resolved in archive.sizes or resolved in archive.folders


def install() -> None:
    """Call this before anything else is imported, since modules keep references to these functions."""
    builtins.open = io.open = open_file
    io.open_code = lambda path: open_file(path, "rb")
    replacements = {
        "stat": stat_with(system_stat),
        "lstat": stat_with(os.lstat),
        "listdir": listdir,
        "scandir": scandir,
        "access": access,
        "getcwd": lambda: PROJECT,
        "mkdir": in_tmp(temporary.mkdir, os.mkdir),
        "rmdir": in_tmp(temporary.rmdir, os.rmdir),
        "remove": in_tmp(temporary.unlink, os.remove),
        "unlink": in_tmp(temporary.unlink, os.unlink),
    }
    archive.folders[temporary.FOLDER] = set()
    # The import system uses `posix`.
    for module in os, posix:
        vars(module).update(replacements)
