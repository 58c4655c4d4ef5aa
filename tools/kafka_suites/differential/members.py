"""Members of a group with each protocol. They act as consumers do, and only when a case tells them to."""

import sys
import time
from collections.abc import Sequence
from typing import Any

from servers import WAIT_LIMIT

from .batches import assigned, assignment, subscription
from .peer import Peer
from .wire import Message

MEMBER_ID_REQUIRED, REBALANCE_IN_PROGRESS = 79, 27


class Member:
    """What the members of both protocols have."""

    def __init__(self, peer: Peer, group: str, name: str, topics: Sequence[str], instance: str | None = None) -> None:
        self.peer, self.group, self.name, self.topics, self.instance = peer, group, name, topics, instance
        self.id, self.epoch, self.user = "", 0, "admin"
        # The number of its partitions.
        self.count = 0

    def committer(self) -> Message:
        """Returns the fields with which it commits."""
        return {"group_id": self.group, "member_id": self.id, "generation_id_or_member_epoch": self.epoch}


class Consumer(Member):
    """A member with group.protocol=consumer."""

    has: list[Message] | None = None

    def request(self, **fields: Any) -> Message:
        """Returns its next heartbeat."""
        self.id = self.name
        request = {"group_id": self.group, "member_id": self.id, "member_epoch": self.epoch, "as_user": self.user}
        if self.epoch == 0:
            request |= {"rebalance_timeout_ms": 60_000, "subscribed_topic_names": self.topics}
        return request | {"instance_id": self.instance, "topic_partitions": self.has or []} | fields

    def beat(self, **fields: Any) -> Message:
        """Sends a heartbeat, and takes the assignment in its answer."""
        answer = self.peer.call("ConsumerGroupHeartbeat", **self.request(**fields))
        if not answer["error_code"]:
            self.epoch = answer["member_epoch"]
            self.has = answer["assignment"]["topic_partitions"] if answer["assignment"] else self.has
            self.count = sum(len(topic["partitions"]) for topic in self.has or [])
        return answer

    def leave(self) -> Message:
        """Leaves the group."""
        return self.beat(member_epoch=-1, topic_partitions=None)


class Classic(Member):
    """A member with the classic protocol. It gives up all partitions when it joins, and has its own connection."""

    def __init__(self, peer: Peer, group: str, name: str, topics: Sequence[str], instance: str | None = None) -> None:
        super().__init__(peer, group, name, topics, instance)
        self.connection, self.must_join = peer.connect(), True

    def sender(self, **fields: Any) -> Message:
        """Returns the fields with which it names itself in Heartbeat and SyncGroup."""
        own = {"group_id": self.group, "member_id": self.id, "group_instance_id": self.instance}
        return own | {"generation_id": self.epoch} | fields

    def join_request(self, **fields: Any) -> Message:
        """Returns its JoinGroup."""
        protocols = [{"name": "range", "metadata": subscription(self.topics)}]
        own = {"group_id": self.group, "member_id": self.id, "group_instance_id": self.instance}
        times = {"session_timeout_ms": 120_000, "rebalance_timeout_ms": 60_000}
        return own | times | {"protocol_type": "consumer", "protocols": protocols} | fields

    def begin_join(self, **fields: Any) -> None:
        """Gets an id if it needs one, and sends its JoinGroup."""
        if not self.id and not self.instance:
            self.id = self.peer.call("JoinGroup", **self.join_request(**fields))["member_id"]
            self.peer.alias(self.id, self.name)
        self.connection.send("JoinGroup", 9, self.join_request(**fields))

    def end_join(self) -> Message:
        """Waits for the answer to its JoinGroup."""
        answer = self.connection.receive() or {}
        if not answer["error_code"]:
            self.id, self.epoch, self.count = answer["member_id"], answer["generation_id"], 0
            self.peer.alias(self.id, self.name)
        return answer

    def begin_sync(self, assignments: dict[str, bytes], **fields: Any) -> None:
        """Sends its SyncGroup."""
        listed = [{"member_id": member, "assignment": data} for member, data in assignments.items()]
        named = {"protocol_type": "consumer", "protocol_name": "range", "assignments": listed}
        self.connection.send("SyncGroup", 5, self.sender(**named | fields))

    def end_sync(self) -> Message:
        """Waits for the answer to its SyncGroup."""
        answer = self.connection.receive() or {}
        self.must_join = bool(answer["error_code"])
        if answer["assignment"].startswith(b"\0"):
            self.count = sum(map(len, assigned(answer["assignment"]).values()))
        return answer

    def beat(self, **fields: Any) -> Message:
        """Sends a heartbeat."""
        return self.peer.call("Heartbeat", **self.sender(**fields))

    def leave(self) -> Message:
        """Leaves the group."""
        return self.peer.call("LeaveGroup", group_id=self.group, members=[{"member_id": self.id}])


def state_of(peer: Peer, group: str) -> tuple[str, str]:
    """Returns the type and the state of a group."""
    for listed in peer.call("ListGroups")["groups"]:
        if listed["group_id"] == group:
            return listed["group_type"].lower(), listed["group_state"]
    return "", "Dead"


def rejoin(members: Sequence[Classic], partitions: int) -> None:
    """Takes classic members through a round. The leader spreads the partitions of the first topic."""
    # New members go first, so that the round waits for them.
    for member in sorted(members, key=lambda member: member.epoch):
        member.begin_join()
        time.sleep(0.05)
    answers = [member.end_join() for member in members]
    joined = [(member, answer) for member, answer in zip(members, answers, strict=True) if not answer["error_code"]]
    for member, answer in joined:
        ids = sorted(one["member_id"] for one in answer["members"])
        shares = (list(range(partitions))[index :: len(ids)] for index in range(len(ids)))
        member.begin_sync({one: assignment({member.topics[0]: own}) for one, own in zip(ids, shares, strict=True)})
    for member, _ in joined:
        member.end_sync()


def rebalance(members: Sequence[Classic | Consumer], partitions: int) -> None:
    """Lets the members act until the group is stable and they have all partitions."""
    deadline, classic = time.monotonic() + WAIT_LIMIT / 6, [one for one in members if isinstance(one, Classic)]
    while members:
        before = [(member.epoch, member.count) for member in members]
        codes = [member.beat()["error_code"] if member.id or member not in classic else -1 for member in members]
        if any(codes) or any(member.must_join for member in classic):
            rejoin(classic, partitions)
        elif before == [(member.epoch, member.count) for member in members]:
            is_stable = state_of(members[0].peer, members[0].group)[1] == "Stable"
            if is_stable and sum(member.count for member in members) == partitions:
                return
            time.sleep(0.02)
        if time.monotonic() > deadline:
            sys.exit(f"failed: the group {members[0].group} does not become stable; the last codes were {codes}")
