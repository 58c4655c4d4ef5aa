"""Cases about topics, their settings and the cluster."""

from typing import Any

from .peer import Peer, codes, labelled
from .records import UNKNOWN_ID
from .wire import Message

# The kinds of resources that have settings.
TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP = 2, 4, 8, 16, 32
# The operations on a setting.
SET, DELETE, APPEND, SUBTRACT = range(4)
NUMBERS = ["-9", "-2", "-1", "0", "1", "4", "1048576", "104857600", "2147483647", "2147483648", "9223372036854775807"]
TEXTS = ["", " 5 ", "+5", "007", "1.0", "0.25", "1e-4", "TRUE", "false", "x", "*", "0:1,1:1", "gzip", "LogAppendTime"]
POLICIES = ["compact", "delete,compact", "compact, delete", "compact,", "delete,delete", "none"]


def new_topic(name: str, settings: dict[str, str | None] | None = None, **fields: Any) -> Message:
    """Returns the definition of a topic with one partition."""
    configs = [{"name": key, "value": value} for key, value in (settings or {}).items()]
    return {"name": name, "num_partitions": 1, "replication_factor": 1, "configs": configs} | fields


def placed(*replicas: list[int], first: int = 0) -> Message:
    """Returns the fields of a topic whose partitions have these replicas."""
    assignments = [{"partition_index": index, "broker_ids": ids} for index, ids in enumerate(replicas, first)]
    return {"num_partitions": -1, "replication_factor": -1, "assignments": assignments}


def settings_of(peer: Peer, topic: str) -> Message:
    """Returns the settings that are set on a topic."""
    resource = {"resource_type": TOPIC, "resource_name": topic, "configuration_keys": None}
    [result] = peer.call("DescribeConfigs", resources=[resource])["results"]
    return {one["name"]: one["value"] for one in result["configs"] if one["config_source"] == 1}


def create_topics(peer: Peer) -> None:
    """Definitions of topics that are usual, odd and invalid."""

    def create(label: str, *topics: Message, **fields: Any) -> None:
        answer = peer.call("CreateTopics", topics=topics, timeout_ms=30_000, **fields)
        for result in answer.get("topics", []):
            # The case `settings` compares them.
            result["configs"] = bool(result.get("configs"))
        peer.keep(label, "CreateTopics", answer)

    for version in peer.versions["CreateTopics"]:
        create(f"version {version}", new_topic(f"create-{version}"), version=version)
    for name in (
        "create-2",
        "",
        ".",
        "..",
        "a b",
        "ü",
        "x" * 249,
        "x" * 250,
        "a.b",
        "a_b",
        "__own",
        "__cluster_metadata",
    ):
        create(f"name {name[:20]!r} of {len(name)}", new_topic(name))
    for label, fields in labelled(
        {
            "defaults": {"num_partitions": -1, "replication_factor": -1},
            "no partitions": {"num_partitions": 0},
            "negative partitions": {"num_partitions": -2},
            "no replicas": {"replication_factor": 0},
            "too many replicas": {"replication_factor": 2},
            "placed": placed([0], [0]),
            "placed and counted": placed([0]) | {"num_partitions": 1},
            "placed from 1": placed([0], first=1),
            "placed twice on a broker": placed([0, 0]),
            "placed on an unknown broker": placed([9]),
            "placed nowhere": placed([]),
            "an unknown setting": {"settings": {"unknown": "1"}},
            "a setting without a value": {"settings": {"retention.ms": None}},
            "a setting twice": {"configs": [{"name": "retention.ms", "value": value} for value in "12"]},
            "settings of Kafka 3": {"settings": {"message.format.version": "2.8-IV1"}},
        }
    ):
        create(label, new_topic(f"create-{len(peer.answers)}", **fields))
    create("only validated", new_topic("validated"), validate_only=True)
    create("twice", new_topic("twice"), new_topic("twice"), new_topic("once"))
    create("no topics")


def change_topics(peer: Peer) -> None:
    """Adds partitions, and deletes topics."""
    topic_id = peer.create("change", 2)
    for label, topic in labelled(
        {
            "fewer": {"count": 1},
            "as many": {"count": 2},
            "negative": {"count": -1},
            "an unknown topic": {"name": "missing"},
            "an invalid name": {"name": "a b"},
            "too few places": {"count": 4, "assignments": [{"broker_ids": [0]}]},
            "no places": {"assignments": []},
            "an unknown broker": {"assignments": [{"broker_ids": [9]}]},
            "placed": {"assignments": [{"broker_ids": [0]}]},
            "more": {"count": 4},
        }
    ):
        wanted = {"name": "change", "count": 3, "assignments": None} | topic
        peer.ask(label, "CreatePartitions", topics=[wanted], timeout_ms=30_000)
    more = {"name": "change", "count": 5, "assignments": None}
    peer.ask_all("only validated", "CreatePartitions", topics=[more], validate_only=True, timeout_ms=30_000)
    peer.ask("twice", "CreatePartitions", topics=[more, more], timeout_ms=30_000)
    peer.create("change-2")
    by_id, by_name = {"topic_id": topic_id}, {"name": "change"}
    for label, topics in {
        "no topics": [],
        "neither name nor id": [{}],
        "name and id": [by_id | by_name],
        "a name twice": [by_name, by_name],
        "an id twice": [by_id, by_id],
        "once by name and once by id": [by_name, by_id],
        "unknown": [{"name": "missing"}, {"name": "a b"}, {"name": ""}],
        "an unknown id": [{"topic_id": UNKNOWN_ID}],
        "by id": [by_id],
        "by name": [{"name": "change-2"}],
    }.items():
        peer.ask(label, "DeleteTopics", topics=topics, timeout_ms=30_000)
    peer.ask_all("again", "DeleteTopics", topic_names=["change"], topics=[by_name], timeout_ms=30_000)


def settings(peer: Peer) -> None:
    """The defaults of topics, and which values each setting takes."""
    peer.create("settings")
    resource = {"resource_type": TOPIC, "resource_name": "settings", "configuration_keys": None}
    [described] = peer.call("DescribeConfigs", resources=[resource])["results"]
    # The Kafka of this suite has its own values for these.
    of_this_kafka = {"file.delete.delay.ms", "min.insync.replicas"}
    defaults = [one for one in described["configs"] if one["name"] not in of_this_kafka]
    peer.keep("defaults", "DescribeConfigs", defaults)
    wanted: dict[str, tuple[str, str]] = {}
    for key in sorted({one["name"] for one in described["configs"]}):
        for index, value in enumerate(NUMBERS + TEXTS + POLICIES * (key == "cleanup.policy")):
            wanted[f"{key}-{index}"] = key, value
    topics = [new_topic(name, {key: value}) for name, (key, value) in wanted.items()]
    for result in peer.call("CreateTopics", topics=topics, validate_only=True, timeout_ms=30_000)["topics"]:
        key, value = wanted[result["name"]]
        peer.keep(f"{key}={value}", "CreateTopics", result["error_code"])
    copied = {one["name"]: one["value"] for one in defaults}
    peer.create("copied", settings=copied)
    peer.keep("all defaults set", "DescribeConfigs", settings_of(peer, "copied"))
    for keys in (["retention.ms", "unknown"], ["retention.ms"] * 2):
        resources = [resource | {"resource_name": "copied", "configuration_keys": keys}]
        peer.ask_all(str(keys), "DescribeConfigs", resources=resources)
    for kind, name in (TOPIC, "missing"), (TOPIC, "a b"), (TOPIC, ""), (BROKER, "9"), (BROKER, "x"), (GROUP, "g"):
        resources = [{"resource_type": kind, "resource_name": name, "configuration_keys": ["unknown"]}]
        peer.ask(f"resource {kind} {name!r}", "DescribeConfigs", resources=resources)
    of_group = {"resource_type": GROUP, "resource_name": "g", "configuration_keys": None}
    [described] = peer.call("DescribeConfigs", resources=[of_group])["results"]
    peer.keep("a group has settings", "DescribeConfigs", bool(described["configs"]))


def alter_settings(peer: Peer) -> None:
    """Changes settings with both APIs."""
    peer.create("alter")

    def alter(label: str, *changes: tuple[int, str, str | None], kind: int = TOPIC, name: str = "alter") -> None:
        configs = [{"config_operation": what, "name": key, "value": value} for what, key, value in changes]
        resource = {"resource_type": kind, "resource_name": name, "configs": configs}
        peer.ask(label, "IncrementalAlterConfigs", resources=[resource])
        peer.settle()
        peer.keep(f"after {label}", "DescribeConfigs", settings_of(peer, "alter"))

    alter("set", (SET, "retention.ms", "5"), (SET, "compression.gzip.level", "6"))
    alter("append", (APPEND, "cleanup.policy", "compact"), (APPEND, "leader.replication.throttled.replicas", "0:0"))
    alter("append again", (APPEND, "cleanup.policy", "delete"))
    alter("subtract", (SUBTRACT, "cleanup.policy", "delete,other"))
    alter("subtract all", (SUBTRACT, "cleanup.policy", "compact"))
    alter("delete", (DELETE, "cleanup.policy", None), (DELETE, "segment.ms", "1"))
    alter("delete an unknown key", (DELETE, "unknown", None))
    alter("set an unknown key", (SET, "unknown", "1"))
    alter("set null", (SET, "retention.ms", None))
    alter("append to a number", (APPEND, "retention.ms", "1"))
    alter("a key twice", (SET, "retention.ms", "6"), (DELETE, "retention.ms", None))
    alter("a conflict", (SET, "min.compaction.lag.ms", "9"), (SET, "max.compaction.lag.ms", "8"))
    alter("an unknown operation", (9, "retention.ms", "1"))
    alter("nothing")
    alter("an unknown topic", (SET, "retention.ms", "1"), name="missing")
    alter("remove a broker's throttle", (DELETE, "leader.replication.throttled.rate", None), kind=BROKER, name="0")
    alter("set a broker's throttle", (SET, "leader.replication.throttled.rate", "1000000"), kind=BROKER, name="0")
    alter("set a group's session", (SET, "consumer.session.timeout.ms", "50000"), kind=GROUP, name="altered")
    alter("an unknown kind", kind=9)
    resource = {"resource_type": TOPIC, "resource_name": "alter", "configs": [{"name": "segment.ms", "value": "7"}]}
    for api in ("IncrementalAlterConfigs", "AlterConfigs"):
        peer.ask_all("only validated", api, resources=[resource], validate_only=True)
        peer.ask("a topic twice", api, resources=[resource, resource])
    peer.ask("null", "AlterConfigs", resources=[resource | {"configs": [{"name": "segment.ms", "value": None}]}])
    peer.ask("replace", "AlterConfigs", resources=[resource])
    peer.settle()
    peer.keep("after replace", "DescribeConfigs", settings_of(peer, "alter"))
    for kinds in ([TOPIC], [BROKER], [CLIENT_METRICS], [9]):
        answer = peer.call("ListConfigResources", resource_types=kinds)
        answer["config_resources"] = [
            one for one in answer["config_resources"] if one["resource_name"] in ("alter", "0")
        ]
        peer.keep(f"kinds {kinds}", "ListConfigResources", answer)
    peer.ask("version 0", "ListConfigResources", 0)


def metadata(peer: Peer) -> None:
    """Describes topics and the cluster."""
    topic_id, rights = peer.create("meta-a", 3), {"include_topic_authorized_operations": True}
    peer.create("meta-b")
    peer.ask_all("names", "Metadata", topics=[{"name": name} for name in ("meta-a", "missing", "a b", "", "meta-a")])
    peer.ask_all("no topics", "Metadata", since=1, topics=[])
    peer.ask(
        "rights", "Metadata", 10, topics=[{"name": "meta-b"}], include_cluster_authorized_operations=True, **rights
    )
    peer.ask_all(
        "ids", "Metadata", since=12, topics=[{"topic_id": one, "name": None} for one in (topic_id, UNKNOWN_ID)]
    )
    peer.ask_all("brokers", "DescribeCluster", include_cluster_authorized_operations=True)
    for kind in (2, 9):
        peer.ask(f"endpoints of kind {kind}", "DescribeCluster", endpoint_type=kind)
    named = [{"name": name} for name in ("meta-b", "meta-a", "missing", "a b", "meta-a")]
    for limit, cursor in (
        (9, None),
        (2, None),
        (3, None),
        (0, None),
        (2, ("meta-a", 2)),
        (9, ("x", 0)),
        (9, ("meta-a", -1)),
    ):
        at = cursor and {"topic_name": cursor[0], "partition_index": cursor[1]}
        peer.ask(
            f"{limit} from {cursor}", "DescribeTopicPartitions", topics=named, response_partition_limit=limit, cursor=at
        )
    at = {"topic_name": "meta-a", "partition_index": 1}
    peer.ask("all topics", "DescribeTopicPartitions", topics=[], response_partition_limit=1, cursor=at)
    peer.ask_all("some", "DescribeLogDirs", topics=[{"topic": "meta-a", "partitions": [0, 9]}, {"topic": "missing"}])
    peer.ask("none", "DescribeLogDirs", topics=[])
    [directory] = peer.call("DescribeLogDirs", topics=[])["results"]
    for label, path in ("its own directory", directory["log_dir"]), ("an unknown directory", "/missing"):
        topics = [{"name": "meta-a", "partitions": [0, 9]}]
        peer.ask_all(label, "AlterReplicaLogDirs", dirs=[{"path": path, "topics": topics}])
    for name in ("__cluster_metadata", "meta-a"):
        answer = peer.call("DescribeQuorum", topics=[{"topic_name": name, "partitions": [{"partition_index": 0}]}])
        voters = [voter for topic in answer["topics"] for one in topic["partitions"] for voter in one["current_voters"]]
        # The ids and the offsets are those of each cluster.
        times = [{name: value for name, value in voter.items() if name.endswith("timestamp")} for voter in voters]
        listeners = [node["listeners"] for node in answer["nodes"]]
        peer.keep(name, "DescribeQuorum", {"codes": list(codes(answer)), "voters": times, "listeners": listeners})
    for name in ("client", "a b"):
        answer = peer.call("ApiVersions", client_software_name=name, client_software_version="1")
        peer.keep(f"software {name}", "ApiVersions", answer["error_code"])
    answer = peer.call("ApiVersions", client_software_name="client", client_software_version="1")
    levels = {one["name"]: one["max_version_level"] for one in answer["finalized_features"]}
    peer.keep("features", "ApiVersions", levels)


def replicas(peer: Peer) -> None:
    """Reassignments and elections, as far as one broker can show them."""
    peer.create("replicas", 2)
    for label, topic, partition, ids in [
        ("the same", "replicas", 0, [0]),
        ("cancel", "replicas", 0, None),
        ("none", "replicas", 0, []),
        ("an unknown broker", "replicas", 0, [9]),
        ("a broker twice", "replicas", 0, [0, 0]),
        ("an unknown partition", "replicas", 9, [0]),
        ("an unknown topic", "missing", 0, [0]),
        ("an invalid name", "a b", 0, [0]),
    ]:
        topics = [{"name": topic, "partitions": [{"partition_index": partition, "replicas": ids}]}]
        peer.ask_all(label, "AlterPartitionReassignments", topics=topics)
    peer.ask("no topics", "AlterPartitionReassignments", topics=[])
    for listed in (None, [], [{"name": "replicas", "partition_indexes": [0, 9]}, {"name": "missing"}]):
        peer.ask(str(listed), "ListPartitionReassignments", topics=listed)
    named = [{"topic": "replicas", "partitions": [0, 9]}, {"topic": "missing", "partitions": [0]}]
    for kind in (0, 1):
        peer.ask_all(f"type {kind}", "ElectLeaders", election_type=kind, topic_partitions=named)
        [result] = peer.call("ElectLeaders", election_type=kind, topic_partitions=named[:1])["replica_election_results"]
        explained = [bool(one["error_message"]) for one in result["partition_result"]]
        peer.keep(f"type {kind} has messages", "ElectLeaders", explained)
        peer.ask(f"type {kind} of none", "ElectLeaders", election_type=kind, topic_partitions=[])
        answer = peer.call("ElectLeaders", election_type=kind, topic_partitions=None)
        peer.keep(f"type {kind} of all", "ElectLeaders", list(codes(answer)))


def members(peer: Peer) -> None:
    """Brokers and controllers that cannot be added or removed."""
    peer.ask("an unknown broker", "UnregisterBroker", broker_id=9)
    voter = {"cluster_id": "another", "voter_id": 9, "voter_directory_id": UNKNOWN_ID}
    peer.ask_all("another cluster", "AddRaftVoter", timeout_ms=1_000, **voter)
    peer.ask("another cluster", "RemoveRaftVoter", **voter)


CASES = [create_topics, change_topics, settings, alter_settings, metadata, replicas, members]
