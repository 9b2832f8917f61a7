"""Checks a success for failures that the handler has overlooked.

A discarded `retry` or `cancel` fails the call. The others are only reported, since the host knows which writes were accepted.
"""

from wit_world.imports import logging

from . import discards, loop, traps, unchecked
from .answers import Failure

REPORTS_MAX = 100
DISCARDED = "{} was discarded: raise it, or return it from the handler, at {}"


def check_delivery(*, has_failures: bool = False) -> None:
    for text, created, freed in discards.freed:
        if discards.ignores_result(created) or (freed and discards.ends_statement(freed)):
            traps.refuse(DISCARDED.format(text, created.place()))
    # A task keeps its result alive, so the code that started it decides.
    for task, started in loop.starts:
        result = task.result() if task.done() and not task.cancelled() and not task.exception() else None
        if isinstance(result, Failure) and not result.__traceback__ and discards.ignores_result(started):
            traps.refuse(DISCARDED.format(result.call_text(), (result.site or started).place()))

    call = unchecked.call
    # The host would take a read's report for that of a write with the same status.
    if call.has_write_error:
        call.unread.pop(id(call.last_read), None)
    reports = [f"the handler ignored {result}: check the response's status" for _, result in call.unread.values()]
    reports += [f"the handler ignored {request}: await it, or catch its error" for request in call.unawaited]
    # A follow-up, or a failure of another message in the batch, shows that the handler has dealt with its retry.
    if call.pending_retry and not call.has_published and not has_failures:
        advice = "raise it, or don't create it if that work is optional"
        reports.append(f"the handler swallowed its own retry(…) from {call.pending_retry.place()}: {advice}")
    for report in reports[:REPORTS_MAX]:
        logging.log(logging.Level.ERROR, "outboxd:warning", report)
