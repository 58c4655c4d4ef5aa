"""Starts Thalweg's servers for scripts, on free loopback ports. Shell scripts use tools/with-dev."""

import json
import random
import re
import secrets
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

# The time limits for a command or a condition, and for the stop of a process, in seconds.
WAIT_LIMIT = 180
STOP_LIMIT = 30
# The longest pause between two checks of a condition, in seconds.
MAX_PAUSE = 0.5
# The number of lines of a log that a failure shows.
LOG_LINES = 30
# The ports for servers that keep their address, and the number of ports that one reservation covers.
PORTS = range(12_000, 30_000)
PORT_BLOCK = 50


def run_script(main: Callable[[], None]) -> None:
    """Runs a script. A signal or a failed command ends it with an exception, which stops its servers."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda received, _frame: sys.exit(128 + received))
    try:
        main()
    except (subprocess.SubprocessError, OSError) as error:
        sys.exit(f"failed: {error}")


def poll(condition: Callable[[], object], limit: float, min_pause: float) -> bool:
    """Checks the condition until it is true. Returns false after `limit` seconds."""
    deadline = time.monotonic() + limit
    while True:
        began = time.monotonic()
        if condition():
            return True
        if time.monotonic() > deadline:
            return False
        # Many checks start a command, which takes processor time from the servers.
        time.sleep(min(max(3 * (time.monotonic() - began), min_pause), MAX_PAUSE))


def wait_until(what: str, condition: Callable[[], object]) -> None:
    """Polls the condition until it is true."""
    if not poll(condition, WAIT_LIMIT, 0.02):
        sys.exit(f"failed: waited {WAIT_LIMIT} s until {what}")


def reserved_ports() -> Iterator[int]:
    """Yields free ports that no other script or test gets. tests/cluster/harness/ports.rs explains the blocks."""
    firsts = list(PORTS[::PORT_BLOCK])
    random.shuffle(firsts)
    with ExitStack() as stack:
        for first in firsts:
            with suppress(OSError):
                stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind(("127.0.0.1", first))
                for port in range(first, first + PORT_BLOCK):
                    socket.create_server(("127.0.0.1", port)).close()
                    yield port


_ports, _ports_lock = reserved_ports(), threading.Lock()


def free_addresses(count: int) -> list[str]:
    """Returns different free loopback addresses, for servers that cannot use port 0."""
    with _ports_lock:
        return [f"127.0.0.1:{next(_ports)}" for _ in range(count)]


@contextmanager
def closed_address() -> Iterator[str]:
    """Reserves a loopback address that refuses connections."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


class Process:
    """A background process. The end of its `with` block stops it, and shows its log after a failure."""

    def __init__(self, name: str, command: Sequence[str | Path], cwd: Path | None = None) -> None:
        self.name = name
        self._directory = tempfile.TemporaryDirectory()
        self.log = Path(self._directory.name) / "log"
        self.command, self._cwd = list(command), cwd
        self.child = self._spawn()

    def _spawn(self) -> subprocess.Popen[bytes]:
        with self.log.open("w") as log:
            return subprocess.Popen(self.command, cwd=self._cwd, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def restart(self, how: signal.Signals = signal.SIGTERM) -> None:
        """Stops the server with the signal, starts it again, and waits until it is ready."""
        self.start_again(how)
        self.wait_ready()

    def start_again(self, how: signal.Signals) -> None:
        """Stops the process with the signal, and starts it again with an empty log."""
        self.stop(how)
        self.child = self._spawn()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: type[BaseException] | None, *_: object) -> None:
        lines = self.log.read_text(errors="replace").splitlines()[-LOG_LINES:]
        self.stop()
        self._directory.cleanup()
        if failure:
            print(f"--- log of {self.name}", *lines, sep="\n", file=sys.stderr)

    def wait_ready(self) -> str:
        """Waits until the server accepts calls. Returns its address."""

        def addresses() -> list[str]:
            if self.child.poll() is not None:
                sys.exit(f"failed: {self.name} ended with code {self.child.returncode}")
            return re.findall(r"^ready on (.+)\n", self.log.read_text(errors="replace"), re.MULTILINE)

        wait_until(f"{self.name} is ready", addresses)
        return addresses()[0]

    def stop(self, how: signal.Signals = signal.SIGTERM) -> int:
        """Sends the signal, and kills the process if it does not end in time. Returns its exit code."""
        self.child.send_signal(how)
        try:
            return self.child.wait(STOP_LIMIT)
        except subprocess.TimeoutExpired:
            self.child.kill()
            return self.child.wait()

    def resident_mib(self) -> float:
        """Returns the resident memory. Needs Linux."""
        return int(Path(f"/proc/{self.child.pid}/status").read_text().split("VmRSS:")[1].split()[0]) / 1024


@dataclass
class Cluster:
    """Running servers, and the command line that is connected to them."""

    binary: Path
    bootstrap: str
    servers: dict[str, Process]
    client_flags: list[str] = field(default_factory=list)
    # The temporary folder with the data.
    data: Path = field(default_factory=Path)
    # The operations ports of all servers, if they have some.
    metrics_addresses: list[str] = field(default_factory=list)

    def run(self, arguments: str, stdin: str = "") -> str:
        """Runs a command of Thalweg, whose arguments are separated by spaces. Returns its standard output.

        Its standard error is shown only after a failure.
        """
        command = [str(self.binary), "--bootstrap", self.bootstrap, *self.client_flags, *arguments.split()]
        result = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=WAIT_LIMIT, check=False)
        if result.returncode != 0:
            print(result.stderr, end="", file=sys.stderr)
        result.check_returncode()
        return result.stdout

    def kafka_bootstrap(self) -> str:
        """Returns the addresses for Kafka's clients, separated by commas."""

        def addresses() -> list[str]:
            logs = "".join(server.log.read_text(errors="replace") for server in self.servers.values())
            return re.findall(r"^Kafka's protocol on (.+)\n", logs, re.MULTILINE)

        wait_until("a broker serves Kafka's protocol", addresses)
        return ",".join(addresses())

    def http_url(self) -> str:
        """Returns the link to the web console of the first server that has one."""

        def links() -> list[str]:
            logs = "".join(server.log.read_text(errors="replace") for server in self.servers.values())
            return re.findall(r"^Web console and HTTP API on (.+)\n", logs, re.MULTILINE)

        wait_until("a broker serves the web console", links)
        return links()[0]

    def json(self, arguments: str) -> Any:
        """Runs a command of Thalweg, and parses its output."""
        return json.loads(self.run(f"{arguments} --output json"))

    def lose_volumes(self, prefix: str = "") -> None:
        """Kills the servers whose names have the prefix, and starts them again with empty data directories."""
        lost = [server for name, server in self.servers.items() if name.startswith(prefix)]
        for server in lost:
            server.stop(signal.SIGKILL)
        for server in lost:
            shutil.rmtree(self.data / server.name, ignore_errors=True)
            server.start_again(signal.SIGKILL)
        for server in lost:
            server.wait_ready()


@contextmanager
def dev(binary: Path, *flags: str, address: str = "127.0.0.1:0") -> Iterator[Cluster]:
    """Runs `thalweg dev`. Its data is temporary, unless the flags have --data-dir."""
    with tempfile.TemporaryDirectory() as directory:
        data = [] if any(flag.startswith("--data-dir") for flag in flags) else ["--data-dir", directory]
        with Process("dev", [binary, "dev", "--listen", address, *data, *flags]) as server:
            yield Cluster(binary, server.wait_ready(), {"dev": server}, data=Path(directory))


@contextmanager
def separate(
    binary: Path, *, controllers: int = 1, brokers: int = 1, coordinators: int = 0, hidden: bool = False,
    kafka: bool = False, metrics: bool = False, broker_flags: Callable[[int], list[str]] = lambda _node: [],
    server_flags: Sequence[str] = (),
) -> Iterator[Cluster]:
    """Runs each server in its own process, with temporary data. The servers have names such as broker-1.

    A broker keeps its address through a restart. With `hidden`, it advertises an address that refuses connections.
    With `kafka`, it has a port for Kafka's protocol, and topics are replicated by default.
    With `metrics`, every server has an operations port. Every server gets the `server_flags`, such as those for TLS.
    """
    addresses = free_addresses(controllers + 2 * brokers)
    addresses, kafka_addresses = addresses[: controllers + brokers], addresses[controllers + brokers :]
    addresses, bootstrap = addresses[:controllers], addresses[controllers:]
    voters = ",".join(f"{node}@{address}" for node, address in enumerate(addresses, 1))
    client_of_controllers = ["--controllers", ",".join(addresses)]
    servers: dict[str, Process] = {}
    metrics_addresses: list[str] = []
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:

        def start(kind: str, node: int, *flags: str) -> Process:
            name = f"{kind}-{node}"
            data = [] if kind == "coordinator" else ["--data-dir", f"{directory}/{name}"]
            flags += tuple(server_flags)
            if metrics:
                metrics_addresses.extend(free_addresses(1))
                flags += ("--metrics-listen", metrics_addresses[-1])
            servers[name] = stack.enter_context(Process(name, [binary, kind, "--node-id", str(node), *data, *flags]))
            # The data is temporary, and a graceful stop of a whole cluster takes seconds.
            stack.callback(servers[name].stop, signal.SIGKILL)
            return servers[name]

        replicas = [f"--{topic}-topic-replication-factor={min(brokers, 3)}" for topic in ("offsets", "transactions")]
        if kafka:
            replicas.append(f"--default-replication-factor={min(brokers, 3)}")
        for node, address in enumerate(addresses, 1):
            start("controller", node, "--listen", address, "--voters", voters, *replicas)
        for server in servers.values():
            server.wait_ready()
        for node, address in enumerate(bootstrap, 1):
            flags = ["--listen", address, "--internal-listen", "127.0.0.1:0", *client_of_controllers]
            if hidden:
                flags += ["--advertise", stack.enter_context(closed_address())]
            if kafka:
                flags += ["--kafka-listen", kafka_addresses[node - 1]]
            start("broker", node, *flags, *broker_flags(node)).wait_ready()
        for node in range(1, coordinators + 1):
            start("coordinator", node, "--listen", "127.0.0.1:0", *client_of_controllers).wait_ready()
        yield Cluster(binary, ",".join(bootstrap), servers, data=Path(directory), metrics_addresses=metrics_addresses)


def create_certificates(binary: Path, directory: Path) -> tuple[Path, list[str]]:
    """Creates a CA and a certificate for localhost. Returns the CA's file, and a server's flags that require TLS."""
    for arguments in (["create-ca"], ["create-node", "localhost"]):
        subprocess.run([binary, "cert", *arguments], cwd=directory, stdout=subprocess.DEVNULL, check=True)
    ca, cert, key = (directory / "certs" / name for name in ("ca.crt", "localhost.crt", "localhost.key"))
    return ca, ["--tls=required", f"--tls-ca-file={ca}", f"--tls-cert-file={cert}", f"--tls-key-file={key}"]


@dataclass
class Secured:
    """A cluster that needs TLS and a credential. The user alice and the client certificate may do everything."""

    cluster: Cluster
    # The folder with ca.crt, client.crt and client.key.
    certs: Path
    password: str
    token: str


@contextmanager
def secured(binary: Path, *flags: str) -> Iterator[Secured]:
    """Runs `thalweg dev` with TLS and access control."""
    with tempfile.TemporaryDirectory() as name:
        folder, password = Path(name), secrets.token_hex(16)
        ca, tls = create_certificates(binary, folder)
        subprocess.run([binary, "cert", "create-client", "client"], cwd=folder, stdout=subprocess.DEVNULL, check=True)
        (folder / "admin").write_text(secrets.token_hex(16))
        (folder / "password").write_text(password)
        with dev(binary, *tls, "--access-control=required", f"--admin-token-file={folder}/admin", *flags) as cluster:
            cluster.client_flags = [f"--tls-ca-file={ca}", f"--token-file={folder}/admin"]
            cluster.run(f"user create alice --scram --password-file {folder}/password")
            for principal in ("alice", "cert:client"):
                cluster.run(f"acl add {principal} all * group:* transactional-id:* cluster")
            yield Secured(cluster, ca.parent, password, cluster.run("token create alice").strip())
