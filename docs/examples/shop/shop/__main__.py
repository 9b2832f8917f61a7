"""Serves the shop and its partners' stand-ins with Flask's development server."""

import os

from sqlalchemy import create_engine

from .models import create_tables
from .partners import payment_provider, warehouse
from .portal import portal_links
from .web import create_app

engine = create_engine("sqlite:///shop.db")
create_tables(engine)
app = create_app(engine)
app.register_blueprint(payment_provider())
app.register_blueprint(warehouse(os.environ["WAREHOUSE_SECRET"]))
app.register_blueprint(portal_links(f"http://127.0.0.1:{os.environ['PORTAL_PORT']}", os.environ["PORTAL_KEY"]))
app.run(host="127.0.0.1", port=int(os.environ["PORT"]))
