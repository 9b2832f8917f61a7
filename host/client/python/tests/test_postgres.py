"""What only PostgreSQL has: transactions side by side, and roles."""

import threading
from collections.abc import Callable
from contextlib import closing
from enum import Enum
from uuid import uuid4

import psycopg
import pytest
from stages import POSTGRES_URL

from outboxd_client import Insertion, Invalid, Published, publish


@pytest.mark.parametrize(
    ("end", "insertion"), [(psycopg.Connection.commit, Insertion.DUPLICATE), (psycopg.Connection.rollback, Insertion.INSERTED)]
)
def test_a_dedup_key_is_decided_by_the_transaction_that_came_first(
    end: Callable[[psycopg.Connection[tuple[object, ...]]], None], insertion: Insertion
) -> None:
    dedup_key = str(uuid4())
    second: list[Published] = []

    def publish_second() -> None:
        with psycopg.connect(POSTGRES_URL) as connection, connection.transaction():
            second.append(publish(connection, "orders.created", 2, dedup_key=dedup_key))

    with psycopg.connect(POSTGRES_URL) as connection, psycopg.connect(POSTGRES_URL, autocommit=True) as observer:
        connection.execute("select 1")
        first = publish(connection, "orders.created", 1, dedup_key=dedup_key)
        thread = threading.Thread(target=publish_second)
        thread.start()
        while observer.execute("select 1 from pg_locks where not granted").fetchone() is None and thread.is_alive():
            pass
        assert not second
        end(connection)
        thread.join(60)

    assert [published.insertion for published in second] == [insertion]
    assert (second[0].id == first.id) == (insertion is Insertion.DUPLICATE)


def test_a_role_with_the_documented_rights_publishes() -> None:
    role = f"producer_{uuid4().hex}"
    with psycopg.connect(POSTGRES_URL) as connection:
        connection.execute(f"create role {role} login".encode())
        connection.execute(f"grant select, insert on outbox to {role}".encode())

    with psycopg.connect(POSTGRES_URL, user=role) as connection, connection.transaction():
        assert publish(connection, "orders.created", 1, key="customer-7").insertion == "inserted"


def test_a_pipeline_publishes_only_inside_a_transaction() -> None:
    topic = str(uuid4())
    with closing(psycopg.connect(POSTGRES_URL, autocommit=True)) as connection:
        with connection.pipeline(), connection.transaction():
            publish(connection, topic, 1)
        with pytest.raises(Invalid, match="no transaction is open"), connection.pipeline():
            connection.execute("select 1")
            publish(connection, topic, 2)

    with psycopg.connect(POSTGRES_URL) as connection:
        assert connection.execute("select payload from outbox where topic = %s", [topic]).fetchall() == [(1,)]


@pytest.mark.parametrize("autocommit", [False, True])
def test_a_transaction_with_immediate_constraints_may_publish_first(autocommit: bool) -> None:
    with psycopg.connect(POSTGRES_URL, autocommit=autocommit) as connection, connection.transaction():
        connection.execute("set constraints all immediate")

        assert publish(connection, "orders.created", 1).insertion == "inserted"


def test_members_of_an_enum_count_by_their_value() -> None:
    class Name(str, Enum):  # noqa: UP042
        CREATED = "enum.created"

    with psycopg.connect(POSTGRES_URL) as connection, connection.transaction():
        first = publish(connection, "enum.created", 1, dedup_key="enum.created")

        assert publish(connection, Name.CREATED, 2, dedup_key=Name.CREATED) == Published(first.id, Insertion.DUPLICATE)
