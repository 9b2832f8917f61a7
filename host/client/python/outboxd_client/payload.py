"""Encodes a payload as JSON, and rejects or reports what would arrive changed."""

import json
from contextlib import suppress
from typing import NoReturn

from .encoding import Default, check_keys, encodable
from .errors import Invalid


def payload_text(payload: object, payload_max: int, default: Default | None = None) -> str:
    """The payload as JSON text of at most `payload_max` bytes."""
    try:
        if isinstance(payload, bytes | bytearray | memoryview):
            text = bytes(payload).decode()
            json.loads(text, parse_constant=_no_number, parse_int=str, parse_float=str)
        else:
            # A lone surrogate, which a request's JSON may contain, can only be written as an escape.
            text = _dumps(payload, default).encode(errors="backslashreplace").decode()
            json.loads(text, object_pairs_hook=check_keys, parse_int=str, parse_float=str)
        size = len(text.encode())
    except UnicodeDecodeError as error:
        raise Invalid(f"the payload is not JSON: {error}; to publish bytes, pass content_type") from error
    except (TypeError, ValueError) as error:
        raise Invalid(f"the payload is not JSON: {error}") from error
    except RecursionError as error:
        raise Invalid("the payload is not JSON that can be read: it is nested too deeply") from error
    check_size(size, payload_max)
    if isinstance(payload, str) and _is_encoded(payload):
        raise Invalid(
            "the payload is a str that contains JSON, and would be encoded twice; "
            "pass the value itself, or json.dumps(payload).encode() if you mean a string"
        )
    return text


def check_size(size: int, payload_max: int) -> None:
    if size > payload_max:
        raise Invalid(
            f"the payload has {size} bytes, more than the {payload_max} that are allowed; "
            "store the data elsewhere and publish a reference to it"
        )


def _dumps(payload: object, default: Default | None) -> str:
    encode = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode
    # Most payloads need no conversion, which is much slower than encoding. The encoder's own hook is not called for dict keys.
    with suppress(TypeError):
        return encode(payload)
    return encode(encodable(payload, default))


def _no_number(constant: str) -> NoReturn:
    raise ValueError(f"{constant} is not a valid JSON number")


def _is_encoded(text: str) -> bool:
    """Whether a string is an encoded object, or an array of those. Other text, such as the comment `[1]`, is data."""
    try:
        value = json.loads(text, parse_int=str)
    except ValueError, RecursionError:
        return False
    return all(isinstance(each, dict) for each in (value if value and isinstance(value, list) else [value]))
