"""Places orders."""

from decimal import Decimal

from outboxd_client import publish
from sqlalchemy.orm import Session

from .models import Order

PRICES = {"tea": Decimal("4.90"), "teapot": Decimal("24.50")}
QUANTITY_MAX = 100
# A real shop takes the customer from the login.
CUSTOMER = "acme"


class InvalidOrder(Exception):
    """The customer must change the order."""


def place_order(session: Session, product: object, quantity: object) -> Order:
    """Saves an order and requests its payment. Both are committed with the session's transaction, or neither is."""
    if not isinstance(product, str) or product not in PRICES:
        raise InvalidOrder(f"product must be one of: {', '.join(PRICES)}")
    if type(quantity) is not int or not 1 <= quantity <= QUANTITY_MAX:
        raise InvalidOrder(f"quantity must be an integer from 1 to {QUANTITY_MAX}")

    order = Order(product=product, quantity=quantity)
    session.add(order)
    # Generates the ID and the defaults.
    session.flush()
    payment = {"order": order.id, "reference": order.reference, "placed_at": order.placed_at, "total": PRICES[product] * quantity}
    publish(session, "payments.requested", payment)
    publish(session, "orders.placed", {"order": order.id, "product": product, "quantity": quantity}, headers={"tenant": CUSTOMER})
    return order
