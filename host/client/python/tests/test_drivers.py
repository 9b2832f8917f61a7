"""A message has the same content through every driver. `test_conformance.py` covers transactions."""

import asyncio
import os
from collections.abc import Awaitable, Callable
from datetime import timedelta
from itertools import count
from uuid import uuid4

import pytest
from stages import DRIVERS, MYSQL_URL, TESTED_DRIVERS, Stage, outboxd

from outboxd_client import Insertion, Invalid, NewMessage

ORDERS = count(1)


def on_every_driver(test: Callable[[Stage], Awaitable[None]]) -> Callable[[str], None]:
    """Runs a test once a driver."""

    def run(driver: str) -> None:
        async def on_stage() -> None:
            async with DRIVERS[driver].open() as stage:
                await test(stage)

        asyncio.run(on_stage())

    run.__name__ = test.__name__
    # An ORM sends the same statements for a connection as for a session, and autocommit changes no content.
    drivers = [name for name in TESTED_DRIVERS if "_connection_" not in name and "no_autocommit" not in name]
    return pytest.mark.parametrize("driver", drivers)(run)


def new_topic() -> str:
    return f"orders.{uuid4()}"


@on_every_driver
async def test_outboxd_lists_what_was_committed(stage: Stage) -> None:
    topic = new_topic()
    async with stage.begin():
        await stage.write_order(next(ORDERS))
        published = await stage.publish(
            topic, {"größe": "100%s :a $1 ?"}, key="customer 7", headers={"trace": 'a"b'}, expires=timedelta(days=1)
        )

    assert [message["id"] for message in outboxd(stage, "messages", "list", "--topic", topic)] == [str(published.id)]
    message = outboxd(stage, "messages", "show", str(published.id))
    assert message["state"] == "pending"
    assert message["payload"] == '{"größe":"100%s :a $1 ?"}'
    assert message["key"] == "customer 7"
    assert message["headers"] == {"trace": 'a"b'}


@on_every_driver
async def test_a_payload_arrives_byte_for_byte(stage: Stage) -> None:
    payload = r"""{"b": 12345678901234567890.10,  "a": "\u00e9 é 😀 \\ \" '", "b": 1E2} """
    async with stage.begin():
        await stage.write_order(next(ORDERS))
        published = await stage.publish(new_topic(), payload.encode(), key="😀 ", headers={"é": "😀"})

    message = outboxd(stage, "messages", "show", str(published.id))
    assert (message["payload"], message["key"], message["headers"]) == (payload, "😀 ", {"é": "😀"})


@on_every_driver
async def test_many_messages_keep_their_order_and_answer_duplicates(stage: Stage) -> None:
    topic = new_topic()
    table = os.environ["MYSQL_ODD_TABLE" if stage.database == MYSQL_URL else "ODD_TABLE"]
    messages = [NewMessage(topic, n, dedup_key=str(n % 1200) if n == 0 or n > 1190 else None) for n in range(1201)]
    async with stage.begin():
        await stage.write_order(next(ORDERS))
        published = await stage.publish_many(messages, table=table)

    ids = [each.id for each in published[:1200]]
    assert ids == sorted(ids)
    assert published[1200].id == published[0].id
    assert [each.insertion for each in published] == [Insertion.INSERTED] * 1200 + [Insertion.DUPLICATE]
    newest = outboxd(stage, "messages", "list", "--topic", topic, "--limit", "1", table=table)
    assert newest[0]["id"] == str(ids[-1])


@on_every_driver
async def test_an_id_that_is_taken_is_refused(stage: Stage) -> None:
    id = uuid4()
    async with stage.begin():
        await stage.write_order(next(ORDERS))
        assert (await stage.publish(new_topic(), 1, id=id)).id == id
        with pytest.raises(Invalid, match=f"the id {id} is taken by another message"):
            await stage.publish(new_topic(), 2, id=id)
        twice = NewMessage(new_topic(), 3, id=uuid4())
        with pytest.raises(Invalid, match=f"the id {twice.id} is taken by another message"):
            await stage.publish_many([twice, twice])
