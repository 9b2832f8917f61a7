"""Calls a routine in the database: a function, a procedure on MySQL, or a table's trigger on SQLite."""

import json
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta
from uuid import UUID

from . import mysql
from .encoding import Default
from .errors import Invalid, has_code
from .flow import Insertion, Published, Row, Steps, as_text, guarded_write
from .ids import new_id
from .message import PAYLOAD_BYTES_MAX_DEFAULT, NewMessage, check_text, checked, milliseconds
from .statements import Placeholders, guarded, require_supported
from .table import derived_name, qualified_name

_COUNTS = ("cancelled", "attempted", "in_flight")
_POSTGRES_TYPES = {"payload": "json", "headers": "jsonb", "config": "jsonb"}


@dataclass(frozen=True)
class Cancelled:
    """The messages that a cancel found. Each is counted once, and none gets a new attempt after the commit."""

    cancelled: int
    """Deleted before their first attempt."""
    attempted: int
    """Deleted while they waited for a retry. An earlier attempt may have reached the target."""
    in_flight: int
    """Claimed by a relay. That attempt continues and may succeed."""


@dataclass(frozen=True)
class Call[Result]:
    """A call of one routine."""

    table: str
    routine: str
    """The suffix of its name."""
    arguments: Row
    """In the routine's order, and named like the columns of SQLite's table."""
    parse: Callable[[str], Result]
    """Converts the result, which is an ID or the counts with commas between them."""

    def flow(self, database: str, placeholders: Placeholders, *, autocommit: bool = False) -> Steps[Result]:
        require_supported(database)
        steps = self._on_sqlite(placeholders) if database == "sqlite" else self._on_postgres(placeholders, autocommit)
        return self._finish(steps)

    def mysql_flow(self, placeholders: Placeholders, check_transaction: Steps[None]) -> Steps[Result]:
        return self._finish(self._on_mysql(placeholders, check_transaction))

    def _finish(self, steps: Steps[str]) -> Steps[Result]:
        name = self._name_in_errors()
        try:
            return self.parse((yield from steps))
        except Exception as error:
            text = str(error).partition("\n")[0]
            if name in text and ("does not exist" in text or "no such table" in text):
                raise Invalid(f'{name} does not exist: run "outboxd migrate"') from error
            raise

    def _name_in_errors(self) -> str:
        """How the names of the objects that it needs begin."""
        return derived_name(self.table, "cancel" if self.routine == "cancel_id" else self.routine)

    def _large_payload(self) -> int | None:
        """The size of a payload that this client allows, but the routine would reject by default. Bytes."""
        size = len(self.arguments.get("payload", "").encode())
        return size if size > PAYLOAD_BYTES_MAX_DEFAULT else None

    def _on_postgres(self, placeholders: Placeholders, autocommit: bool) -> Steps[str]:
        def argument(name: str) -> str:
            if name.endswith("_ms"):
                return f"cast(n ->> '{name}' as bigint) * interval '1 millisecond'"
            if name == "topics":
                patterns = "array(select json_array_elements_text(cast(n ->> 'topics' as json)))"
                return f"case when n ->> 'topics' is not null then {patterns} end"
            kind = "uuid" if self.routine == "cancel_id" else _POSTGRES_TYPES.get(name, "text")
            return f"cast(n ->> '{name}' as {kind})"

        function = placeholders.escape(qualified_name("postgresql", self.table, self.routine))
        call = f"{function}({', '.join(map(argument, self.arguments))})"
        condition = "(select is_open from guard)" if autocommit else "true"
        if size := self._large_payload():
            limit = f"greatest(cast(nullif(current_setting('outboxd.payload_max', true), '') as bigint), {size})"
            condition += f" and set_config('outboxd.payload_max', cast({limit} as text), true) is not null"
        # The counts are a row, which is written in parentheses.
        select = (
            f"select btrim(cast({call} as text), '()') as id "
            f"from cast(cast({placeholders.places[0]} as text) as json) as n where {condition}"
        )
        rows = yield from guarded_write(guarded(select) if autocommit else select, self._json())
        return as_text(rows[0][0])

    def _on_sqlite(self, placeholders: Placeholders) -> Steps[str]:
        def name(suffix: str) -> str:
            return placeholders.escape(qualified_name("sqlite", self.table, suffix))

        first, second = placeholders.places
        values = ", ".join(f"json_extract(n.value, '$.{column}')" for column in self.arguments)
        target = name("replace" if self.routine == "replace" else "cancel")
        yield (
            f"insert into {target} ({', '.join(self.arguments)}) select {values} from (select {first} as value) as n",
            self._json(),
        )
        if self.routine == "replace":
            select = f"select message_id from {name('replacements')} where topic = {first} and replace_key = {second}"
            return as_text((yield select, (self.arguments["topic"], self.arguments["replace_key"]))[0][0])
        counts = " || ',' || ".join(f"count(nullif(outcome = '{count}', 0))" for count in _COUNTS)
        return as_text((yield f"select {counts} from {name('cancelled')}", ())[0][0])

    def _on_mysql(self, placeholders: Placeholders, check_transaction: Steps[None]) -> Steps[str]:
        place = placeholders.places[0]
        arguments, parameters = [], []
        for value in self.arguments.values():
            if value is None or isinstance(value, int):
                arguments.append("null" if value is None else str(value))
            else:
                arguments.append(f"convert(from_base64({place}) using utf8mb4)")
                parameters.append(mysql.base64(value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)))
        procedure = placeholders.escape(qualified_name("mysql", self.table, self.routine))
        call = f"call {procedure}({', '.join(arguments)})"
        yield from check_transaction
        yield from mysql.check_size(len(call) + sum(map(len, parameters)))

        restore = "set @outboxd_payload_max = @outboxd_callers_max", ()
        if size := self._large_payload():
            yield f"set @outboxd_callers_max = @outboxd_payload_max, @outboxd_payload_max = {size}", ()
        try:
            yield call, tuple(parameters)
        except Exception as error:
            # A statement would hide a deadlock from the next publish.
            if size and not has_code(error, mysql.ER_LOCK_DEADLOCK):
                with suppress(Exception):
                    yield restore
            raise
        if size:
            yield restore
        return (yield from self._mysql_result())

    def _mysql_result(self) -> Steps[str]:
        variables = ("id",) if self.routine == "replace" else _COUNTS
        return as_text((yield f"select concat_ws(',', {', '.join(f'@outbox_{each}' for each in variables)})", ())[0][0])

    def _json(self) -> tuple[str]:
        return (json.dumps(self.arguments, ensure_ascii=False),)


def cancel(table: str, topic: str, key: str) -> Call[Cancelled]:
    if not topic:
        raise Invalid("the topic is empty")
    return Call(table, "cancel", {"topic": check_text("topic", topic), "key": check_text("key", key)}, _cancelled)


def cancel_id(table: str, id: UUID) -> Call[Cancelled]:
    if not isinstance(id, UUID):
        raise Invalid(f"the id is of type {type(id).__name__}; pass a uuid.UUID")
    return Call(table, "cancel_id", {"id": str(id)}, _cancelled)


def replace(
    table: str, replace_key: str, message: NewMessage, max_wait: timedelta | None, payload_max: int, default: Default | None
) -> Call[Published]:
    if not check_text("replace key", replace_key):
        raise Invalid("the replace key is empty")
    if message.dedup_key is not None:
        raise Invalid("a replace key cannot be combined with a dedup key; use one of them")
    row = checked(message, new_id(), payload_max, default)
    row |= {"replace_key": check_text("replace key", replace_key), "max_wait_ms": milliseconds("max_wait", max_wait)}
    names = ("topic", "replace_key", "payload", "key", "headers", "delay_ms", "max_wait_ms", "expires_ms")
    return Call(table, "replace", {name: row[name] for name in names}, lambda id: Published(UUID(id), Insertion.INSERTED))


def _cancelled(counts: str) -> Cancelled:
    return Cancelled(*map(int, counts.split(",")))
