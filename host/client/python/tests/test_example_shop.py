"""docs/examples/shop works as its README says."""

import json
import os
import subprocess
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

from example_shop import EXAMPLE, Shop
from scratch import OUTBOXD


def test_an_order_is_paid_after_a_retry_and_reaches_the_warehouse(shop: Shop) -> None:
    order = shop.request("/orders", {"product": "tea", "quantity": 3})

    shop.wait_until(lambda: shop.request("/warehouse/shipments"))

    paid = shop.request(f"/orders/{order['id']}")
    assert (order["status"], paid["status"]) == ("pending", "paid")
    assert shop.request("/warehouse/shipments") == [{"order": order["id"], "charge": paid["charge_id"]}]
    command = [OUTBOXD, "messages", "list", "--json", "--topic", "payments.requested"]
    [request] = json.loads(subprocess.run(command, cwd=shop.directory, env={}, check=True, capture_output=True).stdout)
    assert (request["state"], request["attempts"]) == ("delivered", 2)


def test_its_link_opens_the_portal(shop: Shop) -> None:
    with closing(HTTPConnection("127.0.0.1", shop.port, timeout=60)) as connection:
        connection.request("GET", "/webhooks")
        link = urlsplit(connection.getresponse().headers["location"])

    def catalog() -> bytes:
        with closing(HTTPConnection(link.netloc, timeout=60)) as connection:
            connection.request("GET", "/api/catalog", headers={"authorization": f"Bearer {link.fragment}"})
            response = connection.getresponse()
            assert response.status in (200, 429, 503)
            return response.read()

    shop.wait_until(lambda: "the customer portal" in shop.log())
    shop.wait_until(lambda: b"orders.placed" in catalog())


def test_its_own_tests_pass(shop: Shop) -> None:
    command = [shop.directory / "venv/bin/pytest", "--quiet", "-p", "no:cacheprovider"]
    settings = {"PYTHONPATH": "", "PYTHONDONTWRITEBYTECODE": "1"}

    subprocess.run(command, cwd=EXAMPLE, env=os.environ | settings, check=True, timeout=120)
