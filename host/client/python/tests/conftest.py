import os
import sqlite3

import django
import psycopg
import pytest
from django.conf import settings

# The tests run its connections on the thread of an event loop, which Django takes for a mistake.
os.environ["DJANGO_ALLOW_ASYNC_UNSAFE"] = "1"
settings.configure(
    DATABASES={
        "default": {
            "ENGINE": "django.db.backends.postgresql",
            "NAME": "postgres",
            "USER": "postgres",
            "HOST": os.environ["PGHOST"],
        },
        "mysql": {"ENGINE": "django.db.backends.mysql", "NAME": "shop", "USER": "shop", "HOST": os.environ["MYSQL_SOCKET"]},
        "lite": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["SQLITE_FILE"]},
    }
)
django.setup()


@pytest.fixture(autouse=True, scope="session")
def orders() -> None:
    """The application's own table."""
    with psycopg.connect(os.environ["POSTGRES_URL"]) as postgres:
        postgres.execute("create table orders (id bigint primary key)")
    with sqlite3.connect(os.environ["SQLITE_FILE"]) as sqlite:
        sqlite.execute("create table orders (id integer primary key)")


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Lists the conformance scenarios that cannot be expressed on some drivers, with the reasons."""
    from conformance import left_out

    terminalreporter.section("conformance scenarios that do not apply")
    for (scenario, reason), drivers in left_out().items():
        terminalreporter.line(f"{scenario}: {len(drivers)} drivers, such as {drivers[0]}. {reason}")
