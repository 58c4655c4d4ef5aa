"""Sends the same requests to Apache Kafka and to Thalweg, and compares the answers.

Each difference must be in tests/kafka/differences.toml. KAFKA_SEEDS is the number of random sequences, 6 by default.
"""

import os
import re
import secrets
import sys
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from benchmarks.kafka_protocol import kafka
from servers import dev

from ..programs import ROOT
from . import access, groups, records, shares, topics, transactions
from .peer import Peer, announced

# What Kafka needs to run as Thalweg does here: with one broker, with logins and rules, and without delays.
KAFKA_SETTINGS = {
    "listener.security.protocol.map": "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    "inter.broker.listener.name": "PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin;User:ANONYMOUS",
    "auto.create.topics.enable": "false",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.assignment.interval.ms": "0",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
    "share.coordinator.state.topic.replication.factor": "1",
    "share.coordinator.state.topic.min.isr": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "group.share.assignment.interval.ms": "0",
    "group.share.min.record.lock.duration.ms": "1000",
}
ABSENT = "(absent)"


@contextmanager
def thalweg_peer(binary: Path, folder: Path) -> Iterator[Peer]:
    """Runs Thalweg with one broker and with access control."""
    (file := folder / "admin").write_text(admin := secrets.token_hex(16))
    flags = ["--kafka-listen=127.0.0.1:0", "--kafka-auto-create-topics=false", "--group-initial-rebalance-delay=0s"]
    with dev(binary, *flags, "--access-control=required", f"--admin-token-file={file}") as cluster:
        passwords = {"admin": admin, "guest": cluster.run(f"token create guest --token-file {file}").strip()}
        with Peer(cluster.kafka_bootstrap(), passwords, announced(cluster.kafka_bootstrap())) as peer:
            yield peer


@contextmanager
def kafka_peer(versions: dict[str, range]) -> Iterator[Peer]:
    """Runs Kafka with the same users. It is asked in these versions."""
    admin, guest = secrets.token_hex(16), secrets.token_hex(16)
    module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    users = f'{module} username="admin" password="{admin}" user_admin="{admin}" user_guest="{guest}";'
    with (
        kafka(1, KAFKA_SETTINGS | {"listener.name.plaintext.plain.sasl.jaas.config": users}) as side,
        Peer(side.bootstrap, {"admin": admin, "guest": guest}, versions) as peer,
    ):
        yield peer


def answers_of(peer: Peer) -> dict[str, Any]:
    """Runs all cases. Returns the answers by their labels."""
    # Kafka creates the topics of its coordinators when a client first looks for one.
    for kind in (0, 1):
        peer.call("FindCoordinator", key_type=kind, coordinator_keys=["first"])
    for case in (*records.CASES, *topics.CASES, *groups.CASES, *transactions.CASES, *access.CASES, *shares.CASES):
        peer.case = case.__name__
        case(peer)
    for random_case in (groups.random_members, transactions.random_transactions):
        peer.case = random_case.__name__
        for seed in range(int(os.environ.get("KAFKA_SEEDS", "6"))):
            random_case(peer, seed)
    if missing := peer.versions.keys() - peer.asked:
        sys.exit(f"failed: no case compares the answers of {sorted(missing)}")
    return peer.answers


def differences(of_kafka: Any, of_thalweg: Any, path: str = "") -> Iterator[str]:
    """Yields a line for each value that differs."""
    if isinstance(of_kafka, dict) and isinstance(of_thalweg, dict):
        # Where the code differs, so does everything beside it.
        names = ["error_code"] if of_kafka.get("error_code") != of_thalweg.get("error_code") else of_kafka | of_thalweg
        for name in names:
            yield from differences(of_kafka.get(name, ABSENT), of_thalweg.get(name, ABSENT), f"{path}{name} > ")
    elif of_kafka != of_thalweg:
        yield f"{path}Kafka {of_kafka!r:.300}, Thalweg {of_thalweg!r:.300}"


def compare(of_kafka: dict[str, Any], of_thalweg: dict[str, Any]) -> None:
    """Ends the script if a difference is not in the list, or if an entry of the list matches none."""
    listed = tomllib.loads((ROOT / "tests/kafka/differences.toml").read_text())["difference"]
    patterns = [pattern for entry in listed for pattern in entry["patterns"]]
    found = list(differences(of_kafka, of_thalweg))
    failures = [line for line in found if not any(re.search(pattern, line) for pattern in patterns)]
    failures += [f"nothing matches {one}" for one in patterns if not any(re.search(one, line) for line in found)]
    if failures:
        sys.exit("\n".join([*failures, f"failed: {len(failures)} differences from Kafka"]))
    print(f"{len(of_kafka)} answers compared; they differ for {len(listed)} listed reasons")


def differential(binary: Path, folder: Path) -> None:
    """Compares Thalweg's answers with Kafka's."""
    with thalweg_peer(binary, folder) as peer:
        of_thalweg = answers_of(peer)
    with kafka_peer(peer.versions) as peer:
        compare(answers_of(peer), of_thalweg)
