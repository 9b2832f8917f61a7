"""The rows of the compatibility table: what `LANGUAGE/rows.toml` expects, and how a result is shown in the docs."""

import re
import tomllib
from dataclasses import dataclass, field
from pathlib import Path

HERE = Path(__file__).resolve().parent
PAGE = HERE.parent.parent / "docs/reference/libraries.md"
LANGUAGES = {"js": "JavaScript", "python": "Python", "go": "Go"}
TABLE = re.compile(r"(^\| Library \|.*\n\|[-|:]+\n)((?:\|.*\n)*)", re.MULTILINE)


@dataclass(frozen=True)
class Row:
    language: str
    name: str
    library: str
    service: str = "plain"
    """The API that the mock imitates."""
    logs: str = ""
    """Text that the handler logs after a successful request."""
    sends: str = ""
    """Text in the body of a request."""
    refused: str = ""
    """Text in the error with which the handler cancels after a 4xx. Such a handler must also retry after a 503."""
    fails: str = ""
    """Text in the error of a library that can't be built or loaded."""
    quick: bool = False
    """Whether `tests/all languages` runs the row."""
    note: str = ""
    limits: dict[str, str | int] = field(default_factory=dict)

    def __str__(self) -> str:
        return f"{self.language}/{self.name}"


@dataclass(frozen=True)
class Result:
    version: str
    size_bytes: int | None = None
    cpu_seconds: float | None = None


def read_rows() -> list[Row]:
    files = [HERE / language / "rows.toml" for language in LANGUAGES]
    tables = [(file.parent.name, tomllib.loads(file.read_text())) for file in files if file.exists()]
    return [Row(language, name, **keys) for language, rows in tables for name, keys in rows.items()]


def cells(row: Row, result: Result) -> list[str]:
    status = ("Doesn't work" if row.fails else "Works") + (f": {row.note}" if row.note else "")
    size = "" if result.size_bytes is None else f"{result.size_bytes / 1e6:.1f} MB"
    cpu = "" if result.cpu_seconds is None else f"{result.cpu_seconds * 1000:.{1 if result.cpu_seconds < 0.01 else 0}f} ms"
    return [row.library, result.version, LANGUAGES[row.language], status, size, cpu]


def listed(page: str) -> dict[tuple[str, str], list[str]]:
    """Returns the cells of the page's table by library and language."""
    table = TABLE.search(page)
    assert table, f"{PAGE} has no table of libraries"
    lines = [[cell.strip() for cell in line.split("|")[1:-1]] for line in table[2].splitlines()]
    return {(line[0], line[2]): line for line in lines}


def is_listed(page: str, row: Row, result: Result) -> bool:
    """Compares the version and status. Size and CPU time vary between machines."""
    return listed(page).get((row.library, LANGUAGES[row.language]), [])[:4] == cells(row, result)[:4]


def updated(page: str, rows: list[Row], results: dict[str, Result]) -> str:
    """Replaces the lines that have a result, and keeps those of the other rows."""
    old = listed(page)
    lines = [
        cells(row, results[str(row)]) if str(row) in results else old.get((row.library, LANGUAGES[row.language])) for row in rows
    ]
    body = "".join(f"| {' | '.join(line)} |\n" for line in lines if line)
    return TABLE.sub(lambda table: table[1] + body, page)
