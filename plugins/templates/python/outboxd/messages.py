"""Messages for brokers and for the outbox, and checkpoints."""

import json
import math
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from componentize_py_types import Err
from wit_world.imports import brokers, context, messages, outbox

from . import answers, exact_json, sender, unchecked
from .answers import DELAY_ADVICE, Delay, Failure, milliseconds_of, not_sent, retry, well_formed
from .headers import MessageHeaders
from .kafka import NAMES, KafkaOptions, KeyConverter, ValueConverter, key_and_headers
from .places import refusal
from .sender import traced

# A mapping, or pairs as in `message.headers`.
Headers = Mapping[str, str] | Iterable[tuple[str, str]]
# Only a message whose payload is not JSON has this header.
CONTENT_TYPE = "outboxd-content-type"
JSON_TYPE = "application/json"
Bytes = bytes | bytearray | memoryview


class Message(messages.Message):
    """A committed message from the outbox. `payload` holds its bytes, whatever their type."""

    @property
    def content_type(self) -> str:
        return dict(self.headers).get(CONTENT_TYPE, JSON_TYPE)


def message_of(m: messages.Message) -> Message:
    return Message(m.id, m.topic, m.key, m.payload, MessageHeaders(m.headers), m.attempt, m.created_at_ms)


def send_to_broker(
    broker: str,
    destination: str,
    body: object,
    *,
    key: str | int | bytes | None = None,
    id: str | None = None,
    headers: Headers = (),
    partition: int | None = None,
    timestamp_ms: int | None = None,
    key_converter: KeyConverter | None = None,
    key_schema: str | None = None,
    value_converter: ValueConverter | None = None,
    value_schema: str | None = None,
) -> None:
    """Sends a message, and returns when the broker has confirmed it.

    Text and bytes go as they are, None is Kafka's tombstone, and anything else goes as JSON. A repetition is recognised by `id`:
    by default it follows the destination, key and body. Raises a `cancel` if the message itself is wrong, and a `retry`
    for any other failure. The options from `partition` on are for Kafka.
    """
    kafka = KafkaOptions(**{name: value for name, value in locals().items() if name in NAMES})
    message = outgoing(destination, body, key, id, headers, kafka)
    require_strings(broker=broker)
    note_end = unchecked.note_start()
    try:
        brokers.send(broker, message)
    except Err as error:
        raise not_sent(error.value) from None
    note_end()


def write_to_redis(
    broker: str, commands: Sequence[Sequence[str | int | float]], *, id: str | None = None, unless: tuple[str, str] | None = None
) -> None:
    """Runs commands such as ("LPUSH", "jobs", 7) together, on keys in [grants.redis]. Raises as `send_to_broker` does.

    Redis runs them once for their `id`, which by default depends on the message and the commands. While the hash and the field in
    `unless` exist, nothing is written, and this raises a `retry`.
    """
    require_strings(broker=broker)
    texts = [[word_of(word) for word in (words if isinstance(words, list | tuple) else [None])] for words in commands]
    if id is None and sender.message_id == "":
        raise refusal("in a batch, write_to_redis needs an id")
    body = json.dumps({"commands": texts} | ({"unless": unless} if unless else {}))
    last_key = "".join(texts[-1][1:2]) if texts else ""
    send_to_broker(f"{broker}:commands", last_key, body, id=id or sender.idempotency_key(body))


def word_of(word: object) -> str:
    word = word.value if isinstance(word, Enum) else word
    if isinstance(word, bool) or not isinstance(word, str | int | float | Decimal | UUID) or word != word:
        raise refusal('write_to_redis needs commands of strings and numbers, as in [("SET", key, json.dumps(order))]')
    return exact_json.digits_of(word) or str(word)


@dataclass
class BrokerMessage(KafkaOptions):
    """The arguments of `send_to_broker` for one of many messages. It needs an `id`, such as `message.id`."""

    destination: str
    body: object
    _: KW_ONLY
    id: str
    key: str | int | bytes | None = None
    headers: Headers = ()


def send_all_to_broker(broker: str, batch: Iterable[BrokerMessage]) -> list[Failure | None]:
    """Sends up to 1,000 messages without waiting in between. Returns for each what `send_to_broker` would raise, or None."""
    require_strings(broker=broker)
    prepared = [outgoing(each.destination, each.body, each.key, each.id, each.headers, each) for each in batch]
    results = brokers.send_all(broker, prepared)
    note_end = unchecked.note_start()
    if not results or not all(isinstance(result, Err) for result in results):
        note_end()
    return [answers.tracked(not_sent(result.value)) if isinstance(result, Err) else None for result in results]


def outgoing(
    destination: str, body: object, key: object, id: str | None, headers: Headers, kafka: KafkaOptions
) -> brokers.Outgoing:
    require_strings(destination=destination)
    sent = None if body is None else bytes_of(well_formed(body).encode() if isinstance(body, str) else body)
    key, options = key_and_headers(key, kafka)
    return brokers.Outgoing(destination, text_of("key", key), text_of("id", id), traced(pairs_of(headers)) + options, sent)


def publish(
    topic: str,
    payload: object,
    *,
    key: str | int | None = None,
    headers: Headers = (),
    delay: Delay | None = None,
    delay_ms: float | None = None,
    content_type: str | None = None,
) -> None:
    """Publishes a message in the transaction that marks this one delivered.

    The payload goes as JSON; bytes go as they are, and need a `content_type` unless they are JSON. If the message is wrong or not
    granted, the host ends the attempt here. Its first attempt is after `delay`, such as "5m", or `delay_ms` milliseconds.
    """
    # A handler may forward the headers of a binary message with a JSON payload.
    pairs = [(name, value) for name, value in pairs_of(headers) if name != CONTENT_TYPE]
    if content_type is not None and content_type != JSON_TYPE:
        payload = well_formed(payload).encode() if isinstance(payload, str) else payload
        if not isinstance(payload, Bytes):
            raise refusal(f"a payload of type {content_type} must be bytes or a string")
        pairs.append((CONTENT_TYPE, content_type))
    elif is_encoded(payload):
        raise refusal("the payload is already JSON, and publish would encode it again: leave out json.dumps")
    require_strings(topic=topic)
    if delay is not None and delay_ms:
        raise refusal("publish has both delay and delay_ms: leave one out")
    if answers.is_point_in_time(delay or delay_ms):
        raise refusal("the delay is a point in time: subtract the current time")
    ms = milliseconds_of(delay_ms or 0, is_bare=False) if delay is None else milliseconds_of(delay, is_bare=True)
    if ms is None or not math.isfinite(ms):
        raise refusal(f"the delay is {delay_ms if delay is None else delay!r}: {DELAY_ADVICE}")
    wait = min(max(math.ceil(ms), 0), answers.AFTER_MS_MAX)
    outbox.publish(outbox.NewMessage(topic, text_of("key", key), bytes_of(payload), pairs, wait))
    unchecked.call.has_published = True


def save(value: object) -> None:
    """Keeps a value as JSON beside the message, durably, for `saved` in a later attempt. A new step begins, with its own keys."""
    context.save(as_json(value))


def saved() -> Any:
    """The last checkpoint of this message, or None. Read it before the first request."""
    checkpoint = context.saved()
    try:
        return None if checkpoint is None else exact_json.loads(checkpoint)
    except ValueError as error:
        raise retry(f"the checkpoint has an unexpected format: {error}") from None


def bytes_of(value: object) -> bytes:
    return bytes(value) if isinstance(value, Bytes) else as_json(value)


def as_json(value: object, separators: tuple[str, str] = (",", ":")) -> bytes:
    try:
        return json.dumps(value, allow_nan=False, separators=separators).encode()
    except (TypeError, ValueError) as error:
        refusal(error)
        raise


def is_encoded(value: object) -> bool:
    """Returns whether the handler has just encoded an object, or a list of objects. The same text from elsewhere is data."""
    return isinstance(value, str) and value is exact_json.last_json and bool(re.match(r"(\[\s*)?\{", value))


def require_strings(**values: object) -> None:
    """The bindings would crash the interpreter, without naming the value or the line."""
    for name, value in values.items():
        if not isinstance(value, str):
            raise refusal(f"the {name} must be a string, not {type(value).__name__}")


def text_of(what: str, value: object, advice: str = "") -> str | None:
    if isinstance(value, Mapping) or callable(value):
        raise refusal(f"the {what} must be a string or a number{advice}")
    return None if value is None else value.decode() if isinstance(value, bytes) else well_formed(str(value))


def pairs_of(headers: Headers | None) -> list[tuple[str, str]]:
    """Leaves out headers without a value."""
    if isinstance(headers, (str, bytes)):
        raise refusal("the headers must be a dict: check the order of the arguments")
    advice = ": pass the headers themselves, not options"
    return [
        (
            name if isinstance(name, str) else str(name),
            well_formed(value) if isinstance(value, str) else text_of(f"header {name!r}", value, advice) or "",
        )
        for name, value in dict(headers or ()).items()
        if value is not None
    ]
