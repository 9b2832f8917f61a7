"""What a payload becomes, and the warning about JSON that is encoded twice."""

import json
import sqlite3
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, IntEnum
from fractions import Fraction
from typing import Any
from uuid import UUID

import pydantic
import pydantic.v1
import pytest
import sqlmodel
from stages import SQLITE_FILE

from outboxd_client import Invalid, NewMessage, publish, publish_many


@pytest.fixture
def connection() -> Iterator[sqlite3.Connection]:
    with closing(sqlite3.connect(SQLITE_FILE)) as connection:
        connection.execute("begin immediate")
        yield connection


def stored(connection: sqlite3.Connection, payload: object, **options: Any) -> str:
    published = publish(connection, "orders.created", payload, **options)
    return connection.execute("select payload from outbox where id = ?", [str(published.id)]).fetchone()[0]


@pytest.mark.parametrize("text", ['{"order": 7}', ' [ {"order": 7}, {} ]'])
def test_a_str_that_contains_objects_is_refused_unless_it_is_encoded(connection: sqlite3.Connection, text: str) -> None:
    with pytest.raises(Invalid, match="would be encoded twice"):
        stored(connection, text)

    assert stored(connection, b'"{}"') == stored(connection, bytearray(b'"{}"')) == '"{}"'


def test_half_a_character_is_escaped(connection: sqlite3.Connection) -> None:
    assert stored(connection, ["é\ud83d"]) == r'["é\ud83d"]'


def test_a_header_without_a_value_is_left_out_and_a_time_that_has_passed_is_now(connection: sqlite3.Connection) -> None:
    passed = timedelta(seconds=-1)

    published = publish(connection, "orders.created", 1, headers={"a": "b", "trace": None}, delay=passed, expires=passed)

    [[headers]] = connection.execute("select headers from outbox where id = ?", [str(published.id)])
    assert json.loads(headers) == {"a": "b"}


@pytest.mark.parametrize("text", ["7", "null", "[urgent] call back", "{name}", "", "[1]", "[]", "[{}, 1]"])
def test_an_ordinary_str_is_a_json_string(connection: sqlite3.Connection, text: str) -> None:
    assert stored(connection, text) == f'"{text}"'


def test_keys_that_are_no_strings_become_strings(connection: sqlite3.Connection) -> None:
    assert stored(connection, {1: {1: 10**30}, None: 0.1}) == f'{{"1":{{"1":{10**30}}},"null":0.1}}'


ID = UUID("0195f3a2-7c1e-7000-8000-00000000002a")


class Status(Enum):
    PAID = "paid"
    DUE = date(2026, 1, 31)


class Priority(IntEnum):
    HIGH = 2


@dataclass(slots=True)
class Line:
    price: Decimal
    part: object = None


class Invoice(pydantic.BaseModel):
    id: UUID
    total: Decimal
    at: datetime


class OldInvoice(pydantic.v1.BaseModel):
    total: Decimal


class Customer(sqlmodel.SQLModel, table=True):
    id: int = sqlmodel.Field(primary_key=True)
    name: str


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (ID, f'"{ID}"'),
        (Decimal("12.50"), '"12.50"'),
        (Decimal("12345678901234567890.123456789012345678901"), '"12345678901234567890.123456789012345678901"'),
        (Decimal("1E-8"), '"0.00000001"'),
        (Decimal("1E+999999999"), '"1E+999999999"'),
        (datetime(2026, 1, 31, 9, 30, 0, 123456, timezone(timedelta(hours=5.5))), '"2026-01-31T09:30:00.123456+05:30"'),
        (datetime(2026, 1, 31, 9, 30), '"2026-01-31T09:30:00"'),
        (date(2026, 1, 31), '"2026-01-31"'),
        (time(9, 30, 0, 1), '"09:30:00.000001"'),
        (timedelta(minutes=10), '"PT600S"'),
        (timedelta(seconds=-1.5), '"-PT1.5S"'),
        (timedelta.max, '"PT86399999999999.999999S"'),
        ((Status.PAID, Status.DUE, Priority.HIGH, True, 10**30), f'["paid","2026-01-31",2,true,{10**30}]'),
        (Line(Decimal("0.10"), Line(Decimal(3))), '{"price":"0.10","part":{"price":"3","part":null}}'),
        (
            [Invoice(id=ID, total=Decimal("0.10"), at=datetime(2026, 1, 31, 0, 0, 0, 1, UTC))],
            f'[{{"id":"{ID}","total":"0.10","at":"2026-01-31T00:00:00.000001Z"}}]',
        ),
        (OldInvoice(total=Decimal("0.10")), '{"total":"0.10"}'),
        ({ID: 1, Status.DUE: 2, Priority.HIGH: 3, None: 4}, f'{{"{ID}":1,"2026-01-31":2,"2":3,"null":4}}'),
    ],
)
def test_common_types_are_encoded_without_losing_precision(connection: sqlite3.Connection, value: object, text: str) -> None:
    assert stored(connection, value) == text


def test_a_sqlmodel_row_is_complete_after_a_commit(connection: sqlite3.Connection) -> None:
    engine = sqlmodel.create_engine("sqlite://")
    Customer.metadata.create_all(engine)
    with sqlmodel.Session(engine) as session:
        session.add(customer := Customer(id=9, name="Ada"))
        session.commit()

        assert json.loads(stored(connection, customer)) == {"id": 9, "name": "Ada"}


def test_default_converts_only_other_types(connection: sqlite3.Connection) -> None:
    assert stored(connection, Line(Decimal(1), Fraction(1, 3)), default=str) == '{"price":"1","part":"1/3"}'
    assert stored(connection, {ID}, default=sorted) == f'["{ID}"]'


def test_a_type_that_default_rejects_publishes_nothing(connection: sqlite3.Connection) -> None:
    before = connection.total_changes

    with pytest.raises(Invalid, match="the payload is not JSON: 'Fraction' object is not iterable"):
        publish_many(connection, [NewMessage("a", {1}), NewMessage("a", Fraction(1))], default=sorted)

    assert connection.total_changes == before
