"""Queues, beside the share groups of Apache Kafka. Needs Java, Maven and Go."""

import os
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from statistics import median

import servers

from .common import Settings, Table
from .kafka_protocol import RECORD_BYTES, Side, java, kafka, load_program, thalweg

# The numbers of share consumers. They are threads of one program, and the topic has three partitions.
CONSUMERS = (1, 4)
# The measured time includes the join, and Kafka assigns partitions only with a later heartbeat. These shorten that.
GROUP_SETTINGS = "share.auto.offset.reset=earliest,share.heartbeat.interval.ms=500"
KAFKA_SETTINGS = {"group.share.min.heartbeat.interval.ms": "500", "group.share.assignment.interval.ms": "0"}


def tool(side: Side, name: str, flags: str) -> str:
    """Runs one of Kafka's tools. Returns its output."""
    command = java("1g", f"org.apache.kafka.tools.{name}", "--bootstrap-server", side.bootstrap, *flags.split())
    return subprocess.check_output(command, text=True, timeout=servers.WAIT_LIMIT)


def take_turn(settings: Settings, load: Path, side: Side, nodes: int, topic: str) -> dict[str, float]:
    """Fills a topic, and lets a new share group read it for each number of consumers."""
    count, figures = settings.size(1_000_000, 2_000), {}
    franz_go = [str(load), side.bootstrap, topic]
    subprocess.run([*franz_go, "create", str(nodes), "file.delete.delay.ms=0", *side.topic_settings], check=True)
    subprocess.run([*franz_go, "produce", str(count)], stdout=subprocess.DEVNULL, check=True)
    for consumers in CONSUMERS:
        group, case = f"{topic}-{consumers}", f"Java share consumers: {consumers}"
        tool(side, "ConfigCommand", f"--alter --group {group} --add-config {GROUP_SETTINGS}")
        os.sync()
        before = side.cpu_seconds()
        flags = f"--topic {topic} --group {group} --num-records {count} --threads {consumers} --timeout 60000"
        headings, *_, values = (line.split(", ") for line in tool(side, "ShareConsumerPerformance", flags).splitlines())
        report = dict(zip(headings, values, strict=True))
        if int(report["data.consumed.in.nMsg"]) < count:
            sys.exit(f"failed: the share consumers did not get all {count} records: {report}")
        figures[f"{case}, records/s"] = float(report["nMsg.sec"])
        figures[f"{case}, server CPU, s/GB"] = (side.cpu_seconds() - before) / (count * RECORD_BYTES / 1e9)
    subprocess.run([*franz_go, "delete", "0"], check=True)
    return figures


def against_kafka(settings: Settings) -> Table:
    """The two sides take turns. The first round lets the JVM compile its code, and does not count."""
    with load_program() as load:
        for nodes in settings.size((1, 3), (1,)):
            state = {"replication.factor": nodes, "min.isr": min(nodes, 2)}
            of_kafka = {f"share.coordinator.state.topic.{name}": str(value) for name, value in state.items()}
            figures: dict[str, tuple[list[float], list[float]]] = defaultdict(lambda: ([], []))
            with kafka(nodes, KAFKA_SETTINGS | of_kafka) as first, thalweg(settings.binary, nodes) as second:
                for number in range(settings.size(4, 2)):
                    for index, side in enumerate((first, second)):
                        for case, figure in take_turn(settings, load, side, nodes, f"round-{number}").items():
                            figures[case][index].append(figure)
            for case, both in figures.items():
                theirs, ours = (median(one[1:]) for one in both)
                yield [str(nodes), case, "Kafka", theirs, ours, f"{ours / theirs:.2f}" if theirs else ""]


def against_groups(settings: Settings) -> Table:
    """The workers of the Rust SDK. A quarter of the records wait for a retry in one case."""
    records = settings.size(400_000, 400)
    with servers.separate(settings.binary, coordinators=1) as cluster:
        command = f"bench group queue --records {records} --config write.caching=true"
        reports = [cluster.json(command) for _ in range(settings.size(3, 1))]
    of = {name: median(report[name] for report in reports) for name in reports[0] if name != "case"}
    rate, p99 = of["records_per_second"], of["end_to_end_p99_us"] / 1e3
    for case, other, theirs, ours in [
        ("a worker of the Rust SDK, records/s", "a consumer group", of["consumer_records_per_second"], rate),
        (f"the same while {records // 4:,} records wait", "none wait", rate, of["records_per_second_beside_retries"]),
        ("200 workers with jobs of 100 ms, % busy", "always busy", 100, of["slow_workers_busy_percent"]),
        ("from the write to an idle worker, p99, ms", "a consumer group", of["consumer_end_to_end_p99_us"] / 1e3, p99),
    ]:
        yield ["1", case, other, theirs, ours, f"{ours / theirs:.2f}"]


def measure(settings: Settings) -> Table:
    """Each row compares Thalweg's queues with something else."""
    yield ["brokers", "case", "compared with", "its figure", "Thalweg's queue", "ratio"]
    yield from against_groups(settings)
    yield from against_kafka(settings)
