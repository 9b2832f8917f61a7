from collections.abc import Sequence

from outboxd import Failure, Message, cancel, json_of, post, retry, setting


def handle_batch(messages: Sequence[Message]) -> list[Failure | None]:
    rows = [{"id": message.id, "data": json_of(message)} for message in messages]
    answer = post(setting("api") + "/rows", rows)
    if answer.status != 200:
        raise retry(f"HTTP {answer.status}", answer.retry_after_ms)
    # The API responds with the rows that it rejected: {"errors": {"ID": "reason"}}
    errors = answer.json()["errors"]
    return [cancel(errors[message.id]) if message.id in errors else None for message in messages]
