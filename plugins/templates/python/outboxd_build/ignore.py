"""Decides which files go into the plugin, with patterns like those of .gitignore."""

import os
import re
from collections.abc import Iterable, Iterator
from pathlib import Path


class Rules:
    """The last pattern that matches a path decides. `!` includes, a trailing `/` matches folders, and any other `/` anchors."""

    def __init__(self, lines: Iterable[str]) -> None:
        patterns = [line.strip() for line in lines if line.strip() and not line.lstrip().startswith("#")]
        self.rules = [(pattern.startswith("!"), translate(pattern.removeprefix("!"))) for pattern in reversed(patterns)]

    def keeps(self, path: str) -> bool:
        """`path` is relative, and ends with `/` for a folder."""
        return next((is_kept for is_kept, pattern in self.rules if pattern.search(path)), True)

    def names(self, path: str) -> bool:
        """Returns whether a pattern with `!` includes the file, or one of its folders."""
        return any(is_kept and pattern.search(part) for is_kept, pattern in self.rules for part in with_folders(path))

    def walk(self, root: Path, folder: str = "") -> Iterator[tuple[str, os.stat_result]]:
        """Yields the relative path and the status of each file that is kept."""
        for entry in sorted(os.scandir(root / folder), key=lambda entry: entry.name):
            path = folder + entry.name
            if entry.is_dir():
                if self.keeps(path + "/") and not Path(entry.path, "pyvenv.cfg").exists():
                    yield from self.walk(root, path + "/")
            elif entry.is_file() and self.keeps(path):
                yield path, entry.stat()


def with_folders(path: str) -> list[str]:
    return [path[: slash.end()] for slash in re.finditer("/", path)] + [path]


def is_ignored_by_git(file: Path) -> bool:
    """Applies the .gitignore files from the file's folder up to the repository's root, or else up to the current folder."""
    file = file.absolute()
    top = next((folder for folder in file.parents if (folder / ".git").exists()), Path.cwd())
    for folder in file.parents:
        if folder.is_relative_to(top) and (folder / ".gitignore").is_file():
            rules = Rules((folder / ".gitignore").read_text(encoding="utf-8-sig", errors="replace").splitlines())
            path = file.relative_to(folder).as_posix()
            if not all(map(rules.keeps, with_folders(path))):
                return True
            if rules.names(path):
                return False
    return False


def translate(pattern: str) -> re.Pattern[str]:
    wildcards = {"**/": "(.*/)?", "**": ".*", "*": "[^/]*", "?": "[^/]"}
    parts = re.split(r"(\*\*/|\*\*|\*|\?)", pattern.strip("/"))
    start = "^" if "/" in pattern.rstrip("/") else "(^|/)"
    # The last `*` must not match the empty name after a folder's slash.
    end = "(?<!/)/$" if pattern.endswith("/") else "(?<!/)/?$"
    return re.compile(start + "".join(wildcards.get(part, re.escape(part)) for part in parts) + end)
