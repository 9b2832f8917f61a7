"""What the README and docs/guides/publishing-python.md show runs as it stands."""

import asyncio
import inspect
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from random import randint
from typing import Any

import pytest
import sqlalchemy
from stages import DRIVERS, Order, Stage, outboxd

from outboxd_client.testing import assert_published, create_outbox


def examples(page: Path) -> list[str]:
    """The Python blocks of a page."""
    return re.findall(r"```python\n(.*?)```", page.read_text(), re.DOTALL)


def examples_of_the_guide() -> list[str]:
    """The guide's own blocks, and the further examples that it links to."""
    guides = Path(os.environ["GUIDES"])
    folders = [guides, guides.parents[1] / "tests/clients/examples"]
    return [example for folder in folders for example in examples(folder / "publishing-python.md")]


def test_the_readme_publishes(tmp_path: Path) -> None:
    example = examples(Path(__file__).parent.parent / "README.md")[0]
    outboxd = os.environ["OUTBOXD"]
    database = ["--database", "sqlite:shop.db"]
    subprocess.run([outboxd, "migrate", *database], check=True, cwd=tmp_path, timeout=60, stdout=subprocess.DEVNULL)

    subprocess.run([sys.executable, "-c", example], check=True, cwd=tmp_path, timeout=60)

    listed = subprocess.run([outboxd, "messages", "list", *database], check=True, cwd=tmp_path, timeout=60, capture_output=True)
    assert b"orders.created" in listed.stdout


class DjangoOrder:
    """A model of Django, as far as the page needs one."""

    class objects:
        @staticmethod
        def create(id: int) -> None:
            from django.db import connection

            with connection.cursor() as cursor:
                cursor.execute("insert into orders values (%s)", [id])


@pytest.mark.parametrize(
    ("comment", "driver", "order"),
    [
        ("SQLAlchemy", "sqlalchemy_session_psycopg", Order),
        ("SQLAlchemy", "sqlalchemy_session_mysql_pymysql", Order),
        ("PyMySQL", "mysql_pymysql", None),
        ("with Django", "django_postgres", DjangoOrder),
        ("asyncpg", "asyncpg_", None),
    ],
)
def test_the_page_on_publishing_places_an_order(comment: str, driver: str, order: object) -> None:
    [example] = [each for each in examples_of_the_guide() if comment in each]
    names: dict[str, Any] = {"Order": order}
    exec(example, names)
    number = randint(1 << 20, (1 << 31) - 1)

    async def placed() -> Stage:
        async with DRIVERS[driver].open() as stage:
            # Django's is global.
            answer = names["place_order"](*([] if driver == "django_postgres" else [stage.connection]), number)
            if inspect.isawaitable(answer):
                await answer
            return stage

    stage = asyncio.run(placed())

    [newest] = outboxd(stage, "messages", "list", "--topic", "orders.created", "--limit", "1")
    assert json.loads(outboxd(stage, "messages", "show", newest["id"])["payload"]) == {"order": number}


def test_the_guide_encodes_a_set_with_its_hook() -> None:
    [example] = [each for each in examples_of_the_guide() if "default=" in each]
    names: dict[str, Any] = {}
    exec(example, names)

    with sqlalchemy.create_engine("sqlite://").begin() as connection:
        create_outbox(connection)
        names["tag_order"](connection)

        assert assert_published(connection, "orders.tagged").payload == {"total": "12.50", "tags": ["eu", "gift"]}
