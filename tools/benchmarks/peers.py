"""Single messages from Python, beside RabbitMQ and NATS JetStream. Needs Go and micromamba.

Each system has one server with its defaults. Thalweg and RabbitMQ sync before they confirm a message. NATS does not.
A worker of Thalweg gets its next job when the last one's settlement is synced, and has a thread for each job. The
other workers have one thread, and do not wait for their acknowledgements.
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import servers
from conformance import drivers

from .common import Settings, Table
from .kafka_protocol import is_open
from .partitions import cpu_seconds
from .turns import Figures, alternate

HERE = Path(__file__).resolve().parent
LIBRARIES = ("pika==1.5.2", "nats-py==2.17.0")
# The concurrency of a worker, and the number of its jobs.
WORKERS = {1: 4_000, 64: 20_000}
SENDS = 4_000


@dataclass
class Peer:
    """A running server."""

    name: str
    address: str
    process: servers.Process


@contextmanager
def rabbitmq() -> Iterator[Peer]:
    """Runs RabbitMQ, and the name server that Erlang needs. Both listen only on loopback."""
    programs = Path(drivers.tool("rabbitmq-server")).parent
    address, names, distribution = servers.free_addresses(3)
    name_server = ["-address", "127.0.0.1", "-port", names.partition(":")[2]]
    with tempfile.TemporaryDirectory() as directory, servers.Process("epmd", [programs / "epmd", *name_server]):
        Path(directory, "rabbitmq.conf").write_text(f"listeners.tcp.default = {address}\n")
        variables = {
            "PATH": f"{programs}:{os.environ['PATH']}",
            "HOME": directory,
            "ERL_EPMD_PORT": names.partition(":")[2],
            "RABBITMQ_NODENAME": "bench@localhost",
            "RABBITMQ_DIST_PORT": distribution.partition(":")[2],
            "RABBITMQ_CONFIG_FILE": f"{directory}/rabbitmq.conf",
            "RABBITMQ_ENABLED_PLUGINS_FILE": f"{directory}/plugins",
            "RABBITMQ_MNESIA_BASE": f"{directory}/data",
            "RABBITMQ_LOGS": "-",
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1}",
            # The script then replaces itself with the server.
            "RUNNING_UNDER_SYSTEMD": "true",
        }
        command = ["env", *(f"{name}={value}" for name, value in variables.items()), f"{programs}/rabbitmq-server"]
        with servers.Process("RabbitMQ", command) as process:
            servers.wait_until("RabbitMQ runs", lambda: is_open(address))
            yield Peer("RabbitMQ", address, process)
            process.stop(signal.SIGKILL)


@contextmanager
def nats() -> Iterator[Peer]:
    """Runs NATS with JetStream."""
    [address] = servers.free_addresses(1)
    host, _, port = address.partition(":")
    with tempfile.TemporaryDirectory() as directory:
        flags = ["--jetstream", "--store_dir", directory, "--addr", host, "--port", port]
        with servers.Process("NATS", [drivers.tool("nats-server"), *flags]) as process:
            servers.wait_until("NATS runs", lambda: is_open(address))
            yield Peer("NATS", address, process)


def client(peer: Peer, queue: str, action: str, *numbers: int) -> list[str]:
    """Returns the command for `peer_client.py`."""
    path = f"{drivers.ROOT}/clients/python/src:{drivers.python_packages('peers', *LIBRARIES)}"
    # With -P, the modules beside the program do not hide those of the libraries.
    python = [drivers.tool("python-grpc"), "-P", "-Wignore::DeprecationWarning", str(HERE / "peer_client.py")]
    return ["env", f"PYTHONPATH={path}", *python, peer.name, peer.address, queue, action, *map(str, numbers)]


def measure_case(peer: Peer, case: str, count: int, command: list[str]) -> Figures:
    """Runs a client, and measures between its first and its last message."""
    with subprocess.Popen(command, stdout=subprocess.PIPE) as running:
        assert running.stdout
        marks = [(json.loads(line)["time"], cpu_seconds(peer.process)) for line in running.stdout]
    if running.returncode != 0:
        sys.exit(f"failed: {case} with {peer.name}")
    (began, cpu_before), (finished, cpu_after) = marks
    return {
        f"{case}: messages/s": (count - 1) / (finished - began),
        f"{case}: server CPU, us per message": (cpu_after - cpu_before) * 1e6 / (count - 1),
    }


def take_turn(settings: Settings, peer: Peer, name: str) -> Figures:
    """Measures each case once, each with a new queue."""
    sends = settings.size(SENDS, 20)
    subprocess.run(client(peer, name, "create", 0), check=True)
    figures = measure_case(peer, "send and wait", sends, client(peer, name, "send", sends))
    for concurrency, jobs in WORKERS.items():
        count, queue = settings.size(jobs, 100), f"{name}-{concurrency}"
        subprocess.run(client(peer, queue, "create", 0), check=True)
        subprocess.run(client(peer, queue, "fill", count), check=True)
        os.sync()
        working = client(peer, queue, "work", count, concurrency)
        figures |= measure_case(peer, f"worker with concurrency {concurrency}", count, working)
    return figures


def measure(settings: Settings) -> Table:
    """The three systems take turns. The first turn of each does not count."""
    yield ["case", "Thalweg", "RabbitMQ", "ratio", "NATS", "ratio"]
    with servers.dev(settings.binary) as cluster, rabbitmq() as second, nats() as third:
        first = Peer("Thalweg", cluster.bootstrap, cluster.servers["dev"])
        turns = [partial(take_turn, settings, peer) for peer in (first, second, third)]
        for turn in turns:
            turn("warm-up")
        figures = alternate(settings, turns)
    for case, (ours, of_rabbitmq, of_nats) in figures.items():
        to_rabbitmq = settings.compare("RabbitMQ's quorum queue, from Python. Both sync", case, of_rabbitmq, ours)
        to_nats = settings.compare("NATS JetStream, from Python. Only Thalweg syncs", case, of_nats, ours)
        yield [case, ours, of_rabbitmq, to_rabbitmq, of_nats, to_nats]
