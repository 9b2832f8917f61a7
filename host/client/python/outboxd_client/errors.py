"""The errors of this package. Errors of the database are raised as its driver raises them."""

import json


class PublishError(Exception):
    """The message was not published."""


class Invalid(PublishError):
    """The message, the table's name or the connection cannot be used. The text says why, and what to do."""


class DedupKeyUnsettled(PublishError):
    """Each time, the row that held the dedup key was deleted before it could be looked up. Try the transaction again."""


def quoted(text: str) -> str:
    """Any text on one line, as JSON writes it."""
    return json.dumps(text, ensure_ascii=not text.isprintable())


def id_taken(id: str) -> Invalid:
    return Invalid(
        f"the id {id} is taken by another message; give each an id of its own, and a dedup key to what may be published twice"
    )
