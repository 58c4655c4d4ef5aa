//! The limits of the cluster's metadata. Every service holds all metadata in memory, so every part has a
//! limit.

use super::feature_level::LARGE_CLUSTERS_LEVEL;

/// The most ports for Kafka's protocol that a broker registers.
pub const MAX_KAFKA_ENDPOINTS: usize = 8;

/// The maximum number of topics in a cluster.
pub const MAX_TOPICS: usize = 200_000;
/// The maximum number of partitions of one topic.
pub const MAX_PARTITIONS_PER_TOPIC: usize = 10_000;
/// The maximum number of partitions in a cluster.
pub const MAX_PARTITIONS: usize = 1_000_000;
/// The maximum number of replicas of one partition.
pub const MAX_REPLICATION_FACTOR: usize = 32;
/// The maximum number of brokers in a cluster, including fenced ones.
pub const MAX_BROKERS: usize = 1_000;
/// The maximum number of log directories of one broker.
pub const MAX_LOG_DIRS: usize = 64;
/// The maximum number of log directories that are remembered as needed. One more than a broker can have, so
/// that a broker can never have all directories of a truncated list.
pub const MAX_NEEDED_LOG_DIRS: usize = MAX_LOG_DIRS + 1;
/// The maximum length of a log directory's id, in bytes.
pub const MAX_LOG_DIR_ID_LEN: usize = 64;
/// The maximum length of a rack's name, in bytes.
pub const MAX_RACK_LEN: usize = 128;
/// The maximum length of an endpoint's host, in bytes: the longest possible DNS name with its final dot.
pub const MAX_HOST_LEN: usize = 254;
/// The maximum length of a cluster's id, in bytes.
pub const MAX_CLUSTER_ID_LEN: usize = 64;
/// The maximum number of configuration keys that one command may set or remove, and that one topic may have
/// set.
pub const MAX_CONFIG_ENTRIES: usize = 100;
/// The maximum length of a configuration key, in bytes.
pub const MAX_CONFIG_KEY_LEN: usize = 128;
/// The maximum number of partitions in one ElectLeaders command.
pub const MAX_ELECTIONS: usize = 10_000;
/// The number of producer ids in the blocks that brokers request; the same as in Kafka.
pub const PRODUCER_ID_BLOCK: i32 = 1_000;
/// The maximum number of producer ids in one block.
pub const MAX_PRODUCER_ID_BLOCK: i32 = 1_000_000;
/// The maximum number of partitions in one AlterPartitions, HandOverPartitions or ReassignPartitions command.
pub const MAX_PARTITION_CHANGES: usize = 10_000;
/// The maximum number of moves in one plan. A command with this many moves fits the size limit even with the
/// longest topic names.
pub const MAX_PLANNED_MOVES: usize = 2_000;
/// The part of a disk that moves leave to the replicas that are already there: 1 / `UNMOVED_DISK_PART`.
pub const UNMOVED_DISK_PART: u64 = 32;
/// The number of controller leaderships that are remembered, to detect metadata that has gone back in time.
pub const MAX_LEADERSHIPS: usize = 1_000;
/// The maximum number of controllers in a cluster, including learners.
pub const MAX_CONTROLLERS: usize = 32;
/// The maximum number of coordinators in a cluster, including fenced ones. Beyond this limit, the coordinator
/// that has been down for the longest time is removed.
pub const MAX_COORDINATORS: usize = 1_000;

/// The maximum number of topics and of partitions at a feature level. All voters of a cluster must refuse the
/// same commands, and older ones have lower limits.
pub const fn sizes_at(feature_level: u16) -> (usize, usize) {
    if feature_level >= LARGE_CLUSTERS_LEVEL { (MAX_TOPICS, MAX_PARTITIONS) } else { (20_000, 100_000) }
}

/// The most deleted topics whose objects wait for their deletion. The objects of further ones stay in the store.
pub const MAX_TOPICS_TO_PURGE: usize = 200_000;
/// The maximum number of deleted topics that can be undeleted.
pub const MAX_DELETED_TOPICS: usize = 10_000;
/// The maximum number of partitions of those topics.
pub const MAX_DELETED_PARTITIONS: usize = 50_000;

/// The ids of a cluster begin at a random number from this one on. Kafka and older versions have the ids below.
pub const FIRST_DISTINCT_PRODUCER_ID: i64 = 1 << 32;
