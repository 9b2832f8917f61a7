from outboxd import Message, cancel, idempotency_key, json_of, post, retry, setting


def handle(message: Message) -> None:
    order = json_of(message)
    if not isinstance(order, dict) or "total" not in order:
        raise cancel("the payload is not an order: it has no total")
    if order["total"] < 0:
        raise cancel("an order cannot cost less than nothing")

    # The key is the same on every attempt, so the target can ignore a duplicate.
    response = post(setting("url"), order, {"idempotency-key": idempotency_key("order")})
    if response.status < 300:
        return
    # Cancel only if the target rejects this order. Other errors, such as a 401, can clear.
    if response.status in (400, 422):
        raise cancel(f"HTTP {response.status}: {response.text}")
    # Retry after the target's Retry-After delay, or with the default backoff.
    raise retry(f"HTTP {response.status}", response.retry_after_ms)
