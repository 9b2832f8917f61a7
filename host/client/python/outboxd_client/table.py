"""The outbox table's name, as outboxd's configuration writes it: `outbox`, `billing.outbox`, `"Odd name"`."""

import re
from functools import lru_cache

from .errors import Invalid, quoted

# PostgreSQL silently cuts longer names.
NAME_BYTES_MAX = 63

_PART = r'([\w$-]+|"(?:[^"\0]|"")+")'
_NAME = re.compile(rf"(?:{_PART}\.)?{_PART}")


@lru_cache
def table_parts(name: str) -> tuple[str | None, str]:
    """Schema and table, unquoted. The schema is None if the name has none."""
    match = _NAME.fullmatch(name)
    if match is None:
        raise Invalid(
            f"table {quoted(name)} is no name: write table or schema.table, and put a part with other characters "
            'than letters, digits, "_", "$" and "-" in double quotes'
        )
    schema, table = (_unquoted(part) for part in (match[1] or "", match[2]))
    if any(len(part.encode()) > NAME_BYTES_MAX for part in (schema, table)):
        raise Invalid(f"table {quoted(name)}: a name has at most {NAME_BYTES_MAX} bytes")
    return schema or None, table


def _unquoted(part: str) -> str:
    return part[1:-1].replace('""', '"') if part.startswith('"') else part
