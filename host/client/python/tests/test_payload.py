"""What a payload becomes, and the warning about JSON that is encoded twice."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
from stages import SQLITE_FILE

from outboxd_client import DoubleEncodingWarning, publish


@pytest.fixture
def connection() -> Iterator[sqlite3.Connection]:
    with closing(sqlite3.connect(SQLITE_FILE)) as connection:
        connection.execute("begin immediate")
        yield connection


def stored(connection: sqlite3.Connection, payload: object, **options: Any) -> str:
    published = publish(connection, "orders.created", payload, **options)
    return connection.execute("select payload from outbox where id = ?", [str(published.id)]).fetchone()[0]


def test_a_str_that_contains_json_stays_a_string_and_warns_at_the_call(connection: sqlite3.Connection) -> None:
    with pytest.warns(DoubleEncodingWarning, match=r"pass the value itself, or payload.encode\(\)") as caught:
        assert stored(connection, '{"order": 7}') == r'"{\"order\": 7}"'

    assert [warning.filename for warning in caught] == [__file__]


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("text", ["7", "null", "[urgent] call back", "{name}", ""])
def test_an_ordinary_str_does_not_warn(connection: sqlite3.Connection, text: str) -> None:
    assert stored(connection, text) == f'"{text}"'


def test_keys_that_are_no_strings_become_strings(connection: sqlite3.Connection) -> None:
    assert stored(connection, {1: {1: 10**30}, None: 0.1}) == f'{{"1":{{"1":{10**30}}},"null":0.1}}'
