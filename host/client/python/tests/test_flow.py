"""The statements that a publish sends, with a database that is played."""

import json
from collections.abc import Iterator
from uuid import uuid4

import pytest

from outboxd_client import DedupKeyUnsettled, NewMessage
from outboxd_client.flow import Plan, Rows, run
from outboxd_client.statements import DOLLAR


def test_a_dedup_key_that_is_taken_and_freed_again_and_again_ends_with_an_error() -> None:
    plan = Plan.of([NewMessage("orders.created", 1, dedup_key="order-7")], "outbox", 100)

    with pytest.raises(DedupKeyUnsettled, match='dedup key "order-7" is taken and freed too fast'):
        run(plan.flow("postgresql", DOLLAR), lambda _sql, _values: [])


def test_an_insert_takes_no_more_than_it_can_hold() -> None:
    batches: list[int] = []

    def execute(_sql: str, values: tuple[str, ...]) -> Rows:
        rows = json.loads(values[0])
        batches.append(len(rows))
        return [(row["id"],) for row in rows]

    small, large = NewMessage("orders.created", 1), NewMessage("orders.created", "x" * (1 << 20))
    run(Plan.of([small] * 1500 + [large] * 9, "outbox", 2 << 20).flow("postgresql", DOLLAR), execute)

    assert batches == [1000, 508, 1]


def test_a_dedup_key_of_another_topic_is_no_duplicate_when_the_holder_was_just_deleted() -> None:
    plan = Plan.of([NewMessage("orders.created", 1, dedup_key="order-7")], "outbox", 100)
    results: Iterator[Rows] = iter([[], [(str(uuid4()), "orders.paid")], [(plan.rows[0]["id"],)]])

    [published] = run(plan.flow("postgresql", DOLLAR), lambda _sql, _values: next(results))

    assert published.insertion == "inserted"
