"""A cluster with all ports, access control and an object store, and clients for each port."""

import http.client
import json
import secrets
import subprocess
import tempfile
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import servers

from monitoring import tool

PROTOCOLS = ["grpc", "kafka", "http"]
# The limits of each broker. They are low, so that a cause reaches them quickly.
MAX_MESSAGE_IDS = 1_000
MAX_CONNECTIONS = 200
# The pause between two runs of a repeated action, in seconds.
REPEAT_PAUSE = 1


@dataclass
class Deployment:
    """The running cluster, and the credential with which clients call it."""

    cluster: servers.Cluster
    http_address: str
    # The folder that is the object store, for tiered storage and backups.
    store: Path
    token_file: Path
    # Another cluster, which a mirror copies.
    source: servers.Cluster

    def as_new_user(self, name: str) -> Deployment:
        """Returns the same cluster for a user without permissions."""
        token_file = self.token_file.with_name(name)
        token_file.write_text(self.cluster.run(f"token create {name}").strip())
        return replace(self, token_file=token_file)

    def create_topic(self, name: str, *settings: str, partitions: int = 1) -> None:
        flags = " ".join(f"--config {setting}" for setting in settings)
        self.cluster.run(f"topic create {name} --partitions {partitions} {flags}")

    def register(self, subject: str, doc: str = "") -> None:
        """Registers an Avro record with the number `id`."""
        schema = {"type": "record", "name": "Order", "doc": doc, "fields": [{"name": "id", "type": "long"}]}
        self.cluster.run(f"schema register {subject} - --format avro", json.dumps(schema))

    def thalweg(self, arguments: str) -> list[str]:
        """Returns a command that uses gRPC."""
        connection = [f"--bootstrap={self.cluster.bootstrap}", f"--token-file={self.token_file}"]
        return [str(self.cluster.binary), *connection, *arguments.split()]

    def kcat(self, arguments: str) -> list[str]:
        """Returns a command that uses Kafka's protocol."""
        login = ["-Xsecurity.protocol=SASL_PLAINTEXT", "-Xsasl.mechanism=PLAIN", "-Xsasl.username=any"]
        password = f"-Xsasl.password={self.token_file.read_text()}"
        return [tool("kcat"), "-b", self.cluster.kafka_bootstrap(), *login, password, *arguments.split()]

    def http(self, method: str, path: str, body: str = "") -> bool:
        """Sends a request to the HTTP API. Returns whether it has succeeded."""
        with closing(http.client.HTTPConnection(self.http_address, timeout=servers.WAIT_LIMIT)) as connection:
            connection.request(method, path, body, {"Authorization": f"Bearer {self.token_file.read_text()}"})
            response = connection.getresponse()
            response.read()
            return response.status == http.client.OK

    def write(self, protocol: str, topic: str, value: str = "a value") -> bool:
        """Writes one record. Returns whether it was acknowledged."""
        if protocol == "http":
            return self.http("POST", f"/topics/{topic}/records", value)
        if protocol == "kafka":
            return succeeds(self.kcat(f"-P -t {topic} -Xmessage.timeout.ms=10000"), value)
        return succeeds(self.thalweg(f"produce {topic} --delivery-timeout-ms 10000"), value)


def succeeds(command: list[str], line: str) -> bool:
    """Runs a command with one line of input."""
    result = subprocess.run(
        command, input=f"{line}\n", text=True, capture_output=True, timeout=servers.WAIT_LIMIT, check=False
    )
    return result.returncode == 0


@contextmanager
def repeating(action: Callable[..., object], *arguments: object) -> Iterator[None]:
    """Repeats the action in a thread. An exception ends the repeats, and is raised at the end of the block."""
    ended = threading.Event()

    def repeat() -> None:
        while not ended.is_set():
            action(*arguments)
            ended.wait(REPEAT_PAUSE)

    with ThreadPoolExecutor(1) as pool:
        repeats = pool.submit(repeat)
        try:
            yield
        finally:
            ended.set()
            repeats.result()


@contextmanager
def start(binary: Path) -> Iterator[Deployment]:
    """Runs three brokers, a controller, a coordinator and the source of a mirror. Clients are the administrator."""
    http_addresses = servers.free_addresses(3)
    with tempfile.TemporaryDirectory() as folder, servers.dev(binary) as source:
        store = Path(folder) / "store"
        store.mkdir()
        token_file = Path(folder) / "admin"
        token_file.write_text(secrets.token_hex(16))

        def flags(node: int) -> list[str]:
            return [
                f"--http-listen={http_addresses[node - 1]}",
                "--access-control=required",
                f"--admin-token-file={token_file}",
                f"--object-store={store.as_uri()}",
                "--object-store-interval=1s",
                f"--backup={store.as_uri()}",
                "--backup-interval=10s",
                f"--max-message-ids={MAX_MESSAGE_IDS}",
                f"--max-connections-per-address={MAX_CONNECTIONS}",
            ]

        with servers.separate(
            binary, brokers=3, coordinators=1, kafka=True, metrics=True, broker_flags=flags
        ) as cluster:
            cluster.client_flags = [f"--token-file={token_file}"]
            yield Deployment(cluster, http_addresses[0], store, token_file, source)
