"""The options of a Kafka record. The contract's record cannot grow, so they travel as reserved headers."""

from dataclasses import dataclass, fields
from typing import Literal

from .places import refusal

KeyConverter = Literal["string", "json", "hex"]
ValueConverter = Literal["string", "json"]


@dataclass(kw_only=True)
class KafkaOptions:
    """The converter "json" writes a string as Kafka Connect's `JsonConverter` does, with the JSON text of a schema if given."""

    partition: int | None = None
    timestamp_ms: int | None = None
    key_converter: KeyConverter | None = None
    key_schema: str | None = None
    value_converter: ValueConverter | None = None
    value_schema: str | None = None


NAMES = [each.name for each in fields(KafkaOptions)]


def key_and_headers(key: object, options: KafkaOptions) -> tuple[object, list[tuple[str, str]]]:
    given = {name: value for name in NAMES if (value := getattr(options, name, None)) is not None}
    if isinstance(key, bytes | bytearray):
        # The contract's key is a string. UTF-8 passes as it is, which suits every broker.
        try:
            key = key.decode()
        except UnicodeDecodeError:
            if options.key_converter:
                raise refusal("a binary key has no key_converter: leave it out") from None
            key = key.hex()
            given["key_converter"] = "hex"
    return key, [header_of(name, value) for name, value in given.items()]


def header_of(name: str, value: object) -> tuple[str, str]:
    match name:
        case "partition" if type(value) is not int or value < 0:
            expected = "a whole number from 0"
        case "timestamp_ms" if type(value) is not int or value <= 0:
            expected = "a whole number above 0"
        case "key_converter" if value not in ("string", "json", "hex"):
            expected = "'string', 'json' or 'hex'"
        case "value_converter" if value not in ("string", "json"):
            expected = "'string' or 'json'"
        case "key_schema" | "value_schema" if not isinstance(value, str):
            expected = "JSON text"
        case _:
            return f"outboxd:kafka-{name.replace('_', '-')}", str(value)
    raise refusal(f"{name} must be {expected}")
