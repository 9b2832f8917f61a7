"""Binary payloads: what the relay reads, what the test helpers match, and what is refused."""

import json
from base64 import b64decode

import pytest
from scratch import Database

from outboxd_client import Invalid, publish
from outboxd_client.testing import assert_not_published, assert_published, create_outbox, published

PROTOBUF = "application/x-protobuf"


def test_any_bytes_reach_the_relay_and_the_test_helpers(database: Database) -> None:
    create_outbox(database.engine)
    payloads = [b"", b"\0\xff", b"null", bytes(range(256)) * 4096]
    with database.engine.begin() as connection:
        ids = [publish(connection, "orders", memoryview(payload), content_type=PROTOBUF).id for payload in payloads]
        publish(connection, "orders", None)

    assert [message.payload for message in published(database.engine, content_type=PROTOBUF)] == payloads
    assert assert_published(database.engine, "orders", b"\0\xff", content_type=PROTOBUF).headers == {}
    assert assert_published(database.engine, "orders", None).content_type is None
    assert_not_published(database.engine, "orders", b"\0\xff", content_type="image/png")
    with pytest.raises(AssertionError, match=r"payload b'\\x01', found 0"):
        assert_published(database.engine, "orders", b"\1", content_type=PROTOBUF)
    shown = json.loads(database.outboxd("messages", "show", str(ids[1]), "--json"))
    assert (b64decode(shown["payload_base64"]), shown["content_type"]) == (b"\0\xff", PROTOBUF)


def test_a_wrong_binary_message_is_refused_before_anything_is_written(database: Database) -> None:
    create_outbox(database.engine)
    with database.engine.begin() as connection:
        with pytest.raises(Invalid, match="to publish bytes, pass content_type"):
            publish(connection, "orders", b"\xff")
        with pytest.raises(Invalid, match="of type str; with a content type, pass bytes"):
            publish(connection, "orders", "text", content_type="text/plain")
        with pytest.raises(Invalid, match="the payload has 4 bytes, more than the 3"):
            publish(connection, "orders", b"1234", content_type=PROTOBUF, payload_max=3)
        with pytest.raises(Invalid, match="is reserved"):
            publish(connection, "orders", {}, headers={"outboxd-content-type": PROTOBUF})
        for content_type in ["", "protobuf", "a/b\n", "é/b", "a/b;{{secret:A}}", "a/" + "b" * 254]:
            with pytest.raises(Invalid, match="use a media type"):
                publish(connection, "orders", b"", content_type=content_type)

    assert_not_published(database.engine)
