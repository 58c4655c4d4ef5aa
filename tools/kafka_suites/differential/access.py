"""Cases about logins, rules, quotas and passwords."""

from .batches import batch
from .groups import commit, committed, deletion
from .members import Classic, Consumer, rebalance
from .peer import Peer, codes
from .records import offsets, read, write
from .topics import TOPIC, new_topic
from .wire import Message

# The numbers in rules.
ANY, LITERAL, PREFIXED, GROUP, READ, ALLOW = 1, 3, 4, 3, 3, 3
RULE = {
    "resource_type": TOPIC,
    "resource_name": "ruled",
    "resource_pattern_type": LITERAL,
    "principal": "User:alice",
    "host": "*",
    "operation": READ,
    "permission_type": ALLOW,
}
FILTER = {
    "resource_type_filter": ANY,
    "resource_name_filter": None,
    "pattern_type_filter": ANY,
    "principal_filter": "User:alice",
    "host_filter": None,
    "operation": ANY,
    "permission_type": ANY,
}


def logins(peer: Peer) -> None:
    """SASL with an unknown mechanism and with wrong passwords."""
    for index, (mechanism, secret) in enumerate([("x", None), ("PLAIN", b"\0admin\0wrong"), ("PLAIN", b"x")]):
        connection = peer.connect(None)
        connection.send("SaslHandshake", 1, {"mechanism": mechanism})
        peer.keep(f"{mechanism} {index}", "SaslHandshake", list(codes(connection.receive() or {})))
        if secret:
            connection.send("SaslAuthenticate", 2, {"auth_bytes": secret})
            peer.keep(repr(secret), "SaslAuthenticate", connection.receive())
    peer.keep("a token", "CreateDelegationToken", peer.call("CreateDelegationToken")["error_code"])
    peer.ask("all", "DescribeDelegationToken", owners=None)
    peer.ask("an unknown token", "RenewDelegationToken")
    peer.ask("an unknown token", "ExpireDelegationToken")


def rules(peer: Peer) -> None:
    """Creates, lists and deletes rules."""
    peer.ask_all("a rule", "CreateAcls", creations=[RULE, RULE])
    peer.ask("no rules", "CreateAcls", creations=[])
    for change in (
        {"resource_name": "rul", "resource_pattern_type": PREFIXED},
        {"resource_name": "*", "permission_type": 2},
        {"resource_type": GROUP, "resource_name": "a b"},
        {"resource_type": 4, "resource_name": "kafka-cluster", "operation": 12},
        {"resource_type": 4, "resource_name": "x"},
        {"resource_name": ""},
        {"resource_pattern_type": ANY},
        {"operation": ANY},
        {"principal": "alice"},
        {"principal": "User:bob", "host": "127.0.0.9"},
    ):
        peer.ask(str(change), "CreateAcls", creations=[RULE | change])
    peer.settle()
    for change in (
        {},
        {"resource_name_filter": "ruled", "pattern_type_filter": 2},
        {"resource_name_filter": "ruled", "pattern_type_filter": LITERAL},
        {"resource_type_filter": GROUP},
        {"operation": 4},
        {"host_filter": "x"},
    ):
        peer.ask(str(change), "DescribeAcls", **FILTER | change)
    peer.ask("all of a user", "DeleteAcls", filters=[FILTER])
    peer.settle()
    peer.ask_all("again", "DeleteAcls", filters=[FILTER])


def quotas(peer: Peer) -> None:
    """Sets and lists quotas."""
    for kind, name, key, value in [
        ("user", "alice", "producer_byte_rate", 1e6),
        ("user", None, "consumer_byte_rate", 1e9),
        ("user", "bob", "producer_byte_rate", -1),
        ("user", "bob", "producer_byte_rate", 1e6 + 0.5),
        ("user", "bob", "x", 1),
        ("user", "", "producer_byte_rate", 1e6),
        ("x", "bob", "producer_byte_rate", 1e6),
        ("client-id", "bob", "producer_byte_rate", 1e6),
    ]:
        entry = {"entity": [{"entity_type": kind, "entity_name": name}], "ops": [{"key": key, "value": value}]}
        peer.ask(f"{kind} {name} {key} {value}", "AlterClientQuotas", entries=[entry])
    peer.settle()
    for kind, match_type, name in (
        ("user", 0, "alice"),
        ("user", 1, None),
        ("user", 2, None),
        ("user", 0, None),
        ("x", 2, None),
    ):
        component = {"entity_type": kind, "match_type": match_type, "match": name}
        peer.ask(f"{kind} {match_type} {name}", "DescribeClientQuotas", components=[component])


def passwords(peer: Peer) -> None:
    """Sets, lists and deletes passwords for SCRAM."""
    keys: Message = {
        "name": "carol",
        "mechanism": 1,
        "iterations": 4_096,
        "salt": bytes(16),
        "salted_password": bytes(32),
    }
    for change in ({"name": ""}, {"mechanism": 9}, {"iterations": 4_095}, {"iterations": 16_385}, {}):
        peer.ask(str(change), "AlterUserScramCredentials", upsertions=[keys | change])
    peer.ask("twice", "AlterUserScramCredentials", upsertions=[keys, keys])
    peer.settle()
    for names in (["carol", "missing"], ["carol", "carol"]):
        peer.ask(str(names), "DescribeUserScramCredentials", users=[{"name": name} for name in names])
    for label in ("delete", "delete again"):
        peer.ask(label, "AlterUserScramCredentials", deletions=[{"name": "carol", "mechanism": 1}])


def without_rights(peer: Peer) -> None:
    """A user without any right, and then with the right to read a group."""
    topic_id, topic = peer.create("hidden"), {"name": "hidden"}
    resource = {"resource_type": TOPIC, "resource_name": "hidden"}
    member = Classic(peer, "hidden", "member", ["hidden"])
    rebalance([member], 1)
    requests: dict[str, Message] = {
        "Produce": write("hidden", batch()),
        "Fetch": read("hidden") | {"version": 13, "topics": [{"topic_id": topic_id, "partitions": [{}]}]},
        "ListOffsets": offsets("hidden", -1),
        "Metadata": {"topics": [topic, {"name": "missing"}]},
        "DescribeTopicPartitions": {"topics": [topic]},
        "CreateTopics": {"topics": [new_topic("hidden")]},
        "DeleteTopics": {"topics": [topic]},
        "CreatePartitions": {"topics": [topic]},
        "DeleteRecords": {"topics": [topic | {"partitions": [{}]}]},
        "DescribeConfigs": {"resources": [resource]},
        "AlterConfigs": {"resources": [resource]},
        "IncrementalAlterConfigs": {"resources": [resource]},
        "DescribeProducers": {"topics": [topic | {"partition_indexes": [0]}]},
        "ListConfigResources": {},
        "DescribeLogDirs": {},
        "DescribeQuorum": {},
        "AlterPartitionReassignments": {},
        "ListPartitionReassignments": {},
        "ElectLeaders": {},
        "DescribeAcls": FILTER,
        "CreateAcls": {"creations": [RULE]},
        "DescribeClientQuotas": {},
        "DescribeUserScramCredentials": {},
        "InitProducerId": {"transactional_id": "hidden", "transaction_timeout_ms": 1_000},
        "ListTransactions": {},
        "ListGroups": {},
        "FindCoordinator": {"coordinator_keys": ["hidden"]},
        "JoinGroup": member.join_request(member_id=""),
        "DescribeGroups": {"groups": ["hidden"]},
        "DeleteGroups": {"groups_names": ["hidden"]},
        "OffsetDelete": deletion("hidden", "hidden"),
    }
    of_readers: dict[str, Message] = {
        "OffsetCommit": commit("", "hidden") | member.committer(),
        "OffsetFetch": committed("hidden", [topic | {"partition_indexes": [0]}]),
        "ConsumerGroupHeartbeat": Consumer(peer, "hidden", "guest", ["hidden"]).request(),
        "SyncGroup": member.sender(protocol_type="consumer", protocol_name="range"),
        "Heartbeat": member.sender(),
        "LeaveGroup": {"group_id": "hidden", "members": [{"member_id": member.id}]},
    }
    for api, request in (requests | of_readers).items():
        peer.ask("no rights", api, **request | {"as_user": "guest"})
    peer.call(
        "CreateAcls", creations=[RULE | {"resource_type": GROUP, "resource_name": "hidden", "principal": "User:guest"}]
    )
    peer.settle()
    for api, request in of_readers.items():
        peer.ask("another user's member", api, **request | {"as_user": "guest"})


CASES = [logins, rules, quotas, passwords, without_rights]
