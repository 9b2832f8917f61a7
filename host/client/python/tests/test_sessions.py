"""ORMs with several databases, and SQLAlchemy's flush: the message is in the transaction of the rows, or is refused."""

from collections.abc import Iterator
from contextlib import closing
from itertools import count
from typing import Any

import psycopg
import pytest
import sqlalchemy
from django.db import connection, transaction
from sqlalchemy import Engine, event
from sqlalchemy.ext.horizontal_shard import ShardedSession
from sqlalchemy.orm import Session, scoped_session, sessionmaker
from stages import ENGINES, POSTGRES_URL, Base, Order

from outboxd_client import Invalid, Published, publish

ORDERS = count(1_000_000)


def engine() -> Iterator[Engine]:
    engine = sqlalchemy.create_engine(ENGINES["psycopg"][0])
    yield engine
    engine.dispose()


writer = pytest.fixture(engine, name="writer")
other = pytest.fixture(engine, name="other")


def is_atomic(order: int, published: Published) -> bool:
    """Whether one transaction wrote both."""
    with closing(psycopg.connect(POSTGRES_URL)) as observer:
        select = "select orders.xmin = outbox.xmin from orders, outbox where orders.id = %s and outbox.id = %s"
        return observer.execute(select, [order, published.id]).fetchall() == [(True,)]


def place_order(session: Any) -> tuple[int, Published]:
    order = next(ORDERS)
    with session.begin():
        session.add(Order(id=order))
        return order, publish(session, "orders.created", order)


@pytest.mark.parametrize("routes_by", ["flush", "statement"])
@pytest.mark.parametrize("publishes_first", [False, True])
def test_a_routing_session_publishes_on_its_writer(writer: Engine, other: Engine, routes_by: str, publishes_first: bool) -> None:
    class Routing(Session):
        def get_bind(self, mapper: Any = None, *, clause: Any = None, **_: Any) -> Engine:
            is_write = self._flushing if routes_by == "flush" else getattr(clause, "is_dml", False)
            return writer if is_write else other

    order = next(ORDERS)
    with Routing() as session, session.begin():
        session.get(Order, order)
        published = publish(session, "orders.created", order) if publishes_first else None
        if routes_by == "flush":
            session.add(Order(id=order))
        else:
            session.execute(sqlalchemy.insert(Base.metadata.tables["orders"]).values(id=order))
        published = published or publish(session, "orders.created", order)

    assert is_atomic(order, published)


@pytest.mark.parametrize("key", [Order, Base, Order.__table__])
def test_a_session_without_a_default_bind_publishes_where_it_wrote(writer: Engine, key: Any) -> None:
    session = scoped_session(sessionmaker(binds={key: writer}))

    assert is_atomic(*place_order(session))


def test_a_session_that_wrote_on_another_bind_is_refused_with_advice_that_works(writer: Engine, other: Engine) -> None:
    with Session(other, binds={Order: writer}) as session:
        with pytest.raises(Invalid, match="on another bind than the one that the message would use: flush it and pass"):
            place_order(session)

        with session.begin():
            session.add(Order(id=(order := next(ORDERS))))
            session.flush()
            published = publish(session.connection(bind_arguments={"mapper": Order}), "orders.created", order)

    assert is_atomic(order, published)


def test_a_read_on_the_default_bind_does_not_hide_a_write_on_another(writer: Engine, other: Engine) -> None:
    with Session(other, binds={Order: writer}) as session, session.begin():
        session.execute(sqlalchemy.text("select 1"))
        session.add(Order(id=next(ORDERS)))
        with session.begin_nested(), pytest.raises(Invalid, match="on another bind"):
            publish(session, "orders.created", 1)


def test_a_sharded_session_publishes_on_the_one_shard_that_it_wrote_on(writer: Engine, other: Engine) -> None:
    shards = {"0": writer, "1": other}
    with ShardedSession(
        shards=shards,
        shard_chooser=lambda mapper, instance, clause=None: str(instance.id % 2),
        identity_chooser=lambda *_, **__: shards,
        execute_chooser=lambda _: shards,
    ) as session:
        assert is_atomic(*place_order(session))
        assert is_atomic(*place_order(session))

        with session.begin():
            session.scalars(sqlalchemy.select(Order).limit(1)).all()
            session.add(Order(id=(order := next(ORDERS))))
            published = publish(session, "orders.created", order)
            session.add(Order(id=next(ORDERS)))
            with pytest.raises(Invalid, match="has no default bind, and has written on 2 connections"):
                publish(session, "orders.created", 1)

    assert is_atomic(order, published)


def test_a_session_that_joins_an_outer_transaction_publishes_in_it(writer: Engine) -> None:
    count = sqlalchemy.text("select count(*) from outbox where id = :id")
    with writer.connect() as outer:
        outer.begin()
        _, published = place_order(Session(outer, join_transaction_mode="create_savepoint"))
        assert outer.scalar(count, {"id": published.id}) == 1
        outer.rollback()

        assert outer.scalar(count, {"id": published.id}) == 0


def test_a_session_without_autoflush_is_flushed_too(writer: Engine) -> None:
    with Session(writer, autoflush=False) as session, session.begin():
        session.add(Order(id=next(ORDERS)))
        publish(session, "orders.created", 1)

        assert not session.new


@pytest.mark.parametrize("name", ["before_flush", "after_flush", "after_flush_postexec", "before_commit"])
def test_a_session_event_may_publish(writer: Engine, name: str) -> None:
    published: list[Published] = []
    with Session(writer) as session, session.begin():
        event.listen(session, name, lambda *_: published.append(publish(session, "orders.created", 1)))
        session.add(Order(id=(order := next(ORDERS))))

    assert [is_atomic(order, each) for each in published] == [True]


def test_django_names_the_connection_that_is_in_the_transaction() -> None:
    advice = r'inside "with transaction.atomic\(\):", or pass connections\["lite"\], which is in one'
    with transaction.Atomic("lite", savepoint=True, durable=False), pytest.raises(Invalid, match=advice):
        publish(connection, "orders.created", 1)
