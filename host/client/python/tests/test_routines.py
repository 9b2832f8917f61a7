"""The options and errors of cancel and replace. The conformance suite covers their transactions on every driver."""

from datetime import timedelta
from typing import Any

import pytest
from scratch import Database

from outboxd_client import Cancelled, Invalid, cancel, cancel_id, replace
from outboxd_client.testing import assert_not_published, assert_published, create_outbox

TABLE = '"odd 100% :first ? x"'


def test_options_reach_the_outbox_and_the_helpers_see_the_result(database: Database) -> None:
    create_outbox(database.engine, table=TABLE)
    large = "é" * 600_000
    with database.engine.begin() as connection:
        connection.exec_driver_sql("create table orders (id integer primary key)")
    with database.engine.begin() as connection:
        connection.exec_driver_sql("insert into orders values (1)")
        replace(connection, "tëa", "r", b"\xff", content_type="image/png", table=TABLE)
        options: dict[str, Any] = {"delay": timedelta(hours=2), "max_wait": timedelta(hours=1), "payload_max": 4 << 20}
        latest = replace(connection, "tëa", "r", large, key="ü", headers={"a": "ß"}, table=TABLE, **options)

        message = assert_published(connection, "tëa", table=TABLE)
        assert (message.id, message.payload, message.key, message.headers) == (latest.id, large, "ü", {"a": "ß"})
        assert round(message.delay / timedelta(minutes=10)) == 6
        assert cancel(connection, "tëa", "ü", table=TABLE) == Cancelled(cancelled=1, attempted=0, in_flight=0)
        assert_not_published(connection, table=TABLE)


def test_an_outbox_without_the_routines_names_the_command(database: Database) -> None:
    with database.engine.begin() as connection:
        connection.exec_driver_sql("create table orders (id integer primary key)")
    with pytest.raises(Invalid, match="outboxd migrate"), database.engine.begin() as connection:
        connection.exec_driver_sql("insert into orders values (1)")
        cancel(connection, "a", "k")


@pytest.mark.parametrize(
    ("function", "arguments", "options", "error"),
    [
        (replace, ("a", "r", 1), {"dedup_key": "d"}, "a replace key cannot be combined with a dedup key; use one of them"),
        (replace, ("a", "", 1), {}, "the replace key is empty"),
        (replace, ("a", "r", 1), {"max_wait": 5}, "max_wait is of type int; pass a timedelta"),
        (cancel, ("a", None), {}, "the key is of type NoneType; pass a str"),
        (cancel_id, ("7",), {}, "the id is of type str; pass a uuid.UUID"),
    ],
)
def test_bad_input_gets_one_line(function: Any, arguments: tuple[object, ...], options: dict[str, object], error: str) -> None:
    with pytest.raises(Invalid, match=f"^{error}"):
        function(None, *arguments, **options)
