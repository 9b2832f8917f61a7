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
    answer = post(setting("api") + path, value, token | headers)
    # Some APIs report errors with a 200, so require an ID in the response.
    if answer.status < 300 and "id" in answer.json():
        return answer.json()["id"]
    # The order is invalid, so retrying would not help.
    if answer.status == 422:
        raise cancel(f"HTTP 422: {answer.text}")
    # Retry everything else, including 429 and a 401 that clears once the token is fixed.
    raise retry(f"HTTP {answer.status}: {answer.text}", answer.retry_after_ms)
