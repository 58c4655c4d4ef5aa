"""A real Kafka with TLS, SASL and ACLs."""

import hashlib
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from benchmarks.kafka_protocol import Side, kafka
from servers import create_certificates

from ..admin import Admin
from ..programs import jvm

# Kafka's numbers for the kinds of resources, and for operations.
TOPIC, GROUP, TRANSACTIONAL_ID = 2, 3, 5
ALL, READ, DESCRIBE, DESCRIBE_CONFIGS = 2, 3, 8, 10
# The user `app` may do everything with the data. The user `mirror` may only read and describe.
RIGHTS = {
    "app": [(TOPIC, ALL), (GROUP, ALL), (TRANSACTIONAL_ID, ALL)],
    "mirror": [(TOPIC, READ), (TOPIC, DESCRIBE_CONFIGS), (GROUP, DESCRIBE)],
}
# The security protocols of the listeners. That of the name MTLS needs a client certificate.
LISTENERS = {"SASL": "SASL_PLAINTEXT", "SASL_TLS": "SASL_SSL", "TLS": "SSL", "MTLS": "SSL"}
SCRAM_ITERATIONS = 4_096
# These let three nodes share a small machine, and compact soon.
LIGHT_SETTINGS = {
    "num.network.threads": "1",
    "num.io.threads": "4",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "3",
    "log.cleaner.dedupe.buffer.size": "8000000",
    "log.cleaner.backoff.ms": "2000",
    "controller.quorum.fetch.timeout.ms": "8000",
    "controller.quorum.election.timeout.ms": "4000",
    "controller.quorum.request.timeout.ms": "8000",
    "initial.broker.registration.timeout.ms": "180000",
    "leader.imbalance.check.interval.seconds": "20",
}


@dataclass
class Source:
    """A running Kafka. Its brokers and `admin` use a plaintext listener, on which everything is allowed."""

    side: Side
    admin: Admin
    # The folder with ca.crt.
    certs: Path
    # The file with the password of both users.
    password_file: Path

    def login(self, user: str) -> list[str]:
        """Returns the start of a command that lets one of the suite's programs log in on the listener SASL_TLS."""
        password = self.password_file.read_text()
        return ["env", f"LOGIN_USER={user}", f"LOGIN_PASSWORD={password}", f"LOGIN_CA={self.certs}/ca.crt"]

    def mirror_flags(self, listener: str, mechanism: str = "") -> str:
        """Returns the flags with which a mirror connects to a listener, as the user `mirror` if it logs in."""
        flags = f"--from {self.side.listeners.get(listener, self.side.bootstrap)}"
        if listener.endswith("TLS"):
            flags += f" --source-ca-file {self.certs}/ca.crt"
        if listener == "MTLS":
            flags += f" --source-cert-file {self.certs}/mirror.crt --source-key-file {self.certs}/mirror.key"
        if mechanism:
            flags += f" --source-user mirror --source-password-file {self.password_file} --source-mechanism {mechanism}"
        return flags


def add_users(admin: Admin, password: str) -> None:
    """Gives each user its ACLs, and its password for both mechanisms of SCRAM."""
    for user, rights in RIGHTS.items():
        rule = {"resource_name": "*", "principal": f"User:{user}", "host": "*", "permission_type": 3}
        rules = [rule | {"resource_type": kind, "operation": operation} for kind, operation in rights]
        admin.call("CreateAcls", creations=rules)
        for mechanism, digest in enumerate(("sha256", "sha512"), 1):
            salt = secrets.token_bytes(16)
            salted = hashlib.pbkdf2_hmac(digest, password.encode(), salt, SCRAM_ITERATIONS)
            keys = {"mechanism": mechanism, "iterations": SCRAM_ITERATIONS, "salt": salt, "salted_password": salted}
            admin.call("AlterUserScramCredentials", upsertions=[{"name": user} | keys])


@contextmanager
def secured_kafka(binary: Path, folder: Path, nodes: int, listeners: list[str]) -> Iterator[Source]:
    """Runs Kafka with some of the LISTENERS. Thalweg's program creates the certificates."""
    ca, _ = create_certificates(binary, folder)
    keystore, password_file, password = folder / "keystore.pem", folder / "password", secrets.token_hex(16)
    keystore.write_text("".join((ca.parent / f"localhost.{part}").read_text() for part in ("key", "crt")))
    password_file.write_text(password)
    settings = LIGHT_SETTINGS | {
        "default.replication.factor": str(nodes),
        "min.insync.replicas": str(min(nodes, 2)),
        "transaction.state.log.replication.factor": str(nodes),
        "transaction.state.log.min.isr": str(min(nodes, 2)),
        "auto.create.topics.enable": "false",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(keystore),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(ca),
        "ssl.principal.mapping.rules": "RULE:^.*CN=([^,]*).*$/$1/",
        "listener.name.mtls.ssl.client.auth": "required",
    }
    modules = "org.apache.kafka.common.security"
    for prefix in ("listener.name.sasl", "listener.name.sasl_tls"):
        plain = f'{modules}.plain.PlainLoginModule required user_mirror="{password}";'
        settings[f"{prefix}.plain.sasl.jaas.config"] = plain
        for bits in (256, 512):
            settings[f"{prefix}.scram-sha-{bits}.sasl.jaas.config"] = f"{modules}.scram.ScramLoginModule required;"
    protocols = {name: LISTENERS[name] for name in listeners}
    with kafka(nodes, settings, listeners=protocols, command=lambda *words: [*jvm("kafka-jars"), *words]) as side:
        admin = Admin(side.bootstrap)
        add_users(admin, password)
        yield Source(side, admin, ca.parent, password_file)
