"""The statements of a publish, one after the other. A driver runs them; nothing here knows which."""

import json
from collections.abc import Awaitable, Callable, Generator, Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Protocol
from uuid import UUID

from .encoding import Default
from .errors import DedupKeyUnsettled, Invalid, id_taken, no_transaction, quoted
from .ids import new_id
from .message import NewMessage, checked
from .missing_table import add_advice, is_missing_table
from .statements import MARKED, Placeholders, Statements, publish_on_citus, statements

# One INSERT takes 1000 messages, or fewer when their payloads reach 8 Mi characters.
BATCH_MAX = 1000
BATCH_CHARACTERS = 8 << 20

# The row that holds a dedup key may be deleted between insert and look-up. Both are then tried again, up to 10 times.
TRIES_MAX = 10


class Insertion(StrEnum):
    """Whether a publish wrote a row."""

    INSERTED = "inserted"
    DUPLICATE = "duplicate"
    """A message with the same topic and dedup key was there."""


@dataclass(frozen=True)
class Published:
    """A message that is in the outbox once the transaction has committed."""

    id: UUID
    """The message's id; of a duplicate, the id of the message that was there first."""
    insertion: Insertion


Rows = Sequence[Sequence[Any]]
"""What a statement returned."""

Row = dict[str, Any]
"""A message as the statements take it."""


type Steps[Result] = Generator[tuple[str, tuple[str, ...]], Rows, Result]
"""Yields a statement and its parameters, is sent its rows or thrown its error, and ends with an answer."""

Flow = Steps[list[Published]]


class Operation[Result](Protocol):
    """What a driver runs in the caller's transaction: a `Plan`, or a call of cancel or replace."""

    @property
    def table(self) -> str: ...

    def flow(self, database: str, placeholders: Placeholders, *, autocommit: bool = False) -> Steps[Result]:
        """The statements for PostgreSQL or SQLite."""
        ...


@dataclass(frozen=True)
class Plan:
    """Checked messages, and the table they go to."""

    rows: list[Row]
    own_ids: set[str]
    table: str

    @classmethod
    def of(cls, messages: Iterable[NewMessage], table: str, payload_max: int, default: Default | None = None) -> Plan:
        """Checks the messages and gives them ids."""
        messages = list(messages)
        own_ids = {str(_own_id(message.id)) for message in messages if message.id is not None}
        rows = [checked(message, message.id or new_id(), payload_max, default) for message in messages]
        return cls(rows, own_ids, table)

    def flow(self, database: str, placeholders: Placeholders, *, autocommit: bool = False) -> Flow:
        """Publishes on PostgreSQL or SQLite, with parameters as its driver writes them."""
        self.check_tenants(database)
        if self._has_tenant():
            return self._publish_on_citus(publish_on_citus(placeholders, self.table, autocommit=autocommit))
        sql = statements(database, placeholders, self.table, autocommit=autocommit)
        return on_table(self.table, self._publish(sql))

    def check_tenants(self, database: str) -> None:
        """Rejects a tenant on a database that would ignore it."""
        if database != "postgresql" and self._has_tenant():
            raise Invalid("a tenant requires an outbox on Citus; leave it out")

    def _has_tenant(self) -> bool:
        return any("tenant" in row for row in self.rows)

    def _publish_on_citus(self, sql: str) -> Flow:
        published: list[Published] = []
        for batch in _batches(self.rows):
            ids = yield from guarded_write(sql, (json.dumps(batch, ensure_ascii=False),))
            for row, (id,) in zip(batch, ids, strict=True):
                insertion = Insertion.INSERTED if as_text(id) == row["id"] else Insertion.DUPLICATE
                published.append(Published(UUID(as_text(id)), insertion))
        return published

    def _publish(self, sql: Statements) -> Flow:
        published: list[Published] = []
        for batch in _batches(self.rows):
            inserted = yield from _insert(sql, batch)
            for row in batch:
                if row["id"] in inserted:
                    # A second message of the batch with the same id was not inserted.
                    inserted.remove(row["id"])
                    published.append(Published(UUID(row["id"]), Insertion.INSERTED))
                else:
                    published.append((yield from self._not_inserted(sql, row)))
        return published

    def _not_inserted(self, sql: Statements, row: Row) -> Steps[Published]:
        """Finds who holds the dedup key. A statement of its own: the insert's snapshot may not see the other row."""
        for attempt in range(TRIES_MAX):
            if row["dedup_key"] is not None:
                holders = yield sql.duplicate_of, (row["dedup_key"], row["topic"])
                # A holder in another topic only counts once the insert has failed again: ours may just have been deleted.
                if holders and (as_text(holders[0][1]) == row["topic"] or attempt > 0):
                    return Published(UUID(as_text(holders[0][0])), Insertion.DUPLICATE)
            if row["id"] in self.own_ids and (yield sql.same_id, (row["id"],)):
                raise id_taken(row["id"])
            if row["id"] in (yield from _insert(sql, [row])):
                return Published(UUID(row["id"]), Insertion.INSERTED)
        raise DedupKeyUnsettled(f"dedup key {quoted(row['dedup_key'] or '')} is taken and freed too fast")


def on_table[Result](table: str, steps: Steps[Result]) -> Steps[Result]:
    """Runs steps that use the outbox. If its table is missing, the driver's error says how to create it."""
    try:
        return (yield from steps)
    except Exception as error:
        if is_missing_table(error, table):
            add_advice(error, table)
        raise


def run[Result](flow: Steps[Result], execute: Callable[[str, tuple[str, ...]], Rows]) -> Result:
    """Runs a flow by a function that executes a statement and fetches its rows."""
    try:
        sql, parameters = next(flow)
        while True:
            try:
                rows = execute(sql, parameters)
            except Exception as error:
                sql, parameters = flow.throw(error)
            else:
                sql, parameters = flow.send(rows)
    except StopIteration as end:
        return end.value


async def run_async[Result](flow: Steps[Result], execute: Callable[[str, tuple[str, ...]], Awaitable[Rows]]) -> Result:
    """The same with a function that is awaited."""
    try:
        sql, parameters = next(flow)
        while True:
            try:
                rows = await execute(sql, parameters)
            except Exception as error:
                sql, parameters = flow.throw(error)
            else:
                sql, parameters = flow.send(rows)
    except StopIteration as end:
        return end.value


def _insert(sql: Statements, rows: list[Row]) -> Steps[set[str]]:
    inserted = yield from guarded_write(sql.publish, (json.dumps(rows, ensure_ascii=False),))
    return {as_text(id) for (id,) in inserted}


def guarded_write(sql: str, parameters: tuple[str, ...]) -> Steps[Rows]:
    """Runs a statement that may be `guarded`, and fails if that finds no transaction."""
    for _ in range(2):
        rows = yield sql, parameters
        if not is_marked(rows):
            return rows
    raise no_transaction("inside one")


def is_marked(rows: Rows) -> bool:
    """Whether a guarded insert has only set its marker, and must be sent again."""
    return bool(rows) and rows[0][0] in (MARKED, MARKED.encode())


def _batches(rows: list[Row]) -> Iterator[list[Row]]:
    batch: list[Row] = []
    characters = 0
    for row in rows:
        batch.append(row)
        characters += len(row["payload"])
        if len(batch) == BATCH_MAX or characters >= BATCH_CHARACTERS:
            yield batch
            batch, characters = [], 0
    if batch:
        yield batch


def _own_id(id: object) -> UUID:
    if not isinstance(id, UUID):
        raise Invalid(f"the id is of type {type(id).__name__}; pass a uuid.UUID")
    return id


def as_text(value: str | bytes) -> str:
    """An id as text: some connections are set to return bytes."""
    return value if isinstance(value, str) else value.decode()
