"""Prepares and reads brokers with clients that outboxd does not use: client.py PROTOCOL PORT create|read DESTINATION."""

import asyncio
import json
import subprocess
import sys
from contextlib import closing
from typing import Any

Stored = dict[str, Any]
USER = "admin"
PASSWORD = "admin-password"


def kafka(port: int, verb: str, topic: str) -> list[Stored]:
    from kafka.admin import KafkaAdminClient
    from kafka.partitioner.default import murmur2

    if verb == "create":
        with closing(KafkaAdminClient(bootstrap_servers=f"127.0.0.1:{port}")) as admin:
            topics: Any = {topic: {"num_partitions": 3, "replication_factor": 1}}
            admin.create_topics(topics)
        return []
    command = ["kcat", "-C", "-b", f"127.0.0.1:{port}", "-t", topic, "-e", "-J", "-X", "fetch.wait.max.ms=50"]
    lines = subprocess.run(command, check=True, stdout=subprocess.PIPE, timeout=60).stdout.splitlines()
    stored: list[Stored] = []
    for record in map(json.loads, lines):
        headers = dict(zip(record["headers"][::2], record["headers"][1::2], strict=True))
        key = record["key"]
        more = {"partition": record["partition"], "java_hash": murmur2((key or "").encode()) & 0x7FFFFFFF}
        stored.append(message(headers.pop("outboxd-id"), key, headers, record["payload"], more))
    return stored


def amqp(port: int, verb: str, queue: str) -> list[Stored]:
    import pika

    with pika.BlockingConnection(pika.URLParameters(f"amqp://{USER}:{PASSWORD}@127.0.0.1:{port}")) as connection:
        channel = connection.channel()
        count = channel.queue_declare(queue, durable=True, passive=verb == "read").method.message_count
        channel.queue_bind(queue, "amq.topic", f"{queue}.*")
        stored: list[Stored] = []
        for _ in range(count or 0):
            got: Any = channel.basic_get(queue)
            _, properties, body = got
            headers = properties.headers
            more = {"content_type": properties.content_type, "delivery_mode": properties.delivery_mode}
            stored.append(message(properties.message_id, headers.pop("outboxd-key", None), headers, body.decode(), more))
        return stored


def nats(port: int, verb: str, subject: str) -> list[Stored]:
    return asyncio.run(jetstream(port, verb, subject))


async def jetstream(port: int, verb: str, subject: str) -> list[Stored]:
    from nats import connect

    async with await connect(f"nats://127.0.0.1:{port}", user=USER, password=PASSWORD) as client:
        streams = client.jetstream(timeout=60)
        if verb == "create":
            await streams.add_stream(name=subject, subjects=[subject], max_msg_size=100_000, duplicate_window=3600)
        stored: list[Stored] = []
        for number in range((await streams.stream_info(subject)).state.messages):
            got = await streams.get_msg(subject, number + 1)
            headers, body = dict(got.headers or {}), (got.data or b"").decode()
            stored.append(message(headers.pop("Nats-Msg-Id"), headers.pop("outboxd-key", None), headers, body, {}))
        return stored


def redis(port: int, _verb: str, stream: str) -> list[Stored]:
    from redis import Redis

    entries: Any = Redis("127.0.0.1", port, decode_responses=True).xrange(stream)
    stored: list[Stored] = []
    for _, fields in entries:
        more = {"fields": list(fields)}
        stored.append(message(fields.pop("id"), fields.pop("key", None), fields, fields.pop("payload"), more))
    return stored


def message(id_: str, key: str | None, headers: dict[str, str], body: str | None, more: Stored) -> Stored:
    return {"id": id_, "key": key, "headers": headers, "body": body, "more": more}


if __name__ == "__main__":
    protocol, port, verb, destination = sys.argv[1:]
    clients = {"kafka": kafka, "amqp": amqp, "nats": nats, "redis": redis}
    print(json.dumps(clients[protocol](int(port), verb, destination)))
