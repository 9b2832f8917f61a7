"""The statements of a publish on MySQL and MariaDB, which have neither `on conflict do nothing` nor `returning`.

An insert that meets a taken dedup key keeps locks until the commit, and on MySQL all other publishers wait for them. A message
with a dedup key is therefore looked up first, and inserted alone.

Texts travel in base64, so that the connection's character set and its `sql_mode` change no byte.
"""

import json
from base64 import b64encode
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple
from uuid import UUID

from .errors import Invalid, has_code, id_taken
from .flow import BATCH_MAX, Flow, Insertion, Plan, Published, Row, Steps, as_text, on_table
from .statements import Placeholders
from .table import qualified_name

# The longest topic, key or dedup key that the table takes.
NAME_BYTES_MAX = 1000

# The most that one INSERT of several messages sends. A larger message goes alone, and is compared with the server's
# max_allowed_packet first.
INSERT_BYTES_MAX = 1 << 20

# The room for the statement around one message's values.
_ROW_BYTES = 600

_ER_DUP_ENTRY = 1062
ER_LOCK_DEADLOCK = 1213

# Before MySQL 8.0.22 a locking read needs privileges that a producer lacks.
_LOCK = "/*!80022 lock in share mode */ /*M! lock in share mode */"


class _Values(NamedTuple):
    """A message as one parenthesis of an INSERT."""

    row: Row
    sql: str
    parameters: list[str]

    @property
    def size(self) -> int:
        return _ROW_BYTES + sum(map(len, self.parameters))


def flow(plan: Plan, placeholders: Placeholders, check_transaction: Steps[None]) -> Flow:
    """Publishes after `check_transaction` has passed, and leaves `LAST_INSERT_ID()` as it was."""
    plan.check_tenants("mysql")
    return on_table(plan.table, _publish(plan, placeholders, check_transaction))


def _publish(plan: Plan, placeholders: Placeholders, check_transaction: Steps[None]) -> Flow:
    place = placeholders.places[0]
    table = placeholders.escape(qualified_name("mysql", plan.table))
    messages = [_values(row, place) for row in plan.rows]
    yield from check_transaction
    yield from check_size(max((each.size for each in messages), default=0))

    yield "set @outboxd_last_insert_id = last_insert_id()", ()
    restore = "do last_insert_id(@outboxd_last_insert_id)", ()
    published: list[Published] = []
    try:
        for batch in _batches(plan, messages):
            if _may_be_taken(plan, batch[0].row):
                published.append((yield from _insert_if_free(table, place, batch[0])))
            else:
                published += yield from _insert(table, batch)
    except Exception as error:
        # After a deadlock there are no rows left to refer to, and a statement would hide it from the next publish.
        if not has_code(error, ER_LOCK_DEADLOCK):
            with suppress(Exception):
                yield restore
        raise
    yield restore
    return published


def _values(row: Row, place: str) -> _Values:
    for field in ("topic", "key", "dedup_key"):
        if (size := len((row[field] or "").encode())) > NAME_BYTES_MAX:
            raise Invalid(f"the {field.replace('_', ' ')} has {size} bytes; MySQL and MariaDB take at most {NAME_BYTES_MAX}")
    texts = (row["topic"], row["key"], row["payload"], json.dumps(row["headers"], ensure_ascii=False), row["dedup_key"])
    later = f"utc_timestamp(6) + interval cast({place} as signed) * 1000 microsecond"
    columns = [
        (f"unhex({place})", UUID(row["id"]).hex),
        *((f"from_base64({place})", text and base64(text)) for text in texts),
        (later, row["delay_ms"]),
        (later, row["expires_ms"]),
    ]
    sql = ", ".join("null" if value is None else column for column, value in columns)
    return _Values(row, f"({sql})", [str(value) for _, value in columns if value is not None])


def check_size(size: int) -> Steps[None]:
    """The server ends the connection if a packet is too large."""
    if size > INSERT_BYTES_MAX:
        allowed = int((yield "select @@max_allowed_packet", ())[0][0])
        if size > allowed:
            raise Invalid(
                f"the message takes {size} bytes to send, more than the server's max_allowed_packet of {allowed}; raise that"
            )


def _batches(plan: Plan, messages: list[_Values]) -> Iterator[list[_Values]]:
    batch: list[_Values] = []
    size = 0
    for message in messages:
        is_full = len(batch) == BATCH_MAX or size + message.size > INSERT_BYTES_MAX
        if batch and (is_full or _may_be_taken(plan, batch[0].row) or _may_be_taken(plan, message.row)):
            yield batch
            batch, size = [], 0
        batch.append(message)
        size += message.size
    if batch:
        yield batch


def _may_be_taken(plan: Plan, row: Row) -> bool:
    return row["dedup_key"] is not None or row["id"] in plan.own_ids


def _insert(table: str, batch: list[_Values]) -> Flow:
    insert = f"insert into {table} (id, topic, `key`, payload, headers, dedup_key, available_at, expires_at) values "
    yield insert + ", ".join(each.sql for each in batch), tuple(value for each in batch for value in each.parameters)
    return [Published(UUID(each.row["id"]), Insertion.INSERTED) for each in batch]


def _insert_if_free(table: str, place: str, message: _Values) -> Steps[Published]:
    dedup_key = message.row["dedup_key"]
    text = f"from_base64({place})"
    by_dedup_key = f"from {table} as holder force index (dedup) where topic = {text} and dedup_key = {text}"
    names = (base64(message.row["topic"]), base64(dedup_key or ""))
    if dedup_key is not None:
        for id, seq in (yield f"select hex(id), {_lockable_seq(table)} {by_dedup_key} limit 1", names):
            if (yield from _still_exists(table, place, as_text(id), seq and as_text(seq))):
                return Published(UUID(as_text(id)), Insertion.DUPLICATE)
    try:
        return (yield from _insert(table, [message]))[0]
    except Exception as error:
        if not has_code(error, _ER_DUP_ENTRY):
            raise
    if dedup_key is not None:
        # Only a locking read sees a row that is newer than the transaction's snapshot.
        for (id,) in (yield f"select hex(id) {by_dedup_key} lock in share mode", names):
            return Published(UUID(as_text(id)), Insertion.DUPLICATE)
    raise id_taken(message.row["id"])


def _lockable_seq(table: str) -> str:
    """An expression for the `seq` of `holder`, or null if `_still_exists` should lock its primary key instead.

    A lock on the index `published` blocks neither publishers nor the relay, except on a deleted last entry, where it blocks all
    publishers. A lock on the primary key postpones that one message, so it is not used for one that is 10 seconds overdue.
    """
    return (
        f"if(exists (select 1 from {table} as later force index (published) where later.seq > holder.seq) "
        "or (state = 'pending' and available_at < utc_timestamp(6) - interval 10 second), cast(seq as char), null)"
    )


def _still_exists(table: str, place: str, id: str, seq: str | None) -> Steps[bool]:
    """Whether a message in the transaction's snapshot is still in the table, which only a locking read can tell.

    Locking through the index `dedup` would take gap locks that block other publishers.
    """
    if seq is not None:
        select = f"select 1 from {table} force index (published) where seq = cast({place} as signed) limit 1"
        return bool((yield f"{select} {_LOCK}", (seq,)))
    # MariaDB's snapshot isolation would fail this read if a relay has claimed the message since.
    select = f"select 1 from {table} force index (primary) where id = unhex({place}) {_LOCK}"
    return bool((yield f"/*M!110602 set statement innodb_snapshot_isolation = off for */ {select}", (id,)))


def base64(text: str) -> str:
    return b64encode(text.encode()).decode()
