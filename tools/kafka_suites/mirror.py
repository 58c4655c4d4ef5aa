"""Follows the last part of docs/guides/mirroring.md: MirrorMaker 2 copies topics and the offsets of groups."""

import re
import subprocess
import sys
from pathlib import Path

from benchmarks.kafka_protocol import kafka
from servers import Cluster, Process, Secured, separate, wait_until

from .programs import ROOT, events, java

PARTITIONS = 3


def output_of(main_class: str, bootstrap: str, arguments: str) -> str:
    """Runs one of Kafka's tools, and returns its output."""
    command = java(f"tools.{main_class}", f"--bootstrap-server {bootstrap} {arguments}")
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def settings_of_guide() -> list[str]:
    """Returns the guide's settings for MirrorMaker, and those that a secured target needs too."""
    return re.findall(r"```properties\n(.*?)```", (ROOT / "docs/guides/mirroring.md").read_text(), re.DOTALL)


def mirror_maker(source: str, target: str, replicas: int, folder: Path, login: str) -> Process:
    """Starts MirrorMaker with the settings of the guide."""
    settings = settings_of_guide()[0].replace("kafka:9092", source).replace("thalweg:9092", target) + login
    (folder / "mirror.properties").write_text(settings.replace("factor = 3", f"factor = {replicas}"))
    return Process("MirrorMaker", java("connect.mirror.MirrorMaker", f"{folder}/mirror.properties"))


def move_clients(source: str, target: str, replicas: int, topic: str, folder: Path, *, login: str = "") -> None:
    """Moves a running producer and a running group. No record may be lost, and the group may skip none.

    `login` has MirrorMaker's settings for a secured target. The clients use them too.
    """
    (folder / "client.properties").write_text(re.sub(r"^new\.", "", login, flags=re.MULTILINE))
    settings = {source: "", target: f" --command-config {folder}/client.properties"}
    output_of("TopicCommand", source, f"--create --topic {topic} --partitions {PARTITIONS}")

    def producer(bootstrap: str, prefix: int) -> Process:
        flags = f"--bootstrap-server {bootstrap} --topic {topic} --throughput 100 --acks -1 --value-prefix {prefix}"
        return Process("producer", java("tools.VerifiableProducer", flags + settings[bootstrap]))

    def consumer(bootstrap: str) -> Process:
        # Without an offset the member would begin at the end, and skip records.
        flags = f"--bootstrap-server {bootstrap} --topic {topic} --group-id {topic} --verbose --reset-policy"
        start = "earliest" if bootstrap == source else "latest"
        return Process("consumer", java("tools.VerifiableConsumer", f"{flags} {start}{settings[bootstrap]}"))

    def values(process: Process, name: str) -> list[str]:
        return [event["value"] for event in events(process, name)]

    def group_offsets(bootstrap: str) -> list[int]:
        flags = f"--describe --group {topic}{settings[bootstrap]}"
        described = output_of("consumer.group.ConsumerGroupCommand", bootstrap, flags)
        return [int(offset) for offset in re.findall(rf"^{topic} +{topic} +\d+ +(\d+) ", described, re.MULTILINE)]

    def ends(bootstrap: str) -> str:
        return output_of("GetOffsetShell", bootstrap, f"--topic {topic}{settings[bootstrap]}")

    with producer(source, 1) as writer, consumer(source) as reader:
        wait_until("the group has read some records", lambda: len(values(reader, "record_data")) > 500)
        with mirror_maker(source, target, replicas, folder, login):
            wait_until("the group has offsets in the copy", lambda: sum(map(bool, group_offsets(target))) == PARTITIONS)
            reader.stop()
            read = values(reader, "record_data")
            wait_until("the group lags", lambda: len(values(writer, "producer_send_success")) > len(read) + 300)
            writer.stop()
            wait_until("all records are copied", lambda: ends(source) == ends(target))
        written = values(writer, "producer_send_success")
    with producer(target, 2) as writer, consumer(target) as reader:
        wait_until("the producer goes on", lambda: len(values(writer, "producer_send_success")) > 100)
        writer.stop()
        written += values(writer, "producer_send_success")
        wait_until("the group has all records", lambda: {*read, *values(reader, "record_data")} >= set(written))
        again = len(set(read) & set(values(reader, "record_data")))
    if again == len(read):
        sys.exit("failed: the group has begun again")
    print(f"{len(written)} records; the group has read {again} of {len(read)} again")


def move(cluster: Cluster, folder: Path) -> None:
    """From a real Kafka to Thalweg, and the other way."""
    with kafka(1) as real:
        move_clients(real.bootstrap, cluster.kafka_bootstrap(), 1, "there", folder)
    with kafka(1) as real:
        move_clients(cluster.kafka_bootstrap(), real.bootstrap, 1, "back", folder)


def move_to_secured(server: Secured, folder: Path) -> None:
    """From a real Kafka to a Thalweg with TLS and access control, with only the rights that the guide gives."""
    (folder / "password").write_text(server.password)
    server.cluster.run(f"user create mirror --scram --password-file {folder}/password")
    server.cluster.run("acl add mirror all * group:*")
    login = settings_of_guide()[1].replace("PASSWORD", server.password).replace("ca.crt", f"{server.certs}/ca.crt")
    with kafka(1) as real:
        move_clients(real.bootstrap, server.cluster.kafka_bootstrap(), 3, "secured", folder, login=login)


def mirror(cluster: Cluster, folder: Path) -> None:
    """Between two clusters of Thalweg."""
    with separate(cluster.binary, brokers=3, coordinators=1, kafka=True) as other:
        move_clients(cluster.kafka_bootstrap(), other.kafka_bootstrap(), 3, "copied", folder)
