"""Cases about groups and their offsets."""

import random
from typing import Any

from servers import wait_until

from .batches import assignment, subscription
from .members import Classic, Consumer, Member, rebalance, state_of
from .peer import Peer, codes, labelled
from .records import UNKNOWN_ID
from .wire import Message

IDS = ["", " ", "a b/ü", "line\n", "x" * 250, "x" * 4_096, "x" * 30_000]


def commit(group: str, topic: str, offset: int = 1, partition: int = 0, **of_partition: Any) -> Message:
    """Returns an OffsetCommit for one partition, from outside the group. Version 9 is the last with names."""
    partitions = [{"partition_index": partition, "committed_offset": offset} | of_partition]
    return {"version": 9, "group_id": group, "topics": [{"name": topic, "partitions": partitions}]}


def committed(group: str, topics: list[Message] | None = None, **of_group: Any) -> Message:
    """Returns an OffsetFetch. It asks for all offsets unless topics are given."""
    return {"version": 9, "groups": [{"group_id": group, "topics": topics} | of_group]}


def deletion(group: str, *topics: str) -> Message:
    """Returns an OffsetDelete for the first partition of each topic."""
    return {"group_id": group, "topics": [{"name": one, "partitions": [{"partition_index": 0}]} for one in topics]}


def describe(peer: Peer, label: str, group: str) -> None:
    """Keeps all descriptions of a group."""
    peer.ask(label, "DescribeGroups", groups=[group], include_authorized_operations=True)
    peer.ask(label, "ConsumerGroupDescribe", group_ids=[group], include_authorized_operations=True)
    peer.keep(label, "ListGroups", [one for one in peer.call("ListGroups")["groups"] if one["group_id"] == group])


def offsets(peer: Peer) -> None:
    """Commits from outside of a group."""
    topic_id = peer.create("commits", 2)
    for version in peer.versions["OffsetCommit"]:
        request = commit("commits", "commits", version, committed_metadata="m", committed_leader_epoch=0)
        request["topics"][0]["topic_id"] = topic_id
        peer.ask(f"version {version}", "OffsetCommit", **request | {"version": version})
    topics = [{"name": "commits", "topic_id": topic_id, "partition_indexes": [0, 1, 2, -1]}]
    named = [{"name": name, "partition_indexes": [0]} for name in ("commits", "missing", "a b")]
    peer.ask_all(
        "named", "OffsetFetch", group_id="commits", topics=named, groups=committed("commits", topics)["groups"]
    )
    peer.ask_all("all", "OffsetFetch", since=2, group_id="commits", topics=None, groups=committed("commits")["groups"])
    peer.ask("an unknown id", "OffsetCommit", group_id="commits", topics=[{"topic_id": UNKNOWN_ID, "partitions": [{}]}])
    unknown = committed("commits", [{"topic_id": UNKNOWN_ID, "partition_indexes": [0]}])
    peer.ask("an unknown id", "OffsetFetch", **unknown | {"version": 10})
    peer.ask("no topics", "OffsetFetch", **committed("commits", []))
    peer.ask("an unknown group", "OffsetFetch", **committed("missing", named))
    peer.ask("an unknown member", "OffsetFetch", **committed("commits", member_id="m", member_epoch=1))
    peer.ask("no groups", "OffsetFetch", groups=[])
    for label, request in {
        "offset -1": commit("commits", "commits", -1, committed_metadata="kept"),
        "offset -2": commit("commits", "commits", -2),
        "the largest offset": commit("commits", "commits", (1 << 63) - 1, committed_leader_epoch=99),
        "null metadata": commit("commits", "commits", committed_metadata=None),
        "long metadata": commit("commits", "commits", committed_metadata="x" * 4_097),
        "long metadata that is not ASCII": commit("commits", "commits", committed_metadata="ü" * 4_096),
        "the longest metadata": commit("commits", "commits", committed_metadata="x" * 4_096),
        "an unknown partition": commit("commits", "commits", partition=2),
        "an unknown topic": commit("commits", "missing"),
        "an invalid name": commit("commits", "a b"),
        "no topics": commit("commits", "") | {"topics": []},
        "twice": commit("commits", "") | {"topics": [commit("", "commits", n)["topics"][0] for n in (8, 7)]},
        "a member's id alone": commit("commits", "commits", 2) | {"member_id": "m"},
        "a generation alone": commit("commits", "commits", 3) | {"generation_id_or_member_epoch": 1},
    }.items():
        peer.ask(label, "OffsetCommit", **request)
        peer.ask(f"after {label}", "OffsetFetch", **committed("commits"))
    for version in (8, 9):
        member = {"member_id": "m", "generation_id_or_member_epoch": 1, "version": version}
        peer.ask(f"a member of an unknown group, version {version}", "OffsetCommit", **commit("x", "commits") | member)
    describe(peer, "only offsets", "commits")
    peer.ask("some", "OffsetDelete", **deletion("commits", "commits", "missing", "a b"))
    peer.ask("after the deletion", "OffsetFetch", **committed("commits"))
    peer.ask("an unknown group", "OffsetDelete", **deletion("missing", "commits"))
    peer.ask("nothing of an unknown group", "OffsetDelete", **deletion("missing"))
    peer.ask_all("an unknown group", "DescribeGroups", groups=["missing"])
    peer.ask_all("an unknown group", "DeleteGroups", groups_names=["missing", "missing"])


def ids(peer: Peer) -> None:
    """Ids of groups, members and instances that are empty, long or odd."""
    peer.create("ids")
    for index, odd in enumerate(IDS):
        label = f"id {odd[:8]!r} of {len(odd)}"
        peer.ask(label, "FindCoordinator", coordinator_keys=[odd])
        peer.ask(label, "OffsetCommit", **commit(odd, "ids"))
        peer.ask(label, "OffsetFetch", **committed(odd))
        peer.ask(label, "DeleteGroups", groups_names=[odd])
        peer.ask(label, "Heartbeat", group_id=odd, member_id="m")
        static = Classic(peer, f"instance-{index}", "static", ["ids"], odd)
        peer.keep(f"instance {label}", "JoinGroup", peer.call("JoinGroup", **static.join_request())["error_code"])
        member = Consumer(peer, f"member-{index}", odd, ["ids"])
        peer.keep(f"member {label}", "ConsumerGroupHeartbeat", member.beat()["error_code"])
    for kind in (0, 1, 9):
        peer.ask_all(f"type {kind}", "FindCoordinator", key="g", key_type=kind, coordinator_keys=["g", "g"])


def classic(peer: Peer) -> None:
    """A classic group in each of its states."""
    peer.create("classic", 2)
    peer.create("unread")
    first, second = (Classic(peer, "classic", name, ["classic"]) for name in ("first", "second"))

    def probe(state: str) -> None:
        describe(peer, state, "classic")
        for label, fields in labelled(
            {
                "the member": {},
                "another generation": {"generation_id": first.epoch + 1},
                "an unknown member": {"member_id": "x"},
                "an unknown instance": {"group_instance_id": "x"},
            }
        ):
            sender = first.sender(**fields)
            peer.ask(f"{state}: {label}", "Heartbeat", **sender)
            if fields:
                peer.ask(f"{state}: {label}", "SyncGroup", protocol_type="consumer", protocol_name="range", **sender)
            sender["generation_id_or_member_epoch"] = sender.pop("generation_id")
            peer.ask(f"{state}: {label}", "OffsetCommit", **commit("", "unread") | sender)
        peer.ask(f"{state}: from outside", "OffsetCommit", **commit("classic", "classic"))
        peer.ask(state, "OffsetDelete", **deletion("classic", "classic", "unread"))

    for label, fields in labelled(
        {
            "a short session": {"session_timeout_ms": 1},
            "a long session": {"session_timeout_ms": 1_800_001},
            "no protocols": {"protocols": []},
            "no type": {"protocol_type": ""},
            "an unknown member": {"member_id": "x"},
            "no group": {"group_id": ""},
        }
    ):
        peer.ask_all(label, "JoinGroup", since=5, **first.join_request(**fields))
    for version in peer.versions["JoinGroup"]:
        answer = peer.call("JoinGroup", version, **first.join_request(group_id=f"join-{version}"))
        peer.alias(answer["member_id"], "own id")
        peer.keep(f"version {version}", "JoinGroup", answer)
    first.begin_join()
    peer.keep("the first member", "JoinGroup", first.end_join())
    probe("completing")
    peer.ask("no protocol", "SyncGroup", **first.sender())
    peer.ask("another protocol", "SyncGroup", **first.sender(protocol_type="consumer", protocol_name="x"))
    first.begin_sync({first.id: assignment({"classic": [0, 1]}), "x": b""})
    peer.keep("the leader", "SyncGroup", first.end_sync())
    peer.ask_all("again", "SyncGroup", **first.sender(protocol_type="consumer", protocol_name="range"))
    peer.ask_all("with members", "DescribeGroups", groups=["classic"])
    peer.ask("with members", "DeleteGroups", groups_names=["classic"])
    probe("stable")
    peer.ask("another type", "JoinGroup", **second.join_request(protocol_type="connect"))
    peer.ask("no common protocol", "JoinGroup", **second.join_request(protocols=[{"name": "x"}]))
    second.begin_join()
    wait_until("the round begins", lambda: state_of(peer, "classic")[1] == "PreparingRebalance")
    probe("preparing")
    first.begin_join()
    peer.keep("the leader of two", "JoinGroup", first.end_join())
    peer.keep("the follower", "JoinGroup", second.end_join())
    second.begin_sync({})
    first.begin_sync({first.id: assignment({"classic": [0]})})
    peer.keep("a member that gets nothing", "SyncGroup", [first.end_sync(), second.end_sync()])
    for filters in ({"states_filter": ["stable"]}, {"states_filter": ["x"]}, {"types_filter": ["Consumer"]}):
        listed = peer.call("ListGroups", **filters)["groups"]
        peer.keep(str(filters), "ListGroups", "classic" in (one["group_id"] for one in listed))
    unknown = [{"member_id": "x"}, {"group_instance_id": "x"}]
    peer.ask_all("unknown members", "LeaveGroup", group_id="classic", member_id="x", members=unknown)
    peer.ask("no members", "LeaveGroup", group_id="classic", members=[])
    peer.ask_all("an unknown group", "LeaveGroup", group_id="missing", member_id="x", members=unknown)
    peer.keep("both", "LeaveGroup", [first.leave(), second.leave()])
    peer.call("OffsetCommit", **commit("classic", "classic"))
    describe(peer, "empty", "classic")
    peer.ask("empty", "DeleteGroups", groups_names=["classic"])


def static_members(peer: Peer) -> None:
    """Static members that come back, also with the other protocol."""
    peer.create("static", 2)
    old, new = (Classic(peer, "static", name, ["static"], "one") for name in ("old", "new"))
    rebalance([old], 2)
    new.begin_join()
    peer.keep("comes back", "JoinGroup", new.end_join())
    peer.keep("the old process", "Heartbeat", old.beat())
    peer.ask("the old process", "JoinGroup", **old.join_request())
    rebalance([new], 2)
    consumer = Consumer(peer, "static", "consumer", ["static"], "one")
    rebalance([consumer], 2)
    peer.keep("replaced by the other protocol", "Heartbeat", new.beat())
    rival = Consumer(peer, "static", "rival", ["static"], "one")
    peer.keep("the instance is in use", "ConsumerGroupHeartbeat", rival.beat())
    peer.keep("leaves for a while", "ConsumerGroupHeartbeat", consumer.beat(member_epoch=-2, topic_partitions=None))
    rebalance([rival], 2)
    for label, member in {
        "another member's instance": {"member_id": "x", "group_instance_id": "one"},
        "by its instance id": {"group_instance_id": "one"},
        "again": {"group_instance_id": "one"},
    }.items():
        peer.ask(label, "LeaveGroup", group_id="static", members=[member])


def consumer_protocol(peer: Peer) -> None:
    """A group with group.protocol=consumer."""
    peer.create("consumer", 2)
    peer.create("consumer.unread")
    member = Consumer(peer, "consumer", "member", ["consumer"])
    for label, fields in labelled(
        {
            "no group": {"group_id": ""},
            "no subscription": {"subscribed_topic_names": None},
            "an empty subscription": {"subscribed_topic_names": []},
            "an invalid name": {"subscribed_topic_names": ["a b"]},
            "no timeout": {"rebalance_timeout_ms": -1},
            "no list of partitions": {"topic_partitions": None},
            "an empty instance id": {"instance_id": ""},
            "an empty rack": {"rack_id": ""},
            "an unknown assignor": {"server_assignor": "x"},
            "the assignor range": {"server_assignor": "range"},
            "epoch -3": {"member_epoch": -3},
            "epoch -2 without an instance": {"member_epoch": -2},
            "leaves an unknown group": {"member_epoch": -1},
            "stays in an unknown group": {"member_epoch": 1},
        }
    ):
        request = member.request(**{"group_id": f"odd-{len(peer.answers)}"} | fields)
        peer.keep(label, "ConsumerGroupHeartbeat", peer.call("ConsumerGroupHeartbeat", **request)["error_code"])
    for pattern in (r"\Qconsumer.\E.*", r"\Qconsumer.unread", r"(?i)CONSUMER\.\w+", r"consumer\.[[:alpha:]]{6}|x{"):
        matching = Consumer(peer, f"pattern-{len(peer.answers)}", "member", [])
        peer.keep(
            f"pattern {pattern}", "ConsumerGroupHeartbeat", matching.beat(subscribed_topic_regex=pattern)["error_code"]
        )
        if matching.epoch:
            rebalance([matching], 1)
    for pattern in ("(", "a**", r"(a)\1", "(?=a)", r"\pL+\z", "a{,2}", "[a-z&&b]", "(?P<name>a)", r"\<"):
        request = member.request(group_id=f"pattern-{len(peer.answers)}", subscribed_topic_regex=pattern)
        peer.keep(
            f"pattern {pattern}", "ConsumerGroupHeartbeat", list(codes(peer.call("ConsumerGroupHeartbeat", **request)))
        )
    rebalance([member], 2)
    describe(peer, "stable", "consumer")
    for label, fields in labelled(
        {
            "its epoch": {},
            "a later epoch": {"generation_id_or_member_epoch": member.epoch + 1},
            "epoch 0": {"generation_id_or_member_epoch": 0},
            "an unknown member": {"member_id": "x"},
            "from outside": {"member_id": "", "generation_id_or_member_epoch": -1},
            "version 8": {"version": 8},
        }
    ):
        sender = member.committer() | fields
        for topic in ("consumer", "consumer.unread"):
            peer.ask(f"{label}, {topic}", "OffsetCommit", **commit("", topic) | sender)
        named = {"member_id": sender["member_id"] or None, "member_epoch": sender["generation_id_or_member_epoch"]}
        peer.ask(label, "OffsetFetch", **committed("consumer", **named))
    peer.ask("with members", "OffsetDelete", **deletion("consumer", "consumer", "consumer.unread"))
    peer.ask("after the deletion", "OffsetFetch", **committed("consumer"))
    peer.ask("with members", "DeleteGroups", groups_names=["consumer"])
    peer.ask("a member of the other protocol", "Heartbeat", group_id="consumer", member_id="member", generation_id=1)
    peer.keep("an unknown member", "ConsumerGroupHeartbeat", member.beat(member_id="x"))
    peer.keep("a later epoch", "ConsumerGroupHeartbeat", member.beat(member_epoch=member.epoch + 1))
    peer.keep("leaves", "ConsumerGroupHeartbeat", member.leave())
    describe(peer, "empty", "consumer")


def protocols_that_do_not_mix(peer: Peer) -> None:
    """Only consumers whose assignments have no data of their own can change their protocol."""
    peer.create("mix")
    for kind, data in ("connect", b"x"), ("consumer", assignment({"mix": [0]}, b"own")), ("consumer", b"x"):
        member = Classic(peer, f"mix-{len(peer.answers)}", "classic", ["mix"])
        member.begin_join(protocol_type=kind)
        member.end_join()
        member.begin_sync({member.id: data}, protocol_type=kind)
        member.end_sync()
        answer = Consumer(peer, member.group, "consumer", ["mix"]).beat()
        peer.keep(f"beside {kind} with {data!r}", "ConsumerGroupHeartbeat", answer["error_code"])
        peer.ask(f"{kind} with {data!r}", "OffsetDelete", **deletion(member.group, "mix"))
    rebalance([Consumer(peer, "mix", "consumer", ["mix"])], 1)
    for kind, data in ("connect", subscription(["mix"])), ("consumer", b"x"):
        protocols = [{"name": "range", "metadata": data}]
        request = Classic(peer, "mix", "classic", []).join_request(protocol_type=kind, protocols=protocols)
        peer.ask(f"{kind} with {data!r}", "JoinGroup", 3, **request)


def random_members(peer: Peer, seed: int) -> None:
    """Members of both protocols come, go and commit in a random order."""
    rng, group, partitions = random.Random(seed), f"random-{seed}", 12
    peer.create(group, partitions)
    members: list[Classic | Consumer] = []
    gone: list[Member] = []
    for step in range(25):
        action = rng.choice(["classic", "consumer", "leave", "commit", "commit", "delete offsets"])
        label = f"seed {seed}, step {step}, {action}"
        if action in ("classic", "consumer") and len(members) < 4:
            members.append((Classic if action == "classic" else Consumer)(peer, group, f"member-{step}", [group]))
        elif action == "leave" and members:
            gone.append(leaving := members.pop(rng.randrange(len(members))))
            peer.keep(label, "LeaveGroup", list(codes(leaving.leave())))
        elif action == "commit":
            sender = rng.choice([{}, *(member.committer() for member in [*members, *gone[-1:]])])
            if sender and rng.random() < 0.2:
                sender["generation_id_or_member_epoch"] += 100
            peer.ask(label, "OffsetCommit", **commit(group, group, step, rng.randrange(partitions)) | sender)
        elif action == "delete offsets" and (members or gone):
            peer.ask(label, "OffsetDelete", **deletion(group, group))
        rebalance(members, partitions)
        if members:
            peer.keep(label, "ListGroups", [*state_of(peer, group), *(member.count for member in members)])
    peer.ask(f"seed {seed}", "OffsetFetch", **committed(group))


CASES = [offsets, ids, classic, static_members, consumer_protocol, protocols_that_do_not_mix]
