"""Checks what packages expect of Python: late imports, data files, time zones, `ssl`, and the state of a new process."""

import glob
import hashlib
import hmac
import logging.handlers
import os
import queue
import random
import ssl
import tempfile
import threading
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path

from outboxd import Message, cancel, idempotency_key, read_secret, secret, sender, sign_jwt

HERE = Path(__file__).parent
os.environ["REGION"] = "eu"
generator, seeded = random.Random(), random.Random(7)
state_at_build = generator.getstate()


def check(message: Message) -> None:
    late_imports_work()
    files_can_only_be_read()
    temporary_files_work()
    moment = datetime(2026, 3, 9, 21, 5, tzinfo=UTC)
    assert moment.strftime("%-d|%_m|%^b|%l:%M %P|%k|%e|%10A|%%|%Q|%f") == "9| 3|MAR| 9:05 pm|21| 9|    Monday|%|%Q|000000"
    # RFC 6070.
    assert hashlib.pbkdf2_hmac("sha1", b"password", b"salt", 2).hex() == "ea6c014dc72d6f8ccd1ed92ace1d41f0d8de8957"
    assert fails(lambda: ssl.create_default_context().wrap_socket(None), ssl.SSLError)
    assert list(ThreadPoolExecutor().map(abs, [-1, -2])) == [1, 2] and fails(threading.Thread().start, RuntimeError)
    assert os.environ["REGION"] == "eu"
    assert generator.getstate() != state_at_build and seeded.random() == random.Random(7).random()
    assert message.content_type == "application/json"
    assert idempotency_key("charge") == str(uuid.uuid5(uuid.UUID(message.id), "charge"))
    assert fails(lambda: idempotency_key(""), TypeError)
    # Every SDK derives the same key from this ID.
    sender.message_id = "01890a5d-ac96-774b-bcce-b302099a8057"
    raise cancel(f"checked; the key is {idempotency_key('charge')}")


def late_imports_work() -> None:
    from email.message import EmailMessage
    from zoneinfo import ZoneInfo

    from shop.prices import TOTAL

    mail = EmailMessage()
    mail["Subject"] = "Grüße"
    assert b"=?utf-8?q?Gr=C3=BC=C3=9Fe?=" in mail.as_bytes()
    assert datetime(2026, 7, 1, 23, tzinfo=UTC).astimezone(ZoneInfo("Europe/Berlin")).isoformat() == "2026-07-02T01:00:00+02:00"
    assert TOTAL == 12.5 and "€".encode("iso-8859-15") == b"\xa4"


def files_can_only_be_read() -> None:
    mail = HERE / "templates/mail.html"
    assert mail.read_text() == "Grüße\n" and mail.stat().st_size == 8
    assert glob.glob("**/*.html", recursive=True) == ["templates/mail.html"]
    assert list(HERE.rglob("*.html")) == [mail]
    assert next(os.walk("templates")) == ("templates", [], ["mail.html"])
    assert fails((HERE / ".env").read_text, FileNotFoundError)
    assert fails(lambda: mail.write_text(""), OSError)


def temporary_files_work() -> None:
    with tempfile.TemporaryFile() as unnamed, tempfile.SpooledTemporaryFile(1) as spooled:
        for file in unnamed, spooled:
            file.write(b"rows")
            file.seek(1)
            assert file.read() == b"ows"
    with tempfile.TemporaryDirectory() as folder, tempfile.NamedTemporaryFile("w", suffix=".csv", dir=folder) as named:
        named.write("Grüße")
        named.flush()
        (Path(folder) / "deep").mkdir()
        (Path(folder) / "deep/copy").write_text(Path(named.name).read_text())
        assert os.path.getsize(f"{folder}/deep/copy") == 7
    assert os.listdir("/tmp") == []


def sign_a_token(_: Message) -> None:
    token = sign_jwt({"iss": "shop"}, secret="JWT_KEY", algorithm="HS256", header={"kid": "7"})
    raise cancel(f"{token.split('.')[2][:12]} with a key of {len(read_secret('JWT_KEY'))} bytes")


def sign_with_a_placeholder(_: Message) -> None:
    hmac.new(secret("JWT_KEY").encode(), b"", "sha256")


def lose_a_thread(_: Message) -> None:
    assert fails(logging.handlers.QueueListener(queue.Queue()).start, RuntimeError)


def fails(action: Callable[[], object], kind: type[Exception]) -> bool:
    try:
        action()
    except kind:
        return True
    return False
