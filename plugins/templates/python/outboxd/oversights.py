"""Checks a delivery for failures that the handler overlooked."""

from typing import NoReturn

from . import discards, loop, places, traps, unchecked
from .answers import Failure


def check_delivery() -> None:
    for text, created, freed in discards.freed:
        if discards.ignores_result(created) or (freed and discards.ends_statement(freed)):
            fail(text, created)
    # A task keeps its result alive, so the code that started it decides.
    for task, started in loop.starts:
        result = task.result() if task.done() and not task.cancelled() and not task.exception() else None
        if isinstance(result, Failure) and not result.__traceback__ and discards.ignores_result(started):
            fail(result.call_text(), result.site or started)
    if unchecked.responses:
        _, response = next(iter(unchecked.responses.values()))
        places.warn(f"the handler ignored {response}, so the message counts as delivered: check the response's status")


def fail(text: str, site: discards.Site) -> NoReturn:
    traps.trap(f"{text} was discarded: raise it, or return it from the handler, at {site.place()}")
