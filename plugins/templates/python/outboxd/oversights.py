"""Checks a delivery for failures that the handler overlooked."""

from typing import NoReturn

from wit_world.imports import logging

from . import answers, discards, loop, traps, unchecked
from .answers import Failure


def check_delivery(*, has_failures: bool = False) -> None:
    """If some messages of a batch have failures, the handler has passed one on."""
    for text, created, freed in discards.freed:
        if discards.ignores_result(created) or (freed and discards.ends_statement(freed)):
            fail(text, created)
    # A task keeps its result alive, so the code that started it decides.
    for task, started in loop.starts:
        result = task.result() if task.done() and not task.cancelled() and not task.exception() else None
        if isinstance(result, Failure) and not result.__traceback__ and discards.ignores_result(started):
            fail(result.call_text(), result.site or started)
    if oversight := ignored_response() or (not has_failures and caught_failure()):
        logging.log(logging.Level.ERROR, "outboxd:warning", oversight)


def ignored_response() -> str | None:
    """A read counts only in a call without writes, where it must be the delivery, as with a gateway that takes GET."""
    for _, result, method in unchecked.responses.values():
        if method not in unchecked.READS or not unchecked.has_written:
            return f"the handler ignored {result}: check the response's status"
    return None


def caught_failure() -> str | None:
    """A `cancel` counts too, or a message that was given up would be delivered."""
    if unchecked.failures == unchecked.failures_handled:
        return None
    kept = [(each.number, each.kind(), each.site) for each in answers.alive if each.site and each.__traceback__]
    for number, kind, site in sorted(discards.caught + kept, key=lambda each: each[0]):
        if number > unchecked.failures_handled:
            advice = "raise it again, or don't raise it if that work is optional"
            return f"the handler caught its own {kind}(…) from {site.place()}: {advice}"
    return None


def fail(text: str, site: discards.Site) -> NoReturn:
    traps.trap(f"{text} was discarded: raise it, or return it from the handler, at {site.place()}")
