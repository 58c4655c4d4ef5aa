"""Queues, beside the share groups of Apache Kafka. Needs Java, Maven and Go."""

import os
import sys
from functools import partial
from pathlib import Path
from statistics import median

import servers

from .common import Settings, Table
from .kafka_protocol import CLUSTERS, RECORD_BYTES, Side, kafka, load_program, run, thalweg, tool
from .turns import Figures, against_warm_peer

# The numbers of share consumers. They are threads of one program, and the topic has three partitions.
CONSUMERS = (1, 4)
# The measured time includes the join, and Kafka assigns partitions only with a later heartbeat. These shorten that.
GROUP_SETTINGS = "share.auto.offset.reset=earliest,share.heartbeat.interval.ms=500"
KAFKA_SETTINGS = {"group.share.min.heartbeat.interval.ms": "500", "group.share.assignment.interval.ms": "0"}


def take_turn(settings: Settings, load: Path, side: Side, nodes: int, topic: str) -> Figures:
    """Fills a topic, and lets a new share group read it for each number of consumers."""
    count = settings.size(1_000_000, 2_000)
    figures: Figures = {}
    franz_go = [str(load), side.bootstrap, topic]
    run([*franz_go, "create", str(nodes), "file.delete.delay.ms=0", *side.topic_settings])
    run([*franz_go, "produce", str(count)])
    for consumers in CONSUMERS:
        group = f"{topic}-{consumers}"
        case = "1 Java share consumer" if consumers == 1 else f"{consumers} Java share consumers"
        run(tool(side, "ConfigCommand", f"--alter --group {group} --add-config {GROUP_SETTINGS}"))
        os.sync()
        before = side.cpu_seconds()
        flags = f"--topic {topic} --group {group} --num-records {count} --threads {consumers} --timeout 60000"
        output = run(tool(side, "ShareConsumerPerformance", flags))
        headings, *_, values = (line.split(", ") for line in output.splitlines())
        report = dict(zip(headings, values, strict=True))
        if int(report["data.consumed.in.nMsg"]) < count:
            sys.exit(f"failed: the share consumers did not get all {count} records: {report}")
        figures[f"{case}: records/s"] = float(report["nMsg.sec"])
        figures[f"{case}: server CPU, s/GB"] = (side.cpu_seconds() - before) / (count * RECORD_BYTES / 1e9)
    run([*franz_go, "delete", "0"])
    return figures


def against_kafka(settings: Settings) -> Table:
    """Java's share consumers. Kafka stores no locks, and syncs no acknowledgement."""
    yield ["brokers", "case", "Kafka", "Thalweg", "ratio"]
    with load_program() as load:
        for nodes, size in CLUSTERS.items():
            state = {"replication.factor": nodes, "min.isr": min(nodes, 2)}
            of_kafka = {f"share.coordinator.state.topic.{name}": str(value) for name, value in state.items()}
            with kafka(nodes, KAFKA_SETTINGS | of_kafka) as first, thalweg(settings.binary, nodes) as second:
                turns = (partial(take_turn, settings, load, side, nodes) for side in (first, second))
                figures = against_warm_peer(settings, *turns)
            heading = f"Kafka's share groups, {size}. Only Thalweg syncs"
            for case, (theirs, ours) in figures.items():
                yield [str(nodes), case, theirs, ours, settings.compare(heading, case, theirs, ours)]


def against_groups(settings: Settings) -> Table:
    """The workers of the Rust SDK. A quarter of the records wait for a retry in one case."""
    yield ["case", "compared with", "its figure", "Thalweg's queue", "ratio"]
    records = settings.size(400_000, 400)
    with servers.separate(settings.binary, coordinators=1) as cluster:
        command = f"group queue --records {records} --config write.caching=true"
        reports = [settings.load(cluster, command) for _ in range(settings.size(3, 1))]
    of = {name: median(report[name] for report in reports) for name in reports[0] if name != "case"}
    rate, p99 = of["records_per_second"], of["end_to_end_p99_us"] / 1e3
    for case, other, theirs, ours in [
        ("a worker of the Rust SDK, records/s", "a consumer group", of["consumer_records_per_second"], rate),
        (f"the same while {records // 4:,} records wait", "none wait", rate, of["records_per_second_beside_retries"]),
        ("200 workers with jobs of 100 ms, % busy", "always busy", 100, of["slow_workers_busy_percent"]),
        ("from the write to an idle worker, p99, ms", "a consumer group", of["consumer_end_to_end_p99_us"] / 1e3, p99),
    ]:
        yield [case, other, theirs, ours, f"{ours / theirs:.2f}"]
