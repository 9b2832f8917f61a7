"""The recipes in docs/guides, run from their pages on every database."""

import json
import shutil
import subprocess
import threading
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import sqlalchemy
import sqlalchemy.exc
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from example_shop import EXAMPLE, Shop
from scratch import HEADINGS, OUTBOXD, Database, blocks

from outboxd_client import publish
from outboxd_client.testing import assert_not_published, assert_published, create_outbox, published

GENERATED_ID = {"postgres": "bigserial", "mysql": "bigint auto_increment", "sqlite": "integer"}
LAST_ID = {"postgres": "lastval()", "mysql": "last_insert_id()", "sqlite": "last_insert_rowid()"}


# SQLAlchemy warns when it reflects the outbox, which the test does to show the problem.
@pytest.mark.filterwarnings("ignore::sqlalchemy.exc.SAWarning")
def test_alembic_ignores_the_outbox_and_nothing_else(database: Database) -> None:
    database.outboxd("migrate")
    database.script("create table outbox_items (id integer primary key)")

    def dropped(context: MigrationContext) -> set[str]:
        changes: Any = compare_metadata(context, sqlalchemy.MetaData())
        return {change[1].name for change in changes if change[0] == "remove_table"}

    contexts: list[MigrationContext] = []
    with database.engine.connect() as connection:
        alembic = SimpleNamespace(
            configure=lambda connection, **options: contexts.append(MigrationContext.configure(connection, opts=options))
        )
        code = "\n".join(blocks("guides/migrations.md", "Autogenerate", "python"))
        exec(code, {"context": alembic, "connection": connection, "target_metadata": sqlalchemy.MetaData()})

        assert dropped(contexts[0]) == {"outbox_items"}
        assert {"outbox", "outbox_keys"} < dropped(MigrationContext.configure(connection))


def create_orders(database: Database, *pages: str) -> None:
    create_outbox(database.engine)
    columns = "status varchar(100), total decimal(10, 2), charge_id varchar(100)"
    database.script(f"create table orders (id {GENERATED_ID[database.kind]} primary key, {columns})")
    for page in pages:
        database.script(*blocks(page, HEADINGS[database.kind], "sql"))


@contextmanager
def application(database: Database) -> Iterator[sqlalchemy.Connection]:
    """A connection in autocommit, with privileges on `orders` only."""
    url, user = database.engine.url, database.name[:32]
    if database.kind == "postgres":
        database.script(f"create role {user} login; grant all on orders, orders_id_seq to {user}")
        url = url.update_query_dict({"user": user})
    elif database.kind == "mysql":
        database.script(f"create user {user}@localhost; grant select, insert, update, delete on orders to {user}@localhost")
        url = url.set(username=user)
    with sqlalchemy.create_engine(url, isolation_level="AUTOCOMMIT", poolclass=sqlalchemy.NullPool).connect() as connection:
        yield connection


def test_triggers_publish_each_change_in_autocommit_and_keep_the_last_insert_id(database: Database) -> None:
    create_orders(database, "guides/triggers.md")
    with database.engine.begin() as connection:
        for _ in range(3):
            publish(connection, "unrelated", None)
    new, paid = {"id": 1, "status": 'nëw "😀"', "total": 12.5}, {"id": 1, "status": "paid", "total": 12.5}

    with application(database) as connection:
        inserted = connection.exec_driver_sql("""insert into orders (status, total) values ('nëw "😀"', 12.5)""")
        assert inserted.rowcount == 1 and (database.kind == "postgres" or inserted.lastrowid == 1)
        assert connection.exec_driver_sql("update orders set status = 'paid'").rowcount == 1
        connection.exec_driver_sql("delete from orders")
        assert connection.exec_driver_sql(f"select {LAST_ID[database.kind]}").scalar() == 1

    changes = [("insert", None, new), ("update", new, paid), ("delete", paid, None)]
    assert published(database.engine, "orders.changed") == [
        assert_published(database.engine, "orders.changed", {"op": op, "old": old, "new": new}, key="1")
        for op, old, new in changes
    ]


def test_triggers_publish_nothing_for_a_rollback_and_one_update_for_an_upsert(database: Database) -> None:
    create_orders(database, "guides/triggers.md")
    conflict = "on duplicate key update" if database.kind == "mysql" else "on conflict (id) do update set"

    with database.engine.connect() as connection:
        connection.exec_driver_sql("insert into orders (id, status) values (1, 'new'), (2, 'new')")
        connection.exec_driver_sql(f"insert into orders (id, status) values (1, 'new') {conflict} status = 'paid'")
        connection.exec_driver_sql("update orders set status = status where id = 2")
        changes = [(message.payload["op"], message.key) for message in published(connection)]
        connection.rollback()

    assert changes == [("insert", "1"), ("insert", "2"), ("update", "1"), ("update", "2")]
    assert_not_published(database.engine)


@contextmanager
def target(on_request: Callable[[str, Any], None]) -> Iterator[str]:
    """Serves a URL that reports each request's idempotency key and body, and then responds with a charge."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            on_request(self.headers["idempotency-key"], json.loads(self.rfile.read(int(self.headers["content-length"]))))
            self.send_response(201)
            self.end_headers()
            self.wfile.write(b'{"id": "ch_1"}')

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def start_relay(database: Database, directory: Path) -> subprocess.Popen[bytes]:
    """Delivers the messages that are due, with the plugins in the directory."""
    (directory / "outboxd.toml").write_text('admin = "off"\nsandbox.private_networks = ["127.0.0.0/8"]\n')
    command = [OUTBOXD, "run", "--once", "--database", database.url]
    return subprocess.Popen(command, cwd=directory)


def test_a_relay_delivers_the_changes_of_a_row_in_order(database: Database, tmp_path: Path) -> None:
    create_orders(database, "guides/triggers.md")
    database.script("insert into orders (id, total) values (1, 0);" + "update orders set total = total + 1;" * 9)
    totals: list[float] = []
    (tmp_path / "plugins").mkdir()

    with target(lambda _, change: totals.append(change["new"]["total"])) as url:
        manifest = ['component = "builtin:webhook"', 'topics = ["orders.changed"]', "ordered = true"]
        (tmp_path / "plugins/hook.toml").write_text(
            "\n".join([*manifest, f'grants.hosts = ["{url}"]', f'settings.url = "{url}"'])
        )
        assert start_relay(database, tmp_path).wait(timeout=300) == 0

    assert totals == list(range(10))


def test_a_result_is_written_back_once_despite_a_crash_and_a_lost_lease(database: Database, shop: Shop, tmp_path: Path) -> None:
    page = "guides/follow-ups.md"
    assert blocks(page, "The handler", "typescript") == [(EXAMPLE / "payment.ts").read_text()]
    create_orders(database, page)
    database.script("insert into orders (id, status) values (7, 'new'), (8, 'new')")
    with database.engine.begin() as connection:
        request = publish(connection, "payments.requested", {"order": 7, "total": "12.50"})
    keys: list[str] = []

    def on_request(key: str, _: object) -> None:
        keys.append(key)
        if len(keys) == 1:
            relay.kill()
        elif len(keys) == 2:
            # Another relay has taken the message over, and scheduled a retry.
            later = 4102444800000 if database.kind == "sqlite" else "'2100-01-01'"
            database.script(f"update outbox set state = 'pending', lease_id = null, available_at = {later}")

    (tmp_path / "plugins").mkdir()
    shutil.copy(shop.directory / "plugins/payment.ts", tmp_path / "plugins")
    with target(on_request) as url:
        [manifest] = blocks(page, "The handler", "toml")
        (tmp_path / "plugins/payment.toml").write_text(manifest.replace("https://payments.example.com", url))
        for _ in range(3):
            assert database.rows("select distinct status from orders") == [("new",)]
            database.script("update outbox set available_at = created_at")
            relay = start_relay(database, tmp_path)
            relay.wait(timeout=300)

    assert keys == [str(uuid.uuid5(uuid.UUID(str(request.id)), "charge"))] * 3
    assert database.rows("select id, status, charge_id from orders order by id") == [(7, "paid", "ch_1"), (8, "new", None)]
    # The trigger runs once for each such row.
    assert_published(database.engine, "payments.captured")
    assert len(json.loads(database.outboxd("messages", "list", "--json", "--state", "delivered"))) == 2


def test_a_written_back_result_is_published_as_a_change_except_on_mysql(database: Database) -> None:
    create_orders(database, "guides/triggers.md", "guides/follow-ups.md")
    database.script("insert into orders (id, status) values (7, 'new')")
    result = {"order": 7, "charge": "ch_1"}

    with database.engine.begin() as connection:
        if database.kind == "mysql":
            with pytest.raises(sqlalchemy.exc.OperationalError, match="1442"):
                publish(connection, "payments.captured", result)
        else:
            publish(connection, "payments.captured", result)
            assert_published(connection, "orders.changed", {"op": "update", "new": {"status": "paid"}})
