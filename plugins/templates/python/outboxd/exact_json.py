"""Parses JSON so that a decimal that is too long for a float keeps its digits when it is written again."""

import functools
import json
import math
from collections.abc import Iterator
from typing import Any

# A shorter number has at most 15 digits, which a float always keeps.
LONG_NUMBER_LENGTH_MIN = 16


class LongFloat(float):
    """The nearest float to a decimal, with that decimal's text. A calculation returns an ordinary float."""

    text: str

    def __repr__(self) -> str:
        return self.text


def parse_float(text: str) -> float:
    number = float(text)
    if len(text) < LONG_NUMBER_LENGTH_MIN or repr(number) == text:
        return number
    patch_encoder()
    long = LongFloat(number)
    long.text = text
    return long


DECODER = json.JSONDecoder(parse_float=parse_float)


def loads(data: bytes | str) -> Any:
    return DECODER.decode(data if isinstance(data, str) else data.decode(json.detect_encoding(data), "surrogatepass"))


@functools.cache
def patch_encoder() -> None:
    """Makes `json.dumps`, and so every HTTP client, write a `LongFloat`'s text. The encoder in C has no hook for floats."""
    module: Any = json.encoder

    def iterencode(self: json.JSONEncoder, o: object, _one_shot: bool = False) -> Iterator[str]:
        def float_text(number: float) -> str:
            if isinstance(number, LongFloat):
                return number.text
            return float.__repr__(number) if math.isfinite(number) else "".join(built_in(self, number))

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

    built_in = json.JSONEncoder.iterencode
    json.JSONEncoder.iterencode = iterencode
