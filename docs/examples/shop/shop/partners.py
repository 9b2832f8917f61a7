"""Stand-ins for a payment provider and a warehouse, which would be other companies' servers. They keep their state in memory."""

from uuid import uuid4

from flask import Blueprint, request
from flask.typing import ResponseReturnValue
from standardwebhooks import Webhook, WebhookVerificationError


def payment_provider() -> Blueprint:
    provider = Blueprint("provider", __name__, url_prefix="/provider")
    charges: dict[str, str] = {}

    @provider.post("/charges")
    def create_charge() -> ResponseReturnValue:
        key = request.headers["idempotency-key"]
        is_retry = key in charges
        charge = charges.setdefault(key, f"ch_{uuid4().hex[:12]}")
        # Every first request takes the money and then fails, to show that the retry does not charge again.
        return ({"id": charge}, 201) if is_retry else ({"error": "timed out"}, 503)

    return provider


def warehouse(secret: str) -> Blueprint:
    warehouse = Blueprint("warehouse", __name__, url_prefix="/warehouse")
    shipments: dict[str, object] = {}

    @warehouse.post("/shipments")
    def create_shipment() -> ResponseReturnValue:
        try:
            payment = Webhook(secret).verify(request.get_data(), dict(request.headers))
        except WebhookVerificationError, ValueError:
            return {"error": "invalid signature"}, 401
        # A duplicate has the same ID.
        shipments.setdefault(request.headers["webhook-id"], payment)
        return "", 204

    @warehouse.get("/shipments")
    def list_shipments() -> ResponseReturnValue:
        return list(shipments.values())

    return warehouse
