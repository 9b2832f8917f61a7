"""Places an order with the Python guide's code and its timeouts. Usage: shop.py DRIVER URL TABLE ORDER"""

import asyncio
import importlib
import re
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

DRIVER, URL, TABLE, ORDER = *sys.argv[1:4], int(sys.argv[4])
ADDRESS = urlsplit(URL)
REPOSITORY = Path(__file__).resolve().parents[4]
GUIDE = "".join(
    (REPOSITORY / folder / "publishing-python.md").read_text() for folder in ("docs/guides", "tests/clients/examples")
)


def example(marker: str, **names: object) -> dict[str, Any]:
    """Runs the guide's block that contains `marker`, and returns its names."""
    [source] = [block for block in re.findall(r"```python\n(.*?)```", GUIDE, re.DOTALL) if marker in block]
    defined: dict[str, Any] = dict(names)
    exec(source, defined)
    if "publish" in defined:
        defined["publish"] = partial(defined["publish"], table=TABLE)
    return defined


def with_sqlalchemy() -> None:
    from sqlalchemy import create_engine
    from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column

    class Base(DeclarativeBase):
        pass

    class Order(Base):
        __tablename__ = "orders"
        id: Mapped[int] = mapped_column(primary_key=True)

    deadline = example("threading.Timer")["deadline"]
    with create_engine(URL.replace("postgres:", "postgresql+psycopg:")).connect() as connection:
        with deadline(connection.connection.driver_connection, 5):
            example("SQLAlchemy", Order=Order)["place_order"](Session(connection), ORDER)


def with_django(*, from_signal: bool) -> None:
    import django
    from django.conf import settings

    login = {"HOST": ADDRESS.hostname, "PORT": ADDRESS.port, "USER": ADDRESS.username, "NAME": ADDRESS.path[1:]}
    settings.configure(
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "OPTIONS": {"connect_timeout": 5}, **login}}
    )
    django.setup()
    from django.db import connection, models, transaction
    from django.db.models.signals import post_save

    class Order(models.Model):
        id = models.BigIntegerField(primary_key=True)

        class Meta:
            app_label = "shop"
            db_table = "orders"

    guide = example("with Django", Order=Order)

    def announce(instance: Order, created: bool, **_: object) -> None:
        if created:
            guide["publish"](connection, "orders.created", {"order": instance.pk})

    connection.ensure_connection()
    with example("threading.Timer")["deadline"](connection.connection, 5):
        if not from_signal:
            guide["place_order"](ORDER)
            return
        post_save.connect(announce, sender=Order)
        with transaction.atomic():  # pyright: ignore[reportGeneralTypeIssues]
            order = Order(id=ORDER)
            order.save(force_insert=True)
            order.save()


async def with_asyncpg() -> None:
    import asyncpg

    # Behind a pooler, prepared statements can't be kept.
    connection = await asyncpg.connect(URL, statement_cache_size=0)
    with example("call_later")["deadline"](connection, 5):
        await example("asyncpg")["place_order"](connection, ORDER)


def with_mysql(module: str) -> None:
    login = {"host": ADDRESS.hostname, "port": ADDRESS.port, "user": ADDRESS.username, "database": ADDRESS.path[1:]}
    connection = importlib.import_module(module).connect(**login, **example("TIMEOUTS")["TIMEOUTS"])
    example("PyMySQL")["place_order"](connection, ORDER)


DRIVERS: dict[str, Callable[[], None]] = {
    "sqlalchemy": with_sqlalchemy,
    "django": lambda: with_django(from_signal=False),
    "django-signal": lambda: with_django(from_signal=True),
    "asyncpg": lambda: asyncio.run(with_asyncpg()),
    "pymysql": lambda: with_mysql("pymysql"),
    "mysqlclient": lambda: with_mysql("MySQLdb"),
}
DRIVERS[DRIVER]()
