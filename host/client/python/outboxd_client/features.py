"""Keeps binary payloads out of an upgraded outbox until its older relays, which cannot decode them, are stopped."""

from collections.abc import Generator, Sequence
from typing import Any

from .errors import Invalid
from .missing_table import is_missing_table
from .statements import Placeholders
from .table import qualified_name

_FEATURE = "publishing binary payloads"
_UNDEFINED_FUNCTION = "42883"

# Each returns numbers, of which the highest is 6 or more if the features are enabled. An outbox whose tables a test suite has
# emptied has none, and no older relays. SQLite's is a write: after a read, the insert of a deferred transaction would fail
# at once instead of waiting for another writer.
_CHECKS = {
    "postgresql": ("require_features", f"select 6, cast({{name}}('{_FEATURE}') as text)"),
    "mysql": ("versions", "select works_with from {name} where version > 0"),
    "sqlite": ("versions", "update {name} set works_with = works_with returning works_with"),
}


def require_features(
    database: str, placeholders: Placeholders, table: str
) -> Generator[tuple[str, tuple[str, ...]], Sequence[Any]]:
    suffix, sql = _CHECKS[database]
    advice = f'{_FEATURE} is not enabled: stop all older relays, then run "outboxd migrate --enable-features"'
    try:
        rows = yield sql.format(name=placeholders.escape(qualified_name(database, table, suffix))), ()
    except Exception as error:
        # The function exists since schema 6.
        if _is_missing_function(error) or is_missing_table(error, table, "versions"):
            raise Invalid(advice) from error
        raise
    if max((int(row[0]) for row in rows), default=6) < 6:
        raise Invalid(advice)


def _is_missing_function(error: BaseException | None) -> bool:
    """Looks through the wrappers of SQLAlchemy and Django."""
    if error is None:
        return False
    states = (getattr(error, "sqlstate", None), getattr(error, "pgcode", None))
    return _UNDEFINED_FUNCTION in states or _is_missing_function(error.__cause__)
