"""Readable secrets, and JSON Web Tokens that the host signs."""

import base64
import json
from collections.abc import Mapping
from typing import Literal

from componentize_py_types import Err
from wit_world.imports import secrets

from . import placeholders
from .places import refusal

Algorithm = Literal["RS256", "PS256", "ES256", "ES384", "EdDSA", "HS256"]

# Whether the plugin has had a secret or a signature, which any body may then contain.
has_secrets = False


def read_secret(name: str) -> str:
    """Returns a secret's value, for a body or a library that signs.

    The manifest and outboxd.toml must both list it in `read_secrets`.
    """
    global has_secrets
    has_secrets = True
    try:
        return secrets.read(name)
    except Err as error:
        raise PermissionError(error.value) from None


def sign_jwt(
    claims: Mapping[str, object], *, secret: str, algorithm: Algorithm, header: Mapping[str, object] | None = None
) -> str:
    """Returns a JSON Web Token with exactly these claims. `secret` names the key, and `header` has fields such as `kid`."""
    global has_secrets
    if placeholders.is_in(secret.encode()):
        raise refusal("sign_jwt needs the secret's name, not secret(name)")
    parts = [{"typ": "JWT", **(header or {}), "alg": algorithm}, dict(claims)]
    content = b".".join(encoded(json.dumps(part, separators=(",", ":")).encode()) for part in parts)
    has_secrets = True
    try:
        return (content + b"." + encoded(secrets.sign(secret, algorithm, content))).decode()
    except Err as error:
        raise ValueError(error.value) from None


def encoded(data: bytes) -> bytes:
    return base64.urlsafe_b64encode(data).rstrip(b"=")
