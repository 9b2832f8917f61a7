"""Runs the scenarios of host/client/conformance, whose README defines the steps."""

import asyncio
import json
import sqlite3
from base64 import b64decode
from collections import defaultdict
from collections.abc import Awaitable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import astuple, dataclass, field
from pathlib import Path
from typing import Any
from uuid import UUID, uuid4

import psycopg
import pymysql
import pytest
from stages import MYSQL_LOGIN, POSTGRES_URL, SQLITE_FILE, TESTED_DRIVERS, ConformanceOrder, Driver, Stage

from outboxd_client import Invalid

Json = dict[str, Any]

SUITE: Json = json.loads((Path(__file__).parents[2] / "conformance/scenarios.json").read_text())


def reason_against(scenario: Json, driver: Driver) -> str | None:
    """Why a scenario cannot be expressed on a driver."""
    lacking = (driver.lacks[feature] for feature in scenario.get("needs", []) if feature in driver.lacks)
    return scenario.get("not_on", {}).get(driver.database) or next(lacking, None)


def left_out() -> dict[tuple[str, str], list[str]]:
    """The drivers that a scenario does not run on, by scenario and reason."""
    drivers: dict[tuple[str, str], list[str]] = defaultdict(list)
    for scenario in SUITE["scenarios"]:
        for name, driver in TESTED_DRIVERS.items():
            if reason := reason_against(scenario, driver):
                drivers[scenario["name"], reason].append(name)
    return drivers


def administrator(database: str) -> Any:
    """A connection in autocommit."""
    if database == "mysql":
        return pymysql.connect(unix_socket=MYSQL_LOGIN["unix_socket"], user="root", database="shop", autocommit=True)
    if database == "postgres":
        return psycopg.connect(POSTGRES_URL, autocommit=True)
    return sqlite3.connect(SQLITE_FILE, isolation_level=None)


def column(connection: Any, sql: str) -> list[Any]:
    """Runs a statement, and returns the first column of its result."""
    with closing(connection.cursor()) as cursor:
        cursor.execute(sql)
        return [row[0] for row in cursor.fetchall()] if cursor.description else []


def number(payload: object) -> int:
    """The number in a stored payload. Some drivers parse JSON, and others do not."""
    _, is_binary, digits = str(payload).strip('"').partition("base64:")
    if not is_binary:
        return int(str(payload))
    zero, full, last = b64decode(digits)
    assert (zero, full) == (0, 255)
    return last


async def refused(call: Awaitable[object]) -> None:
    with pytest.raises(Invalid, match="^no transaction is open: "):
        await call


class Rollback(Exception):
    """The application fails, which rolls its transaction back."""


@dataclass
class Run:
    """One scenario on one driver."""

    stage: Stage
    database: str
    other: Any
    """The administrator's connection."""
    head_start: int
    """The turns of the event loop that the first of a publish and a rollback gets before the second starts."""
    outbox: str = "outbox"
    last_replacement: UUID | None = None
    topic: str = field(default_factory=lambda: f"conformance.{uuid4()}")
    depth: int = 0
    racing: list[asyncio.Task[object]] = field(default_factory=list)

    async def steps(self, steps: list[Json]) -> None:
        for step in steps:
            await getattr(self, f"do_{step['do']}")(**{name: value for name, value in step.items() if name != "do"})

    def committed(self) -> tuple[list[int], list[int]]:
        """The orders and messages that another connection sees."""
        orders = column(self.other, self.filled("select n from conformance_orders where topic = '{topic}'"))
        payloads = column(self.other, self.filled("select payload from {outbox} where topic = '{topic}'"))
        return sorted(orders), sorted(map(number, payloads))

    def filled(self, sql: str) -> str:
        return sql.format(topic=self.topic, outbox=self.outbox)

    def insert(self, *orders: int) -> str:
        return "insert into conformance_orders (topic, n) values " + ", ".join(f"('{self.topic}', {n})" for n in orders)

    async def do_transaction(self, end: str, steps: list[Json], may_fail: bool = False) -> None:
        is_ending = False
        self.depth += 1
        try:
            async with self.stage.begin(nested=self.depth > 1):
                await self.steps(steps)
                is_ending = True
                if end == "rollback":
                    raise Rollback
        except Rollback:
            pass
        except Exception:
            if not (may_fail and is_ending):
                raise
        self.depth -= 1
        await asyncio.gather(*self.racing, return_exceptions=True)

    async def do_write(self, order: int) -> None:
        await self.stage.value(self.insert(order))

    async def do_pending_write(self, order: int) -> None:
        self.stage.connection.add(ConformanceOrder(topic=self.topic, n=order))

    async def do_publish(
        self, message: int, expect: str, dedup_key: str | None = None, on: str | None = None, content_type: str | None = None
    ) -> None:
        # `on` changes nothing: every driver publishes on the same object during and after a transaction.
        payload = message if content_type is None else bytes([0, 255, message])
        try:
            outcome = (await self.stage.publish(self.topic, payload, dedup_key=dedup_key, content_type=content_type)).insertion
        except Exception as error:
            if expect not in ("refused", "any"):
                raise
            if self.depth == 0:
                assert isinstance(error, Invalid) and str(error).startswith("no transaction is open: ")
            outcome = "refused"
        assert expect in (outcome, "any")

    async def do_replace(self, message: int, replace_key: str, expect: str | None = None) -> None:
        replacing = self.stage.call("replace", self.topic, replace_key, message, table=self.outbox)
        if expect == "refused":
            await refused(replacing)
        else:
            self.last_replacement = (await replacing).id

    async def do_cancel(self, expect: str | list[int], key: str | None = None) -> None:
        function, arguments = ("cancel_id", [self.last_replacement]) if key is None else ("cancel", [self.topic, key])
        cancelling = self.stage.call(function, *arguments, table=self.outbox)
        if expect == "refused":
            await refused(cancelling)
        else:
            assert list(astuple(await cancelling)) == expect

    async def do_start_publish(self, message: int, when: str) -> None:
        async def wait_turns() -> None:
            for _ in range(self.head_start):
                await asyncio.sleep(0)

        async def publish() -> object:
            if when == "during_end":
                await wait_turns()
            return await self.stage.publish(self.topic, message)

        self.racing.append(asyncio.create_task(publish()))
        if when == "before_end":
            await asyncio.sleep(0)
            await wait_turns()

    async def do_sql(self, sql: str, fails: bool = False, returns: int | None = None) -> None:
        if fails:
            with pytest.raises(Exception, match="(?i)unique|duplicate"):
                await self.stage.value(self.filled(sql))
        else:
            value = await self.stage.value(self.filled(sql))
            assert returns is None or int(value) == returns

    async def do_other_connection(self, sql: str) -> None:
        column(self.other, self.filled(sql))

    async def do_unchanged(self, query: Json, steps: list[Json]) -> None:
        before = await self.stage.value(query[self.database])
        await self.steps(steps)
        assert await self.stage.value(query[self.database]) == before

    async def do_deadlock(self) -> None:
        column(self.other, "begin")
        column(self.other, self.insert(*range(100, 150)))
        with ThreadPoolExecutor() as threads:
            rival = threads.submit(column, self.other, self.insert(1))
            with pytest.raises(Exception, match="Deadlock found"):
                await self.do_write(100)
            rival.result()
        column(self.other, "rollback")
