"""Turns what `handle_batch` returned or raised into one outcome for each message."""

from collections.abc import Sequence
from typing import cast

from wit_world.imports.messages import Failure_Cancel

from . import traps
from .answers import Failure, failure_of, retry
from .traps import raised_text

ADVICE = "return nothing, or a list with None, retry(…) or cancel(…) for each message"


def outcomes_of(result: object, count: int) -> list[Failure | None]:
    """Returns an empty list if the host should split the batch. A mistake ends the call, which splits it too."""
    if isinstance(result, list | tuple):
        entries = cast(Sequence[object], result)
        if len(entries) != count:
            traps.refuse(f"handle_batch returned {len(entries)} outcomes for a batch of {count}: {ADVICE}")
        if any(entry is None for entry in entries):
            # Ending the call for one message's exception would send the delivered ones again.
            entries = [failure_of(it) or retry(raised_text(it)) if isinstance(it, BaseException) else it for it in entries]
        return [outcome_of(entry, "a list that contains ") for entry in entries]
    outcome = outcome_of(result, "")
    # A cancel may be meant for one message, as that of `json_of` is, and must not dead-letter the others.
    if outcome and isinstance(outcome.value, Failure_Cancel) and count > 1:
        return []
    return [outcome] * count


def outcome_of(value: object, where: str) -> Failure | None:
    if value is None:
        return None
    if isinstance(value, BaseException):
        return failure_of(value) or traps.trap_for(value)
    traps.refuse(f"handle_batch returned {where}{value!r:.200}: {ADVICE}")
