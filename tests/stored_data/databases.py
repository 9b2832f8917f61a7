"""Runs throwaway servers, calls each database's documented routines, and dumps an outbox as plain SQL."""

import json
import os
import re
import shutil
import sqlite3
import subprocess
import tempfile
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

# The servers refuse to run as root.
SERVER_USER = 65534 if os.getuid() == 0 else None
PATIENCE_S = 180

type Command = Sequence[str | Path]
type Value = str | bytes | int | None


@dataclass
class Message:
    topic: str
    payload: str
    key: str | None = None
    headers: dict[str, str] | None = None
    dedup_key: str | None = None
    delay_ms: int | None = None
    expires_ms: int | None = None

    @property
    def headers_json(self) -> str:
        return json.dumps(self.headers or {}, ensure_ascii=False)


def wait_for(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + PATIENCE_S
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited in vain for {what}")
        time.sleep(0.3)


def output(command: Command, stdin: str = "") -> str:
    return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, encoding="utf-8", check=True).stdout


def literal(value: Value) -> str:
    """Writes a value for PostgreSQL, for SQLite, or for MariaDB with NO_BACKSLASH_ESCAPES."""
    match value:
        case None:
            return "null"
        case str():
            return "'" + value.replace("'", "''") + "'"
        case bytes():
            return f"x'{value.hex()}'"
        case int():
            return str(value)


def literals(*values: Value) -> str:
    return ", ".join(map(literal, values))


@contextmanager
def server(commands: Callable[[Path], tuple[Command, Command, Command]]) -> Generator[Path]:
    """Runs the commands that initialize, serve and probe a new folder, and yields that folder."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        if SERVER_USER:
            shutil.chown(folder, SERVER_USER)
        initialize, serve, probe = commands(folder)
        subprocess.run(initialize, user=SERVER_USER, cwd=folder, stdout=subprocess.DEVNULL, check=True)
        with subprocess.Popen(serve, user=SERVER_USER, cwd=folder, stderr=subprocess.DEVNULL) as process:
            try:
                wait_for(str(serve[0]), lambda: subprocess.run(probe, capture_output=True).returncode == 0)
                yield folder
            finally:
                process.terminate()


@contextmanager
def postgres_server() -> Generator[Path]:
    # A dump of the oldest version can be restored on all later ones.
    programs = min(Path("/usr/lib/postgresql").glob("*/bin"))
    with server(
        lambda folder: (
            [programs / "initdb", "-D", "data", "-U", "postgres", "-A", "trust", "-N", "-E", "UTF8", "--locale=C"],
            [programs / "postgres", "-D", "data", "-k", folder, "-c", "listen_addresses=", "-c", "timezone=UTC"],
            [programs / "pg_isready", "-h", folder],
        )
    ) as folder:
        yield folder


@contextmanager
def mariadb_server() -> Generator[Path]:
    def commands(folder: Path) -> tuple[Command, Command, Command]:
        options = ["--no-defaults", f"--datadir={folder}/data", f"--tmpdir={folder}"]
        socket = f"--socket={folder}/socket"
        return (
            ["mariadb-install-db", *options, "--auth-root-authentication-method=normal", "--skip-test-db"],
            ["/usr/sbin/mariadbd", *options, socket, "--skip-networking"],
            ["mariadb-admin", "--no-defaults", socket, "--user=root", "ping"],
        )

    with server(commands) as folder:
        yield folder


class Postgres:
    name = "postgres"
    first_schema = 4
    messages = "outbox"

    def __init__(self, folder: Path, database: str) -> None:
        self.url = f"postgres:///{database}?host={folder}&user=postgres"
        output(["createdb", "-h", folder, "-U", "postgres", database])

    def run(self, sql: str) -> str:
        """Runs statements in one transaction, and returns what they select."""
        return output(["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", self.url], f"begin; {sql}; commit;").strip()

    def publish(self, message: Message) -> str:
        values = literals(message.topic, message.payload, message.key, message.headers_json, message.dedup_key)
        return f"select outbox_publish({values}, {self.interval(message.delay_ms)}, {self.interval(message.expires_ms)})"

    def publish_binary(self, topic: str, payload: bytes, content_type: str) -> str:
        return f"select outbox_publish_binary({literals(topic, '\\x' + payload.hex(), content_type)})"

    def cancel(self, topic: str, key: str) -> str:
        return f"select outbox_cancel({literals(topic, key)})"

    def replace(self, topic: str, replace_key: str, payload: str) -> str:
        return f"select outbox_replace({literals(topic, replace_key, payload)})"

    def interval(self, ms: int | None) -> str:
        return "null" if ms is None else f"interval '{ms / 1000} seconds'"

    def dump(self) -> str:
        text = output(["pg_dump", "--no-owner", "--column-inserts", self.url])
        text = re.sub(r"(?m)^\\(un)?restrict .*\n", "", text)
        text = re.sub(r"(?m)^--\n-- (Name:|Data for Name:|PostgreSQL database dump).*\n--\n|^-- Dumped .*\n", "", text)
        return re.sub(r";\n\n\n+", ";\n\n", text)


class MariaDb:
    name = "mysql"
    first_schema = 5
    messages = "outbox_readable"

    def __init__(self, folder: Path, database: str) -> None:
        self.url = f"mysql://root@localhost/{database}?socket={folder}/socket"
        self.options = ["--no-defaults", f"--socket={folder}/socket", "--user=root", "--default-character-set=utf8mb4"]
        output(["mariadb", *self.options], f"create database {database}")
        self.options.append(database)

    def run(self, sql: str) -> str:
        mode = "set sql_mode = concat(@@sql_mode, ',NO_BACKSLASH_ESCAPES')"
        return output(["mariadb", *self.options, "--skip-column-names"], f"{mode};\nbegin; {sql}; commit;").strip()

    def publish(self, message: Message) -> str:
        values = literals(message.topic, message.payload, message.key, message.headers_json, message.dedup_key)
        return f"call outbox_publish_with({values}, {literals(message.delay_ms, message.expires_ms)})"

    def publish_binary(self, topic: str, payload: bytes, content_type: str) -> str:
        return f"call outbox_publish_binary({literals(topic, payload, content_type)}, null, null, null, null, null)"

    def cancel(self, topic: str, key: str) -> str:
        return f"call outbox_cancel({literals(topic, key)})"

    def replace(self, topic: str, replace_key: str, payload: str) -> str:
        return f"call outbox_replace({literals(topic, replace_key, payload)}, null, null, null, null, null)"

    def dump(self) -> str:
        options = ["--compact", "--routines", "--hex-blob", "--complete-insert", "--skip-extended-insert"]
        text = output(["mariadb-dump", *self.options, *options])
        # Only the command-line client needs a delimiter, and the dump belongs to whoever restores it.
        text = re.sub(r"(?m)^DELIMITER .*\n|^/\*M?!999999.*\n| ?DEFINER=`[^`]*`@`[^`]*`", "", text)
        text = re.sub(r"(?m) ?;;$", ";", text)
        # Topics and keys are binary columns, but easier to read as strings.
        text = re.sub(r"(?<=[(,])0x([0-9A-F]+)(?=[,)])", self.readable, text)
        # The rows include their generated columns, which strict mode refuses.
        return f"SET NAMES utf8mb4, sql_mode = 'NO_AUTO_VALUE_ON_ZERO';\n{text}"

    def readable(self, hexadecimal: re.Match[str]) -> str:
        value = bytes.fromhex(hexadecimal[1])
        return f"'{value.decode()}'" if re.fullmatch(rb"[ -&(-\[\]-~]+", value) else hexadecimal[0]


class Sqlite:
    name = "sqlite"
    first_schema = 4
    messages = "outbox"

    def __init__(self, file: Path) -> None:
        self.url = f"sqlite:{file}"
        self.file = file

    def run(self, sql: str) -> str:
        with closing(sqlite3.connect(self.file, timeout=PATIENCE_S, autocommit=True)) as connection:
            if sql.startswith("select"):
                return "\n".join(str(value) for (value,) in connection.execute(sql))
            connection.executescript(f"begin immediate; {sql}; commit;")
            return ""

    def publish(self, message: Message) -> str:
        now_ms = time.time_ns() // 1_000_000
        values = literals(message.topic, message.payload, message.key, message.headers_json, message.dedup_key)
        times = literals(now_ms + (message.delay_ms or 0), message.expires_ms and now_ms + message.expires_ms)
        return (
            f"insert into outbox (topic, payload, key, headers, dedup_key, available_at, expires_at) values ({values}, {times})"
        )

    def publish_binary(self, topic: str, payload: bytes, content_type: str) -> str:
        return (
            f"insert into outbox_publish_binary (topic, payload, content_type) values ({literals(topic, payload, content_type)})"
        )

    def cancel(self, topic: str, key: str) -> str:
        return f"insert into outbox_cancel (topic, key) values ({literals(topic, key)})"

    def replace(self, topic: str, replace_key: str, payload: str) -> str:
        return f"insert into outbox_replace (topic, replace_key, payload) values ({literals(topic, replace_key, payload)})"

    def dump(self) -> str:
        """Keeps each rowid, which is a message's place in its key's order, and creates the triggers after the rows."""
        with closing(sqlite3.connect(self.file)) as connection:
            statements = ["pragma journal_mode = wal", "begin"]
            objects = "select type, name, sql from sqlite_schema where sql is not null and name not like 'sqlite_%'"
            for kind, name, sql in connection.execute(f"{objects} order by type <> 'table', rowid").fetchall():
                statements.append(sql)
                if kind == "table":
                    columns = [column for (column,) in connection.execute("select name from pragma_table_info(?)", [name])]
                    names = ", ".join(columns if sql.lower().endswith("without rowid") else ["rowid", *columns])
                    rows = connection.execute(f"select {names} from {name}")
                    statements += [f"insert into {name} ({names}) values ({literals(*row)})" for row in rows]
            return ";\n".join([*statements, "commit;"])


type Database = Postgres | MariaDb | Sqlite
