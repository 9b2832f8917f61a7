"""The SQL for PostgreSQL and SQLite. Every parameter is a text, and stands once, in order."""

from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple

from .errors import Invalid
from .table import table_parts


@dataclass(frozen=True)
class Placeholders:
    """How a driver writes parameters, and how it escapes the character that begins one."""

    places: tuple[str, str]
    begin: str = ""
    escaped: str = ""

    def escape(self, name: str) -> str:
        return name.replace(self.begin, self.escaped)


DOLLAR = Placeholders(("$1", "$2"))
QUESTION_MARK = Placeholders(("?", "?"))
PERCENT = Placeholders(("%s", "%s"), begin="%", escaped="%%")
PERCENT_UNESCAPED = Placeholders(("%s", "%s"))
COLON = Placeholders((":first", ":second"), begin=":", escaped="\\:")


class Statements(NamedTuple):
    """The statements on one table, as one driver takes them."""

    publish: str
    """Inserts a JSON array of rows, whose payloads are texts. Skips rows whose dedup key or id is taken; returns the ids of the
    others."""
    duplicate_of: str
    """Returns the id and topic of the message that holds a dedup key. Parameters: dedup key, topic. An adopted table may have
    dedup keys that are unique without the topic."""
    same_id: str
    """Returns the id if a message has it."""


# Arms the table's deferred trigger `outboxd_alone`, which fails an insert that is a transaction of its own.
_GUARD = """where (
    select case when pg_current_xact_id_if_assigned() is null
        then set_config('outboxd.published_first_at', cast(statement_timestamp() as text), true) is not null
        else true end
)"""

_TEMPLATES = {
    "postgresql": Statements(
        publish="""
insert into {table} (id, topic, key, payload, headers, dedup_key, available_at, expires_at)
select
    n.id, n.topic, n.key, cast(n.payload as json), n.headers, n.dedup_key,
    now() + n.delay_ms * interval '1 millisecond',
    now() + n.expires_ms * interval '1 millisecond'
from json_to_recordset(cast(cast({first} as text) as json))
    as n (id uuid, topic text, key text, payload text, headers jsonb, dedup_key text, delay_ms bigint, expires_ms bigint)
{guard}
on conflict do nothing
returning cast(id as text)
""",
        duplicate_of="""
select cast(id as text), topic from {table} where dedup_key = {first} order by topic = {second} desc limit 1
""",
        same_id="select cast(id as text) from {table} where id = cast(cast({first} as text) as uuid)",
    ),
    # SQLite 3.35 knows these functions. Applications bring their own version.
    "sqlite": Statements(
        publish="""
insert into {table} (id, topic, key, payload, headers, dedup_key, available_at, expires_at)
select
    json_extract(n.value, '$.id'),
    json_extract(n.value, '$.topic'),
    json_extract(n.value, '$.key'),
    json_extract(n.value, '$.payload'),
    json_extract(n.value, '$.headers'),
    json_extract(n.value, '$.dedup_key'),
    cast(round((julianday('now') - 2440587.5) * 86400000) as integer) + json_extract(n.value, '$.delay_ms'),
    cast(round((julianday('now') - 2440587.5) * 86400000) as integer) + json_extract(n.value, '$.expires_ms')
from json_each({first}) as n
where true
on conflict do nothing
returning id
""",
        duplicate_of="select id, topic from {table} where dedup_key = {first} order by topic = {second} desc limit 1",
        same_id="select id from {table} where id = {first}",
    ),
}


@lru_cache
def statements(database: str, placeholders: Placeholders, table: str, *, autocommit: bool = False) -> Statements:
    """The statements for a database, named as SQLAlchemy and Django do.

    Pass `autocommit` if the insert could reach PostgreSQL outside a transaction despite the driver's check. It then fails there.
    """
    if database not in _TEMPLATES:
        raise Invalid(f"this is a connection to {database}; outboxd keeps its table in PostgreSQL, MySQL, MariaDB or SQLite")
    schema, name = table_parts(table)
    # The default schema is `public`, whatever the search path.
    path = (schema or "public", name) if database == "postgresql" else ("main", name)
    written = placeholders.escape(".".join('"' + part.replace('"', '""') + '"' for part in path))
    first, second = placeholders.places
    names = {"table": written, "first": first, "second": second, "guard": _GUARD if autocommit else ""}
    return Statements(*(template.format(**names) for template in _TEMPLATES[database]))
