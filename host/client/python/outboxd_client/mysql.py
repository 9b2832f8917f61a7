"""The statements of a publish on MySQL and MariaDB, which have neither `on conflict do nothing` nor `returning`.

An insert that meets a taken dedup key keeps locks until the commit, and on MySQL all other publishers wait for them. A message
with a dedup key is therefore looked up first, and inserted alone.

Texts travel in base64, so that the connection's character set and its `sql_mode` change no byte.
"""

import json
from base64 import b64encode
from collections.abc import Iterator
from typing import NamedTuple
from uuid import UUID

from .errors import Invalid, id_taken
from .flow import BATCH_MAX, Flow, Insertion, Plan, Published, Row, Steps, as_text
from .statements import Placeholders
from .table import table_parts

# The longest topic, key or dedup key that the table takes.
NAME_BYTES_MAX = 1000

# The most that one INSERT of several messages sends. A larger message goes alone, and is compared with the server's
# max_allowed_packet first.
INSERT_BYTES_MAX = 1 << 20

# The room for the statement around one message's values.
_ROW_BYTES = 600

_ER_DUP_ENTRY = 1062
_ER_SP_DOES_NOT_EXIST = 1305


class _Values(NamedTuple):
    """A message as one parenthesis of an INSERT."""

    row: Row
    sql: str
    parameters: list[str]

    @property
    def size(self) -> int:
        return _ROW_BYTES + sum(map(len, self.parameters))


def flow(plan: Plan, placeholders: Placeholders, outside: Invalid | None) -> Flow:
    """Publishes, or raises `outside` if the server knows of no open transaction. With None the server is not asked."""
    place = placeholders.places[0]
    table = placeholders.escape(".".join(f"`{part.replace('`', '``')}`" for part in table_parts(plan.table) if part))
    messages = [_values(row, place) for row in plan.rows]
    if outside is not None:
        yield from _check_transaction(outside)
    yield from _check_size(max((each.size for each in messages), default=0))

    published: list[Published] = []
    for batch in _batches(plan, messages):
        if _may_be_taken(plan, batch[0].row):
            published.append((yield from _insert_if_free(table, place, batch[0])))
        else:
            published += yield from _insert(table, batch)
    return published


def _values(row: Row, place: str) -> _Values:
    for field in ("topic", "key", "dedup_key"):
        if (size := len((row[field] or "").encode())) > NAME_BYTES_MAX:
            raise Invalid(f"the {field.replace('_', ' ')} has {size} bytes; MySQL and MariaDB take at most {NAME_BYTES_MAX}")
    texts = (row["topic"], row["key"], row["payload"], json.dumps(row["headers"], ensure_ascii=False), row["dedup_key"])
    later = f"utc_timestamp(6) + interval cast({place} as signed) * 1000 microsecond"
    columns = [
        (f"unhex({place})", UUID(row["id"]).hex),
        *((f"from_base64({place})", text and _base64(text)) for text in texts),
        (later, row["delay_ms"]),
        (later, row["expires_ms"]),
    ]
    sql = ", ".join("null" if value is None else column for column, value in columns)
    return _Values(row, f"({sql})", [str(value) for _, value in columns if value is not None])


def _check_transaction(outside: Invalid) -> Steps[None]:
    """A savepoint outlives its statement only within a transaction."""
    yield "savepoint outboxd_publish", ()
    try:
        yield "release savepoint outboxd_publish", ()
    except Exception as error:
        if _is_error(error, _ER_SP_DOES_NOT_EXIST):
            raise outside from None
        raise


def _check_size(size: int) -> Steps[None]:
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
    select = (
        f"select hex(id) from {table} force index (dedup) where topic = from_base64({place}) and dedup_key = from_base64({place})"
    )
    if holder := (yield from _holder(select, message.row)):
        return holder
    try:
        return (yield from _insert(table, [message]))[0]
    except Exception as error:
        if not _is_error(error, _ER_DUP_ENTRY):
            raise
    # Only a locking read sees a row that is newer than the transaction's snapshot.
    if holder := (yield from _holder(f"{select} lock in share mode", message.row)):
        return holder
    raise id_taken(message.row["id"])


def _holder(select: str, row: Row) -> Steps[Published | None]:
    if row["dedup_key"] is None:
        return None
    found = yield select, (_base64(row["topic"]), _base64(row["dedup_key"]))
    return Published(UUID(as_text(found[0][0])), Insertion.DUPLICATE) if found else None


def _base64(text: str) -> str:
    return b64encode(text.encode()).decode()


def _is_error(error: BaseException | None, number: int) -> bool:
    """Looks through the errors in which SQLAlchemy and Django wrap the driver's."""
    if error is None:
        return False
    return number in (getattr(error, "errno", None), *error.args[:1]) or _is_error(error.__cause__, number)
