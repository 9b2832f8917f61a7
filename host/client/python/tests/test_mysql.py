"""The behaviours that are MySQL's and MariaDB's own: snapshots, locks, times and limits."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from datetime import timedelta
from typing import Any
from uuid import uuid4

import MySQLdb
import pymysql
import pytest
from scratch import mariadb
from stages import MYSQL_LOGIN

from outboxd_client import Insertion, Invalid, NewMessage, publish, publish_many


def connected() -> Iterator[pymysql.Connection]:
    """A connection with the driver's defaults: autocommit is off."""
    with pymysql.connect(**MYSQL_LOGIN, database="shop", init_command="set innodb_lock_wait_timeout = 5") as connection:
        yield connection


mine = pytest.fixture(connected, name="mine")
other = pytest.fixture(connected, name="other")


def first_row(connection: Any, sql: str, *values: object) -> Any:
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


@pytest.mark.parametrize("victim", ["update locks set v = 1 where id = 2", "select v from locks where id >= 1 for update"])
@pytest.mark.parametrize("rolls_back", [False, True])
def test_mysqlclient_tells_a_deadlock_from_a_ping_after_its_rollback(
    other: pymysql.Connection, victim: str, rolls_back: bool
) -> None:
    mariadb(
        "drop table if exists locks; create table locks (id int primary key, v int);"
        "insert into locks values (1, 0), (2, 0), (3, 0), (4, 0); grant update on locks to shop@localhost",
        "shop",
    )
    with MySQLdb.connect(**MYSQL_LOGIN, database="shop") as mine, ThreadPoolExecutor() as threads:
        first_row(mine, "update locks set v = 1 where id = 1")
        first_row(other, "update locks set v = 2 where id > 1")
        rival = threads.submit(first_row, other, "update locks set v = 2 where id = 1")
        with pytest.raises(MySQLdb.OperationalError, match="Deadlock"):
            first_row(mine, victim)
        rival.result()
        if rolls_back:
            mine.rollback()
            first_row(mine, "select 1")

        with nullcontext() if rolls_back else pytest.raises(Invalid):
            publish(mine, "retried", 1)
