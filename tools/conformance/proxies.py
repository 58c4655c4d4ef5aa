"""Proxies between a library and the brokers: one that injects faults, haproxy, and nginx."""

import socket
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Self

import servers

from .drivers import ROOT, tool, wait_for


@dataclass
class _Link:
    client: socket.socket
    broker: socket.socket
    drops_requests: bool = False
    drops_answers: bool = False

    def cut(self) -> None:
        for one in (self.client, self.broker):
            with suppress(OSError):
                one.shutdown(socket.SHUT_RDWR)


class FaultProxy:
    """Forwards TCP connections to one address."""

    def __init__(self, target: str, host: str = "127.0.0.1") -> None:
        self._target = _split(target)
        self._listener = socket.create_server((host, 0))
        self.address = f"{host}:{self._listener.getsockname()[1]}"
        self.refuses = False
        """Whether new connections are closed at once."""
        self.has_dropped = False
        """Whether answers were dropped since the last call of `drop_answers_after`."""
        self._trigger: bytes | None = None
        self._links: list[_Link] = []
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.reset()

    def _accept(self) -> None:
        with suppress(OSError):
            while client := self._listener.accept()[0]:
                if self.refuses:
                    client.close()
                    continue
                link = _Link(client, socket.create_connection(self._target))
                self._links.append(link)
                for is_answer in (False, True):
                    threading.Thread(target=self._copy, args=[link, is_answer], daemon=True).start()

    def _copy(self, link: _Link, is_answer: bool) -> None:
        source, target = (link.broker, link.client) if is_answer else (link.client, link.broker)
        with suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                if not is_answer and (trigger := self._trigger) and trigger in data:
                    self._trigger, link.drops_answers = None, True
                if not (link.drops_answers if is_answer else link.drops_requests):
                    target.sendall(data)
                elif is_answer:
                    self.has_dropped = True
        if not link.drops_requests:
            link.cut()

    def drop_answers(self) -> None:
        """The brokers still get the requests of the open connections."""
        for link in self._links:
            link.drops_answers = True

    def drop_answers_after(self, trigger: bytes) -> None:
        """Drops the answers of the next connection that carries a request with these bytes."""
        self._trigger, self.has_dropped = trigger, False

    def silence(self) -> None:
        """The open connections stay open and carry nothing."""
        for link in self._links:
            link.drops_requests = link.drops_answers = True

    def reset(self) -> None:
        """Closes the open connections."""
        while self._links:
            self._links.pop().cut()


def _split(address: str) -> tuple[str, int]:
    host, port = address.split(":")
    return host, int(port)


def _accepts(address: str) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(_split(address)) == 0


@contextmanager
def load_balancer(program: str, brokers: list[str]) -> Iterator[str]:
    """Runs haproxy or nginx with the configuration that the docs give. Yields its address."""
    [address] = servers.free_addresses(1)
    config = (ROOT / "deploy/proxies" / f"{program}.conf").read_text().replace("0.0.0.0:9292", address)
    for node, broker in enumerate(brokers, 1):
        config = config.replace(f"broker-{node}:9292", broker)
    with tempfile.TemporaryDirectory() as directory:
        path = Path(directory) / "config"
        arguments = ["-db", "-f", str(path)]
        if program == "nginx":
            # The file is a part of a configuration. nginx must write nothing outside the directory.
            kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
            paths = "".join(f"{kind}_temp_path {kind};" for kind in kinds)
            config = (
                f"daemon off; master_process off; pid pid; events {{}} http {{ access_log off; {paths}\n{config} }}"
            )
            arguments = ["-p", directory, "-e", "stderr", "-c", str(path)]
        path.write_text(config)
        with servers.Process(program, [tool(program), *arguments]):
            wait_for(f"{program} listens", lambda: _accepts(address))
            yield address
