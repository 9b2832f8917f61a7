"""The contract's exports. They call the project's handlers, and turn their results into outcomes or a readable fault."""

import os
import random
import sys
from typing import Any

from componentize_py_types import Err, Ok, Result
from wit_world import exports
from wit_world.imports import messages

from outboxd import calls, environment, loop, oversights, placeholders, sender, traps, unchecked
from outboxd.answers import Failure, failure_of
from outboxd.batches import outcomes_of
from outboxd.messages import message_of

from . import conditions, exchange, long_loops, process, project

# A full build sets it.
handlers: project.Handlers | None = None
is_new = True


@exports.handler.guest
class Handler(exports.Handler):
    def handle(self, m: messages.Message) -> None:
        handle, handle_batch = begin_call(m.id)
        failure = call_one(handle, m) if handle else call_batch(handle_batch, [m])[0]
        sys.stdout.flush()
        if failure:
            # The interpreter takes no subclass.
            raise Err(failure.value)


@exports.batch_handler.guest
class BatchHandler(exports.BatchHandler):
    def accepts_batches(self) -> bool:
        """The host also calls this when it loads a plugin that has `false` among its settings."""
        found = begin_call("")
        conditions.check()
        return found.handle_batch is not None

    def handle_batch(self, messages: list[messages.Message]) -> list[Result[None, messages.Failure]]:
        failures = call_batch(begin_call("").handle_batch, messages)
        sys.stdout.flush()
        return [Err(failure.value) if failure else Ok(None) for failure in failures]


def begin_call(message_id: str) -> project.Handlers:
    global handlers, is_new
    # The interpreter is a snapshot from the build: without a new seed each message would see the same numbers.
    # Without an argument, it would ask the host for 2,496 bytes.
    random.seed(int.from_bytes(os.urandom(32)))
    sender.message_id = message_id
    try:
        if is_new:
            is_new = False
            process.begin_instance()
            handlers = handlers or project.load_appended()
            environment.connect()
            environment.check_early_reads()
    except BaseException as error:
        traps.trap_for(error)
    placeholders.begin_call()
    exchange.foreign_redirects.clear()
    if long_loops.counts:
        long_loops.restart()
    assert handlers
    return handlers


def call_one(handle: project.Handle, m: messages.Message) -> Failure | None:
    try:
        returned: Any = calls.run(handle, message_of(m))
        for error in loop.errors:
            # A request that nothing awaited may have been optional.
            if (failure := failure_of(error)) is None or failure.url is None:
                raise error
            unchecked.call.unawaited.append(unchecked.with_host("a failed request", "to", failure.url))
    except BaseException as error:
        return failure_of(error) or traps.trap_for(error)
    if returned is not None:
        return failure_of(returned) or traps.refuse(traps.returned_text(returned))
    oversights.check_delivery()
    return None


def call_batch(handle_batch: project.HandleBatch | None, batch: list[messages.Message]) -> list[Failure | None]:
    if not handle_batch:
        traps.trap("app.py has no function `handle_batch`")
    try:
        # A tuple, since outcomes are matched by position: a handler that sorted a list in place would fail the wrong messages.
        result = calls.run(handle_batch, tuple(message_of(m) for m in batch))
        # An error that nothing awaited may belong to any of the messages.
        result = loop.errors[0] if loop.errors else result
    except BaseException as error:
        result = error
    outcomes = outcomes_of(result, len(batch))
    if None in outcomes:
        oversights.check_delivery(has_failures=any(outcomes))
    return outcomes
