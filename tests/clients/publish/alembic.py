"""Runs the migration beside this file with Alembic's own env.py. $MODE is psycopg, asyncpg or sql."""

import io
import os
import pathlib
import shutil
import sys

import psycopg
from alembic import command
from alembic.config import Config

here = pathlib.Path(__file__).parent
(here / "versions").mkdir()
(here / "versions" / "0001_orders.py").write_text("""
from alembic import op
revision = "0001"
down_revision = None
def upgrade():
    op.execute("create table orders (id bigint primary key)")
""")
(here / "versions" / "0002_outbox.py").write_text((here / "page.py").read_text())
(here / "versions" / "outbox.sql").write_text((here / "outbox.sql").read_text())
url = sys.argv[1]
mode = os.environ["MODE"]
template = "async" if mode == "asyncpg" else "generic"
script = io.StringIO()
config = Config(output_buffer=script)
shutil.copy(pathlib.Path(config.get_template_directory(), template, "env.py"), here)
config.set_main_option("script_location", str(here))
driver = "asyncpg" if mode == "asyncpg" else "psycopg"
config.set_main_option("sqlalchemy.url", url.replace("postgres://", f"postgresql+{driver}://").partition("?")[0])
command.upgrade(config, "head", sql=mode == "sql")
if mode == "sql":
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(script.getvalue())
