"""The delay of a record at a consumer with Kafka's protocol. Needs Java, Maven and Go."""

import re
from statistics import median

import servers

from .common import Settings, Table
from .kafka_protocol import Side, kafka, load_program, run, thalweg, tool
from .turns import TURNS


def end_to_end_ms(side: Side, topic: str, records: int) -> float:
    """Returns the average of Kafka's tool. It writes one record at a time, and reads all partitions."""
    flags = f"--topic {topic} --num-records {records} --producer-acks all --record-size 100"
    output = run(tool(side, "EndToEndLatency", flags))
    return float(re.findall(r"Avg latency: ([\d.]+)", output)[-1])


def many_partitions(settings: Settings) -> Table:
    """The two sides take turns. The first half of them lets the JVM compile its code, and does not count."""
    yield ["partitions", "Kafka, ms", "Thalweg, ms", "ratio"]
    with kafka(1) as first, thalweg(settings.binary, 1) as second:
        for partitions in (1, settings.size(1_000, 10)):
            topic = f"of-{partitions}"
            for side in (first, second):
                run(tool(side, "TopicCommand", f"--create --topic {topic} --partitions {partitions}"))
                # TopicCommand refuses settings that Kafka does not have.
                for setting in side.topic_settings:
                    run(tool(side, "ConfigCommand", f"--alter --topic {topic} --add-config {setting}"))
            records = settings.size(3_000, 20)
            turns = [[end_to_end_ms(side, topic, records) for side in (first, second)] for _ in range(2 * TURNS)]
            theirs, ours = map(median, zip(*turns[TURNS:], strict=True))
            yield [partitions, theirs, ours, f"{ours / theirs:.2f}"]


def followers(settings: Settings) -> Table:
    """Broker 1 leads all partitions. The consumer names its rack, or that of broker 2."""
    yield ["three replicas", "at the leader, p99, us", "at a follower, p99, us"]
    brokers = servers.separate(settings.binary, brokers=3, kafka=True, broker_flags=lambda node: [f"--rack={node}"])
    with load_program() as load, brokers as cluster:
        for topic, caching in (("cached", "true"), ("fsync", "false")):
            cluster.run(f"topic create {topic} --partitions 1 --config write.caching={caching}")
            cluster.run(f"topic reassign {topic} --replicas 1,2,3 --wait")
            cluster.run(f"topic elect-leaders {topic}")
            command = [str(load), cluster.kafka_bootstrap(), topic, "delay", str(settings.size(2_000, 100))]
            turns = [[float(run([*command, rack])) for rack in "12"] for _ in range(TURNS)]
            yield [topic, *map(median, zip(*turns, strict=True))]
