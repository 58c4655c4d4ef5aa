"""Real causes of alerts. Each function starts one, which lasts at least until the stack ends."""

import json
import secrets
import signal
import socket
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

import servers

from monitoring.deployment import MAX_CONNECTIONS, MAX_MESSAGE_IDS, PROTOCOLS, Deployment, repeating, succeeds


@dataclass
class Cause:
    """A fault, and the alerts that it raises."""

    start: Callable[[Deployment, ExitStack], None]
    # The alerts that must fire, as Prometheus.is_firing takes them.
    alerts: Sequence[str]
    # The names of further alerts that may fire.
    side_effects: Sequence[str] = ()

    @property
    def name(self) -> str:
        return self.start.__name__.replace("_", "-")

    def allowed_alerts(self) -> list[str]:
        return [*(alert.split()[0] for alert in self.alerts), *self.side_effects]


def on_each_port(alert: str) -> list[str]:
    return [f"{alert} protocol={protocol}" for protocol in PROTOCOLS]


def keep_writing(system: Deployment, stack: ExitStack, topic: str) -> None:
    for protocol in PROTOCOLS:
        stack.enter_context(repeating(system.write, protocol, topic))


def invalid_records(system: Deployment, _stack: ExitStack) -> None:
    """A single write on each port must be enough."""
    for protocol in PROTOCOLS:
        system.write(protocol, "orders", "not Avro")


def missing_topic(system: Deployment, stack: ExitStack) -> None:
    stack.enter_context(repeating(system.http, "POST", "/queues/lost/receive?topic=missing"))
    # These clients ask for the topic's metadata, and send no write.
    for protocol in ("grpc", "kafka"):
        stack.enter_context(repeating(system.write, protocol, "missing"))


def missing_permission(system: Deployment, stack: ExitStack) -> None:
    keep_writing(system.as_new_user("guest"), stack, "events")


def many_connections(system: Deployment, stack: ExitStack) -> None:
    """The client has its own loopback address, so the others are not refused."""

    def connect(address: str) -> None:
        host, port = address.split(":")
        with ExitStack() as connections:
            for _ in range(MAX_CONNECTIONS + 1):
                connections.enter_context(socket.create_connection((host, int(port)), source_address=("127.0.0.2", 0)))
            time.sleep(2)

    for addresses in (system.cluster.bootstrap, system.cluster.kafka_bootstrap(), system.http_address):
        stack.enter_context(repeating(connect, addresses.split(",")[0]))


def many_message_ids(system: Deployment, stack: ExitStack) -> None:
    system.create_topic("payments")

    def write() -> None:
        command = system.thalweg(f"produce payments --message-id {secrets.token_hex(8)} --delivery-timeout-ms 2000")
        succeeds(command, "\n".join(["paid"] * (MAX_MESSAGE_IDS // 20)))

    stack.enter_context(repeating(write))


def rejected_job(system: Deployment, _stack: ExitStack) -> None:
    """The job dies before the queue's first sample."""
    system.create_topic("invoices")
    system.cluster.run("produce invoices", "a job")
    system.cluster.run("queue work printers invoices --max-records 1 --reject-status 1 -- false")


def failing_worker(system: Deployment, stack: ExitStack) -> None:
    system.create_topic("images")
    system.cluster.run("produce images", "a job")
    system.cluster.run("queue configure resizers --deliveries 100 --pause 5s --max-pause 20s")
    stack.callback(system.cluster.run, "queue delete resizers")
    stack.enter_context(servers.Process("failing worker", system.thalweg("queue work resizers images -- false")))
    stack.enter_context(repeating(system.write, "http", "images"))


def no_worker(system: Deployment, _stack: ExitStack) -> None:
    system.create_topic("reports")
    two_hours_ago = round((time.time() - 7_200) * 1_000)
    system.cluster.run("produce reports --input json", json.dumps({"value": "a job", "timestamp": two_hours_ago}))
    system.cluster.run("queue configure reporters --topic reports")


def many_delayed_records(system: Deployment, _stack: ExitStack) -> None:
    system.create_topic("reminders", "delay.max.records=10")
    system.cluster.run("produce reminders --delay 1d", "later\n" * 9)


def slow_delivery(system: Deployment, _stack: ExitStack) -> None:
    system.create_topic("newsletters", "delay.max.rate=1")
    system.cluster.run("produce newsletters --delay 1s", "soon\n" * 2_000)


def deleted_topic(system: Deployment, _stack: ExitStack) -> None:
    system.create_topic("trials")
    system.cluster.run("produce trials --delay 1d", "later")
    system.cluster.run("topic delete trials")


def unmounted_store(system: Deployment, stack: ExitStack) -> None:
    moved = system.store.rename(system.store.with_name("unmounted"))
    stack.callback(moved.rename, system.store)


def frozen_source(system: Deployment, stack: ExitStack) -> None:
    source = system.source.servers["dev"].child
    source.send_signal(signal.SIGSTOP)
    stack.callback(source.send_signal, signal.SIGCONT)


def stalling_brokers(system: Deployment, stack: ExitStack) -> None:
    """A single one would count as slow, and writes would no longer wait for it."""
    brokers = [system.cluster.servers[name].child for name in ("broker-2", "broker-3")]

    def stall() -> None:
        for broker in brokers:
            broker.send_signal(signal.SIGSTOP)
        time.sleep(3)
        for broker in brokers:
            broker.send_signal(signal.SIGCONT)

    stack.enter_context(repeating(stall))
    keep_writing(system, stack, "events")


def large_schemas(system: Deployment, _stack: ExitStack) -> None:
    """Fills the registry to 82%."""
    for number in range(220):
        system.register(f"large-{number}", doc=str(number).ljust(1_000_000, "x"))


def stopped_broker(system: Deployment, stack: ExitStack) -> None:
    system.create_topic("ledger", "min.insync.replicas=3")
    system.cluster.servers["broker-3"].stop()
    keep_writing(system, stack, "ledger")


def impossible_drain(system: Deployment, _stack: ExitStack) -> None:
    """The other two brokers already have a replica of each partition."""
    system.cluster.run("broker drain 3 --no-wait")


# The causes of a stage run together to save time. They have no alert in common.
STAGES = [
    [
        Cause(slow_delivery, ["ThalwegDelayedRecordsLate topic=newsletters"]),
        Cause(many_delayed_records, ["ThalwegDelayedRecordsNearLimit topic=reminders"]),
        Cause(deleted_topic, ["ThalwegDelayedRecordsUndeliverable topic=trials"]),
        Cause(rejected_job, ["ThalwegQueueRecordsDie group=printers"]),
        Cause(failing_worker, ["ThalwegQueueDeliveriesFail group=resizers"]),
        Cause(no_worker, ["ThalwegQueueWithoutWorkers group=reporters", "ThalwegQueueRecordTooOld group=reporters"]),
        Cause(invalid_records, [*on_each_port("ThalwegWritesRefused"), "ThalwegSchemaValidationRefuses topic=orders"]),
        Cause(
            missing_topic,
            [
                "ThalwegReadsRefused protocol=http",
                "ThalwegTopicMissing protocol=grpc",
                "ThalwegTopicMissing protocol=kafka",
            ],
        ),
        Cause(missing_permission, on_each_port("ThalwegRequestsDenied")),
        Cause(many_connections, [f"ThalwegConnectionsRefused port={port}" for port in ("public", "kafka", "http")]),
        Cause(
            many_message_ids,
            ["ThalwegMessageIdsNearLimit", "ThalwegMessageIdsRefused", "ThalwegRequestsThrottled kind=write"],
        ),
        Cause(unmounted_store, ["ThalwegObjectStoreProblem", "ThalwegBackupTooOld"]),
        Cause(frozen_source, ["ThalwegMirrorBehind mirror=old", "ThalwegMirrorProblem"], ["ThalwegMirrorOffsetsOld"]),
    ],
    [Cause(stalling_brokers, on_each_port("ThalwegSlowProduce"), ["ThalwegSlowFlush", "ThalwegBackupTooOld"])],
    [Cause(large_schemas, ["ThalwegSchemaRegistryNearlyFull"])],
    [
        Cause(
            stopped_broker,
            [*on_each_port("ThalwegRequestsFail kind=write"), "ThalwegUnderMinIsrPartitions"],
            ["ThalwegUnderReplicatedPartitions", "ThalwegIsrFlapping", "ThalwegSlowProduce", "ThalwegBackupTooOld"],
        ),
        Cause(impossible_drain, ["ThalwegBalancerStalled"]),
    ],
]
