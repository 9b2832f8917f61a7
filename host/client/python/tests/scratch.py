"""Empty databases for single tests, and the code blocks of the documentation."""

import os
import re
import sqlite3
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from uuid import uuid4

import psycopg
import sqlalchemy

REPOSITORY = Path(__file__).resolve().parents[4]
OUTBOXD = os.environ["OUTBOXD"]
KINDS = ["postgres", "mysql", "sqlite"]
HEADINGS = {"postgres": "PostgreSQL", "mysql": "MySQL and MariaDB", "sqlite": "SQLite"}


def blocks(page: str, heading: str, language: str) -> list[str]:
    """The code blocks between a heading and the next one, in a page below docs/ and then in its further examples."""
    files = [REPOSITORY / "docs" / page, REPOSITORY / "tests/clients/examples" / Path(page).name]
    found: list[str] = []
    for text in (file.read_text() for file in files if file.exists()):
        for rest in re.split(rf"\n##+ {re.escape(heading)}\n", text)[1:2]:
            found += re.findall(rf"```{language}\n(.*?)```", re.split(r"\n##+ ", rest)[0], re.DOTALL)
    assert found, f"{page} has no {language} under {heading!r}"
    return found


def mariadb(script: str, *arguments: str) -> None:
    """Runs a script as root."""
    command = ["mariadb", "--no-defaults", f"--socket={os.environ['MYSQL_SOCKET']}", "--user=root", *arguments]
    subprocess.run(command, input=script, text=True, check=True, timeout=60)


@dataclass
class Database:
    kind: str
    name: str
    url: str
    """The URL that outboxd takes."""
    engine: sqlalchemy.Engine

    def script(self, sql: str) -> None:
        if self.kind == "mysql":
            mariadb(sql, self.name)
        elif self.kind == "postgres":
            with psycopg.connect(self.url) as postgres:
                postgres.execute(sql.encode())
        else:
            with closing(sqlite3.connect(self.url.removeprefix("sqlite:"))) as sqlite:
                sqlite.executescript(sql)

    def rows(self, sql: str) -> list[tuple[Any, ...]]:
        with self.engine.connect() as connection:
            return [tuple(row) for row in connection.exec_driver_sql(sql)]

    def outboxd(self, *arguments: str) -> str:
        command = [OUTBOXD, *arguments, "--database", self.url]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=120).stdout


@contextmanager
def empty_database(kind: str, directory: Path) -> Iterator[Database]:
    name = f"test_{uuid4().hex}"
    if kind == "postgres":
        with psycopg.connect(os.environ["POSTGRES_URL"], autocommit=True) as postgres:
            postgres.execute(f"create database {name}".encode())
        url = os.environ["POSTGRES_URL"].replace("///postgres", f"///{name}")
        engine_url = url.replace("postgres:", "postgresql+psycopg:", 1)
    elif kind == "mysql":
        mariadb(f"create database {name} character set utf8mb4")
        url = os.environ["MYSQL_URL"].replace("/shop?", f"/{name}?")
        engine_url = url.replace("mysql:", "mysql+pymysql:", 1).replace("socket=", "unix_socket=")
    else:
        url, engine_url = f"sqlite:{directory / name}.db", f"sqlite:///{directory / name}.db"
    engine = sqlalchemy.create_engine(engine_url)
    yield Database(kind, name, url, engine)
    engine.dispose()
