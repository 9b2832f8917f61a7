"""A stand-in for `_ssl`, so that the standard `ssl` module imports. The host encrypts HTTPS requests and verifies certificates.

A context accepts settings and ignores them. Whatever needs encryption in the plugin raises, so nothing is sent in plain text.
"""

import os
import sys
from types import ModuleType
from typing import Any, NoReturn

# OpenSSL's values, by prefix.
CONSTANTS = {
    "PROTOCOL_": {"TLS": 2, "TLSv1": 3, "TLSv1_1": 4, "TLSv1_2": 5, "TLS_CLIENT": 16, "TLS_SERVER": 17},
    "PROTO_": {"MINIMUM_SUPPORTED": -2, "MAXIMUM_SUPPORTED": -1, "SSLv3": 0x300},
    "PROTO_TLSv1": {"": 0x301, "_1": 0x302, "_2": 0x303, "_3": 0x304},
    "CERT_": {"NONE": 0, "OPTIONAL": 1, "REQUIRED": 2},
    "VERIFY_": {"DEFAULT": 0, "CRL_CHECK_LEAF": 4, "CRL_CHECK_CHAIN": 12},
    "VERIFY_X509_": {"STRICT": 1 << 5, "TRUSTED_FIRST": 1 << 15, "PARTIAL_CHAIN": 1 << 19},
    "OP_": {"ALL": 0x80000050, "LEGACY_SERVER_CONNECT": 4, "CIPHER_SERVER_PREFERENCE": 1 << 22},
    "OP_NO_": {"SSLv2": 0, "TICKET": 1 << 14, "COMPRESSION": 1 << 17, "SSLv3": 1 << 25, "RENEGOTIATION": 1 << 30},
    "OP_NO_TLSv1": {"": 1 << 26, "_1": 1 << 28, "_2": 1 << 27, "_3": 1 << 29},
    "SSL_ERROR_": {"SSL": 1, "WANT_READ": 2, "WANT_WRITE": 3, "SYSCALL": 5, "ZERO_RETURN": 6, "EOF": 8},
    "ALERT_DESCRIPTION_": {"HANDSHAKE_FAILURE": 40, "INTERNAL_ERROR": 80},
    "HAS_": dict.fromkeys(["SNI", "ECDH", "ALPN", "TLSv1_2", "TLSv1_3"], True)
    | dict.fromkeys(["NPN", "SSLv2", "SSLv3", "TLSv1", "TLSv1_1", "PSK", "PSK_TLS13", "PHA"], False),
}
ERRORS = ["ZeroReturn", "WantRead", "WantWrite", "Syscall", "EOF"]


class SSLError(OSError):
    __module__ = "ssl"
    library = reason = None


def refuse_tls(*_: object, **__: object) -> NoReturn:
    raise SSLError("a plugin cannot encrypt a socket: use HTTPS through outboxd, urllib, requests, urllib3 or httpx")


def refuse_certificate(*_: object, **__: object) -> NoReturn:
    raise SSLError("a plugin cannot present or pin a certificate, because the relay makes its TLS connections")


def ignore(*_: object, **__: object) -> None:
    pass


def option(name: str, default: object) -> property:
    """`ssl.SSLContext` requires its base class to have descriptors."""
    return property(lambda self: vars(self).get(name, default), lambda self, value: vars(self).update({name: value}))


class Context:
    protocol = option("protocol", 2)
    options = option("options", 0)
    verify_flags = option("verify_flags", 0)
    verify_mode = option("verify_mode", 2)
    minimum_version = option("minimum_version", 0x303)
    maximum_version = option("maximum_version", -1)
    check_hostname = True
    post_handshake_auth = False
    keylog_filename = None

    load_verify_locations = set_default_verify_paths = set_ciphers = set_ecdh_curve = _set_alpn_protocols = ignore
    load_cert_chain = refuse_certificate

    def __new__(cls, protocol: int) -> Context:
        context = super().__new__(cls)
        vars(context)["protocol"] = protocol
        return context

    def cert_store_stats(self) -> dict[str, int]:
        return {"x509": 0, "crl": 0, "x509_ca": 0}

    def get_ca_certs(self, binary_form: bool = False) -> list[Any]:
        return []


def install() -> None:
    """Call this before `ssl`, `http.client` or `asyncio` is imported."""
    module = sys.modules["_ssl"] = ModuleType("_ssl")
    vars(module).update(
        {prefix + name: value for prefix, values in CONSTANTS.items() for name, value in values.items()},
        **{f"SSL{name}Error": type(f"SSL{name}Error", (SSLError,), {}) for name in ERRORS},
        SSLError=SSLError,
        SSLCertVerificationError=type("SSLCertVerificationError", (SSLError, ValueError), {}),
        _SSLContext=Context,
        MemoryBIO=type("MemoryBIO", (), {"__init__": refuse_tls}),
        SSLSession=type("SSLSession", (), {}),
        # urllib3 checks the name and the version.
        OPENSSL_VERSION="OpenSSL 3.0.0 (outboxd stand-in)",
        OPENSSL_VERSION_NUMBER=0x30000000,
        OPENSSL_VERSION_INFO=(3, 0, 0, 0, 0),
        _OPENSSL_API_VERSION=(3, 0, 0, 0, 0),
        _DEFAULT_CIPHERS="",
        txt2obj=lambda oid, name: (0, oid, oid, oid),
        nid2obj=refuse_tls,
        get_sigalgs=list,
        get_default_verify_paths=lambda: ("SSL_CERT_FILE", "", "SSL_CERT_DIR", ""),
        RAND_status=lambda: True,
        RAND_add=ignore,
        RAND_bytes=os.urandom,
    )
    import ssl

    ssl.SSLContext.wrap_socket = ssl.SSLContext.wrap_bio = refuse_tls
