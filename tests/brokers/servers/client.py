"""Prepares and reads brokers with clients that outboxd does not use: client.py PROTOCOL PORT VERB DESTINATION.

The verb is `create`, `delete` or `read`. Kafka's topics are only read here.
"""

import asyncio
import json
import signal
import sys
from contextlib import closing
from typing import Any

Record = Any
Stored = dict[str, Any]
SECONDS_MAX = 120
USER = "admin"
PASSWORD = "admin-password"


def kafka(port: int, _verb: str, topic: str) -> list[Stored]:
    from kafka import KafkaConsumer
    from kafka.structs import TopicPartition

    # librdkafka's mock responds wrongly to the greeting of newer versions.
    consumer: Any = KafkaConsumer(
        bootstrap_servers=f"127.0.0.1:{port}", auto_offset_reset="earliest", fetch_max_wait_ms=100, api_version=(2, 1)
    )
    with closing(consumer):
        partitions = [TopicPartition(topic, number) for number in consumer.partitions_for_topic(topic)]
        consumer.assign(partitions)
        stored: list[Stored] = []
        # Each fetch tells the true end.
        while any(consumer.position(partition) != consumer.highwater(partition) for partition in partitions):
            stored += [kafka_message(record) for batch in consumer.poll(timeout_ms=200).values() for record in batch]
        return stored


def kafka_message(record: Record) -> Stored:
    from kafka.partitioner.default import murmur2

    headers = {name: value.decode() for name, value in record.headers}
    key, body = (None if data is None else text(data) for data in (record.key, record.value))
    more = {"partition": record.partition, "timestamp": record.timestamp, "java_hash": murmur2(record.key or b"") & 0x7FFFFFFF}
    # Debezium's records have no ID of ours.
    return message(headers.pop("outboxd-id", ""), key, headers, body, more)


def amqp(port: int, verb: str, queue: str) -> list[Stored]:
    import pika

    with pika.BlockingConnection(pika.URLParameters(f"amqp://{USER}:{PASSWORD}@127.0.0.1:{port}")) as connection:
        channel = connection.channel()
        # EXCHANGE/KEY is an exchange that leads to the queue of the same name.
        exchange, _, key = queue.partition("/")
        if key:
            if verb == "delete":
                channel.exchange_delete(exchange)
            else:
                channel.exchange_declare(exchange, durable=True)
                channel.queue_bind(exchange, exchange, key)
            return []
        if verb == "delete":
            channel.queue_delete(queue)
            return []
        count = channel.queue_declare(queue, durable=True, passive=verb == "read").method.message_count
        channel.queue_bind(queue, "amq.topic", f"{queue}.*")
        stored: list[Stored] = []
        for _ in range(count or 0):
            got: Any = channel.basic_get(queue)
            _, properties, body = got
            headers = properties.headers
            names = ("content_type", "delivery_mode", "type", "correlation_id", "priority", "expiration")
            more = {name: value for name in names if (value := getattr(properties, name)) is not None}
            stored.append(message(properties.message_id, headers.pop("outboxd-key", None), headers, text(body), more))
        return stored


def nats(port: int, verb: str, subject: str) -> list[Stored]:
    return asyncio.run(jetstream(port, verb, subject))


async def jetstream(port: int, verb: str, subject: str) -> list[Stored]:
    from nats import connect

    async with await connect(f"nats://127.0.0.1:{port}", user=USER, password=PASSWORD) as client:
        streams = client.jetstream(timeout=60)
        if verb == "delete":
            await streams.delete_stream(subject)
            return []
        if verb == "create":
            await streams.add_stream(name=subject, subjects=[subject], max_msg_size=100_000, duplicate_window=3600)
        stored: list[Stored] = []
        for number in range((await streams.stream_info(subject)).state.messages):
            got = await streams.get_msg(subject, number + 1)
            headers, body = dict(got.headers or {}), text(got.data or b"")
            del headers["Nats-Msg-Id"]
            stored.append(message(headers.pop("outboxd-id"), headers.pop("outboxd-key", None), headers, body, {}))
        return stored


def redis(port: int, verb: str, stream: str) -> list[Stored]:
    from redis import Redis

    client = Redis("127.0.0.1", port, decode_responses=True, encoding_errors="backslashreplace")
    if verb == "delete":
        client.delete(stream)
    entries: Any = client.xrange(stream)
    stored: list[Stored] = []
    for _, fields in entries:
        stored.append(message(fields.pop("id"), fields.pop("key", None), fields, fields.pop("payload"), {}))
    return stored


def text(data: bytes) -> str:
    return data.decode(errors="backslashreplace")


def message(id_: str, key: str | None, headers: dict[str, str], body: str | None, more: Stored) -> Stored:
    return {"id": id_, "key": key, "headers": headers, "body": body, "more": more}


if __name__ == "__main__":
    signal.alarm(SECONDS_MAX)
    protocol, port, verb, destination = sys.argv[1:]
    clients = {"kafka": kafka, "amqp": amqp, "nats": nats, "redis": redis}
    print(json.dumps(clients[protocol](int(port), verb, destination)))
