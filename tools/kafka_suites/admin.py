"""Administers and reads a Kafka or Thalweg cluster with single requests, so that no JVM must start."""

import random
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from typing import Any

from servers import WAIT_LIMIT, poll, wait_until

from .differential import batches
from .differential.peer import codes
from .differential.wire import Connection, Message

# The timestamps with which ListOffsets asks for the start and for the end of a log.
START, END = -2, -1
# The version of each request. Both Kafka and Thalweg serve these.
VERSIONS = {
    "AlterUserScramCredentials": 0,
    "CreateAcls": 1,
    "CreatePartitions": 1,
    "CreateTopics": 4,
    "DeleteRecords": 1,
    "Fetch": 11,
    "FindCoordinator": 2,
    "ListOffsets": 5,
    "Metadata": 8,
    "OffsetCommit": 7,
    "OffsetFetch": 5,
    "Produce": 8,
}
# How long a broker may take for a change, in milliseconds.
TIMEOUT_MS = 10_000
# The code with which a repeated CreateTopics fails, because its first attempt has succeeded.
TOPIC_EXISTS = 36

# A topic's name and the number of a partition.
Partition = tuple[str, int]


class Admin:
    """A client of a plaintext port. It repeats each request until it succeeds, because brokers may be down."""

    def __init__(self, bootstrap: str) -> None:
        self.bootstrap = bootstrap
        # The addresses of the known leaders. A failed request clears them.
        self._leaders: dict[Partition, str] = {}

    def attempt(self, api: str, at: Partition | str | None = None, **request: Any) -> Message:
        """Sends a request to the leader of a partition, to the coordinator of a group, or else to any broker."""
        address = self._leader(at) if isinstance(at, tuple) else self._coordinator(at) if at else ""
        try:
            with closing(Connection(address or random.choice(self.bootstrap.split(",")))) as connection:
                connection.send(api, VERSIONS[api], request)
                response = connection.receive() or {"error_code": "no response"}
        except OSError as error:
            response = {"error_code": str(error)}
        if codes(response):
            self._leaders.clear()
        return response

    def call(self, api: str, at: Partition | str | None = None, **request: Any) -> Message:
        """Like `attempt`, and repeats the request until it succeeds."""
        responses: list[Message] = []

        def succeeds() -> bool:
            responses.append(self.attempt(api, at, **request))
            return codes(responses[-1]) <= {TOPIC_EXISTS}

        if not poll(succeeds, WAIT_LIMIT, 0.1):
            sys.exit(f"failed: {api} at {self.bootstrap}: {responses[-1]}")
        return responses[-1]

    def _leader(self, at: Partition) -> str:
        if at not in self._leaders:
            metadata = self.call("Metadata", topics=[{"name": at[0]}], allow_auto_topic_creation=False)
            addresses = {one["node_id"]: f"{one['host']}:{one['port']}" for one in metadata["brokers"]}
            for one in metadata["topics"][0]["partitions"]:
                self._leaders[at[0], one["partition_index"]] = addresses.get(one["leader_id"], "")
        return self._leaders.get(at, "")

    def _coordinator(self, group: str) -> str:
        found = self.call("FindCoordinator", key=group)
        return f"{found['host']}:{found['port']}"

    def _replicas(self) -> dict[Partition, Message]:
        topics = self.call("Metadata", topics=None)["topics"]
        return {(topic["name"], one["partition_index"]): one for topic in topics for one in topic["partitions"]}

    def partitions(self, *topics: str) -> list[Partition]:
        """Returns the partitions of these topics, or of all topics that are not internal."""
        return sorted(at for at in self._replicas() if at[0] in topics or not (topics or at[0].startswith("__")))

    def is_in_sync(self) -> bool:
        """Returns whether all replicas of all partitions are in sync."""
        return all(len(one["isr_nodes"]) == len(one["replica_nodes"]) for one in self._replicas().values())

    def create_topic(self, name: str, partitions: int, settings: dict[str, str] | None = None) -> None:
        """Creates a topic with a replica on each broker."""
        configs = [{"name": key, "value": value} for key, value in (settings or {}).items()]
        replicas = len(self.bootstrap.split(","))
        wait_until("all brokers are known", lambda: len(self.call("Metadata", topics=[])["brokers"]) == replicas)
        topic = {"name": name, "num_partitions": partitions, "replication_factor": replicas, "configs": configs}
        self.call("CreateTopics", topics=[topic], timeout_ms=TIMEOUT_MS)
        wait_until(f"topic {name} is listed", lambda: self.partitions(name))

    def add_partitions(self, topic: str, total: int) -> None:
        """Raises the number of a topic's partitions."""
        topics = [{"name": topic, "count": total, "assignments": None}]
        self.call("CreatePartitions", topics=topics, timeout_ms=TIMEOUT_MS)

    def trim(self, at: Partition, offset: int) -> None:
        """Deletes the records before the offset."""
        topics = [{"name": at[0], "partitions": [{"partition_index": at[1], "offset": offset}]}]
        self.call("DeleteRecords", at, topics=topics, timeout_ms=TIMEOUT_MS)

    def offset(self, at: Partition, bound: int, *, is_stable: bool = False) -> int:
        """Returns the START or the END of a partition. A stable end lies before all open transactions."""
        topics = [{"name": at[0], "partitions": [{"partition_index": at[1], "timestamp": bound}]}]
        response = self.call("ListOffsets", at, replica_id=-1, isolation_level=int(is_stable), topics=topics)
        return int(response["topics"][0]["partitions"][0]["offset"])

    def offsets(self, bound: int, *topics: str, is_stable: bool = False) -> dict[Partition, int]:
        """Returns the START or the END of each partition of these topics, or of all topics that are not internal."""
        return {at: self.offset(at, bound, is_stable=is_stable) for at in self.partitions(*topics)}

    def committed(self, group: str) -> dict[Partition, int]:
        """Returns the offsets of a group."""
        topics = self.call("OffsetFetch", group, group_id=group, topics=None)["topics"]
        return {
            (topic["name"], one["partition_index"]): one["committed_offset"]
            for topic in topics
            for one in topic["partitions"]
        }

    def batches(self, at: Partition) -> Iterator[bytes]:
        """Yields the batches of a partition as they are stored, including aborted ones and markers."""
        offset, end = self.offset(at, START), self.offset(at, END)
        while offset < end:
            wanted = {"partition": at[1], "fetch_offset": offset, "partition_max_bytes": 1 << 20}
            response = self.call("Fetch", at, topics=[{"topic": at[0], "partitions": [wanted]}])
            data, position = response["responses"][0]["partitions"][0]["records"] or b"", 0
            # A response can end with a part of a batch.
            while (following := position + 12 + int.from_bytes(data[position + 8 : position + 12])) <= len(data):
                yield (batch := data[position:following])
                offset, position = offsets_of(batch).stop, following


def one_record(at: Partition) -> Message:
    """Returns a Produce request with one small record."""
    data = [{"index": at[1], "records": batches.batch([(None, b"x", int(time.time() * 1000))])}]
    return {"acks": -1, "timeout_ms": TIMEOUT_MS, "topic_data": [{"name": at[0], "partition_data": data}]}


def offsets_of(batch: bytes) -> range:
    """Returns the offsets that a batch spans."""
    base = int.from_bytes(batch[:8])
    return range(base, base + int.from_bytes(batch[23:27]) + 1)


def codec_of(batch: bytes) -> str:
    """Returns the name of a batch's compression."""
    return ("none", "gzip", "snappy", "lz4", "zstd")[batch[22] & 7]
