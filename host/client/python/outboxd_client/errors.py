"""The errors of this package. Errors of the database are raised as its driver raises them."""

import json


class PublishError(Exception):
    """The message was not published."""


class Invalid(PublishError):
    """The message, the table's name or the connection cannot be used. The text says why, and what to do."""


class InvalidEndpoint(Invalid):
    """An endpoint's URL, topics, headers or secret break a rule, or its state or the tenant's limit forbids the change."""


class EndpointNotFound(InvalidEndpoint):
    """The tenant has no endpoint with this ID."""


class DedupKeyUnsettled(PublishError):
    """Each time, the row that held the dedup key was deleted before it could be looked up. Try the transaction again."""


def quoted(text: str) -> str:
    """Any text on one line, as JSON writes it."""
    return json.dumps(text, ensure_ascii=not text.isprintable())


def id_taken(id: str) -> Invalid:
    return Invalid(
        f"the id {id} is taken by another message; give each an id of its own, and a dedup key to what may be published twice"
    )


def no_transaction(where: str) -> Invalid:
    return Invalid(f"no transaction is open: write your rows and publish {where}")


def transaction_ended() -> Invalid:
    return Invalid(
        "no transaction is open: a rollback, a deadlock or an implicit commit has ended it; roll back and run it again"
    )


def has_code(error: BaseException | None, code: int) -> bool:
    """Whether an error has this MySQL error number. Looks through the wrappers of SQLAlchemy and Django."""
    if error is None:
        return False
    codes = (getattr(error, "errno", None), *error.args[:1])
    return code in codes or has_code(error.__cause__, code)
