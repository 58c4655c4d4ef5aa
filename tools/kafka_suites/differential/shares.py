"""Cases about share groups."""

import time

from .access import GROUP as GROUP_IN_RULES
from .access import RULE
from .batches import GZIP, ONE, TIME, TRANSACTIONAL, batch
from .groups import commit, committed, deletion
from .members import Classic, Consumer, rebalance
from .peer import Peer, labelled
from .records import UNKNOWN_ID, write
from .topics import APPEND, GROUP
from .wire import Message
from .workers import (
    ACCEPT,
    GAP,
    RECORD_LIMIT,
    REJECT,
    RELEASE,
    RENEW,
    Acknowledgement,
    Queue,
    Worker,
    change,
    offsets_in,
    partitions_of,
    summary,
)

# The fields of a ShareFetch that only renews locks.
ONLY_RENEW = {"is_renew_ack": True, "max_wait_ms": 0, "min_bytes": 0, "max_bytes": 0, "max_records": 0, "batch_size": 0}
# Values for each setting that Kafka and Thalweg both have. The last one is valid.
VALUES = {
    "share.auto.offset.reset": ["none", "", "EARLIEST", "by_duration", "by_duration:-PT1H", "by_duration:PT1H"],
    "share.isolation.level": ["x", "READ_COMMITTED", "read_committed"],
    "share.record.lock.duration.ms": ["x", "0", "999", "600000", "43200001", "20000"],
    "share.delivery.count.limit": ["0", "1", "50", "101", "3"],
    "share.partition.max.record.locks": ["0", "1", "50000", "100001", "200"],
    "share.renew.acknowledge.enable": ["x", "false"],
    "share.heartbeat.interval.ms": ["0", "1000", "20000", "6000"],
    "share.session.timeout.ms": ["0", "30000", "300001", "50000"],
    "errors.deadletterqueue.topic.name": ["a b", "__consumer_offsets", "dlq.share"],
    "errors.deadletterqueue.copy.record.enable": ["false", "true"],
}


def moved(group: str, topic: str, offset: int, partition: int = 0) -> Message:
    """Returns an AlterShareGroupOffsets for one partition."""
    partitions = [{"partition_index": partition, "start_offset": offset}]
    return {"group_id": group, "topics": [{"topic_name": topic, "partitions": partitions}]}


def forgotten(group: str, *topics: str) -> Message:
    """Returns a DeleteShareGroupOffsets."""
    return {"group_id": group, "topics": [{"topic_name": topic} for topic in topics]}


def share_members(peer: Peer) -> None:
    """Members join, change their topics and leave."""
    queue = Queue(peer, "share-members", partitions=2)
    peer.create("share-other")
    first, second = Worker(queue, "a"), Worker(queue, "b")
    peer.keep("join", "ShareGroupHeartbeat", first.beat(rack_id="rack") | {"assignment": None})
    peer.keep("the assignment", "ShareGroupHeartbeat", first.beat_until(1, 2))
    peer.keep("no change", "ShareGroupHeartbeat", first.beat())
    queue.describe("one member")
    for label, topics, count in [
        ("another topic", [queue.name, "share-other"], 2),
        ("a missing topic", [queue.name, "share-late"], 1),
    ]:
        peer.keep(label, "ShareGroupHeartbeat", first.beat_until(count, subscribed_topic_names=topics))
    peer.create("share-late")
    peer.keep("the topic is created", "ShareGroupHeartbeat", first.beat_until(2))
    peer.call("CreatePartitions", topics=[{"name": "share-late", "count": 2, "assignments": None}], timeout_ms=30_000)
    peer.keep("a new partition", "ShareGroupHeartbeat", first.beat_until(2, 4))
    peer.keep("no topics", "ShareGroupHeartbeat", first.beat_until(0, subscribed_topic_names=[]))
    first.beat_until(1, 2, subscribed_topic_names=[queue.name])
    peer.keep("join again", "ShareGroupHeartbeat", first.beat(member_epoch=0, subscribed_topic_names=[queue.name]))
    peer.keep("the partitions of a second member", "ShareGroupHeartbeat", len(second.beat_until(1)[0]["partitions"]))
    peer.keep("leave", "ShareGroupHeartbeat", second.leave())
    first.beat()
    for label, fields in labelled(
        {
            "an unknown member leaves": {"member_id": second.id, "member_epoch": -1},
            "an unknown member": {"member_id": second.id},
            "an unknown group": {"group_id": "share-unknown"},
            "leave an unknown group": {"group_id": "share-unknown", "member_epoch": -1},
            "no group id": {"group_id": ""},
            "no member id": {"member_id": "", "member_epoch": 0, "subscribed_topic_names": [queue.name]},
            "an empty rack": {"rack_id": ""},
            "join without topics": {"member_id": second.id, "member_epoch": 0},
            "join with no topics": {"member_id": second.id, "member_epoch": 0, "subscribed_topic_names": []},
            "epoch -2": {"member_epoch": -2},
            "a later epoch": {"member_epoch": 1_000_000},
        }
    ):
        peer.ask(label, "ShareGroupHeartbeat", **first.heartbeat(**fields))
    # A coordinator that has just started has taken the unknown member.
    second.leave()
    first.leave()
    queue.describe("empty")
    for groups in (["share-unknown"], [""], []):
        peer.ask(str(groups), "ShareGroupDescribe", group_ids=groups)
    for filters in ({"types_filter": ["share"]}, {"types_filter": ["consumer"]}, {"states_filter": ["Empty"]}):
        listed = peer.call("ListGroups", **filters)["groups"]
        peer.keep(str(filters), "ListGroups", queue.name in (one["group_id"] for one in listed))


def share_sessions(peer: Peer) -> None:
    """Sessions open and close, and their partitions change."""
    queue = Queue(peer, "share-sessions", 2, partitions=2)
    worker = queue.join()
    for epoch in (1, -1, -2):
        worker.fetch_nothing(f"epoch {epoch} without a session", share_session_epoch=epoch)
        worker.acknowledge(f"epoch {epoch} without a session", share_session_epoch=epoch)
    worker.acknowledge("epoch 0", share_session_epoch=0)
    worker.fetch_nothing("open with an acknowledgement", (0, 0, [ACCEPT]), share_session_epoch=0)
    worker.fetch("open", share_session_epoch=0)
    worker.fetch_nothing("no records", topics=[])
    worker.fetch_nothing("no records, and the partition again")
    for label, epoch in ("an earlier epoch", 1), ("a later epoch", 99):
        worker.fetch_nothing(label, share_session_epoch=epoch)
        worker.acknowledge(label, (0, 0, [ACCEPT]), share_session_epoch=epoch)
    queue.write(1)
    worker.fetch("the session has the partition", topics=[])
    worker.fetch_nothing("an added partition", topics=worker.topics(partition=1))
    worker.fetch_nothing("forget", topics=[], forgotten_topics_data=[{"topic_id": queue.topic_id, "partitions": [0]}])
    queue.write(1)
    worker.fetch_nothing("a forgotten partition has records", topics=[])
    worker.acknowledge("a forgotten partition", (0, 0, [ACCEPT]))
    worker.fetch("a forgotten partition is added again")
    worker.acknowledge(None, (3, 3, [ACCEPT]))
    worker.acknowledge("nothing", topics=[])
    worker.acknowledge("close", (1, 1, [ACCEPT]), share_session_epoch=-1)
    worker.fetch_nothing("after the close", share_session_epoch=1)
    # Kafka releases the records after it has answered.
    time.sleep(0.5)
    worker.fetch("the close has released a record", share_session_epoch=0)
    worker.fetch_nothing("open again while a record is locked", share_session_epoch=0)
    worker.acknowledge("a record of the earlier session", (2, 2, [ACCEPT]))
    queue.write(2)
    worker.fetch(None)
    worker.fetch_nothing("close", (4, 4, [ACCEPT]), share_session_epoch=-1)
    worker.fetch("after a close by a fetch", share_session_epoch=0)
    worker.connection.close()
    other = queue.join("b")
    other.fetch("a connection has closed")
    for label, fields in labelled(
        {
            "no group id": {"group_id": None},
            "an empty group id": {"group_id": ""},
            "no member id": {"member_id": None},
            "an empty member id": {"member_id": ""},
            "an unknown topic": {"topics": [{"topic_id": UNKNOWN_ID, "partitions": [{}]}]},
            "an unknown partition": {"topics": other.topics(partition=9)},
            "no partitions": {"topics": []},
        }
    ):
        stranger = Worker(queue, label)
        stranger.fetch_nothing(label, **fields)
        stranger.acknowledge(label, **{"share_session_epoch": 1} | fields)
    queue.write(1)
    Worker(queue, "c").fetch("not a member")
    Worker(queue, "d").fetch_nothing("an unknown group", group_id="share-unknown")


def share_acknowledgements(peer: Peer) -> None:
    """Each type of acknowledgement, with both APIs and in each version."""
    for version in peer.versions["ShareFetch"]:
        for with_fetch in (False, True):
            label = f"version {version}, {'with' if with_fetch else 'without'} a fetch"
            queue = Queue(peer, f"share-types-{version}-{with_fetch}", 4, 2)
            worker = queue.join()
            send = worker.fetch_nothing if with_fetch else worker.acknowledge
            worker.fetch(f"{label}: first delivery", version=version)
            send(f"{label}: accept, reject, gap", (0, 2, [ACCEPT, REJECT, GAP]), (4, 4, [ACCEPT]), version=version)
            queue.offsets(f"{label}: two are locked")
            if not with_fetch:
                worker.acknowledge(f"{label}: release", (3, 3, [RELEASE]), version=version)
            worker.fetch(f"{label}: second delivery", *[(3, 3, [RELEASE])] * with_fetch, version=version)
            send(f"{label}: the rest", (3, 3, [ACCEPT]), (5, 5, [ACCEPT]), version=version)
            queue.offsets(f"{label}: none is left")


def share_invalid_acknowledgements(peer: Peer) -> None:
    """Acknowledgements that are malformed, repeated, or for the records of another member."""
    queue = Queue(peer, "share-invalid", 6)
    worker, other = queue.join(), queue.join("b")
    worker.fetch(None)
    other.fetch_nothing("all records are locked")
    other.acknowledge("of another member", (0, 0, [ACCEPT]))
    worker.acknowledge(None, (1, 1, [ACCEPT]))
    cases: dict[str, list[Acknowledgement]] = {
        "accept again": [(1, 1, [ACCEPT])],
        "release after accept": [(1, 1, [RELEASE])],
        "not delivered": [(50, 50, [ACCEPT])],
        "backwards": [(3, 2, [ACCEPT])],
        "overlapping": [(2, 4, [ACCEPT]), (3, 5, [ACCEPT])],
        "out of order": [(4, 4, [ACCEPT]), (2, 2, [ACCEPT])],
        "no type": [(2, 2, [])],
        "too few types": [(2, 4, [ACCEPT, ACCEPT])],
        "an unknown type": [(2, 2, [9])],
        "a negative type": [(2, 2, [-1])],
        "renew without the flag": [(2, 2, [RENEW])],
    }
    for label, acknowledgements in cases.items():
        worker.acknowledge(label, *acknowledgements)
        worker.fetch_nothing(label, *acknowledgements)
    worker.acknowledge("renew in version 1", (2, 2, [RENEW]), version=1)
    queue.offsets("nothing has changed")
    worker.acknowledge("the rest", (0, 0, [ACCEPT]), (2, 5, [ACCEPT]))
    worker.acknowledge("before the start offset", (0, 0, [ACCEPT]))
    queue.write(3)
    worker.fetch(None)
    worker.acknowledge(None, (7, 7, [ACCEPT]))
    worker.acknowledge("a range with a settled record", (6, 8, [REJECT]))
    queue.offsets("after a range with a settled record")


def share_limits(peer: Peer) -> None:
    """The limits on the records of a fetch, on locks and on deliveries."""
    queue = Queue(peer, "share-limits", 5, 5, 5)
    worker = queue.join()
    for label, count in ("a part of a batch", 2), ("two batches", 5), ("the end of a batch", 3):
        worker.fetch(f"record_limit: {label}", share_acquire_mode=RECORD_LIMIT, max_records=count, batch_size=count)
    worker.fetch("batch_optimized: a part of a batch", max_records=2, batch_size=2)
    worker.fetch_nothing(None)
    queue.write(1, 1)
    worker.fetch("one byte", max_bytes=1)
    worker.fetch_nothing("no records wanted", max_records=0, batch_size=0)
    worker.fetch_nothing(None)
    peer.call("Produce", **write(queue.name, batch([ONE] * 3, flags=GZIP)))
    worker.fetch("compressed", share_acquire_mode=RECORD_LIMIT, max_records=2)
    worker.fetch_nothing("an unknown mode", share_acquire_mode=9)

    queue = Queue(peer, "share-locks", 50, 50, 50, share_partition_max_record_locks="100")
    worker = queue.join()
    worker.fetch("up to the limit of locks", share_acquire_mode=RECORD_LIMIT)
    worker.fetch_nothing("at the limit of locks")
    worker.fetch_nothing("one stuck record", (1, 99, [ACCEPT]))

    queue = Queue(peer, "share-deliveries", 1, share_delivery_count_limit="2")
    worker = queue.join()
    for count in (1, 2):
        worker.fetch(f"delivery {count}")
        worker.acknowledge(f"release {count}", (0, 0, [RELEASE]))
    worker.fetch_nothing("after the last delivery")
    queue.offsets("after the last delivery")


def share_locks(peer: Peer) -> None:
    """Locks are renewed, end, and are released."""
    queue = Queue(peer, "share-renew", 3)
    worker, other = queue.join(), queue.join("b")
    worker.fetch(None)
    worker.acknowledge("renew", (0, 2, [RENEW]), is_renew_ack=True)
    queue.write(1)
    worker.fetch("renew and accept", (0, 2, [RENEW, ACCEPT, RENEW]), **ONLY_RENEW)
    worker.fetch_nothing("renew and fetch", (0, 0, [RENEW]), is_renew_ack=True)
    other.fetch("renewed records stay locked")
    other.acknowledge("renew for another member", (0, 0, [RENEW]), is_renew_ack=True)
    other.acknowledge(None, (3, 3, [ACCEPT]))
    queue.set(share_renew_acknowledge_enable="false")
    queue.write(1)
    other.fetch(None)
    other.acknowledge("renewing is off", (4, 4, [RENEW]), is_renew_ack=True)

    queue = Queue(peer, "share-expiry", 1, share_record_lock_duration_ms="1000")
    worker, other = queue.join(), queue.join("b")
    worker.fetch("a short lock")
    queue.set(share_record_lock_duration_ms="30000")
    other.fetch("the lock has ended")
    worker.acknowledge("another member has the record", (0, 0, [ACCEPT]))
    other.acknowledge("the second delivery", (0, 0, [ACCEPT]))

    queue = Queue(peer, "share-pause", 1)
    peer.call("IncrementalAlterConfigs", **change(queue.name, {"share.retry.backoff.ms": "600000"}))
    worker = queue.join()
    worker.fetch(None)
    worker.acknowledge(None, (0, 0, [RELEASE]))
    partitions = partitions_of(summary(worker.fetch_nothing(None)))
    peer.keep("at once after a release", "ShareFetch", "".join(one["acquired"] for one in partitions))


def share_starts(peer: Peer) -> None:
    """Where a group starts, and which records it leaves out."""
    queue = Queue(peer, "share-latest", 2, share_auto_offset_reset="latest")
    worker = queue.join()
    worker.fetch_nothing("latest: older records", max_wait_ms=1_000)
    queue.write(1)
    worker.fetch("latest: a new record")

    # No setting comes before the first member.
    queue.name, queue.topic_id = "share-default", peer.create("share-default", 1, {"retention.ms": "-1"})
    queue.write(2)
    worker = queue.join()
    worker.fetch_nothing("default: older records", max_wait_ms=1_000)
    queue.write(1)
    worker.fetch("default: a new record")

    # Only a setting that is not about the start comes before the first member.
    queue = Queue(peer, "share-set", 2, share_auto_offset_reset=None, share_delivery_count_limit="3")
    queue.join().fetch_nothing("default after another setting: older records", max_wait_ms=1_000)

    queue = Queue(peer, "share-duration", 2, share_auto_offset_reset="by_duration:PT1H")
    peer.call("Produce", **write(queue.name, batch([(None, b"new", int(time.time() * 1000))])))
    [topic] = queue.join().fetch(None)["responses"]
    peer.keep("by duration", "ShareFetch", topic["partitions"][0]["acquired_records"])

    queue = Queue(peer, "share-trimmed", 2, 2)
    peer.call("DeleteRecords", topics=[{"name": queue.name, "partitions": [{"offset": 2}]}], timeout_ms=10_000)
    worker = queue.join()
    worker.fetch("deleted records")
    worker.acknowledge(None, (2, 3, [ACCEPT]))
    peer.call("DeleteTopics", topics=[{"name": queue.name}], timeout_ms=30_000)
    peer.settle()
    worker.fetch_nothing("a deleted topic")
    peer.keep("a deleted topic", "ShareGroupHeartbeat", worker.beat_until(0))
    queue.offsets("a deleted topic")


def share_transactions(peer: Peer) -> None:
    """A committed, an aborted and an open transaction with each isolation level."""
    for level in ("read_committed", "read_uncommitted"):
        queue = Queue(peer, f"share-{level}", share_isolation_level=level)
        own: Message = {"transactional_id": queue.name}
        answer = peer.call("InitProducerId", **own, transaction_timeout_ms=600_000)
        for is_committed in (True, False, True, None):
            producer = (answer["producer_id"], answer["producer_epoch"], 0)
            peer.call("Produce", **write(queue.name, batch([(None, b"value", TIME)], producer, TRANSACTIONAL), **own))
            if is_committed is not None:
                ids = {"producer_id": producer[0], "producer_epoch": producer[1]}
                answer = peer.call("EndTxn", **own, **ids, committed=is_committed)
        worker, delivered = queue.join(), list[int]()
        for wait in (5_000, 200, 200):
            for partition in partitions_of(worker.fetch(None, max_wait_ms=wait)):
                for one in partition["acquired_records"]:
                    delivered += offsets_in(one)
        # The odd offsets are markers, which no consumer delivers.
        peer.keep(level, "ShareFetch", [offset for offset in delivered if offset % 2 == 0])
        worker.acknowledge(level, *[(n, n, [GAP if n % 2 else ACCEPT]) for n in sorted(delivered)])
        worker.fetch_nothing(None)
        queue.offsets(level)


def share_offsets(peer: Peer) -> None:
    """Describes, changes and deletes the start offsets, and deletes the group."""
    queue = Queue(peer, "share-offsets", 5, partitions=2)
    name, worker = queue.name, queue.join()
    peer.create("share-unread")
    queue.offsets("before the first fetch")
    worker.fetch(None, topics=[{"topic_id": queue.topic_id, "partitions": [{}, {"partition_index": 1}]}])
    worker.acknowledge(None, (0, 1, [ACCEPT]), (3, 3, [ACCEPT]))
    peer.ask_all("all", "DescribeShareGroupOffsets", groups=[{"group_id": name, "topics": None}])
    for group, topic, partition in [
        (name, name, 0),
        (name, "share-unread", 0),
        (name, "missing", 0),
        ("share-unknown", name, 0),
    ]:
        groups = [{"group_id": group, "topics": [{"topic_name": topic, "partitions": [partition]}]}]
        peer.ask(f"{group} {topic} {partition}", "DescribeShareGroupOffsets", groups=groups)
    peer.ask("no topics", "DescribeShareGroupOffsets", groups=[{"group_id": name, "topics": []}])
    peer.ask("an unknown group", "DescribeShareGroupOffsets", groups=[{"group_id": "share-unknown", "topics": None}])
    peer.ask("with a member", "AlterShareGroupOffsets", **moved(name, name, 0))
    peer.ask("with a member", "DeleteShareGroupOffsets", **forgotten(name, name))
    peer.ask("with a member", "DeleteGroups", groups_names=[name])
    worker.acknowledge(None, (2, 2, [ACCEPT]), (4, 4, [ACCEPT]))
    worker.close()
    for label, request in labelled(
        {
            "a missing topic": moved(name, "missing", 0),
            "a missing partition": moved(name, name, 0, 9),
            "no topics": {"group_id": name},
            "no group id": moved("", name, 0),
            "a new group": moved("share-new", name, 2),
            "back": moved(name, name, 1),
        }
    ):
        peer.ask(label, "AlterShareGroupOffsets", **request)
    queue.offsets("after a change")
    peer.ask("a new group", "ShareGroupDescribe", group_ids=["share-new"])
    worker = queue.join("b")
    worker.fetch("after a change")
    worker.acknowledge(None, (1, 4, [ACCEPT]))
    worker.close()
    peer.ask("behind the end", "AlterShareGroupOffsets", **moved(name, name, 99))
    queue.offsets("behind the end")
    for label, request in labelled(
        {
            "a missing topic": forgotten(name, "missing"),
            "a topic that was not read": forgotten(name, "share-unread"),
            "no topics": forgotten(name),
            "no group id": forgotten("", name),
            "an unknown group": forgotten("share-unknown", name),
            "delete": forgotten(name, name),
            "delete again": forgotten(name, name),
        }
    ):
        peer.ask(label, "DeleteShareGroupOffsets", **request)
    queue.offsets("after the deletion")
    worker = queue.join("c")
    worker.fetch("after the deletion")
    worker.close()
    for label in ("empty", "again"):
        peer.ask(label, "DeleteGroups", groups_names=[name])
    queue.describe("deleted")
    queue.offsets("deleted")
    peer.keep("a deleted group", "DescribeConfigs", settings_of(peer, name).get("share.auto.offset.reset"))


def share_kinds(peer: Peer) -> None:
    """The calls of one kind of group name a group of the other kind."""
    queue = Queue(peer, "share-kinds", 1)
    name, worker = queue.name, queue.join()
    for label in ("a share group with a member", "an empty share group"):
        peer.ask(label, "ConsumerGroupHeartbeat", **Consumer(peer, name, "consumer", [name]).request())
        peer.ask(label, "JoinGroup", **Classic(peer, name, "classic", [name]).join_request())
        peer.ask(label, "Heartbeat", group_id=name, member_id="classic")
        peer.ask(label, "OffsetCommit", **commit(name, name))
        peer.ask(label, "OffsetFetch", **committed(name))
        peer.ask(label, "OffsetDelete", **deletion(name, name))
        peer.ask(label, "ConsumerGroupDescribe", group_ids=[name])
        peer.ask_all(label, "DescribeGroups", since=5, groups=[name])
        worker.leave()
    rebalance([Consumer(peer, "kind-consumer", "consumer", [name])], 1)
    rebalance([Classic(peer, "kind-classic", "classic", [name])], 1)
    peer.call("OffsetCommit", **commit("kind-offsets", name))
    for group in ("kind-consumer", "kind-classic", "kind-offsets"):
        peer.ask(group, "ShareGroupHeartbeat", **worker.heartbeat(group_id=group))
        peer.ask(group, "ShareGroupDescribe", group_ids=[group])
        peer.ask(group, "DescribeShareGroupOffsets", groups=[{"group_id": group, "topics": None}])
        peer.ask(group, "AlterShareGroupOffsets", **moved(group, name, 0))
        peer.ask(group, "DeleteShareGroupOffsets", **forgotten(group, name))
        peer.ask(group, "IncrementalAlterConfigs", **change(group, {"share.delivery.count.limit": "3"}))
        Worker(queue, group).fetch_nothing(group, group_id=group)
    peer.call("DeleteGroups", groups_names=[name])
    peer.ask("a deleted share group", "OffsetCommit", **commit(name, name))


def settings_of(peer: Peer, group: str) -> Message:
    """Returns those settings of a group that Kafka and Thalweg both have, each with its source."""
    resource = {"resource_type": GROUP, "resource_name": group, "configuration_keys": None}
    [result] = peer.call("DescribeConfigs", resources=[resource])["results"]
    found = (one for one in result["configs"] if one["name"] in VALUES)
    return {one["name"]: f"{one['value']} from {one['config_source']}, type {one['config_type']}" for one in found}


def share_settings(peer: Peer) -> None:
    """Sets, lists and removes the settings of a group."""
    name = "share-settings"
    peer.create("dlq.share")
    peer.keep("an unknown group", "DescribeConfigs", settings_of(peer, name))
    limit: dict[str, str | None] = {"share.delivery.count.limit": "4"}
    peer.ask("only validated", "IncrementalAlterConfigs", **change(name, limit), validate_only=True)
    peer.ask("only validated", "ShareGroupDescribe", group_ids=[name])
    for key, values in VALUES.items():
        for value in values:
            peer.ask(f"{key}={value}", "IncrementalAlterConfigs", **change(name, {key: value}))
    for label, request in labelled(
        {
            "an unknown setting": change(name, {"share.unknown": "1"}),
            "one of two is invalid": change(name, limit | {"share.isolation.level": "x"}),
            "append": change(name, limit, APPEND),
            "no group id": change("", limit),
            "remove": change(name, {"share.session.timeout.ms": None}),
        }
    ):
        peer.ask(label, "IncrementalAlterConfigs", **request)
    peer.settle()
    peer.keep("after the changes", "DescribeConfigs", settings_of(peer, name))
    peer.ask("only settings", "ShareGroupDescribe", group_ids=[name])
    listed = peer.call("ListConfigResources", resource_types=[GROUP])["config_resources"]
    peer.keep("groups", "ListConfigResources", [one for one in listed if one["resource_name"] == name])
    resource: Message = {"resource_type": GROUP, "resource_name": name}
    keys = ["share.auto.offset.reset", "unknown"]
    peer.ask_all("by name", "DescribeConfigs", resources=[resource | {"configuration_keys": keys}])
    configs = [{"name": "share.delivery.count.limit", "value": "6"}]
    peer.ask("replace", "AlterConfigs", resources=[resource | {"configs": configs}])
    peer.settle()
    peer.keep("after replace", "DescribeConfigs", settings_of(peer, name))


def share_rights(peer: Peer) -> None:
    """A user without any right, then with the right to read the group, and then the topic too."""
    queue = Queue(peer, "share-rights", 1)
    name, member = queue.name, queue.join()
    member.fetch(None)
    for label, kind in ("no rights", None), ("only the group", GROUP_IN_RULES), ("both", RULE["resource_type"]):
        if kind:
            rule = RULE | {"resource_type": kind, "resource_name": name, "principal": "User:guest"}
            peer.call("CreateAcls", creations=[rule])
            peer.settle()
        guest = Worker(queue, label, "guest")
        peer.keep(label, "ShareGroupHeartbeat", guest.beat()["error_code"])
        guest.fetch_nothing(label)
        guest.acknowledge(label, (0, 0, [ACCEPT]), share_session_epoch=1)
        guest.leave()
        member.beat()
        requests: dict[str, Message] = {
            "ShareGroupDescribe": {"group_ids": [name], "include_authorized_operations": True},
            "DescribeShareGroupOffsets": {"groups": [{"group_id": name, "topics": None}]},
            "AlterShareGroupOffsets": moved(name, name, 0),
            "DeleteShareGroupOffsets": forgotten(name, name),
            "IncrementalAlterConfigs": change(name, {"share.delivery.count.limit": "3"}),
            "DescribeConfigs": {"resources": [{"resource_type": GROUP, "resource_name": name}]},
        }
        for api, request in requests.items():
            peer.ask(label, api, **request | {"as_user": "guest"})
    guest.acknowledge("another user's member", (0, 0, [ACCEPT]), member_id=member.id, share_session_epoch=1)
    peer.ask("another user's member", "ShareGroupHeartbeat", **member.heartbeat(as_user="guest", member_epoch=-1))


CASES = [
    share_members,
    share_sessions,
    share_acknowledgements,
    share_invalid_acknowledgements,
    share_limits,
    share_locks,
    share_starts,
    share_transactions,
    share_offsets,
    share_kinds,
    share_settings,
    share_rights,
]
