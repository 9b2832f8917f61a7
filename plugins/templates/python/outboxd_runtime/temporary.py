"""The files in /tmp, which live in the instance's memory."""

import errno
import io
import os
from typing import Any, NoReturn

from . import archive

FOLDER = "/tmp"

contents: dict[str, bytearray] = {}


def holds(path: str) -> bool:
    return path.startswith(f"{FOLDER}/")


def error(number: int, path: Any) -> OSError:
    return OSError(number, os.strerror(number), os.fspath(path))


class File(io.RawIOBase):
    """An open file. All of them share its bytes, and keep them if it is deleted."""

    def __init__(self, path: str, mode: str) -> None:
        if "x" in mode and path in contents:
            raise error(errno.EEXIST, path)
        if path not in contents and ("r" in mode or os.path.dirname(path) not in archive.folders):
            raise error(errno.ENOENT, path)
        self.name, self.mode, self.position = path, mode, 0
        self.data = contents.setdefault(path, bytearray())
        if "w" in mode:
            self.data.clear()
        archive.add(path, len(self.data))
        self.seek(0, os.SEEK_END if "a" in mode else os.SEEK_SET)

    def readable(self) -> bool:
        return "r" in self.mode or "+" in self.mode

    def writable(self) -> bool:
        return "r" not in self.mode or "+" in self.mode

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self.position = max(offset + (0, self.position, len(self.data))[whence], 0)
        return self.position

    def readinto(self, buffer: Any) -> int:
        part = self.data[self.position : self.position + len(buffer)]
        buffer[: len(part)] = part
        self.position += len(part)
        return len(part)

    def write(self, buffer: Any) -> int:
        part, start = bytes(buffer), len(self.data) if "a" in self.mode else self.position
        self.position = start + len(part)
        self.truncate(max(self.position, len(self.data)))
        self.data[start : self.position] = part
        return len(part)

    def truncate(self, size: int | None = None) -> int:
        size = self.position if size is None else size
        self.data[size:] = bytes(max(size - len(self.data), 0))
        if contents.get(self.name) is self.data:
            archive.sizes[self.name] = size
        return size


def open_file(path: str, mode: str, encoding: str | None, errors: str | None, newline: str | None) -> Any:
    raw = File(path, mode.replace("t", "").replace("b", "") + "b")
    buffered = (io.BufferedRandom if "+" in mode else io.BufferedReader if "r" in mode else io.BufferedWriter)(raw)
    if "b" in mode:
        return buffered
    text: Any = io.TextIOWrapper(buffered, encoding or "utf-8", errors, newline)
    text.mode = mode
    return text


def mkdir(path: str) -> None:
    if path in archive.folders or path in contents:
        raise error(errno.EEXIST, path)
    parent, name = os.path.split(path)
    if parent not in archive.folders:
        raise error(errno.ENOENT, path)
    archive.folders[parent].add(name)
    archive.folders[path] = set()


def unlink(path: str) -> None:
    if contents.pop(path, None) is None:
        raise error(errno.EISDIR if path in archive.folders else errno.ENOENT, path)
    del archive.sizes[path]
    archive.folders[os.path.dirname(path)].remove(os.path.basename(path))


def rmdir(path: str) -> None:
    if archive.folders.get(path, True):
        raise error(errno.ENOTEMPTY if path in archive.folders else errno.ENOENT, path)
    del archive.folders[path]
    archive.folders[os.path.dirname(path)].remove(os.path.basename(path))


def patch_tempfile(tempfile: Any) -> None:
    """Its own functions open file descriptors."""

    def named(
        mode: str = "w+b",
        buffering: int = -1,
        encoding: str | None = None,
        newline: str | None = None,
        suffix: str | None = None,
        prefix: str | None = None,
        dir: str | None = None,
        delete: bool = True,
        *,
        errors: str | None = None,
        delete_on_close: bool = True,
    ) -> Any:
        path = tempfile.mktemp(suffix or "", prefix or "tmp", dir)
        open(path, "xb").close()
        file = open(path, mode, buffering, encoding, errors, newline)
        return tempfile._TemporaryFileWrapper(file, path, delete, delete_on_close)

    def unnamed(*arguments: Any, **options: Any) -> Any:
        wrapper = named(*arguments, **options, delete=False)
        unlink(wrapper.name)
        # The wrapper would close the file when it is dropped.
        wrapper._closer.close_called = True
        return wrapper.file

    def mkstemp(*_: object, **__: object) -> NoReturn:
        raise OSError(errno.ENOSYS, "a plugin has no file descriptors; use tempfile.NamedTemporaryFile")

    tempfile.tempdir = FOLDER
    tempfile.NamedTemporaryFile, tempfile.TemporaryFile, tempfile.mkstemp = named, unnamed, mkstemp
