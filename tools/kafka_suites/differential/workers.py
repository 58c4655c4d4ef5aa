"""Members of a share group. They act as share consumers do, and only when a case tells them to."""

import base64
import hashlib
import time
from collections.abc import Sequence
from typing import Any

from servers import WAIT_LIMIT

from .batches import ONE, batch, describe
from .peer import NOT_READY, Peer, codes
from .records import write
from .topics import DELETE, GROUP, SET
from .wire import Message

# The types of acknowledgements, and the ways to acquire records.
GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
BATCH_OPTIMIZED, RECORD_LIMIT = range(2)
# The first offset, the last offset, and one type for all or one for each.
Acknowledgement = tuple[int, int, list[int]]
# How long a fetch waits if it should get records, and if it should get none, in milliseconds.
LONG_WAIT, SHORT_WAIT = 5_000, 200


def change(group: str, settings: dict[str, str | None], operation: int = SET) -> Message:
    """Returns an IncrementalAlterConfigs for a group. None removes a setting."""
    configs = [
        {"name": name, "value": value, "config_operation": DELETE if value is None else operation}
        for name, value in settings.items()
    ]
    return {"resources": [{"resource_type": GROUP, "resource_name": group, "configs": configs}]}


def offsets_in(acquired: Message) -> range:
    """Returns the offsets of an acquired range."""
    return range(acquired["first_offset"], acquired["last_offset"] + 1)


def partitions_of(answer: Message) -> list[Message]:
    """Returns the partitions in the answer to a ShareFetch or a ShareAcknowledge."""
    return [one for topic in answer.get("responses", []) for one in topic["partitions"]]


def summary(answer: Message) -> Message:
    """Reduces the answer to a ShareFetch to what a consumer sees: the acquired offsets and their batches."""
    for partition in partitions_of(answer):
        ranges, stored = partition.pop("acquired_records"), describe(partition.pop("records") or b"")
        counts = {offset: one["delivery_count"] for one in ranges for offset in offsets_in(one)}
        partition["acquired"] = " ".join(f"{offset}:{count}" for offset, count in counts.items())
        bounds = ((int(one.split()[0]), int(one.split()[2].rstrip(",")), one) for one in stored)
        partition["batches"] = [one for first, last, one in bounds if any(first <= n <= last for n in counts)]
    return answer


class Queue:
    """A share group and a topic with the same name."""

    def __init__(self, peer: Peer, name: str, *sizes: int, partitions: int = 1, **settings: str | None) -> None:
        """Writes a batch of each size. An underscore in the name of a setting stands for a dot."""
        self.peer, self.name, self.topic_id = peer, name, peer.create(name, partitions, {"retention.ms": "-1"})
        self.write(*sizes)
        # Kafka refuses this setting, because it has no pauses.
        peer.call("IncrementalAlterConfigs", **change(name, {"share.retry.backoff.ms": "0"}))
        self.set(**{"share_auto_offset_reset": "earliest", "share_isolation_level": "read_uncommitted"} | settings)

    def set(self, **settings: str | None) -> None:
        """Changes settings of the group."""
        request = change(self.name, {name.replace("_", "."): value for name, value in settings.items()})
        if codes(answer := self.peer.call("IncrementalAlterConfigs", **request)):
            raise ValueError(f"the settings of {self.name} are refused: {answer}")
        self.peer.settle()

    def write(self, *sizes: int, partition: int = 0) -> None:
        """Writes a batch of each size."""
        for size in sizes:
            self.peer.call("Produce", **write(self.name, batch([ONE] * size), partition))

    def join(self, name: str = "a") -> Worker:
        """Returns a new member that has its assignment."""
        worker = Worker(self, name)
        worker.beat_until(1)
        return worker

    def offsets(self, label: str) -> None:
        """Keeps the start offsets and the lag."""
        self.peer.ask(label, "DescribeShareGroupOffsets", groups=[{"group_id": self.name, "topics": None}])

    def describe(self, label: str) -> None:
        """Keeps the description of the group, and its entry in the list."""
        self.peer.ask(label, "ShareGroupDescribe", group_ids=[self.name], include_authorized_operations=True)
        listed = self.peer.call("ListGroups")["groups"]
        self.peer.keep(label, "ListGroups", [one for one in listed if one["group_id"] == self.name])


class Worker:
    """A member with its session. It has its own connection, because a session ends with its connection."""

    def __init__(self, queue: Queue, name: str, user: str = "admin") -> None:
        self.queue, self.peer, self.user, self.connection = queue, queue.peer, user, queue.peer.connect(user)
        self.id = base64.urlsafe_b64encode(hashlib.sha256(f"{queue.name} {name}".encode()).digest()[:16])[:22].decode()
        self.peer.alias(self.id, name)
        self.epoch, self.session_epoch = 0, 0
        self.assigned: list[Message] = []

    def heartbeat(self, **fields: Any) -> Message:
        """Returns its next heartbeat."""
        own = {"group_id": self.queue.name, "member_id": self.id, "member_epoch": self.epoch, "as_user": self.user}
        return own | {"subscribed_topic_names": None if self.epoch else [self.queue.name]} | fields

    def beat(self, **fields: Any) -> Message:
        """Sends a heartbeat, and takes the assignment in its answer."""
        answer = self.peer.call("ShareGroupHeartbeat", **self.heartbeat(**fields))
        if not answer["error_code"]:
            self.epoch = max(answer["member_epoch"], 0)
            self.assigned = answer["assignment"]["topic_partitions"] if answer["assignment"] else self.assigned
        return answer

    def beat_until(self, topics: int, partitions: int = 0, **fields: Any) -> list[Message]:
        """Sends heartbeats until it has this many topics, and at least this many partitions. Returns them.

        Kafka assigns a partition only after it has stored its state.
        """
        deadline = time.monotonic() + WAIT_LIMIT / 10
        while not self.beat(**fields)["error_code"] and time.monotonic() < deadline:
            if len(self.assigned) == topics and sum(len(one["partitions"]) for one in self.assigned) >= partitions:
                break
            time.sleep(0.05)
        return self.assigned

    def leave(self) -> Message:
        """Leaves the group."""
        return self.beat(member_epoch=-1, subscribed_topic_names=None)

    def topics(self, acknowledgements: Sequence[Acknowledgement] = (), partition: int = 0) -> list[Message]:
        """Returns the field of both requests that names a partition with its acknowledgements."""
        batches = [{"first_offset": a, "last_offset": b, "acknowledge_types": c} for a, b, c in acknowledgements]
        partitions = [{"partition_index": partition, "acknowledgement_batches": batches}]
        return [{"topic_id": self.queue.topic_id, "partitions": partitions}]

    def _send(self, label: str | None, api: str, fields: Message) -> Message:
        own = {"group_id": self.queue.name, "member_id": self.id, "share_session_epoch": self.session_epoch}
        version, request = fields.pop("version", self.peer.versions[api][-1]), own | fields
        self.connection.send(api, version, request)
        if (answer := self.connection.receive()) is None:
            answer, self.connection = {"error_code": "no answer"}, self.peer.connect(self.user)
        if not answer["error_code"] or answer["error_code"] in NOT_READY:
            self.session_epoch = fields.get("share_session_epoch", self.session_epoch) + 1
        for partition in partitions_of(answer):
            # Clients read the leader only beside an error that says that it has changed. Here it never changes.
            del partition["current_leader"]
        if label:
            self.peer.keep(label, api, summary(answer) if api == "ShareFetch" else answer)
        return answer

    def fetch(self, label: str | None, *acknowledgements: Acknowledgement, **fields: Any) -> Message:
        """Sends a ShareFetch for the first partition. With a label, the answer is kept."""
        limits = {"max_wait_ms": LONG_WAIT, "min_bytes": 1, "max_records": 500, "batch_size": 500}
        return self._send(label, "ShareFetch", limits | {"topics": self.topics(acknowledgements)} | fields)

    def fetch_nothing(self, label: str | None, *acknowledgements: Acknowledgement, **fields: Any) -> Message:
        """Like `fetch`, where no records are expected."""
        return self.fetch(label, *acknowledgements, **{"max_wait_ms": SHORT_WAIT} | fields)

    def acknowledge(self, label: str | None, *acknowledgements: Acknowledgement, **fields: Any) -> Message:
        """Sends a ShareAcknowledge for the first partition. With a label, the answer is kept."""
        return self._send(label, "ShareAcknowledge", {"topics": self.topics(acknowledgements)} | fields)

    def close(self) -> None:
        """Closes its session and its connection, and leaves the group."""
        self.acknowledge(None, share_session_epoch=-1, topics=[])
        self.connection.close()
        self.leave()
        # Kafka keeps the old state of the partitions in memory until it has noticed that the connection is closed.
        time.sleep(0.5)
