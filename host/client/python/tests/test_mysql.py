"""The behaviours that are MySQL's and MariaDB's own: snapshots, locks, times and limits."""

from collections.abc import Iterator
from datetime import timedelta
from typing import Any
from uuid import uuid4

import pymysql
import pytest
from stages import MYSQL_LOGIN

from outboxd_client import Insertion, Invalid, NewMessage, publish, publish_many


def connected() -> Iterator[pymysql.Connection]:
    """A connection with the driver's defaults: autocommit is off."""
    with pymysql.connect(**MYSQL_LOGIN, database="shop", init_command="set innodb_lock_wait_timeout = 5") as connection:
        yield connection


mine = pytest.fixture(connected, name="mine")
other = pytest.fixture(connected, name="other")


def first_row(connection: pymysql.Connection, sql: str, *values: object) -> Any:
    with connection.cursor() as cursor:
        cursor.execute(sql, values)
        return cursor.fetchone()


def test_an_open_transaction_with_a_duplicate_holds_no_publisher_up(mine: pymysql.Connection, other: pymysql.Connection) -> None:
    publish(mine, "held", 1, dedup_key="held-2")
    mine.commit()

    assert publish(mine, "held", 1, dedup_key="held-2").insertion == Insertion.DUPLICATE
    assert publish(other, "held", 1, dedup_key="held-1").insertion == Insertion.INSERTED


def test_dedup_keys_differ_by_case_accent_and_space(mine: pymysql.Connection) -> None:
    published = publish_many(mine, [NewMessage("exact", 1, dedup_key=key) for key in ("a", "A", "ä", "a ", "", "")])

    assert [each.insertion for each in published] == [Insertion.INSERTED] * 5 + [Insertion.DUPLICATE]


def test_times_are_utc_in_any_time_zone(mine: pymysql.Connection) -> None:
    published = publish(mine, "timed", 1, delay=timedelta(milliseconds=1500), expires=timedelta.max)

    created, due, end = first_row(
        mine, "select created_at, available_at, expires_at from outbox where id = unhex(%s)", published.id.hex
    )
    assert (due - created, end - created) == (timedelta(milliseconds=1500), timedelta(days=36500))


def test_many_large_messages_are_split_into_packets_that_the_server_takes(mine: pymysql.Connection) -> None:
    publish_many(mine, [NewMessage("large", "€" * 100_000)] * 20 + [NewMessage("large", "x" * 1_000_000)])

    assert first_row(mine, "select count(*) from outbox where topic = 'large'") == (21,)


@pytest.mark.parametrize(
    ("message", "line"),
    [
        (NewMessage("a", 1, dedup_key="ä" * 501), "the dedup key has 1002 bytes; MySQL and MariaDB take at most 1000"),
        (NewMessage("a", "x" * (3 << 20)), "more than the server's max_allowed_packet of 4194304"),
    ],
)
def test_a_message_beyond_a_limit_is_refused_before_any_is_written(
    mine: pymysql.Connection, message: NewMessage, line: str
) -> None:
    topic = str(uuid4())
    with pytest.raises(Invalid, match=line):
        publish_many(mine, [NewMessage(topic, 1), message], payload_max=8 << 20)

    assert first_row(mine, "select count(*) from outbox where topic = %s", topic) == (0,)
