from app import handle
from outboxd.testing import deliver


def test_an_order_is_retried_while_the_target_is_unavailable() -> None:
    delivery = deliver(
        handle,
        message={"payload": {"id": 7, "total": 12.5}},
        settings={"url": "https://hooks.example.com/orders"},
        replies=[{"status": 503}],
    )

    assert delivery.outcome == "retry", delivery.error
    assert delivery.requests[0].body == {"id": 7, "total": 12.5}
