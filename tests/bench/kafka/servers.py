"""Starts a Kafka broker, and Kafka Connect with Debezium, on loopback."""

import json
import os
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, KafkaException, Message, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from databases import ENVIRONMENT, Postgres, free_port, output, wait_for

Settings = Mapping[str, object]
PARTITIONS = 12
CLUSTER_ID = "b3V0Ym94ZC1jbHVzdGVyMQ"


def start(stack: ExitStack, command: list[str], log: Path) -> subprocess.Popen[bytes]:
    """Starts a process in the folder of its log. It is killed with the stack."""
    with log.open("w") as file:
        process = subprocess.Popen(command, cwd=log.parent, env=ENVIRONMENT, stdout=file, stderr=file)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def java(*arguments: str) -> list[str]:
    jars = Path(os.environ["OUTBOXD_TOOLS"]).resolve() / "kafka/*"
    return ["java", "-Xms256m", "-Xmx2g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", str(jars), *arguments]


def write_properties(path: Path, settings: Settings) -> str:
    path.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
    return str(path)


def partitions(topic: str) -> list[TopicPartition]:
    return [TopicPartition(topic, number, 0) for number in range(PARTITIONS)]


class Kafka:
    """One broker, which stamps each record with the time at which it stores it."""

    def __init__(self, stack: ExitStack, folder: Path) -> None:
        self.address = f"127.0.0.1:{free_port()}"
        controller = f"127.0.0.1:{free_port()}"
        settings = {
            "process.roles": "broker,controller",
            "node.id": 1,
            "controller.quorum.voters": f"1@{controller}",
            "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://{self.address},CONTROLLER://{controller}",
            "log.dirs": folder / "kafka",
            "log.message.timestamp.type": "LogAppendTime",
            "offsets.topic.replication.factor": 1,
            "offsets.topic.num.partitions": 1,
        }
        config = write_properties(folder / "server.properties", settings)
        output(java("kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", config), folder)
        start(stack, java("kafka.Kafka", config), folder / "kafka.log")
        client: dict[str, Any] = {"bootstrap.servers": self.address, "log_level": 0, "reconnect.backoff.max.ms": 200}
        self.admin = AdminClient(client)
        self.admin.list_topics(timeout=120)
        self.consumer = Consumer({**client, "group.id": "benchmark", "enable.auto.commit": False})

    def create(self, topic: str) -> None:
        self.admin.create_topics([NewTopic(topic, PARTITIONS, 1)])[topic].result()
        if not wait_for(lambda: self.is_ready(topic), 30):
            raise SystemExit(f"the topic {topic} has no leaders")

    def is_ready(self, topic: str) -> bool:
        try:
            self.count(topic)
        except KafkaException:
            return False
        return True

    def count(self, topic: str) -> int:
        return sum(self.consumer.get_watermark_offsets(partition, timeout=10)[1] for partition in partitions(topic))

    def read(self, topic: str) -> list[Message]:
        count = self.count(topic)
        deadline = time.monotonic() + 60
        records: list[Message] = []
        self.consumer.assign(partitions(topic))
        while len(records) < count:
            if time.monotonic() > deadline:
                raise SystemExit(f"only {len(records)} of the {count} records of {topic} could be read")
            records += [record for record in self.consumer.consume(10_000, 0.2) if not record.error()]
        self.consumer.unassign()
        return records


class Debezium:
    """Runs the outbox event router on the table `outboxevent`."""

    def __init__(self, stack: ExitStack, folder: Path, kafka: Kafka, database: Postgres) -> None:
        self.database = database
        self.url = f"http://127.0.0.1:{free_port()}"
        settings = {
            "bootstrap.servers": kafka.address,
            "listeners": self.url,
            "key.converter": "org.apache.kafka.connect.storage.StringConverter",
            "value.converter": "org.apache.kafka.connect.storage.StringConverter",
            "offset.storage.file.filename": folder / "offsets",
            "plugin.discovery": "service_load",
        }
        config = write_properties(folder / "worker.properties", settings)
        log = folder / "connect.log"
        self.process = start(stack, java("org.apache.kafka.connect.cli.ConnectStandalone", config), log)
        if not wait_for(self.is_ready, 180):
            raise SystemExit(f"Kafka Connect does not start: {log.read_text()[-500:]}")

    def request(self, method: str, path: str, body: Settings | None = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(
            f"{self.url}/connectors{path}", data, {"content-type": "application/json"}, method=method
        )
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=100) as response:
                return json.loads(response.read() or "null")
        except urllib.error.HTTPError as error:
            raise OSError(f"Kafka Connect responded with {error.code}: {error.read().decode()}") from None

    def is_ready(self) -> bool:
        try:
            return self.request("GET", "") == []
        except OSError:
            return False

    def connect(self, stack: ExitStack, name: str, tuning: Settings) -> None:
        """Streams from the existing replication slot `name`. The connector and its slot are deleted with the stack."""
        settings = {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "plugin.name": "pgoutput",
            "slot.name": name,
            "database.hostname": "127.0.0.1",
            "database.port": self.database.port,
            "database.user": "postgres",
            "database.dbname": "postgres",
            "topic.prefix": name,
            "table.include.list": "public.outboxevent",
            "publication.autocreate.mode": "filtered",
            "snapshot.mode": "no_data",
            "transforms": "outbox",
            "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
        }
        self.request("PUT", f"/{name}/config", {**settings, **tuning})
        stack.callback(self.disconnect, name)
        streams = f"""
            select from pg_replication_slots join pg_stat_replication on pid = active_pid
            where slot_name = '{name}' and state <> 'startup'"""
        if not wait_for(lambda: self.database.sql(f"select exists ({streams})") == "t", 120):
            raise SystemExit(f"Debezium does not stream: {self.request('GET', f'/{name}/status')}")

    def disconnect(self, name: str) -> None:
        self.request("DELETE", f"/{name}")
        wait_for(lambda: self.database.sql(f"select active from pg_replication_slots where slot_name = '{name}'") == "f", 60)
        self.database.sql(f"select pg_drop_replication_slot('{name}')")
