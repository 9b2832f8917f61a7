from collections.abc import Sequence

from outboxd import Failure, Message, cancel, json_of, post, retry, setting


def handle_batch(messages: Sequence[Message]) -> list[Failure | None]:
    rows = [{"id": message.id, "data": json_of(message)} for message in messages]
    response = post(setting("api") + "/rows", rows)
    if response.status != 200:
        raise retry(f"HTTP {response.status}", response.retry_after_ms)
    # The API responds with the rows that it rejected: {"errors": {"ID": "reason"}}
    errors = response.json()["errors"]
    return [cancel(errors[message.id]) if message.id in errors else None for message in messages]
