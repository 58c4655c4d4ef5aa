"""What a scenario uses to test one library."""

import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any

import servers

from .drivers import WAIT_LIMIT, Driver, Failure, Json
from .proxies import FaultProxy


@dataclass
class Stage:
    """The servers of a scenario."""

    cluster: servers.Cluster
    address: str
    """What the libraries connect to, unless a scenario chooses something else."""
    variables: Mapping[str, str] = field(default_factory=dict)
    controller_proxy: FaultProxy | None = None
    """The second broker's only way to the controller, if the stage has one."""


@dataclass
class Trial:
    """One scenario with one library. The trials of a scenario run at the same time, on the same servers."""

    library: str
    command: Sequence[str]
    stage: Stage
    name: str
    """A name for topics and groups that no other trial uses."""
    barrier: threading.Barrier
    stack: ExitStack

    @property
    def cluster(self) -> servers.Cluster:
        """The servers, with the command line."""
        return self.stage.cluster

    def create_topic(self, flags: str = "", suffix: str = "") -> None:
        """Creates the trial's topic, or another one whose name has a suffix."""
        self.cluster.run(f"topic create {self.name}{suffix} {flags}")

    def start(self, job: str, address: str = "", variables: Mapping[str, str] | None = None, **options: Any) -> Driver:
        """Starts a driver, by default with the trial's topic and group."""
        options = {
            "job": job,
            "addresses": address or self.stage.address,
            "topic": self.name,
            "group": self.name,
        } | options
        return self.stack.enter_context(Driver(self.command, options, {**self.stage.variables, **(variables or {})}))

    def produce(self, messages: Iterable[Json], **options: Any) -> Driver:
        """Writes messages with the library."""
        driver = self.start("produce", **options)
        driver.send(messages)
        return driver.finish()

    def fill(self, values: Iterable[str]) -> None:
        """Writes values with the command line. Their keys spread them over the partitions."""
        lines = "".join(f"{number}|{value}\n" for number, value in enumerate(values))
        self.cluster.run(f"produce {self.name} --key-separator |", lines)

    def stored(self, form: str = "%s", suffix: str = "") -> list[str]:
        """Reads the committed records with the command line."""
        flags = "--from-beginning --until-end --isolation read_committed"
        return self.cluster.run(f"consume {self.name}{suffix} {flags} -f {form}\\n").splitlines()

    def group(self) -> Json:
        """Describes the trial's group."""
        return dict(self.cluster.json(f"group describe {self.name}"))

    def proxy(self) -> FaultProxy:
        """Starts a proxy in front of the first broker."""
        return self.stack.enter_context(FaultProxy(self.stage.address.split(",")[0]))

    def together(self, action: Callable[[], object]) -> None:
        """Waits for the trials of all libraries. One of them runs the action."""
        if self.barrier.wait(2 * WAIT_LIMIT) == 0:
            action()
        self.barrier.wait(4 * WAIT_LIMIT)


def expect(found: object, expected: object, what: str) -> None:
    """Fails unless the values are equal."""
    if found == expected:
        return
    if isinstance(found, list) and isinstance(expected, list):
        at = next(
            (at for at, (one, other) in enumerate(zip(found, expected)) if one != other), min(len(found), len(expected))
        )
        what += f": {len(found)} items instead of {len(expected)}, and from item {at}"
        found, expected = found[at : at + 3], expected[at : at + 3]
    raise Failure(f"{what}: {found!r:.500} is not {expected!r:.500}")
