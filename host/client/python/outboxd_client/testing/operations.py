"""The statements of the test helpers. They have no parameters, so every driver takes them unchanged."""

import json
from collections.abc import Sequence
from datetime import timedelta
from typing import Any
from uuid import UUID

from .. import binary
from ..errors import Invalid, quoted
from ..flow import Steps, as_text, on_table
from ..missing_table import is_missing_table
from ..schema import create_statements, literal
from ..table import derived_name, qualified_name, table_parts
from .expected import Message

# The last column is the delay in microseconds. MySQL's strings are read in hexadecimal, which no character set changes.
_READ = {
    "postgresql": """
select cast(id as text), topic, cast(payload as text), key, cast(headers as text), dedup_key,
    cast(extract(epoch from available_at - created_at) * 1000000 as bigint)
from {table}
order by seq, id""",
    "mysql": """
select hex(id), hex(topic), hex(payload), hex(`key`), hex(headers), hex(dedup_key),
    timestampdiff(microsecond, created_at, available_at)
from {table}
order by seq""",
    "sqlite": """
select id, topic, payload, key, headers, dedup_key, (available_at - created_at) * 1000
from {table}
order by rowid""",
}


def create(database: str, table: str) -> Steps[None]:
    """Creates the outbox. On a server, parallel test workers wait for each other."""
    if database == "sqlite" and (schema := table_parts(table)[0]) not in (None, "main"):
        raise Invalid(f"table {quoted(table)}: SQLite has no schema {quoted(schema or '')}; write the table's name alone")
    if database == "postgresql":
        yield "select cast(pg_advisory_xact_lock(hashtextextended('outboxd create_outbox', 0)) as text)", ()
    if database != "mysql":
        return (yield from _create(database, table))
    yield "do get_lock('outboxd create_outbox', 60)", ()
    try:
        yield from _create(database, table)
    except Exception:
        yield "do release_lock('outboxd create_outbox')", ()
        raise
    yield "do release_lock('outboxd create_outbox')", ()


def clear(database: str, table: str) -> Steps[None]:
    def steps() -> Steps[None]:
        if not (yield from _exists(database, table, "versions")) and (yield from _exists(database, table, "")):
            raise Invalid(f"table {quoted(table)} is not an outbox of outboxd, so nothing was deleted; pass the outbox's table")
        yield f"delete from {qualified_name(database, table)}", ()
        if (yield from _exists(database, table, "endpoints")):
            yield f"delete from {qualified_name(database, table, 'endpoints')}", ()

    return on_table(table, steps())


def read(database: str, table: str) -> Steps[list[Message]]:
    def steps() -> Steps[list[Message]]:
        rows = yield _READ[database].format(table=qualified_name(database, table)), ()
        return [_message(database, row) for row in rows]

    return on_table(table, steps())


def _create(database: str, table: str) -> Steps[None]:
    has_messages = yield from _exists(database, table, "")
    has_versions = yield from _exists(database, table, "versions")
    if has_messages != has_versions:
        present, absent = (quoted(derived_name(table, each)) for each in (("", "versions") if has_messages else ("versions", "")))
        raise Invalid(f'table {present} exists without {absent}; drop it, pass another table, or run "outboxd migrate"')
    if not has_messages:
        for sql in create_statements(database, table):
            yield sql, ()
        if database == "mysql":
            # The tables are committed already, and a rollback must not separate them from their version.
            yield "commit", ()


def _exists(database: str, table: str, suffix: str) -> Steps[bool]:
    name = qualified_name(database, table, suffix)
    if database == "postgresql":
        # An error would abort the transaction.
        return bool((yield f"select 1 where to_regclass({literal(name)}) is not null", ()))
    try:
        yield f"select 1 from {name} limit 0", ()
    except Exception as error:
        if not is_missing_table(error, table, suffix):
            raise
        return False
    return True


def _message(database: str, row: Sequence[Any]) -> Message:
    def text(value: Any) -> Any:
        if value is None:
            return None
        return bytes.fromhex(as_text(value)).decode() if database == "mysql" else as_text(value)

    topic, payload, key, headers, dedup_key = map(text, row[1:6])
    delay = timedelta(microseconds=int(row[6]))
    headers = json.loads(headers)
    headers.pop("outboxd-replace-key", None)
    content_type = headers.pop(binary.CONTENT_TYPE_HEADER, None)
    payload = json.loads(payload) if content_type is None else binary.decode(payload)
    return Message(UUID(as_text(row[0])), topic, payload, key, headers, dedup_key, delay, content_type)
