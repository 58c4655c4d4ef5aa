"""The scenario of restarts. It runs with direct connections, behind haproxy, and behind nginx."""

import signal
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import servers

from .drivers import WAIT_LIMIT, message, wait_for
from .trial import Trial, expect

KEYS = 10
TOPIC_FLAGS = "--partitions 3 --replication-factor 3 --config min.insync.replicas=2"


@contextmanager
def feeding(send: Callable[[list[int]], object]) -> Iterator[list[int]]:
    """Sends increasing numbers until the end of the block. Yields the list of sent numbers."""
    sent: list[int] = []
    stopped = threading.Event()

    def feed() -> None:
        while not stopped.wait(0.1):
            numbers = list(range(len(sent), len(sent) + 5))
            sent.extend(numbers)
            send(numbers)

    thread = threading.Thread(target=feed, daemon=True)
    thread.start()
    try:
        yield sent
    finally:
        stopped.set()
        thread.join(WAIT_LIMIT)


def check_log(lines: list[str], sent: list[int]) -> None:
    """Checks that each number is stored once, and the numbers of each key in order."""
    by_key = sorted(map(int, lines), key=lambda number: number % KEYS)
    expect(by_key, sorted(sent, key=lambda number: number % KEYS), "stored records")


def restart_all(cluster: servers.Cluster) -> None:
    """Restarts each broker and the coordinator in order, and then kills a broker."""
    steps = [(name, signal.SIGTERM) for name in cluster.servers if not name.startswith("controller")]
    for name, how in [*steps, ("broker-1", signal.SIGKILL)]:
        cluster.servers[name].restart(how)
        cluster.run("cluster health --timeout-ms 60000 --min-brokers 3")
        time.sleep(0.5)


def restart_under_command_line(trial: Trial) -> None:
    """Restarts the servers while the command line writes and reads too."""
    topic = f"{trial.name}-cli"
    trial.create_topic(TOPIC_FLAGS, "-cli")
    command = [str(trial.cluster.binary), "--bootstrap", trial.stage.address]
    consume = ["consume", topic, "--group", topic, "--from-beginning"]
    with tempfile.NamedTemporaryFile() as output:
        producer = subprocess.Popen(
            [*command, "produce", topic, "--key-separator", ":"], stdin=subprocess.PIPE, bufsize=0
        )
        consumer = subprocess.Popen([*command, *consume], stdout=output)
        for child in (producer, consumer):
            trial.stack.callback(child.kill)
        lines = producer.stdin
        assert lines
        with feeding(lambda numbers: lines.write("".join(f"{one % KEYS}:{one}\n" for one in numbers).encode())) as sent:
            wait_for("the command line reads", Path(output.name).read_text)
            restart_all(trial.cluster)
        lines.close()
        expect(producer.wait(WAIT_LIMIT), 0, "the exit code of `produce`")
        check_log(trial.stored(suffix="-cli"), sent)
        wait_for("`consume` has all records", lambda: set(map(int, Path(output.name).read_text().split())) == set(sent))


def restarts(trial: Trial) -> None:
    """Through a rolling restart and a kill, records are written and copied once, in order, and all are handled."""
    trial.create_topic(TOPIC_FLAGS)
    producer, consumer = trial.start("produce"), trial.start("consume", concurrency=3)
    trial.create_topic(TOPIC_FLAGS, "-out")
    copier = trial.start("transform", group=f"{trial.name}-copy", to=f"{trial.name}-out", transactional_id=trial.name)
    with feeding(lambda numbers: producer.send(message(str(one), str(one % KEYS)) for one in numbers)) as sent:
        consumer.wait("finished")
        trial.together(lambda: restart_under_command_line(trial))
    expect(producer.finish().events("failed"), [], "failures")
    check_log(trial.stored(), sent)
    consumer.wait_until("it has all records", lambda: set(map(int, consumer.values())) == set(sent))
    consumer.stop()
    copier.wait_until("all copies count", lambda: len(trial.stored(suffix="-out")) >= len(sent))
    copier.stop()
    check_log(trial.stored(suffix="-out"), sent)
