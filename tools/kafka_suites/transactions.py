"""Suites in which each record must count once, while servers and clients are killed."""

import itertools
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from servers import Cluster, Process, wait_until

from .programs import LIMIT, ROOT, java, jvm, run


def servers_to_kill(cluster: Cluster) -> Iterator[Process]:
    """The brokers and the coordinators, again and again."""
    return itertools.cycle(server for name, server in cluster.servers.items() if not name.startswith("controller"))


def fill(cluster: Cluster, topic: str, count: int) -> None:
    """Creates a topic with the numbers below `count`."""
    cluster.run(f"topic create {topic} --partitions 1")
    cluster.run(f"produce {topic}", "".join(f"{number}\n" for number in range(count)))


def expect_numbers(cluster: Cluster, topic: str, count: int) -> None:
    """Ends the script unless the committed records are the numbers below `count`, each once."""

    def committed() -> list[int]:
        lines = cluster.run(f"consume {topic} --from-beginning --until-end --isolation read_committed")
        return sorted(map(int, lines.split()))

    wait_until(f"{topic} has {count} committed records", lambda: len(committed()) >= count)
    if committed() != list(range(count)):
        sys.exit(f"failed: {topic} does not have each of {count} records once")


def copier(cluster: Cluster, _: Path) -> None:
    """Kafka's TransactionalMessageCopier in both protocols. It also aborts some of its transactions."""
    count, kills = 200_000, 0
    fill(cluster, "input", count)
    with ExitStack() as stack:
        copiers = []
        for version in ("3.9", "4.4"):
            cluster.run(f"topic create output-{version} --partitions 3")
            flags = f"--broker-list {cluster.kafka_bootstrap()} --input-topic input --input-partition 0"
            flags += f" --output-topic output-{version} --consumer-group {version} --transactional-id {version}"
            flags += " --transaction-size 100 --transaction-timeout 20000 --enable-random-aborts"
            command = java("tools.TransactionalMessageCopier", flags, version)
            copiers.append(stack.enter_context(Process(version, command)))
        for server in itertools.islice(servers_to_kill(cluster), 10):
            running = [one for one in copiers if one.child.poll() is None]
            for one in running:
                wait_until("a copier works", lambda one=one: "consumed" in one.log.read_text())  # type: ignore[misc]
            server.restart(signal.SIGKILL)
            time.sleep(2)
            for one in running:
                if one.child.poll():
                    sys.exit(f"failed: the copier {one.name} has ended with an error")
                one.start_again(signal.SIGKILL)
            kills += len(running)
        for one in copiers:
            if one.child.wait(LIMIT) != 0:
                sys.exit(f"failed: the copier {one.name} has ended with an error")
            expect_numbers(cluster, f"output-{one.name}", count)
    print(f"{count} records in each protocol, through 10 kills of servers and {kills} of copiers")


def streams(cluster: Cluster, folder: Path) -> None:
    """Kafka's StreamsSmokeTest with exactly_once_v2 and two processors."""
    topics = "data echo max min min-suppressed min-raw dif sum sws-raw sws-suppressed cnt avg tagg fk"
    cluster.run(f"topic create {topics} --partitions 3")

    def command(name: str, mode: str) -> list[str]:
        settings = f"bootstrap.servers={cluster.kafka_bootstrap()}\nprocessing.guarantee=exactly_once_v2\n"
        (folder / name).write_text(f"{settings}session.timeout.ms=10000\nstate.dir={folder}/{name}-state\n")
        return java("streams.tests.StreamsSmokeTest", f"{folder / name} {mode}")

    with Process("first", command("first", "process")) as first, Process("second", command("second", "process")):
        wait_until("a processor runs", lambda: "-> RUNNING" in first.log.read_text())
        with Process("driver", command("driver", "run")) as driver:
            for server in itertools.islice(servers_to_kill(cluster), 5):
                time.sleep(10)
                server.restart(signal.SIGKILL)
                if server.name.endswith("2"):
                    first.start_again(signal.SIGKILL)
            driver.child.wait(LIMIT)
            if not {"ALL-RECORDS-DELIVERED", "SUCCESS"} <= set(driver.log.read_text().split()):
                sys.exit("failed: the results of Streams are wrong")


def flink(cluster: Cluster, folder: Path) -> None:
    """A Flink job that ends abruptly between a checkpoint and its commit, and continues from the checkpoint."""
    count = 3_000
    fill(cluster, "input", count)
    cluster.run("topic create output --partitions 3")
    job = [*jvm("flink-jars"), "Copy", cluster.kafka_bootstrap(), str(folder)]
    job[job.index("-cp") + 1] += f":{folder}"
    run(["javac", *job[job.index("-cp") :][:2], "-d", str(folder), str(ROOT / "tests/kafka/Copy.java")])
    ended = subprocess.run([*job, "halt"], capture_output=True, text=True, timeout=LIMIT, check=False)
    if "halting" not in ended.stdout or not cluster.json("transaction list --state ongoing"):
        sys.exit(f"{ended.stderr}\nfailed: the job has not ended with an open transaction")
    next(servers_to_kill(cluster)).restart(signal.SIGKILL)
    checkpoint = max(folder.glob("*/chk-*/_metadata"), key=lambda file: file.stat().st_mtime).parent
    with Process("Flink", [*job, checkpoint]):
        expect_numbers(cluster, "output", count)
