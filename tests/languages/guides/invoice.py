from outboxd import Message, cancel, idempotency_key, json_of, post, retry, secret, setting


def handle(message: Message) -> None:
    order = json_of(message)
    if not isinstance(order, dict) or "email" not in order:
        raise cancel("the order has no email")

    customer = create("/customers", {"email": order["email"]}, {"idempotency-key": idempotency_key("customer")})
    # Derive the key from the order, so that two messages for one order create only one invoice.
    key = {"idempotency-key": f"invoice-{order['id']}"}
    create("/invoices", {"customer": customer, "total": order["total"]}, key)


def create(path: str, value: object, headers: dict[str, str]) -> str:
    token = {"authorization": f"Bearer {secret('BILLING_KEY')}"}
    response = post(setting("api") + path, value, token | headers)
    # Some APIs report errors with a 200, so require an ID in the response.
    if response.status < 300 and "id" in response.json():
        return response.json()["id"]
    # The order is invalid, so retrying would not help.
    if response.status == 422:
        raise cancel(f"HTTP 422: {response.text}")
    # Retry everything else, including 429 and a 401 that clears once the token is fixed.
    raise retry(f"HTTP {response.status}: {response.text}", response.retry_after_ms)
