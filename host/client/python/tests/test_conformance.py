"""The conformance suite on every driver: a message exists if and only if the caller's transaction committed."""

import asyncio
from collections.abc import Iterator
from contextlib import AsyncExitStack, closing
from functools import cache
from typing import Any

import pytest
from conformance import SUITE, Json, Run, administrator, column, reason_against
from stages import DRIVERS, TESTED_DRIVERS, Stage


class Stages:
    """Opens each driver once, so that a scenario also notices what an earlier one left on the connection."""

    def __init__(self, stack: AsyncExitStack, runner: asyncio.Runner) -> None:
        self.stack, self.runner = stack, runner
        self.of = cache(self._open)
        self.administrator = cache(self._administrator)

    def _open(self, driver: str) -> Stage:
        return self.runner.run(self.stack.enter_async_context(DRIVERS[driver].open()))

    def _administrator(self, database: str) -> Any:
        connection = self.stack.enter_context(closing(administrator(database)))
        column(connection, SUITE["setup"][database])
        return connection


@pytest.fixture(scope="module")
def stages() -> Iterator[Stages]:
    with asyncio.Runner() as runner:
        stack = AsyncExitStack()
        yield Stages(stack, runner)
        runner.run(stack.aclose())


@pytest.mark.parametrize(
    ("driver", "scenario"),
    [
        pytest.param(name, scenario, id=f"{name}: {scenario['name']}")
        for name, driver in TESTED_DRIVERS.items()
        for scenario in SUITE["scenarios"]
        if reason_against(scenario, driver) is None
    ],
)
def test_scenario(stages: Stages, driver: str, scenario: Json) -> None:
    database = DRIVERS[driver].database
    for head_start in range(8 if "concurrency" in scenario.get("needs", []) else 1):
        run = Run(stages.of(driver), database, stages.administrator(database), head_start, scenario.get("outbox", "outbox"))
        stages.runner.run(run.steps(scenario["steps"]))

        assert run.committed() == (scenario["orders"], scenario["messages"])
