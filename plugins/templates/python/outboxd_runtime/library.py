"""Corrects the functions of the standard library that are missing, or that would silently differ from CPython on Linux."""

import calendar
import functools
import hashlib
import hmac
import re
import time
from collections.abc import Callable
from typing import Any

from outboxd import placeholders
from outboxd.places import refusal

DIRECTIVE = re.compile(r"%([-_0^#]*)(\d*)[EO]?(.|$)", re.DOTALL)
# The C library returns an empty string for a whole format with any other directive.
KNOWN = "aAbBcCdDeFgGhHIjmMnprRStTuUVwWxXyYzZ%"
NUMBERS = "CdegGHIjklmMsSuUVwWyY"

system_strftime = time.strftime
system_hmac = hmac.HMAC.__init__
system_digest = hmac.digest


def strftime(format: str, moment: Any = None, /) -> str:
    """Has glibc's flags and directives."""
    moment = time.localtime() if moment is None else moment

    def replace(found: re.Match[str]) -> str:
        flags, width, letter = found.groups()
        if letter in ("k", "l"):
            text = str(int(system_strftime("%H" if letter == "k" else "%I", moment))).rjust(2)
        elif letter == "P":
            text = system_strftime("%p", moment).lower()
        elif letter == "s":
            text = str(calendar.timegm(moment))
        elif letter and letter in KNOWN:
            text = system_strftime(f"%{letter}", moment)
        else:
            return found[0]
        if letter in NUMBERS:
            flag = flags.replace("^", "").replace("#", "")[-1:] or ("_" if letter in "ekls" else "0")
            size = int(width or 0) if flag == "-" else max(int(width or 0), len(text))
            return str(int(text)).rjust(size, "0" if flag == "0" else " ")
        if "#" in flags and letter in "pZ":
            text = text.lower()
        elif ("^" in flags or "#" in flags and letter in "aAbBh") and letter != "P":
            text = text.upper()
        return text.rjust(int(width or 0), "0" if "0" in flags else " ")

    return DIRECTIVE.sub(replace, format)


def require_key(key: Any) -> None:
    """A signature made with a placeholder would look valid, and the receiver would reject it."""
    if isinstance(key, bytes | bytearray) and placeholders.is_in(bytes(key)):
        raise refusal("the key is a placeholder, not the secret: pass read_secret(name), or sign with secrets.hmac_sha256")


def new_hmac(self: hmac.HMAC, key: Any, *more: Any, **named: Any) -> None:
    require_key(key)
    system_hmac(self, key, *more, **named)


def digest(key: Any, msg: Any, digest: Any) -> bytes:
    require_key(key)
    return system_digest(key, msg, digest)


def checked(create: Callable[..., Any]) -> Callable[..., Any]:
    """Some APIs take a plain hash of the key and the request as the signature."""

    @functools.wraps(create)
    def create_checked(*arguments: Any, **named: Any) -> Any:
        if placeholders.marker and any(placeholders.is_in(each) for each in (*arguments, *named.values()) if type(each) is bytes):
            raise refusal("the hashed text contains a secret's placeholder, not the secret: use read_secret(name)")
        return create(*arguments, **named)

    return create_checked


def pbkdf2_hmac(hash_name: str, password: bytes, salt: bytes, iterations: int, dklen: int | None = None) -> bytes:
    """RFC 8018, 5.2. CPython has it only with OpenSSL."""
    keyed = hmac.new(bytes(password), digestmod=hash_name)
    dklen = keyed.digest_size if dklen is None else dklen
    if iterations < 1 or dklen < 1:
        raise ValueError("the number of iterations and the key length must be greater than 0")
    key = b""
    while len(key) < dklen:
        previous, block = bytes(salt) + (len(key) // keyed.digest_size + 1).to_bytes(4, "big"), 0
        for _ in range(iterations):
            mac = keyed.copy()
            mac.update(previous)
            previous = mac.digest()
            block ^= int.from_bytes(previous, "big")
        key += block.to_bytes(keyed.digest_size, "big")
    return key[:dklen]


def install() -> None:
    time.strftime = strftime
    hmac.HMAC.__init__ = new_hmac
    hmac.digest = digest
    hashlib.pbkdf2_hmac = pbkdf2_hmac
    for name in "new", "md5", "sha1", "sha256", "sha384", "sha512":
        setattr(hashlib, name, checked(getattr(hashlib, name)))
