"""Measures outboxd beside Debezium's outbox event router, from one PostgreSQL to one Kafka broker. It needs an idle machine.

A rate drains a backlog for at most 20 seconds. It comes from the broker's timestamps, so it leaves out start-up.
A latency is the time from insert to append, at 200 events a second. Each key's order is checked.
Debezium is warmed up and tuned. outboxd has the Debezium guide's manifest and a new project's settings.

ONLY=PATTERN selects rows by a regular expression. STATEMENTS=1 prints each run's most expensive statements.
"""

import argparse
import itertools
import json
import os
import re
import statistics
import sys
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from databases import Postgres, free_port, output, wait_for
from servers import Debezium, Kafka, Settings, start

DRAIN_SECONDS_MAX = 20
LATENCY_EVENTS = 2000
LATENCY_EVENTS_PER_SECOND = 200
ROUTER_TABLE = """
    create table outboxevent (id uuid default gen_random_uuid(), aggregatetype text, aggregateid text, payload json);
    create publication dbz_publication for table outboxevent"""
STATEMENTS = r"""
    select calls, rows, total_exec_time::int, left(regexp_replace(query, '\s+', ' ', 'g'), 90)
    from pg_stat_statements order by 3 desc limit 6"""
CONFIG = """
database = "{database}"
admin = "127.0.0.1:{admin_port}"
brokers.events = {{ url = "kafka://{broker}", private_networks = ["127.0.0.1"] }}
"""
MANIFEST = """
component = "builtin:broker"
topics = ["*"]
grants.brokers.events = ["outbox.event.*"]
settings.broker = "events"
settings.destination = "outbox.event.{topic}"
"""


@dataclass(frozen=True)
class Outboxd:
    is_ordered: bool = True
    # The lines of its manifest about batches.
    batch: str = ""

    def manifest(self) -> str:
        return f"{MANIFEST}ordered = {json.dumps(self.is_ordered)}\n{self.batch}"


@dataclass(frozen=True)
class Row:
    # outboxd, or the settings of Debezium's connector.
    system: Outboxd | Settings
    # An expression of the event's number `i`. Without it, the row measures latency.
    key: str | None = None
    backlog: int = 100_000


TUNED = {
    "poll.interval.ms": 5,
    "max.batch.size": 4096,
    "max.queue.size": 16384,
    "producer.override.batch.size": 131072,
    "extended.headers.enabled": False,
}
SHAPES = {"a key per event": "i", "3 events per key": "i / 3", "1,000 keys": "i % 1000", "10 keys": "i % 10", "1 key": "1"}
BATCHES = "batch.count = 500\n"
RUNS = BATCHES + "batch.runs = true\n"
BASELINE = "Debezium"
ROWS = {
    BASELINE: Row(TUNED, "i / 3"),
    "Debezium, defaults": Row({}, "i / 3"),
    "unordered, batches": Row(Outboxd(is_ordered=False, batch=BATCHES), "i"),
    **{
        shape + suffix: Row(Outboxd(batch=batch), key)
        for shape, key in SHAPES.items()
        for suffix, batch in (("", ""), (", batches", BATCHES), (", runs", RUNS))
    },
    "latency: Debezium": Row({**TUNED, "poll.interval.ms": 1, "producer.override.linger.ms": 0}),
    "latency: Debezium, defaults": Row({}),
    "latency: outboxd": Row(Outboxd()),
    "latency: outboxd, runs": Row(Outboxd(batch=RUNS)),
}
WARM_UP = [Row(TUNED, "i", 200_000)] * 3


@dataclass
class Event:
    key: bytes | None
    number: int
    # Seconds since 1970.
    inserted_at: float
    appended_at: float


@dataclass
class Figures:
    # Events a second, or the median latency in milliseconds.
    value: float
    megabytes: float
    latency_p99_ms: float = 0


class Bench:
    def __init__(self, stack: ExitStack, binary: Path, needs_debezium: bool) -> None:
        self.binary = str(binary.resolve())
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.folder.chmod(0o755)
        self.names = (f"t{number}" for number in itertools.count())
        (self.folder / "plugins").mkdir()
        (self.folder / "postgres").mkdir()
        (self.folder / "postgres").chmod(0o777)
        self.database = Postgres(stack, self.folder / "postgres", "--wal_level=logical")
        self.url = self.database.url(self.database.port)
        self.kafka = Kafka(stack, self.folder)
        self.debezium = Debezium(stack, self.folder, self.kafka, self.database) if needs_debezium else None
        config = CONFIG.format(database=self.url, admin_port=free_port(), broker=self.kafka.address)
        (self.folder / "outboxd.toml").write_text(config)
        output([self.binary, "migrate"], self.folder)
        self.database.sql(ROUTER_TABLE)

    def measure(self, row: Row) -> Figures:
        name = next(self.names)
        topic = f"outbox.event.{name}"
        self.kafka.create(topic)
        self.prepare(row, name)
        with ExitStack() as stack:
            pid = self.start(stack, row.system, name)
            if not row.key:
                self.publish_steadily(row, name)
            deadline = time.monotonic() + DRAIN_SECONDS_MAX
            while self.kafka.count(topic) < (row.backlog if row.key else LATENCY_EVENTS) and time.monotonic() < deadline:
                time.sleep(0.5)
            megabytes = resident_megabytes(pid)
            if os.environ.get("STATEMENTS"):
                print(self.database.sql(STATEMENTS), flush=True)
        events = self.read(topic)
        if not isinstance(row.system, Outboxd) or row.system.is_ordered:
            check_order(events)
        return rate(events, megabytes) if row.key else latency(events, megabytes)

    def prepare(self, row: Row, name: str) -> None:
        self.database.sql("truncate outbox, outbox_keys, outboxevent")
        if not isinstance(row.system, Outboxd):
            self.database.sql(f"select pg_create_logical_replication_slot('{name}', 'pgoutput')")
        if row.key:
            inserts = "".join(insert(row, name, first, first + 99) for first in range(0, row.backlog, 100))
            self.database.sql(f"{inserts} vacuum analyze outbox; checkpoint")
        self.database.sql("select pg_stat_statements_reset()")

    def start(self, stack: ExitStack, system: Outboxd | Settings, name: str) -> int:
        """Delivers until the stack is closed. Returns the ID of the process that does it."""
        if not isinstance(system, Outboxd):
            assert self.debezium
            self.debezium.connect(stack, name, system)
            return self.debezium.process.pid
        (self.folder / "plugins/events.toml").write_text(system.manifest())
        log = self.folder / "relay.log"
        relay = start(stack, [self.binary, "run"], log)
        if not wait_for(lambda: "delivering from" in log.read_text(), 30):
            raise SystemExit(f"the relay does not start: {log.read_text()[-500:]}")
        return relay.pid

    def publish_steadily(self, row: Row, name: str) -> None:
        # Leaves start-up out of the latency.
        time.sleep(3)
        options = ["-n", f"-R{LATENCY_EVENTS_PER_SECOND}", f"-t{LATENCY_EVENTS}", "-f-"]
        output([f"{self.database.programs}/pgbench", *options, self.url], self.folder, stdin=insert(row, name, 0, 0))

    def read(self, topic: str) -> list[Event]:
        events: list[Event] = []
        for record in self.kafka.read(topic):
            payload = json.loads(record.value() or b"")
            events.append(Event(record.key(), payload["n"], payload["at"], record.timestamp()[1] / 1000))
        if len(events) < 2:
            raise SystemExit(f"only {len(events)} events have arrived in {topic}")
        return events


def insert(row: Row, topic: str, first: int, last: int) -> str:
    is_outboxd = isinstance(row.system, Outboxd)
    table = "outbox (topic, key, payload)" if is_outboxd else "outboxevent (aggregatetype, aggregateid, payload)"
    key = row.key or "random()"
    payload = "json_build_object('n', i, 'at', extract(epoch from clock_timestamp()), 'note', repeat('x', 100))"
    return f"insert into {table} select '{topic}', 'k' || {key}, {payload} from generate_series({first}, {last}) i;"


def resident_megabytes(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmRSS:")[1].split()[0]) / 1024


def check_order(events: list[Event]) -> None:
    last: dict[bytes | None, int] = {}
    for event in events:
        if last.get(event.key, -1) >= event.number:
            raise SystemExit(f"wrong order: the key {event.key!r} has {event.number} after {last[event.key]}")
        last[event.key] = event.number


def rate(events: list[Event], megabytes: float) -> Figures:
    times = [event.appended_at for event in events]
    return Figures(len(times) / (max(times) - min(times)), megabytes)


def latency(events: list[Event], megabytes: float) -> Figures:
    """Leaves out the first second, in which the producer connects."""
    warm_at = min(event.appended_at for event in events) + 1
    delays_ms = [1000 * (event.appended_at - event.inserted_at) for event in events if event.inserted_at > warm_at]
    percentiles = statistics.quantiles(delays_ms, n=100)
    return Figures(percentiles[49], megabytes, percentiles[98])


def report(results: dict[str, list[Figures]]) -> None:
    """Prints the medians of the rounds."""
    for name, runs in results.items():
        value = statistics.median(run.value for run in runs)
        if not ROWS[name].key:
            text = f"median {value:.1f} ms, 99% {statistics.median(run.latency_p99_ms for run in runs):.1f} ms"
        elif BASELINE in results:
            ratio = value / statistics.median(run.value for run in results[BASELINE])
            text = f"{value:6.0f}/s  {ratio:.3f} of Debezium"
        else:
            text = f"{value:6.0f}/s"
        print(f"{name:32} {text}  {statistics.median(run.megabytes for run in runs):.0f} MB")


def main() -> None:
    parser = argparse.ArgumentParser(prog="run", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, metavar="OUTBOXD")
    parser.add_argument("rounds", type=int, metavar="ROUNDS", nargs="?", default=3)
    arguments = parser.parse_args()
    results: dict[str, list[Figures]] = {name: [] for name in ROWS if re.search(os.environ.get("ONLY", ""), name)}
    if not results:
        parser.error(f"ONLY selects none of these rows: {'; '.join(ROWS)}")
    needs_debezium = not all(isinstance(ROWS[name].system, Outboxd) for name in results)
    with ExitStack() as stack:
        bench = Bench(stack, arguments.binary, needs_debezium)
        for row in WARM_UP if needs_debezium else []:
            bench.measure(row)
        for _ in range(arguments.rounds):
            for name, runs in results.items():
                runs.append(bench.measure(ROWS[name]))
                print(f"  {name}: {runs[-1].value:.0f}", file=sys.stderr)
    report(results)


if __name__ == "__main__":
    main()
