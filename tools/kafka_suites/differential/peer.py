"""Peer: one of the two brokers that are compared, and what it has answered."""

import re
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack
from typing import Any
from uuid import UUID

from servers import WAIT_LIMIT, wait_until

from . import batches
from .wire import NO_ID, Connection, Message, definitions

# The codes after which every client repeats its request: the coordinator is not ready, or ends a transaction.
NOT_READY = {14, 15, 16, 51}
# Fields that describe the machine or the wording, or that count what is not specified.
IGNORED = re.compile(
    r"throttle_time_ms|\w*error_message|host|port|cluster_id|log_dir|total_bytes|usable_bytes|documentation"
    r"|heartbeat_interval_ms|session_id|last_timestamp|coordinator_epoch|replica_directory_id"
)
# Fields of which only the sign is specified.
COUNTERS = re.compile(
    r"producer_id|generation_id|member_epoch|group_epoch|assignment_epoch|log_append_time_ms|transaction_start_time_ms"
    r"|last_\w+_timestamp"
)
# The fields by which the entries of a list are matched. Their order is not specified.
KEYS = [
    "name",
    "topic",
    "topic_name",
    "group_id",
    "resource_name",
    "resource_type",
    "transactional_id",
    "key",
    "user",
    "api_key",
    "partition_index",
    "partition",
    "partition_id",
    "index",
    "batch_index",
    "member_id",
    "topic_id",
]


def leaves(value: Any, path: str = "") -> Iterator[tuple[str, Any]]:
    """Yields each value inside an answer with its path."""
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from leaves(inner, f"{path}.{name}")
    elif isinstance(value, list) and value and isinstance(value[0], dict):
        for inner in value:
            yield from leaves(inner, path)
    else:
        yield path, value


def labelled(cases: dict[str, Message]) -> Iterable[tuple[str, Message]]:
    """Returns each label with its fields. They can have any types."""
    return cases.items()


def codes(answer: Message) -> set[int]:
    """Returns the error codes in an answer. It is empty if all succeeded."""
    return {value for path, value in leaves(answer) if path.endswith("error_code") and value}


class Peer(ExitStack):
    """Sends requests to a broker, and keeps the answers in a form that can be compared with another broker's."""

    def __init__(self, address: str, passwords: dict[str, str], versions: dict[str, range]) -> None:
        super().__init__()
        self._address, self.passwords, self.versions = address, passwords, versions
        self._connections: dict[str, Connection] = {}
        # The names that stand for random ids.
        self._aliases: dict[object, str] = {NO_ID: "no id"}
        self.answers: dict[str, Any] = {}
        # The case that runs. Its name is in the labels of its answers.
        self.case = ""
        self.asked: set[str] = set()

    def connect(self, user: str | None = "admin") -> Connection:
        """Opens a connection, and logs in unless the user is None."""
        connection = Connection(self._address)
        self.callback(connection.close)
        if user:
            plain = f"\0{user}\0{self.passwords[user]}".encode()
            for api, request in ("SaslHandshake", {"mechanism": "PLAIN"}), ("SaslAuthenticate", {"auth_bytes": plain}):
                connection.send(api, 1, request)
                if (answer := connection.receive()) is None or codes(answer):
                    raise ConnectionError(f"{user} cannot log in at {self._address}: {answer}")
        return connection

    def call(self, api: str, version: int | None = None, /, **request: Any) -> Message:
        """Sends a request, and repeats it while the coordinator is not ready.

        Beside its fields, the request can have a `version`, or else gets the newest, and a user `as_user`.
        """
        version, as_user = request.pop("version", version), request.pop("as_user", "admin")
        deadline = time.monotonic() + WAIT_LIMIT / 10
        while True:
            if as_user not in self._connections:
                self._connections[as_user] = self.connect(as_user)
            self._connections[as_user].send(api, self.versions[api][-1] if version is None else version, request)
            if (answer := self._connections[as_user].receive()) is None:
                del self._connections[as_user]
                return {"error_code": "no answer"}
            if not codes(answer) & NOT_READY or time.monotonic() > deadline:
                return answer
            time.sleep(0.02)

    def ask(self, label: str, api: str, version: int | None = None, /, **request: Any) -> Message:
        """Like `call`, and keeps the answer for the comparison."""
        answer = self.call(api, version, **request)
        self.keep(label, api, answer)
        return answer

    def ask_all(self, label: str, api: str, /, **request: Any) -> None:
        """Asks in each version, or in those from `since` on."""
        since = request.pop("since", 0)
        for version in self.versions[api]:
            if version >= since:
                self.ask(f"{label}, version {version}", api, version, **request)

    def keep(self, label: str, api: str, answer: Any) -> None:
        """Keeps an answer, or a part of it, for the comparison."""
        self.asked.add(api)
        if (label := f"{self.case}: {api}: {label}") in self.answers:
            raise KeyError(f"the label is used twice: {label}")
        self.answers[label] = self._comparable(answer)

    def alias(self, random_id: object, name: str) -> None:
        """Lets a name stand for an id in the answers."""
        self._aliases[random_id] = name

    def _comparable(self, value: Any, field: str = "") -> Any:
        if isinstance(value, dict):
            return {name: self._comparable(inner, name) for name, inner in value.items() if not IGNORED.fullmatch(name)}
        if isinstance(value, list):
            entries = [self._comparable(inner, field) for inner in value]
            if entries and isinstance(entries[0], dict) and (keys := [key for key in KEYS if key in entries[0]]):
                return by_key(entries, keys[0] if all(entry[keys[0]] is not None for entry in entries) else keys[-1])
            return sorted(entries, key=repr)
        if field == "records":
            return batches.describe(value or b"")
        if COUNTERS.fullmatch(field):
            return "set" if value >= (0 if field == "producer_id" else 1) else value
        if isinstance(value, UUID) or (isinstance(value, str) and re.search(r"-[0-9a-f]{12}$|^[\w-]{22}$", value)):
            return self._aliases.get(value, "an id" if isinstance(value, UUID) or field == "member_id" else value)
        return value

    def create(self, name: str, partitions: int = 1, settings: dict[str, str] | None = None) -> UUID:
        """Creates a topic, and waits until it can be used. Returns its id."""
        configs = [{"name": key, "value": value} for key, value in (settings or {}).items()]
        topic = {"name": name, "num_partitions": partitions, "replication_factor": 1, "configs": configs}
        topic_id: UUID = self.call("CreateTopics", topics=[topic], timeout_ms=30_000)["topics"][0]["topic_id"]
        self.alias(topic_id, f"id of {name}")
        self.wait_for(name, partitions)
        return topic_id

    def wait_for(self, topic: str, partitions: int) -> None:
        """Waits until the broker leads all partitions. Kafka answers a change before the broker has applied it."""
        wanted = [{"name": topic, "partitions": [{"partition_index": n, "timestamp": -1} for n in range(partitions)]}]
        wait_until(f"{topic} is led", lambda: not codes(self.call("ListOffsets", replica_id=-1, topics=wanted)))

    def settle(self) -> None:
        """Waits until the broker has applied all earlier changes of the metadata."""
        self.create(f"settled-{len(self.answers)}-{time.monotonic_ns()}")


def by_key(entries: list[Message], key: str) -> Message:
    """Turns a list into a dict by one field. Entries with the same value are numbered."""
    found: Message = {}
    for entry in sorted(entries, key=repr):
        name = str(entry[key])[:40]
        while name in found:
            name += " again"
        found[name] = entry
    return found


def announced(address: str) -> dict[str, range]:
    """Returns the versions of each API that a broker announces."""
    names = {one["apiKey"]: name for name, one in definitions().items() if one["type"] == "request"}
    connection = Connection(address)
    connection.send("ApiVersions", 0, {})
    apis = (connection.receive() or {})["api_keys"]
    connection.close()
    return {
        names[api["api_key"]].removesuffix("Request"): range(api["min_version"], api["max_version"] + 1) for api in apis
    }
