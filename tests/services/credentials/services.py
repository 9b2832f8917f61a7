"""Token endpoints and protected APIs on loopback, which verify requests with Authlib, google-auth and botocore.

Writes keys and certificates into the folder that the argument names, prints two origins, and serves until its input ends.
The second origin stands in for metadata services. `/seen/CLIENT` reports what a client has done.
"""

import base64
import datetime
import hashlib
import io
import ipaddress
import json
import logging
import os
import secrets
import sys
import threading
import time
import zlib
from collections import defaultdict
from pathlib import Path
from typing import Any

import botocore.session
import google.auth.jwt
from authlib.integrations.flask_oauth2 import AuthorizationServer
from authlib.oauth2.rfc6749 import ClientMixin, grants
from authlib.oauth2.rfc7523 import JWTBearerClientAssertion
from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest, AWSResponse
from botocore.config import Config
from botocore.credentials import Credentials
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from flask import Flask, abort, request
from joserfc import jwk
from werkzeug.serving import make_server

FOLDER = Path(sys.argv[1])
CLIENT_SECRET = "canary+1/2 %41:&=é"
ROLE = Credentials("ASIACANARYKEYID", "canary-secret-key", "canary-session-token")
PEM = serialization.Encoding.PEM

os.environ["AUTHLIB_INSECURE_TRANSPORT"] = "1"
logging.getLogger("werkzeug").setLevel(logging.ERROR)
app = Flask(__name__)
app.url_map.merge_slashes = False
servers = [make_server("127.0.0.1", 0, app, threaded=True) for _ in range(2)]
ORIGINS = [f"http://127.0.0.1:{server.port}" for server in servers]
tokens: dict[str, tuple[str, float]] = {}
seen: dict[str, dict[str, list[Any]]] = defaultdict(lambda: {"fetched": [], "accepted": [], "rejected": []})


def private_pem(key: Any) -> bytes:
    """Uses PKCS #1 and SEC1 where they apply. The Google key file has PKCS #8."""
    formats = serialization.PrivateFormat
    chosen = formats.PKCS8 if isinstance(key, ed25519.Ed25519PrivateKey) else formats.TraditionalOpenSSL
    return key.private_bytes(PEM, chosen, serialization.NoEncryption())


def public_pem(key: Any) -> bytes:
    return key.public_key().public_bytes(PEM, serialization.PublicFormat.SubjectPublicKeyInfo)


def write_certificates() -> None:
    authority, now = ec.generate_private_key(ec.SECP256R1()), datetime.datetime.now(datetime.UTC)
    for name, days in {"ca": 99, "server": 99, "first": 99, "second": 7, "expired": -1}.items():
        key = authority if name == "ca" else ec.generate_private_key(ec.SECP256R1())
        certificate = (
            x509.CertificateBuilder(x509.Name.from_rfc4514_string("CN=ca"), x509.Name.from_rfc4514_string(f"CN={name}"))
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - datetime.timedelta(days=2))
            .not_valid_after(now + datetime.timedelta(days=days))
            .add_extension(x509.BasicConstraints(ca=name == "ca", path_length=None), critical=True)
            .add_extension(x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]), critical=False)
            .sign(authority, hashes.SHA256())
        )
        (FOLDER / f"{name}.pem").write_bytes(certificate.public_bytes(PEM))
        (FOLDER / f"{name}.key").write_bytes(private_pem(key))


RSA_KEY = rsa.generate_private_key(65537, 2048)
KEYS: dict[str, Any] = {
    "RS256": RSA_KEY,
    "PS256": RSA_KEY,
    "ES256": ec.generate_private_key(ec.SECP256R1()),
    "ES384": ec.generate_private_key(ec.SECP384R1()),
    "EdDSA": ed25519.Ed25519PrivateKey.generate(),
}


def issue(client: str) -> dict[str, Any]:
    token, lifetime = f"canary-{secrets.token_urlsafe()}", 5 if client.startswith("brief") else 3600
    tokens[token] = (client, time.monotonic() + lifetime)
    seen[client]["fetched"].append(time.monotonic())
    return {"access_token": token, "token_type": "Bearer", "expires_in": lifetime}


class Client(ClientMixin):
    """Its ID decides how it must authenticate: by an assertion with that algorithm, in the form, or in the header."""

    def __init__(self, client_id: str) -> None:
        self.client_id = client_id

    def get_client_id(self) -> str:
        return self.client_id

    def check_client_secret(self, client_secret: str) -> bool:
        return client_secret == CLIENT_SECRET

    def check_endpoint_auth_method(self, method: str, endpoint: str) -> bool:
        if self.client_id in KEYS:
            return method == Assertion.CLIENT_AUTH_METHOD
        return method == ("client_secret_post" if self.client_id == "form" else "client_secret_basic")

    def check_grant_type(self, grant_type: str) -> bool:
        return grant_type == "client_credentials"

    def get_allowed_scope(self, scope: str | None) -> str:
        return scope or ""

    def get_jwks(self) -> Any:
        kind = {"R": jwk.RSAKey, "P": jwk.RSAKey, "E": jwk.OKPKey if self.client_id == "EdDSA" else jwk.ECKey}[self.client_id[0]]
        return jwk.KeySet([kind.import_key(public_pem(KEYS[self.client_id]), {"kid": "key-1", "alg": self.client_id})])


class Assertion(JWTBearerClientAssertion):
    ALGORITHMS = list(KEYS)
    used: set[str] = set()

    def get_audiences(self) -> list[str]:
        return [f"{ORIGINS[0]}/token"]

    def validate_jti(self, claims: dict[str, Any], jti: str) -> bool:
        is_new = jti not in self.used
        self.used.add(jti)
        return is_new


class Grant(grants.ClientCredentialsGrant):
    TOKEN_ENDPOINT_AUTH_METHODS = ["client_secret_basic", "client_secret_post", Assertion.CLIENT_AUTH_METHOD]


oauth2 = AuthorizationServer(app, query_client=Client, save_token=lambda *_: None)
oauth2.register_grant(Grant)
oauth2.register_client_auth_method(Assertion.CLIENT_AUTH_METHOD, Assertion())
oauth2.register_token_generator("default", lambda client, **_: issue(client.client_id))


@app.post("/token")
def token_endpoint() -> Any:
    return oauth2.create_token_response()


@app.post("/api/<client>")
def api(client: str) -> Any:
    owner, expires = tokens.get(request.headers.get("authorization", "").removeprefix("Bearer "), ("", 0))
    is_valid = owner == client and time.monotonic() < expires
    seen[client]["accepted" if is_valid else "rejected"].append(request.get_data(as_text=True))
    return "", 200 if is_valid else 401


@app.get("/seen/<client>")
def report(client: str) -> Any:
    return seen[client]


@app.post("/google/token")
def google_token() -> Any:
    certs = {"key-1": public_pem(RSA_KEY)}
    claims = google.auth.jwt.decode(request.form["assertion"], certs, audience="https://oauth2.googleapis.com/token")
    assert request.form["grant_type"] == "urn:ietf:params:oauth:grant-type:jwt-bearer"
    assert claims["iss"] == "relay@shop.iam.gserviceaccount.com"
    if "target_audience" in claims:
        return {"id_token": issue(claims["target_audience"])["access_token"]}
    return issue(claims.get("sub", claims["scope"]))


@app.get("/computeMetadata/v1/instance/service-accounts/default/<kind>")
def google_metadata(kind: str) -> Any:
    assert request.headers["metadata-flavor"] == "Google"
    return issue(request.args["scopes"]) if kind == "token" else issue(request.args["audience"])["access_token"]


def role_keys() -> dict[str, Any]:
    expires = (datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=1)).strftime("%Y-%m-%dT%H:%M:%SZ")
    return {"AccessKeyId": ROLE.access_key, "SecretAccessKey": ROLE.secret_key, "Token": ROLE.token, "Expiration": expires}


@app.get("/container")
def container_role() -> Any:
    return role_keys() if request.headers["authorization"] == "canary-pod-token" else abort(403)


@app.put("/latest/api/token")
def instance_session() -> str:
    return "session" if request.headers["x-aws-ec2-metadata-token-ttl-seconds"].isdigit() else abort(400)


@app.get("/latest/meta-data/iam/security-credentials/")
@app.get("/latest/meta-data/iam/security-credentials/<role>")
def instance_role(role: str | None = None) -> Any:
    if request.headers.get("x-aws-ec2-metadata-token") != "session":
        abort(401)
    return {None: "relay", "relay": role_keys()}[role]


@app.route("/aws/<path:_>", methods=["GET", "PUT", "POST"])
def aws(_: str) -> Any:
    """Signs the request again as botocore would, checks its checksums, and returns its body."""
    fields = dict(field.split("=") for field in request.headers["authorization"].split(" ", 1)[1].split(", "))
    key_id, _, region, service, _ = fields["Credential"].split("/")
    names, body = fields["SignedHeaders"].split(";"), request.get_data()
    url = request.host_url.rstrip("/") + request.environ["RAW_URI"]
    again = AWSRequest(request.method, url, {name: request.headers[name] for name in names}, body)
    again.context["timestamp"] = request.headers["x-amz-date"]
    signer = (S3SigV4Auth if service == "s3" else SigV4Auth)(ROLE, service, region)
    assert fields["Signature"] == signer.signature(signer.string_to_sign(again, signer.canonical_request(again)), again)
    assert (key_id, request.headers["x-amz-security-token"]) == (ROLE.access_key, ROLE.token)
    assert all(name.lower() in names for name in request.headers.keys() if name.lower().startswith("x-amz-"))
    if service == "s3":
        assert request.headers["x-amz-content-sha256"] == hashlib.sha256(body).hexdigest()
        assert "content-encoding" not in request.headers and "x-amz-trailer" not in request.headers
    checksums = {"CRC32": zlib.crc32(body).to_bytes(4, "big"), "SHA256": hashlib.sha256(body).digest()}
    if algorithm := request.headers.get("x-amz-sdk-checksum-algorithm"):
        assert base64.b64decode(request.headers[f"x-amz-checksum-{algorithm}"]) == checksums[algorithm]
    return body


def sdk_requests() -> list[dict[str, Any]]:
    """Records what botocore would send with dummy keys. Its payload hash and checksums depend on the scheme and settings."""
    recorded: list[dict[str, Any]] = []

    class NoBody:
        def stream(self) -> list[bytes]:
            return []

    def record(request: Any, **_: Any) -> AWSResponse:
        body = request.body.read() if hasattr(request.body, "read") else request.body or b""
        headers = {name: value if isinstance(value, str) else value.decode() for name, value in request.headers.items()}
        url = request.url.replace("https://", "http://")
        recorded.append({"method": request.method, "url": url, "headers": headers, "body": body.decode()})
        return AWSResponse(url, 200, {}, NoBody())

    session = botocore.session.get_session()
    session.register("before-send", record)
    tls = ORIGINS[0].replace("http://", "https://")
    for endpoint, config, more in [
        (ORIGINS[0], Config(), {}),
        (tls, Config(), {}),
        (tls, Config(), {"ChecksumAlgorithm": "SHA256"}),
        (tls, Config(request_checksum_calculation="when_required", s3={"payload_signing_enabled": False}), {}),
    ]:
        s3 = session.create_client("s3", "eu-west-1", None, True, None, endpoint, "dummy", "dummy", "dummy", config)
        s3.put_object(Bucket="aws", Key="a b/ü+(1)//~=.txt", Body=io.BytesIO(b"uploaded"), Metadata={"a": "b  c"}, **more)
    return recorded


write_certificates()
for algorithm, private_key in KEYS.items():
    (FOLDER / f"{algorithm}.key").write_bytes(private_pem(private_key))
(FOLDER / "client-secret").write_text(CLIENT_SECRET + "\n", "utf-8")
(FOLDER / "sdk-requests.json").write_text(json.dumps(sdk_requests()))
account = {
    "type": "service_account",
    "client_email": "relay@shop.iam.gserviceaccount.com",
    "private_key_id": "key-1",
    "private_key": RSA_KEY.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()).decode(),
    "token_uri": f"{ORIGINS[0]}/google/token",
}
(FOLDER / "google.json").write_text(json.dumps(account, indent=2))
for server in servers:
    threading.Thread(target=server.serve_forever, daemon=True).start()
print(*ORIGINS, flush=True)
sys.stdin.read()
