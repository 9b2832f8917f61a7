"""Helps to write `handle_batch`, and turns what it returned or raised into one outcome for each message."""

import asyncio
import inspect
from collections.abc import Callable, Sequence
from typing import Any, cast

from wit_world.imports.messages import Failure_Cancel

from . import traps
from .answers import Failure, failure_of, retried, retry
from .messages import Message
from .traps import raised_text

ADVICE = "return nothing, or a list with None, retry(…) or cancel(…) for each message"
SKIPPED = "not sent, because an earlier message of its key has failed"


def in_order(deliver: Callable[[Message], Any]) -> Callable[[Sequence[Message]], Any]:
    """Makes a `handle_batch` that calls `deliver` for each message, and stops a key at its first failure.

    `batch.runs` requires that. If `deliver` is `async`, different keys go concurrently.
    """

    def handle_batch(messages: Sequence[Message]) -> list[object]:
        results: list[object] = [retried(SKIPPED, None)] * len(messages)
        for run in runs_of(messages):
            for index in run:
                try:
                    results[index] = deliver(messages[index])
                except Exception as error:
                    results[index] = error
                if results[index] is not None:
                    break
        return results

    async def handle_batch_concurrently(messages: Sequence[Message]) -> list[object]:
        results: list[object] = [retried(SKIPPED, None)] * len(messages)

        async def deliver_run(run: list[int]) -> None:
            for index in run:
                [results[index]] = await asyncio.gather(deliver(messages[index]), return_exceptions=True)
                if results[index] is not None:
                    break

        await asyncio.gather(*map(deliver_run, runs_of(messages)))
        return results

    return handle_batch_concurrently if inspect.iscoroutinefunction(deliver) else handle_batch


def runs_of(messages: Sequence[Message]) -> list[list[int]]:
    """Groups the indexes by topic and key. A message without a key is alone."""
    runs: dict[object, list[int]] = {}
    for index, message in enumerate(messages):
        runs.setdefault(index if message.key is None else (message.topic, message.key), []).append(index)
    return list(runs.values())


def outcomes_of(result: object, count: int) -> list[Failure | None]:
    """Returns an empty list if the host should split the batch. A mistake ends the call, which splits it too."""
    if isinstance(result, list | tuple):
        entries = cast(Sequence[object], result)
        if len(entries) != count:
            traps.trap(f"handle_batch returned {len(entries)} outcomes for a batch of {count}: {ADVICE}")
        if any(entry is None for entry in entries):
            # Ending the call for one message's exception would send the delivered ones again.
            entries = [retry_if_unexpected(entry) for entry in entries]
        return [outcome_of(entry, "a list that contains ") for entry in entries]
    outcome = outcome_of(result, "")
    # A cancel may be meant for one message, as that of `json_of` is, and must not dead-letter the others.
    if outcome and isinstance(outcome.value, Failure_Cancel) and count > 1:
        return []
    return [outcome] * count


def retry_if_unexpected(entry: object) -> object:
    return (failure_of(entry) or retry(raised_text(entry))) if isinstance(entry, BaseException) else entry


def outcome_of(value: object, where: str) -> Failure | None:
    if value is None:
        return None
    if isinstance(value, BaseException):
        return failure_of(value) or traps.trap(raised_text(value))
    traps.trap(f"handle_batch returned {where}{value!r:.200}: {ADVICE}")
