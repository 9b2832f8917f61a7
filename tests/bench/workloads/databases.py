"""Starts a database in a temporary folder. Its commits wait for the disk."""

import glob
import os
import re
import shutil
import socket
import sqlite3
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from typing import Protocol

# Servers refuse to run as root.
USER = "nobody" if os.geteuid() == 0 else None
# An inherited DATABASE_URL would point outboxd at a real outbox.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not re.match("DATABASE_URL|OUTBOXD_(?!PEERS|TOOLS)|PG", name)}
PAYLOAD = ('{"key":"', '","n":', ',"note":"' + "x" * 120 + '"}')


class Database(Protocol):
    port: int

    def url(self, port: int) -> str: ...

    def fill(self, count: int, key: str) -> None:
        """Replaces all messages. `key` is an expression of the message's number `i`."""
        ...


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def wait_for(condition: Callable[[], bool], seconds: float) -> bool:
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True


def spawn(stack: ExitStack, command: list[str], folder: Path, user: str | None = None) -> subprocess.Popen[bytes]:
    """Starts a process that is terminated with the stack."""
    process = subprocess.Popen(
        command, cwd=folder, env=ENVIRONMENT, user=user, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
    )
    stack.callback(process.wait)
    stack.callback(process.terminate)
    return process


def output(command: list[str], folder: Path, user: str | None = None, stdin: str = "") -> str:
    done = subprocess.run(command, cwd=folder, env=ENVIRONMENT, user=user, input=stdin, capture_output=True, text=True)
    if done.returncode:
        raise SystemExit(f"{command[0]} failed: {done.stderr.strip()}")
    return done.stdout.strip()


def succeeds(command: list[str]) -> bool:
    return subprocess.run(command, env=ENVIRONMENT, capture_output=True).returncode == 0


def cpu_seconds(pid: int) -> float:
    user, system = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[11:13]
    return (int(user) + int(system)) / 100


def cpu_us(tasks: str) -> dict[str, float]:
    """Returns the CPU time so far of each of these processes or threads, whose IDs are separated by white space."""
    times = {}
    for task in tasks.split():
        with suppress(FileNotFoundError):
            times[task] = int(Path(f"/proc/{task}/schedstat").read_text().split()[0]) / 1000
    return times


class Postgres:
    key_column = "key"

    def __init__(self, stack: ExitStack, folder: Path, *options: str) -> None:
        self.folder = folder
        self.port = free_port()
        self.programs = max(glob.glob("/usr/lib/postgresql/*/bin"))
        output(
            [f"{self.programs}/initdb", "-D", "data", "-U", "postgres", "--auth=trust", "-E", "UTF8", "--locale=C"], folder, USER
        )
        settings = [
            f"--port={self.port}",
            "--unix_socket_directories=",
            "--shared_buffers=1GB",
            "--max_wal_size=4GB",
            "--shared_preload_libraries=pg_stat_statements",
            *options,
        ]
        spawn(stack, [f"{self.programs}/postgres", "-D", "data", *settings], folder, USER)
        wait_for(lambda: succeeds([f"{self.programs}/pg_isready", "-h", "127.0.0.1", "-p", str(self.port)]), 30)
        self.client = [f"{self.programs}/psql", "-XqAt", "-v", "ON_ERROR_STOP=1", self.url(self.port)]
        self.sql("create extension pg_stat_statements")

    def url(self, port: int) -> str:
        return f"postgres://postgres@127.0.0.1:{port}/postgres"

    def sql(self, statements: str) -> str:
        return output(self.client, self.folder, stdin=statements)

    def fill(self, count: int, key: str) -> None:
        self.sql(f"""
            truncate outbox, outbox_keys;
            insert into outbox (topic, key, payload)
            select 'orders', k, concat('{PAYLOAD[0]}', k, '{PAYLOAD[1]}', i, '{PAYLOAD[2]}')::json
            from generate_series(1, {count}) as i, concat('k', {key}) as k;
            vacuum analyze outbox;
            checkpoint""")

    def hold_snapshot(self, stack: ExitStack) -> None:
        """Keeps every row version visible until the stack is closed, as a long report or a dump does."""
        command = [
            f"{self.programs}/psql",
            "-Xq",
            self.url(self.port),
            "-c",
            "begin isolation level repeatable read; select",
            "-f-",
        ]
        stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL))

    def work(self) -> tuple[float, float]:
        """Returns the statements and the bytes of WAL so far."""
        statements, wal = self.sql("select sum(calls), pg_current_wal_lsn() - '0/0' from pg_stat_statements").split("|")
        return float(statements), float(wal)

    def statements(self) -> float:
        return self.work()[0]

    def cpu_us_by_connection(self) -> dict[str, float]:
        return cpu_us(
            self.sql("select pid from pg_stat_activity where backend_type = 'client backend' and pid <> pg_backend_pid()")
        )

    def pgbench(self, port: int, clients: int, script: str, *options: str) -> str:
        command = [f"{self.programs}/pgbench", "-n", "-Mprepared", f"-c{clients}", "-T3", *options, "-f-", self.url(port)]
        return output(command, self.folder, stdin=script)

    def transactions_per_second(self, port: int, clients: int, script: str) -> float:
        return float(self.pgbench(port, clients, script).split("tps = ")[1].split()[0])


class MariaDb:
    key_column = "`key`"

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self.folder = folder
        self.port = free_port()
        common = ["--no-defaults", f"--datadir={folder}/data", f"--tmpdir={folder}"]
        output(["mariadb-install-db", *common, "--auth-root-authentication-method=normal"], folder, USER)
        server = shutil.which("mariadbd") or "/usr/sbin/mariadbd"
        settings = [
            f"--port={self.port}",
            "--bind-address=127.0.0.1",
            f"--socket={folder}/socket",
            "--innodb-buffer-pool-size=1G",
        ]
        spawn(stack, [server, *common, *settings], folder, USER)
        client = ["mariadb", "--no-defaults", f"--socket={folder}/socket", "--user=root", "--skip-column-names"]
        wait_for(lambda: succeeds([*client, "-e", "create database shop"]), 60)
        self.client = [*client, "shop"]

    def sql(self, statements: str) -> str:
        return output(self.client, self.folder, stdin=statements)

    def statements(self) -> float:
        return float(self.sql("show global status like 'Questions'").split()[1])

    def cpu_us_by_connection(self) -> dict[str, float]:
        return cpu_us(self.sql("select tid from information_schema.processlist where id <> connection_id()"))

    def url(self, port: int) -> str:
        return f"mysql://root@127.0.0.1:{port}/shop"

    def fill(self, count: int, key: str) -> None:
        statements = f"""
            truncate outbox;
            truncate outbox_keys;
            insert into outbox (topic, `key`, payload)
            select 'orders', k, concat('{PAYLOAD[0]}', k, '{PAYLOAD[1]}', i, '{PAYLOAD[2]}')
            from (select i, concat('k', floor({key})) as k from (select seq as i from seq_1_to_{count}) as numbers) as messages
            order by i"""
        self.sql(statements)


class Sqlite:
    port = 0

    def __init__(self, _: ExitStack, folder: Path) -> None:
        self.path = folder / "outbox.db"

    def url(self, port: int) -> str:
        return f"sqlite:{self.path}"

    def fill(self, count: int, key: str) -> None:
        # One statement per message, as from an application. The messages of a single one would have the same time and random IDs.
        insert = f"""
            insert into outbox (topic, key, payload)
            select 'orders', k, '{PAYLOAD[0]}' || k || '{PAYLOAD[1]}' || i || '{PAYLOAD[2]}'
            from (select i, 'k' || ({key}) as k from (select ? as i))"""
        with closing(sqlite3.connect(self.path)) as connection, connection:
            connection.executescript("delete from outbox; delete from outbox_keys")
            connection.executemany(insert, ((i,) for i in range(1, count + 1)))
