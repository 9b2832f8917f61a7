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
            f"table {quoted(name)} is not a valid name: write table or schema.table, and put a part with other characters "
            'than letters, digits, "_", "$" and "-" in double quotes'
        )
    schema, table = (_unquoted(part) for part in (match[1] or "", match[2]))
    if any(len(part.encode()) > NAME_BYTES_MAX for part in (schema, table)):
        raise Invalid(f"table {quoted(name)}: a name has at most {NAME_BYTES_MAX} bytes")
    return schema or None, table


def derived_name(table: str, suffix: str = "") -> str:
    """The unquoted name of the table, or of the object with this suffix that belongs to it. A long name is cut and hashed."""
    name = table_parts(table)[1]
    whole = f"{name}_{suffix}" if suffix else name
    if len(whole.encode()) <= NAME_BYTES_MAX:
        return whole
    end = f"_{_fnv1a(name) & 0xFFFFFFFF:08x}_{suffix}"
    return name.encode()[: NAME_BYTES_MAX - len(end)].decode(errors="ignore") + end


def qualified_name(database: str, table: str, suffix: str = "") -> str:
    """`derived_name` with its schema, quoted for a database. PostgreSQL's default is `public`, whatever the search path."""
    schema = table_parts(table)[0]
    schema = {"postgresql": schema or "public", "mysql": schema, "sqlite": "main"}[database]
    return ".".join(identifier(database, part) for part in (schema, derived_name(table, suffix)) if part)


def identifier(database: str, name: str) -> str:
    """A name as a quoted identifier."""
    quote = "`" if database == "mysql" else '"'
    return quote + name.replace(quote, quote * 2) + quote


def channel(table: str) -> str:
    """The PostgreSQL channel that wakes the table's relays."""
    schema, name = table_parts(table)
    whole = f"{schema or 'public'}.{name}"
    return f"outboxd:{whole}" if len(f"outboxd:{whole}".encode()) <= NAME_BYTES_MAX else f"outboxd:{_fnv1a(whole):016x}"


def _fnv1a(text: str) -> int:
    hash = 0xCBF29CE484222325
    for byte in text.encode():
        hash = (hash ^ byte) * 0x100000001B3 % 2**64
    return hash


def _unquoted(part: str) -> str:
    return part[1:-1].replace('""', '"') if part.startswith('"') else part
