"""Builds and runs the clients of the migration suite, and parses what they print."""

import re
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from servers import WAIT_LIMIT, Process

from ..admin import END, START, Admin
from ..programs import jvm, run, tool

HERE = Path(__file__).resolve().parent


class Position(NamedTuple):
    """The place of a record."""

    topic: str
    partition: int
    offset: int


class Record(NamedTuple):
    """The content of a record, as franz-go/main.go prints it."""

    timestamp: str
    key: str
    value: str
    headers: str


Records = dict[Position, Record]


def records_in(output: str, outcome: str = "committed") -> Records:
    """Returns the records with this outcome from the output of a program, in their order."""
    lines = re.findall(rf"^{outcome} (\S+) (\d+) (\d+) (\d+) (\w*) (\S*) (.*)\n", output, re.MULTILINE)
    return {Position(topic, int(partition), int(offset)): Record(*rest) for topic, partition, offset, *rest in lines}


def read_by(member: Process) -> list[Position]:
    """Returns the positions that the member of a group has read, in their order."""
    lines = re.findall(r"^read (\S+) (\d+) (\d+)\n", member.log.read_text(), re.MULTILINE)
    return [Position(topic, int(partition), int(offset)) for topic, partition, offset in lines]


def build_franz_go(folder: Path) -> list[str]:
    """Returns the command for the programs of franz-go."""
    run(["go", "build", "-C", str(HERE / "franz-go"), "-o", str(folder / "franz-go"), "."])
    return [str(folder / "franz-go")]


def build(folder: Path) -> dict[str, list[str]]:
    """Returns the command of each client. Each client has a group with its name."""
    *java, jars = jvm("kafka-jars")
    run(["javac", "-proc:none", "-cp", jars, "-d", str(folder), str(HERE / "Clients.java")])
    librdkafka = [tool("kafka-python"), str(HERE / "librdkafka.py")]
    return {
        "java": [*java, f"{jars}:{folder}", "Clients"],
        "librdkafka": librdkafka,
        "librdkafka-consumer": librdkafka,
        "franz-go": build_franz_go(folder),
    }


@dataclass
class Clients:
    """The clients, with the address and the login for one cluster."""

    commands: dict[str, list[str]]
    bootstrap: str
    login: Sequence[str] = ()

    def _command(self, client: str, arguments: str) -> list[str]:
        return [*self.login, *self.commands[client], self.bootstrap, *arguments.split()]

    def start(self, client: str, arguments: str) -> Process:
        """Starts a program of a client."""
        return Process(f"{client} {arguments}", self._command(client, arguments))

    def attempt(self, arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs a program of franz-go to its end."""
        command = self._command("franz-go", arguments)
        return subprocess.run(command, capture_output=True, text=True, timeout=WAIT_LIMIT, check=False)

    def records(self, arguments: str) -> Records:
        """Runs a program of franz-go, which must succeed. Returns the records that it has written or read."""
        done = self.attempt(arguments)
        if done.returncode != 0:
            sys.exit(f"failed: {arguments} at {self.bootstrap}: {done.stderr}")
        return records_in(done.stdout)

    def stored(self, admin: Admin, *topics: str) -> Records:
        """Returns the committed records of these topics, or of all."""
        ends = admin.offsets(END, *topics, is_stable=True)
        filled = [f"{at[0]}:{at[1]}:{end}" for at, end in ends.items() if end > admin.offset(at, START)]
        return self.records(f"dump {' '.join(filled)}")
