"""Parses JSON so that a decimal that is too long for a float keeps its digits when it is written again."""

import json
import math
from collections.abc import Iterator
from typing import Any

# A shorter number has at most 15 digits, which a float always keeps.
LONG_NUMBER_LENGTH_MIN = 16

# This call's long decimals and their texts, by ID. They are ordinary floats, since XML-RPC, YAML and others refuse a subclass.
decimals: dict[int, tuple[float, str]] = {}
# The last result of `json.dumps`.
last_json: str | None = None
system_iterencode = json.JSONEncoder.iterencode
system_encode = json.JSONEncoder.encode


def parse_float(text: str) -> float:
    number = float(text)
    if len(text) >= LONG_NUMBER_LENGTH_MIN and repr(number) != text:
        decimals[id(number)] = number, text
    return number


DECODER = json.JSONDecoder(parse_float=parse_float)


def loads(data: bytes | str) -> Any:
    return DECODER.decode(data if isinstance(data, str) else data.decode(json.detect_encoding(data), "surrogatepass"))


def digits_of(value: object) -> str | None:
    return decimals.get(id(value), (0, None))[1]


def iterencode(self: json.JSONEncoder, o: object, _one_shot: bool = False) -> Iterator[str]:
    """Makes `json.dumps`, and so every HTTP client, write a long decimal's text. The encoder in C has no hook for floats."""
    if not decimals:
        return system_iterencode(self, o, _one_shot)

    def float_text(number: float) -> str:
        return digits_of(number) or (
            float.__repr__(number) if math.isfinite(number) else "".join(system_iterencode(self, number))
        )

    module: Any = json.encoder
    return module._make_iterencode(
        {} if self.check_circular else None,
        self.default,
        module.encode_basestring_ascii if self.ensure_ascii else module.encode_basestring,
        " " * self.indent if isinstance(self.indent, int) else self.indent,
        float_text,
        self.key_separator,
        self.item_separator,
        self.sort_keys,
        self.skipkeys,
        _one_shot,
    )(o, 0)


def encode(self: json.JSONEncoder, o: object) -> str:
    global last_json
    last_json = system_encode(self, o)
    return last_json


json.JSONEncoder.iterencode = iterencode
json.JSONEncoder.encode = encode
